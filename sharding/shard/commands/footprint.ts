/**
 * Footprints: the keys that a command reads and writes.
 *
 * Each kind of command states its own (`commands/`). Whatever depends on the keys of a command goes
 * by its footprint, and never by its kind.
 *
 * @module
 */
import {
  type Clock,
  finishSteps,
  runSteps,
  StepMeter,
  type Steps,
} from "../../../storage/env/mod.ts";
import {
  type Catalog,
  claimSpace,
  emptyCatalog,
  EntryKind,
  linkSpaces,
  versionMax,
} from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import { isIndexed } from "../indexes/maintenance.ts";
import { type KeyRange, treeKeyOf, treeRange, userKeyOf } from "../model/key_codec.ts";
import { refusalOfKeys, staysWithoutRecord } from "../conflicts/change.ts";
import { readRecord, type RecordReading } from "../conflicts/record.ts";
import { linksOf, mayHaveRecord } from "../conflicts/settings.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { type RequestIdentity, requestTreeKey } from "../model/request_memory.ts";
import { valueBodyStart } from "../model/value.ts";

/** Keys that a command reads and writes. */
export interface Footprint {
  /** Keys whose newest values decide the outcome or belong to the answer. */
  readonly reads: readonly string[];
  /** Keys that the command names to be set or deleted. */
  readonly writes: readonly string[];
  /** Set if they only get values that are no sums and do not expire. */
  readonly isPlain?: boolean;
  /** Range of keys that are read, and removed unless there are more than `keyCountMax`. */
  readonly range?: KeyRange & { readonly keyCountMax: number };
  /** Set if the command changes the catalog for the range: it goes to all shards, and reads no key. */
  readonly isDeclaration?: true;
  /** Names of claims that are read (`indexes/claims.ts`). A part has them among its `writes` too. */
  readonly claims?: readonly string[];
  /** Names of states of links that are read and written. Set for each command `link`. */
  readonly states?: readonly string[];
  /** Old value that is read: the one that `key` had at `version`. */
  readonly past?: { readonly key: string; readonly version: number };
}

/** Keys that one step of a probe reads, each with a value of any size; and deleted keys that it skips. */
const probedPerStep = 8;
const skippedPerStep = 256;

/** Keys of a footprint that has none. */
export const noKeys: readonly string[] = [];

/** Tells whether a command is about keys. */
export function hasKeys({ reads, writes, range }: Footprint): boolean {
  return range !== undefined || reads.length + writes.length > 0;
}

/**
 * Returns the key that decides where a command belongs: the first that it writes, else the first that
 * it reads. Empty if it names no single key.
 */
export function firstKey({ reads, writes }: Footprint): string {
  return writes[0] ?? reads[0] ?? "";
}

/**
 * Reads everything that applying the command will read.
 *
 * A disk that fails while an entry is applied ends the process, and the entry meets the same damage
 * after every restart. Met here, in front of the log, the damage fails this one request only. The same holds for a
 * value that a later version has written.
 *
 * @throws {StorageError} `corruption`, `io`. @throws {UnknownFormatError}
 * @throws {ShardError} `version_to_come` if the past value is one of the future.
 */
export function probe(
  footprint: Footprint,
  options: {
    readonly request: RequestIdentity | undefined;
    readonly store: ReadStore;
    /** Newest version: nothing will commit at or below it any more. */
    readonly version: number;
    /** A key under an index is read before it is written. */
    readonly catalog?: Catalog;
  },
): void {
  const { request, store, version, catalog = emptyCatalog } = options;
  const { range, past, isDeclaration } = footprint;
  const reads = catalog.indexes.length === 0
    ? footprint.reads
    : [...footprint.reads, ...footprint.writes.filter((key) => isIndexed(catalog, treeKeyOf(key)))];
  if (request !== undefined) store.get(requestTreeKey(firstKey(footprint), request), version);
  for (const key of reads) {
    const found = store.get(treeKeyOf(key), version);
    if (found !== undefined) valueBodyStart(found.bytes, 0, found.bytes.length);
  }
  for (const name of footprint.claims ?? noKeys) store.get(claimSpace + name, version);
  const writes = range === undefined || isDeclaration
    ? footprint.writes
    : [...footprint.writes, ...finishSteps(liveKeysOf(range, options)).map(userKeyOf)];
  const links = linksOf(catalog);
  if (links !== undefined) probeRecords(writes, footprint, { store, links, version });
  if (past !== undefined) probePast(past, store, version);
}

/** The replica that a command is probed on, and the command's request. */
interface ProbeTarget {
  readonly replica: {
    readonly store: ReadStore;
    readonly newestVersion: number;
    readonly catalog: Catalog;
  };
  readonly request: RequestIdentity | undefined;
  readonly clock: Pick<Clock, "monotonicMs" | "yield">;
}

/** As `probe`, in time slices. Returns a promise only if it has to pause, which it never does for a single key. */
export function probeInSlices(footprint: Footprint, target: ProbeTarget): void | Promise<void> {
  const { reads, writes, range, isDeclaration } = footprint;
  const isLarge = reads.length + writes.length > probedPerStep ||
    (range !== undefined && !isDeclaration);
  return isLarge
    ? runSteps(probeInSteps(footprint, target), target.clock)
    : probeNow(footprint, target);
}

function probeNow(footprint: Footprint, { replica, request }: ProbeTarget): void {
  const { store, newestVersion: version, catalog } = replica;
  probe(footprint, { request, store, version, catalog });
}

function* probeInSteps(footprint: Footprint, target: ProbeTarget): Steps {
  const { reads, writes, range, claims = noKeys, states, past, isPlain } = footprint;
  probeNow({ reads: reads.slice(0, 1), writes: writes.slice(0, 1), states, past, isPlain }, target);
  const { store, newestVersion: version, catalog } = target.replica;
  const found = range === undefined ? noKeys : yield* liveKeysOf(range, { store, version });
  const written = linksOf(catalog) !== undefined
    ? [...writes, ...found.map(userKeyOf)]
    : catalog.indexes.length > 0
    ? writes
    : noKeys;
  const rest = { ...target, request: undefined };
  for (
    let at = 0;
    at < Math.max(reads.length, written.length, claims.length);
    at += probedPerStep
  ) {
    const some = (keys: readonly string[]) => keys.slice(at, at + probedPerStep);
    yield;
    probeNow({ reads: some(reads), writes: some(written), claims: some(claims), isPlain }, rest);
  }
}

function probeRecords(
  writes: readonly string[],
  { states, isPlain = false }: Footprint,
  reading: RecordReading,
): void {
  const { store, links, version } = reading;
  for (const name of states ?? noKeys) store.get(linkSpaces.state + name, version);
  for (const key of writes) {
    if (isPlain ? !staysWithoutRecord(key, true, reading) : mayHaveRecord(links, key)) {
      readRecord(key, reading);
    }
  }
  refusalOfKeys(writes, reading);
}

/** Returns the tree keys of a range that have a value, and one more than `keyCountMax` at most. */
export function* liveKeysOf(
  range: Required<Footprint>["range"],
  { store, version }: { readonly store: ReadStore; readonly version: number },
): Steps<string[]> {
  const { start, end } = treeRange(range);
  const treeKeys: string[] = [];
  if (start >= end) return treeKeys;
  const meter = new StepMeter();
  const cursor = store.cursor({ start, end, version, pauseAfterCount: skippedPerStep });
  try {
    while ((cursor.isValid || cursor.isPaused) && treeKeys.length <= range.keyCountMax) {
      if (cursor.isPaused) {
        yield;
        cursor.resume();
      } else {
        treeKeys.push(cursor.key);
        if (meter.isDue(cursor.valueEnd - cursor.valueStart)) yield;
        cursor.next();
      }
    }
  } finally {
    cursor.close();
  }
  return treeKeys;
}

function probePast(
  past: Required<Footprint>["past"],
  store: ReadStore,
  newestVersion: number,
): void {
  if (past.version > newestVersion) {
    throw new ShardError(
      "version_to_come",
      `Cannot revert to version ${past.version}: the newest is ${newestVersion}`,
    );
  }
  // Applying stops at that version too.
  for (const entry of store.versions(treeKeyOf(past.key), versionMax)) {
    if (entry.version > past.version) continue;
    const { kind, source, valueStart, valueEnd } = entry;
    if (kind === EntryKind.value) valueBodyStart(source, valueStart, valueEnd);
    break;
  }
}
