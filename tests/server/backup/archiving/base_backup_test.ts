import { deepEqual, equal, notDeepEqual, ok, rejects } from "node:assert/strict";
import { pinDirectoryOf, takeBaseBackup } from "../../../../server/backup/archiving/base_backup.ts";
import { ArchiveError } from "../../../../storage/archive/object_store.ts";
import { DiskError } from "../../../../storage/env/mod.ts";
import {
  isBaseBackup,
  parseSegmentName,
  type Segment,
  segmentsIn,
} from "../../../../storage/archive/segment.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { DrivenArchive } from "../driven_archive.ts";

const options = { bytesPerSecond: 0, onProgress: () => {} };

/** Returns the full backups that the store has, newest first. */
function fullsIn({ store }: DrivenArchive): Segment[] {
  return segmentsIn(store.names).filter(isBaseBackup).reverse();
}

Deno.test("takeBaseBackup() gives back the state of its version, whatever is written, merged and dropped meanwhile", async () => {
  await using driven = await DrivenArchive.open();
  await driven.churn("a");
  driven.write("bb");
  let state: Record<string, string> = {};
  // As of the version: the shards have not written since.
  driven.onPresent = () => void (state = driven.stateAt(driven.close()));
  let count = 0;
  driven.store.onPut = async () => {
    if (++count % 3 === 1) await driven.churn(`c${count}`);
  };
  const { to, sizeBytes } = await takeBaseBackup(driven.work, options);
  const [segment] = fullsIn(driven);
  equal(segment.to, to);
  ok(sizeBytes > 0 && count > 4);
  deepEqual(await driven.restored(segment), state);
  notDeepEqual(driven.stateAt(driven.close()), state);
  equal(driven.disk.exists(pinDirectoryOf(driven.work).directory), false);
});

Deno.test("takeBaseBackup() writes its manifest last, once the log has passed its version", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const shipping = Promise.withResolvers<void>();
  driven.shipping = shipping.promise;
  const made = takeBaseBackup(driven.work, options);
  for (let turn = 0; turn < 300; turn++) await driven.clock.yield();
  const before = [...driven.store.names];
  ok(before.length > 0 && before.every((name) => name.endsWith(".sst")), before.join());
  shipping.resolve();
  await made;
  const [last] = driven.store.names.slice(before.length);
  equal(parseSegmentName(last)?.part, "manifest.json");
  equal(driven.store.names.length, before.length + 1);
});

Deno.test("takeBaseBackup() takes another version if VACUUM has passed the first one before the snapshot", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const [engine] = driven.engines;
  const flush = engine.flush.bind(engine);
  const versions: number[] = [];
  driven.onPresent = () => void versions.push(driven.clock.micros);
  engine.flush = async () => {
    if (versions.length === 1) {
      // An operator ends the hold, and the horizons move on.
      for (const one of driven.engines) for (const { id } of one.holders()) one.endHold(id);
      driven.clock.micros += 10_000_000;
      driven.write("bb");
    }
    await flush();
  };
  const { to } = await takeBaseBackup(driven.work, options);
  equal(versions.length, 2);
  ok(to > versions[1]);
  deepEqual(await driven.restored(fullsIn(driven)[0]), driven.stateAt(driven.close()));
});

Deno.test("takeBaseBackup() goes on with the same tables after a restart, and puts only what the store lacks", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  const state = driven.stateAt(driven.close());
  driven.store.onPut = () => {
    if (driven.store.names.length < 3) return;
    driven.stop();
    throw new ArchiveError("store_unavailable", "the node stops");
  };
  await rejects(takeBaseBackup(driven.work, options));
  driven.store.onPut = () => {};
  driven.restart();
  await driven.churn("bb");
  await takeBaseBackup(driven.work, options);
  const [segment] = fullsIn(driven);
  deepEqual(await driven.restored(segment), state);
  equal(new Set(driven.store.names).size, driven.store.names.length, "nothing was put twice");
});

Deno.test("takeBaseBackup() holds no file on a node that stops, also where files have one name only", async () => {
  await using driven = await DrivenArchive.open();
  const { disk, engines } = driven;
  driven.write("a");
  disk.link = (source) => {
    throw new DiskError("denied", `Cannot link ${source}`);
  };
  driven.store.onPut = () => driven.stop();
  await rejects(takeBaseBackup(driven.work, options));
  for (const engine of engines) await engine.close();
  equal(disk.openFileCount, 0);
});

Deno.test("takeBaseBackup() begins anew if the log has a gap since it was broken off", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  driven.store.onPut = () => {
    driven.stop();
    throw new ArchiveError("store_unavailable", "the node stops");
  };
  await rejects(takeBaseBackup(driven.work, options));
  driven.store.onPut = () => {};
  driven.restart();
  driven.write("bb");
  const gapEnd = driven.position = driven.close();
  const { to } = await takeBaseBackup(driven.work, options);
  ok(to >= gapEnd);
  deepEqual(await driven.restored(fullsIn(driven)[0]), driven.stateAt(driven.close()));
});

Deno.test("takeBaseBackup() does not count if a gap has passed its version before the log did", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  driven.store.onPut = () => void (driven.position = driven.close());
  await rejects(takeBaseBackup(driven.work, options), { code: "not_covered" });
  equal(fullsIn(driven).length, 0);
});

Deno.test("takeBaseBackup() waits while the store is away", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  let awayCount = 8;
  driven.store.onPut = () => {
    if (awayCount-- > 0) throw new ArchiveError("store_unavailable", "Cannot reach it");
  };
  await takeBaseBackup(driven.work, options);
  deepEqual(await driven.restored(fullsIn(driven)[0]), driven.stateAt(driven.close()));
});

Deno.test("takeBaseBackup() lets go of its tables once the disk needs their room", async () => {
  await using driven = await DrivenArchive.open();
  driven.write("a");
  driven.disk.freeBytes = 100;
  driven.store.onPut = async () => {
    if (driven.store.names.length === 0) await driven.churn("bb");
  };
  await rejects(takeBaseBackup(driven.work, options), { code: "disk_full" });
  equal(driven.disk.exists(pinDirectoryOf(driven.work).directory), false);
  equal(fullsIn(driven).length, 0);
});

Deno.test("takeBaseBackup() tells a tree of damage that nobody else has met, so that it is repaired", async () => {
  await using driven = await DrivenArchive.open();
  await driven.churn("a");
  const { disk, engines: [engine] } = driven;
  const snapshot = engine.snapshot();
  const file = disk.open(snapshot.pathOf(0), "modify");
  const byte = new Uint8Array(1);
  file.readSync(byte, 10);
  file.writeSync(byte.map((value) => value ^ 4), 10);
  file.close();
  snapshot.release();
  const damageCode = () => engine.damage?.code;
  equal(damageCode(), undefined);
  await rejects(takeBaseBackup(driven.work, options), { code: "corruption" });
  equal(damageCode(), "corruption");
});

Deno.test("takeBaseBackup() tells how far it is", async () => {
  await using driven = await DrivenArchive.open();
  driven.run("k", putText("k", "1"));
  const told: number[] = [];
  const { sizeBytes } = await takeBaseBackup(driven.work, {
    bytesPerSecond: 1_000_000,
    onProgress: ({ doneBytes, totalBytes }) => void told.push(doneBytes / totalBytes),
  });
  ok(sizeBytes > 0);
  equal(told[0], 0);
  equal(told.at(-1), 1);
});
