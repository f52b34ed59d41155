/**
 * Job IDs, lookups, cancelling, purging, and acknowledgements in transactions.
 *
 * @module
 */
import { deepEqual, equal, match, notEqual, ok } from "node:assert/strict";
import { ShardError, ShardMap } from "../../../../../server/node/mod.ts";
import { itemName, termsOf, withTerms } from "../../../../../server/queues/formats/queue_item.ts";
import { type Harness, harness, problem } from "../../../../support/server/harness.ts";
import {
  add,
  depth,
  end,
  json,
  settled,
  take,
  takeAll,
} from "../../../../support/server/queue_client.ts";

const enqueue = (jobId: unknown, more = {}) => ({
  op: "enqueue",
  queue: "jobs",
  value: 1,
  jobId,
  ...more,
});
const ack = (id: unknown) => ({ op: "ack", queue: "jobs", id });
const count = { op: "add", key: "n", value: 1 };
const release = (h: Harness, body: object, key?: string) =>
  json(h, "POST /v1/queues/jobs/release", { body, key });
const job = (h: Harness, jobId: unknown) =>
  json(h, `GET /v1/queues/jobs/jobs/${encodeURIComponent(`${jobId}`)}`);
const keyCount = async (h: Harness) => (await json(h, "GET /v1/kv?prefix=jobs/&count_only")).count;
const commit = (h: Harness, mutations: unknown[], key?: string) =>
  json(h, "POST /v1/txn", { body: { mutations }, key });
const post = (h: Harness, path: string, body: unknown, key?: string) =>
  h.send("POST", path, {
    body: JSON.stringify(body),
    headers: { "content-type": "application/json", ...key && { "idempotency-key": key } },
  });

/** Runs something between the plan of the next command and its commit. */
function beforeNextCommit(h: Harness, action: () => Promise<unknown>) {
  const run = h.database.run.bind(h.database);
  h.database.run = async (command, options) => {
    h.database.run = run;
    await action();
    return run(command, options);
  };
}

for (const given of [undefined, "order-7", "release", "Zoë/7 {a}+%"]) {
  Deno.test(`a job keeps its ID in every state: ${given ?? "generated"}`, async () => {
    const h = harness();
    const { ids: [id], jobIds: [jobId] } = await commit(h, [
      enqueue(given, { attempts: 2, delay: "1s" }),
    ]);
    equal(jobId, given ?? id);
    const states: string[] = [];
    const note = async () => {
      const found = await job(h, jobId);
      deepEqual([found.jobId, found.value, found.contentType], [jobId, 1, "application/json"]);
      states.push(`${found.state} ${found.tries} ${found.reason ?? ""}`.trim());
    };
    await note();
    h.clock.advance(1_001);
    await note();
    const first = await take(h);
    const kept = await json(h, `PUT /v1/queue/jobs/${first?.id}`);
    await note();
    await release(h, { id: kept.id, reason: "no", delay: 0 });
    await note();
    const second = await take(h, "?for=1s");
    deepEqual([first?.jobId, second?.jobId, second?.reason], [jobId, jobId, "no"]);
    await note();
    h.clock.advance(1_001);
    await note();
    await json(h, "POST /v1/queues/jobs/redrive");
    await note();
    deepEqual(states, [
      "delayed 0",
      "ready 0",
      "running 1",
      "ready 1 no",
      "running 2 no",
      "dead 2 no",
      "ready 0",
    ]);
    equal(await end(h, (await take(h))?.id), true);
    await problem(
      await h.send("GET", `/v1/queues/jobs/jobs/${encodeURIComponent(jobId)}`),
      404,
      "not_found",
    );
    equal(await keyCount(h), 0);
  });
}

Deno.test("an ID that is waiting or running adds nothing, by every route", async () => {
  const h = harness();
  const routes = [
    async (jobId: string) =>
      (await json(h, `POST /v1/queue/jobs?job_id=${jobId}`, { body: 1 })).added,
    async (jobId: string) => (await commit(h, [count, enqueue(jobId)])).added[0],
    async (jobId: string) =>
      (await json(h, "POST /v1/batch", { body: { operations: [enqueue(jobId)] } })).results[0]
        .added,
  ];
  const all = async (jobId: string) =>
    (await Promise.all(routes.map((route) => route(jobId)))).filter(Boolean).length;
  for (const jobId of ["a", await add(h, "generated")]) {
    equal(await all(jobId), jobId === "a" ? 1 : 0);
  }
  const items = await takeAll(h);
  equal(items.length, 2);
  for (const { jobId, id } of items) {
    equal(await all(`${jobId}`), 0);
    // A plain delete leaves the record behind.
    await json(h, `DELETE /v1/kv/jobs/${id}`);
    equal(await all(`${jobId}`), 1);
  }
  h.clock.advance(1);
  deepEqual([await depth(h), await json(h, "GET /v1/kv/n")], [[2, 0, 0, 0], 6]);
});

Deno.test("a transaction that loses the race for an ID applies once, also when it is retried", async () => {
  const h = harness();
  const mutations = [count, enqueue("a"), enqueue("b"), enqueue("b"), enqueue(undefined)];
  beforeNextCommit(h, () => commit(h, [enqueue("a")]));
  const first = await commit(h, mutations, "once");
  deepEqual([first.added, first.results], [[false, true, false, true], [1]]);
  for (const { id } of await takeAll(h)) await end(h, id);
  const again = await commit(h, mutations, "once");
  deepEqual(
    [again.added, again.jobIds, again.versionstamp],
    [first.added, first.jobIds, first.versionstamp],
  );
  deepEqual([await keyCount(h), await json(h, "GET /v1/kv/n")], [0, 1]);
});

Deno.test("effects commit with the acknowledgement, or not at all", async () => {
  const h = harness();
  await add(h, "a");
  const late = await take(h, "?for=1s");
  h.clock.advance(2_000);
  const item = await take(h);
  const lost = await problem(
    await post(h, "/v1/txn", { mutations: [count, ack(late?.id)] }),
    409,
    "delivery_lost",
  );
  deepEqual(lost.failedAcks, [1]);
  const checks = [{ key: "n", versionstamp: "00000000000000010000" }];
  await problem(
    await post(h, "/v1/txn", { checks, mutations: [ack(item?.id)] }),
    409,
    "check_failed",
  );
  const first = await commit(h, [ack(item?.id), count], "once");
  deepEqual(await commit(h, [ack(item?.id), count], "once"), first);
  await problem(
    await post(h, "/v1/txn", { mutations: [ack(item?.id), count] }),
    409,
    "delivery_lost",
  );
  deepEqual([await keyCount(h), await json(h, "GET /v1/kv/n")], [0, 1]);
});

Deno.test("a write to a running job's key does not cost its worker the acknowledgement", async () => {
  const h = harness();
  const acks = [
    async (id: string) =>
      (await commit(h, [ack(id)], id)).ok && (await commit(h, [ack(id)], id)).ok,
    (id: string) => end(h, id),
  ];
  for (const acknowledge of acks) {
    await add(h, "a");
    const id = `${(await take(h))?.id}`;
    beforeNextCommit(h, () => commit(h, [{ op: "touch", key: `jobs/${id}`, ttl: "1h" }]));
    equal(await acknowledge(id), true);
    deepEqual(await depth(h), [0, 0, 0, 0]);
  }
});

Deno.test("a duplicate that loses a race reports the item of the winner", async () => {
  const h = harness();
  let winner = "";
  beforeNextCommit(h, async () => [winner] = (await commit(h, [enqueue("a")])).ids);
  const { id, added } = await json(h, "POST /v1/queue/jobs?job_id=a", { body: 1 });
  deepEqual([id, added], [winner, false]);
});

Deno.test("the item of a released or dead job acknowledges nothing", async () => {
  for (const [ageMs, dead] of [[1, true], [1.001, true], [1, false], [1.001, false]] as const) {
    const h = harness();
    await add(h, "a");
    h.clock.advance(ageMs);
    const { id } = await release(h, { id: (await take(h))?.id, dead });
    await problem(
      await post(h, "/v1/txn", { mutations: [count, ack(id)] }),
      400,
      "invalid_request",
    );
  }
});

Deno.test("a job can enqueue its successor under its own ID", async () => {
  const h = harness();
  await commit(h, [enqueue("tick")]);
  deepEqual((await commit(h, [ack((await take(h))?.id), enqueue("tick")])).added, [true]);
  equal((await job(h, "tick")).state, "ready");
});

Deno.test("bad IDs are refused, and nothing is written", async () => {
  const h = harness();
  const waiting = await add(h, "a");
  const bad = [
    ...["", "..", "x".repeat(129), 7].map((jobId) => enqueue(jobId)),
    enqueue("a", { queue: "jobs/dead" }),
    ...[waiting, "order-7", "../x", undefined].map(ack),
  ];
  for (const mutation of bad) {
    await problem(
      await post(h, "/v1/txn", { mutations: [count, mutation] }),
      400,
      "invalid_request",
    );
  }
  await problem(
    await post(h, "/v1/txn", { mutations: [enqueue("a", { queue: "q".repeat(900) })] }),
    400,
    "key_too_large",
  );
  equal((await json(h, "GET /v1/kv?count_only")).count, 1);
});

Deno.test("a job is cancelled in any state, and a retry cancels no successor", async () => {
  const h = harness();
  await commit(h, ["dead", "running", "ready"].map((jobId) => enqueue(jobId, { attempts: 1 })));
  await release(h, { id: (await take(h))?.id });
  const running = await take(h);
  for (const jobId of ["dead", "running", "ready"]) {
    equal((await json(h, `DELETE /v1/queues/jobs/jobs/${jobId}`, { key: "k" })).state, jobId);
    await problem(await h.send("DELETE", `/v1/queues/jobs/jobs/${jobId}`), 404, "not_found");
  }
  equal(await keyCount(h), 0);
  await problem(await post(h, "/v1/txn", { mutations: [ack(running?.id)] }), 409, "delivery_lost");
  await commit(h, [enqueue("ready")]);
  equal((await json(h, "DELETE /v1/queues/jobs/jobs/ready", { key: "k" })).state, "ready");
  deepEqual(await depth(h), [1, 0, 0, 0]);
});

Deno.test("neither a purge nor a delete of the dead-letter prefix touches a running job", async () => {
  const h = harness();
  for (const value of "abcdef") await add(h, value, "?attempts=1");
  await add(h, "later", "?delay=1h");
  for (const _ of "ab") await release(h, { id: (await take(h))?.id });
  await take(h, "?for=1s");
  const running = await take(h, "?for=1m");
  h.clock.advance(1_001);
  const purge = (query: string) => json(h, `POST /v1/queues/jobs/purge?${query}`);
  const first = await purge("limit=2");
  deepEqual(
    [first.purged, first.more, (await purge(`before=${first.before}`)).purged],
    [2, true, 1],
  );
  equal((await json(h, "GET /v1/kv?prefix=jobs/dead/&count_only")).count, 0);
  const { before } = await purge("state=waiting&limit=1");
  await add(h, "new");
  equal((await purge(`state=waiting&before=${before}`)).purged, 2);
  deepEqual(
    [await depth(h), await end(h, running?.id), await keyCount(h)],
    [[1, 0, 1, 0], true, 1],
  );
});

Deno.test("an interrupted release costs no attempt, also the last", async () => {
  const h = harness();
  await add(h, "a", "?attempts=1&backoff=1h");
  for (let round = 0; round < 3; round++) {
    const item = await take(h);
    equal(item?.tries, 1);
    const body = { id: item?.id, interrupted: true };
    deepEqual(await release(h, body, `${round}`), await release(h, body, `${round}`));
    deepEqual(await depth(h), [1, 0, 0, 0]);
  }
});

Deno.test("a redrive skips a job whose ID is in use again, and gets past it", async () => {
  const h = harness();
  for (const [jobId, reason] of [["a", "first"], ["a", "second"], ["b", "third"]]) {
    await commit(h, [enqueue(jobId, { attempts: 1 })]);
    await release(h, { id: (await take(h))?.id, reason });
  }
  equal((await job(h, "a")).reason, "second");
  await commit(h, [enqueue("a")]);
  const { redriven, skipped, more } = await json(h, "POST /v1/queues/jobs/redrive?limit=1");
  deepEqual([redriven, skipped, more], [1, 2, false]);
  deepEqual((await takeAll(h, "jobs/dead")).map(({ reason }) => reason), ["first", "second"]);
});

Deno.test("a worker of the dead-letter queue gets a job whose last lease expires", async () => {
  const h = harness();
  await add(h, "a", "?attempts=1");
  const waiting = h.send("POST", "/v1/queue/jobs/dead/take?wait=1m");
  await settled();
  await take(h, "?for=1s");
  for (const _ of [1, 2]) {
    h.clock.advance(1_001);
    await settled();
  }
  equal((await (await waiting).json()).value, "a");
});

Deno.test("an old key that is written back does not double its job", async () => {
  const h = harness();
  const id = await add(h, "a");
  const item = await take(h);
  h.clock.advance(2_000);
  await h.send("PUT", `/v1/kv/jobs/${id}`, { body: "a" });
  deepEqual([await take(h), await end(h, item?.id), await keyCount(h)], [undefined, true, 0]);
});

Deno.test("a record whose item was deleted as a plain key is swept", async () => {
  const h = harness();
  for (const value of "ab") await add(h, value);
  await json(h, `DELETE /v1/kv/jobs/${(await take(h))?.id}`);
  const running = await take(h, "?for=1h");
  h.clock.advance(61_000);
  await take(h);
  await settled();
  deepEqual([await keyCount(h), (await job(h, running?.jobId)).state], [2, "running"]);
});

Deno.test("a condition sees the payload of a job in every state", async () => {
  const h = harness();
  const found = async () => (await json(h, "GET /v1/kv?prefix=jobs/&where=user=1")).entries.length;
  await commit(h, [enqueue("a", { value: { user: 1 }, attempts: 2 })]);
  for (const _ of [1, 2]) {
    equal(await found(), 1);
    const item = await take(h);
    equal(await found(), 1);
    await release(h, { id: item?.id, reason: "no", delay: 0 });
  }
  deepEqual([await found(), await depth(h)], [1, [0, 0, 0, 1]]);
});

Deno.test("a condition sees the V8 payload of a running job", async () => {
  const h = harness();
  await commit(h, [enqueue("a", { value: { user: 1 }, contentType: "application/x-deno-v8" })]);
  deepEqual((await take(h))?.value, { user: 1 });
  equal((await json(h, "GET /v1/kv?prefix=jobs/&where=user=1")).entries.length, 1);
});

Deno.test("a payload's content type comes back unchanged", async () => {
  const h = harness();
  for (const type of ["text/plain;ankylo-job=x!2.5", `text/plain;a=${"b".repeat(240)}`]) {
    await add(h, "a", "", { "content-type": type });
    await release(h, { id: (await take(h))?.id, reason: "no", delay: 0 });
    const item = await json(h, "POST /v1/queue/jobs/take");
    deepEqual([item.contentType, item.reason, await end(h, item.id)], [type, "no", true]);
    notEqual(item.jobId, "x");
  }
  equal(await keyCount(h), 0);
});

Deno.test("a job that was stored without an ID gets one with its first move", async () => {
  const h = harness();
  const value = { bytes: new TextEncoder().encode("a"), contentType: "text/plain" };
  const { bytes, contentType } = withTerms(value, termsOf(undefined));
  const id = itemName({ due: 1, serial: "0000000a", tryCount: 0 });
  const headers = { "content-type": contentType };
  await h.send("PUT", `/v1/kv/jobs/${id}`, { body: bytes as BodyInit, headers });
  const item = await take(h);
  deepEqual([item?.jobId, item?.value, (await job(h, id)).state], [id, "a", "running"]);
  await commit(h, [ack(item?.id), count]);
  equal(await keyCount(h), 0);
});

Deno.test("a last attempt that an older release keeps among the dead can be extended, released and acknowledged", async () => {
  const h = harness();
  const value = { bytes: new TextEncoder().encode("a"), contentType: "text/plain" };
  const stored = withTerms(value, {
    ...termsOf(undefined),
    retry: { attempts: 2, backoffMs: [5] },
    isDead: true,
  });
  const file = async () => {
    const due = h.clock.wallMicros() + 10_000_000;
    const id = `dead/${itemName({ due: due + due % 2, serial: "0000000a", tryCount: 0 })}`;
    const headers = { "content-type": stored.contentType };
    await h.send("PUT", `/v1/kv/jobs/${id}`, { body: stored.bytes as BodyInit, headers });
    equal((await json(h, "POST /v1/queues/jobs/purge")).purged, 0);
    await problem(await h.send("POST", `/v1/queues/jobs/redrive?id=${id}`), 404, "not_found");
    const kept = await json(h, `PUT /v1/queue/jobs/${id}`);
    match(kept.id, /^dead\//);
    return kept.id;
  };
  await commit(h, [ack(await file())]);
  equal(await keyCount(h), 0);
  await release(h, { id: await file(), interrupted: true });
  const item = await take(h);
  deepEqual([item?.tries, (await release(h, { id: item?.id })).dead], [2, true]);
});

Deno.test("the moves of a job stay in one shard", async () => {
  const h = harness();
  const shardMap = new ShardMap(4, { kind: "tag" });
  Object.assign(h.server.context.cluster, { shardMap });
  const run = h.database.run.bind(h.database);
  const spans: number[] = [];
  await commit(
    h,
    Array.from(
      { length: 20 },
      (_, at) => enqueue(at % 2 ? `j${at}` : undefined, { attempts: 2, value: at }),
    ),
  );
  h.database.run = (command, options) => {
    ok(command.kind === "transaction");
    spans.push(shardMap.shardsOf({ writes: command.mutations.map(({ key }) => key) }).size);
    return run(command, options);
  };
  const items = await takeAll(h);
  deepEqual(items.map(({ value }) => value), [...Array(20).keys()]);
  for (const { id } of items) await release(h, { id, delay: 0 });
  for (const { id } of await takeAll(h)) {
    await end(h, (await json(h, `PUT /v1/queue/jobs/${id}`)).id);
  }
  ok(spans.length > 80);
  ok(spans.filter((count) => count > 1).length <= 3, `${spans}`);
});

Deno.test("a job that is leased to a poll whose client has just left costs no attempt", async () => {
  const h = harness();
  await add(h, "a", "?attempts=1");
  const client = new AbortController();
  beforeNextCommit(h, () => Promise.resolve(client.abort()));
  await h.send("POST", "/v1/queue/jobs/take?wait=1m", { signal: client.signal });
  equal((await take(h))?.tries, 1);
});

Deno.test("a dead job is not released or extended as if it were on its last attempt", async () => {
  const h = harness();
  await commit(h, [enqueue("a")]);
  const { id } = await release(h, { id: (await take(h))?.id, dead: true });
  await commit(h, [enqueue("a")]);
  const body = { id, interrupted: true };
  await problem(await post(h, "/v1/queues/jobs/release", body), 404, "not_found");
  await problem(await h.send("PUT", `/v1/queue/jobs/${id}`), 404, "not_found");
  deepEqual(await depth(h), [1, 0, 0, 1]);
});

Deno.test("an ID whose shard is unavailable fails only its own operation of a batch", async () => {
  const h = harness();
  h.database.getNow = () => undefined;
  h.database.get = () => Promise.reject(new ShardError("no_leader", "The shard has no leader"));
  const operations = [enqueue("a"), enqueue(undefined), count];
  const { results } = await json(h, "POST /v1/batch", { body: { operations } });
  deepEqual(results.map(({ status }: { status: number }) => status), [503, 200, 200]);
  equal(await keyCount(h), 1);
});

Deno.test("the operations of a batch with jobs can be sent to another thread", async () => {
  const h = harness();
  const batch = h.database.batch.bind(h.database);
  h.database.batch = (operations, options) => batch(structuredClone(operations), options);
  const body = { operations: [enqueue("a"), enqueue("a"), enqueue(undefined)] };
  const { results } = await json(h, "POST /v1/batch", { body });
  deepEqual(results.map(({ added }: { added: boolean }) => added), [true, false, true]);
});

Deno.test("a take that loses one job to another node still gets the others", async () => {
  const h = harness();
  const [, lost] = [await add(h, "a"), await add(h, "b"), await add(h, "c")];
  beforeNextCommit(h, () => end(h, lost));
  deepEqual((await takeAll(h)).map(({ value }) => value), ["a", "c"]);
  deepEqual([await depth(h), await keyCount(h)], [[0, 0, 2, 0], 4]);
});

Deno.test("a retry with fewer checks than its failed first attempt gets the same refusal", async () => {
  const h = harness();
  await add(h, "a");
  const id = (await take(h))?.id;
  const run = h.database.run.bind(h.database);
  // Another item takes the new name, so that the move's second check fails.
  h.database.run = async (command, options) => {
    h.database.run = run;
    ok(command.kind === "transaction" && "key" in command.checks[1]);
    await commit(h, [{ op: "set", key: command.checks[1].key, value: 1 }]);
    await end(h, id);
    return run(command, options);
  };
  for (const _ of [1, 2]) {
    await problem(await post(h, "/v1/queues/jobs/release", { id }, "once"), 404, "not_found");
  }
});
