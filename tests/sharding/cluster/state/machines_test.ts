import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { recoverQuorum } from "../../../../sharding/cluster/bootstrap/recover_quorum.ts";
import { tidyThread } from "../../../../sharding/cluster/bootstrap/thread_folders.ts";
import { IdentityFile } from "../../../../sharding/cluster/directory/identity.ts";
import type { AdminCommand } from "../../../../server/node/mod.ts";
import { SeededRandom, silentLogger } from "../../../../storage/env/mod.ts";
import { isLongRun } from "../../../support/share.ts";
import { crashed, damages, processKill } from "../../../sim/disk/disk_damage.ts";
import { DiskImage } from "../../../sim/disk/disk_image.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { SimDisk } from "../../../sim/disk/sim_disk.ts";
import { dataDirectory } from "../../../sim/node/single_node.ts";
import { type ArchivedCluster, target, TestStore } from "../../../server/backup/archive_fixture.ts";
import {
  done,
  ended,
  follows,
  has,
  PairArchive,
  standbyOf,
  url,
} from "../../../server/backup/pair_archive.ts";
import { all, order, servingAt, setAll, textsAt } from "../../resharding/resharded_cluster.ts";
import { eventsThrough, settle, settled, watchAt } from "../../router/placed_cluster.ts";
import { SimMember } from "../sim_members.ts";
import { copiesIn, kill, oneDisk, spread, start, threadedCluster } from "../threaded_cluster.ts";
import { shardProgress } from "../../../support/server/node_inspection.ts";

const long = { ignore: !isLongRun };

function namesIn(cluster: ArchivedCluster, name = "a"): string {
  return cluster.member(name).node.cluster.members().map(({ name }) => name).sort().join(" ");
}

function leadersIn(cluster: ArchivedCluster): string[] {
  return [...cluster.members.values()].flatMap(({ name, node }) =>
    shardProgress(node).filter(({ isLeader }) => isLeader).map(() => name)
  ).sort();
}

async function refusalOf(cluster: ArchivedCluster, command: AdminCommand): Promise<string> {
  const outcome = await cluster.member().run(command);
  return outcome.isDone ? "done" : `${outcome.code}: ${outcome.reason}`;
}

Deno.test(
  "A further thread answers for a shard that is not placed, and gets one after a split",
  long,
  async () => {
    await using cluster = await threadedCluster({ a: 2 });
    await setAll(cluster, "none");
    const watch = await watchAt(cluster, "a.2");
    await cluster.member("a.2").put("key00", "first");
    const version = await setAll(cluster, "second");
    deepEqual(await textsAt(cluster, "a.2"), all("second"));
    equal((await eventsThrough(cluster, watch, version)).length, 41);
    watch.close();
    await start(cluster, kill(cluster, "a"));
    equal(await cluster.member("a.2").text("key01"), "second");
    deepEqual(copiesIn(cluster), ["a"]);
    await settle(cluster, { kind: "split", shard: 1 });
    await cluster.until(() => copiesIn(cluster).sort().join() === "a,a.2", 6_000);
  },
);

Deno.test(
  "One machine spreads its shards with the first key, and is recovered with all of them",
  long,
  async () => {
    await using cluster = await threadedCluster({ a: 3 }, { shardCount: 3 });
    await cluster.run(3_500);
    deepEqual(copiesIn(cluster), ["a", "a", "a"]);
    await spread(cluster);
    deepEqual(copiesIn(cluster).sort(), ["a", "a.2", "a.3"]);
    await cluster.world.scheduler.until(cluster.member("a.2").node.flush());
    await setAll(cluster, "second");
    const disk = new SimDisk(oneDisk(kill(cluster, "a")));
    const { scheduler } = cluster.world;
    const recover = (dataDirectory: string) =>
      scheduler.until(recoverQuorum({
        ...{ disk, dataDirectory, clock: new SimClock(scheduler), random: new SeededRandom(1) },
        ...{ logger: silentLogger, isConfirmed: true },
      }));
    await rejects(recover(`${dataDirectory}/threads/2`), /additional data thread/);
    equal((await recover(dataDirectory)).groups.length, 4);
    equal(disk.exists(`${dataDirectory}/threads`), false);
    await start(cluster, [["a", disk.image.fork()]]);
    deepEqual(await textsAt(cluster), all("second"));
    await start(cluster, [["a.2"]]);
    await spread(cluster);
  },
);

for (const [holder, lagging] of [["a", "every"], ["a.2", "every"], ["a.2", "its own"]]) {
  Deno.test(`recoverQuorum() keeps the writes after a split on ${holder} whose end ${lagging} NODE lacks`, async () => {
    await using cluster = await threadedCluster({ a: 2 }, { shardCount: 2 });
    await spread(cluster);
    const { change } = IdentityFile.prototype;
    {
      using _ = { [Symbol.dispose]: () => IdentityFile.prototype.change = change };
      IdentityFile.prototype.change = function (fields) {
        const isEnd = fields.shards?.placed?.length === 3;
        const isLagging = lagging === "every" || fields.shards?.serving.length === 2;
        return isEnd && isLagging ? new Promise(() => {}) : change.call(this, fields);
      };
      await order(cluster, { kind: "split", shard: servingAt(cluster, holder)[0] });
      await cluster.until(() => servingAt(cluster, holder).length === 2);
      await setAll(cluster, "second");
      await cluster.run(50);
    }
    const image = oneDisk(kill(cluster, "a"));
    const { scheduler } = cluster.world;
    await scheduler.until(recoverQuorum({
      ...{ disk: new SimDisk(image), dataDirectory, clock: new SimClock(scheduler) },
      ...{ random: new SeededRandom(1_000), logger: silentLogger },
      ...{ isConfirmed: true, isForced: true },
    }));
    await start(cluster, [["a", image]]);
    deepEqual([await textsAt(cluster), servingAt(cluster).length], [all("second"), 3]);
    await setAll(cluster, "third");
    await start(cluster, kill(cluster, "a"));
    deepEqual(await textsAt(cluster), all("third"));
  });
}

Deno.test(
  "A thread that is removed keeps its folder while a shard needs its vote",
  long,
  async () => {
    await using cluster = await threadedCluster({ a: 1, b: 2 }, { shardCount: 2 });
    await spread(cluster);
    const { node, soon } = cluster.member();
    const removing = node.cluster.run({ kind: "remove", name: "b", isForced: false }, soon);
    while (namesIn(cluster, "b") !== "a") await cluster.run(1);
    await cluster.run(5);
    const images = kill(cluster, "b");
    const folder = { disk: new SimDisk(oneDisk(images)), dataDirectory, logger: silentLogger };
    equal(await tidyThread(folder, 2), false);
    await cluster.run(3_000);
    await start(cluster, images);
    await cluster.world.scheduler.until(removing);
    await setAll(cluster, "second");
  },
);

Deno.test("No node opens a folder in which a crash has ended the gathering", long, async () => {
  await using cluster = await threadedCluster({ a: 2 }, { shardCount: 2 });
  await spread(cluster);
  await cluster.world.scheduler.until(cluster.member("a.2").node.flush());
  await setAll(cluster, "second");
  const { scheduler } = cluster.world;
  // No member has this seed, so the new cluster gets another id.
  const random = new SeededRandom(1_000);
  const recover = (disk: SimDisk) =>
    scheduler.until(recoverQuorum({
      ...{ disk, dataDirectory, clock: new SimClock(scheduler), random },
      ...{ logger: silentLogger, isConfirmed: true },
    }));
  const image = crashed(oneDisk(kill(cluster, "a")), { damage: processKill, random });
  const reference = new SimDisk(image.fork(), { keepChanges: true });
  await recover(reference);
  ok(reference.changes.length > 0);
  for (const [at, change] of reference.changes.entries()) {
    image.apply(change);
    const disk = new SimDisk(crashed(image, { damage: damages[at % damages.length], random }));
    // The machine boots, and starts its service.
    const left = await start(cluster, [["a", disk.image]]).then(async () => {
      await cluster.run(1_000);
      return cluster.kill("a");
    }, (error) => {
      match(error.message, /run it again/);
      return disk.image;
    });
    await recover(new SimDisk(left));
    await start(cluster, [["a", left]]);
    deepEqual(await textsAt(cluster), all("second"), `behind change ${at + 1}`);
    cluster.kill("a");
  }
});

Deno.test("No node takes the name of a further thread that is away", long, async () => {
  await using cluster = await threadedCluster({ a: 2 });
  await cluster.run(1_000);
  cluster.kill("a.2");
  await cluster.run(3_000);
  const opening = SimMember.open(cluster.world, "a.2", undefined, { join: "a" });
  await rejects(cluster.world.scheduler.until(opening), /named a\.2 already exists/);
});

Deno.test("A lone machine does not wait for its threads to replace damaged data", async () => {
  await using cluster = await threadedCluster({ a: 2 });
  await cluster.run(500);
  const [[, image]] = kill(cluster, "a");
  new SimDisk(image).removeDirectory(`${dataDirectory}/log`);
  await rejects(start(cluster, [["a", image]]), /No other member is known to have this data/);
});

Deno.test("A damaged thread with the only copy of a shard tells the ways out", long, async () => {
  await using cluster = await threadedCluster({ a: 2 }, { shardCount: 2 });
  await spread(cluster);
  const image = cluster.kill("a.2");
  new SimDisk(image).removeDirectory(`${dataDirectory}/log`);
  await rejects(start(cluster, [["a.2", image]]), /If not, put back what is missing or corrupt/);
});

Deno.test("Orders for a machine cover its threads", async () => {
  await using cluster = await threadedCluster({ a: 1, b: 2, c: 1 }, { shardCount: 2 });
  await spread(cluster);
  deepEqual(copiesIn(cluster).sort(), ["a b c", "a b.2 c"]);
  const [shard] = servingAt(cluster, "b");
  match(
    await refusalOf(cluster, { kind: "move", shard, from: "c", to: "b.2" }),
    /machine b already has/,
  );
  equal(await refusalOf(cluster, { kind: "transfer", to: "b" }), "done");
  deepEqual(leadersIn(cluster), ["b", "b.2"]);
  // The leader goes.
  await settle(cluster, { kind: "move", shard, from: "b", to: "b.2" });
  deepEqual(copiesIn(cluster), ["a b.2 c", "a b.2 c"]);
  await settle(cluster, { kind: "drain", name: "b" });
  ok(!leadersIn(cluster).includes("b.2"));
  equal(await refusalOf(cluster, { kind: "remove", name: "b", isForced: false }), "done");
  equal(namesIn(cluster), "a c");
  kill(cluster, "b");
});

Deno.test("No thread joins beside a witness", long, async () => {
  await using cluster = await threadedCluster({ a: 1 });
  await start(cluster, [["w"]], { join: "a", role: "witness" });
  await cluster.run(1_000);
  await rejects(start(cluster, [["w.2"]]), /only data nodes support additional data threads/);
});

Deno.test(
  "Replicas rise as machines join, each by one move, and all threads lead",
  long,
  async () => {
    await using cluster = await threadedCluster({ a: 2 }, { shardCount: 6 });
    await spread(cluster);
    const countMoves = () =>
      cluster.member().node.cluster.events({ limit: 1_000 })
        .filter(({ reason }) => reason.includes("nodes were added")).length;
    for (const name of ["b", "c"]) {
      const before = countMoves();
      await start(cluster, [[name]], { join: "a" });
      await cluster.run(1_200);
      await start(cluster, [[`${name}.2`]]);
      await cluster.until(() => countMoves() > before);
      await settled(cluster);
      await cluster.run(3_000);
      equal(countMoves(), before + 1);
    }
    for (const name of cluster.members.keys()) equal(servingAt(cluster, name).length, 3, name);
    await cluster.until(() => new Set(leadersIn(cluster)).size === 6, 20_000);
  },
);

Deno.test("A thread is emptied and removed alone", long, async () => {
  await using cluster = await threadedCluster({ a: 3 }, { shardCount: 3 });
  await spread(cluster);
  const remove = { kind: "remove", name: "a.3", isForced: false } as const;
  match(await refusalOf(cluster, { ...remove, isForced: true }), /^last_voter/);
  equal(await refusalOf(cluster, remove), "done");
  cluster.kill("a.3");
  equal(namesIn(cluster), "a a.2");
  deepEqual(await textsAt(cluster), all("first"));
});

Deno.test("Two machines and a witness go on without either", long, async () => {
  await using cluster = await threadedCluster({ a: 2, b: 2 }, { shardCount: 2 });
  await start(cluster, [["w"]], { join: "a", role: "witness" });
  await spread(cluster);
  for (const [lost, other] of ["ab", "ba"]) {
    await cluster.run(2_000);
    const images = kill(cluster, lost);
    await cluster.run(3_000);
    await cluster.member(`${other}.2`).put("key00", lost);
    await start(cluster, images);
  }
});

Deno.test(
  "A machine that returns empty has lost its threads, unless their folders are there",
  long,
  async () => {
    await using cluster = await threadedCluster({ a: 1, b: 3, c: 1 }, { shardCount: 3 });
    await spread(cluster);
    const [, ...threads] = kill(cluster, "b");
    await cluster.run(3_000);
    const disk = new SimDisk(new DiskImage());
    disk.createDirectory(`${dataDirectory}/threads`);
    await start(cluster, [["b", disk.image.fork()]], { join: "a" });
    equal(namesIn(cluster), "a b b.2 b.3 c");
    await start(cluster, threads);
    await cluster.run(4_000);
    await settled(cluster);
    kill(cluster, "b");
    await cluster.run(3_000);
    await start(cluster, [["b"]], { join: "a" });
    equal(namesIn(cluster), "a b c");
    await cluster.until(() => servingAt(cluster, "b").length === 3);
  },
);

Deno.test("A learner replaces a dead machine with its threads", long, async () => {
  await using cluster = await threadedCluster({ a: 1, b: 2, c: 1 }, { shardCount: 2 });
  await start(cluster, [["d"]], { join: "a", role: "learner" });
  await spread(cluster);
  await settle(cluster, { kind: "set", settings: { autoReplaceAfterMs: 3_000 } });
  cluster.kill("b.2");
  await cluster.run(8_000);
  equal(namesIn(cluster), "a b b.2 c d");
  cluster.kill("b");
  await cluster.until(() => namesIn(cluster) === "a c d");
});

Deno.test("A machine is given up with its threads", long, async () => {
  await using cluster = await threadedCluster({ a: 2, b: 2, c: 1 }, { shardCount: 2 });
  await spread(cluster);
  await settle(cluster, { kind: "rebalance", replicaCount: 2 });
  ok(servingAt(cluster, "b.2").length > 0);
  kill(cluster, "b");
  await cluster.run(4_000);
  await settle(cluster, { kind: "give_up", names: ["b"] });
  equal(namesIn(cluster), "a a.2 c");
  await setAll(cluster, "second");
});

Deno.test("A standby with threads spreads its shards once it is promoted", long, async () => {
  const pairs = await PairArchive.begun();
  await pairs.log(3);
  const openArchive = () => Promise.resolve({ store: pairs.store });
  const standby = { openArchive, follow: { url, delayMs: 0 } };
  await using cluster = await threadedCluster({ a: 2 }, { shardCount: 2, standby });
  const first = cluster.member();
  await follows(first, pairs);
  await cluster.run(5_000);
  deepEqual(copiesIn(cluster), ["a", "a"]);
  await rejects(cluster.member("a.2").put("x", "1"), { code: "standby" });
  done(await first.scheduler.until(standbyOf(first).promote(first.soon)));
  await ended(first);
  await cluster.until(() => servingAt(cluster, "a.2").length === 1, 5_000);
  await settled(cluster);
  await has(cluster.member("a.2"), pairs, pairs.position);
  await cluster.member("a.2").put("x", "1");
});

Deno.test(
  "The first thread ships the log while shards are not placed, and none is lost later",
  long,
  async () => {
    const store = new TestStore();
    const flags = { keepMs: 1e9, keepFullCount: 1 };
    const archives = [{ target, store, everyMs: 1_000, backlogBytesMax: 2 ** 30, flags }];
    await using cluster = await threadedCluster({ a: 2, b: 2 }, { shardCount: 2, archives });
    match((await cluster.shipping()).name, /^[ab]$/);
    const written = [await cluster.put("one", "1")];
    await cluster.until(() => copiesIn(cluster).join().includes("."));
    written.push(await cluster.put("two", "2"));
    await settled(cluster);
    await cluster.run(3_000);
    deepEqual(await store.writes(cluster.state().past), written);
  },
);
