/**
 * A queue of file reads in shared memory, with one producer and several consumer threads.
 *
 * A slot belongs to the producer until `submit`, then to the consumer that takes it, and to the producer again after
 * `complete`. Its buffer carries the path one way and the data the other. Counters wrap around at 32 bits.
 *
 * @module
 */

/** The number of slots, a power of two. */
export const slotCount = 128;
/** The largest read. */
export const slotSizeBytes = 32_768;

/** Identifies a file under one name. Ids are never reused, so consumers can cache descriptors by id. */
export interface FileName {
  readonly id: number;
  readonly path: Uint8Array;
}

/** A read, as its consumer sees it. The path is valid until the target is written. */
export interface QueuedRead extends FileName {
  readonly slot: number;
  readonly position: number;
  readonly target: Uint8Array;
}

// Offsets in words. Each counter has its own cache line.
const submittedAt = 0;
const takenAt = 16;
const completedAt = 32;
const closedAt = 48;
const ringAt = 64;
const doneAt = ringAt + slotCount;
const wordCount = doneAt + slotCount;

const field = { id: 0, pathSize: 1, position: 2, size: 3, tookMs: 4 } as const;
const fieldCount = 8;
const dataStart = 4 * wordCount + 8 * fieldCount * slotCount;

/** One thread's view of the queue. */
export class ReadQueue {
  readonly memory: SharedArrayBuffer;
  readonly #words: Int32Array<SharedArrayBuffer>;
  readonly #fields: Float64Array;
  readonly #data: Uint8Array;

  constructor(memory?: SharedArrayBuffer) {
    this.memory = memory ?? new SharedArrayBuffer(dataStart + slotCount * slotSizeBytes);
    this.#words = new Int32Array(this.memory, 0, wordCount);
    this.#fields = new Float64Array(this.memory, 4 * wordCount, fieldCount * slotCount);
    this.#data = new Uint8Array(this.memory, dataStart);
  }

  get isClosed(): boolean {
    return Atomics.load(this.#words, closedAt) === 1;
  }

  get completedCount(): number {
    return Atomics.load(this.#words, completedAt);
  }

  /** Queues a read in a free slot. Sleeping consumers see it after `wake`. */
  submit(slot: number, { id, path }: FileName, position: number, sizeBytes: number): void {
    const words = this.#words;
    const at = slot * fieldCount;
    this.#fields[at + field.id] = id;
    this.#fields[at + field.pathSize] = path.length;
    this.#fields[at + field.position] = position;
    this.#fields[at + field.size] = sizeBytes;
    this.#data.set(path, slot * slotSizeBytes);
    words[doneAt + slot] = 0;
    words[ringAt + (words[submittedAt] & (slotCount - 1))] = slot;
    Atomics.add(words, submittedAt, 1);
  }

  /** Wakes a consumer for each read that none has taken. */
  wake(): void {
    const words = this.#words;
    Atomics.notify(words, submittedAt, (words[submittedAt] - Atomics.load(words, takenAt)) | 0);
  }

  /** Resolves once `completedCount` differs from a value, or the queue is closed. */
  completion(seenCount: number): Promise<unknown> {
    return Promise.resolve(Atomics.waitAsync(this.#words, completedAt, seenCount).value);
  }

  isDone(slot: number): boolean {
    return Atomics.load(this.#words, doneAt + slot) === 1;
  }

  /** Returns the data of a completed read, valid until the slot is used again. */
  dataOf(slot: number): Uint8Array {
    return this.#bytes(slot, field.size);
  }

  durationMsOf(slot: number): number {
    return this.#fields[slot * fieldCount + field.tookMs];
  }

  /** Tells the consumers to exit. */
  close(): void {
    Atomics.store(this.#words, closedAt, 1);
    Atomics.notify(this.#words, submittedAt);
    Atomics.notify(this.#words, completedAt);
  }

  /** Takes the oldest read. If there is none, blocks until `wake` or the timeout and returns undefined. */
  take(timeoutMs: number): QueuedRead | undefined {
    const words = this.#words;
    for (;;) {
      const next = Atomics.load(words, takenAt);
      if (next === Atomics.load(words, submittedAt)) {
        Atomics.wait(words, submittedAt, next, timeoutMs);
        return undefined;
      }
      // The producer may overwrite this ring entry as soon as it is taken.
      const slot = Atomics.load(words, ringAt + (next & (slotCount - 1)));
      if (Atomics.compareExchange(words, takenAt, next, next + 1) !== next) continue;
      return {
        slot,
        id: this.#fields[slot * fieldCount + field.id],
        position: this.#fields[slot * fieldCount + field.position],
        path: this.#bytes(slot, field.pathSize),
        target: this.#bytes(slot, field.size),
      };
    }
  }

  /** Returns a slot to the producer. @param sizeBytes 0 after a failure. */
  complete(slot: number, sizeBytes: number, tookMs: number): void {
    this.#fields[slot * fieldCount + field.size] = sizeBytes;
    this.#fields[slot * fieldCount + field.tookMs] = tookMs;
    Atomics.store(this.#words, doneAt + slot, 1);
    Atomics.add(this.#words, completedAt, 1);
    Atomics.notify(this.#words, completedAt);
  }

  #bytes(slot: number, sizeField: number): Uint8Array {
    const start = slot * slotSizeBytes;
    return this.#data.subarray(start, start + this.#fields[slot * fieldCount + sizeField]);
  }
}
