import { deepEqual, equal, ok } from "node:assert/strict";
import { judgeLogSizes, oversizedLogs } from "./log_bound.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";

const log = { segmentSizeBytes: 16_384, logSizeBytesMax: 49_152, frameSizeBytesMax: 8_192 };
const raft = { entrySizeBytesMax: 7_000, proposalSizeBytesMax: 7_000 };

const layouts: Readonly<Record<string, PlainLayout>> = {
  "a witness and idle shards": { roles: ["data", "data", "witness"], shardCount: 4 },
  "a witness and an idle meta group": { roles: ["data", "data", "witness"], shardCount: 1 },
  "a witness and a learner": {
    roles: ["data", "data", "witness"],
    joining: ["learner"],
    shardCount: 3,
  },
  // The logs of the nodes without the busy shard stay small, so nothing there asks for a flush.
  "a witness and placed shards": {
    roles: ["data", "data", "data", "data", "witness"],
    shardCount: 4,
    replicaCount: 2,
  },
};

for (const [name, layout] of Object.entries(layouts)) {
  Deno.test(`logs stay near their bound with ${name}`, async () => {
    using cluster = new PlainCluster(1, { ...layout, options: { log, raft } });
    await cluster.settle();
    await judgeLogSizes(cluster.members, cluster.scheduler);
  });
}

const largeLog = { ...log, segmentSizeBytes: 65_536, logSizeBytesMax: 327_680 };
const smallLog = { segmentSizeBytes: 8_192, logSizeBytesMax: 24_576, frameSizeBytesMax: 4_096 };

/** Writes values of 4,000 bytes through the first member. */
async function fill({ members: [member], scheduler }: PlainCluster, count: number): Promise<void> {
  const value = { bytes: new Uint8Array(4_000), contentType: "application/octet-stream" };
  const database = member.node?.database;
  ok(database !== undefined);
  const put = () => database.run({ kind: "put", key: "k", value }, member.deadline(2_000));
  for (let done = 0; done < count; done++) {
    equal((await scheduler.until(put(), 2_000)).outcome, "committed");
  }
  await scheduler.run(100);
}

Deno.test("the log bound allows a current and a spare segment of an earlier start", async () => {
  const options = { log: largeLog, raft };
  using cluster = new PlainCluster(1, { roles: ["data"], shardCount: 1, options });
  const [member] = cluster.members;
  await cluster.settle();
  await fill(cluster, 9);
  member.kill();
  options.log = smallLog;
  member.start();
  await cluster.settle();
  equal(member.node?.statistics().log.sizeBytes, 131_072);
  deepEqual(oversizedLogs(cluster.members), []);
  // Further writes replace both segments.
  await judgeLogSizes(cluster.members, cluster.scheduler);
  await cluster.scheduler.run(5_000);
  ok(member.node.statistics().log.sizeBytes < 65_536);
});

Deno.test("the log bound rejects two written segments of the same total size", async () => {
  const options = { log: largeLog, raft };
  using cluster = new PlainCluster(1, { roles: ["data"], shardCount: 1, options });
  await cluster.settle();
  await fill(cluster, 18);
  // The running node keeps its larger bound, so it appears to ignore this one.
  cluster.members[0].options = { log: smallLog };
  deepEqual(oversizedLogs(cluster.members), ["n1 has 131072 of 98304 bytes"]);
});
