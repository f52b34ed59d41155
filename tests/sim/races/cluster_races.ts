/**
 * Races of the jobs that change the state of the meta group: shards, members, recoveries and audit seals.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { recoverQuorum } from "../../../server/node/lifecycle.ts";
import type { ShardView } from "../../../sharding/cluster/state/member.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { Audited } from "../../server/requests/access/audit_fixture.ts";
import { openNodes } from "../../server/node/failing_jobs.ts";
import { staleSurvivor } from "../../server/node/stale_survivor.ts";
import { join } from "../../sharding/router/placed_cluster.ts";
import { createIndex } from "../../support/sharding/entry_building.ts";
import { isResharded } from "../cluster/resharding_operator.ts";
import type { RaceScenario } from "./race.ts";
import { RaceCluster } from "./race_cluster.ts";

export const clusterRaces: readonly RaceScenario[] = [
  {
    race: "resharding",
    when: "the split is cancelled after its copy",
    async run(race) {
      using cluster = await RaceCluster.open();
      await cluster.ok("PUT kv/before", 1);
      await race.lose({
        pass: cluster.pass,
        start: () => cluster.administer({ kind: "split", shard: 1 }),
        async interfere() {
          await cluster.administer({ kind: "cancel" });
          await cluster.pass(1_000);
        },
      });
      await cluster.ok("PUT kv/after", 1);
      equal((await settledShards(cluster)).length, 1);
      deepEqual(await cluster.keys(), ["after", "before"]);
    },
  },
  {
    race: "move plan",
    when: "a shard is split",
    async run(race) {
      using cluster = await RaceCluster.open({ shardCount: 2 });
      await cluster.ok("PUT kv/k", 1);
      const { leader } = cluster;
      const rebalance = { kind: "rebalance", replicaCount: 1 } as const;
      await race.lose({
        pass: cluster.pass,
        // The balancer begins its moves by the same function.
        start: () => void leader.node?.cluster.run(rebalance, leader.deadline(60_000)),
        async interfere() {
          await cluster.administer({ kind: "split", shard: 1 });
          await cluster.pass(5_000);
        },
      });
      deepEqual((await settledShards(cluster)).map(({ replicas }) => replicas.length), [3, 3, 3]);
    },
  },
  {
    race: "move end",
    when: "the moves are cancelled",
    async run(race) {
      using cluster = await RaceCluster.open({ shardCount: 2 });
      await cluster.ok("PUT kv/k", 1);
      await race.lose({
        pass: cluster.pass,
        start: () => cluster.administer({ kind: "rebalance", replicaCount: 2 }),
        interfere: () => cluster.administer({ kind: "cancel" }),
      });
      await settledShards(cluster);
      deepEqual(await cluster.keys(), ["k"]);
    },
  },
  {
    race: "replacement",
    when: "the spare node is removed",
    async run(race) {
      using cluster = await RaceCluster.open({ joining: ["learner"] });
      await cluster.administer({ kind: "set", settings: { autoReplaceAfterMs: 10_000 } });
      const { leader } = cluster;
      const [dead] = cluster.members.filter((member) => member !== leader);
      const removal = { kind: "remove", name: "n4", isForced: true } as const;
      await race.lose({
        pass: cluster.pass,
        start: () => dead.kill(),
        async interfere() {
          // Its response waits for the keeper, which is held.
          void leader.node?.cluster.run(removal, leader.deadline(30_000));
          await cluster.pass(500);
        },
      });
      const { members } = await cluster.ask((node, options) => node.cluster.view(options));
      deepEqual(
        members.map(({ name }) => name),
        ["n1", "n2", "n3"],
      );
    },
  },
  {
    race: "reconciliation",
    when: "the next leader finishes it",
    async run(race) {
      await using cluster = await openNodes("abc", { shardCount: 2 });
      const { scheduler } = cluster.world;
      const folder = await staleSurvivor(cluster, { place: 0, missed: [createIndex("u/", "id")] });
      const recovery = recoverQuorum({ ...folder, random: new SeededRandom(9), isConfirmed: true });
      await scheduler.until(recovery);
      const reports = (): string[] =>
        cluster.member().node.cluster.events({ limit: 1_000 }).filter(({ kind }) =>
          kind === "reconciled"
        ).map((
          { reason },
        ) => reason);
      let before: string[] = [];
      await race.lose({
        pass: (durationMs) => cluster.run(durationMs),
        start: () => cluster.start([["a", folder.image]], { isArchiving: false }),
        async interfere() {
          for (const name of ["d", "e"]) await join(cluster, name, "data");
          await cluster.run(5_000);
          await cluster.member().run({ kind: "transfer", to: "d" });
          await cluster.until(() => reports().some((one) => one.includes("finished")));
          before = reports();
        },
      });
      deepEqual(reports(), before);
    },
  },
  {
    race: "audit seal",
    when: "another trail of the node has been sealed",
    async run(race) {
      const audited = new Audited();
      const { cluster } = audited.app;
      const seal = { node: "node1", nodeId: 1, trail: "other", line: 1, digest: "other" };
      const change = { step: "seal", seal, after: undefined, isBroken: false } as const;
      await race.lose({
        pass: (durationMs) => audited.pass(durationMs),
        start: () => audited.order(1),
        interfere: () => cluster.run({ kind: "access", change }),
      });
      deepEqual(cluster.access.seals, [seal]);
      await audited.close();
    },
  },
];

/** Waits until no split or move is in progress. */
async function settledShards(cluster: RaceCluster): Promise<readonly ShardView[]> {
  for (let count = 0; !await cluster.ask(() => isResharded(cluster.members)); count++) {
    ok(count < 60, "The shards do not settle");
    await cluster.pass(1_000);
  }
  return await cluster.ask((node, options) => node.cluster.shards(options));
}
