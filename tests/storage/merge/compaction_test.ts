import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import {
  compact,
  type CompactionJob,
  CompactionMerge,
  type CompactionOutcome,
  IoPacer,
} from "../../../storage/merge/compaction.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import { type Disk, DiskError, type DiskFile, SystemClock } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/model/errors.ts";
import type { Horizons } from "../../../storage/model/key_space.ts";
import { SstableCursor } from "../../../storage/reads/sstable_cursor.ts";
import type { TableMeta } from "../../../storage/sstable/table_footer.ts";
import { noHorizons as keepAll } from "../../../storage/mvcc/retention.ts";
import {
  compareEntries,
  diskWith,
  entriesArbitrary,
  entryAt,
  type ModelEntry,
  openTable,
  readTable,
  sorted,
  writeTable,
} from "../sstable/table_fixture.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { jobOf } from "../compaction/job_fixture.ts";
import type { MemoryDisk } from "../../support/storage/memory_disk.ts";
import * as fc from "../../support/fast_check.ts";

/** A pacer that lets every merge go on at once. */
function noPacer(): IoPacer {
  return new IoPacer(new SystemClock(), 0);
}

function merge(disk: Disk, job: CompactionJob): Promise<CompactionOutcome> {
  return compact(job, { disk, pacer: noPacer() });
}

/** "ka@5=v" is a value, "ka@5" a tombstone. */
function parse(text: string): ModelEntry[] {
  return text.split(" ").filter((word) => word !== "").map((word) => {
    const [place, value] = word.split("=");
    const [key, version] = place.split("@");
    const kind = value === undefined ? EntryKind.tombstone : EntryKind.value;
    return { key, version: Number(version), kind, value: value ?? "" };
  });
}

function format(entries: readonly ModelEntry[]): string {
  return entries.map(({ key, version, kind, value }) =>
    `${key}@${version}${kind === EntryKind.value ? `=${value}` : ""}`
  ).join(" ");
}

async function writeRuns(disk: Disk, runs: readonly string[]): Promise<TableMeta[][]> {
  const inputs: TableMeta[][] = [];
  for (const [index, run] of runs.entries()) {
    inputs.push([await writeTable(disk, parse(run), { directory: "d", number: index + 1 })]);
  }
  return inputs;
}

function readAll(disk: MemoryDisk, outputs: readonly TableMeta[]): ModelEntry[] {
  return outputs.flatMap((meta) => readTable(disk, meta, "d"));
}

const watermark = (userVersion: number): Horizons => ({ ...keepAll, userVersion });
const cases: {
  name: string;
  runs: string[];
  horizons: Horizons;
  deeper?: [string, string];
  want: string;
  dropped: number;
}[] = [
  {
    name: "keeps everything where no horizon has risen",
    runs: ["ka@9=z kb@7", "c1@1=c ka@5=y ka@3=x r1@1=r"],
    horizons: keepAll,
    want: "c1@1=c ka@9=z ka@5=y ka@3=x kb@7 r1@1=r",
    dropped: 0,
  },
  {
    name: "keeps of a key all above the watermark and the newest at it",
    runs: ["ka@9=z ka@6=y", "ka@5=x ka@4=w", "ka@1=v"],
    horizons: watermark(5),
    want: "ka@9=z ka@6=y ka@5=x",
    dropped: 2,
  },
  {
    name: "keeps a tombstone above the watermark, and the value it hides",
    runs: ["ka@9", "ka@5=x"],
    horizons: watermark(8),
    want: "ka@9 ka@5=x",
    dropped: 0,
  },
  {
    name: "drops a tombstone at the watermark where no deeper table may hold the key",
    runs: ["ka@9", "ka@5=x kb@2=y"],
    horizons: watermark(9),
    deeper: ["kaa", "kz"],
    want: "kb@2=y",
    dropped: 2,
  },
  {
    name: "keeps a tombstone at the watermark where a deeper table may hold the key",
    runs: ["ka@9", "ka@5=x ka@4"],
    horizons: watermark(9),
    deeper: ["ka", "ka"],
    want: "ka@9",
    dropped: 2,
  },
  {
    name: "drops an old tombstone behind a newer value, and what the tombstone hid",
    runs: ["ka@9=z", "ka@5", "ka@3=x"],
    horizons: watermark(6),
    want: "ka@9=z",
    dropped: 2,
  },
  {
    name: "drops change records and requests by their own horizons",
    runs: ["c1@5=a c2@6=b ka@5=c ka@4=d r1@5=e r2@6=f"],
    horizons: { ...keepAll, changeVersion: 5, requestVersion: 6 },
    want: "c2@6=b ka@5=c ka@4=d",
    dropped: 3,
  },
  {
    name: "writes an entry that two files have once, as the newer file has it",
    runs: ["ka@5=new", "ka@5=old ka@4=x"],
    horizons: keepAll,
    want: "ka@5=new ka@4=x",
    dropped: 1,
  },
  {
    name: "writes no file where everything is dropped",
    runs: ["ka@3 kb@2", "ka@1=x"],
    horizons: watermark(9),
    want: "",
    dropped: 3,
  },
];
for (const { name, runs, horizons, deeper, want, dropped } of cases) {
  Deno.test(`compact() ${name}`, async () => {
    const disk = diskWith("d");
    const deeperRanges = deeper === undefined
      ? []
      : [{ smallestKey: deeper[0], largestKey: deeper[1] }];
    const job = jobOf(await writeRuns(disk, runs), { horizons, plan: { deeperRanges } });
    const outcome = await merge(disk, job);
    equal(format(readAll(disk, outcome.outputs)), want);
    equal(outcome.droppedCount, dropped);
    if (want === "") equal(outcome.outputs.length, 0);
    equal(disk.openFileCount, 0);
  });
}

Deno.test("compact() counts the dropped bytes", async () => {
  const disk = diskWith("d");
  const inputs = await writeRuns(disk, ["ka@9=z", "ka@5=hello ka@4"]);
  const outcome = await merge(disk, jobOf(inputs, { horizons: watermark(9) }));
  equal(outcome.droppedBytes, "ka".length + "hello".length + "ka".length);
});

const manyVersions = sorted(Array.from({ length: 900 }, (_, index) => ({
  key: `k${String(Math.floor(index / 30)).padStart(2, "0")}`,
  version: 1 + index % 30,
  kind: EntryKind.value,
  value: "v".repeat(index % 50),
})));

for (const userVersion of [0, 15, 30]) {
  Deno.test(`compact() keeps all versions of a key in one file, watermark ${userVersion}`, async () => {
    const disk = diskWith("d");
    const input = await writeTable(disk, manyVersions, { directory: "d", number: 1 });
    const job = jobOf([[input]], { horizons: watermark(userVersion) });
    const { outputs } = await merge(disk, job);
    ok(outputs.length > 1);
    for (const [index, output] of outputs.entries()) {
      equal(output.number, 100 + index);
      if (index > 0) ok(outputs[index - 1].largestKey < output.smallestKey);
    }
    const kept = manyVersions.filter(({ version }) => version >= userVersion);
    deepEqual(readAll(disk, outputs), kept);
  });
}

Deno.test("compact() ends a file before each split key, in the middle of nothing", async () => {
  const disk = diskWith("d");
  const input = await writeTable(disk, manyVersions, { directory: "d", number: 1 });
  const job = jobOf([[input]], {
    tableSizeBytesTarget: 1_000_000,
    plan: { splitKeys: ["k", "k10", "k105", "k107", "k20", "kz"] },
  });
  const { outputs } = await merge(disk, job);
  deepEqual(outputs.map(({ smallestKey }) => smallestKey), ["k00", "k10", "k11", "k20"]);
  deepEqual(readAll(disk, outputs), manyVersions);
});

Deno.test("compact() reports moved bytes of files, and pauses at least every mebibyte", async () => {
  const disk = diskWith("d");
  const large = Array.from({ length: 8 }, (_, index) => ({
    key: `k${index}`,
    version: 1,
    kind: EntryKind.value,
    value: "v".repeat(700_000),
  }));
  const input = await writeTable(disk, large, { directory: "d", number: 1 });
  const moved: number[] = [];
  const job = jobOf([[input]], { tableSizeBytesTarget: 1_000_000_000 });
  const pacer = noPacer();
  pacer.pause = (ioBytes) => Promise.resolve(void moved.push(ioBytes));
  const { outputs } = await compact(job, { disk, pacer });
  const total = moved.reduce((sum, bytes) => sum + bytes, 0);
  const files = input.sizeBytes + outputs[0].sizeBytes;
  ok(Math.abs(total - files) < files / 100, `${total} of ${files}`);
  ok(moved.length >= 7 && moved.every((bytes) => bytes < 2_500_000), String(moved));
});

Deno.test("compact() puts all remaining entries in the last file it may write", async () => {
  const disk = diskWith("d");
  const input = await writeTable(disk, manyVersions, { directory: "d", number: 1 });
  const { outputs } = await merge(
    disk,
    jobOf([[input]], { tableNumbers: { first: 100, count: 2 } }),
  );
  deepEqual(outputs.map(({ number }) => number), [100, 101]);
  ok(outputs[1].sizeBytes > 5 * outputs[0].sizeBytes);
  deepEqual(readAll(disk, outputs), manyVersions);
});

Deno.test("compact() changes no result of a read at the horizons or above", async () => {
  const entry = fc.record({
    key: fc.constantFrom("ka", "kb", "kc", "kcc", "kd"),
    version: fc.integer({ min: 1, max: 40 }),
    kind: fc.constantFrom(EntryKind.tombstone, EntryKind.value),
    value: fc.string({ unit: "grapheme-ascii", maxLength: 30 }),
  });
  await fc.assert(
    fc.property(
      fc.uniqueArray(entry, {
        selector: ({ key, version }) => `${key}@${version}`,
        minLength: 4,
        maxLength: 60,
      }),
      fc.integer({ min: 0, max: 45 }),
      fc.integer({ min: 1, max: 5 }),
      async (drawn, userVersion, runCount) => {
        const disk = diskWith("d");
        // As in a tree: of any key a newer run holds newer versions. The oldest run stays deeper.
        const runs = Array.from(
          { length: runCount },
          (_, run) =>
            sorted(
              drawn.filter(({ version }) => Math.floor((40 - version) * runCount / 40) === run),
            ),
        ).filter((run) => run.length > 0);
        const metas: TableMeta[] = [];
        for (const [index, run] of runs.entries()) {
          metas.push(await writeTable(disk, run, { directory: "d", number: index + 1 }));
        }
        const deeper = metas.length > 1 ? metas.slice(-1) : [];
        const merged = metas.slice(0, metas.length - deeper.length);
        const job = jobOf(merged.map((meta) => [meta]), {
          horizons: watermark(userVersion),
          plan: { deeperRanges: deeper },
          tableSizeBytesTarget: 512,
        });
        const outcome = await merge(disk, job);
        const after = [...outcome.outputs, ...deeper];
        for (const key of ["ka", "kb", "kc", "kcc", "kd"]) {
          for (let version = userVersion; version <= 46; version++) {
            equal(
              readLive(disk, after, { key, version }),
              readLive(disk, metas, { key, version }),
              `${key}@${version}`,
            );
          }
        }
      },
    ),
    { numRuns: 60 },
  );
});

/** Returns the value that a reader at a version sees; undefined where it sees none. */
function readLive(
  disk: Disk,
  tables: readonly TableMeta[],
  at: { key: string; version: number },
): string | undefined {
  let newest: ModelEntry | undefined;
  for (const meta of tables) {
    const reader = openTable(disk, meta, { directory: "d" });
    const cursor = new SstableCursor([reader]);
    cursor.seek(at.key, at.version);
    const found = entryAt(cursor);
    if (found?.key === at.key && found.version > (newest?.version ?? -1)) newest = found;
    reader.close();
  }
  return newest?.kind === EntryKind.value ? newest.value : undefined;
}

Deno.test("compact() ends where its pacer refuses, and leaves no file open", async () => {
  const disk = diskWith("d");
  const many = Array.from({ length: 20_000 }, (_, index) => ({
    key: `k${String(index).padStart(6, "0")}`,
    version: 1,
    kind: EntryKind.value,
    value: "",
  }));
  const input = await writeTable(disk, many, { directory: "d", number: 1 });
  const job = jobOf([[input]], { tableSizeBytesTarget: 1_000_000_000 });
  const pacer = noPacer();
  const running = compact(job, { disk, pacer });
  pacer.cancel(new StorageError("closed", "planned"));
  await rejects(running, { name: "StorageError", code: "closed" });
  equal(disk.openFileCount, 0);
  deepEqual(disk.list("d").map(({ name }) => name), ["000001.sst"]);
});

Deno.test("compact() of a damaged input rejects with corruption and leaves no file open", async () => {
  const disk = diskWith("d");
  const input = await writeTable(disk, manyVersions, { directory: "d", number: 1 });
  const file = disk.open("d/000001.sst", "modify");
  file.writeSync(new Uint8Array([0xff]), Math.floor(input.sizeBytes / 2));
  file.close();
  await rejects(merge(disk, jobOf([[input]])), { name: "StorageError", code: "corruption" });
  equal(disk.openFileCount, 0);
});

function drain(merge: CompactionMerge): (ModelEntry | undefined)[] {
  const entries: (ModelEntry | undefined)[] = [];
  for (let cursor = merge.cursor; cursor !== undefined; cursor = merge.cursor) {
    entries.push(entryAt(cursor));
    merge.next();
  }
  return entries;
}

Deno.test("CompactionMerge reads runs of several tables as one sequence, the newer run first", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(entriesArbitrary, fc.integer({ min: 1, max: 5 })), {
        minLength: 1,
        maxLength: 6,
      }),
      async (runs) => {
        const disk = diskWith("d");
        const inputs: TableMeta[][] = [];
        const all: { entry: ModelEntry; rank: number }[] = [];
        let number = 1;
        for (const [rank, [entries, perTable]] of runs.entries()) {
          const tables: TableMeta[] = [];
          for (let start = 0; start < entries.length; start += perTable) {
            const part = entries.slice(start, start + perTable);
            tables.push(await writeTable(disk, part, { directory: "d", number: number++ }));
          }
          inputs.push(tables);
          all.push(...entries.map((entry) => ({ entry, rank })));
        }
        all.sort((left, right) =>
          compareEntries(left.entry, right.entry) || left.rank - right.rank
        );
        const merge = new CompactionMerge(inputs, { disk, directory: "d" });
        deepEqual(drain(merge), all.map(({ entry }) => entry));
        merge.close();
        equal(disk.openFileCount, 0);
      },
    ),
    { numRuns: 60 },
  );
});

Deno.test("CompactionMerge closes its files if a table cannot be opened", async () => {
  const disk = diskWith("d");
  const entry = { key: "k", version: 1, kind: EntryKind.value, value: "v" };
  const good = await writeTable(disk, [entry], { directory: "d", number: 1 });
  const missing = { ...good, number: 2 };
  throws(() => new CompactionMerge([[good], [missing]], { disk, directory: "d" }), {
    code: "corruption",
  });
  equal(disk.openFileCount, 0);
});

/** Returns a merge of 700 kB in 350 blocks, on a disk that passes each file it opens to `onOpen`. */
async function largeMerge(onOpen: (file: DiskFile) => void) {
  const disk = diskWith("d");
  const text = Array.from({ length: 350 }, (_, at) => `k${100 + at}@1=${"v".repeat(2_000)}`);
  const job = jobOf(await writeRuns(disk, [text.join(" ")]), { tableSizeBytesTarget: 300_000 });
  const open = disk.open.bind(disk);
  disk.open = (path, mode) => {
    const file = open(path, mode);
    onOpen(file);
    return file;
  };
  return { disk, job };
}

Deno.test("compact() reads many blocks at once, and single blocks if that fails", async () => {
  for (const [readBytesMax, readCountMax] of [[Infinity, 10], [20_000, 360]]) {
    let readCount = 0;
    const { disk, job } = await largeMerge((file) => {
      const read = file.readSync.bind(file);
      file.readSync = (target, position) => {
        readCount++;
        if (target.length > readBytesMax) throw new DiskError("io", "planned");
        return read(target, position);
      };
    });
    const { outputs } = await merge(disk, job);
    equal(outputs.reduce((sum, { entryCount }) => sum + entryCount, 0), 350);
    ok(readCount <= readCountMax, `${readCount} reads`);
  }
});

Deno.test("compact() continues during a sync, and reports its failure before a later one", async () => {
  const sync = Promise.withResolvers<void>();
  const { disk, job } = await largeMerge((file) => {
    file.sync = () => sync.promise;
    if (!file.path.endsWith("101.sst")) return;
    file.writeSync = () => {
      sync.reject(new DiskError("io", "planned"));
      throw new DiskError("disk_full", "planned");
    };
  });
  await rejects(merge(disk, job), { code: "sync_failed" });
  equal(disk.openFileCount, 0);
});

const pauses: {
  name: string;
  bytesPerSecond: number;
  steps: readonly { ioBytes: number; atMs: number; waitedMs: number }[];
}[] = [
  {
    name: "waits until the moved bytes are paid for",
    bytesPerSecond: 1_000,
    steps: [
      { ioBytes: 500, atMs: 10_000, waitedMs: 500 },
      { ioBytes: 50, atMs: 10_500, waitedMs: 50 },
    ],
  },
  {
    name: "gathers what is less than a timer can wait for",
    bytesPerSecond: 1_000_000,
    steps: [{ ioBytes: 600, atMs: 5, waitedMs: 0 }, { ioBytes: 600, atMs: 5, waitedMs: 1.2 }],
  },
  {
    name: "saves nothing up while a merge is slower than its limit",
    bytesPerSecond: 1_000,
    steps: [
      { ioBytes: 1, atMs: 0, waitedMs: 1 },
      { ioBytes: 2_000, atMs: 60_000, waitedMs: 2_000 },
    ],
  },
  {
    name: "never waits longer than a timer of the host can",
    bytesPerSecond: 1,
    steps: [{ ioBytes: 2 ** 40, atMs: 0, waitedMs: 3_600_000 }],
  },
  {
    name: "does not wait without a limit",
    bytesPerSecond: 0,
    steps: [{ ioBytes: 10 ** 12, atMs: 0, waitedMs: 0 }],
  },
];
for (const { name, bytesPerSecond, steps } of pauses) {
  Deno.test(`IoPacer.pause() ${name}`, async () => {
    const scheduler = new Scheduler();
    const pacer = new IoPacer(new SimClock(scheduler), bytesPerSecond);
    for (const { ioBytes, atMs, waitedMs } of steps) {
      await scheduler.run(atMs - scheduler.nowMs);
      await scheduler.until(pacer.pause(ioBytes));
      equal((scheduler.nowMs - atMs).toFixed(6), waitedMs.toFixed(6));
    }
  });
}

Deno.test("IoPacer.lift() ends the pause, and there is no other one", async () => {
  const scheduler = new Scheduler();
  const pacer = new IoPacer(new SimClock(scheduler), 1);
  const paused = pacer.pause(1_000);
  await scheduler.run(100);
  pacer.lift();
  await scheduler.until(paused);
  await scheduler.until(pacer.pause(10 ** 12));
  deepEqual([scheduler.nowMs, pacer.throttledMs], [100, 100]);
});

Deno.test("compact() syncs an output in pieces, unless a stall is near", async () => {
  for (const told of ["never", "job", "pacer"]) {
    let syncCount = 0;
    const { disk, job } = await largeMerge((file) => {
      file.sync = () => Promise.resolve(void syncCount++);
    });
    const pacer = noPacer();
    pacer.isStallNear = told === "pacer";
    const options = { ...job.options, tableSizeBytesTarget: 1_000_000 };
    await compact({ ...job, options, isStallNear: told === "job" }, { disk, pacer });
    equal(syncCount, told === "never" ? 2 : 1, told);
  }
});
