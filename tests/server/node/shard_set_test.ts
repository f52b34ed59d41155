import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { RaftGroup } from "../../../consensus/group/raft_group.ts";
import { groupIdsIn } from "../../../sharding/cluster/directory/data_folder.ts";
import { IdentityFile } from "../../../sharding/cluster/directory/identity.ts";
import { recoverQuorum } from "../../../sharding/cluster/bootstrap/recover_quorum.ts";
import { checkDataFolder } from "../../../server/node/check.ts";
import type { Freshness } from "../../../sharding/shard/api/database.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { crashed, damages } from "../../sim/disk/disk_damage.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../sim/node/single_node.ts";
import { ArchivedCluster, type ArchivedOptions } from "../backup/archive_fixture.ts";
import { type Power, SimMember, simWorld } from "../../sharding/cluster/sim_members.ts";
import {
  join,
  moveTo,
  placedCluster,
  restart,
  settle,
  unplacedCluster,
} from "../../sharding/router/placed_cluster.ts";
import {
  all,
  keys,
  order,
  reshard,
  servingAt,
  setAll,
  textsAt,
} from "../../sharding/resharding/resharded_cluster.ts";
import { shardProgress } from "../../support/server/node_inspection.ts";

const names = ["a", "b", "c"];
const split = { kind: "split", shard: 1 } as const;

function foldersAt(cluster: ArchivedCluster, name = "a"): string {
  return groupIdsIn(cluster.member(name).disk, dataDirectory).map((id) => id - 1).join();
}

/** Has the node `a` get no message of some groups, until that is disposed of. */
function starve(...groupIds: readonly number[]): Disposable {
  const { step } = RaftGroup.prototype;
  RaftGroup.prototype.step = function (message) {
    const isLost = message.to === 1 && message.from !== 1 && groupIds.includes(this.groupId);
    if (!isLost) step.call(this, message);
  };
  return { [Symbol.dispose]: () => RaftGroup.prototype.step = step };
}

/** Stalls each write of `NODE` that would end a split or merge of two shards, until that is disposed of. */
function stallEndOfJob(): Disposable {
  const { change } = IdentityFile.prototype;
  IdentityFile.prototype.change = function (fields) {
    const isEnd = fields.shards !== undefined && fields.shards.serving.length !== 2;
    return isEnd ? new Promise(() => {}) : change.call(this, fields);
  };
  return { [Symbol.dispose]: () => IdentityFile.prototype.change = change };
}

/** Opens three nodes with all keys, of which `b` leads. */
async function ledBySecond(options: ArchivedOptions = {}): Promise<ArchivedCluster> {
  const cluster = await ArchivedCluster.open(names, options);
  await setAll(cluster, "0");
  await cluster.run(1_500);
  await cluster.member().run({ kind: "transfer", to: "b" });
  await cluster.run(1_500);
  return cluster;
}

/** Splits the shard while `a` lacks some groups, and waits until the others serve by the new ones. */
async function splitWithoutFirst(cluster: ArchivedCluster): Promise<void> {
  equal((await cluster.member("b").run(split)).isDone, true);
  await cluster.until(() => ["b", "c"].every((name) => servingAt(cluster, name).length === 2));
}

/** Loses all nodes, and makes a new cluster of the folder of `a`. */
async function recoverFromFirst(
  cluster: ArchivedCluster,
  { isForced = false } = {},
): Promise<void> {
  const [image] = names.map((name) => cluster.kill(name));
  const clock = new SimClock(cluster.world.scheduler);
  await cluster.world.scheduler.until(recoverQuorum({
    ...{ disk: new SimDisk(image, { clock }), clock, dataDirectory, logger: silentLogger },
    ...{ random: new SeededRandom(77), isConfirmed: true, isForced },
  }));
  await cluster.start([["a", image]]);
}

Deno.test("A source leaves no folder and no log behind, and never comes back", async () => {
  await using cluster = await ArchivedCluster.open(names);
  await setAll(cluster, "0");
  await reshard(cluster, split);
  await cluster.until(() => names.every((name) => foldersAt(cluster, name) === "2,3"));
  const images = names.map((name) => [name, cluster.kill(name)] as const);
  const clock = new SimClock(cluster.world.scheduler);
  const checking = checkDataFolder({
    disk: new SimDisk(images[0][1].fork()),
    clock,
    dataDirectory,
  });
  equal((await cluster.world.scheduler.until(checking)).isSound, true);
  await cluster.start(images);
  deepEqual([foldersAt(cluster), servingAt(cluster)], ["2,3", [2, 3]]);
  equal(cluster.member().node.statistics().log.groupCount, 3);
  deepEqual(await textsAt(cluster), all("0"));
});

Deno.test("A member that was away during several jobs, and a new one, get the last shards", async () => {
  await using cluster = await ArchivedCluster.open(names);
  await setAll(cluster, "0");
  await order(cluster, split);
  const image = cluster.kill("c");
  await cluster.until(() => servingAt(cluster).length === 2 && foldersAt(cluster) === "2,3");
  await setAll(cluster, "1");
  await cluster.start([["c", image]]);
  await cluster.until(() => servingAt(cluster, "c").length === 2);
  await reshard(cluster, { kind: "merge", shards: [2, 3] });
  const joining = SimMember.open(cluster.world, "d", undefined, { join: "a" });
  cluster.members.set("d", await cluster.world.scheduler.until(joining));
  await cluster.until(() => foldersAt(cluster, "d") === "4" && foldersAt(cluster, "c") === "4");
  deepEqual([await textsAt(cluster, "c"), await textsAt(cluster, "d")], [all("1"), all("1")]);
});

Deno.test(
  "A loss of power at any operation of a split loses nothing, and the split ends",
  withShare({ few: 4, sweep: Infinity }, async (share) => {
    const random = new SeededRandom(1);
    for (const count of share.of(numbersTo(150))) {
      const world = simWorld();
      const { scheduler } = world;
      const power: Power = {};
      const first = await scheduler.until(SimMember.open(world, "a", undefined, { power }));
      for (const key of keys.slice(0, 8)) await first.put(key, key);
      equal((await first.run(split)).isDone, true);
      power.lostAt = first.disk.operationCount + count + 1;
      await scheduler.run(8_000);
      const image = crashed(power.left ?? first.kill(), {
        damage: damages[count % damages.length],
        random,
      });
      const again = await scheduler.until(SimMember.open(world, "a", image));
      for (const key of keys.slice(0, 8)) equal(await again.text(key), key);
      await scheduler.run(10_000);
      const serving = shardProgress(again.node).map(({ groupId }) => groupId);
      deepEqual([serving.length, groupIdsIn(again.disk, dataDirectory)], [2, serving]);
      await scheduler.until(again.node.close());
      deepEqual(again.fatal, []);
    }
  }),
);

Deno.test(
  "recoverQuorum() gives back a cluster that has all keys and takes writes, at any moment of a split",
  withShare({ few: 2, sweep: Infinity }, async (share) => {
    for (const step of share.of(numbersTo(30))) {
      await using cluster = await ArchivedCluster.open(names);
      await setAll(cluster, "0");
      await order(cluster, split);
      // Most happens between the cede and the end.
      const hasCeded = () => (cluster.member().node.statistics().commands?.reshard ?? 0) > 0;
      if (step < 4) await cluster.run(step * 200);
      else for (let count = 0; !hasCeded(); await cluster.run(1)) ok(count++ < 20_000);
      await cluster.run(Math.max(0, step - 4));
      await recoverFromFirst(cluster, { isForced: true });
      deepEqual(await textsAt(cluster), all("0"));
      await setAll(cluster, "1");
      await cluster.until(() => foldersAt(cluster) === servingAt(cluster).join());
      deepEqual(await textsAt(cluster), all("1"));
    }
  }),
);

for (const isPlaced of [false, true]) {
  for (const job of [split, { kind: "merge", shards: [1, 2] }] as const) {
    const subject = `${job.kind} of ${isPlaced ? "placed" : "unplaced"} shards`;
    Deno.test(`recoverQuorum() keeps the writes after a ${subject} whose end NODE lacks`, async () => {
      await using cluster = await unplacedCluster();
      if (isPlaced) await settle(cluster, { kind: "rebalance", replicaCount: 3 });
      await setAll(cluster, "0");
      {
        using _ = stallEndOfJob();
        await reshard(cluster, job);
        await setAll(cluster, "1");
        await cluster.run(500);
      }
      const serving = servingAt(cluster);
      await recoverFromFirst(cluster, { isForced: true });
      deepEqual([await textsAt(cluster), servingAt(cluster)], [all("1"), serving]);
      await setAll(cluster, "2");
      await cluster.until(() => foldersAt(cluster) === serving.toSorted().join());
      await restart(cluster, "a");
      deepEqual(await textsAt(cluster), all("2"));
    });
  }
}

Deno.test("A member that lacks one new shard leads no other, and keeps VACUUM from none", async () => {
  await using cluster = await ledBySecond({ retentionMs: 100 });
  using _ = starve(4);
  await splitWithoutFirst(cluster);
  const { node, clock } = cluster.member("b");
  const first = clock.wallMicros();
  // The first shard has its place on `a`. Elections may bring it there too.
  await cluster.run(5_000);
  equal((await cluster.member("b").run({ kind: "failover", to: "a" })).isDone, true);
  await cluster.run(1_000);
  const own = keys.filter((key) => node.cluster.shardMap.shardOf(key) === 0);
  for (const key of own) {
    await cluster.member("b").put(key, "1");
    await cluster.run(200);
  }
  deepEqual([servingAt(cluster), shardProgress(node)[0].watermark > first], [[1], true]);
});

Deno.test("recoverQuorum() has a source reclaim its keys, though the meta group knows of no split", async () => {
  await using cluster = await ledBySecond();
  {
    using _ = starve(1);
    await splitWithoutFirst(cluster);
  }
  await recoverFromFirst(cluster);
  await setAll(cluster, "1");
  deepEqual([servingAt(cluster), await textsAt(cluster)], [[1], all("1")]);
});

Deno.test("recoverQuorum() refuses a folder that has one new shard and lacks the other", async () => {
  await using cluster = await ledBySecond();
  using _ = starve(4);
  await splitWithoutFirst(cluster);
  await rejects(recoverFromFirst(cluster), /was still receiving the new shards 2, and may lose/);
});

Deno.test("A member that has not heard of a split shows no old value", async () => {
  await using cluster = await ledBySecond();
  const { node, clock } = cluster.member();
  const read = (freshness?: Freshness) =>
    cluster.world.scheduler.until(
      node.database.get(keys[0], { deadlineMs: clock.monotonicMs() + 500, freshness }),
    );
  {
    using _ = starve(1);
    await splitWithoutFirst(cluster);
    await cluster.member("b").put(keys[0], "1");
    await rejects(read(), { code: "no_leader" });
    await rejects(read({ kind: "bounded", maxStalenessMicros: 200_000 }), { code: "no_leader" });
  }
  equal(await cluster.member().text(keys[0]), "1");
});

Deno.test("A placed shard that leaves takes its folder and its log along, and comes back whole", async () => {
  await using cluster = await placedCluster();
  await setAll(cluster, "0");
  await moveTo(cluster, 1, "a");
  await cluster.until(() => foldersAt(cluster, "b") === "");
  equal(cluster.member("b").node.statistics().log.groupCount, 1);
  await setAll(cluster, "1");
  await moveTo(cluster, 1, "b");
  await cluster.until(() => foldersAt(cluster, "a") === "");
  for (const name of ["a", "b"]) await restart(cluster, name);
  deepEqual(names.map((name) => foldersAt(cluster, name)), ["", "1", "2"]);
  deepEqual(await textsAt(cluster, "b"), all("1"));
});

Deno.test("A node that was away while its shard left shows no old value, and removes its replica", async () => {
  await using cluster = await placedCluster();
  await settle(cluster, { kind: "rebalance", replicaCount: 3 });
  await join(cluster, "d", "data");
  await setAll(cluster, "0");
  const image = cluster.kill("c");
  await settle(cluster, { kind: "move", shard: 1, from: "c", to: "d" });
  await setAll(cluster, "1");
  await cluster.start([["c", image]], { isArchiving: false });
  deepEqual(await textsAt(cluster, "c"), all("1"));
  await cluster.until(() => foldersAt(cluster, "c") === "2");
});
