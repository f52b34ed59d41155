/**
 * Makes the event of a change. All watches of the key share one event. It counts the queues that hold
 * it, so that its bytes count once.
 *
 * @module
 */
import { invariant } from "../../../storage/env/mod.ts";
import { type Drop, EntryKind, linkSpaces, userTreeKey } from "../../../storage/mod.ts";
import { type Change, ChangeKind } from "../model/change_record.ts";
import type { KeyRange, StoredValue, WatchEvent, WatchRequest } from "../api/database.ts";
import { hasExpired } from "../model/expiry_index.ts";
import { commonRange, prefixRange } from "../model/key_codec.ts";
import { decodeMarker } from "../conflicts/record.ts";
import type { VersionedChange } from "../model/peeking_commits.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { decodeTombstone, decodeValue, valueWriter, writerNames } from "../model/value.ts";
import type { CommitBudget } from "./commit_budget.ts";

/** Memory of an event beside its key and values, roughly. */
const eventSizeBytes = 128;

/** One small command can replace or delete values of any total size. Beyond this, events leave them on disk. */
const previousSizeBytesMax = 4 * 1_048_576;
/** Memory of a previous value beside its bytes, roughly. */
const valueOverheadBytes = 256;

const deferred = { isPreviousDeferred: true } as const;

const kinds = {
  [ChangeKind.delete]: "delete",
  [ChangeKind.set]: "set",
  [ChangeKind.expire]: "expire",
  [ChangeKind.drop]: "drop",
  [ChangeKind.link]: "conflict",
} as const;

/** A {@linkcode WatchEvent} that may be in many queues. */
export interface SharedEvent extends WatchEvent {
  /** Its memory, roughly. */
  readonly sizeBytes: number;
  /** Queues that hold it. */
  queuedCount: number;
}

/** The source of a change's values. */
export interface EventSource {
  readonly store: Pick<ReadStore, "get" | "entry">;
  /** The version of the commit. It must be readable, and for `withPrevious` also the one before. */
  readonly version: number;
  /** The new value, if it is at hand. Otherwise it is read from the tree. */
  readonly envelope?: Uint8Array;
  /** Those of the tree, if the change may be an expiry: a value that was dropped does not expire. */
  readonly drops?: readonly Drop[];
  /** Without one, no previous value is deferred. */
  readonly budget?: CommitBudget;
}

/** The events of one change, one with the previous value and one without. Made on demand. */
export class ChangeEvents {
  readonly #change: Change;
  readonly #source: EventSource;
  #isTrue: boolean | undefined;
  #plain: SharedEvent | undefined;
  #full: SharedEvent | undefined;

  constructor(change: Change, source: EventSource) {
    this.#change = change;
    this.#source = source;
  }

  /**
   * Returns the event for a watch; undefined if the value of a key that may have expired was replaced
   * or dropped before, and for a marker that has no new conflict or is not wanted.
   *
   * @throws {StorageError} `corruption`, `io`.
   */
  of(
    { withPrevious, withConflicts, within }: Pick<
      WatchRequest,
      "withPrevious" | "withConflicts" | "within"
    >,
  ): SharedEvent | undefined {
    if (within && !isWithin(within, this.#change.key, kinds[this.#change.kind])) return undefined;
    if (this.#change.kind === ChangeKind.link && withConflicts !== true) return undefined;
    if (!this.#hasHappened()) return undefined;
    return withPrevious
      ? this.#full ??= readEvent(this.#change, this.#source, withPrevious)
      : this.#plain ??= readEvent(this.#change, this.#source, withPrevious);
  }

  #hasHappened(): boolean {
    const { key, kind } = this.#change;
    const { store, version, drops } = this.#source;
    if (kind === ChangeKind.link) return this.#isTrue ??= hasNewConflict(key, this.#source);
    return this.#isTrue ??= kind !== ChangeKind.expire || hasExpired(store, key, version, drops);
  }
}

/** Reads the blocks that the event of a change needs. Unlike the event, it tolerates missing versions. */
export function prefetchEvent(
  { change: { key, kind }, version }: VersionedChange,
  { store, withPrevious }: Pick<EventSource, "store"> & Pick<WatchRequest, "withPrevious">,
): void {
  if (kind === ChangeKind.drop || kind === ChangeKind.link) return;
  if (kind !== ChangeKind.delete) store.entry(userTreeKey(key), version);
  if (withPrevious) store.entry(userTreeKey(key), version - 1);
}

/** Tells whether an event is about a key of some ranges. */
export function isWithin(
  ranges: readonly KeyRange[],
  key: string,
  kind: WatchEvent["kind"],
): boolean {
  return kind === "drop"
    ? ranges.some((range) => commonRange(range, prefixRange(key)) !== undefined)
    : ranges.some(({ start = "", end }) => start <= key && (end === undefined || key < end));
}

/** Copies the values: an event may wait long, and a view would keep whole buffers of the tree alive. */
function readEvent(change: Change, source: EventSource, withPrevious: boolean): SharedEvent {
  const { key, kind } = change;
  const { version, budget } = source;
  const treeKey = userTreeKey(key);
  let value: StoredValue | undefined;
  let sizeBytes = eventSizeBytes + key.length;
  let writer = "";
  if (kind === ChangeKind.set) {
    const envelope = source.envelope?.slice() ?? storedValue(treeKey, source);
    value = decodeValue(envelope, version);
    writer = valueWriter(envelope, 0, envelope.length);
    sizeBytes += value.bytes.length;
  } else if (kind === ChangeKind.delete && change.isLinked === true) {
    const entry = source.store.entry(treeKey, version);
    if (entry) ({ writer } = decodeTombstone(entry.source, entry.valueStart, entry.valueEnd));
  }
  const cluster = writer.includes("\n") ? writerNames(writer).cluster : undefined;
  let previous: StoredValue | undefined;
  const isDeferred = withPrevious && (budget?.previousBytes ?? 0) >= previousSizeBytesMax &&
    isPreviousReadable(change, source);
  if (withPrevious && !isDeferred && kind !== ChangeKind.drop && kind !== ChangeKind.link) {
    previous = previousValue(treeKey, kind, source);
    sizeBytes += previous?.bytes.length ?? 0;
    if (budget && previous) budget.previousBytes += valueOverheadBytes + previous.bytes.length;
  }
  return {
    kind: kinds[kind],
    key,
    version,
    value,
    previous,
    sizeBytes,
    queuedCount: 0,
    shown: undefined,
    ...cluster !== undefined && { cluster },
    ...isDeferred && deferred,
  };
}

/** Tells whether a read just before a change returns the previous value of its event. */
function isPreviousReadable({ key, kind }: Change, { store, version }: EventSource): boolean {
  if (kind !== ChangeKind.expire) return kind === ChangeKind.set || kind === ChangeKind.delete;
  // Older programs reported an expiry later, with a tombstone.
  return store.entry(userTreeKey(key), version)?.kind === EntryKind.value;
}

function hasNewConflict(key: string, { store, version }: EventSource): boolean {
  const marker = store.get(linkSpaces.marker + key, version);
  return marker !== undefined && decodeMarker(marker.bytes).hasNew;
}

/** Returns a copy of the value that a change has written. */
function storedValue(treeKey: string, { store, version }: EventSource): Uint8Array {
  const entry = store.entry(treeKey, version);
  // A Raft snapshot replaces the tree before it ends the holds. Unlike `entry`, `get` then throws `version_vacuumed`.
  if (entry?.version !== version) store.get(treeKey, version);
  invariant(
    entry !== undefined && entry.version === version && entry.kind === EntryKind.value,
    () => `A change record names a value at ${version} that is not there`,
  );
  return entry.source.slice(entry.valueStart, entry.valueEnd);
}

/** Returns the value before a change. For an expired key that is the value that reads no longer see. */
function previousValue(
  treeKey: string,
  kind: ChangeKind,
  { store, version }: EventSource,
): StoredValue | undefined {
  if (kind !== ChangeKind.expire) {
    const found = store.get(treeKey, version - 1);
    return found && decodeValue(found.bytes.slice(), found.version);
  }
  const entry = store.entry(treeKey, version - 1);
  if (entry === undefined || entry.kind !== EntryKind.value) return undefined;
  return decodeValue(entry.source.slice(entry.valueStart, entry.valueEnd), entry.version);
}
