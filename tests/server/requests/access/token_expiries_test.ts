import { deepEqual, doesNotMatch, equal, match, throws } from "node:assert/strict";
import { Authenticator } from "../../../../server/requests/access/authenticator.ts";
import { TokenExpiries } from "../../../../server/requests/access/token_expiries.ts";
import type { ClusterProblem } from "../../../../server/api/routes/monitoring/overview_problems.ts";
import { emptyAccess, withAccess } from "../../../../sharding/cluster/state/access_state.ts";
import { harness, idleNode, problem } from "../../../support/server/harness.ts";
import { loneNode } from "../../../support/sharding/indexed_cluster.ts";
import { Holder, rootOf, tokenBody } from "./tenant_fixture.ts";

const path = "/v1/admin/tokens";
const [minuteMs, hourMs, dayMs] = [60_000, 3_600_000, 86_400_000];

function serving(node = idleNode()) {
  const h = harness({ tokens: [{ name: "root", token: "r" }] }, node);
  const call = (token: string, method: string, target: string, body?: unknown) =>
    h.send(method, target, {
      body: JSON.stringify(body),
      headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
    });
  const json = async (...args: Parameters<typeof call>) => await (await call(...args)).json();
  const problems = async (token = "r"): Promise<ClusterProblem[]> =>
    (await json(token, "GET", "/v1/overview")).problems;
  let skippedMs = 0;
  const [monotonicMs, wallMicros] = [h.clock.monotonicMs, h.clock.wallMicros]
    .map((read) => read.bind(h.clock));
  h.clock.monotonicMs = () => monotonicMs() + skippedMs;
  h.clock.wallMicros = () => wallMicros() + skippedMs * 1_000;
  return {
    ...h,
    call,
    json,
    problems,
    /** Moves the clocks without running the timers of all that time. */
    skip: (durationMs: number) => void (skippedMs += durationMs),
    codes: async () => (await problems()).map(({ code }) => code),
    metrics: async () => await (await call("r", "GET", "/metrics")).text(),
    use: async (token: string) => (await call(token, "GET", "/v1/token")).status,
    make: (name: string, ttl?: string, can = "write"): Promise<Record<string, string>> =>
      json("r", "POST", path, { name, ttl, rights: [{ prefix: `${name}/`, can }] }),
    [Symbol.dispose]: () => h.closing.abort(),
  };
}

Deno.test("A token in use is announced before it expires, and reported while it is still used", async () => {
  using h = serving();
  const { token, expiresAt } = await h.make("shop", "30d");
  const other = await h.make("mail");
  doesNotMatch(await h.metrics(), /^ankylo_token_end_time/m);
  h.skip(22 * dayMs);
  await h.use(token);
  deepEqual(await h.codes(), []);
  const [, endTime] = /^ankylo_token_end_time (.*)$/m.exec(await h.metrics()) ?? [];
  equal(Math.floor(Number(endTime)), Math.floor(Date.parse(expiresAt) / 1_000));
  h.skip(dayMs);
  deepEqual(await h.codes(), ["token_expiring"]);
  match((await h.problems())[0].detail, /the token shop expires at 2/);
  doesNotMatch(JSON.stringify(await h.problems(other.token)), /shop|\d{4}/);
  doesNotMatch(await h.metrics(), /shop/);
  h.skip(7 * dayMs);
  equal(await h.use(token), 401);
  deepEqual(await h.codes(), ["token_expired"]);
  match(await h.metrics(), /^ankylo_problem\{code="token_expired"\} 1$/m);
  h.skip(5 * minuteMs);
  deepEqual(await h.codes(), []);
});

Deno.test("An abandoned, revoked or forged token is no problem", async () => {
  using h = serving();
  const [abandoned, revoked] = [await h.make("ci", "1h"), await h.make("shop", "1h")];
  h.skip(39 * minuteMs);
  await h.use(abandoned.token);
  h.skip(7 * minuteMs);
  deepEqual(await h.codes(), []);
  await h.use(revoked.token);
  deepEqual(await h.codes(), ["token_expiring"]);
  await h.json("r", "DELETE", `${path}/${revoked.id}`);
  deepEqual(await h.codes(), []);
  h.skip(hourMs);
  deepEqual([await h.use(revoked.token), await h.use(`ank_${abandoned.id}_guess`)], [401, 401]);
  deepEqual(await h.codes(), []);
});

Deno.test("An open watch is a use of its token", async () => {
  using h = serving();
  const { token } = await h.make("shop", "1h");
  const watch = await h.call(token, "GET", "/v1/watch?prefix=shop/");
  equal(watch.status, 200);
  h.skip(50 * minuteMs);
  h.clock.advance(1_000);
  // The HTTP workers of the harness report after a request, and not on a timer.
  await h.metrics();
  deepEqual(await h.codes(), ["token_expiring"]);
  await watch.body?.cancel();
});

Deno.test("A restarted thread recognizes an expired token that has left the list, from protocol 20", async () => {
  for (const [protocol, states] of [[19, []], [20, ["rejected"]]] as const) {
    using h = serving();
    const { token } = await h.make("shop", "1m");
    h.skip(2 * minuteMs);
    const { context } = h.server;
    const nowMicros = context.cluster.nowMicros();
    const change = { step: "use", ids: [], atMicros: 0 } as const;
    const access = {
      ...emptyAccess,
      ...withAccess(h.cluster.access, change, nowMicros, [], protocol),
    };
    deepEqual(access.tokens.all, []);
    const cluster = { ...context.cluster, access, onAccess() {}, nowMicros: () => nowMicros };
    const worker = new Authenticator({ ...context, cluster });
    for (const [header, name] of [[`Bearer ${token}`, undefined], [null, "shop"]] as const) {
      throws(() => worker.callerOf(header, undefined, name), { code: "unauthorized" });
      const main = new TokenExpiries();
      main.add(worker.expiries.take());
      deepEqual(main.inUse(access, nowMicros / 1_000).map(({ state }) => state), states);
    }
  }
});

Deno.test("The text of a problem is bounded, however many tokens expire", async () => {
  using h = serving();
  const tokens = [];
  for (let number = 0; number < 20; number++) tokens.push(await h.make(`t${number}`, "1m"));
  h.skip(50_000);
  for (const { token } of tokens) await h.use(token);
  const [{ detail }, ...others] = await h.problems();
  deepEqual(
    [detail.match(/the token/g)?.length, detail.endsWith("and others"), others],
    [5, true, []],
  );
});

Deno.test("A rotation with a TTL renews a token without an interruption", async () => {
  using h = serving();
  const { id, token: old } = await h.make("shop", "1h");
  h.skip(50 * minuteMs);
  const renewed = await h.json("r", "POST", `${path}/${id}/rotate`, { ttl: "1h", keepOld: "1d" });
  deepEqual([renewed.id, await h.use(old), await h.use(renewed.token)], [id, 200, 200]);
  match(
    (await h.problems())[0].detail,
    /soon: the previous secret of the token shop expires at \S+$/,
  );
  h.skip(minuteMs);
  deepEqual(await h.codes(), []);
  // The warning period follows the new TTL, not the age of the token.
  h.skip(40 * minuteMs);
  deepEqual([await h.use(renewed.token), await h.codes()], [200, []]);
  deepEqual([await h.use(old), await h.codes()], [401, ["token_expired"]]);
});

Deno.test("A rotation neither shortens a token, nor extends it beyond the caller or before the upgrade", async () => {
  const node = idleNode();
  using h = serving(node);
  const [admin, endless] = [await h.make("shop", "1h", "admin"), await h.make("mail")];
  const rotate = (by: string, id: string, ttl: string) =>
    h.call(by, "POST", `${path}/${id}/rotate`, { ttl });
  await problem(await rotate("r", admin.id, "5m"), 400, "invalid_request");
  await problem(await rotate("r", endless.id, "1d"), 400, "invalid_request");
  await problem(await rotate(admin.token, admin.id, "2h"), 403, "forbidden");
  const status = await node.upgrade.status({ deadlineMs: Infinity });
  node.upgrade.status = () => Promise.resolve({ ...status, downgradeProtocol: 19 });
  equal((await (await rotate("r", admin.id, "2h")).json()).code, "upgrading");
  equal(await h.use(admin.token), 200);
});

Deno.test("Revoking an expired token ends its problem for good, with the usual permission", async () => {
  for (const isReplaced of [false, true]) {
    using h = serving();
    const { id, token } = await h.make("shop", "1m");
    const adminOf = async (prefix: string): Promise<string> =>
      (await h.json("r", "POST", path, {
        name: `${prefix}-admin`,
        rights: [{ prefix: `${prefix}/`, can: "admin" }],
      })).token;
    const [own, foreign] = [await adminOf("shop"), await adminOf("mail")];
    h.skip(2 * minuteMs);
    // Any change moves an expired token to the list of ended ones.
    const successor = isReplaced ? await h.make("shop") : undefined;
    equal(await h.use(token), 401);
    match((await h.problems())[0].detail, new RegExp(`the token shop \\(ID ${id}\\) expired`));
    const ended = async (by: string) => (await h.json(by, "GET", `${path}?ended=true`)).ended;
    deepEqual(
      [await ended(own), await ended(foreign)],
      [[{ id, name: "shop", revocable: true }], []],
    );
    await problem(await h.call(foreign, "DELETE", `${path}/${id}`), 403, "forbidden");
    await problem(await h.call(own, "POST", `${path}/${id}/rotate`, {}), 404, "not_found");
    deepEqual(await h.codes(), ["token_expired"]);
    deepEqual(await h.json(own, "DELETE", `${path}/${id}`), { revoked: [id] });
    deepEqual([await h.use(token), await h.codes()], [401, []]);
    deepEqual([await ended("r"), h.cluster.access.revokedIds], [[{ id, name: "shop" }], [id]]);
    await problem(await h.call(own, "DELETE", `${path}/${id}`), 404, "not_found");
    if (successor) equal(await h.use(successor.token), 200);
  }
});

Deno.test("A cascading revocation, or another rotation, ends the problem of an expired secret", async () => {
  using h = serving();
  const admin = await h.make("shop", undefined, "admin");
  const rights = [{ prefix: "shop/", can: "read" }];
  const child = await h.json(admin.token, "POST", path, { name: "child", ttl: "1m", rights });
  const rotate = () => h.json("r", "POST", `${path}/${admin.id}/rotate`, { keepOld: "1m" });
  await rotate();
  h.skip(2 * minuteMs);
  deepEqual([await h.use(admin.token), await h.codes()], [401, ["token_expired"]]);
  await rotate();
  deepEqual([await h.use(admin.token), await h.codes()], [401, []]);
  deepEqual([await h.use(child.token), await h.codes()], [401, ["token_expired"]]);
  await h.json("r", "DELETE", `${path}/${admin.id}?made=true`);
  deepEqual([await h.use(child.token), await h.codes()], [401, []]);
});

for (const held of [0, 1]) {
  Deno.test(`The end of the secret of attempt ${held + 1} of a creation is reported`, async () => {
    await using root = rootOf(await loneNode());
    const line = `POST ${path}`;
    const retried = async (name: string, terms = {}): Promise<Holder> => {
      const body = tokenBody(name, { [`${name}/`]: "read" }, terms);
      const attempt = () => root.send(line, body, { headers: { "idempotency-key": name } });
      const { token, id } = [await attempt(), await attempt()][held].body;
      return new Holder(root.served, token, id);
    };
    const reported = async (holder: Holder): Promise<[number, string[]]> => {
      const { status } = await holder.send("GET /v1/token");
      const problems: ClusterProblem[] = (await root.must("GET /v1/overview")).problems;
      return [status, problems.map(({ code }) => code).filter((code) => code.startsWith("token"))];
    };
    const rotated = await retried("mail");
    await root.must(`${line}/${rotated.id}/rotate`, { keepOld: "5s" });
    await root.served.cluster.run(7_000);
    deepEqual(await reported(rotated), [401, ["token_expired"]]);
    await root.must(`DELETE ${path}/${rotated.id}`);
    deepEqual(await reported(rotated), [401, []]);

    const timed = await retried("shop", { ttl: "1m" });
    equal((await timed.send("GET /v1/token")).status, 200);
    await root.served.cluster.run(62_000);
    // This removes the expired token from the table.
    await root.issue("other", { "other/": "read" });
    deepEqual(await reported(timed), [401, ["token_expired"]]);
  });
}
