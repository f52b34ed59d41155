import { deepEqual, equal, ok } from "node:assert/strict";
import type { Command, RetentionTerm } from "../../../sharding/shard/api/database.ts";
import { withShare } from "../../support/share.ts";
import { SpaceCluster } from "./space_cluster.ts";

const hourMicros = 3_600_000_000;

const keysOf = (prefix: string, count: number) =>
  Array.from({ length: count }, (_, index) => prefix + String(index).padStart(4, "0"));

const rule = (prefix: string, term: RetentionTerm): Command => ({
  kind: "retention",
  prefix,
  rule: term,
});
const lasting = (retentionMicros: number): RetentionTerm => ({ kind: "duration", retentionMicros });

/** Writes large values to tables, and lets their change records expire. */
async function load(cluster: SpaceCluster, keys = keysOf("doc/", 80)): Promise<string[]> {
  await cluster.put(keys, { sizeBytes: 4_000 });
  await cluster.flush();
  await cluster.scheduler.run(cluster.random.below(5_000));
  return keys;
}

/** Writes small values with long keys, and builds indexes that take several times their space. */
async function indexed(cluster: SpaceCluster): Promise<{ prefix: string; fields: string }[]> {
  await cluster.put(keysOf(`doc/${"d".repeat(200)}`, 60), { sizeBytes: 100 });
  const indexes = ["text", "text,a", "text,b"].map((fields) => ({ prefix: "doc/", fields }));
  for (const index of indexes) {
    const declaration = { action: "create_index", isUnique: false, ...index } as const;
    await cluster.run([{ kind: "declare", declaration }]);
  }
  await cluster.scheduler.run(5_000);
  await cluster.flush();
  ok(Math.min(...cluster.sizes) > cluster.boundBytes, "The indexes are built");
  return indexes;
}

/** Each leaves far more dead data than live data. */
const causes: Record<string, (cluster: SpaceCluster) => Promise<void>> = {
  async "smaller values"(cluster) {
    await cluster.put(await load(cluster), { sizeBytes: 5 });
  },
  async "values of equal size"(cluster) {
    for (let round = 0; round < 4; round++) await load(cluster, keysOf("doc/", 30));
  },
  async "deletes"(cluster) {
    await cluster.delete(await load(cluster));
  },
  async "a range delete"(cluster) {
    cluster.forget(await load(cluster));
    const range = { start: "doc/", end: "doc0" };
    await cluster.run([{ kind: "delete_range", range, keyCountMax: 1_000 }]);
  },
  async "a few tombstones over huge values"(cluster) {
    const small = keysOf("doc/", 300);
    const huge = small.filter((_, index) => index % 60 === 7).map((key) => `${key}/huge`);
    await cluster.put(huge, { sizeBytes: 50_000 });
    await cluster.put(small, { sizeBytes: 5 });
    await cluster.flush();
    await cluster.delete(huge);
    await cluster.put(keysOf("doc/new", 100), { sizeBytes: 5 });
  },
  async "a few huge values that expire"(cluster) {
    const small = keysOf("doc/", 300);
    const huge = small.filter((_, index) => index % 60 === 7).map((key) => `${key}/huge`);
    await cluster.put(small, { sizeBytes: 100 });
    await cluster.flush();
    await cluster.put(huge, { sizeBytes: 50_000, ttlMicros: 2_000_000 });
    cluster.forget(huge);
  },
  async "touches of long-lived keys"(cluster) {
    const keys = keysOf(`session/${"s".repeat(200)}`, 8);
    await cluster.put(keys, { sizeBytes: 5, ttlMicros: hourMicros });
    const mutations = keys.map((key) => ({ op: "touch", key, ttlMicros: hourMicros } as const));
    for (const mutation of mutations) {
      await cluster.run(
        Array(32).fill({ kind: "transaction", checks: [], mutations: [mutation], reads: [] }),
      );
    }
  },
  async "deletes long before the expiry"(cluster) {
    const keys = keysOf(`job/${"j".repeat(200)}`, 200);
    await cluster.put(keys, { sizeBytes: 5, ttlMicros: hourMicros });
    await cluster.delete(keys);
  },
  async "a dropped prefix"(cluster) {
    cluster.forget(await load(cluster));
    await cluster.run([{ kind: "declare", declaration: { action: "drop", prefix: "doc/" } }]);
  },
  async "a shorter retention among longer ones"(cluster) {
    const others = [..."abcefg"].map((name) => `${name}/`);
    for (const prefix of [...others, "doc/"]) {
      await cluster.run([rule(prefix, lasting(hourMicros))]);
    }
    for (let round = 0; round < 20; round++) {
      if (round % 2 === 0) await cluster.put(others.map((one) => one + round), { sizeBytes: 5 });
      await cluster.put(keysOf("doc/", 3), { sizeBytes: 4_000 });
    }
    await cluster.flush();
    await cluster.run([rule("doc/", lasting(0))]);
  },
  async "a rule that counts versions"(cluster) {
    const versionCount = 12;
    await cluster.run([rule("doc/", { kind: "versions", versionCount })]);
    const keys = keysOf("doc/", 4);
    for (let round = 0; round < versionCount; round++) {
      await cluster.put(keys, { sizeBytes: 4_000 });
    }
    await cluster.flush();
    await cluster.scheduler.run(4_000);
    for (let round = 0; round < versionCount; round++) await cluster.put(keys, { sizeBytes: 5 });
    for (const key of keys) cluster.retained.set(key, versionCount * 80);
  },
  async "a released snapshot pin"(cluster) {
    const keys = await load(cluster);
    const { database } = cluster.nodes[cluster.random.below(cluster.nodes.length)];
    await cluster.scheduler.until(database.count({}, cluster.members[0].deadline(10_000)));
    const pin = database.hold({ kind: "export", owner: "test" });
    await cluster.delete(keys);
    await cluster.scheduler.run(8_000);
    ok(Math.max(...cluster.sizes) > cluster.boundBytes, "The pin keeps the values");
    pin.release();
  },
  async "deletes during a split"(cluster) {
    const keys = await load(cluster);
    const [member] = cluster.members;
    const { cluster: admin } = cluster.nodes[0];
    const { count } = admin.shardMap;
    const split = { kind: "split", shard: admin.shardMap.idOf(0) } as const;
    await cluster.scheduler.until(admin.run(split, member.deadline(10_000)));
    await cluster.delete(keys);
    await cluster.scheduler.run(5_000);
    equal(admin.shardMap.count, count + 1);
  },
  async "a dropped index"(cluster) {
    const indexes = await indexed(cluster);
    for (const index of indexes) {
      await cluster.run([{ kind: "declare", declaration: { action: "drop_index", ...index } }]);
    }
  },
  async "deletes of indexed values"(cluster) {
    await indexed(cluster);
    await cluster.delete([...cluster.retained.keys()]);
  },
  async "a drained queue"(cluster) {
    for (let round = 0; round < 8; round++) {
      const keys = keysOf(`queue/${round}/`, 20);
      await cluster.put(keys, { sizeBytes: 1_000 });
      await cluster.scheduler.run(cluster.random.below(1_000));
      await cluster.delete(keys);
    }
  },
  async "transactions across shards"(cluster) {
    const keys = keysOf("doc/", 6);
    const value = { bytes: new Uint8Array(2_000), contentType: "application/octet-stream" };
    const mutations = keys.map((key) => ({ op: "set", key, value } as const));
    for (let round = 0; round < 15; round++) {
      await cluster.run([{ kind: "transaction", checks: [], mutations, reads: [] }]);
    }
    await cluster.put(keys, { sizeBytes: 5 });
  },
};

for (const [index, [name, cause]] of Object.entries(causes).entries()) {
  const seeds = Array.from({ length: 24 }, (_, slot) => 100 * index + slot);
  Deno.test(
    `Every replica frees the space after ${name}, and then rests`,
    withShare(1, async (share) => {
      for (const seed of share.of(seeds)) {
        using cluster = new SpaceCluster({ seed });
        const { random, scheduler } = cluster;
        await cluster.serve();
        await cluster.put(keysOf("kept/", random.below(10)), { sizeBytes: 1_000 });
        await cause(cluster);
        await cluster.flush(cluster.nodes.filter(() => random.below(2) === 0));
        if (random.below(3) === 0) await cluster.restart();
        const trickle = () => cluster.put(["tick"], { sizeBytes: 5 });
        await cluster.expectBound(20_000, random.below(2) === 0 ? trickle : undefined);
        await scheduler.run(10_000);
        await cluster.expectBound(0);
        const workOf = () =>
          cluster.nodes.map((node) => {
            const { appliedIndex, durableIndex, compactionCount, blockCacheMissCount } =
              node.statistics().tree ?? {};
            return [appliedIndex, durableIndex, compactionCount, blockCacheMissCount];
          });
        const before = workOf();
        await scheduler.run(5_000);
        deepEqual(workOf(), before);
      }
    }),
  );
}

Deno.test(
  "An idle cluster frees its idempotency records once they have expired",
  withShare(1, async (share) => {
    for (const seed of share.of([0, 1, 2, 3])) {
      using cluster = new SpaceCluster({ seed });
      await cluster.serve();
      const commands = keysOf("k".repeat(200), 200).map((
        key,
      ) => ({ kind: "delete", key } as const));
      await cluster.run(commands, { isRemembered: true });
      await cluster.flush();
      await cluster.scheduler.run(10_000);
      ok(Math.min(...cluster.sizes) > cluster.boundBytes);
      for (const member of cluster.members) member.jump(600_000);
      await cluster.restart();
      await cluster.expectBound(60_000);
    }
  }),
);

Deno.test("A short retention rule frees the tables of a follower while the leader has flushed nothing", async () => {
  using cluster = new SpaceCluster({ seed: 0, retentionMs: 3_600_000 });
  await cluster.serve();
  await cluster.run([rule("doc/", lasting(3_000_000))]);
  await cluster.put(keysOf("doc/", 4), { sizeBytes: 2_000 });
  await cluster.delete(keysOf("doc/", 4));
  await cluster.flush(cluster.members.flatMap((one) => one.isLeading ? [] : one.node ?? []));
  equal(Math.min(...cluster.sizes), 0);
  ok(Math.max(...cluster.sizes) > cluster.boundBytes);
  await cluster.expectBound(20_000);
});

for (const name of ["smaller values", "deletes", "touches of long-lived keys"]) {
  Deno.test(`The metrics, the report and VACUUM agree on the dead bytes after ${name}`, async () => {
    using cluster = new SpaceCluster({ seed: 3, isAutovacuumOn: false });
    await cluster.serve();
    await causes[name](cluster);
    await cluster.scheduler.run(8_000);
    const [node] = cluster.nodes;
    const { totals, memory, bloat } = await cluster.scheduler.until(node.vacuumReport());
    const deadBytes = totals.deadBytes - memory.deadBytes;
    ok(deadBytes > 30_000 && bloat > 5, `${deadBytes} dead bytes, bloat ${bloat}`);
    const { tree } = node.statistics();
    for (const estimate of [tree?.reclaimableBytes ?? 0, tree?.deadBytes ?? 0]) {
      ok(Math.abs(estimate / deadBytes - 1) < 0.1, `${estimate} estimated, ${deadBytes} counted`);
    }
    await cluster.scheduler.until(node.vacuum());
    await cluster.expectBound(0);
    equal((await cluster.scheduler.until(node.vacuumReport())).totals.deadBytes, 0);
    equal(node.statistics().tree?.reclaimableBytes, 0);
  });
}
