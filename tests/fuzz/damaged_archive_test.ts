import { deepEqual, equal, ok } from "node:assert/strict";
import { type Clock, SeededRandom, SystemClock } from "../../storage/env/mod.ts";
import {
  type ObjectStore,
  openScratch,
  type SegmentWrite,
  type StoredObject,
  takeIncrementalBackup,
  verifyArchive,
} from "../../storage/mod.ts";
import { parseSegmentName, segmentsIn } from "../../storage/archive/segment.ts";
import { folder, HandArchive, write } from "../server/backup/hand_archive.ts";
import { restoredState } from "../support/restored_state.ts";
import { withShare } from "../support/share.ts";
import { MemoryDisk } from "../support/storage/memory_disk.ts";
import "../support/invariants.ts";

const clock: Clock = new SystemClock();
const start = Date.UTC(2026, 10, 1) * 1_000;
const commitCount = 60;

/** Objects in memory, which a test changes behind the back of the archive. */
class ObjectMap implements ObjectStore {
  readonly objects: Map<string, Uint8Array>;

  constructor(objects: Iterable<readonly [string, Uint8Array]> = []) {
    this.objects = new Map(objects);
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    this.objects.set(name, bytes.slice());
    return Promise.resolve();
  }

  get(name: string): Promise<Uint8Array | undefined> {
    return Promise.resolve(this.objects.get(name)?.slice());
  }

  list(prefix: string): Promise<readonly StoredObject[]> {
    const found = [...this.objects].filter(([name]) => name.startsWith(prefix))
      .map(([name, { length: sizeBytes }]) => ({ name, sizeBytes }));
    return Promise.resolve(found.sort((left, right) => left.name < right.name ? -1 : 1));
  }

  delete(name: string): Promise<void> {
    this.objects.delete(name);
    return Promise.resolve();
  }
}

/** An archive, and all that was written. */
interface Made {
  readonly objects: ReadonlyMap<string, Uint8Array>;
  readonly writes: readonly SegmentWrite[];
  readonly end: number;
}

/** Makes an archive with backups of all kinds, and a log that leads to all moments. */
async function makeArchive(seed: number): Promise<Made> {
  const random = new SeededRandom(seed);
  const writes: SegmentWrite[] = [];
  const versions: number[] = [];
  for (let version = start + seed, at = 0; at < commitCount; at++) {
    version += 1 + random.below(3_000_000);
    versions.push(version);
    for (const key of new Set([random.below(12), random.below(12)])) {
      const text = random.below(4) === 0 ? undefined : `${seed}.${at}`;
      writes.push(write(`k${key}`, version, text));
    }
  }
  const archive = new HandArchive();
  const { store } = archive;
  const scratch = openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
  const newer = (kind: "incremental" | "differential", job: string, position: number) =>
    takeIncrementalBackup({ kind, job, store, folder, scratch, clock, position });
  await archive.full(writes, versions[9]);
  for (let at = 9; at < commitCount - 1; at += 5) {
    const to = versions[at + 5];
    await archive.log(writes, versions[at], to);
    if (at === 19) await newer("incremental", "aa1", to);
    if (at === 29) await newer("incremental", "aa2", to);
    if (at === 39) await newer("differential", "aa3", to);
  }
  const objects = new Map<string, Uint8Array>();
  const copy = new ObjectMap();
  for (const { name } of await store.list("")) {
    await copy.put(name, await store.get(name) ?? new Uint8Array());
  }
  // Every backup gets its mark.
  const report = await verifyArchive({ store: copy, clock, scratch });
  deepEqual(report.problems, []);
  for (const [name, bytes] of copy.objects) objects.set(name, bytes);
  return { objects, writes, end: versions[commitCount - 1] };
}

/** A damage of an object. */
interface Damage {
  readonly what: string;
  readonly name: string;
  /** The new bytes of objects; undefined for one that is gone. */
  readonly changes: readonly (readonly [name: string, bytes: Uint8Array | undefined])[];
}

/** Places of an object at which it is cut or changed: every part of its format has some. */
function placesIn(length: number): number[] {
  const parts = Array.from({ length: 8 }, (_, part) => Math.floor(length * part / 8));
  return [...new Set([...parts, 1, length - 1, length - 5, length - 20])]
    .filter((place) => place >= 0 && place < length);
}

/** Returns the role of an object: its name without versions and jobs. */
function roleOf(name: string): string {
  const { segment, part } = parseSegmentName(name) ?? {};
  return segment?.job === undefined ? "log" : part?.endsWith(".sst") === true ? "table" : `${part}`;
}

/** Returns everything that may happen to the objects of an archive. */
function damagesOf({ objects }: Made, other: Made): Damage[] {
  const damages: Damage[] = [];
  const all = [...objects].filter(([, { length }]) => length > 0);
  for (const [name, bytes] of all) {
    const add = (what: string, changed: Uint8Array | undefined) =>
      damages.push({ what, name, changes: [[name, changed]] });
    add("deleted", undefined);
    for (const place of placesIn(bytes.length)) {
      // The end of a manifest's line says nothing.
      const isBlank = place === bytes.length - 1 && roleOf(name) === "manifest.json";
      if (!isBlank) add(`cut at ${place}`, bytes.slice(0, place));
      const flipped = bytes.slice();
      flipped[place] ^= 1 << place % 8;
      add(`flipped at ${place}`, flipped);
    }
    const longer = new Uint8Array(bytes.length + 7);
    longer.set(bytes);
    add("longer", longer);
    const others = all.filter(([one]) => one !== name && roleOf(one) === roleOf(name));
    for (const [second, secondBytes] of others) {
      add(`a copy of ${second}`, secondBytes);
      if (name > second) continue;
      const changes = [[name, secondBytes], [second, bytes]] as const;
      damages.push({ what: `swapped with ${second}`, name, changes });
    }
    const [foreign] = [...other.objects].filter(([one]) => roleOf(one) === roleOf(name));
    add("one of another cluster", foreign[1]);
  }
  // All that is newer than a moment is gone, as if the store had been set back.
  for (const { segment } of all.map(([name]) => ({ segment: parseSegmentName(name)?.segment }))) {
    const isNewer = (name: string) =>
      (parseSegmentName(name)?.segment.to ?? 0) > (segment?.to ?? 0);
    const gone = all.map(([name]) => name).filter(isNewer);
    if (gone.length === 0) continue;
    const changes = gone.map((name) => [name, undefined] as const);
    damages.push({ what: `set back to ${segment?.to}`, name: "", changes });
  }
  return damages;
}

function truthAt(writes: readonly SegmentWrite[], to: number): Map<string, number> {
  const newest = new Map<string, SegmentWrite>();
  for (const one of writes) if (one.version <= to) newest.set(one.key.slice(1), one);
  const living = [...newest].filter(([, { kind }]) => kind === 1);
  return new Map(living.map(([key, { version }]) => [key, version]));
}

Deno.test(
  "a damaged archive is named by verify, and never restored wrongly",
  withShare({ few: 20, sweep: 150 }, async (share) => {
    const archive = await makeArchive(1);
    const { writes, end } = archive;
    const cases = damagesOf(archive, await makeArchive(2));
    ok(cases.length >= 500, `There are ${cases.length} cases`);
    const versions = [...new Set(writes.map(({ version }) => version))];
    for (const { what, name, changes } of share.of(cases)) {
      const about = `${name} ${what}`;
      const store = new ObjectMap(archive.objects);
      for (const [changed, bytes] of changes) {
        if (bytes === undefined) store.objects.delete(changed);
        else store.objects.set(changed, bytes);
      }
      const scratch = openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
      const report = await verifyArchive({ store: new ObjectMap(store.objects), clock, scratch });
      const { lastGood = 0 } = report;
      let reached = 0;
      for (const to of new Set([...versions.filter((_, at) => at % 7 === 2), lastGood, end])) {
        const state = await restoredState({ store, folder, clock }, to);
        if (state.reached < to) continue;
        reached = Math.max(reached, to);
        const found = new Map([...state.values].map(([key, { version }]) => [key, version]));
        const sorted = (map: ReadonlyMap<string, number>) => [...map].sort();
        deepEqual(sorted(found), sorted(truthAt(writes, to)), `${about}, at ${to}`);
      }
      equal(reached, lastGood, about);
      if (name === "") {
        // It ends earlier, and says so.
        const newest = Math.max(...segmentsIn(store.objects.keys()).map(({ to }) => to));
        equal(lastGood, newest, about);
        continue;
      }
      const { segment } = parseSegmentName(name) ?? {};
      const isNamed = report.problems.some((problem) => problem.name === name) ||
        report.gaps.some(({ from, to }) =>
          segment !== undefined && from < segment.to && segment.from < to
        );
      const isLast = segment?.to === end && what === "deleted";
      ok(isNamed || isLast, `${about} is not named: ${JSON.stringify(report)}`);
    }
  }),
);
