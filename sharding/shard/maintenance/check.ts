/**
 * Compares the indexes of a shard with its keys, at one version. It changes nothing.
 *
 * 1. For each index: every key that it covers has its entries, with the right expiry and flag. While the index is
 *    being built, keys from its position on may lack them.
 * 2. Every entry is one that the value of its key gives.
 * 3. Every key of a unique index has its claims (`claim_check.ts`).
 *
 * The version is the newest, because the catalog describes that one. A transaction over several shards may
 * still write below it, and a cursor does not show that. So a fault counts only if key and entry differ when both
 * are read anew, in one turn.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import {
  coversKey,
  type DeclaredIndex,
  endOfPrefix,
  indexedKeyOf,
  indexPrefix,
  indexSpace,
} from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import type { SnapshotHold } from "../api/database.ts";
import { indexOfVersion, isBuiltFor } from "../model/declarations.ts";
import { treeKeyOf, userKeyOf } from "../model/key_codec.ts";
import type { CursorEntry } from "../model/cursor_entries.ts";
import { walkRange } from "../model/range_walk.ts";
import type { Replica } from "../replica/replica.ts";
import { valueExpiry } from "../model/value.ts";
import { claimFaults, type SpanReader } from "./claim_check.ts";
import { isCollapsed } from "../indexes/collapse.ts";
import {
  collapsedEntriesOf,
  documentIn,
  entriesOf,
  entryValue,
  type KeyEntries,
} from "../indexes/entries.ts";

/** A difference between an index and a key. */
export interface IndexFault {
  /**
   * `missing`: the key lacks an entry. `surplus`: its value does not give an entry that is there. `expiry`, `flag`:
   * that part of an entry is wrong. `arrays`: the catalog does not know that a field has several values.
   * `duplicate`: another key has the same value in a unique index. `unclaimed`: nothing keeps others from taking it.
   */
  readonly kind: "missing" | "surplus" | "expiry" | "flag" | "arrays" | "duplicate" | "unclaimed";
  readonly key: string;
  /** Undefined for an entry of no index. */
  readonly index: DeclaredIndex | undefined;
}

/** The result of a comparison. A key counts once for each of its indexes. */
export interface IndexCheckReport {
  readonly shardCount: number;
  readonly keyCount: number;
  readonly entryCount: number;
  readonly faultCount: number;
  /** The first ones. */
  readonly faults: readonly IndexFault[];
}

/** A replica, as the comparison reads it. */
export type CheckedReplica = Pick<
  Replica,
  | "store"
  | "catalog"
  | "hold"
  | "lastVersion"
  | "closedVersion"
  | "isFollowing"
  | "horizons"
  | "lifecycle"
>;

const namedCountMax = 100;

/** Returns the reports of several threads as one. */
export function joinedIndexChecks(reports: readonly IndexCheckReport[]): IndexCheckReport {
  return reports.reduce((all, one) => ({
    shardCount: all.shardCount + one.shardCount,
    keyCount: all.keyCount + one.keyCount,
    entryCount: all.entryCount + one.entryCount,
    faultCount: all.faultCount + one.faultCount,
    faults: [...all.faults, ...one.faults].slice(0, namedCountMax),
  }));
}

/**
 * Compares the indexes of replicas with their keys, one replica after the other. Lets other work run in between.
 *
 * @param readSpan Reads in all shards. Without it no claims are compared.
 * @param onChecked Receives the size of each key or index entry with its value.
 * @throws {ShardError} `version_vacuumed` if the hold is ended. @throws {StorageError}
 */
export async function checkIndexes(
  replicas: Iterable<CheckedReplica>,
  clock: Pick<Clock, "monotonicMs" | "yield">,
  readSpan?: SpanReader,
  onChecked?: (sizeBytes: number) => void,
): Promise<IndexCheckReport> {
  const faults: IndexFault[] = [];
  const report = { shardCount: 0, keyCount: 0, entryCount: 0, faultCount: 0, faults };
  const note = (fault: IndexFault | undefined) => {
    if (fault !== undefined && ++report.faultCount <= namedCountMax) faults.push(fault);
  };
  const visit = (
    fault: IndexFault | undefined,
    { key, valueStart, valueEnd }: CursorEntry,
  ): void => {
    note(fault);
    onChecked?.(key.length + valueEnd - valueStart);
  };
  for (const replica of replicas) {
    // The target of a split or merge receives its catalog after the index entries.
    if (!replica.lifecycle.isWhole) continue;
    report.shardCount++;
    using check = new ShardCheck(replica, clock);
    for (const index of check.indexes) {
      await check.walk(index.prefix, (entry) => check.faultOfKey(index, entry), (fault, entry) => {
        if (coversKey(index, entry.key)) report.keyCount++;
        visit(fault, entry);
      });
    }
    report.entryCount += await check.walk(indexSpace, ({ key }) => check.faultOfEntry(key), visit);
    for await (const found of readSpan ? claimFaults(replica, readSpan) : []) {
      found.forEach(note);
      await clock.yield();
    }
  }
  return report;
}

/** One replica at a held version. */
class ShardCheck implements Disposable {
  /** As they were at the version. */
  readonly indexes: readonly DeclaredIndex[];
  readonly #replica: CheckedReplica;
  readonly #clock: Pick<Clock, "monotonicMs" | "yield">;
  readonly #held: SnapshotHold;
  readonly #byStart: ReadonlyMap<string, DeclaredIndex>;

  constructor(replica: CheckedReplica, clock: Pick<Clock, "monotonicMs" | "yield">) {
    const { closedVersion, lastVersion, isFollowing, catalog } = replica;
    // Above its closed version, a standby has pieces of commits.
    const version = isFollowing ? closedVersion : Math.max(closedVersion, lastVersion);
    this.#replica = replica;
    this.#clock = clock;
    this.#held = replica.hold({ kind: "read", owner: "index check" }, { version, isEarly: true });
    this.indexes = catalog.indexes.map((index) => {
      const isAhead = (index.wholeVersion || lastVersion) > version;
      return isAhead ? { ...index, wholeVersion: 0, position: index.prefix } : index;
    });
    this.#byStart = new Map(this.indexes.map((index) => [indexPrefix(index.version), index]));
  }

  /** Checks the live values under a prefix of tree keys, and returns their number. */
  async walk(
    start: string,
    findFault: (entry: CursorEntry) => IndexFault | undefined,
    note: (fault: IndexFault | undefined, entry: CursorEntry) => void,
  ): Promise<number> {
    const held = this.#held;
    let count = 0;
    await walkRange({
      ...{ store: this.#replica.store, clock: this.#clock, version: held.version },
      ...{ range: { start, end: endOfPrefix(start) }, deadlineMs: Infinity },
      // One value may be large, and have many entries.
      isLookDue: () => true,
      prefetch: (entry) => {
        if (start === indexSpace) this.#get(treeKeyOf(indexedKeyOf(entry.key)));
        else findFault(entry);
      },
      hold: () => ({ ...held, release: () => {} }),
    }, (cursor) => {
      if (held.isEnded) {
        throw new ShardError(
          "version_vacuumed",
          "Cannot check the indexes: the snapshot was released",
        );
      }
      note(findFault(cursor), cursor);
      count++;
      return true;
    });
    return count;
  }

  faultOfKey(index: DeclaredIndex, cursor: CursorEntry): IndexFault | undefined {
    if (!coversKey(index, cursor.key)) return undefined;
    const key = userKeyOf(cursor.key);
    const seen = cursor.source.subarray(cursor.valueStart, cursor.valueEnd);
    if (this.#difference(index, key, seen) === undefined) return undefined;
    const envelope = this.#get(cursor.key);
    const kind = envelope && this.#difference(index, key, envelope);
    return kind && this.#now(index) && { kind, key, index };
  }

  faultOfEntry(entry: string): IndexFault | undefined {
    const start = entry.slice(0, indexPrefix(0).length);
    const index = this.#byStart.get(start);
    const key = indexedKeyOf(entry);
    const treeKey = treeKeyOf(key);
    if (index !== undefined && coversKey(index, treeKey)) {
      const envelope = this.#get(treeKey);
      const entries = envelope && this.#entriesOf(index, key, envelope);
      if (entries?.keys.includes(entry)) return undefined;
    }
    // Its index may have come or gone since the check began.
    const { indexes, drops } = this.#replica.catalog;
    const isPassing = drops.some(({ prefix }) => prefix === start) ||
      (index === undefined && indexes.some(({ version }) => indexPrefix(version) === start));
    if (isPassing || this.#get(entry) === undefined) return undefined;
    return { kind: "surplus", key, index };
  }

  [Symbol.dispose](): void {
    this.#held.release();
  }

  #difference(
    index: DeclaredIndex,
    key: string,
    envelope: Uint8Array,
  ): IndexFault["kind"] | undefined {
    const entries = this.#entriesOf(index, key, envelope);
    const wanted = entryValue(entries, valueExpiry(envelope, 0, envelope.length));
    const isBuilt = isBuiltFor(index, key);
    const expiry = (value: Uint8Array) => valueExpiry(value, 0, value.length);
    for (const entry of entries.keys) {
      const found = this.#get(entry);
      if (found === undefined && isBuilt) return "missing";
      if (found === undefined) continue;
      if (found.length !== wanted.length || expiry(found) !== expiry(wanted)) return "expiry";
      if (found[0] !== wanted[0]) return "flag";
      if (entries.arrayFields & ~(this.#now(index)?.arrayFields ?? 0)) return "arrays";
    }
    return undefined;
  }

  #entriesOf(index: DeclaredIndex, key: string, envelope: Uint8Array): KeyEntries {
    return isCollapsed(this.#replica.store, index, { key, envelope, version: this.#held.version })
      ? collapsedEntriesOf(index, key)
      : entriesOf(index, key, documentIn(envelope));
  }

  /** Returns an index as the catalog has it by now; undefined if it was dropped. */
  #now({ version }: DeclaredIndex): DeclaredIndex | undefined {
    return indexOfVersion(this.#replica.catalog, version);
  }

  #get(treeKey: string): Uint8Array | undefined {
    return this.#replica.store.get(treeKey, this.#held.version)?.bytes;
  }
}
