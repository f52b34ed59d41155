/**
 * The numbers that all threads of a node see at once: what each has taken of the supplies (`shares.ts`), and the
 * buckets of rates (`rates.ts`). They lie in shared memory.
 *
 * ```
 * memory   two counts | limit | ended leases | a bucket for each cell | for each thread and supply: an amount for each cell
 * cell     0 stands for all clients; the main thread gives the others to tenants and tokens
 * ```
 *
 * Nobody takes a lock. Two threads that look in the same moment may both find room for one request.
 *
 * Invariant: an amount is written by its thread alone. So all that a front has taken is given back when it ends.
 *
 * @module
 */
import { invariant, type OtherThreads } from "../../../storage/env/mod.ts";
import { poolNames } from "../../config/memory_plan.ts";

/** Two for each token. A name beyond them counts in each thread by itself. Untouched pages take no memory. */
const cellCount = 57_344;
/** A freed cell rests until this many others are free, because a thread may still write to it. */
const restingCount = 4_096;
/** Requests, streams and watches, and four for each memory pool. */
const supplyCount = 3 + 4 * poolNames.length;
const threadLength = supplyCount * cellCount;
/** Leases that an operator has ended last. */
const endedCount = 256;
const headSizeBytes = 128 + 8 * endedCount;

/** Buckets that several threads share, by their names. */
export interface Buckets {
  get(id: string): number | undefined;
  /** @returns `false` if it has no place for this one. */
  set(id: string, fullAtMs: number): boolean;
}

/** New cells by name. 0 takes a name's cell away. */
export type CellChanges = ReadonlyMap<string, number>;

/** Returns the memory for a main thread and its fronts. */
export function commonMemory(frontCount: number): SharedArrayBuffer {
  return new SharedArrayBuffer(headSizeBytes + 8 * (cellCount + (frontCount + 1) * threadLength));
}

/** The view of one thread. */
export class Commons implements Buckets {
  readonly memory: SharedArrayBuffer;
  /** The cells of tenants and tokens. */
  readonly cells = new Map<string, number>();
  /** Time by which the monotonic clock of the main thread is ahead of this one's. */
  aheadMs = 0;
  /** One number: the memory limit in bytes, or 0 until it changes. */
  readonly memoryLimit: Float64Array;
  readonly #thread: number;
  readonly #changes: Int32Array;
  readonly #ended: Float64Array;
  readonly #buckets: Float64Array;
  readonly #amounts: Float64Array;
  #supplyCount = 0;
  /** Only in the main thread: how often each name is held, and the freed cells, oldest first. */
  readonly #holdCounts = new Map<string, number>();
  readonly #freed = new Set<number>();
  #highestCell = 0;

  /** @param thread 0 for the main thread; fronts count from 1. */
  constructor(memory: SharedArrayBuffer, thread = 0) {
    this.memory = memory;
    this.#thread = thread;
    this.#changes = new Int32Array(memory, 0, 2);
    this.memoryLimit = new Float64Array(memory, 64, 1);
    this.#ended = new Float64Array(memory, 128, endedCount);
    this.#buckets = new Float64Array(memory, headSizeBytes, cellCount);
    this.#amounts = new Float64Array(memory, headSizeBytes + 8 * cellCount);
  }

  get frontCount(): number {
    return this.#amounts.length / threadLength - 1;
  }

  /** Number of the newest state of the node. A front that knows an older one takes no request. */
  get changeCount(): number {
    return Atomics.load(this.#changes, 0);
  }

  set changeCount(count: number) {
    Atomics.store(this.#changes, 0, count);
  }

  get(id: string): number | undefined {
    const cell = this.cells.get(id);
    return cell === undefined ? undefined : this.#buckets[cell] - this.aheadMs;
  }

  set(id: string, fullAtMs: number): boolean {
    const cell = this.cells.get(id);
    if (cell !== undefined) this.#buckets[cell] = fullAtMs + this.aheadMs;
    return cell !== undefined;
  }

  /** Notes that an operator has ended the lease of a cursor. Its next page may reach another thread. */
  endLease(id: number): void {
    this.#ended[Atomics.add(this.#changes, 1, 1) & (endedCount - 1)] = id;
  }

  hasLeaseEnded(id: number): boolean {
    return id !== 0 && this.#ended.includes(id);
  }

  /** Returns the next supply. All threads ask in the same order. */
  supply(): OtherThreads {
    invariant(this.#supplyCount < supplyCount, "A further supply would overlap another thread's");
    const amounts = this.#amounts;
    const first = this.#supplyCount++ * cellCount;
    const own = this.#thread * threadLength + first;
    return {
      used: (client) => {
        const cell = client === undefined ? 0 : this.cells.get(client);
        if (cell === undefined) return 0;
        let sum = 0;
        for (let at = first; at < amounts.length; at += threadLength) {
          if (at !== own) sum += amounts[at + cell];
        }
        return sum;
      },
      largest: () => {
        let largest = 0;
        for (let at = first; at < amounts.length; at += threadLength) {
          if (at !== own) largest = Math.max(largest, amounts[at]);
        }
        return largest;
      },
      tell: (client, amount, used) => {
        const cell = this.cells.get(client);
        if (cell !== undefined) amounts[own + cell] = amount;
        amounts[own] = used;
      },
    };
  }

  /** Gives back all that a thread has taken. Only the main thread knows which cells may be in use. */
  release(thread: number): void {
    const end = (thread + 1) * threadLength;
    for (let first = end - threadLength; first < end; first += cellCount) {
      for (let at = first; at <= first + this.#highestCell; at++) {
        if (this.#amounts[at]) this.#amounts[at] = 0;
      }
    }
  }

  /** In the main thread: gives cells to names, and frees those of names that were dropped as often as held. */
  name(held: readonly string[], dropped: readonly string[] = []): CellChanges {
    const counts = this.#holdCounts;
    const changes = new Map<string, number>();
    for (const name of held) counts.set(name, (counts.get(name) ?? 0) + 1);
    for (const name of dropped) {
      const count = (counts.get(name) ?? 0) - 1;
      if (count > 0) counts.set(name, count);
      else if (counts.delete(name) && this.cells.has(name)) {
        this.#freed.add(this.cells.get(name) as number);
        changes.set(name, 0);
      }
    }
    for (const name of held) {
      if (!this.cells.has(name) && !changes.has(name)) changes.set(name, this.#freeCell());
    }
    this.follow(changes);
    return changes;
  }

  /** Applies the result of `name` in another thread. */
  follow(changes: CellChanges): void {
    for (const [name, cell] of changes) {
      if (cell === 0) this.cells.delete(name);
      else this.cells.set(name, cell);
    }
  }

  /** Returns an empty cell, or 0 if there is none. */
  #freeCell(): number {
    const hasUnused = this.#highestCell < cellCount - 1;
    if (hasUnused && this.#freed.size <= restingCount) return ++this.#highestCell;
    const [cell = 0] = this.#freed;
    if (!this.#freed.delete(cell)) return 0;
    this.#buckets[cell] = 0;
    for (let at = cell; at < this.#amounts.length; at += cellCount) {
      if (this.#amounts[at]) this.#amounts[at] = 0;
    }
    return cell;
  }
}
