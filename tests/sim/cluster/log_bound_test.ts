import { judgeLogSizes } from "./log_bound.ts";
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
