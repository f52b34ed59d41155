/**
 * Footprints: the keys that a command reads and writes.
 *
 * Each kind of command states its own (`commands/`). Whatever depends on the keys of a command goes
 * by its footprint, and never by its kind.
 *
 * @module
 */
import { type Clock, finishSteps, StepMeter, type Steps } from "../../../storage/env/mod.ts";
import {
  type Catalog,
  claimSpace,
  emptyCatalog,
  linkSpaces,
  type LoadSteps,
  type ReadPolicy,
  ReadTask,
  runLoadSteps,
  StorageError,
} from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import { probeIndexed } from "../indexes/collapse.ts";
import { isIndexed } from "../indexes/maintenance.ts";
import { type KeyRange, treeKeyOf, treeRange, userKeyOf } from "../model/key_codec.ts";
import { refusalOfKeys, staysWithoutRecord } from "../conflicts/change.ts";
import { readRecord, type RecordReading } from "../conflicts/record.ts";
import { linksOf, mayHaveRecord } from "../conflicts/settings.ts";
import type { ReadStore, StoreRange } from "../model/replica_store.ts";
import { batchRecordKeyOf } from "../model/batch_record.ts";
import {
  type RequestIdentity,
  requestOfOperation,
  requestTreeKey,
} from "../model/request_memory.ts";
import { valueBodyStart } from "../model/value.ts";
import { changesOf } from "../model/change_record.ts";
import type { RangeCheck } from "./range_check.ts";
import { entriesOf } from "../model/cursor_entries.ts";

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
  /** Ranges that nobody may write until the commit. Set if the command has range checks, without those that failed. */
  readonly checkedRanges?: readonly RangeCheck[];
  /** Set if the command changes the catalog for the range: it goes to all shards, and reads no key. */
  readonly isDeclaration?: true;
  /** Names of claims that are read (`indexes/claims.ts`). A part has them among its `writes` too. */
  readonly claims?: readonly string[];
  /** Names of states of links that are read and written. Set for each command `link`. */
  readonly states?: readonly string[];
  /** Tree keys of leases and their members that are read. */
  readonly entries?: readonly string[];
  /** Old value that is read: the one that `key` had at `version`. */
  readonly past?: { readonly key: string; readonly version: number };
  /** Set for a batch command: its operations, with their positions in the request. */
  readonly operations?: readonly { readonly index: number; readonly touched: Footprint }[];
  /** The size of the stored values that the last probe found, if they are large. Only a hint: they may change. */
  storedBytes?: number;
}

/** Smaller values are bounded by the number of reads in an entry. */
const notedBytesMin = 4_096;

/** Keys that a probe reads without a pause, each with a value of any size. */
const smallKeyCountMax = 8;

/** Deleted keys that a cursor skips in one step. */
export const skippedPerStep = 256;

/** Keys of a footprint that has none. */
export const noKeys: readonly string[] = [];

/** Tells whether a command is about keys. */
export function hasKeys({ reads, writes, range, checkedRanges }: Footprint): boolean {
  return range !== undefined || checkedRanges !== undefined || reads.length + writes.length > 0;
}

/**
 * Returns the key that decides where a command belongs: the first that it writes, else the first that
 * it reads. Empty if it names no single key.
 */
export function firstKey({ reads, writes }: Footprint): string {
  return writes[0] ?? reads[0] ?? "";
}

/** Returns the tree keys under which a command looks for idempotency records. */
export function requestKeysOf(
  footprint: Footprint,
  request: RequestIdentity | undefined,
): readonly string[] {
  if (request === undefined) return noKeys;
  const treeKeys =
    footprint.operations?.map(({ index, touched }) =>
      requestTreeKey(firstKey(touched), requestOfOperation(request, index))
    ) ?? [requestTreeKey(firstKey(footprint), request)];
  treeKeys.push(batchRecordKeyOf(treeKeys[0]));
  return treeKeys;
}

/**
 * Reads everything that applying the command will read.
 *
 * A disk that fails while an entry is applied ends the process, and the entry meets the same damage
 * after every restart. Met here, in front of the log, the damage fails this one request only. The same holds for a
 * value that a later version has written.
 *
 * @returns The size of the values of `reads` and `past`.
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
): number {
  const { request, store, version, catalog = emptyCatalog } = options;
  let sizeBytes = 0;
  const { reads, range, past, isDeclaration } = footprint;
  for (const treeKey of requestKeysOf(footprint, request)) store.get(treeKey, version);
  for (const key of reads) {
    const found = store.get(treeKeyOf(key), version);
    if (found !== undefined) valueBodyStart(found.bytes, 0, found.bytes.length);
    sizeBytes += found?.bytes.length ?? 0;
  }
  for (const name of footprint.claims ?? noKeys) store.get(claimSpace + name, version);
  for (const entry of footprint.entries ?? noKeys) store.get(entry, version);
  const writes = range === undefined || isDeclaration
    ? footprint.writes
    : [...footprint.writes, ...finishSteps(liveKeysOf(range, options)).map(userKeyOf)];
  for (const key of catalog.indexes.length === 0 ? noKeys : writes) {
    if (isIndexed(catalog, treeKeyOf(key))) probeIndexed(store, catalog.indexes, { key, version });
  }
  const links = linksOf(catalog);
  if (links !== undefined) probeRecords(writes, footprint, { store, links, version });
  return past === undefined ? sizeBytes : sizeBytes + probePast(past, store, version);
}

/** A replica, as a command reads ahead in it. */
export interface ProbedReplica {
  readonly store: ReadStore;
  readonly newestVersion: number;
  readonly catalog: Catalog;
  /** Absent if the tree has no disk. */
  readonly readPolicy?: Pick<ReadPolicy, "isSlow" | "prefetchBytesMax">;
}

/** The replica that a command is probed on, and the command's request. */
interface ProbeTarget {
  readonly replica: ProbedReplica;
  readonly request: RequestIdentity | undefined;
  readonly clock: Pick<Clock, "monotonicMs" | "yield">;
  /** Receives `storedBytes`; by default the footprint that is probed. */
  readonly noted?: Footprint;
  /** The probe stops with an {@linkcode OverBudgetError} once the values that it has found are larger. */
  readonly budgetBytes?: number;
}

/** The values of a command exceed the budget of its probe. The command has not been proposed. */
export class OverBudgetError extends Error {}

/**
 * As `probe`, without holding up the thread. Returns a promise only if it has to pause or to wait for the disk,
 * which it never does for a single cached key. Sets `storedBytes`.
 */
export function probeInSlices(footprint: Footprint, target: ProbeTarget): void | Promise<void> {
  const { reads, writes, range, isDeclaration, past } = footprint;
  const { replica, request, clock } = target;
  const isBlind = reads.length === 0 && request === undefined && past === undefined &&
    !readsBeforeWriting(replica.catalog);
  const isLarge =
    reads.length + writes.length + (footprint.entries?.length ?? 0) > smallKeyCountMax ||
    (range !== undefined && !isDeclaration) || footprint.checkedRanges !== undefined;
  if (isBlind && !isLarge && footprint.claims === undefined) return;
  return isLarge || (!isBlind && replica.readPolicy?.isSlow === true)
    ? runLoadSteps(probeInSteps(footprint, target), clock)
    : noteStored(
      target.noted ?? footprint,
      withinBudget(probeNow(footprint, replica, request), target),
    );
}

/** Probes each key of a footprint separately, so that their blocks load in parallel. Leaves out `past`. */
export function* probeKeys(
  {
    reads,
    writes,
    range,
    isDeclaration,
    claims = noKeys,
    entries = noKeys,
    states,
    isPlain,
    checkedRanges,
  }: Footprint,
  { replica, task, onValue }: {
    readonly replica: ProbedReplica;
    readonly task: ReadTask;
    onValue?(sizeBytes: number): void;
  },
): LoadSteps {
  const { store, newestVersion: version, catalog } = replica;
  const add = (part: Footprint) =>
    task.enqueue(() => {
      const sizeBytes = probeNow(part, replica);
      onValue?.(sizeBytes);
    });
  const found = range === undefined || isDeclaration
    ? noKeys
    : yield* task.scan(liveKeysOf(range, { store, version, task }));
  if (checkedRanges?.[0] !== undefined) {
    yield* task.scan(seekChanges(store, { after: checkedRanges[0].since, through: version }, task));
  }
  for (const key of reads) yield* add({ reads: [key], writes: noKeys });
  for (const name of claims) yield* add({ reads: noKeys, writes: noKeys, claims: [name] });
  for (const entry of entries) yield* add({ reads: noKeys, writes: noKeys, entries: [entry] });
  if (states !== undefined) yield* add({ reads: noKeys, writes: noKeys, states });
  if (!readsBeforeWriting(catalog)) return;
  for (const key of [...writes, ...found.map(userKeyOf)]) {
    yield* add({ reads: noKeys, writes: [key], isPlain });
  }
}

/** Only the seek reads old tables: the records that follow were just written. */
function* seekChanges(...given: Parameters<typeof changesOf>): Steps {
  for (const commit of changesOf(...given)) {
    if (commit !== undefined) return;
    yield;
  }
}

function readsBeforeWriting(catalog: Catalog): boolean {
  return catalog.indexes.length > 0 || linksOf(catalog) !== undefined;
}

function probeNow(footprint: Footprint, replica: ProbedReplica, request?: RequestIdentity): number {
  const { store, newestVersion: version, catalog } = replica;
  return probe(footprint, { request, store, version, catalog });
}

function noteStored(footprint: Footprint, sizeBytes: number): void {
  if (sizeBytes >= notedBytesMin) footprint.storedBytes = sizeBytes;
}

function withinBudget(sizeBytes: number, { budgetBytes = Infinity }: ProbeTarget): number {
  if (sizeBytes > budgetBytes) throw new OverBudgetError();
  return sizeBytes;
}

function* probeInSteps(footprint: Footprint, target: ProbeTarget): LoadSteps {
  const { replica, request, noted = footprint } = target;
  using task = new ReadTask();
  const { store } = replica;
  const { past } = footprint;
  let storedBytes = 0;
  const onValue = (sizeBytes: number): void => void withinBudget(storedBytes += sizeBytes, target);
  for (const treeKey of requestKeysOf(footprint, request)) {
    yield* task.enqueue(() => store.get(treeKey, replica.newestVersion));
  }
  if (past !== undefined) {
    yield* task.enqueue(() => onValue(probePast(past, store, replica.newestVersion)));
  }
  yield* probeKeys(footprint, { replica, task, onValue });
  yield* task.flush();
  noteStored(noted, storedBytes);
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
export function liveKeysOf(
  range: Required<Footprint>["range"],
  { store, version, task }: { store: ReadStore; version: number; task?: ReadTask },
): Steps<string[]> {
  return liveTreeKeys(store, { ...treeRange(range), version, task }, range);
}

/** Returns the keys of a range of the tree that have a value: one more than the limits allow, at most. */
export function* liveTreeKeys(
  store: ReadStore,
  range: StoreRange,
  { keyCountMax, sizeBytesMax = Infinity }: { keyCountMax: number; sizeBytesMax?: number },
): Steps<string[]> {
  const treeKeys: string[] = [];
  const meter = new StepMeter();
  let sizeBytes = 0;
  for (const entry of entriesOf(store, { ...range, pauseAfterCount: skippedPerStep })) {
    if (entry && (treeKeys.push(entry.key) > keyCountMax || sizeBytes >= sizeBytesMax)) break;
    const valueBytes = entry ? entry.valueEnd - entry.valueStart : 0;
    sizeBytes += valueBytes;
    if (entry === undefined || meter.isDue(valueBytes)) yield;
  }
  return treeKeys;
}

function probePast(
  past: Required<Footprint>["past"],
  store: ReadStore,
  newestVersion: number,
): number {
  if (past.version > newestVersion) {
    throw new ShardError(
      "version_to_come",
      `Cannot revert to version ${past.version}: the newest is ${newestVersion}`,
    );
  }
  try {
    const bytes = store.get(treeKeyOf(past.key), past.version)?.bytes;
    if (bytes !== undefined) valueBodyStart(bytes, 0, bytes.length);
    return bytes?.length ?? 0;
  } catch (error) {
    // Applying reports that as a result.
    if (!(error instanceof StorageError && error.code === "version_vacuumed")) throw error;
    return 0;
  }
}
