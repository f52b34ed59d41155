import { deepEqual, equal, ok } from "node:assert/strict";
import { combinations, numbersTo } from "../../support/share.ts";
import { HeldCommands } from "./held_commands.ts";
import { LeaseCluster, type Sending } from "./leases/lease_cluster.ts";
import { type Committed, timeOf, versionOf } from "./queue_requests.ts";

interface Item extends Committed {
  readonly id: string;
  readonly jobId: string;
  readonly value: number;
  readonly tries: number;
  readonly until: string;
}

const alone = { roles: ["data"], shardCount: 1 } as const;
const valuesOf = (items: readonly Item[]): number[] => items.map(({ value }) => value);

/** Enqueues the numbers from 1. */
function enqueue(cluster: LeaseCluster, count: number): Promise<Committed & { jobIds: string[] }> {
  const mutations = numbersTo(count).map((value) => ({
    op: "enqueue",
    queue: "q",
    value,
    backoff: "1ms",
  }));
  return cluster.ok("POST txn", { mutations });
}

async function take(cluster: LeaseCluster, query: string, sending?: Sending): Promise<Item[]> {
  const { status, body } = await cluster.send(`POST queue/q/take?${query}`, sending);
  ok(status === 200 || status === 204, JSON.stringify(body));
  return body.items ?? [];
}

async function acknowledge(
  cluster: LeaseCluster,
  items: readonly Item[],
  sending?: Sending,
): Promise<(Committed & { deleted: boolean })[]> {
  const operations = items.map(({ id }) => ({ op: "delete", key: `q/${id}` }));
  return (await cluster.send("POST batch", { ...sending, body: { operations } })).body.results;
}

for (const [layout, shardCount] of [["one shard", 1], ["three shards", 3]] as const) {
  Deno.test(`a shared take keeps each worker's duration, limit and token, in ${layout}`, async () => {
    const tokens = ["a", "b"].map((name) => ({ name, token: `the-secret-of-token-${name}` }));
    const as = (at: number) => ({ authorization: `Bearer ${tokens[at].token}` });
    using cluster = await LeaseCluster.open({ ...alone, shardCount, tokensOf: () => tokens });
    const { scheduler } = cluster;
    cluster.headers = as(0);
    // Each differs from the one before in one respect. The last gets fewer jobs than its limit.
    const workers = [
      { seconds: 60, limit: 1, token: 0, values: [1] },
      { seconds: 60, limit: 2, token: 0, values: [2, 3] },
      { seconds: 2, limit: 2, token: 0, values: [4, 5] },
      { seconds: 2, limit: 2, token: 1, values: [6, 7] },
      { seconds: 30, limit: 2, token: 1, values: [8, 9] },
      { seconds: 30, limit: 3, token: 1, values: [10] },
    ];
    const takes: Promise<Item[]>[] = [];
    for (const { seconds, limit, token } of workers) {
      takes.push(take(cluster, `for=${seconds}s&limit=${limit}&wait=5s`, { headers: as(token) }));
      await scheduler.run(20);
    }
    const enqueued = await enqueue(cluster, 10);
    const taken = await scheduler.until(Promise.all(takes));
    deepEqual(taken.map(valuesOf), workers.map(({ values }) => values));
    deepEqual(taken.flat().map(({ jobId }) => jobId), enqueued.jobIds);
    const commits = new Set<string>();
    for (const [at, { seconds, token }] of workers.entries()) {
      for (const { id, until, tries } of taken[at]) {
        const [written] = (await cluster.ok(`GET history/q/${id}`)).versions;
        const heldSeconds = Math.round((timeOf(until) - versionOf(enqueued)) / 1e6);
        deepEqual([heldSeconds, tries, written.token], [seconds, 1, tokens[token].name]);
        commits.add(written.versionstamp);
      }
    }
    if (shardCount === 1) equal(commits.size, 4);
    await scheduler.run(3_000);
    const again = await scheduler.until(take(cluster, "limit=10"));
    deepEqual(again.map(({ value, tries }) => [value, tries]), [[4, 2], [5, 2], [6, 2], [7, 2]]);
    const current = [
      ...taken.flat().filter(({ value }) => !valuesOf(again).includes(value)),
      ...again,
    ];
    ok((await scheduler.until(acknowledge(cluster, current))).every(({ deleted }) => deleted));
    deepEqual(await cluster.keys(), []);
  });
}

Deno.test("a shared take delivers no job that is cancelled before its commit, and all the others", async () => {
  using cluster = await LeaseCluster.open(alone);
  const { scheduler } = cluster;
  for (const lost of numbersTo(3)) {
    const { jobIds } = await enqueue(cluster, 3);
    using held = new HeldCommands(scheduler);
    const taking = take(cluster, "limit=3");
    await held.untilHeld();
    await cluster.ok(`DELETE queues/q/jobs/${jobIds[lost - 1]}`);
    await held.release();
    const items = await scheduler.until(taking);
    deepEqual(valuesOf(items), numbersTo(3).filter((value) => value !== lost));
    await scheduler.until(acknowledge(cluster, items));
    deepEqual(await cluster.keys(), []);
  }
});

Deno.test("a shared acknowledgement reports each lost job and leaves it intact, also when retried", async () => {
  using cluster = await LeaseCluster.open(alone);
  const { scheduler } = cluster;
  const losses = {
    acknowledged: ({ id }: Item) => cluster.ok(`DELETE queue/q/${id}`),
    extended: ({ id }: Item) => cluster.ok(`PUT queue/q/${id}?for=1h`),
    released: ({ id }: Item) => cluster.ok("POST queues/q/release", { id }),
  };
  const cases = combinations({
    loss: Object.entries(losses),
    place: [0, 2],
    isAfterRead: [false, true],
  });
  for (const { loss: [name, lose], place, isAfterRead } of cases) {
    const label = `${name}.${place}.${isAfterRead}`;
    await enqueue(cluster, 3);
    const items = await scheduler.until(take(cluster, "limit=3"));
    const send = async (): Promise<boolean[]> =>
      (await acknowledge(cluster, items, { headers: { "idempotency-key": label } })).map((
        { deleted },
      ) => deleted);
    if (!isAfterRead) await lose(items[place]);
    using held = new HeldCommands(scheduler, () => isAfterRead);
    const first = send();
    if (isAfterRead) {
      await held.untilHeld();
      await lose(items[place]);
      await held.release();
    }
    const wanted = items.map((_, at) => at !== place);
    deepEqual(
      [await scheduler.until(first), await scheduler.until(send())],
      [wanted, wanted],
      label,
    );
    if (name !== "acknowledged") await cluster.ok(`DELETE queues/q/jobs/${items[place].jobId}`);
    deepEqual(await cluster.keys(), [], label);
  }
});

Deno.test("a shared acknowledgement is one commit, which only its own retries report", async () => {
  using cluster = await LeaseCluster.open(alone);
  const { scheduler } = cluster;
  await enqueue(cluster, 3);
  const items = await scheduler.until(take(cluster, "limit=3"));
  const send = (key: string, some: readonly Item[] = items) =>
    acknowledge(cluster, some, { headers: { "idempotency-key": key } });
  using held = new HeldCommands(scheduler);
  const overtaken = send("own");
  await held.untilHeld();
  const results = await scheduler.until(send("own"));
  deepEqual(results, items.map(() => ({ ...results[0], deleted: true })));
  await held.release();
  deepEqual(
    [await scheduler.until(overtaken), await scheduler.until(send("own"))],
    [results, results],
  );
  deepEqual((await scheduler.until(send("other"))).map(({ deleted }) => deleted), [
    false,
    false,
    false,
  ]);
  deepEqual(await cluster.keys(), []);

  await enqueue(cluster, 1);
  const [single] = await scheduler.until(take(cluster, "limit=1"));
  const twice = await scheduler.until(send("twice", [single, single]));
  deepEqual(twice.map(({ deleted }) => deleted), [true, false]);
});

// Guarantee: REQ-2
Deno.test("an acknowledgement that races with a replacement gives its retry the same result", async () => {
  using cluster = await LeaseCluster.open(alone);
  const { scheduler } = cluster;
  for (const jobId of ["route", "batch"]) {
    const put = (value: number): Promise<unknown> =>
      cluster.ok("POST txn", {
        mutations: [{ op: "enqueue", queue: "q", jobId, value, replace: true }],
      });
    await put(1);
    const [item] = await scheduler.until(take(cluster, "limit=1"));
    const sending = { headers: { "idempotency-key": jobId } };
    const send = async (): Promise<{ deleted: boolean }> =>
      jobId === "batch"
        ? (await acknowledge(cluster, [item], sending))[0]
        : (await cluster.send(`DELETE queue/q/${item.id}`, sending)).body;
    using held = new HeldCommands(scheduler, () => true, { holdsBatches: true });
    const first = send();
    await held.untilHeld();
    await put(2);
    await held.release();
    const result = await scheduler.until(first);
    equal(result.deleted, true);
    deepEqual(await scheduler.until(send()), result);
    deepEqual(valuesOf(await scheduler.until(take(cluster, "limit=2&wait=1s"))), [2]);
  }
});
