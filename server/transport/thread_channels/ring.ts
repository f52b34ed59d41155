/**
 * Messages between two threads, through two rings of bytes in shared memory: one for each direction.
 *
 * ```
 * memory    words of side 0 | words of side 1 | ring of side 0 | ring of side 1
 * ring      u32 length | message | u32 length | message …
 * ```
 *
 * A side writes into its own ring, and rings the bell of the other. A message may be larger than a ring: it
 * passes in pieces. `postMessage` took half as much CPU again for a round trip, and does not tell that a thread
 * has ended.
 *
 * Invariants:
 *
 *  1. No side ever blocks. Bytes that do not fit wait in the sender's queue.
 *  2. A message arrives whole or not at all, once, and in order: also if its thread ends while it writes.
 *
 * @module
 */
import { ByteReader } from "../../../storage/env/mod.ts";

/** One end of a port. It is plain data, which `postMessage` or a call carries to the one thread that opens it. */
export interface PortEnd {
  readonly memory: SharedArrayBuffer;
  readonly side: 0 | 1;
  /** Tells the port from all others: a copy of the memory's object does not. */
  readonly id: string;
}

const ringSizeBytes = 262_144;
/** The words of a side have a cache line of their own. */
const wordsSizeBytes = 128;
/** Rises when the side has something to look at. */
const bell = 0;
/** Bytes that the side has written, and read. They wrap around. */
const written = 1;
const read = 2;
const needsRoom = 3;
const closed = 4;

/** The sides that are open in this thread, by id and side. */
const openHere = new Map<string, Ring>();

/** Returns the two ends of a new port. */
export function portEnds(): [PortEnd, PortEnd] {
  const memory = new SharedArrayBuffer(2 * (wordsSizeBytes + ringSizeBytes));
  const id = crypto.randomUUID();
  return [{ memory, side: 0, id }, { memory, side: 1, id }];
}

/** Closes a port from any thread, for a Worker that has ended. Both ends hear of it. */
export function closePort({ memory, id }: PortEnd): void {
  const sides = [wordsOf(memory, 0), wordsOf(memory, 1)];
  for (const words of sides) Atomics.store(words, closed, 1);
  sides.forEach(ringBell);
  for (const side of [0, 1]) openHere.get(id + side)?.lookSoon();
}

/** Runs a function in the next turn. */
export type Defer = (run: () => void) => void;

/** Hears what a ring brings. Must not throw. */
export interface RingListener {
  /** The listener owns the bytes. */
  onMessage(message: Uint8Array): void;
  /** Called when all bytes have left the queue. */
  onDrained(): void;
  /** Called once, after the last message. */
  onClosed(): void;
}

/** The side of one thread. It begins to read in the next turn, and does not keep its thread alive. */
export class Ring {
  /** Bytes that wait for room. */
  queuedSizeBytes = 0;
  /** Bytes that have ever gone into the ring. */
  writtenSizeBytes = 0;
  readonly #listener: RingListener;
  readonly #defer: Defer;
  readonly #own: Int32Array;
  readonly #other: Int32Array;
  readonly #target: Uint8Array;
  readonly #source: Uint8Array;
  #queue: Uint8Array[] = [];
  readonly #head = new Uint8Array(4);
  /** The head or the message that is being read. */
  #incoming = this.#head;
  #filled = 0;
  readonly #name: string;
  readonly #otherName: string;
  #isDue = false;
  /** Set while the side waits for its bell. Only a broken invariant rejects it, and ends the thread. */
  #waiting: Promise<void> | undefined;

  constructor({ memory, side, id }: PortEnd, listener: RingListener, defer: Defer = setImmediate) {
    const ringOf = (side: number) =>
      new Uint8Array(memory, 2 * wordsSizeBytes + side * ringSizeBytes, ringSizeBytes);
    this.#listener = listener;
    this.#defer = defer;
    this.#own = wordsOf(memory, side);
    this.#other = wordsOf(memory, 1 - side);
    this.#target = ringOf(side);
    this.#source = ringOf(1 - side);
    this.#name = id + side;
    this.#otherName = id + (1 - side);
    openHere.set(this.#name, this);
    this.lookSoon();
  }

  /** Writes and reads in the next turn. */
  lookSoon(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    this.#defer(() => {
      this.#isDue = false;
      this.#look();
    });
  }

  /** Sends the pieces of a message with its length. They must not change while bytes are queued. */
  send(pieces: readonly Uint8Array[]): void {
    for (const piece of pieces) {
      this.#queue.push(piece);
      this.queuedSizeBytes += piece.length;
    }
    this.#write();
  }

  #look(): void {
    if (!openHere.has(this.#name)) return;
    const rung = Atomics.load(this.#own, bell);
    // Asked first: all that was written before the closing is read.
    const isClosed = Atomics.load(this.#own, closed) === 1;
    if (this.queuedSizeBytes > 0) this.#write();
    this.#read();
    if (isClosed) {
      openHere.delete(this.#name);
      this.#queue = [];
      this.queuedSizeBytes = 0;
      return this.#listener.onClosed();
    }
    if (this.#waiting !== undefined) return;
    const waiting = Atomics.waitAsync(this.#own, bell, rung);
    if (!waiting.async) return this.lookSoon();
    this.#waiting = waiting.value.then(this.#onBell);
  }

  readonly #onBell = (): void => {
    this.#waiting = undefined;
    this.#look();
  };

  #wakeOther(): void {
    // A thread that only waits for a bell counts as finished, even if it has rung that bell itself.
    const here = openHere.get(this.#otherName);
    if (here === undefined) ringBell(this.#other);
    else here.lookSoon();
  }

  #write(): void {
    const queue = this.#queue;
    // Set before the room is looked at, or the reader could make room without telling.
    Atomics.store(this.#own, needsRoom, 1);
    const start = this.#own[written];
    let room = ringSizeBytes - (start - Atomics.load(this.#other, read) | 0);
    let position = start;
    let doneCount = 0;
    while (doneCount < queue.length && room > 0) {
      const piece = queue[doneCount];
      const at = position & (ringSizeBytes - 1);
      const sizeBytes = Math.min(piece.length, room, ringSizeBytes - at);
      this.#target.set(sizeBytes === piece.length ? piece : piece.subarray(0, sizeBytes), at);
      if (sizeBytes === piece.length) doneCount++;
      else queue[doneCount] = piece.subarray(sizeBytes);
      position = position + sizeBytes | 0;
      room -= sizeBytes;
      this.queuedSizeBytes -= sizeBytes;
    }
    queue.splice(0, doneCount);
    this.writtenSizeBytes += position - start | 0;
    Atomics.store(this.#own, written, position);
    if (position !== start) this.#wakeOther();
    if (this.queuedSizeBytes > 0) return;
    Atomics.store(this.#own, needsRoom, 0);
    this.#listener.onDrained();
  }

  #read(): void {
    const end = Atomics.load(this.#other, written);
    let position = this.#own[read];
    if (position === end) return;
    while (position !== end) {
      const incoming = this.#incoming;
      const at = position & (ringSizeBytes - 1);
      const lackingBytes = incoming.length - this.#filled;
      const sizeBytes = Math.min(lackingBytes, end - position | 0, ringSizeBytes - at);
      incoming.set(this.#source.subarray(at, at + sizeBytes), this.#filled);
      position = position + sizeBytes | 0;
      this.#filled += sizeBytes;
      if (sizeBytes < lackingBytes) continue;
      this.#filled = 0;
      const isHead = incoming === this.#head;
      this.#incoming = isHead ? new Uint8Array(new ByteReader(incoming).u32()) : this.#head;
      if (!isHead) this.#listener.onMessage(incoming);
    }
    Atomics.store(this.#own, read, position);
    if (Atomics.load(this.#other, needsRoom) === 1) this.#wakeOther();
  }
}

function wordsOf(memory: SharedArrayBuffer, side: number): Int32Array {
  return new Int32Array(memory, side * wordsSizeBytes, closed + 1);
}

function ringBell(words: Int32Array): void {
  Atomics.add(words, bell, 1);
  Atomics.notify(words, bell);
}
