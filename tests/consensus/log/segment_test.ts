import { deepEqual, equal, rejects, throws } from "node:assert/strict";
import {
  createSegment,
  openSegment,
  segmentHeaderSizeBytes,
  SegmentList,
  segmentName,
  segmentNumberOf,
} from "../../../consensus/log/segment.ts";
import { DiskError, SeededRandom, SyncPacer } from "../../../storage/env/mod.ts";
import { logMarkNone, StorageError } from "../../../storage/log/mod.ts";
import { crashed, damages } from "../../sim/disk/disk_damage.ts";
import { DiskImage } from "../../sim/disk/disk_image.ts";
import { SimDisk } from "../../sim/disk/sim_disk.ts";
import { copyOf, FaultDisk, readAll, writeAll } from "../log_fixture.ts";
import { expectedInvariant } from "../../support/invariants.ts";

const options = { directory: "log", number: 255, sizeBytes: 4_096 };
const path = "log/00000000000000ff.log";

async function made(): Promise<FaultDisk> {
  const disk = new FaultDisk();
  disk.createDirectory("log");
  (await createSegment(disk, options)).file.close();
  return disk;
}

Deno.test("segmentName() and segmentNumberOf() are each other's inverse", () => {
  equal(segmentName(255), "00000000000000ff.log");
  equal(segmentNumberOf("00000000000000ff.log"), 255);
  for (const name of ["ff.log", "00000000000000ff.log.tmp", "00000000000000FF.log"]) {
    equal(segmentNumberOf(name), undefined);
  }
});

Deno.test("createSegment() makes zeros behind a header, durable with its name", async () => {
  const disk = await made();
  const bytes = readAll(disk, path);
  equal(bytes.length, 4_096);
  deepEqual(bytes.subarray(segmentHeaderSizeBytes), new Uint8Array(4_096 - 64));
  const random = { below: () => 0, fraction: () => 0, bytes: () => bytes, fork: () => random };
  const left = disk.afterPowerCut("log", random);
  deepEqual(readAll(left, path), bytes);
  equal(openSegment(left, "log", 255).sizeBytes, 4_096);
});

Deno.test("createSegment() syncs the file before it has its name, then the folder", async () => {
  const disk = new FaultDisk();
  disk.createDirectory("log");
  const synced: string[] = [];
  disk.onSync = (what) => {
    synced.push(`${what} ${disk.exists(path)}`);
  };
  (await createSegment(disk, options)).file.close();
  deepEqual(synced, [`${path}.tmp false`, "log true"]);
});

Deno.test("createSegment() leaves nothing behind on a full disk", async () => {
  const disk = new FaultDisk();
  disk.createDirectory("log");
  disk.onWrite = (_path, position) => {
    if (position > 0) throw new DiskError("disk_full", "Cannot write: full");
  };
  await rejects(createSegment(disk, options), DiskError);
  deepEqual(disk.list("log"), []);
  equal(disk.memory.openFileCount, 0);
});

Deno.test("createSegment() leaves nothing behind on a disk that turns out full at the sync", async () => {
  const disk = new FaultDisk();
  disk.createDirectory("log");
  disk.onSync = () => Promise.reject(new DiskError("disk_full", "Cannot sync: no quota"));
  await rejects(createSegment(disk, options), { name: "DiskError", code: "disk_full" });
  deepEqual(disk.list("log"), []);
  equal(disk.memory.openFileCount, 0);
});

Deno.test("createSegment() tells a failed sync from a failed write", async () => {
  const disk = new FaultDisk();
  disk.createDirectory("log");
  disk.onSync = () => Promise.reject(new DiskError("io", "Cannot sync"));
  await rejects(
    createSegment(disk, options),
    (error) => error instanceof StorageError && error.code === "sync_failed",
  );
});

Deno.test("openSegment() refuses every flipped bit of its header and every other size", async () => {
  const disk = await made();
  const whole = readAll(disk, path);
  const refused = { name: "ConsensusError", code: "corruption" };
  for (let at = 0; at < 32 + 21; at++) {
    const bad = whole.slice();
    bad[at] ^= 0x10;
    writeAll(disk, path, bad);
    throws(() => openSegment(disk, "log", 255), refused, `byte ${at}`);
  }
  for (const sizeBytes of [0, 1, 63, 64, 4_095, 4_097, 8_192]) {
    const bytes = new Uint8Array(sizeBytes);
    bytes.set(whole.subarray(0, sizeBytes));
    writeAll(disk, path, bytes);
    throws(() => openSegment(disk, "log", 255), refused, `size ${sizeBytes}`);
  }
  equal(disk.memory.openFileCount, 0);
});

Deno.test("openSegment() refuses a segment under another's name", async () => {
  const disk = copyOf(await made(), "log");
  disk.rename(path, `log/${segmentName(256)}`);
  throws(() => openSegment(disk, "log", 256), { code: "corruption" });
});

async function listOf(disk: FaultDisk): Promise<SegmentList> {
  disk.createDirectory("log");
  const first = await createSegment(disk, { directory: "log", number: 1, sizeBytes: 1_024 });
  return new SegmentList({ disk, directory: "log", segmentSizeBytes: 1_024 }, [first]);
}

Deno.test("SegmentList wants a spare from half of a segment on, and goes on to it", async () => {
  const disk = new FaultDisk();
  const list = await listOf(disk);
  equal(list.isFresh, true);
  equal(list.wantsSpare, false);
  list.writer.append(new Uint8Array(500), logMarkNone);
  equal(list.wantsSpare, true);
  const preparing = list.prepare();
  equal(list.wantsSpare, false);
  await preparing;
  equal(list.wantsSpare, false);
  deepEqual([list.count, list.current.number, list.sizeBytes], [2, 1, 2_048]);
  equal(list.hasRoom(416), true);
  equal(list.hasRoom(432), false);
  await list.advance();
  deepEqual([list.current.number, list.writer.position, list.isFresh], [2, 64, true]);
  equal(list.get(1).number, 1);
  throws(() => list.get(3), expectedInvariant());
  await list.close();
  equal(disk.memory.openFileCount, 0);
});

Deno.test("SegmentList.advance() tries again after a full disk", async () => {
  const disk = new FaultDisk();
  const list = await listOf(disk);
  disk.onWrite = () => {
    throw new DiskError("disk_full", "Cannot write: full");
  };
  await rejects(list.advance(), DiskError);
  equal(list.current.number, 1);
  disk.onWrite = () => {};
  await list.advance();
  equal(list.current.number, 2);
  await list.close();
});

Deno.test("SegmentList.advance() goes on to the segment that it has, once its number can be kept", async () => {
  const disk = new FaultDisk();
  disk.createDirectory("log");
  const first = await createSegment(disk, { directory: "log", number: 1, sizeBytes: 1_024 });
  const tried: number[] = [];
  const newest = {
    number: 1,
    keep: (number: number) => {
      tried.push(number);
      if (tried.length > 1) return Promise.resolve();
      return Promise.reject(new DiskError("disk_full", "Cannot write NODE"));
    },
  };
  const list = new SegmentList(
    { disk, directory: "log", segmentSizeBytes: 1_024, newest },
    [first],
  );
  await rejects(list.advance(), { code: "disk_full" });
  equal(list.current.number, 1);
  disk.onWrite = () => {
    throw new DiskError("disk_full", "Cannot make another one");
  };
  await list.advance();
  deepEqual([list.current.number, tried], [2, [2, 2]]);
  await list.close();
  equal(disk.memory.openFileCount, 0);
});

Deno.test("SegmentList.removeOldest() makes one removal durable before the next", async () => {
  const disk = new FaultDisk();
  const list = await listOf(disk);
  await rejects(list.removeOldest(), expectedInvariant(/stays/));
  await list.advance();
  await list.advance();
  const names: string[] = [];
  disk.onSync = (path) => {
    names.push(`${path}: ${disk.list("log").map(({ name }) => name.slice(15, 16)).join(" ")}`);
  };
  await list.removeOldest();
  await list.removeOldest();
  deepEqual(names, ["log: 2 3", "log: 3"]);
  equal(list.oldest, list.current);
  equal(list.get(3), list.current);
  await list.close();
});

Deno.test("SegmentList.close() gives up a spare in the making", async () => {
  const disk = new FaultDisk();
  const list = await listOf(disk);
  const preparing = list.prepare();
  const closing = list.close();
  await preparing.catch(() => {});
  await closing;
  equal(disk.memory.openFileCount, 0);
  equal(disk.list("log").some(({ name }) => name.endsWith(".tmp")), false);
});

Deno.test("SegmentList adds nothing to a segment of an older format", async () => {
  const disk = new FaultDisk();
  disk.createDirectory("log");
  const options = { directory: "log", number: 1, sizeBytes: 1_024 };
  const first = await createSegment(disk, options);
  const old = { ...first, formatVersion: 1 };
  const list = new SegmentList({ disk, directory: "log", segmentSizeBytes: 1_024 }, [old]);
  deepEqual([list.hasRoom(32), list.isFresh], [false, false]);
  await list.advance();
  deepEqual([list.hasRoom(32), list.isFresh, list.current.number], [true, true, 2]);
  await list.close();
});

Deno.test("createSegment() syncs larger pieces on a slow disk, and when it is urgent", async () => {
  for (
    const [syncMs, isUrgent, syncCount] of [[1, false, 20], [700, false, 3], [1, true, 2]] as const
  ) {
    const disk = new FaultDisk();
    disk.createDirectory("log");
    const syncPacer = new SyncPacer({ monotonicMs: () => disk.syncCount * syncMs });
    const given = { ...options, sizeBytes: 5 * 1_048_576, syncPacer, isUrgent: () => isUrgent };
    (await createSegment(disk, given)).file.close();
    equal(disk.syncCount, syncCount);
    equal(readAll(disk, path).length, given.sizeBytes);
  }
});

Deno.test("SegmentList.removeOldest() leaves a segment whole or gone at every crash point", async () => {
  const disk = new SimDisk(new DiskImage(), { keepChanges: true });
  disk.createDirectory("/log");
  await disk.syncDirectory("/");
  const first = await createSegment(disk, { directory: "/log", number: 1, sizeBytes: 1_024 });
  const list = new SegmentList({ disk, directory: "/log", segmentSizeBytes: 1_024 }, [first]);
  await list.advance();
  const removalAt = disk.changes.length;
  await list.removeOldest();
  await list.close();
  equal(disk.changes.filter(({ kind }) => kind === "resize").length, 2);
  const image = new DiskImage();
  const random = new SeededRandom(1);
  const outcomes = new Set<number | undefined>();
  for (const [at, change] of disk.changes.entries()) {
    image.apply(change);
    for (const damage of at < removalAt ? [] : damages) {
      const left = new SimDisk(crashed(image, { damage, random }));
      outcomes.add(left.stat(`/log/${segmentName(1)}`)?.sizeBytes);
    }
  }
  deepEqual(outcomes, new Set([1_024, undefined]));
  equal(disk.openFileCount, 0);
});
