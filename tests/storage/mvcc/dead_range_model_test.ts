/**
 * Compares interleaved scans with point reads, which never skip, under random operations. Half of the
 * scans are non-blocking, so that writes, compactions, VACUUM and snapshots also occur while they wait for blocks.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { EntryKind, versionMax } from "../../../storage/model/cursor.ts";
import type { Engine } from "../../../storage/engine.ts";
import { simulation } from "../../../storage/env/buggify.ts";
import { latin1Bytes, type Random, SeededRandom } from "../../../storage/env/mod.ts";
import { BlockCache, ReadTask } from "../../../storage/mod.ts";
import type { VisibleCursor } from "../../../storage/reads/visible_cursor.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { keysUnder, withDrop } from "../../support/storage/drop_fixture.ts";
import { applyEntry } from "../../support/storage/engine_fixture.ts";
import { expiringAt, installKeys, openChurnEngine } from "./churn_fixture.ts";

// Pairs of adjacent keys expose errors at the bounds of a range.
const keys = keysUnder("k", 30).flatMap((key) => [key, `${key}\0`]);

type Row = readonly [key: string, version: number];

interface OpenScan {
  readonly cursor: VisibleCursor;
  readonly task: ReadTask;
  readonly expected: readonly Row[];
  readonly rows: Row[];
  /** Keys with a late write since the scan began. Locks keep real readers away from those. */
  readonly lateKeys: Set<string>;
}

class Workload {
  readonly #engine: Engine;
  readonly #random: Random;
  readonly #scans = new Set<OpenScan>();

  constructor(engine: Engine, random: Random) {
    this.#engine = engine;
    this.#random = random;
  }

  async run(): Promise<void> {
    const engine = this.#engine;
    const random = this.#random;
    applyEntry(engine, []);
    for (let step = 0; step < 400; step++) {
      const choice = random.below(200);
      if (choice < 60) this.#apply();
      else if (choice < 68) this.#writeLate();
      else if (choice < 74) await engine.flush();
      else if (choice < 76) await engine.vacuum();
      else if (choice < 77) await installKeys(engine, keys.filter(() => random.below(9) === 0));
      else this.#advance(this.#open(), random.below(2) === 0 ? Infinity : 0);
      for (const scan of this.#scans) {
        if (scan.task.isWaiting) await scan.task.pause();
        this.#advance(scan, random.below(3));
      }
    }
    for (const scan of this.#scans) {
      for (; this.#scans.has(scan); this.#advance(scan, Infinity)) await scan.task.pause();
    }
  }

  #apply(): void {
    const engine = this.#engine;
    const random = this.#random;
    const version = engine.applied.lastVersion + 1;
    const dropped = random.below(20) === 0 ? withDrop(engine, `k000${random.below(3)}`) : {};
    if (dropped.catalog !== undefined) engine.heedDrops(dropped.catalog.drops);
    for (let count = random.below(4); count > 0; count--) {
      const first = random.below(keys.length);
      const value =
        [undefined, "value", expiringAt(version + 1 + random.below(6))][random.below(3)];
      const length = value === "value" ? 1 : random.below(20);
      for (const key of keys.slice(first, first + length)) this.#write(key, version, value);
      if (random.below(4) === 0) this.#advance(this.#open(version), Infinity);
    }
    if (random.below(5) === 0) {
      this.#advance(this.#open(version), Infinity);
      engine.suspend();
      this.#advance(this.#open(), random.below(60));
      engine.resume();
    }
    if (random.below(30) === 0) engine.retract();
    else applyEntry(engine, [], random.below(25) === 0 ? version - random.below(9) : 0, dropped);
  }

  #writeLate(): void {
    const { lastVersion, horizons } = this.#engine.applied;
    const key = keys[this.#random.below(keys.length)];
    const version = lastVersion - this.#random.below(4);
    const newest = this.#engine.entry(key, versionMax)?.version ?? 0;
    if (version <= Math.max(newest, horizons.userVersion)) return;
    this.#write(key, version, this.#random.below(3) === 0 ? undefined : "late");
    for (const { lateKeys } of this.#scans) lateKeys.add(key);
    applyEntry(this.#engine, []);
  }

  #write(key: string, version: number, value: string | undefined): void {
    const bytes = latin1Bytes(value ?? "");
    const kind = value === undefined ? EntryKind.tombstone : EntryKind.value;
    this.#engine.writeLate(key, version, kind, bytes, 0, bytes.length);
  }

  #drawVersion(): number {
    const { lastVersion, horizons } = this.#engine.applied;
    const distance = this.#random.below(10);
    if (distance === 0) return versionMax;
    const offset = [0, 0, distance, -distance][this.#random.below(4)];
    return Math.max(horizons.userVersion, lastVersion + offset);
  }

  /** @param uncommittedVersion Set for a scan within apply, which cannot wait. */
  #open(uncommittedVersion?: number): OpenScan {
    const random = this.#random;
    const version = uncommittedVersion ?? this.#drawVersion();
    const mayWait = uncommittedVersion === undefined && random.below(2) === 0;
    const first = random.below(2) * random.below(keys.length);
    const last = first + 1 + random.below(2 * keys.length);
    const reverse = random.below(2) === 0;
    const expected = keys.slice(first, last).flatMap((key): Row[] => {
      const found = this.#engine.get(key, version);
      return found === undefined ? [] : [[key, found.version]];
    });
    if (reverse) expected.reverse();
    const range = { start: keys[first], end: keys.at(last), version, reverse };
    const task = new ReadTask();
    const cursor = this.#engine.cursor({
      ...range,
      pauseAfterCount: 1 + random.below(6),
      ...mayWait && { task },
    });
    const scan: OpenScan = { cursor, task, expected, rows: [], lateKeys: new Set() };
    this.#scans.add(scan);
    return scan;
  }

  #advance(scan: OpenScan, stepCount: number): void {
    const { cursor, rows, expected, lateKeys } = scan;
    for (let step = 0; cursor.isValid || cursor.isPaused; step++) {
      if (step === stepCount || scan.task.isWaiting) return;
      if (cursor.isPaused) cursor.resume();
      else {
        rows.push([cursor.key, cursor.version]);
        cursor.next();
      }
    }
    cursor.close();
    this.#scans.delete(scan);
    const isStable = ([key]: Row) => !lateKeys.has(key);
    deepEqual(rows.filter(isStable), expected.filter(isStable));
  }
}

Deno.test(
  "scans that skip dead ranges agree with point reads under random operations",
  withShare({ few: 4, sweep: 20 }, async (share) => {
    using _ = { [Symbol.dispose]: () => void delete simulation.takesRareWay };
    for (const seed of share.of(numbersTo(1_000))) {
      const random = new SeededRandom(seed);
      simulation.takesRareWay = (point) => point === "dead_range_short" && random.below(4) > 0;
      await using engine = await openChurnEngine(
        { memtableSizeBytesMax: seed % 2 === 0 ? 4_096 : 65_536, vacuumIoBytesPerSecond: 0 },
        { blockCache: new BlockCache([0, 2_048, 65_536][seed % 3], seed % 5 < 2 ? 0 : Infinity) },
      );
      engine.readPolicy.mode = "async";
      await new Workload(engine, random).run();
    }
  }),
);
