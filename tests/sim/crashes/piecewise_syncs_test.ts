import { deepEqual, ok, rejects } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { createSegment } from "../../../consensus/log/segment.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { simulation } from "../../../storage/env/buggify.ts";
import { type Clock, SeededRandom, silentLogger, SyncPacer } from "../../../storage/env/mod.ts";
import { IncomingPart } from "../../../storage/lsm/snapshot_parts.ts";
import { combinations } from "../../support/share.ts";
import {
  applyEntry,
  directory,
  openEngine,
  tinyOptions,
} from "../../support/storage/engine_fixture.ts";
import { tableOf } from "../../support/storage/table_meta_fixture.ts";
import { crashed } from "../disk/disk_damage.ts";
import { FaultPlan, type FaultRule } from "../disk/disk_faults.ts";
import { DiskImage } from "../disk/disk_image.ts";
import { Scheduler } from "../time/scheduler.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SimDisk } from "../disk/sim_disk.ts";

interface Writing {
  readonly disk: SimDisk;
  readonly clock: Clock;
  /** The size of the file, in the smallest pieces. */
  readonly pieceCount: number;
  /** Ends the preparation. Only later syncs are counted, and may fail. */
  begin(): void;
}

const pieceSizeBytes = 2_048;
const options = {
  ...tinyOptions,
  memtableSizeBytesMax: 262_144,
  tableSizeBytesTarget: 262_144,
  level1SizeBytesMax: 1_048_576,
  level0FileCountCompact: 4,
};

/** The writers that sync in pieces. Each resolves once it claims that its file is durable. */
const writers: Readonly<Record<string, (writing: Writing) => Promise<void>>> = {
  "a flush": (writing) => writeTable(writing, { isCompacted: false }),
  "a compaction": (writing) => writeTable(writing, { isCompacted: true }),
  async "a received table"({ disk, clock, pieceCount, begin }) {
    const meta = tableOf(3, "ka-kb", { sizeBytes: pieceCount * pieceSizeBytes });
    const part = new IncomingPart(
      { disk, clock, logger: silentLogger },
      { meta, path: `${directory}/part` },
    );
    begin();
    while (!part.isComplete) {
      await part.write(new Uint8Array(pieceSizeBytes / 2).fill(1), () => true);
    }
  },
  async "a log segment"({ disk, clock, pieceCount, begin }) {
    begin();
    const sizeBytes = pieceCount * pieceSizeBytes;
    await createSegment(disk, { directory, number: 1, sizeBytes, syncPacer: new SyncPacer(clock) });
  },
  async "an archived object"({ disk, clock, pieceCount, begin }) {
    begin();
    // It writes 256 KiB at once.
    await new FolderStore(disk, directory, { clock }).put(
      "object",
      new Uint8Array(pieceCount * 262_144).fill(1),
    );
  },
};

async function writeTable(
  { disk, clock, pieceCount, begin }: Writing,
  { isCompacted }: { readonly isCompacted: boolean },
): Promise<void> {
  const failure = Promise.withResolvers<never>();
  const engine = await openEngine({ disk, clock, options, onFatal: failure.reject });
  const random = new SeededRandom(1);
  const writes = Array.from(
    { length: 8 * pieceCount },
    (_, at) => ({ key: `k${at}`, value: random.bytes(128).toHex() }),
  );
  const version = applyEntry(engine, writes);
  if (isCompacted) {
    await engine.flush();
    applyEntry(engine, writes.filter((_, at) => at % 2 === 0), version + 1);
    await engine.flush();
  }
  begin();
  await Promise.race([isCompacted ? engine.vacuum() : engine.flush(), failure.promise]);
}

/** Returns the disk as soon as a writer has finished, and the largest number of syncs of one file. */
async function write(
  writer: typeof writers[string],
  { pieceCount, latencyMs, fault }: { pieceCount: number; latencyMs: number; fault?: FaultRule },
): Promise<{ image: DiskImage; syncCount: number }> {
  simulation.takesRareWay = (point) => point === "sync_piece_small";
  using _ = { [Symbol.dispose]: () => delete simulation.takesRareWay };
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const faults = new FaultPlan();
  const counts = new Map<string, number>();
  const disk = new SimDisk(new DiskImage(), {
    clock,
    faults,
    latencyMs: () => latencyMs,
    onOperation({ kind, path }) {
      if (kind === "sync") counts.set(path, (counts.get(path) ?? 0) + 1);
    },
  });
  disk.createDirectory(directory);
  const begin = (): void => {
    counts.clear();
    if (fault !== undefined) faults.add(fault);
  };
  await scheduler.until(writer({ disk, clock, pieceCount, begin }));
  return { image: disk.image, syncCount: Math.max(...counts.values()) };
}

/** Returns the size and checksum of each file after a power loss. */
function filesAfterCrash(image: DiskImage, bytes: "kept" | "dropped"): string[] {
  const disk = new SimDisk(
    crashed(image, { damage: { bytes, names: "kept" }, random: new SeededRandom(1) }),
  );
  // A manifest ends with a mark that needs no sync.
  const files = disk.list(directory).filter(({ name, isDirectory }) =>
    !isDirectory && !name.startsWith("MANIFEST")
  );
  ok(files.length > 0);
  return files.map(({ name }) => {
    const file = disk.open(`${directory}/${name}`, "read");
    const content = new Uint8Array(file.sizeBytes());
    file.readSync(content, 0);
    return `${name}: ${content.length} bytes, ${crc32(content)}`;
  });
}

for (const [name, writer] of Object.entries(writers)) {
  Deno.test(`${name} that is synced in pieces survives a power loss`, async () => {
    // A slow disk enlarges the pieces.
    for (const shape of combinations({ pieceCount: [6, 6.5], latencyMs: [0.2, 5] })) {
      const { image, syncCount } = await write(writer, shape);
      ok(syncCount >= 3, `${syncCount} syncs`);
      deepEqual(filesAfterCrash(image, "dropped"), filesAfterCrash(image, "kept"));
    }
  });

  // A later sync would succeed without making the bytes durable.
  Deno.test(`${name} fails if the sync of any piece does`, async () => {
    const shape = { pieceCount: 4.5, latencyMs: 0.2 };
    const { syncCount } = await write(writer, shape);
    for (let skipCount = 0; skipCount < syncCount; skipCount++) {
      await rejects(write(writer, { ...shape, fault: { kinds: ["sync"], skipCount } }), {
        code: /^(sync_failed|store_unavailable)$/,
      });
    }
  });
}
