import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { CopyPacer } from "../../../storage/archive/copy_pacer.ts";
import { PinnedTables } from "../../../storage/archive/pinned_tables.ts";
import { type Backup, decodeManifest } from "../../../storage/archive/manifest.ts";
import { type Segment, segmentName } from "../../../storage/archive/segment.ts";
import type { Engine } from "../../../storage/engine.ts";
import { DiskError, SystemClock } from "../../../storage/env/mod.ts";
import { openEngine } from "../../support/storage/engine_fixture.ts";
import { filesIn, ringOf } from "../../support/storage/key_fixture.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { fill } from "../../support/storage/snapshot_fixture.ts";

const clock = new SystemClock();
const segment: Segment = {
  folder: "shop-3f2a91c4/",
  from: 0,
  to: 1_700_000_000_000_000,
  job: "7c1d",
};
const facts: Omit<Backup, "tables"> & { segment: Segment } = {
  segment,
  kind: "full",
  from: 0,
  to: segment.to,
  cluster: { clusterId: "c", shardCount: 1, partition: { kind: "hash" } },
  rules: [],
  startedAtMs: 1,
  tookMs: 0,
};

/** A tree with some tables, and a place for them. */
async function opened(disk = new MemoryDisk()) {
  disk.createDirectory("node");
  const engine = await openEngine({ disk });
  await fill(engine, 12, { salt: "a", flushEvery: 4 });
  // Merges that the last flush has started end by themselves.
  for (let turn = 0; turn < 50; turn++) await clock.yield();
  return { disk, engine, place: { disk, clock, directory: "node/archive/backup" } };
}

/** Has the tree replace its tables. */
async function churn(engine: Engine) {
  await fill(engine, engine.applied.index + 60, { salt: "b" });
  await engine.vacuum();
  for (let turn = 0; turn < 50; turn++) await clock.yield();
}

/** Reads all tables that the store lacks. */
async function contentOf(kept: PinnedTables): Promise<string[]> {
  const found: string[] = [];
  for (const table of kept.remaining) {
    const { bytes, crc32: checksum } = await kept.read(table, { pacer: new CopyPacer(clock) });
    equal(checksum, crc32(bytes));
    found.push(`${table.name} ${bytes.toHex()}`);
  }
  return found;
}

Deno.test("PinnedTables keeps the tables of a snapshot through merges and a restart", async () => {
  const { disk, engine, place } = await opened();
  const kept = await PinnedTables.pin(place, facts, [engine.snapshot()]);
  const before = await contentOf(kept);
  ok(before.length > 1);
  equal(kept.obsoleteBytes([engine]), 0);
  await churn(engine);
  ok(kept.obsoleteBytes([engine]) > 0);
  await engine.close();
  const found = await PinnedTables.find(place);
  deepEqual(found?.segment, segment);
  deepEqual(found && await contentOf(found), before);
  await found?.remove();
  equal(disk.exists(place.directory), false);
  equal(disk.openFileCount, 0);
});

Deno.test("PinnedTables.markUploaded() lets a table go, and a restart knows its checksum", async () => {
  const { engine, place } = await opened();
  const kept = await PinnedTables.pin(place, facts, [engine.snapshot()]);
  const [first, ...others] = kept.remaining;
  await kept.markUploaded(first, 0x12ab);
  deepEqual(kept.remaining, others);
  const found = await PinnedTables.find(place);
  deepEqual(found?.remaining, others);
  for (const table of others) await found?.markUploaded(table, 0x34cd);
  const manifest = await found?.manifest(8);
  deepEqual(manifest && decodeManifest(`${segmentName(kept.segment)}manifest.json`, manifest), {
    ...kept.backup,
    tables: [{ ...first, crc32: 0x12ab }, ...others.map((table) => ({ ...table, crc32: 0x34cd }))],
    tookMs: 7,
  });
  // The same after another restart, though time has gone on.
  deepEqual(await (await PinnedTables.find(place))?.manifest(90), manifest);
  await engine.close();
});

Deno.test("PinnedTables.find() begins anew where a table is neither here nor in the store", async () => {
  const { disk, engine, place } = await opened();
  const { remaining: [, second] } = await PinnedTables.pin(place, facts, [engine.snapshot()]);
  disk.remove(
    `${place.directory}/shop-3f2a91c4/backup/20231114T221320.000000-0-7c1d/${second.name}`,
  );
  equal(await PinnedTables.find(place), undefined);
  equal(disk.exists(place.directory), false);
  await engine.close();
});

Deno.test("PinnedTables.find() begins anew where the note is damaged", async () => {
  const { disk, engine, place } = await opened();
  await PinnedTables.pin(place, facts, [engine.snapshot()]);
  const folder = `${place.directory}/shop-3f2a91c4/backup/20231114T221320.000000-0-7c1d`;
  const file = disk.open(`${folder}/manifest.json`, "modify");
  file.writeSync(Uint8Array.of(0), 40);
  file.close();
  equal(await PinnedTables.find(place), undefined);
  equal(disk.exists(place.directory), false);
  await engine.close();
});

Deno.test("PinnedTables.pin() leaves nothing where it was broken off before its note", async () => {
  const { disk, engine, place } = await opened();
  await PinnedTables.pin(place, facts, [engine.snapshot()]);
  const folder = `${place.directory}/shop-3f2a91c4/backup/20231114T221320.000000-0-7c1d`;
  disk.remove(`${folder}/manifest.json`);
  equal(await PinnedTables.find(place), undefined);
  equal(disk.exists(folder), false);
  await engine.close();
});

Deno.test("PinnedTables holds the snapshots where files have one name only", async () => {
  class PlainDisk extends MemoryDisk {
    override link(source: string): void {
      throw new DiskError("denied", `Cannot link ${source}`);
    }
  }
  const { disk, engine, place } = await opened(new PlainDisk());
  const kept = await PinnedTables.pin(place, facts, [engine.snapshot()]);
  const before = await contentOf(kept);
  await churn(engine);
  deepEqual(await contentOf(kept), before);
  const [first] = kept.remaining;
  await kept.markUploaded(first, 1);
  equal(kept.remaining.length, before.length - 1);
  await kept.remove();
  await engine.close();
  equal(disk.openFileCount, 0);
});

Deno.test("PinnedTables.read() refuses a damaged table", async () => {
  const { disk, engine, place } = await opened();
  const kept = await PinnedTables.pin(place, facts, [engine.snapshot()]);
  const [{ path }] = [...disk.list("node/tree")].filter(({ name }) => name.endsWith(".sst"))
    .map(({ name }) => ({ path: `node/tree/${name}` }));
  const file = disk.open(path, "modify");
  file.writeSync(Uint8Array.of(0xff, 0xff), 9);
  file.close();
  await rejects(contentOf(kept), { code: "corruption" });
  await engine.close();
});

Deno.test("PinnedTables encrypts its note, and begins anew after a change of keys", async () => {
  const { disk, engine, place } = await opened(
    Object.assign(new MemoryDisk(), { keys: ringOf("old") }),
  );
  await PinnedTables.pin(place, facts, [engine.snapshot()]);
  const { "manifest.json": metadata } = filesIn(
    disk,
    `${place.directory}/${segmentName(segment)}`.slice(0, -1),
  );
  ok(!metadata.includes("smallestKey"));
  deepEqual((await PinnedTables.find(place))?.segment, segment);
  disk.keys = ringOf("new", "old");
  equal(await PinnedTables.find(place), undefined);
  equal(disk.exists(place.directory), false);
  await engine.close();
});

Deno.test("PinnedTables.find() begins anew where a table is truncated, unless the store has it", async () => {
  const { disk, engine, place } = await opened();
  const kept = await PinnedTables.pin(place, facts, [engine.snapshot()]);
  await engine.close();
  const [first, second] = kept.remaining;
  const pathOf = (name: string): string => `${place.directory}/${segmentName(segment)}${name}`;
  await kept.markUploaded(first, 1);
  disk.open(pathOf(first.name), "create").close();
  deepEqual((await PinnedTables.find(place))?.remaining, kept.remaining);
  disk.open(pathOf(second.name), "create").close();
  equal(await PinnedTables.find(place), undefined);
  deepEqual([disk.exists(place.directory), disk.openFileCount], [false, 0]);
});

Deno.test("PinnedTables.markUploaded() removes the table off the thread", async () => {
  const { disk, engine, place } = await opened();
  const kept = await PinnedTables.pin(place, facts, [engine.snapshot()]);
  await engine.close();
  const removed: string[] = [];
  const removeAsync = (path: string): Promise<void> => Promise.resolve(void removed.push(path));
  Object.assign(disk, { removeAsync });
  const [first] = kept.remaining;
  await kept.markUploaded(first, 1);
  deepEqual(removed, [`${place.directory}/${segmentName(segment)}${first.name}`]);
});
