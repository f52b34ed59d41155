import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { prefixRange } from "../../../../sharding/shard/model/key_codec.ts";
import type { KeptEntry } from "../../../../sharding/shard/statistics/reservoir.ts";
import { Sampler, type SamplerConfig } from "../../../../sharding/shard/maintenance/sampler.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { Scheduler } from "../../../sim/time/scheduler.ts";
import { SimClock } from "../../../sim/time/sim_clock.ts";
import { indexOf, SampledTree } from "../statistics/sampled_tree.ts";

/**
 * Opens a sampler of 100 entries over a tree with 1,000 keys under `a/`, in virtual time.
 *
 * @param workMs Time that passes between two looks at the clock.
 */
async function open(given: Partial<SamplerConfig> = {}, workMs = 0) {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const monotonicMs = clock.monotonicMs.bind(clock);
  let workedMs = 0;
  clock.monotonicMs = () => monotonicMs() + (workedMs += workMs);
  const tree = await scheduler.until(SampledTree.open(clock));
  const config = { clock, logger: silentLogger, lookMs: 1_000, entryCount: 100, memoryBytes: 1e9 };
  const sampler = new Sampler({ ...config, ...given });
  tree.put("a/", 1_000);
  sampler.add(tree);
  const sample = (prefix = "") => {
    const found = tree.replica.samples.within(prefixRange(prefix));
    ok(found !== undefined);
    return found;
  };
  return {
    ...{ scheduler, clock, tree, sampler, sample },
    /** Tells of an applied entry, and lets the time of a look pass. */
    look: () => (sampler.applied(), scheduler.run(1_000)),
    async [Symbol.asyncDispose]() {
      await scheduler.until(sampler.stop());
      await scheduler.until(tree.engine.close());
    },
  };
}

Deno.test("Sampler draws after a start and once a tenth has changed, and has no timer in between", async () => {
  await using test = await open();
  const { scheduler, tree, sample, look } = test;
  equal(tree.replica.samples.size, 0);
  await scheduler.run(5_000);
  const { entries, weight, ageMs, changed } = sample();
  deepEqual([entries.length, ageMs, changed], [100, 4_000, 0]);
  ok(Math.abs(weight - 10) < 2.5);
  const { firedCount } = scheduler;
  await scheduler.run(60_000);
  equal(scheduler.firedCount, firedCount);
  tree.put("a/", 60);
  await look();
  deepEqual([sample().ageMs, sample().changed], [65_000, 60 / (100 * weight)]);
  tree.put("b/", 70);
  await look();
  deepEqual([sample().ageMs, sample().changed], [0, 0]);
});

Deno.test("Sampler counts what was dropped or has expired as changed", async () => {
  await using test = await open({ entryCount: 2_000 });
  const { scheduler, tree, sample, look } = test;
  tree.put("b/", 500);
  tree.put("c/", 500, 9_000);
  await look();
  tree.declare({ drops: [{ prefix: "kb/", version: tree.replica.lastVersion + 1 }] });
  equal(sample().changed, 0.25);
  await look();
  equal(sample().entries.length, 1_500);
  await scheduler.run(5_000);
  tree.replica.versionNow = 9_000;
  equal(sample().changed, 1 / 3);
  await scheduler.run(1_000);
  equal(sample().entries.length, 1_000);
});

Deno.test("Sampler draws anew when a raft snapshot has replaced the tree", async () => {
  await using test = await open();
  const { scheduler, tree, sample, look } = test;
  await look();
  await using other = await SampledTree.open();
  other.put("b/", 5);
  await other.engine.flush();
  const source = other.engine.snapshot();
  const sink = tree.engine.receive(source.head);
  for (const [part, size] of source.parts.entries()) {
    await scheduler.until(Promise.resolve(sink.write(part, source.read(part, 0, size))));
  }
  source.release();
  await scheduler.until(sink.install());
  equal(sample().changed, 1);
  await look();
  equal(sample().entries.length, 5);
});

Deno.test("Sampler gives the prefix of an index, and the last 16 analyzed ones, samples of their own", async () => {
  await using test = await open();
  const { scheduler, tree, sampler, sample, look } = test;
  const prefixes = () => [...tree.replica.samples.keys()].sort();
  tree.put("b/", 5);
  tree.put("c/", 7);
  tree.declare({ indexes: [indexOf("b/", "n")] });
  await look();
  deepEqual([sample("b/").entries.length, sample("b/").weight], [5, 1]);
  deepEqual(await scheduler.until(sampler.analyze("c/")), { shardCount: 1, sampledCount: 7 });
  tree.put("c/", 9);
  equal(sample("b/").changed, 0);
  tree.declare({});
  await look();
  deepEqual([prefixes(), sample("c/").entries.length], [["", "c/"], 9]);
  for (let n = 0; n < 16; n++) await scheduler.until(sampler.analyze(`d${n}`));
  deepEqual([prefixes().length, prefixes().includes("c/")], [17, false]);
});

Deno.test("Sampler.sampleOf() draws for a prefix of which the kept sample tells too little", async () => {
  await using test = await open();
  const { scheduler, tree, sampler } = test;
  tree.put("b/", 30);
  await scheduler.run(3_000);
  const of = (prefix: string, deadlineMs = Infinity) =>
    scheduler.until(sampler.sampleOf(tree, prefix, deadlineMs));
  equal((await of("a/")).ageMs, 2_000);
  deepEqual([(await of("b/")).entries.length, tree.replica.samples.size], [30, 1]);
  await rejects(of("b/", 0), { code: "deadline_exceeded" });
});

Deno.test("Sampler keeps all samples within its memory, and their weights right", async () => {
  await using test = await open({ memoryBytes: 200_000, lookMs: 0 });
  const { scheduler, tree, sampler } = test;
  for (let n = 1; n <= 9; n++) await scheduler.until(sampler.analyze(`a/${n}`));
  const samples = [...tree.replica.samples.values()];
  const memoryBytes = samples.flatMap(({ entries }) => entries as KeptEntry[])
    .reduce((sum, entry) => sum + entry.memoryBytes, 0);
  ok(memoryBytes > 140_000 && memoryBytes <= 150_000, `${memoryBytes}`);
  const count = samples.reduce((sum, { entries, weight }) => sum + entries.length * weight, 0);
  ok(Math.abs(count - 999) < 100, `${count}`);
});

Deno.test("Sampler lets others run while it draws, and rests while clients write", async () => {
  await using test = await open({}, 5);
  const { tree, look } = test;
  const drawn = new Set();
  for (let second = 0; second < 20; second++) {
    tree.put("a/", 200);
    await look();
    drawn.add(tree.replica.samples.get(""));
  }
  drawn.delete(undefined);
  ok(drawn.size >= 2 && drawn.size <= 7, `${drawn.size}`);
});

Deno.test("Sampler rests between shards while clients write, and renews each in turn", async () => {
  await using test = await open({}, 30);
  const { scheduler, sampler, clock } = test;
  const trees = [test.tree];
  while (trees.length < 4) {
    const tree = await scheduler.until(SampledTree.open(clock));
    tree.put("a/", 100);
    sampler.add(tree);
    trees.push(tree);
  }
  await scheduler.run(60_000);
  const samples = () => trees.map(({ replica }) => replica.samples.get(""));
  const renewals: { place: number; second: number }[] = [];
  for (let tick = 0; tick < 3_000 && renewals.length < 8; tick++) {
    const before = samples();
    if (tick % 50 === 0) { for (const tree of trees) tree.put("a/", 120); }
    sampler.applied();
    await scheduler.run(200);
    for (const [place, sample] of samples().entries()) {
      if (sample !== before[place]) renewals.push({ place, second: tick / 5 });
    }
  }
  const message = JSON.stringify(renewals);
  equal(new Set(renewals.slice(0, 4).map(({ place }) => place)).size, 4, message);
  ok(renewals.slice(1).every(({ second }, at) => second - renewals[at].second > 5), message);
  for (const tree of trees.slice(1)) {
    await scheduler.until(sampler.remove(tree));
    await scheduler.until(tree.engine.close());
  }
});

Deno.test("Sampler leaves a shard alone while it is being filled, and once it has left", async () => {
  await using test = await open({}, 5);
  const { scheduler, tree, sampler, look } = test;
  tree.replica.lifecycle.isWhole = false;
  await look();
  tree.replica.lifecycle.isWhole = true;
  const analyzing = sampler.analyze("");
  await Promise.resolve();
  await scheduler.until(sampler.remove(tree));
  equal((await analyzing).sampledCount, 0);
  await look();
  equal(tree.replica.samples.size, 0);
});

Deno.test("Sampler refuses a draw while 16 wait, and takes one again after them", async () => {
  await using site = await open({ lookMs: 0 });
  const { scheduler, tree, sampler } = site;
  const draw = () => sampler.sampleOf(tree, "b/", Infinity);
  const waiting = Array.from({ length: 16 }, draw);
  const refused = [draw(), sampler.analyze("b/")].map((one) =>
    rejects(one, { code: "overloaded" })
  );
  await scheduler.until(Promise.all([...waiting, ...refused]));
  await scheduler.until(draw());
});
