/**
 * @module
 */
import { deepEqual, equal, match, notEqual, ok } from "node:assert/strict";
import { hash } from "node:crypto";
import { ShardError } from "../../../../../server/node/mod.ts";
import { grant } from "../../../requests/access/made_tokens.ts";
import { harness, problem } from "../../../../support/server/harness.ts";
import type { MadeToken } from "../../../../../sharding/cluster/state/made_token.ts";
import { TokenTable } from "../../../../../sharding/cluster/state/token_table.ts";

const path = "/v1/admin/tokens";
const root = "root-secret";
const hourMs = 3_600_000;
const readsA = [{ prefix: "a/", can: "read" }];
const ownsA = [{ prefix: "a/", can: "admin" }];

function closed() {
  const h = harness({ tokens: [{ name: "root", token: root }] });
  const call = (token: string, method: string, target: string, body?: unknown) =>
    h.send(method, target, {
      body: body === undefined ? undefined : JSON.stringify(body),
      headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
    });
  const done = async (...args: Parameters<typeof call>) => {
    const response = await call(...args);
    const body = await response.json();
    equal(response.status, 200, JSON.stringify(body));
    return body;
  };
  return {
    ...h,
    call,
    done,
    make: (by: string, name: string, rights: unknown, more = {}) =>
      done(by, "POST", path, { name, rights, ...more }),
    names: async (by: string) =>
      (await done(by, "GET", path)).tokens.map(({ name }: { name: string }) => name),
    statuses: (...tokens: string[]) =>
      Promise.all(tokens.map(async (token) => (await call(token, "GET", "/v1/token")).status)),
  };
}

Deno.test("a token is shown once, works at once, and only its digest is kept", async () => {
  const h = closed();
  const rights = [...readsA, { prefixBase64: "/w==", can: "write", partial: true }];
  const order = { name: "shop", rights, ttl: "1h", requestsPerSecond: 50 };
  const response = await h.call(root, "POST", path, order);
  equal(response.headers.get("cache-control"), "no-store");
  const { id, token, expiresAt, ...rest } = await response.json();
  deepEqual(rest, {});
  match(token, new RegExp(`^ank_${id}_[0-9a-f]{64}$`));
  equal(h.cluster.access.tokens.all[0].digest, hash("sha256", token));
  ok(!JSON.stringify(h.cluster.commands).includes(token.slice(-64)));
  equal((await h.done(root, "GET", path)).tokens[0].lastUsedAt, null);
  const own = await h.done(token, "GET", "/v1/token");
  const { createdAt, lastUsedAt, ...facts } = own;
  deepEqual(facts, {
    id,
    name: "shop",
    source: "made",
    rights,
    tenant: id,
    expiresAt,
    requestsPerSecond: 50,
    createdBy: "root",
    oldSecretUntil: null,
  });
  equal(Date.parse(expiresAt) - Date.parse(createdAt), hourMs);
  match(lastUsedAt, /:00:00\.000000Z$/);
  deepEqual(await h.done(root, "GET", path), { tokens: [own] });
  const taken = await problem(await h.call(root, "POST", path, order), 409, "refused");
  equal(taken.reason, "name_taken");
});

Deno.test("an open API says so, and makes no token", async () => {
  const h = harness();
  const { source, rights } = await (await h.send("GET", "/v1/token")).json();
  deepEqual([source, rights], ["open", [{ prefix: "", can: "admin" }]]);
  const refusal = await problem(await h.post(path, { name: "a", rights: readsA }), 409, "refused");
  equal(refusal.reason, "no_root_token");
  deepEqual(h.cluster.commands, []);
});

Deno.test("an order with a bad field names it, and its limit", async () => {
  const h = closed();
  const cases: [object, string, number?][] = [
    [{ name: undefined }, "name"],
    [{ name: "a b" }, "name"],
    [{ name: "n".repeat(65) }, "name"],
    [{ rights: [] }, "rights"],
    [{ rights: Array(33).fill(readsA[0]) }, "rights", 32],
    [{ rights: [{ can: "read" }] }, "rights[0].prefix"],
    [{ rights: [{ prefix: "", prefixBase64: "", can: "read" }] }, "rights[0].prefix"],
    [{ rights: [{ prefix: "p".repeat(257), can: "read" }] }, "rights[0].prefix", 256],
    [{ rights: [{ prefix: "", can: "own" }] }, "rights[0].can"],
    [{ ttl: "59s" }, "ttl", 60],
    [{ ttl: 0 }, "ttl", 60],
    [{ ttl: "3651d" }, "ttl", 315_360_000],
    [{ requestsPerSecond: 0 }, "requestsPerSecond", 1_000_000_000],
    [{ role: "boss" }, "role"],
  ];
  for (const [given, field, limit] of cases) {
    const answer = await h.call(root, "POST", path, { name: "a", rights: readsA, ...given });
    const found = await problem(answer, 400, "invalid_request");
    deepEqual([found.field, found.limit], [field, limit]);
  }
  const { id } = await h.make(root, "a", Array(32).fill(readsA[0]), { ttl: "3650d" });
  const long = await h.call(root, "POST", `${path}/${id}/rotate`, { keepOld: "8d" });
  equal((await problem(long, 400, "invalid_request")).limit, 604_800);
});

Deno.test("a new permission ends at a separator, unless it asks for a partial name or all keys", async () => {
  const h = closed();
  const boss = await h.make(root, "boss", [{ prefix: "tenant/", can: "admin" }]);
  const refusals = [
    [{ prefix: "tenant/1" }, "partial_name"],
    [{ prefix: "tenant/1", partial: false }, "partial_name"],
    [{ prefixBase64: btoa("tenant/1") }, "partial_name"],
    [{ prefix: "" }, "empty_prefix"],
    [{ prefixBase64: "", partial: true }, "empty_prefix"],
    [{ prefix: "tenant/1/", all: true }, undefined],
    [{ all: false }, undefined],
  ] as const;
  for (const issuer of [root, boss.token]) {
    for (const [right, reason] of refusals) {
      const order = { name: "a", rights: [{ ...right, can: "write" }] };
      const found = await problem(
        await h.call(issuer, "POST", path, order),
        400,
        "invalid_request",
      );
      deepEqual([found.field, found.reason], ["rights[0].prefix", reason]);
    }
  }
  deepEqual(await h.names(root), ["boss"]);
  const whole = ["a/", "b:", "\x02c\0"].map((prefix) => ({ prefix, can: "write" }));
  const partial = { prefix: "tenant/1", can: "write", partial: true };
  await h.make(root, "new", [...whole, partial, { all: true, can: "read" }]);
  await grant(h.cluster, { name: "stored" }, { "tenant/1": "write" });
  const { tokens: [stored, , created] } = await h.done(root, "GET", path);
  deepEqual(created.rights, [...whole, partial, { prefix: "", can: "read" }]);
  deepEqual(stored.rights, [partial]);
});

Deno.test("too many tokens of one tenant, or in all, are refused with the limit", async () => {
  const h = closed();
  const { token: tenant } = await h.make(root, "tenant", [{ prefix: "a/", can: "admin" }]);
  const [first] = h.cluster.access.tokens;
  const refusalAt = async (caller: string, length: number, given: Partial<MadeToken>) => {
    const others = Array.from(
      { length },
      (_, n) => ({ ...first, id: `${n}`, name: `${n}`, digest: `${n}`, ...given }),
    );
    h.cluster.access = { ...h.cluster.access, tokens: TokenTable.of([first, ...others]) };
    const answer = await h.call(caller, "POST", path, { name: "more", rights: readsA });
    const { reason, limit } = await problem(answer, 400, "invalid_request");
    return [reason, limit];
  };
  deepEqual(await refusalAt(tenant, 100, {}), ["too_many_made", 100]);
  await h.make(root, "of-root", readsA);
  deepEqual(await refusalAt(root, 24_999, {}), ["too_many_tokens", 25_000]);
  const rights = Array(32).fill({ prefix: "p".repeat(256), can: "read" });
  deepEqual(await refusalAt(root, 1_700, { rights }), ["tokens_too_large", 16 << 20]);

  // Tenants cannot take the room of sign-ups and administrators.
  deepEqual(await refusalAt(tenant, 19_999, { tenant: "other" }), ["tokens_reserved", undefined]);
  await h.make(root, "of-root", readsA);
  const large = { tenant: "other", rights };
  deepEqual(await refusalAt(tenant, 1_400, large), ["tokens_reserved", undefined]);
  await h.make(root, "of-root", readsA);
});

// Guarantee: SEC-1
Deno.test("nobody grants more, for longer or faster than it has", async () => {
  const h = closed();
  const rights = [...ownsA, { prefix: "b/", can: "write" }];
  const boss = await h.make(root, "boss", rights, { ttl: "1h", requestsPerSecond: 1_000 });
  const refused = async (given: object) => {
    const order = { name: "a", rights: readsA, ttl: "1m", ...given };
    const found = await problem(await h.call(boss.token, "POST", path, order), 403, "forbidden");
    return found.field ?? found.prefix;
  };
  for (const prefix of ["a", "b/"]) {
    equal(await refused({ rights: [...readsA, { prefix, partial: true, can: "read" }] }), prefix);
  }
  equal(await refused({ rights: [{ all: true, can: "read" }] }), "");
  equal(await refused({ ttl: "61m" }), "ttl");
  equal(await refused({ ttl: undefined }), "ttl");
  equal(await refused({ requestsPerSecond: 1_001 }), "requestsPerSecond");
  const { token } = await h.make(boss.token, "a", [{ prefix: "a/x/", can: "admin" }], {
    ttl: "1h",
  });
  const { tenant, createdBy, requestsPerSecond } = await h.done(token, "GET", "/v1/token");
  deepEqual([tenant, createdBy, requestsPerSecond], [boss.id, boss.id, 1_000]);
});

Deno.test("a token without admin manages none, and a tenant's admin only those within", async () => {
  const h = closed();
  const boss = await h.make(root, "boss", ownsA);
  const inside = await h.make(root, "inside", [{ prefix: "a/", can: "write" }]);
  const partly = await h.make(root, "partly", [...readsA, { prefix: "b/", can: "read" }]);
  deepEqual(await h.names(boss.token), ["boss", "inside"]);
  // With 404 it would take a token that has leaked for gone.
  await problem(await h.call(boss.token, "DELETE", `${path}/${partly.id}`), 403, "forbidden");
  await problem(await h.call(boss.token, "POST", `${path}/${partly.id}/rotate`), 403, "forbidden");
  for (const id of ["root", "unknown"]) {
    await problem(await h.call(boss.token, "DELETE", `${path}/${id}`), 404, "not_found");
    await problem(await h.call(boss.token, "POST", `${path}/${id}/rotate`), 404, "not_found");
  }
  const own = `${path}/${inside.id}`;
  for (const [method, target] of [["GET", path], ["POST", path], ["DELETE", own]]) {
    equal(
      (await problem(await h.call(inside.token, method, target), 403, "forbidden")).needs,
      "admin",
    );
  }
  await problem(await h.call(inside.token, "POST", `${own}/rotate`), 403, "forbidden");
  await h.done(boss.token, "DELETE", own);
  deepEqual(await h.statuses(inside.token, partly.token), [401, 200]);
});

// Guarantee: SEC-1
Deno.test("a rotation hands out no secret that outlasts or outruns the one that asks", async () => {
  const h = closed();
  const all = [{ all: true, can: "admin" }];
  const boss = await h.make(root, "boss", all, { ttl: "2h", requestsPerSecond: 1_000 });
  const rotate = (by: string, id: string) => h.call(by, "POST", `${path}/${id}/rotate`);
  for (const more of [{ requestsPerSecond: 5 }, { ttl: "1h" }]) {
    const { id } = await h.make(root, Object.keys(more)[0], readsA, more);
    await problem(await rotate(boss.token, id), 403, "forbidden");
  }
  const next = await h.done(boss.token, "POST", `${path}/${boss.id}/rotate`, { keepOld: "1h" });
  // Else whoever has stolen the old secret would keep the token.
  await problem(await rotate(boss.token, boss.id), 403, "forbidden");
  equal((await rotate(next.token, boss.id)).status, 200);
});

Deno.test("a tenant's admin gets no secret that its own revocation would leave", async () => {
  const h = closed();
  const boss = await h.make(root, "boss", ownsA);
  const beside = await h.make(root, "beside", ownsA);
  const child = await h.make(boss.token, "child", ownsA);
  const last = await h.make(child.token, "last", readsA);
  const rotate = (by: string, id: string) => h.call(by, "POST", `${path}/${id}/rotate`);
  await problem(await rotate(boss.token, beside.id), 403, "forbidden");
  await problem(await rotate(child.token, boss.id), 403, "forbidden");
  await h.done(boss.token, "POST", `${path}/${last.id}/rotate`);
  await h.done(child.token, "POST", `${path}/${child.id}/rotate`);
});

Deno.test("a token that uses up the rate of its tenant cannot keep it from a revocation", async () => {
  const h = closed();
  const boss = await h.make(root, "boss", ownsA, { requestsPerSecond: 2 });
  const leaked = await h.make(boss.token, "leaked", readsA);
  h.clock.advance(1_000);
  const operations = Array(20).fill({ op: "get", key: "a/1" });
  await h.done(leaked.token, "POST", "/v1/batch", { operations });
  deepEqual(await h.statuses(boss.token), [429]);
  deepEqual(await h.names(boss.token), ["boss", "leaked"]);
  await h.done(boss.token, "DELETE", `${path}/${leaked.id}`);
});

Deno.test("the old secret lasts for keepOld, and a token for its ttl", async () => {
  const h = closed();
  const first = await h.make(root, "a", readsA, { ttl: "3h" });
  const rotate = (body?: object) => h.done(root, "POST", `${path}/${first.id}/rotate`, body);
  const second = await rotate();
  deepEqual([second.id, second.expiresAt], [first.id, first.expiresAt]);
  const third = await rotate({ keepOld: "1h" });
  notEqual((await h.done(third.token, "GET", "/v1/token")).oldSecretUntil, null);
  h.clock.advance(hourMs - 1);
  deepEqual(await h.statuses(first.token, second.token, third.token), [401, 200, 200]);
  h.clock.advance(1);
  deepEqual(await h.statuses(second.token, third.token), [401, 200]);
  h.clock.advance(2 * hourMs);
  deepEqual(await h.statuses(third.token), [401]);
  deepEqual(await h.names(root), []);
  await h.make(root, "a", readsA);
});

Deno.test("a revocation must cascade or keep the descendants, also of an issuer that is gone", async () => {
  const h = closed();
  const line = [await h.make(root, "t0", ownsA)];
  for (const name of ["t1", "t2"]) line.push(await h.make(line.at(-1).token, name, ownsA));
  await h.make(root, "other", ownsA);
  const refusal = await problem(
    await h.call(root, "DELETE", `${path}/${line[1].id}`),
    409,
    "refused",
  );
  equal(refusal.reason, "has_descendants");
  deepEqual(await h.names(root), ["t0", "t1", "t2", "other"]);
  deepEqual(await h.done(root, "DELETE", `${path}/${line[1].id}?made=false`), {
    revoked: [line[1].id],
  });
  await problem(await h.call(root, "DELETE", `${path}/${line[0].id}`), 409, "refused");
  await problem(await h.call(root, "DELETE", `${path}/${line[1].id}`), 404, "not_found");
  const last = await h.make(line[2].token, "t3", readsA);
  deepEqual(h.cluster.access.tokens.all.at(-1)?.makers, [line[2].id, line[0].id, "root"]);
  const { revoked } = await h.done(root, "DELETE", `${path}/${line[0].id}?made=true`);
  deepEqual(revoked, [line[0].id, line[2].id, last.id]);
  deepEqual(await h.names(root), ["other"]);
});

Deno.test("a node that cannot ask its leader does not call a token unknown", async () => {
  const h = closed();
  await h.make(root, "a", readsA);
  h.cluster.failure = new ShardError("no_leader", "Cannot answer");
  await problem(await h.call(root, "DELETE", `${path}/newer`), 503, "no_leader");
});
