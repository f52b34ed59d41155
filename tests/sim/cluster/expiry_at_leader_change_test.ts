import { deepEqual, equal, notEqual, ok } from "node:assert/strict";
import { GroupSuccession } from "../../../consensus/group/succession.ts";
import { metaGroupId } from "../../../sharding/cluster/directory/data_folder.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { isLongRun } from "../../support/share.ts";
import { type ClusterStage, noClusterNotes } from "./cluster_clients.ts";
import { clusterFaults } from "./cluster_nemesis.ts";
import { runExpiringKeys } from "./expiring_keys.ts";
import { type ClusterNemesis, sleepExactly } from "./faults/fault.ts";
import { strandOracle } from "./faults/stranded_oracle.ts";
import { drawShardGroup, transferGroup } from "./faults/transfers.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import { drawJob } from "./resharding_operator.ts";
import { busyKind } from "./run_kind.ts";
import type { SimMember } from "./sim_member.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

/** A cluster with exact clocks, in which keys expire all the time. */
class ExpiringCluster extends PlainCluster {
  readonly notes = noClusterNotes();
  readonly nemesis: ClusterNemesis = {
    scheduler: this.scheduler,
    network: this.network,
    members: this.members,
    random: new SeededRandom(1),
    kind: busyKind,
    table: new Map(),
    rotten: new Set(),
    note: () => {},
    wrong: (what) => this.notes.wrongs.push(what),
    loseTime: () => {},
    join: () => undefined,
  };

  static async open(layout: Partial<PlainLayout>): Promise<ExpiringCluster> {
    const options = { log: { segmentSizeBytes: 262_144 } };
    const roles = ["data", "data", "data"] as const;
    const defaults = { roles, shardCount: 1, isHeadless: true, options };
    const cluster = new ExpiringCluster(1, { ...defaults, ...layout });
    await cluster.write(cluster.members[0], 30_000);
    return cluster;
  }

  /** Runs the clients during each of some changes, and fails if a key expires early. */
  async expectExactExpiry(changes: readonly (() => Promise<unknown>)[]): Promise<void> {
    const { scheduler, notes, members } = this;
    const stage: ClusterStage = {
      scheduler,
      notes,
      random: new SeededRandom(2),
      kind: busyKind,
      retentionMs: 120_000,
      members: () => members,
      isOver: false,
    };
    const clients = runExpiringKeys(stage);
    for (const change of changes) {
      await scheduler.run(450);
      await scheduler.until(change(), 30_000);
      await this.write(members[0], 30_000);
    }
    await scheduler.run(450);
    stage.isOver = true;
    await scheduler.until(clients, 30_000);
    deepEqual(notes.wrongs, []);
    ok(notes.expiryReadCount > 4 * changes.length, `${notes.expiryReadCount} reads`);
  }

  /** Transfers the group that gives the versions. */
  transfer(): Promise<void> {
    const isSharded = this.members[0].node?.cluster.shardMap.count !== 1;
    return transferGroup(this.nemesis, isSharded ? metaGroupId : drawShardGroup(this.nemesis));
  }

  /** The member whose group gives the versions. */
  get versionLeader(): SimMember | undefined {
    return this.members.find(({ node }) =>
      node?.cluster.shardMap.count === 1
        ? shardProgress(node)[0].isLeader
        : node?.cluster.isMetaLeader
    );
  }

  /** Commits a write without retries, and returns its version. */
  async commit(withinMs: number): Promise<number> {
    const [member] = this.members;
    ok(member.node !== undefined);
    const command = { kind: "delete", key: "k" } as const;
    const running = member.node.database.run(command, member.deadline(withinMs));
    const result = await this.scheduler.until(running, 30_000);
    ok(result.outcome === "committed");
    return result.version;
  }

  /** Returns the number of Raft messages that are sent in some time. Sleeping groups send none. */
  async countRaftMessages(durationMs: number): Promise<number> {
    let count = 0;
    using restore = new DisposableStack();
    for (const { node } of this.members) {
      ok(node !== undefined);
      const { peers, peers: { sendRaft } } = node;
      peers.sendRaft = (groupId, message) => {
        count++;
        sendRaft.call(peers, groupId, message);
      };
      restore.defer(() => void (peers.sendRaft = sendRaft));
    }
    await this.scheduler.run(durationMs);
    return count;
  }

  strike(name: string): () => Promise<void> {
    return () => clusterFaults[name](this.nemesis);
  }
}

for (const shardCount of [1, 2]) {
  // Guarantee: CON-8
  Deno.test(`a transfer neither expires keys early nor waits for the window, with ${shardCount} shards`, async () => {
    using cluster = await ExpiringCluster.open({ shardCount });
    const { scheduler, members } = cluster;
    const pausesMs: number[] = [];
    const transfer = async () => {
      const startMs = scheduler.nowMs;
      await cluster.transfer();
      const [member] = members;
      await member.node?.database.run({ kind: "delete", key: "k" }, member.deadline(1_000));
      pausesMs.push(scheduler.nowMs - startMs);
    };
    await cluster.expectExactExpiry([transfer, () => transfer().then(transfer).then(transfer)]);
    ok(Math.max(...pausesMs) < 50, `writes paused for ${pausesMs} simulated ms`);
  });

  Deno.test({
    name:
      `no key expires early after a transfer without a handover note, with ${shardCount} shards`,
    ignore: !isLongRun,
    async fn() {
      const { withNote } = GroupSuccession.prototype;
      using stack = new DisposableStack();
      stack.defer(() => GroupSuccession.prototype.withNote = withNote);
      GroupSuccession.prototype.withNote = (message) => message;
      using cluster = await ExpiringCluster.open({ shardCount });
      const transfer = () => cluster.transfer();
      const backToBack = cluster.strike("transfer back to back");
      await cluster.expectExactExpiry([transfer, transfer, transfer, transfer, backToBack]);
    },
  });

  Deno.test({
    name: `a transfer in a sleeping group keeps versions at the time, with ${shardCount} shards`,
    ignore: !isLongRun,
    async fn() {
      using cluster = await ExpiringCluster.open({ shardCount });
      const { scheduler } = cluster;
      ok(await cluster.countRaftMessages(500) > 0);
      await scheduler.run(15_000);
      equal(await cluster.countRaftMessages(500), 0);
      const { clock } = cluster.members[0];
      ok(clock !== undefined);
      // The second transfer finds the window that the first write has committed.
      for (let count = 0; count < 2; count++) {
        const before = cluster.versionLeader;
        const startMicros = clock.wallMicros();
        await scheduler.until(cluster.transfer(), 1_000);
        const version = await cluster.commit(1_000);
        const endMicros = clock.wallMicros();
        notEqual(cluster.versionLeader, before);
        ok(startMicros < version && version <= endMicros, `${version - endMicros} µs ahead`);
        ok(endMicros - startMicros < 50_000, `paused for ${endMicros - startMicros} simulated µs`);
      }
    },
  });

  Deno.test({
    name:
      `a write waits for the window after a restart with the clock set back, with ${shardCount} shards`,
    ignore: !isLongRun,
    async fn() {
      using cluster = await ExpiringCluster.open({ shardCount, roles: ["data"] });
      const { scheduler, members: [member] } = cluster;
      for (const jumpMs of [0, -5_000, -3_600_000]) {
        const before = await cluster.commit(1_000);
        // The oracle renews its window for this long.
        await scheduler.run(2_000);
        member.kill();
        member.jump(jumpMs);
        member.start();
        const startMs = scheduler.nowMs;
        while (member.node === undefined && scheduler.nowMs < startMs + 500) await scheduler.run(5);
        ok(await cluster.commit(5_000) > before);
      }
    },
  });

  for (const roles of [["data"], ["data", "data", "data"]] as const) {
    Deno.test({
      name:
        `no key expires early after quick restarts of ${roles.length} nodes with ${shardCount} shards`,
      ignore: !isLongRun,
      async fn() {
        using cluster = await ExpiringCluster.open({ shardCount, roles });
        const restart = cluster.strike("restart the leader or all at once");
        await cluster.expectExactExpiry(Array(6).fill(restart));
      },
    });
  }
}

Deno.test({
  name: "no key expires early when one shard is split and merged again",
  ignore: !isLongRun,
  async fn() {
    using cluster = await ExpiringCluster.open({});
    const reshard = async () => {
      const [member] = cluster.members;
      ok(member.node !== undefined);
      const { cluster: control } = member.node;
      const { count } = control.shardMap;
      await control.run(drawJob(control.shardMap, cluster.nemesis.random), member.deadline(3_000));
      while (control.shardMap.count === count) await sleepExactly(cluster, 50);
      await cluster.transfer();
      await sleepExactly(cluster, 2_000);
    };
    await cluster.expectExactExpiry([reshard, reshard]);
  },
});

Deno.test({
  name: "a deposed oracle gives no versions to a follower that still endorses it",
  ignore: !isLongRun,
  async fn() {
    using cluster = await ExpiringCluster.open({
      roles: Array(5).fill("data"),
      shardCount: 3,
      leaderLayout: "spread",
    });
    const { scheduler, members, nemesis, notes } = cluster;
    for (let count = 0; count < 2; count++) {
      await cluster.settle();
      await cluster.write(members[0], 30_000);
      await scheduler.until(strandOracle(nemesis), 30_000);
    }
    deepEqual(notes.wrongs, []);
  },
});

Deno.test({
  name: "stranding the oracle beside reserves leaves a majority of the votes running",
  ignore: !isLongRun,
  async fn() {
    const zones = ["a", "b", "c", "a", "a"];
    const roles = Array(5).fill("data");
    using cluster = await ExpiringCluster.open({ roles, shardCount: 3, zones });
    const { scheduler, members, nemesis, notes } = cluster;
    let strandedCount = 0;
    for (let count = 0; count < 6; count++) {
      await cluster.settle();
      await cluster.write(members[0], 30_000);
      ok(members[0].node !== undefined);
      const view = await scheduler.until(members[0].node.cluster.view(members[0].deadline(3_000)));
      const voters = view.members.filter(({ isReserve }) => isReserve !== true);
      equal(voters.length, 3);
      const errorsMs = members.map((member) => member.clockErrorMsMax);
      await scheduler.until(strandOracle(nemesis), 30_000);
      const suspended = members.filter((one, at) => one.clockErrorMsMax > errorsMs[at]);
      if (suspended.length === 2) strandedCount++;
      ok(voters.filter(({ name }) => suspended.some((one) => one.name === name)).length <= 1);
    }
    ok(strandedCount > 0);
    deepEqual(notes.wrongs, []);
  },
});
