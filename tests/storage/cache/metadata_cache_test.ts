import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { SstableCursor } from "../../../storage/reads/sstable_cursor.ts";
import { SstableReader } from "../../../storage/reads/sstable_reader.ts";
import { tableFileName } from "../../../storage/sstable/table_footer.ts";
import { BlockCache, ReadPolicy, ReadTask } from "../../../storage/mod.ts";
import { diskWith, expectCursorEquals, writeTable } from "../sstable/table_fixture.ts";

/** Opens a run of eight tables. The metadata of each is charged a little over 1 KiB. */
async function openRun(capacityBytes: number) {
  const disk = diskWith("/t");
  const cache = new BlockCache(0, capacityBytes);
  const policy = new ReadPolicy({ monotonicMs: () => 0, yield: () => Promise.resolve() });
  const reads = { blockingCount: 0 };
  policy.observe = () => void reads.blockingCount++;
  const entries = Array.from({ length: 24 }, (_, at) => (
    { key: `k${10 + at}`, version: 1 + at, kind: EntryKind.value, value: "v".repeat(200) }
  ));
  const pathOf = (number: number) => `/t/${tableFileName(number)}`;
  const tables: SstableReader[] = [];
  for (let number = 1; number <= 8; number++) {
    const own = entries.slice(3 * number - 3, 3 * number);
    const meta = await writeTable(disk, own, { directory: "/t", number });
    tables.push(SstableReader.open({ disk, path: pathOf(number), meta, cache, policy }));
  }
  const flipBit = ({ meta }: SstableReader, position: number) => {
    const file = disk.open(pathOf(meta.number), "modify");
    const byte = new Uint8Array(1);
    file.readSync(byte, position);
    file.writeSync(Uint8Array.of(byte[0] ^ 1), position);
    file.close();
  };
  return { metadata: cache.metadata, policy, reads, entries, tables, flipBit };
}

const firstVersionOf = (table: SstableReader) => table.get(table.meta.smallestKey, 99)?.version;

Deno.test("MetadataCache stays within its capacity, and reads stay exact", async () => {
  const { metadata, tables, entries } = await openRun(4_000);
  expectCursorEquals(new SstableCursor(tables), entries);
  equal(tables.filter(({ hasMetadata }) => hasMetadata).length, 3);
  ok(metadata.sizeBytes <= 4_000 && metadata.totalBytes > 8_000 && metadata.reloadCount > 0);
  for (const table of tables) table.close();
  deepEqual([metadata.sizeBytes, metadata.totalBytes], [0, 0]);
});

Deno.test("MetadataCache keeps a hot table, and reloads nothing for a covered or disjoint one", async () => {
  const { metadata, tables: [hot, ...others] } = await openRun(4_000);
  equal(hot.blocksIn({ start: "", end: "z" }).count, 3);
  equal(hot.get("z", 99), undefined);
  equal(metadata.reloadCount, 0);
  for (const other of others) {
    hot.mayContain("k10");
    other.mayContain(other.meta.smallestKey);
    ok(hot.hasMetadata);
  }
});

Deno.test("Concurrent gets reload evicted metadata once and without blocking, even with no cache", async () => {
  const { metadata, policy, reads, tables } = await openRun(0);
  policy.mode = "async";
  await Promise.all([...tables, ...tables].map(async (table) => {
    using task = new ReadTask();
    equal(await task.lookup(() => firstVersionOf(table)), table.meta.oldestVersion);
  }));
  deepEqual([reads.blockingCount, metadata.reloadCount], [0, 7]);
});

Deno.test("A table whose evicted metadata is corrupt counts as lost until a reload succeeds", async () => {
  const { tables: [table], flipBit } = await openRun(0);
  flipBit(table, table.dataEnd + 1);
  throws(() => firstVersionOf(table), { code: "corruption" });
  ok(table.isLost);
  flipBit(table, table.dataEnd + 1);
  equal(firstVersionOf(table), 1);
  equal(table.damagedBlocks.size, 0);
});

Deno.test("A table with a corrupt block keeps its index for the repair", async () => {
  const { tables: [table, ...others], flipBit } = await openRun(0);
  flipBit(table, 0);
  throws(() => firstVersionOf(table), { code: "corruption" });
  others.forEach(firstVersionOf);
  ok(table.hasMetadata);
});

Deno.test("A table with a corrupt footer stays lost although its cached index finds valid blocks", async () => {
  const { tables: [table], flipBit } = await openRun(1e6);
  flipBit(table, table.meta.sizeBytes - 30);
  Array.from(table.findDamage());
  equal(firstVersionOf(table), 1);
  ok(table.isLost);
});
