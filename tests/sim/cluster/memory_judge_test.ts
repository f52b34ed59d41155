import { deepEqual, equal, fail, ok } from "node:assert/strict";
import { Reservation, SeededRandom } from "../../../storage/env/mod.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { ClientProcess } from "./client_process.ts";
import type { ClusterStage } from "./cluster_clients.ts";
import { withMarks } from "./coverage_marks.ts";
import { readingTransaction, statusOf } from "./faults/overload_faults.ts";
import { poolsOfNodes } from "./http_door.ts";
import { judgeMemory } from "./memory_judge.ts";
import { PlainCluster } from "./plain_cluster.ts";

/** Each pool has memory for one request. */
function crampedCluster(seed: number): PlainCluster {
  return new PlainCluster(seed, {
    roles: ["data", "data", "data"],
    shardCount: 3,
    leaderLayout: "spread",
    common: { retentionMs: 120_000, isNarrow: false, memoryLimitBytes: 1 },
    options: { peerPoolSizeBytes: 1, log: { segmentSizeBytes: 1_048_576 } },
  });
}

Deno.test(
  "transactions across shards and nodes wait for memory without a deadlock",
  withShare({ few: 1, sweep: 4 }, async (share) => {
    for (const seed of share.of(numbersTo(16))) {
      const marks = new Map<string, number>();
      using _marks = withMarks(marks);
      using cluster = crampedCluster(seed);
      const { members, scheduler } = cluster;
      await cluster.settle();
      // With such keys, no prepare is too small to reserve memory.
      const keys = numbersTo(6).map((at) => String(at).repeat(1_100));
      const sent = members.flatMap((member, first) =>
        numbersTo(6).map((at) => {
          const own = [at, at + 1, at + 2].map((place) => keys[(first + place) % keys.length]);
          return statusOf(member, "/v1/txn", readingTransaction(own, "60s"));
        })
      );
      // No wait needs to be ended by a timer.
      deepEqual(new Set(await scheduler.until(Promise.all(sent), 900)), new Set([200]));
      const [local = 0, all = 0] = ["request", "reservation"].map((who) =>
        marks.get(`${who} waits for memory`)
      );
      ok(local > 0 && all > local, `${local} of ${all} waits were on the first node`);
      await judgeMemory(members, scheduler);
    }
  }),
);

Deno.test(
  "workers of several queues and nodes move large jobs without a deadlock",
  withShare({ few: 1, sweep: 4 }, async (share) => {
    for (const seed of share.of(numbersTo(16))) {
      const marks = new Map<string, number>();
      using _marks = withMarks(marks);
      using cluster = crampedCluster(seed);
      const { members, scheduler } = cluster;
      await cluster.settle();
      const random = new SeededRandom(seed);
      const stage = { scheduler, random, members: () => members } as unknown as ClusterStage;
      const workers = numbersTo(8).map((number) => {
        const process = new ClientProcess(stage);
        const queue = process.enter(() => process.db.queue<string>(`q${number}`));
        return { process, queue, value: String(number).repeat(1_000_000) };
      });
      for (const { process, queue, value } of workers) {
        await scheduler.until(process.run(() => queue.add(value)));
      }
      marks.clear();
      const handled = workers.map(({ process, queue, value }) =>
        process.run(async () => {
          const job = await queue.take() ?? fail();
          return await queue.ack(await queue.extend(job)) && job.value === value;
        })
      );
      deepEqual(new Set(await scheduler.until(Promise.all(handled), 30_000)), new Set([true]));
      ok(marks.has("request waits for memory"));
      await judgeMemory(members, scheduler);
    }
  }),
);

Deno.test("Raft replicates and elects while all memory for requests is taken", async () => {
  using cluster = crampedCluster(1);
  const { members, scheduler } = cluster;
  const [leader, other] = await cluster.settle();
  const taken = members.flatMap(({ node }) => Object.values(node && poolsOfNodes.get(node) || {}))
    .map((pool) => new Reservation(pool));
  for (const one of taken) one.resize(2 ** 52);
  const waiting = statusOf(other, "/v1/txn", readingTransaction(["a"], "60s"));
  await cluster.write(other, 500);
  leader.kill();
  await cluster.write(other, 10_000);
  equal(await scheduler.until(statusOf(other, "/v1/kv/b", { method: "PUT", body: "x" })), 200);
  equal(await scheduler.until(statusOf(other, "/v1/kv/a")), 404);
  for (const one of taken) one.resize(0);
  equal(await scheduler.until(waiting), 200);
  await judgeMemory(members, scheduler);
});
