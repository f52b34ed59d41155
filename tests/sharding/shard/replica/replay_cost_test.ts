import { equal, ok } from "node:assert/strict";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { DiskError } from "../../../../storage/env/mod.ts";
import { BlockCache } from "../../../../storage/cache/block_cache.ts";
import { MemoryBudget } from "../../../../storage/memtable/memory_budget.ts";
import { InlineCompactionExecutor } from "../../../../storage/merge/executor.ts";
import { StorageError, VersionClock } from "../../../../storage/mod.ts";
import { type TreeOptions, treeOptions } from "../../../../storage/model/options.ts";
import { memoryDisk, openEngine } from "../../../support/storage/engine_fixture.ts";
import { SetClock } from "../../../support/sharding/driven_replica.ts";
import { buildEntry, putJson } from "../../../support/sharding/entry_building.ts";

type Command = Parameters<typeof buildEntry>[1][number]["command"];

const kibibyte = 1_024;
const keyAt = (at: number) => `k${100_000 + at}`;
const failingPut = (key: string) =>
  ({ ...putJson(key, 1), condition: { kind: "absent" } }) as Command;

/** The default options, divided by 64. */
const scaled = {
  memtableSizeBytesMax: 512 * kibibyte,
  tableSizeBytesTarget: 512 * kibibyte,
  level1SizeBytesMax: 2_048 * kibibyte,
};
const small = { memtableSizeBytesMax: 64 * kibibyte };

async function load(
  given: Partial<TreeOptions>,
  count: number,
  sizeBytes: number,
) {
  const [clock, disk] = [new SetClock(), memoryDisk()];
  const executor = new InlineCompactionExecutor({ disk, clock });
  const engine = await openEngine({
    ...{ disk, clock, executor, options: treeOptions(given) },
    memory: new MemoryBudget(2 ** 26),
    blockCache: new BlockCache(2 ** 26),
  });
  const replica = new Replica({ engine, versions: new VersionClock(clock), retentionMs: 600_000 });
  replica.lead(true);
  const apply = (...commands: Command[]) => {
    const payload = buildEntry({ base: 0 }, commands.map((command) => ({ command })));
    clock.micros += 20_000;
    replica.sealHeader(payload, 0, commands.length);
    replica.apply({ index: replica.appliedIndex + 1, term: 1, payload });
  };
  const rest = async () => {
    while (Object.values(engine.jobs).some((job) => job.position !== undefined)) {
      await clock.sleep(1);
    }
  };
  apply(...Array.from({ length: count }, (_, at) => putJson(keyAt(at), "x".repeat(sizeBytes))));
  await engine.flush();
  await engine.vacuum();
  await rest();
  return {
    ...{ engine, disk, executor, apply, rest },
    [Symbol.asyncDispose]: () => engine.close(),
  };
}

Deno.test("failed conditional deletes on a full disk freeze few memtables", async () => {
  await using loaded = await load({ ...small, level1SizeBytesMax: 256 * kibibyte }, 100, 8_192);
  const { engine, disk, apply } = loaded;
  apply(putJson("a", 1));
  const open = disk.open.bind(disk);
  disk.open = (...given) => {
    if (given[1] !== "read") throw new DiskError("disk_full", "planned");
    return open(...given);
  };
  await engine.flush().catch(() => {});
  for (let at = 0; at < 10_000; at++) {
    await engine.admission({ freesRoom: true });
    apply({ kind: "delete", key: keyAt(at % 100), condition: { kind: "absent" } } as Command);
  }
  const { frozenMemtableCount: count } = engine.statistics();
  disk.open = open;
  ok(count <= 2, `${count} frozen memtables`);
});

Deno.test("deletes add few files to level 0 while damage halts compactions", async () => {
  await using loaded = await load(scaled, 2_000, 8_192);
  const { engine, executor, apply, rest } = loaded;
  executor.run = () => Promise.reject(new StorageError("corruption", "planned"));
  const before = engine.statistics().flushCount;
  for (let at = 0; at < 2_000; at++) {
    apply({ kind: "delete", key: keyAt(at * 7_919 % 2_000) });
    await rest();
  }
  const count = engine.statistics().flushCount - before;
  ok(count <= 5, `${count} flushes`);
});

const trees = {
  "a small tree, first replica": [scaled, 1, 3_000, 500],
  "a small tree, third replica": [scaled, 0.7, 3_000, 500],
  "a small tree with small memtables": [
    { ...scaled, memtableSizeBytesMax: 128 * kibibyte },
    1,
    3_000,
    500,
  ],
  "a large tree": [scaled, 1, 16_000, 500],
} as const;
for (const [name, [options, fraction, count, sizeBytes]] of Object.entries(trees)) {
  Deno.test(`scattered deletes rewrite little of ${name}`, async () => {
    await using loaded = await load(options, count, sizeBytes);
    const { engine, apply, rest } = loaded;
    engine.memtableFullFraction = fraction;
    const [before, treeBytes] = [engine.statistics(), engine.tableSizeBytes];
    const keys = Array.from({ length: count }, (_, at) => keyAt(at));
    for (let seed = 1; keys.length > 0;) {
      seed = seed * 48_271 % 2_147_483_647;
      apply({ kind: "delete", key: keys.splice(seed % keys.length, 1)[0] });
      await rest();
    }
    const after = engine.statistics();
    const merged = after.compactionWrittenBytes - before.compactionWrittenBytes;
    ok(merged <= 3 * treeBytes, `${merged} bytes merged in a tree of ${treeBytes}`);
  });
}

Deno.test("failed puts of one large value do not flush each time", async () => {
  await using loaded = await load(small, 1, 300_000);
  const before = loaded.engine.statistics().flushCount;
  for (let at = 0; at < 12; at++) {
    loaded.apply(failingPut(keyAt(0)), putJson("z", at));
    await loaded.rest();
  }
  equal(loaded.engine.statistics().flushCount - before, 0);
});
