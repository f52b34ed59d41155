import { deepEqual, equal, match, ok, throws } from "node:assert/strict";
import { operationCountOf } from "../../../../server/requests/exchange/route_traits.ts";
import { PassedRequest } from "../../../../server/requests/forwarding/passed_requests.ts";
import type { MadeToken } from "../../../../server/node/mod.ts";
import { Forwarding } from "../forwarding/forwarding_fixture.ts";
import { type Harness, harness, problem } from "../../../support/server/harness.ts";
import { message, textKey } from "../../api/kv_connect/kv_client.ts";
import { withFronts } from "../../../support/server/application.ts";
import { grant } from "./made_tokens.ts";
import type { RouteTraits } from "../../../../server/requests/exchange/route_traits.ts";
import { Rates } from "../../../../server/requests/access/rates.ts";

type Token = Record<string, string>;

const config = { tokens: [{ name: "root", token: "r" }] };
const root = { authorization: "Bearer r" };
const gets = (length: number) => ({ operations: Array(length).fill({ op: "get", key: "a" }) });

function token(h: Pick<Harness, "cluster">, name: string, given: Partial<MadeToken>) {
  return grant(h.cluster, { name, ...given }, { "": "write" });
}

/** Sends gets until one is refused. Returns the number of those before it. */
async function drain(h: Harness, headers: Token): Promise<number> {
  for (let count = 0; count < 100; count++) {
    if ((await h.send("GET", "/v1/kv/a", { headers })).status === 429) return count;
  }
  return Infinity;
}

Deno.test("Rates lets the operations of one second through, and more as time passes", async () => {
  const h = harness(config);
  const slow = await token(h, "slow", { requestsPerSecond: 7 });
  equal(await drain(h, slow), 7);
  const refused = await h.send("GET", "/v1/kv/a", { headers: slow });
  equal(refused.headers.get("retry-after"), "1");
  equal((await problem(refused, 429, "overloaded")).limit, 7);
  equal(await drain(h, await token(h, "free", {})), Infinity);
  // Neither that token nor a new secret has filled the bucket.
  const { digest: from } = h.cluster.access.tokens.all[0];
  const change = {
    step: "rotate",
    id: "slow",
    from,
    digest: "0".repeat(64),
    keepOldMicros: 1e9,
  } as const;
  equal((await h.cluster.run({ kind: "access", change })).isDone, true);
  equal(await drain(h, slow), 0);
  h.clock.advance(300);
  equal(await drain(h, slow), 2);
  h.clock.advance(60_000);
  equal(await drain(h, slow), 7);
  equal(h.server.inWorkCount, 0);
});

function traitsOf(name: string): RouteTraits {
  return harness().server.routes.filter(({ operation }) => operation === name)[0].traits;
}

Deno.test("Rates counts each operation, and a batch beyond a full bucket leaves a debt", async () => {
  const h = harness(config);
  const slow = await token(h, "slow", { requestsPerSecond: 10 });
  equal((await h.post("/v1/batch", gets(6), slow)).status, 200);
  await problem(await h.post("/v1/batch", gets(6), slow), 429, "overloaded");
  equal(await drain(h, slow), 3);
  h.clock.advance(1_000);
  const commit = { mutations: [{ op: "delete", key: "a" }], reads: ["a", "b"] };
  equal((await h.post("/v1/txn", commit, slow)).status, 200);
  const range = message([1, textKey("a")], [2, textKey("b")], [3, 1]);
  const deletion = message([1, textKey("a")], [3, 2]);
  const calls = [
    ["readKv", "snapshot_read", message([1, range], [1, range])],
    ["writeKv", "atomic_write", message([2, deletion], [2, deletion])],
  ] as const;
  for (const [operation, name, body] of calls) {
    equal((await h.send("POST", `/v2/${name}`, { body, headers: slow })).status, 200);
    equal(await operationCountOf(traitsOf(operation), body, () => null), 2);
  }
  equal(await operationCountOf(traitsOf("runTransaction"), new Uint8Array(), () => commit), 3);
  equal(await drain(h, slow), 3);
  h.clock.advance(900);
  await problem(await h.post("/v1/batch", gets(50), slow), 429, "overloaded");
  h.clock.advance(1_000);
  equal((await h.post("/v1/batch", gets(50), slow)).status, 200);
  equal((await h.send("GET", "/v1/kv/a", { headers: slow })).headers.get("retry-after"), "5");
  h.clock.advance(4_000);
  equal(await drain(h, slow), 0);
  h.clock.advance(100);
  equal(await drain(h, slow), 1);
});

Deno.test("Rates counts a token with its makers up to the tenant, also once they are revoked", async () => {
  const h = harness(config);
  const shop = await token(h, "shop", { requestsPerSecond: 10 });
  await token(h, "team", { tenant: "shop", makers: ["shop", "root"], requestsPerSecond: 6 });
  const terms = { tenant: "shop", makers: ["team", "shop", "root"], requestsPerSecond: 4 };
  const [one, two] = [await token(h, "one", terms), await token(h, "two", terms)];
  deepEqual([await drain(h, one), await drain(h, two), await drain(h, shop)], [4, 2, 4]);
  await h.cluster.run({ kind: "access", change: { step: "revoke", id: "team", withMade: false } });
  h.clock.advance(1_000);
  deepEqual([await drain(h, one), await drain(h, two), await drain(h, shop)], [4, 2, 4]);
});

Deno.test("Rates counts on a router, by operations, and not on the node that it asks", async () => {
  await using router = await Forwarding.open(() => Response.json({}), { config });
  const headers = await token(router, "slow", { requestsPerSecond: 10 });
  const post = async (body: string) => {
    const init = {
      method: "POST",
      body,
      headers: { ...headers, "content-type": "application/json" },
    };
    return (await router.app.request("/v1/batch", init)).status;
  };
  // Time flows here: this debt lasts for longer than any test.
  const large = JSON.stringify(gets(10_000));
  equal(await post("{"), 200);
  await router.clock.sleep(1_000);
  deepEqual([await post(large), await post("{")], [200, 429]);
  equal(router.sent.length, 2);

  const h = harness(config);
  const slow = await token(h, "slow", { requestsPerSecond: 2 });
  equal(await drain(h, { ...slow, "ankylo-forwarded": "node2" }), 2);
  equal((await h.server.answer(new PassedRequest("/v1/kv/a", { headers: slow }))).status, 404);
});

Deno.test("a router counts the operations of a large body without parsing it in one step", async () => {
  await using router = await Forwarding.open(() => Response.json({}), { config });
  const slow = await token(router, "slow", { requestsPerSecond: 10 });
  const headers = { ...slow, "content-type": "application/json" };
  const post = async (body: string) =>
    (await router.app.request("/v1/batch", { method: "POST", body, headers })).status;
  const large = JSON.stringify({
    operations: Array(10_000).fill({ op: "get", key: "a".repeat(100) }),
  });
  const { parse } = JSON;
  let longest = 0;
  JSON.parse = (text, reviver) => {
    longest = Math.max(longest, text.length);
    return parse(text, reviver);
  };
  try {
    deepEqual([await post(large), await post("{")], [200, 429]);
  } finally {
    JSON.parse = parse;
  }
  ok(longest < large.length / 2, `${longest} characters in one step`);
  const range = message([1, textKey("a".repeat(40_000))], [2, textKey("b")], [3, 1]);
  equal(await operationCountOf(traitsOf("readKv"), message([1, range], [1, range]), () => null), 1);
});

Deno.test("Rates counts the items that a take or a redrive moves, not its limit", async () => {
  const h = harness(config);
  const headers = await token(h, "slow", { requestsPerSecond: 10 });
  const post = async (path: string) => (await h.send("POST", path, { headers })).status;
  equal(await post("/v1/queue/jobs/take?limit=500"), 204);
  equal(await post("/v1/queues/jobs/redrive"), 200);
  equal(await drain(h, headers), 8);
  const mutations = Array(4).fill({ op: "enqueue", queue: "jobs/dead", value: 1 });
  equal((await h.post("/v1/txn", { mutations }, root)).status, 200);
  h.clock.advance(1_000);
  equal(await post("/v1/queues/jobs/redrive"), 200);
  equal(await post("/v1/queue/jobs/take?limit=500"), 200);
  equal(await drain(h, headers), 2);
});

Deno.test("Rates keeps a token's debt while it forgets the full buckets of others", async () => {
  const h = harness(config);
  await token(h, "slow", { requestsPerSecond: 1 });
  const [slow] = h.cluster.access.tokens.all;
  let nowMs = 0;
  const rates = new Rates({ monotonicMs: () => nowMs });
  rates.charge(slow, 100);
  for (; nowMs < 10_000; nowMs++) rates.take({ ...slow, id: `other${nowMs}` });
  throws(() => rates.take(slow), { code: "overloaded" });
});

/** Sets or removes a rate limit through the API. Returns the status. */
async function limit(
  h: Harness,
  id: string,
  perSecond?: number,
  by: Token = root,
): Promise<number> {
  const { status } = await h.send(perSecond ? "PUT" : "DELETE", `/v1/admin/tokens/${id}/limit`, {
    headers: { ...by, "content-type": "application/json" },
    body: perSecond ? JSON.stringify({ requestsPerSecond: perSecond }) : undefined,
  });
  return status;
}

async function storeKeys(h: Harness, count: number): Promise<void> {
  for (let first = 0; first < count; first += 500) {
    const operations = Array.from(
      { length: 500 },
      (_, index) => ({ op: "set", key: `k/${first + index}`, value: 1 }),
    );
    equal((await h.post("/v1/batch", { operations }, root)).status, 200);
  }
}

for (const frontCount of [0, 2]) {
  Deno.test(
    `a rate limit is set, changed and removed in place, with ${frontCount} HTTP workers`,
    withFronts(frontCount, async () => {
      const h = harness(config);
      const shop = await token(h, "shop", {});
      const put = () =>
        h.send("PUT", "/v1/kv/b", { body: "1", headers: { ...shop, "idempotency-key": "once" } });
      const etag = (await put()).headers.get("etag");
      const watch = (await h.send("GET", "/v1/watch?prefix=w/", { headers: shop })).body
        ?.pipeThrough(new TextDecoderStream());
      equal(await drain(h, shop), Infinity);
      equal(await limit(h, "shop", 1), 200);
      equal((await h.post("/v1/batch", gets(500), shop)).status, 200);
      equal(await drain(h, shop), 0);
      equal(await limit(h, "shop", 7), 200);
      equal(await drain(h, shop), 7, "the debt at the previous rate is gone");
      equal(await limit(h, "shop"), 200);
      equal(await drain(h, shop), Infinity);
      equal((await put()).headers.get("etag"), etag);
      await h.send("PUT", "/v1/kv/w/later", { body: "1", headers: root });
      let events = "";
      for await (const text of watch ?? []) if ((events += text).includes("w/later")) break;
      match(events, /w\/later/);
    }),
  );
}

Deno.test("a changed limit binds the descendants, and only an issuer or root may change it", async () => {
  const h = harness(config);
  const admin = (name: string, given: Partial<MadeToken> = {}) =>
    grant(h.cluster, { name, ...given }, { a: "admin" });
  const [shop, other] = [await admin("shop"), await admin("other")];
  const till = await admin("till", { tenant: "shop", makers: ["shop", "root"] });
  equal(await limit(h, "shop", 5), 200);
  deepEqual([await drain(h, till), await drain(h, shop), await drain(h, other)], [5, 0, Infinity]);
  h.clock.advance(1_000);
  for (const by of [shop, till, other]) equal(await limit(h, "shop", undefined, by), 403);
  equal(await limit(h, "till", 2, other), 403);
  equal(await limit(h, "till", 2, shop), 200);
  await drain(h, shop);
  equal(await limit(h, "till", 3, shop), 429, "each change is a commit, so it counts");
  h.clock.advance(1_000);
  equal(await drain(h, till), 2);
  equal(await limit(h, "till", 1_000, shop), 200);
  h.clock.advance(1_000);
  const shown = await (await h.send("GET", "/v1/token", { headers: till })).json();
  deepEqual([shown.requestsPerSecond, shown.issuerRequestsPerSecond], [1_000, 5]);
  equal(await drain(h, till), 4);
  equal(await limit(h, "shop"), 200);
  equal(await drain(h, till), Infinity);
  equal(await limit(h, "shop", 5), 200);
  h.clock.advance(1_000);
  const rotated = await h.send("POST", "/v1/admin/tokens/till/rotate", { headers: shop });
  equal(rotated.status, 200, "a lower limit does not stop it from rotating its tokens");
  deepEqual([await limit(h, "root", 5), await limit(h, "shop", 1.5)], [404, 400]);
});

Deno.test("a scan counts by its size, on the node that runs it", async () => {
  const h = harness(config);
  await storeKeys(h, 5_000);
  const headers = await token(h, "scanner", { requestsPerSecond: 2 });
  const direct = (path: string) => h.send("GET", path, { headers });
  const forwarded = async (path: string) =>
    await h.server.answer(new PassedRequest(path, { headers }));
  for (const send of [direct, forwarded]) {
    for (const path of ["/v1/kv?prefix=k/&count_only", "/v1/kv?prefix=k/&where=a=2"]) {
      h.clock.advance(60_000);
      deepEqual([(await send(path)).status, (await send(path)).status], [200, 429], path);
    }
  }
  h.clock.advance(60_000);
  equal((await direct("/v1/kv?prefix=k/&limit=1000")).status, 200);
  equal(await drain(h, headers), 1, "a page of 1,000 entries counts once");
});

Deno.test("a limit slows down a stream that is open, and its removal lets it finish", async () => {
  const h = harness(config);
  await storeKeys(h, 8_000);
  const headers = { ...await token(h, "export", {}), accept: "application/x-ndjson" };
  const { body } = await h.send("GET", "/v1/kv?prefix=k/", { headers });
  equal(await limit(h, "export", 1), 200);
  let lineCount = 0;
  const reading = (async () => {
    for await (const chunk of body ?? []) lineCount += chunk.filter((byte) => byte === 10).length;
  })();
  const turns = async () => {
    for (let turn = 0; turn < 30; turn++) await new Promise((resolve) => setImmediate(resolve));
  };
  await turns();
  const pausedCount = lineCount;
  ok(pausedCount < 5_000, `${pausedCount} lines`);
  h.clock.advance(1_000);
  await turns();
  equal(lineCount, pausedCount + 1_000);
  equal(await limit(h, "export"), 200);
  h.clock.advance(100);
  await reading;
  equal(lineCount, 8_000);
});
