/**
 * The history of one key: its versions that are still kept, newest first.
 *
 * Versions below the key's horizon may be there on one replica and gone on another. So the history
 * shows all versions above the horizon and the newest at or below it. If a rule keeps a number of
 * versions, it shows that many. A deletion at or below the horizon is shown only above such a version: VACUUM may
 * have dropped any other.
 *
 * The tree has no entry for an expiry: it is told from the value, which names the version. A drop is told from the
 * catalog. Once the horizon has passed it, nothing before it is shown: no rule keeps that.
 *
 * @module
 */
import { type Clock, Slices } from "../../../storage/env/mod.ts";
import {
  dropsOf,
  dropsOver,
  EntryKind,
  hiddenThrough,
  horizonOf,
  type Horizons,
  ReadTask,
  ruleOf,
} from "../../../storage/mod.ts";
import type { HistoryOptions, KeyHistory, KeyVersion, StoredValue } from "../api/database.ts";
import { retainedAttribution } from "../conflicts/causes.ts";
import { linksOf } from "../conflicts/settings.ts";
import { checkDeadline } from "../model/failures.ts";
import { userKeyOf } from "../model/key_codec.ts";
import type { ReadStore, StoreEntry } from "../model/replica_store.ts";
import {
  decodeTombstone,
  decodeValue,
  encodeTombstone,
  TombstoneCause,
  valueExpiry,
  valueWriter,
} from "../model/value.ts";
import { waitForDisk } from "./cold_reads.ts";

const noBytes = new Uint8Array(0);
const sizeBytesDefault = 16_777_216;
const stepsPerLook = 64;

/** A version whose writer has not been read yet. */
type StoredVersion = Pick<KeyVersion, "version" | "kind" | "value"> & { readonly writer: string };

/** A tree, and the version up to which it is read. */
export interface HistorySource {
  readonly store: ReadStore;
  readonly clock: Clock;
  readonly horizons: Horizons;
  readonly version: number;
}

/**
 * Reads the versions of a key.
 *
 * @throws {ShardError} `deadline_exceeded`. @throws {StorageError} `corruption`, `io`.
 */
export async function readHistory(
  treeKey: string,
  options: HistoryOptions,
  source: HistorySource,
): Promise<KeyHistory> {
  const { store, clock, horizons, version } = source;
  const { deadlineMs } = options;
  const check = () => checkDeadline(clock.monotonicMs(), deadlineMs);
  check();
  const walk = new HistoryWalk(treeKey, options, horizons);
  const limitWait = (wait: Promise<unknown>) => waitForDisk(wait, { clock, deadlineMs });
  const task = new ReadTask({ slices: new Slices(clock), limitWait, check });
  let count = 0;
  const entries = store.versionsInSteps?.(treeKey, { from: version, task, skip: walk.skip }) ??
    store.versions(treeKey, version);
  for (const entry of withEnds(treeKey, source, entries)) {
    if (entry !== undefined && !walk.takes(entry)) break;
    if (entry === undefined || ++count % stepsPerLook === 0) await task.pause();
  }
  const [key, links] = [userKeyOf(treeKey), linksOf(horizons.catalog)];
  const versions: KeyVersion[] = [];
  for (const { writer, ...one } of walk.versions) {
    const reading = { store, links, version: one.version };
    versions.push({
      ...one,
      ...await task.lookup(() => retainedAttribution(key, writer, reading)),
    });
    if (++count % stepsPerLook === 0) await task.pause();
  }
  return {
    versions,
    hasMore: walk.hasMore,
    oldestVersion: horizonOf(horizons, treeKey),
    version,
  };
}

/** Yields the entries of a key, with a tombstone before each value that has expired or was dropped in its place. */
function* withEnds(
  treeKey: string,
  { horizons, version }: HistorySource,
  entries: Iterable<StoreEntry | undefined>,
): Generator<StoreEntry | undefined, void, undefined> {
  const drops = dropsOver(dropsOf(horizons), treeKey);
  const goneVersion = hiddenThrough(dropsOf(horizons), treeKey, horizonOf(horizons, treeKey));
  // The next newer version. An expiry at that very version was no event.
  let newerVersion = version + 1;
  for (const entry of entries) {
    if (entry === undefined) {
      yield entry;
      continue;
    }
    if (entry.version <= goneVersion) return;
    if (entry.kind === EntryKind.value) {
      const due = valueExpiry(entry.source, entry.valueStart, entry.valueEnd);
      const dropped = drops.findLast((drop) => drop.version >= entry.version)?.version ?? Infinity;
      if (dropped < Math.min(due, newerVersion)) yield { ...dropEntry, version: dropped };
      else if (due < newerVersion) yield { ...expiryEntry, version: due };
      newerVersion = entry.version;
    } else {
      // A key that is gone is not deleted again, but older programs wrote a tombstone when it expired.
      newerVersion = 0;
    }
    yield entry;
  }
}

const expiredTombstone = encodeTombstone(TombstoneCause.expired, "");
const expiryEntry: StoreEntry = {
  version: 0,
  kind: EntryKind.tombstone,
  source: expiredTombstone,
  valueStart: 0,
  valueEnd: expiredTombstone.length,
};
const dropEntry: StoreEntry = { ...expiryEntry, source: expiredTombstone.slice() };

/** Decides for each entry, newest first, whether it is shown. */
class HistoryWalk {
  readonly versions: StoredVersion[] = [];
  hasMore = false;
  readonly #options: HistoryOptions;
  readonly #horizon: number;
  /** Number of newest versions that a rule keeps, and the version from which on it alone decided. */
  readonly #keptCount: number;
  readonly #countedFrom: number;
  #seenCount = 0;
  #hasPassedHorizon = false;
  #hasPassedCount = false;
  #sizeBytes = 0;
  /** A deletion or expiry at or below the horizon, which is shown only if the value that it ended is. */
  #pendingEnd: StoredVersion | undefined;

  constructor(treeKey: string, options: HistoryOptions, horizons: Horizons) {
    this.#options = options;
    this.#horizon = horizonOf(horizons, treeKey);
    const rule = ruleOf(horizons, treeKey);
    // The newest version is shown anyway, and a rule for one version does not keep it once it expired.
    this.#keptCount = rule?.versionCount === 1 ? 0 : rule?.versionCount ?? 0;
    this.#countedFrom = rule?.countedFrom ?? Infinity;
  }

  /**
   * The entries of earlier pages matter only if a rule counts them or the horizon is among them. The last one is read
   * too, because it tells whether the value before it has expired.
   */
  get skip(): { readonly afterCount: number; readonly version: number } {
    const { before = Infinity } = this.#options;
    return { afterCount: this.#keptCount, version: Math.max(before - 1, this.#horizon) };
  }

  /** Shows an entry or leaves it out. Returns false if the history ends before it. */
  takes(entry: StoreEntry): boolean {
    const isCounted = this.#seenCount < this.#keptCount && !this.#hasPassedCount;
    if (this.#hasPassedHorizon && !isCounted) return false;
    // Rules count what is in the tree.
    if (entry.source !== expiredTombstone && entry.source !== dropEntry.source) this.#seenCount++;
    this.#hasPassedHorizon ||= entry.version <= this.#horizon;
    this.#hasPassedCount ||= entry.version <= this.#countedFrom;
    const { before = Infinity, withoutValues = false } = this.#options;
    if (entry.version >= before) return true;
    if (entry.kind === EntryKind.tombstone && entry.version <= this.#horizon) {
      this.#pendingEnd = keyVersion(entry, true);
      return true;
    }
    if (this.#pendingEnd !== undefined) {
      if (!this.#hasRoom(0)) return false;
      this.versions.push(this.#pendingEnd);
      this.#pendingEnd = undefined;
    }
    const sizeBytes = withoutValues ? 0 : entry.valueEnd - entry.valueStart;
    if (!this.#hasRoom(sizeBytes)) return false;
    this.#sizeBytes += sizeBytes;
    this.versions.push(keyVersion(entry, withoutValues));
    return true;
  }

  #hasRoom(sizeBytes: number): boolean {
    const { limit, sizeBytesMax = sizeBytesDefault } = this.#options;
    this.hasMore = this.versions.length === limit ||
      (this.versions.length > 0 && this.#sizeBytes + sizeBytes > sizeBytesMax);
    return !this.hasMore;
  }
}

function keyVersion(entry: StoreEntry, withoutValues: boolean): StoredVersion {
  const { version, kind, source, valueStart, valueEnd } = entry;
  if (kind === EntryKind.tombstone) {
    const { isExpired, writer } = decodeTombstone(source, valueStart, valueEnd);
    const said = source === dropEntry.source ? "drop" : isExpired ? "expire" : "delete";
    return { version, kind: said, value: undefined, writer };
  }
  const decoded = decodeValue(source.subarray(valueStart, valueEnd), version);
  const value: StoredValue = withoutValues ? { ...decoded, bytes: noBytes } : decoded;
  return { version, kind: "set", value, writer: valueWriter(source, valueStart, valueEnd) };
}
