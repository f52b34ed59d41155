import { deepEqual, equal, match, ok } from "node:assert/strict";
import { timeOf } from "../../../../server/backup/archive_event.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { SimMember } from "../../../sharding/cluster/sim_members.ts";
import { isLongRun, numbersTo, withShare } from "../../../support/share.ts";
import { type Layout, StoppingCluster } from "../stopping_cluster.ts";

const three = ["a", "b", "c"];
const long = { ignore: !isLongRun };

/** Layouts in which all writes end with the first majority that is lost, so the stops may be far apart. */
const replicated: readonly Layout[] = [
  { names: three },
  { names: three, shardCount: 4 },
  { names: three, shardCount: 2, archiveCount: 2 },
  { names: ["a", "b"], joiners: { w: { role: "witness" } }, shardCount: 2 },
  { names: three, joiners: { r: { role: "router" }, l: { role: "learner" } } },
  { names: [...three, "d", "e"], shardCount: 2 },
];
const placed: readonly Layout[] = [
  { names: [...three, "d", "e"], shardCount: 4, replicaCount: 3 },
  { names: three, shardCount: 3, replicaCount: 1 },
  { names: ["a"], joiners: { "a.2": { machine: "a" } }, shardCount: 2, replicaCount: 1 },
];

/** Stops all nodes under load, in a random order and at most `spreadMs` apart. */
async function stopUnderLoad(
  cluster: StoppingCluster,
  { random, spreadMs }: { readonly random: SeededRandom; readonly spreadMs: number },
): Promise<void> {
  cluster.write();
  await cluster.run(50 + random.below(400));
  const delays = cluster.names.map((name) => [name, random.below(spreadMs + 1)]);
  await cluster.stop(Object.fromEntries(delays));
}

/** Checks that the logged interval contains every write that the archive lacks. */
async function checkComplaint(cluster: StoppingCluster, reason: RegExp): Promise<void> {
  const missing = await cluster.missingIn(cluster.store);
  ok(missing.length > 0);
  for (const key of missing) {
    const time = timeOf(cluster.acknowledged.get(key) ?? 0);
    const isNamed = cluster.complaints.some(({ fields: { from, to } }) =>
      String(from) <= time && time <= String(to)
    );
    ok(isNamed, `${key} at ${time} is not in ${JSON.stringify(cluster.complaints)}`);
  }
  for (const { level, fields } of cluster.complaints) {
    deepEqual([level, fields.archive], ["error", "s3://backup-1"]);
  }
  match(cluster.complaints.map(({ fields }) => fields.reason).join(), reason);
}

// Guarantee: BAK-9
Deno.test("a single node archives its last writes when it stops", async () => {
  const cluster = await StoppingCluster.open({ names: ["a"] });
  cluster.write();
  await cluster.run(300);
  await cluster.stopAll();
  await cluster.checkComplete();
});

// Guarantee: BAK-9
Deno.test(
  "nodes that stop under load, together or one by one, archive every acknowledged write",
  long,
  withShare({ few: 1, sweep: 18 }, async (share) => {
    for (const seed of share.of(numbersTo(600))) {
      const random = new SeededRandom(seed);
      const layout = replicated[seed % replicated.length];
      const cluster = await StoppingCluster.open({
        ...layout,
        putMs: [1, 20, 300][random.below(3)],
      });
      await stopUnderLoad(cluster, { random, spreadMs: [0, 5, 40, 400, 3_000][random.below(5)] });
      deepEqual(cluster.doubts, []);
      await cluster.checkComplete();
    }
  }),
);

Deno.test(
  "nodes with placed shards that stop together archive every acknowledged write",
  long,
  withShare({ few: 1, sweep: 6 }, async (share) => {
    for (const seed of share.of(numbersTo(150))) {
      const random = new SeededRandom(seed);
      const cluster = await StoppingCluster.open(placed[seed % placed.length]);
      await stopUnderLoad(cluster, { random, spreadMs: [0, 5, 40, 400][random.below(4)] });
      deepEqual(cluster.doubts, []);
      await cluster.checkComplete();
    }
  }),
);

Deno.test(
  "stops during the clone check lose nothing, and the timeline continues after them",
  long,
  withShare({ few: 1, sweep: 3 }, async (share) => {
    for (const seed of share.of(numbersTo(90))) {
      const random = new SeededRandom(seed);
      const layouts = [{ names: ["a"] }, ...replicated.slice(0, 2)];
      const cluster = await StoppingCluster.open(layouts[seed % layouts.length]);
      for (let count = 0; count < 3; count++) {
        await stopUnderLoad(cluster, { random, spreadMs: [0, 40, 2_000][random.below(3)] });
        deepEqual(cluster.doubts, []);
        await cluster.checkComplete();
        await cluster.start();
        // The next stop may come before any node has claimed the archive.
        await cluster.run([1_500, 3_000, 12_000][random.below(3)]);
      }
      await cluster.protected("shipping");
      await stopUnderLoad(cluster, { random, spreadMs: 0 });
      await cluster.checkComplete();
    }
  }),
);

Deno.test("an idle cluster stops without a doubt, also soon after a restart", long, async () => {
  const cluster = await StoppingCluster.open({ names: three });
  for (const [a, b, c] of [[0, 0, 0], [0, 3, 6], [30, 0, 30], [0, 2_000, 12_000]]) {
    await cluster.member("a").put("key", `${c}`);
    await cluster.run(9_000);
    await cluster.stop({ a, b, c });
    deepEqual([cluster.complaints, cluster.doubts], [[], []]);
    await cluster.start();
  }
  await cluster.stopAll();
});

Deno.test("the last majority archives at once if the archiver has stopped first", async () => {
  const cluster = await StoppingCluster.open({ names: three });
  const first = cluster.archiver ?? "";
  const [second, third] = three.filter((name) => name !== first);
  cluster.write();
  await cluster.stop({ [first]: 100, [second]: 200, [third]: 600 });
  await cluster.checkComplete();
});

Deno.test("a promoted standby has the writes of a stop during the clone check", long, async () => {
  const cluster = await StoppingCluster.open({ names: ["a"] });
  const [{ past }] = cluster.member("a").node.archives.states();
  const { world } = cluster;
  const standby = await world.scheduler.until(SimMember.open(world, "standby", undefined, {
    standby: {
      openArchive: () => Promise.resolve({ store: cluster.store, past }),
      follow: { url: "s3://backup-1", delayMs: 0 },
    },
  }));
  await cluster.stopAll();
  await cluster.start();
  cluster.write();
  await cluster.run(1_500);
  await cluster.stopAll();
  const promotion = standby.node.standby?.promote(standby.soon);
  equal((await world.scheduler.until(Promise.resolve(promotion)))?.isDone, true);
  for (let count = 0; count < 300 && standby.node.standby?.isActive; count++) {
    await cluster.run(100);
  }
  ok(cluster.acknowledged.size > 0);
  for (const key of cluster.acknowledged.keys()) equal(await standby.text(key), "value", key);
  standby.kill();
});

Deno.test("a stop before the first full backup takes that backup", long, async () => {
  for (const names of [["a"], three]) {
    const cluster = new StoppingCluster({ names, putMs: 200 });
    await cluster.start();
    cluster.write();
    while (cluster.acknowledged.size === 0) await cluster.run(20);
    await cluster.stopAll();
    await cluster.checkComplete();
  }
});

Deno.test("a stop says that nothing can be restored if the first backup cannot finish", async () => {
  const cluster = new StoppingCluster({ names: ["a"] });
  cluster.store.beforePut = (name) => name.includes("/backup/") ? new Promise(() => {}) : undefined;
  await cluster.start();
  await cluster.member("a").put("key", "value");
  await cluster.stopAll();
  const [{ fields }] = cluster.complaints;
  equal(fields.from, "the beginning");
  match(String(fields.reason), /full backup/);
});

for (const [fault, reason] of [["isAway", /reach the store/], ["isStalled", /upload/]] as const) {
  Deno.test(`a stop names the missing interval in time if the store ${fault}`, async () => {
    for (const names of isLongRun ? [["a"], three] : [["a"]]) {
      const cluster = await StoppingCluster.open({ names });
      cluster.store[fault] = true;
      cluster.write();
      await cluster.run(200);
      // In virtual time: the timeout, and the transfer of leaderships.
      ok(await cluster.stopAll() < 15_000);
      cluster.store[fault] = false;
      await checkComplaint(cluster, reason);
      await cluster.start();
      await cluster.protected("shipping");
      await cluster.stopAll();
      deepEqual(await cluster.missingIn(cluster.store), []);
    }
  });
}

Deno.test("a stop completes one archive although another hangs", long, async () => {
  const cluster = await StoppingCluster.open({ names: three, archiveCount: 2 });
  cluster.store.isStalled = true;
  await stopUnderLoad(cluster, { random: new SeededRandom(1), spreadMs: 5 });
  cluster.store.isStalled = false;
  await checkComplaint(cluster, /upload|did not respond/);
  deepEqual(await cluster.missingIn([...cluster.stores.values()][1]), []);
});

Deno.test("a stop waits for a store that is slow, or returns in time", async () => {
  const cluster = await StoppingCluster.open({ names: ["a"], putMs: 1_800 });
  cluster.store.isAway = true;
  cluster.write();
  cluster.clock.setTimer(3_000, () => cluster.store.isAway = false);
  await cluster.stop({ a: 200 });
  await cluster.checkComplete();
});

Deno.test("an idle node reports no loss if its store is unreachable", async () => {
  const cluster = await StoppingCluster.open({ names: ["a"] });
  await cluster.member("a").put("key", "value");
  await cluster.run(3_000);
  cluster.store.isAway = true;
  ok(await cluster.stopAll() < 2_000);
  deepEqual(cluster.complaints, []);
});

Deno.test("a node whose majority has crashed names what it could not archive", long, async () => {
  const cluster = await StoppingCluster.open({ names: three, shardCount: 2 });
  const last = three.find((name) => name !== cluster.archiver) ?? "";
  cluster.write([last]);
  await cluster.run(1_300);
  for (const name of three) if (name !== last) cluster.kill(name);
  ok(await cluster.stop({ [last]: 100 }) < 5_000);
  await checkComplaint(cluster, /no majority/);
});

Deno.test("writes to shards that outlive the majority of another are reported", long, async () => {
  const cluster = await StoppingCluster.open(placed[1]);
  cluster.write();
  await cluster.stop({ a: 100, b: 15_000, c: 15_000 });
  await checkComplaint(cluster, /no majority/);
});

Deno.test(
  "the only node with the archive completes it for all that stop with it",
  long,
  async () => {
    const cluster = await StoppingCluster.open({ names: three, archiving: ["c"] });
    cluster.write();
    await cluster.stop({ a: 200, b: 300, c: 900 });
    await cluster.checkComplete();
  },
);

Deno.test("a rolling restart waits for no archive, and fails no write", long, async () => {
  for (const isStalled of [false, true]) {
    const cluster = await StoppingCluster.open({ names: three });
    cluster.store.isStalled = isStalled;
    for (const name of three) {
      cluster.write();
      ok(await cluster.stop({ [name]: 100 }) < (isStalled ? 1_000 : 200));
      await cluster.start([name]);
      await cluster.run(1_000);
    }
    deepEqual([cluster.complaints, cluster.failures], [[], []]);
    for (const name of three) cluster.kill(name);
  }
});

Deno.test("a node that starts and stops without a majority reports no loss", long, async () => {
  const cluster = await StoppingCluster.open({ names: three });
  cluster.write();
  await cluster.run(300);
  await cluster.world.scheduler.until(cluster.member("a").node.flush());
  await cluster.stopAll();
  await cluster.start(["a"]);
  await cluster.run(1_000);
  await cluster.stopAll();
  await cluster.checkComplete();
  equal(cluster.lines.filter(({ event }) => event === "archive_unconfirmed").length, 1);
});

Deno.test("writes resume when a stopped node restores the majority", long, async () => {
  const cluster = await StoppingCluster.open({ names: three });
  await cluster.stop({ a: 0, b: 500 });
  await cluster.start(["b"]);
  await cluster.member("c").put("key", "value");
  equal(await cluster.member("b").text("key"), "value");
  await cluster.stopAll();
  deepEqual(cluster.complaints, []);
});

Deno.test("a rolling restart without time for the archive reports no loss", long, async () => {
  const cluster = await StoppingCluster.open({ names: three });
  cluster.write();
  await cluster.stop({ a: 100 }, 0);
  deepEqual([cluster.complaints, cluster.failures], [[], []]);
});

Deno.test("a stop pauses no writes once slow nodes have responded", long, async () => {
  const cluster = await StoppingCluster.open({ names: three });
  const { world: { hub }, clock } = cluster;
  const later = hub.later.bind(hub);
  const delayed: (() => void)[] = [];
  hub.later = (run) => void delayed.push(run);
  clock.setTimer(1_050, () => {
    hub.later = later;
    delayed.forEach(later);
  });
  await cluster.stop({ a: 0 });
  const startMs = clock.monotonicMs();
  await cluster.member("b").put("key", "value");
  ok(clock.monotonicMs() - startMs < 500);
});

// Guarantee: BAK-9
Deno.test("a stop with one slow node completes the archive without a warning", long, async () => {
  const cluster = await StoppingCluster.open({ names: three, putMs: 300 });
  cluster.write();
  await cluster.stop({ a: 300, b: 300, c: 2_000 });
  deepEqual(cluster.doubts.filter(({ node, level }) => node === "a" && level === "warn"), []);
  await cluster.checkComplete();
});

Deno.test("a node that has missed the last writes does not confirm the archive", long, async () => {
  const cluster = await StoppingCluster.open({ names: three });
  await cluster.run(3_000);
  cluster.world.hub.isolate("c");
  await cluster.run(3_000);
  cluster.store.isStalled = true;
  cluster.write(["a"]);
  await cluster.run(500);
  for (const name of ["a", "b"]) cluster.kill(name);
  await cluster.stop({ c: 0 });
  cluster.store.isStalled = false;
  ok((await cluster.missingIn(cluster.store)).length > 0);
  deepEqual(cluster.lines.filter(({ event }) => event === "archive_complete"), []);
  equal(cluster.doubts.length + cluster.complaints.length, 1);
});

Deno.test("nodes with placed shards that stop seconds apart lose nothing", long, async () => {
  const names = [...three, "d", "e"];
  for (const layout of [placed[0], { names, shardCount: 5, replicaCount: 1 }]) {
    const cluster = await StoppingCluster.open(layout);
    cluster.write();
    await cluster.stop(Object.fromEntries(names.map((name, index) => [name, 100 + index * 2_500])));
    await cluster.checkComplete();
    deepEqual(cluster.doubts, []);
  }
});

Deno.test("a stop reports what is missing before its time is over", long, async () => {
  const cluster = await StoppingCluster.open({ names: ["a"] });
  cluster.store.isStalled = true;
  cluster.write();
  // In virtual time. A supervisor may kill the process at the same timeout.
  ok(await cluster.stop({ a: 200 }, 10_000) < 10_000);
  equal(cluster.complaints.length, 1);
});

Deno.test(
  "no pause outlasts a stop during which a node has restored the majority",
  long,
  async () => {
    const cluster = await StoppingCluster.open({ names: three, putMs: 900 });
    const { clock } = cluster;
    const [first, second] = three.filter((name) => name !== cluster.archiver);
    const last = cluster.archiver ?? "";
    await cluster.stop({ [first]: 0 });
    await cluster.run(3_000);
    await cluster.member(last).put("early", "value");
    const stopped = cluster.member(second).node.close();
    await cluster.run(100);
    await cluster.start([first]);
    await cluster.world.scheduler.until(stopped);
    cluster.kill(second);
    const startMs = clock.monotonicMs();
    await cluster.member(last).put("key", "value");
    ok(clock.monotonicMs() - startMs < 1_000);
  },
);

Deno.test("a witness reports the batches that were acknowledged while the archiver was down", async () => {
  const cluster = await StoppingCluster.open({
    names: ["a", "b"],
    joiners: { w: { role: "witness" } },
    archiving: ["a"],
  });
  await cluster.run(15_000);
  cluster.kill("a");
  await cluster.run(10_000);
  const { node, soon } = cluster.member("b");
  const value = { bytes: new Uint8Array(1), contentType: "text/plain" };
  const operations = ["1", "2", "3"].map((key) => ({ op: "set", key, value } as const));
  const results = await cluster.world.scheduler.until(node.database.batch(operations, soon));
  for (const [index, one] of results.entries()) {
    ok(one.kind === "write" && one.result.outcome === "committed");
    cluster.acknowledged.set(operations[index].key, one.result.version);
  }
  await cluster.stop({ w: 0 });
  await checkComplaint(cluster, /no node that uses this archive/);
});
