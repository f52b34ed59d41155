import { deepEqual, doesNotMatch, equal, ok } from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { canonicalAddress } from "../../../../server/formats/addresses.ts";
import { cursorLeaseMs } from "../../../../server/formats/limits.ts";
import { ShardError } from "../../../../server/node/mod.ts";
import type { Json } from "../../../conformance/caller.ts";
import { type Harness, harness, problem, put } from "../../../support/server/harness.ts";
import { memberView } from "../../../support/server/memory_cluster.ts";
import { Audited } from "../access/audit_fixture.ts";
import { grant } from "../access/made_tokens.ts";

const cancelPath = "/v1/admin/running/cancel";
const everything = { address: "10.0.0.7" };
const tokens = [{ name: "root", token: "root-secret" }];
const root = { authorization: "Bearer root-secret" };

/** Waits until the list meets a condition, and returns it. */
async function listed(h: Harness, isMet: (rows: Json[]) => boolean): Promise<Json[]> {
  for (let count = 0;; count++) {
    const response = await h.send("GET", "/v1/running?limit=1000", { headers: root });
    const { requests } = await response.json();
    if (isMet(requests)) return requests;
    ok(count < 1_000, JSON.stringify(requests));
    await setImmediate();
  }
}

async function cancel(h: Harness, selector: object, headers = {}): Promise<Json> {
  const response = await h.post(cancelPath, selector, { ...root, ...headers });
  equal(response.status, 200);
  return await response.json();
}

/** Holds back the writes of the database until the returned function is called. */
function stallWrites({ database }: Harness): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  const run = database.run.bind(database);
  database.run = (...given) => promise.then(() => run(...given));
  return resolve;
}

for (
  const [method, query, shape] of [
    ["scan", "", "a/*"],
    ["count", "&count_only", "a/* count_only"],
    ["query", "&where=pin=SECRET", "a/* where pin=?"],
  ] as const
) {
  Deno.test(`a cancelled ${method} stops at its next step`, async () => {
    const h = harness();
    let isReading = false;
    h.database[method] = async (_range: unknown, { onStep }: { onStep?(size: number): void }) => {
      isReading = true;
      try {
        for (;; await setImmediate()) onStep?.(0);
      } finally {
        isReading = false;
      }
    };
    const reading = h.send("GET", `/v1/kv?prefix=a/${query}`);
    const [row] = await listed(h, (rows) => isReading && rows.length === 1);
    deepEqual([row.kind, row.shape, row.waitsFor, row.isWrite], ["request", shape, null, false]);
    equal((await cancel(h, { id: row.id })).count, 1);
    equal((await problem(await reading, 499, "cancelled")).retryable, false);
    await listed(h, (rows) => !isReading && rows.length === 0);
  });
}

Deno.test("a cancelled read does not end with an error that invites a retry", async () => {
  const h = harness();
  const { promise, reject } = Promise.withResolvers<never>();
  h.database.get = () => promise;
  const reading = h.send("GET", "/v1/kv/a");
  await listed(h, (rows) => rows.length === 1);
  await cancel(h, everything);
  reject(new ShardError("no_leader", "Planned failure"));
  await problem(await reading, 499, "cancelled");
});

Deno.test("a write that has begun completes, and a queued one is refused or in doubt", async () => {
  const h = harness();
  const resume = stallWrites(h);
  const count = 600;
  const writes = Array.from({ length: count }, (_, at) => {
    const headers: Record<string, string> = at % 2 === 0 ? {} : { "idempotency-key": `k${at}` };
    return h.send("PUT", `/v1/kv/k${at}`, { body: "1", headers });
  });
  const rows = await listed(
    h,
    (rows) => rows.length === count && rows.every(({ waitsFor }) => waitsFor !== "client"),
  );
  const begunCount = rows.filter(({ waitsFor }) => waitsFor === "commit").length;
  equal(rows.filter(({ waitsFor }) => waitsFor === "admission").length, count - begunCount);
  ok(begunCount > 0 && begunCount < count - 2);
  const answer = await cancel(h, everything);
  deepEqual([answer.count, answer.cancelled.length], [count, 100]);
  await listed(h, (rows) => rows.length === begunCount);
  resume();
  let doneCount = 0;
  for (const [at, response] of (await Promise.all(writes)).entries()) {
    equal((await h.send("GET", `/v1/kv/k${at}`)).ok, response.ok);
    if (response.ok) doneCount++;
    else if (at % 2 === 0) await problem(response, 499, "cancelled");
    else await problem(response, 504, "outcome_unknown");
  }
  equal(doneCount, begunCount);
});

Deno.test("both routes get through when all other requests are shed", async () => {
  const h = harness({ requestCountMax: 4 });
  const resume = stallWrites(h);
  const writes = [1, 2, 3, 4].map((at) => h.send("PUT", `/v1/kv/${at}`, { body: "1" }));
  await listed(h, (rows) => rows.length === 4);
  await problem(await h.send("GET", "/v1/status"), 429, "overloaded");
  equal((await cancel(h, everything)).count, 4);
  resume();
  await Promise.all(writes);
});

Deno.test("a cancellation needs exactly one selector", async () => {
  const h = harness();
  const watch = await h.send("GET", "/v1/watch?prefix=a");
  const selectors = [
    {},
    { id: "" },
    { token: "" },
    { address: "" },
    { token: null },
    { node: "n" },
  ];
  for (const body of [...selectors, { address: "10.0.0.7:80" }, { ...everything, id: "a" }]) {
    await problem(await h.post(cancelPath, body), 400, "invalid_request");
  }
  for (const query of ["token=", "address=host", "node=nobody", "kind=all", "limit=0"]) {
    await problem(await h.send("GET", `/v1/running?${query}`), 400, "invalid_request");
  }
  for (const other of [{ id: "ended" }, { token: "nobody" }, { address: "10.0.0.8" }]) {
    equal((await cancel(h, other)).count, 0);
  }
  await listed(h, (rows) => rows.length === 1);
  await watch.body?.cancel();
});

Deno.test("the list is filtered, oldest first, and names the members that do not answer", async () => {
  const h = harness();
  h.cluster.shown = ["node1", "node2"].map((name) => memberView(name));
  for (const key of ["a/1", "a/2"]) await put(h, key, "1");
  const watch = await h.send("GET", "/v1/watch?prefix=a/");
  h.clock.advance(2_000);
  await h.send("GET", "/v1/kv?prefix=a/&limit=1");
  const seen = async (query: string): Promise<string> => {
    const { requests, count, missingNodes } = await (await h.send("GET", `/v1/running?${query}`))
      .json();
    return `${requests.map(({ kind }: Json) => kind)} of ${count}, without ${missingNodes}`;
  };
  equal(await seen(""), "watch,cursor of 2, without node2");
  equal(await seen("limit=1"), "watch of 2, without node2");
  equal(await seen("min_age=1s&node=node1"), "watch of 1, without ");
  equal(await seen("kind=cursor"), "cursor of 1, without node2");
  equal(await seen("node=node2"), " of 0, without node2");
  deepEqual((await cancel(h, everything)).missingNodes, ["node2"]);
  await watch.text();
});

Deno.test("a repeated cancellation returns its first answer, and spares newer requests", async () => {
  const h = harness();
  const key = { "idempotency-key": "once" };
  const first = await h.send("GET", "/v1/watch?prefix=a");
  const answer = await cancel(h, everything, key);
  ok((await first.text()).includes('"reason":"cancelled"'));
  const second = await h.send("GET", "/v1/watch?prefix=a");
  deepEqual(await cancel(h, everything, key), answer);
  await problem(await h.post(cancelPath, { token: "a" }, key), 422, "idempotency_mismatch");
  await listed(h, (rows) => rows.length === 1);
  await second.body?.cancel();
});

Deno.test("a cancelled cursor is refused only for its own token", async () => {
  const h = harness({ tokens });
  const [one, other] = await Promise.all(
    ["one", "other"].map((name) => grant(h.cluster, { name }, { "a/": "write" })),
  );
  for (const key of ["1", "2", "3"]) {
    await h.send("PUT", `/v1/kv/a/${key}`, { body: "1", headers: one });
  }
  const page = async (query: string, headers: HeadersInit): Promise<Json> =>
    await (await h.send("GET", `/v1/kv?limit=1&${query}`, { headers })).json();
  const { cursor } = await page("prefix=a/", one);
  await cancel(h, { token: "one" });
  equal((await page(`cursor=${cursor}`, one)).code, "cancelled");
  // The same cursor, and so the same lease ID.
  equal((await page(`cursor=${cursor}`, other)).entries[0].key, "a/2");
  await cancel(h, { token: "other" });
});

Deno.test("a cancelled cursor leaves its pin to another token's list that relies on it", async () => {
  const h = harness({ tokens, cursorCountMax: 1 });
  const hold = h.database.hold.bind(h.database);
  // Without a common lease, a list borrows that of another.
  h.database.hold = (holder, options) => {
    if (holder.owner === "all") throw new ShardError("version_vacuumed", "Planned failure");
    return hold(holder, options);
  };
  for (const key of ["1", "2"]) {
    await h.send("PUT", `/v1/kv/a/${key}`, { body: "1", headers: root });
  }
  const [one, other] = await Promise.all(
    ["one", "other"].map((name) => grant(h.cluster, { name }, { "a/": "read" })),
  );
  // The first list of each token gets a lease, and the third borrows the only one that covers it.
  for (
    const [headers, range] of [
      [one, "prefix=a/"],
      [other, "start=a/0&end=a/9"],
      [other, "prefix=a/"],
    ] as const
  ) {
    equal((await h.send("GET", `/v1/kv?${range}&limit=1`, { headers })).status, 200);
  }
  equal((await cancel(h, { token: "one" })).count, 1);
  deepEqual((await listed(h, () => true)).map(({ token }) => token), ["other"]);
  equal(h.database.holds.size, 2);
  h.clock.advance(2 * cursorLeaseMs);
  equal(h.database.holds.size, 0);
});

Deno.test("a cancellation is audited with its selector and count, and no secret", async () => {
  const audited = new Audited({ tokens, auditLevel: "admin" });
  const h = audited.app;
  const headers = await grant(h.cluster, { name: "shop" }, { "a/": "read" });
  const watches = await Promise.all(
    [1, 2].map(() => h.send("GET", "/v1/watch?prefix=a/", { headers })),
  );
  const [{ id }] = await listed(h, (rows) => rows.length === 2);
  for (const selector of [{ id }, { token: "shop" }, { token: "root-secret" }, everything]) {
    await cancel(h, selector);
  }
  await Promise.all(watches.map((watch) => watch.text()));
  await audited.close();
  doesNotMatch(audited.text(audited.paths[0]), /secret/);
  const line = (about: object, count: number) => ["root", { ...about, count, missingNodes: [] }];
  deepEqual(audited.lines().map(({ token, about }) => [token, about]), [
    line({ id, token: "shop", ...everything, operation: "watchKeys" }, 1),
    line({ token: "shop" }, 1),
    line({ token: "?" }, 0),
    line(everything, 0),
  ]);
});

Deno.test("an address has one spelling", () => {
  const given = ["10.0.0.7", "::ffff:10.0.0.7", "::FFFF:a00:7", "2001:DB8:0:0:0:0:0:1", ""];
  deepEqual(given.map(canonicalAddress), ["10.0.0.7", "10.0.0.7", "10.0.0.7", "2001:db8::1", ""]);
});
