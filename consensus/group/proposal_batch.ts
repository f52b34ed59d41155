/**
 * Commands that share an entry, from the first proposal until each has its answer.
 *
 * Commands are encoded straight into the payload of the entry, and the entry keeps that memory. The next
 * payload goes after it into the same buffer, so that neither a copy nor a small allocation is needed:
 *
 * ```
 * … earlier entries | machine's header | u32 length, command | u32 length, command | … free
 *                   └─ #start                                                        └─ #end
 * ```
 *
 * Invariants:
 *
 *  1. Command n of the payload belongs to waiter n.
 *  2. A proposal is answered once: later answers to it are dropped.
 *  3. Bytes before `#start` are not touched again.
 *
 * @module
 */
import { ByteWriter, invariant } from "../../storage/env/mod.ts";
import type { Entry } from "../raft/types.ts";
import type { StateMachine } from "./state_machine.ts";

// A proposal's promise and waiter, so that a flood of tiny commands is bounded as well.
const waiterSizeBytes = 128;

const bufferSizeBytesMin = 65_536;
/** Among many groups, most write only a few entries before they sleep again. */
const firstBufferSizeBytes = 2_048;

// A small entry in the core's cache keeps the whole buffer.
const bufferSizeBytesMax = 1_048_576;

interface Waiter<Result> {
  readonly resolve: (result: Result) => void;
  readonly reject: (error: unknown) => void;
  readonly deadlineMs: number;
  readonly operationCount: number;
  /** End of its command in the payload. */
  readonly end: number;
}

/** A reader behind a batch. */
export interface BatchReader {
  readonly deadlineMs: number;
  resolve(): void;
  reject(error: unknown): void;
}

export class ProposalBatch<Result> {
  /** Time of the first command, on the monotonic clock. */
  gatheringSinceMs = 0;
  /** Time at which it became an entry. */
  startedAtMs = 0;
  /** It becomes an entry even if the machine takes no more. */
  isUpkeep = false;
  /** It has overtaken a backlog, and takes urgent commands only. */
  isUrgent = false;
  /** Number of urgent batches that were inserted directly before it. */
  overtakenCount = 0;
  /** The entry that it has become. */
  entry: Entry | undefined;
  /** The member that made it an entry does not lead any more. */
  isOrphan = false;
  /** Number of commands, those already answered included. */
  count = 0;
  /** The sum of `ProposeOptions.operationCount` over its commands. */
  operationCount = 0;
  /** The sum of the shares of its commands. */
  share = 0;
  /** Earliest deadline of a waiter. */
  deadlineMs = Infinity;
  /** Readers that wait until it is decided. */
  readers: BatchReader[] = [];
  readonly #headerSizeBytes: number;
  #buffer = new ByteWriter(firstBufferSizeBytes);
  #start = 0;
  /** Undefined once answered. */
  #waiters: (Waiter<Result> | undefined)[] = [];
  /** End of the last command. */
  #end = 0;

  constructor(headerSizeBytes: number) {
    this.#headerSizeBytes = headerSizeBytes;
    this.clear();
  }

  /** All waiters are answered. */
  get isForgotten(): boolean {
    return this.#waiters.every((waiter) => waiter === undefined);
  }

  /** Size of header and commands. */
  get sizeBytes(): number {
    return this.#buffer.length - this.#start;
  }

  /** Its share of the bound on what waits. */
  get waitingBytes(): number {
    return this.sizeBytes - this.#headerSizeBytes + this.count * waiterSizeBytes;
  }

  /** Empties it, for another entry. */
  clear(): void {
    if (this.entry !== undefined) this.#leavePayload();
    else if (this.#buffer.buffer.length > bufferSizeBytesMax) this.#renewBuffer(bufferSizeBytesMin);
    this.#buffer.truncate(this.#start);
    this.#buffer.reserve(this.#headerSizeBytes);
    this.#waiters = [];
    this.#end = this.#buffer.length;
    this.count = 0;
    this.operationCount = 0;
    this.share = 0;
    this.deadlineMs = Infinity;
    this.isUpkeep = false;
    this.isUrgent = false;
    this.overtakenCount = 0;
    this.entry = undefined;
    this.isOrphan = false;
  }

  /**
   * Encodes a command after the others. Follow it by `join` or `discard`.
   *
   * @returns Its share of the bound on what waits.
   */
  encode(encode: (out: ByteWriter) => void): number {
    const start = this.#buffer.reserve(4);
    try {
      encode(this.#buffer);
    } catch (error) {
      this.discard();
      throw error;
    }
    const sizeBytes = this.#buffer.length - start;
    this.#buffer.u32At(start, sizeBytes - 4);
    return sizeBytes + waiterSizeBytes;
  }

  /** Removes the command encoded last. */
  discard(): void {
    this.#buffer.truncate(this.#end);
  }

  /** Moves the command encoded last to the end of another batch. */
  moveLastTo(target: ProposalBatch<Result>): void {
    target.#buffer.bytes(this.#buffer.buffer.subarray(this.#end, this.#buffer.length));
    this.discard();
  }

  /** Adds a waiter for the command encoded last. */
  join(deadlineMs: number, operationCount = 1): Promise<Result> {
    const { promise, resolve, reject } = Promise.withResolvers<Result>();
    this.#end = this.#buffer.length;
    this.#waiters.push({ resolve, reject, deadlineMs, operationCount, end: this.#end });
    this.count++;
    this.operationCount += operationCount;
    if (deadlineMs < this.deadlineMs) this.deadlineMs = deadlineMs;
    return promise;
  }

  /** Has the machine write its header, and returns the payload. */
  seal(machine: Pick<StateMachine<Result>, "sealHeader">): Uint8Array {
    invariant(this.count > 0, "An entry holds a command");
    const { buffer } = this.#buffer;
    machine.sealHeader?.(buffer, this.#start, this.operationCount);
    const payload = buffer.subarray(this.#start, this.#end);
    // A large command that was here has left a buffer that a small entry must not keep.
    const isSmall = buffer.length > bufferSizeBytesMax && payload.length < buffer.length / 2;
    return isSmall ? payload.slice() : payload;
  }

  /** Removes the commands whose deadline has passed, and rejects their waiters. */
  expireGathering(nowMs: number, error: () => unknown): void {
    const waiters = this.#waiters;
    const { buffer } = this.#buffer;
    let start = this.#start + this.#headerSizeBytes;
    let end = start;
    this.#waiters = [];
    this.deadlineMs = Infinity;
    for (const waiter of waiters) {
      invariant(waiter !== undefined, "A command that gathers has its waiter");
      if (waiter.deadlineMs < nowMs) {
        this.operationCount -= waiter.operationCount;
        waiter.reject(error());
      } else {
        buffer.copyWithin(end, start, waiter.end);
        end += waiter.end - start;
        this.#waiters.push({ ...waiter, end });
        this.deadlineMs = Math.min(this.deadlineMs, waiter.deadlineMs);
      }
      start = waiter.end;
    }
    this.count = this.#waiters.length;
    this.#end = end;
    this.#buffer.truncate(end);
  }

  /** Rejects the waiters whose deadline has passed. Their commands stay in the entry. */
  expireHanded(nowMs: number, error: () => unknown): void {
    if (nowMs <= this.deadlineMs) return;
    this.deadlineMs = Infinity;
    for (const [at, waiter] of this.#waiters.entries()) {
      if (waiter === undefined) continue;
      if (waiter.deadlineMs < nowMs) {
        this.#waiters[at] = undefined;
        waiter.reject(error());
      } else {
        this.deadlineMs = Math.min(this.deadlineMs, waiter.deadlineMs);
      }
    }
  }

  /** Answers each waiter with the result of its command. */
  resolve(results: readonly Result[]): void {
    invariant(
      results.length === this.count,
      () => `An entry of ${this.count} commands has ${results.length} results`,
    );
    for (let at = 0; at < results.length; at++) this.#waiters[at]?.resolve(results[at]);
  }

  /** Rejects all waiters. */
  reject(error: unknown): void {
    for (const waiter of this.#waiters) waiter?.reject(error);
  }

  /** Goes on after the payload, which is the entry's now, or in a new buffer once this one is full. */
  #leavePayload(): void {
    const { length, buffer } = this.#buffer;
    const { sizeBytes } = this;
    this.#start = length;
    if (buffer.length <= bufferSizeBytesMax && buffer.length - length >= sizeBytes) return;
    // For some entries of this size, or for one that is large and a little longer.
    const wantedBytes = Math.max(1.25 * sizeBytes, Math.min(4 * sizeBytes, bufferSizeBytesMax));
    // Every group would keep several buffers of the size of its last large command.
    const isKept = wantedBytes <= bufferSizeBytesMax || this.count > 1;
    this.#renewBuffer(Math.max(isKept ? Math.ceil(wantedBytes) : 0, bufferSizeBytesMin));
  }

  #renewBuffer(sizeBytes: number): void {
    this.#buffer = new ByteWriter(sizeBytes);
    this.#start = 0;
  }
}
