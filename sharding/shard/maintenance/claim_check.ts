/**
 * Compares the keys of whole unique indexes with their claims (`claims.ts`), which lie in other shards.
 *
 * Replicas are at different versions, and those of a closed folder stay so. So each one tells a **span**: what it
 * has, and from when through when that is certain. A fault counts if the spans that show it share a version.
 *
 * @module
 */
import {
  claimSpace,
  type DeclaredIndex,
  endOfPrefix,
  horizonOf,
  inParallel,
  ReadTask,
} from "../../../storage/mod.ts";
import { indexOfVersion } from "../model/declarations.ts";
import { treeKeyOf, userKeyOf } from "../model/key_codec.ts";
import type { Replica } from "../replica/replica.ts";
import type { StoreValue } from "../model/replica_store.ts";
import { claimsOf, ownerIn } from "../indexes/claims.ts";

/** The state of a tree key during some versions, both ends included. */
export interface StoredSpan {
  readonly value?: StoreValue;
  readonly since: number;
  readonly through: number;
}

/** Returns the span of a key or a claim from its shard, if possible through a version; undefined without that shard. */
export type SpanReader = (treeKey: string, through: number) => Promise<StoredSpan | undefined>;

interface ClaimFault {
  readonly kind: "duplicate" | "unclaimed";
  readonly key: string;
  readonly index: DeclaredIndex;
}

type SpannedReplica = Pick<Replica, "store" | "catalog" | "horizons" | "closedVersion">;

/** Keys that are compared at a time. */
const stepKeyCount = 64;
/** Claims that are read at a time. A key with an array may have a thousand. */
const readCountMax = 64;
const pauseAfterCount = 2_048;

/** Returns the span of a tree key that ends at the closed version. @throws {StorageError} */
export function spanOf(replica: SpannedReplica, treeKey: string): StoredSpan {
  const { store, horizons, closedVersion: through } = replica;
  const value = store.get(treeKey, through);
  if (value !== undefined) return { value, since: value.version, through };
  // A tombstone below the horizon may be gone.
  const since = Math.max(store.entry(treeKey, through)?.version ?? 0, horizonOf(horizons, treeKey));
  return { since, through };
}

/** Yields the faults of the keys of a replica, in steps. @throws {StorageError} @throws What `read` throws. */
export async function* claimFaults(
  replica: SpannedReplica,
  read: SpanReader,
): AsyncGenerator<readonly ClaimFault[]> {
  for (const index of replica.catalog.indexes) {
    if (!index.isUnique || index.wholeVersion === 0) continue;
    const faultOf = async (key: string, name: string, held: StoredSpan) => {
      const claim = await read(claimSpace + name, held.through);
      const owner = claim?.value && ownerIn(claim.value);
      if (claim === undefined || owner === key || !overlap([held, claim])) return [];
      const other = owner === undefined ? undefined : await read(treeKeyOf(owner), held.through);
      const isShared = owner !== undefined && other !== undefined && overlap([held, other]) &&
        claimsOf([index], owner, other.value?.bytes).has(name);
      return [{ kind: isShared ? "duplicate" : "unclaimed", key, index } as const];
    };
    const end = endOfPrefix(index.prefix);
    let start = index.prefix;
    while (start < end && indexOfVersion(replica.catalog, index.version) !== undefined) {
      const through = replica.closedVersion;
      const claims: { key: string; name: string; held: StoredSpan }[] = [];
      const task = new ReadTask();
      const cursor = replica.store.cursor({ start, end, version: through, pauseAfterCount, task });
      try {
        while (cursor.isPaused) {
          await task.pause();
          yield [];
          cursor.resume();
        }
        for (let count = 0; cursor.isValid && count < stepKeyCount; count++, cursor.next()) {
          start = `${cursor.key}\0`;
          const key = userKeyOf(cursor.key);
          const held = { since: Math.max(cursor.version, index.wholeVersion), through };
          const envelope = cursor.source.subarray(cursor.valueStart, cursor.valueEnd);
          for (const name of claimsOf([index], key, envelope).keys()) {
            claims.push({ key, name, held });
          }
        }
        if (!cursor.isValid && !cursor.isPaused) start = end;
      } finally {
        cursor.close();
      }
      const found: ClaimFault[][] = claims.map(() => []);
      await inParallel(claims.entries(), readCountMax, async ([place, { key, name, held }]) => {
        found[place] = await faultOf(key, name, held);
      });
      yield found.flat();
    }
  }
}

function overlap(spans: readonly StoredSpan[]): boolean {
  return spans.every(({ since }) => spans.every(({ through }) => since <= through));
}
