import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { EntryKind } from "../../storage/model/cursor.ts";
import type { Engine } from "../../storage/engine.ts";
import { KeyRing, type NamedKey, SeededRandom } from "../../storage/env/mod.ts";
import { readManifest } from "../../storage/lsm/manifest.ts";
import { checksumSeed } from "../../storage/sstable/physical_block.ts";
import { checkTreeKeys } from "../../storage/lsm/recovery.ts";
import { readAll, writeAll } from "../consensus/log_fixture.ts";
import {
  applyEntry,
  directory,
  EngineModel,
  memoryDisk,
  openEngine,
} from "../support/storage/engine_fixture.ts";
import { filesIn, forgedRing, keyOf, ringOf } from "../support/storage/key_fixture.ts";
import {
  diskWith,
  openTable,
  readTable,
  smallTableOptions,
  writeTable,
} from "./sstable/table_fixture.ts";
import type { MemoryDisk } from "../support/storage/memory_disk.ts";
import { bring, expectTree, fill } from "../support/storage/snapshot_fixture.ts";

const entries = Array.from({ length: 3 }, (_, index) => ({
  key: `ksecret${index}`,
  version: 1,
  kind: EntryKind.value,
  value: "secret".repeat(20),
}));

/** Makes a closed tree in which nothing is dead and no tables overlap, one of them in level 0. */
async function treeUnder(keys: KeyRing | undefined) {
  const disk = memoryDisk();
  disk.keys = keys;
  const engine = await openEngine({ disk });
  const model = new EngineModel();
  for (let index = 10; index < 31; index++) {
    const writes = [{ key: `ksecret${index}`, value: "secret".repeat(50) }];
    model.write(applyEntry(engine, writes), writes);
    await engine.flush();
  }
  await engine.vacuum();
  const { levels } = engine.statistics();
  const isDeep = levels.slice(2).some(({ tableCount }) => tableCount > 0);
  ok(levels[0].tableCount > 0 && isDeep, JSON.stringify(levels));
  await engine.close();
  return { disk, model };
}

function keyIdsOf(engine: Engine): string[] {
  return Object.keys(engine.statistics().bytesByKeyId).sort();
}

function showsSecret(disk: MemoryDisk): boolean {
  return Object.values(filesIn(disk, directory)).some((text) => text.includes("secret"));
}

for (const compression of ["none", "zstd"] as const) {
  Deno.test(`every flipped byte of an encrypted table is corruption, ${compression}`, async () => {
    const disk = diskWith("d");
    disk.keys = ringOf("a");
    const options = { ...smallTableOptions, compression };
    const meta = await writeTable(disk, entries, { directory: "d", number: 7, options });
    deepEqual(readTable(disk, meta, "d"), entries);
    const bytes = readAll(disk, "d/000007.sst");
    for (let at = 0; at < bytes.length; at += compression === "none" ? 1 : 7) {
      writeAll(disk, "d/000007.sst", bytes.with(at, bytes[at] ^ 1));
      throws(() => readTable(disk, meta, "d"), { code: "corruption" }, `byte ${at}`);
    }
  });
}

Deno.test("a changed block with a mended checksum is found by its tag", async () => {
  const disk = diskWith("d");
  disk.keys = ringOf("a");
  const meta = await writeTable(disk, entries, { directory: "d", number: 7 });
  const reader = openTable(disk, meta, { directory: "d" });
  const end = reader.index.handleOf(0).sizeBytes - 4;
  reader.close();
  const bytes = readAll(disk, "d/000007.sst");
  bytes[40] ^= 1;
  const checksum = crc32(bytes.subarray(0, end), checksumSeed(7, 0));
  new DataView(bytes.buffer).setUint32(end, checksum, true);
  writeAll(disk, "d/000007.sst", bytes);
  throws(() => readTable(disk, meta, "d"), {
    code: "corruption",
    message: /its authentication tag is wrong/,
  });
});

Deno.test("every flipped byte of an encrypted manifest is corruption, or changes nothing", async () => {
  const disk = memoryDisk();
  disk.keys = ringOf("a");
  const engine = await openEngine({ disk });
  await fill(engine, 1, { salt: "a", flushEvery: 1 });
  await engine.close();
  const sound = readManifest({ disk, directory })?.fold.tables();
  equal(sound?.length, 1);
  const path = `${directory}/MANIFEST-000001`;
  const bytes = readAll(disk, path);
  for (let at = 0; at < bytes.length; at++) {
    writeAll(disk, path, bytes.with(at, bytes[at] ^ 1));
    try {
      deepEqual(readManifest({ disk, directory })?.fold.tables(), sound);
    } catch (error) {
      equal((error as { code?: string }).code, "corruption", `byte ${at}: ${error}`);
    }
  }
});

for (const before of ["none", "old"]) {
  Deno.test(`Engine.vacuum() brings every table from the key ${before} to the first`, async () => {
    const { disk, model } = await treeUnder(before === "none" ? undefined : ringOf(before));
    equal(showsSecret(disk), before === "none");
    disk.keys = ringOf("new", "old");
    const engine = await openEngine({ disk });
    deepEqual(keyIdsOf(engine), ["new", before]);
    equal(engine.statistics().bytesByKeyId[before], engine.tableSizeBytes);
    expectTree(engine, model);
    await engine.vacuum();
    deepEqual(keyIdsOf(engine), ["new"]);
    equal((await engine.vacuum()).writtenBytes, 0);
    await engine.close();
    equal(showsSecret(disk), false);
    disk.keys = ringOf("new");
    const again = await openEngine({ disk });
    expectTree(again, model);
    deepEqual((await again.check()).problems, []);
    await again.close();
  });
}

Deno.test("a tree that lacks a key is refused by its id, and stays as it is", async () => {
  const { disk } = await treeUnder(ringOf("old"));
  const expectRefusal = async (keys: KeyRing | undefined) => {
    const files = filesIn(disk, directory);
    const refusal = { code: "key_missing", message: /the key old,/ };
    disk.keys = keys;
    throws(() => checkTreeKeys({ disk, directory }), refusal);
    await rejects(openEngine({ disk }), refusal);
    deepEqual(filesIn(disk, directory), files);
    equal(disk.openFileCount, 0);
  };
  for (const keys of [undefined, ringOf("new"), forgedRing("old")]) await expectRefusal(keys);
  // Now the manifest has the new key, and only the tables have the old one.
  disk.keys = ringOf("new", "old");
  checkTreeKeys({ disk, directory });
  await (await openEngine({ disk })).close();
  await expectRefusal(ringOf("new"));
});

Deno.test("checkTreeKeys() leaves damage to the open", async () => {
  const { disk } = await treeUnder(ringOf("old"));
  const [first, second] = disk.list(directory);
  disk.remove(`${directory}/${first.name}`);
  writeAll(disk, `${directory}/${second.name}`, new Uint8Array(9));
  checkTreeKeys({ disk, directory });
  checkTreeKeys({ disk, directory: "nowhere" });
  equal(disk.openFileCount, 0);
});

Deno.test("a snapshot under an unknown key changes nothing, and is taken once the key is given", async () => {
  const { disk: sourceDisk, model } = await treeUnder(ringOf("new"));
  const source = await openEngine({ disk: sourceDisk });
  const disk = memoryDisk();
  let given: NamedKey[] = [];
  disk.keys = new KeyRing([keyOf("old")], { random: new SeededRandom(1), readAgain: () => given });
  const target = await openEngine({ disk });
  const own = await fill(target, 5, { salt: "own" });
  const snapshot = source.snapshot();
  const sink = target.receive(snapshot.head);
  await bring(snapshot, sink);
  await rejects(sink.install(), { code: "key_missing", message: /the key new,/ });
  equal(target.failure, undefined);
  expectTree(target, own);
  given = [keyOf("new"), keyOf("old")];
  await sink.install();
  expectTree(target, model);
  deepEqual(keyIdsOf(target), ["new", "old"]);
  snapshot.release();
  await Promise.all([source.close(), target.close()]);
});
