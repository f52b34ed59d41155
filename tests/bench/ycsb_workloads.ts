/**
 * The core workloads of YCSB (Cooper et al., "Benchmarking Cloud Serving Systems with YCSB", 2010). A record is one
 * opaque value here, so an update replaces all of it.
 *
 * @module
 */
import type { Random } from "../../storage/env/mod.ts";

/** A key and its value. */
export type Entry = readonly [key: string, value: string];

/** A system under test. Every method rejects if the request fails or finds nothing. */
export interface YcsbStore {
  get(key: string): Promise<void>;
  put(entry: Entry): Promise<void>;
  putMany(entries: readonly Entry[]): Promise<void>;
  scan(
    range: { readonly start: string; readonly end: string; readonly limit: number },
  ): Promise<void>;
}

type Operation = "read" | "readLatest" | "update" | "insert" | "scan" | "readModifyWrite";

/** Two operations, and the share of the first. */
export type Workload = readonly [share: number, first: Operation, second: Operation];

/** The workloads, with those that add records last. */
export const workloads: Readonly<Record<string, Workload>> = {
  A: [0.5, "read", "update"],
  B: [0.95, "read", "update"],
  C: [1, "read", "read"],
  F: [0.5, "read", "readModifyWrite"],
  D: [0.95, "readLatest", "insert"],
  E: [0.95, "scan", "insert"],
};

export const recordSizeBytes: number = 1_000;
const scanLengthMax: number = 100;
const skew: number = 0.99;
/** etcd allows 128 operations in a transaction. */
const batchLength: number = 100;

/** The records of one store, and the operations on them. */
export class YcsbDriver {
  readonly #store: YcsbStore;
  readonly #random: Random;
  readonly #noise: string = crypto.getRandomValues(new Uint8Array(65_536)).toBase64();
  /** Cumulative Zipfian weights of the loaded records. */
  readonly #weights: Float64Array;
  readonly #inserting: Set<number> = new Set();
  #recordCount: number = 0;

  constructor(
    store: YcsbStore,
    { recordCount, random }: { readonly recordCount: number; readonly random: Random },
  ) {
    this.#store = store;
    this.#random = random;
    let sum = 0;
    this.#weights = new Float64Array(recordCount).map((_, rank) => sum += (rank + 1) ** -skew);
  }

  /** Inserts the initial records. Concurrent calls share the work. */
  async load(): Promise<void> {
    while (this.#recordCount < this.#weights.length) {
      const length = Math.min(batchLength, this.#weights.length - this.#recordCount);
      await this.#store.putMany(Array.from({ length }, () => this.#entry(this.#recordCount++)));
    }
  }

  /** Runs one operation of a workload. */
  async step([share, first, second]: Workload): Promise<void> {
    const store = this.#store;
    const rank = this.#rank();
    // Popular records are spread over the load order, and so over all levels of a tree.
    const record = hash(rank) % this.#weights.length;
    switch (this.#random.fraction() < share ? first : second) {
      case "read":
        return await store.get(keyAt(hash(record)));
      case "readLatest": {
        const acknowledgedCount = Math.min(this.#recordCount, ...this.#inserting);
        return await store.get(keyAt(hash(acknowledgedCount - 1 - rank)));
      }
      case "update":
        return await store.put(this.#entry(record));
      case "readModifyWrite":
        await store.get(keyAt(hash(record)));
        return await store.put(this.#entry(record));
      case "insert": {
        const added = this.#recordCount++;
        this.#inserting.add(added);
        await store.put(this.#entry(added));
        return void this.#inserting.delete(added);
      }
      case "scan": {
        const limit = 1 + this.#random.below(scanLengthMax);
        // etcd counts all keys up to the end of a range, so the end is close behind the limit.
        const width = Math.ceil((2 * limit + 10) * 2 ** 32 / this.#recordCount);
        const start = hash(record);
        return await store.scan({ start: keyAt(start), end: keyAt(start + width), limit });
      }
    }
  }

  #rank(): number {
    const weights = this.#weights;
    let [low, high] = [0, weights.length - 1];
    const target = this.#random.fraction() * weights[high];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (weights[middle] < target) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #entry(record: number): Entry {
    const start = this.#random.below(this.#noise.length - recordSizeBytes);
    return [keyAt(hash(record)), this.#noise.slice(start, start + recordSizeBytes)];
  }
}

function keyAt(position: number): string {
  return `user/${String(position).padStart(12, "0")}`;
}

/** A permutation of the 32-bit integers. */
function hash(number: number): number {
  const mixed = Math.imul(number + 1, 0x9e3779b1);
  return Math.imul(mixed ^ mixed >>> 15, 0x9e3779b1) >>> 0;
}
