/**
 * One seed of the storage engine against a sorted map: writes, snapshots, flushes, compactions, VACUUM and crashes.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { BlockCache } from "../../../storage/cache/block_cache.ts";
import type { Engine } from "../../../storage/engine.ts";
import { latin1Bytes, type Random, SeededRandom } from "../../../storage/env/mod.ts";
import { EntryKind } from "../../../storage/model/cursor.ts";
import type { Snapshot } from "../../../storage/mvcc/snapshot.ts";
import type { VisibleCursor } from "../../../storage/reads/visible_cursor.ts";
import { largeBlockBytes } from "../../../storage/sstable/physical_block.ts";
import {
  applyEntry,
  drain,
  EngineModel,
  expectSame,
  openEngine,
  type TestWrite,
  textAt,
} from "../../support/storage/engine_fixture.ts";
import {
  type Configuration,
  drawConfiguration,
  drawOne,
  drawSize,
  drawSubset,
  drawTreeOptions,
} from "../configuration/configuration.ts";
import { crashed, damages } from "../disk/disk_damage.ts";
import { DiskImage } from "../disk/disk_image.ts";
import { KeyRange } from "../workloads/key_range.ts";
import { type FaultTable, note } from "./nemesis.ts";
import { Scheduler } from "../time/scheduler.ts";
import { SimClock } from "../time/sim_clock.ts";
import { SimDisk } from "../disk/sim_disk.ts";

/** What may follow a round of writes. Each is a method of the run. */
const stepNames = ["retract", "hold", "cursor", "flush", "vacuum", "reopen", "crash"] as const;
const roundCount = 120;
/** In some runs, one of so many values is large enough for a block of its own. */
const valuesPerLarge = 64;

/** Runs one seed, and returns the counts of its steps. Rejects if the engine differs from the map. */
export async function simulateEngine(seed: number): Promise<FaultTable> {
  const random = new SeededRandom(seed);
  const scheduler = new Scheduler();
  const run = new EngineRun(scheduler, random, seed % 4 === 3);
  const enabled = drawSubset(random.fork("steps"), stepNames);
  const counts: FaultTable = new Map();
  await scheduler.until((async () => {
    await run.open(new DiskImage());
    await run.load();
    for (let round = 1; round <= roundCount; round++) {
      await run.write();
      const name = drawOne(random, stepNames);
      if (enabled.includes(name) && random.below(2) === 0) {
        note(counts, name);
        await run[name]();
      }
      run.compareSome();
      if (round % 30 === 0) run.compareAll();
    }
    await run.close();
  })());
  return counts;
}

class EngineRun {
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  readonly #configuration: Configuration;
  readonly #range: KeyRange;
  readonly #hasLargeValues: boolean;
  readonly #model = new EngineModel();
  readonly #holds: Snapshot[] = [];
  readonly #cursors: { readonly cursor: VisibleCursor; readonly wanted: string[] }[] = [];
  #engine!: Engine;
  #disk!: SimDisk;
  #clock!: SimClock;
  #valueCount = 0;

  constructor(scheduler: Scheduler, random: Random, hasLargeValues: boolean) {
    this.#hasLargeValues = hasLargeValues;
    this.#scheduler = scheduler;
    this.#random = random;
    // Only many keys fill the deeper levels. Retention counts versions here.
    this.#configuration = drawConfiguration(random, {
      keyCount: { min: drawOne(random, [1, 400, 400]) },
      valueSizeBytesMax: { max: 300 },
      retentionMs: { max: 150 },
    });
    this.#range = new KeyRange(random.fork("keys"), this.#configuration);
  }

  /** Opens the engine with new options. The model forgets what was not durable. */
  async open(image: DiskImage): Promise<void> {
    const random = this.#random;
    const clock = this.#clock = new SimClock(this.#scheduler);
    const disk = this.#disk = new SimDisk(image, { clock, latencyMs: () => random.fraction() });
    disk.createDirectory("node");
    await disk.syncDirectory("/");
    const blockCache = new BlockCache(drawOne(random, [0, 4_096, 1_048_576]));
    const engine = this.#engine = await openEngine({
      disk,
      clock,
      blockCache,
      options: drawTreeOptions(random),
    });
    equal(engine.durableIndex, engine.applied.index);
    this.#model.cutBack(engine.applied.lastVersion);
    this.#holds.length = 0;
  }

  /** In most runs, writes every key, so that later writes have older data below them. */
  async load(): Promise<void> {
    const keyCount = this.#random.below(4) === 0 ? 0 : this.#configuration.keyCount;
    for (let number = 0; number < keyCount; number++) {
      await this.#apply([{ key: keyOf(number), value: this.#drawValue() }]);
    }
  }

  /** Applies some entries, and may give the background work time. */
  async write(): Promise<void> {
    const random = this.#random;
    const deleteRate = drawOne(random, [0, 0.5, 0.5, 1]);
    for (let leftCount = drawSize(random, 1, 40); leftCount > 0;) {
      const writes = this.#drawWrites(deleteRate);
      await this.#apply(writes);
      leftCount -= writes.length;
    }
    await this.#clock.sleep(drawSize(random, 0, 20));
  }

  retract(): void {
    const engine = this.#engine;
    for (const { key, value = "" } of this.#drawWrites(0)) {
      engine.write(
        key,
        engine.applied.lastVersion + 1,
        EntryKind.value,
        latin1Bytes(value),
        0,
        value.length,
      );
    }
    engine.retract();
  }

  /** Pins the newest version, or releases all pins. */
  hold(): void {
    const version = this.#engine.applied.lastVersion;
    if (this.#random.below(1 + 2 * this.#holds.length) === 0) {
      this.#holds.push(this.#engine.hold({ version, kind: "test", owner: "test" }));
    } else for (const hold of this.#holds.splice(0)) hold.release();
  }

  /** Opens a cursor, which is read only before the engine closes. */
  cursor(): void {
    this.#cursors.push(this.#openCursor(this.#drawVersion()));
  }

  async flush(): Promise<void> {
    await this.#engine.flush();
    equal(this.#engine.durableIndex, this.#engine.applied.index);
  }

  async vacuum(): Promise<void> {
    await this.#engine.vacuum(this.#random.below(8) === 0 ? {} : this.#drawBounds());
  }

  async reopen(): Promise<void> {
    await this.close();
    await this.open(this.#disk.image);
  }

  async crash(): Promise<void> {
    const random = this.#random;
    const { durableIndex } = this.#engine;
    this.#drainCursors();
    this.#disk.freeze();
    this.#clock.stop();
    await this.open(crashed(this.#disk.image, { damage: drawOne(random, damages), random }));
    ok(this.#engine.applied.index >= durableIndex, "A crash loses no durable entry");
  }

  async close(): Promise<void> {
    this.#drainCursors();
    deepEqual((await this.#engine.check()).problems, []);
    await this.#engine.close();
    equal(this.#disk.openFileCount, 0);
  }

  /** Compares a range and a key at any readable version. */
  compareSome(): void {
    const version = this.#drawVersion();
    const { cursor, wanted } = this.#openCursor(version);
    equal(drain(cursor).join("\n"), wanted.join("\n"));
    const key = keyOf(this.#range.next());
    equal(
      textAt(this.#engine, key, version),
      this.#model.get(key, version),
      `${key} at ${version}`,
    );
  }

  compareAll(): void {
    expectSame(this.#engine, this.#model, this.#drawVersion());
  }

  async #apply(writes: readonly TestWrite[]): Promise<void> {
    const engine = this.#engine;
    await engine.admission();
    const retained = engine.applied.lastVersion - this.#configuration.retentionMs;
    const watermark = Math.min(retained, engine.oldestHeldVersion() ?? Infinity);
    this.#model.write(applyEntry(engine, writes, watermark), writes);
  }

  #openCursor(version: number): { cursor: VisibleCursor; wanted: string[] } {
    const { start, end } = this.#drawBounds();
    const reverse = this.#random.below(2) === 0;
    const wanted = this.#model.range(start, end, version);
    const cursor = this.#engine.cursor({ start, end, version, reverse });
    return { cursor, wanted: reverse ? wanted.reverse() : wanted };
  }

  #drainCursors(): void {
    for (const { cursor, wanted } of this.#cursors.splice(0)) {
      equal(drain(cursor).join("\n"), wanted.join("\n"), "A cursor sees its snapshot");
    }
  }

  #drawVersion(): number {
    const { horizons, lastVersion } = this.#engine.applied;
    return drawSize(this.#random, horizons.userVersion, lastVersion);
  }

  #drawBounds(): { start: string; end: string } {
    const first = this.#range.next();
    return { start: keyOf(first), end: keyOf(first + drawSize(this.#random, 1, 100)) };
  }

  #drawWrites(deleteRate: number): TestWrite[] {
    const length = drawSize(this.#random, 1, this.#configuration.keysPerTransactionMax);
    return Array.from({ length }, () => ({
      key: keyOf(this.#range.next()),
      value: this.#random.fraction() < deleteRate ? undefined : this.#drawValue(),
    }));
  }

  #drawValue(): string {
    const sizeBytes = drawSize(this.#random, 0, this.#configuration.valueSizeBytesMax);
    const isLarge = ++this.#valueCount % valuesPerLarge === 0 && this.#hasLargeValues;
    return "".padEnd(sizeBytes + (isLarge ? largeBlockBytes : 0), `${this.#valueCount} `);
  }
}

/** Keys sort by their numbers. They differ in length, and some are prefixes of the next. */
function keyOf(number: number): string {
  return `k${String(number >> 2).padStart(4, "0")}${["", "\0", "/item", "\xff"][number & 3]}`;
}
