/**
 * The hash of all keys at one version: their number, and the sum modulo 2^52 of the CRC-32 of each key with
 * its version and stored value. Entries of links are in the sum, but not in the number.
 *
 * A sum does not depend on the order of keys. So the hashes of shards add up to that of their cluster, however
 * the keys are divided, and a restored folder can be compared with where it came from.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { ByteWriter, type Clock } from "../../../storage/env/mod.ts";
import { carriedKeys, linkSpace, lockSpace } from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import type { SnapshotHold } from "../api/database.ts";
import type { TreeRange } from "../model/key_codec.ts";
import { walkRange } from "../model/range_walk.ts";
import type { ReadStore, StoreCursor } from "../model/replica_store.ts";

/** The hash of a state. */
export interface StateHash {
  readonly keyCount: number;
  readonly sum: number;
}

/** Options of `hashState`. */
export interface StateHashOptions {
  readonly store: ReadStore;
  readonly clock: Clock;
  readonly version: number;
  /** The tree keys to hash; by default all. */
  readonly range?: TreeRange;
  /** On the monotonic clock. */
  readonly deadlineMs: number;
  /** Pause between two slices of work; with 0, other work still gets a turn. */
  readonly pauseMs: number;
  /** Returns false to end the walk with `stopped`. */
  isWanted(): boolean;
  /** Keeps the version readable. Called at most once, before the first pause. */
  hold(): SnapshotHold;
  /** Receives the size of each key with its value. */
  onHashed?(sizeBytes: number): void;
}

const sumEnd = 2 ** 52;

/** Returns the hash of a state that is made of others. */
export function sumOfHashes(hashes: readonly StateHash[]): StateHash {
  return hashes.reduce(
    (all, { keyCount, sum }) => ({
      keyCount: all.keyCount + keyCount,
      sum: (all.sum + sum) % sumEnd,
    }),
    { keyCount: 0, sum: 0 },
  );
}

/** Adds up the hash of a state, key by key. */
export class StateSum {
  readonly #entry = new ByteWriter(1_024);
  #keyCount = 0;
  #sum = 0;

  get hash(): StateHash {
    return { keyCount: this.#keyCount, sum: this.#sum };
  }

  /** Adds a live value. */
  add(
    { key, version, source, valueStart, valueEnd }: Pick<
      StoreCursor,
      "key" | "version" | "source" | "valueStart" | "valueEnd"
    >,
  ): void {
    const entry = this.#entry;
    entry.clear();
    entry.latin1Prefixed(key);
    entry.u64(version);
    entry.bytesPrefixed(source.subarray(valueStart, valueEnd));
    if (key[0] !== linkSpace) this.#keyCount++;
    this.#sum = (this.#sum + crc32(entry.view())) % sumEnd;
  }
}

/**
 * Hashes the keys at a version.
 *
 * @throws {ShardError} `deadline_exceeded`, `version_vacuumed`, `stopped`. @throws {StorageError}
 */
export async function hashState(options: StateHashOptions): Promise<StateHash> {
  const { store, clock, version, range = carriedKeys, deadlineMs, pauseMs } = options;
  const sum = new StateSum();
  const pace = {
    monotonicMs: () => clock.monotonicMs(),
    yield: async () => {
      await (pauseMs > 0 ? clock.sleep(pauseMs) : clock.yield());
      if (!options.isWanted()) {
        throw new ShardError("stopped", "Cannot hash: the node is shutting down");
      }
    },
  };
  const { hold } = options;
  const walk = { store, clock: pace, range, version, deadlineMs, hold, isUnordered: true };
  await walkRange(walk, (cursor) => {
    if (cursor.key[0] !== lockSpace) sum.add(cursor);
    options.onHashed?.(cursor.key.length + cursor.valueEnd - cursor.valueStart);
    return true;
  });
  return sum.hash;
}
