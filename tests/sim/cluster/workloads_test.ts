import { deepEqual, equal, ok } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { isLongRun } from "../../support/share.ts";
import { CheckingClients } from "./checking_clients.ts";
import { type ClusterStage, noClusterNotes } from "./cluster_clients.ts";
import { ContendedClients } from "./contended_clients.ts";
import { PlainCluster } from "./plain_cluster.ts";
import { QueueClients } from "./queue_clients.ts";
import { runKinds } from "./run_kind.ts";

type Workload = new (stage: ClusterStage) => ContendedClients | CheckingClients | QueueClients;

/** Runs one workload on four shards while a node restarts. Returns how much it has checked. */
async function runAlone(Workload: Workload): Promise<number> {
  const roles = ["data", "data", "data"] as const;
  using cluster = new PlainCluster(1, { roles, joining: ["router"], shardCount: 4 });
  const [leader] = await cluster.settle();
  const { scheduler, members } = cluster;
  const stage: ClusterStage = {
    scheduler,
    random: new SeededRandom(1),
    kind: { ...runKinds[0], shardCount: 4, durationMs: 6_000 },
    retentionMs: 120_000,
    members: () => members,
    notes: noClusterNotes(),
    isOver: false,
  };
  const workload = new Workload(stage);
  const running = workload.run();
  await scheduler.run(3_000);
  leader.kill();
  await scheduler.run(1_000);
  leader.start();
  await scheduler.run(4_000);
  stage.isOver = true;
  await scheduler.until(running, 30_000);
  await scheduler.until(workload.judge(), 90_000);
  deepEqual(stage.notes.wrongs, []);
  if (workload instanceof CheckingClients) ok(workload.upsertCount >= 3);
  return workload.checkedCount;
}

const long = { ignore: !isLongRun };

Deno.test(
  "Contended deletes and failing edits are serializable across a restart",
  long,
  async () => {
    ok(await runAlone(ContendedClients) >= 10);
  },
);

// Guarantee: CON-9
Deno.test("Range checks see deletes and no failed edits across a restart", long, async () => {
  ok(await runAlone(CheckingClients) >= 5);
});

// Guarantee: REQ-5, QUE-1, QUE-2, QUE-3, QUE-4, QUE-5
Deno.test("Queues lose and repeat no job across a restart, and a seed replays", long, async () => {
  const deliveryCount = await runAlone(QueueClients);
  ok(deliveryCount >= 5);
  equal(await runAlone(QueueClients), deliveryCount);
});
