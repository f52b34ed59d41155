/**
 * Calls between nodes: their identity, and their failures as bytes.
 *
 * A call is named by the process that makes it and a number. The process is its incarnation,
 * another one at each start of a node. The number rises by one with each call of the same target.
 * Answers name the same two.
 *
 * Large frames take another connection than small ones, so a call may arrive behind thousands that
 * left after it. The receiver remembers the highest number of each process and the numbers below it
 * that have not come.
 *
 * Invariants:
 *
 *  1. A call settles once: answered, refused, past its deadline, or its connection lost.
 *  2. A call whose frame arrives twice runs once.
 *  3. An answer reaches the process that made the call, or nobody.
 *
 * @module
 */
import {
  ByteReader,
  ByteWriter,
  type Clock,
  CodedError,
  MalformedBytesError,
  type Timer,
} from "../../storage/env/mod.ts";
import { ConsensusError, type ConsensusErrorCode } from "../errors.ts";
import type { NodeId } from "../raft/types.ts";

/** A call that waits for its answer. */
interface OpenCall {
  readonly deadlineMs: number;
  readonly resolve: (answer: Uint8Array) => void;
  readonly reject: (error: unknown) => void;
}

interface Target {
  lastNumber: number;
  readonly open: Map<number, OpenCall>;
}

/** Time by which a deadline may be missed. */
const checkMs = 20;
const checkMsMax = 500;
const noResponse = Promise.resolve(new Uint8Array(0));

/**
 * Calls that this process has made. One timer checks all deadlines: a timer each costs more than
 * the call.
 */
export class SentCalls {
  readonly incarnation: number;
  readonly #clock: Clock;
  readonly #targets = new Map<NodeId, Target>();
  #timer: Timer | undefined;
  #dueMs = Infinity;
  #isClosed = false;

  constructor(clock: Clock, incarnation: number) {
    this.#clock = clock;
    this.incarnation = incarnation;
  }

  /** Adds a call and returns its number. */
  add(target: NodeId, deadlineMs: number): { number: number; promise: Promise<Uint8Array> } {
    const calls = this.#callsOf(target);
    const number = ++calls.lastNumber;
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    calls.open.set(number, { deadlineMs, resolve, reject });
    this.#arm(deadlineMs);
    return { number, promise };
  }

  /** Returns the number of a call that expects no response, and is settled already. */
  addNotification(target: NodeId): { number: number; promise: Promise<Uint8Array> } {
    return { number: ++this.#callsOf(target).lastNumber, promise: noResponse };
  }

  /** Removes an answered call; `undefined` if it has settled, or another process made it. */
  take(target: NodeId, incarnation: number, number: number): OpenCall | undefined {
    if (incarnation !== this.incarnation) return undefined;
    const open = this.#targets.get(target)?.open;
    const call = open?.get(number);
    open?.delete(number);
    return call;
  }

  /** Fails a call that has not settled. */
  fail(target: NodeId, number: number, code: ConsensusErrorCode, reason: string): void {
    const call = this.take(target, this.incarnation, number);
    call?.reject(new ConsensusError(code, `Cannot call node ${target}: ${reason}`));
  }

  /** Fails all calls of a node whose connection is lost. It may have received them. */
  lost(target: NodeId, reason = "the connection was lost"): void {
    for (const number of [...this.#targets.get(target)?.open.keys() ?? []]) {
      this.fail(target, number, "outcome_unknown", reason);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const target of this.#targets.keys()) this.lost(target, "the channel was closed");
  }

  #callsOf(target: NodeId): Target {
    return this.#targets.getOrInsertComputed(target, () => ({ lastNumber: 0, open: new Map() }));
  }

  #arm(dueMs: number): void {
    if ((this.#timer !== undefined && this.#dueMs <= dueMs + checkMs) || this.#isClosed) return;
    this.#timer?.cancel();
    this.#dueMs = dueMs;
    const delayMs = Math.ceil(dueMs - this.#clock.monotonicMs());
    this.#timer = this.#clock.setTimer(Math.min(Math.max(delayMs, 1), checkMsMax), () => {
      this.#timer = undefined;
      const nowMs = this.#clock.monotonicMs();
      let nextMs: number | undefined;
      for (const [target, { open }] of this.#targets) {
        for (const [number, { deadlineMs }] of open) {
          if (deadlineMs <= nowMs) {
            this.fail(target, number, "outcome_unknown", "it did not respond before the deadline");
          } else nextMs = Math.min(nextMs ?? Infinity, deadlineMs);
        }
      }
      if (nextMs !== undefined) this.#arm(Math.max(nextMs, nowMs + checkMs));
    });
  }
}

interface Caller {
  readonly incarnation: number;
  lastNumber: number;
  /** Numbers below the last that may still come, in rising order. All others have come. */
  readonly missing: Set<number>;
}

const missingCountMax = 8_192;
const incarnationCountMax = 4;

/** Calls of other nodes that have come. */
export class ReceivedCalls {
  /** The last processes of each node, the newest last. */
  readonly #callers = new Map<NodeId, Caller[]>();

  /**
   * Notes a call, and tells whether it is the first copy. A call that is older than all remembered
   * ones counts as a copy: better lost than done twice.
   */
  isNew(source: NodeId, incarnation: number, number: number): boolean {
    const caller = this.#callerOf(source, incarnation);
    const { lastNumber, missing } = caller;
    if (number <= lastNumber) return missing.delete(number);
    caller.lastNumber = number;
    if (number === lastNumber + 1) return true;
    const oldestMissing = Math.max(lastNumber + 1, number - missingCountMax);
    for (let between = oldestMissing; between < number; between++) missing.add(between);
    for (const oldest of missing) {
      if (missing.size <= missingCountMax) break;
      missing.delete(oldest);
    }
    return true;
  }

  #callerOf(source: NodeId, incarnation: number): Caller {
    const callers = this.#callers.getOrInsert(source, []);
    let caller = callers.find((other) => other.incarnation === incarnation);
    if (caller === undefined) {
      caller = { incarnation, lastNumber: 0, missing: new Set() };
      callers.push(caller);
      if (callers.length > incarnationCountMax) callers.shift();
    }
    return caller;
  }
}

/** Details of a failure, as JSON. */
export type CallDetails = Readonly<Record<string, unknown>>;

/** The called node has refused a call, with a stable code that the handler defines. */
export class PeerCallError extends CodedError {
  override readonly name = "PeerCallError";
  readonly details: CallDetails;

  constructor(code: string, message: string, details: CallDetails = {}) {
    super(code, message);
    this.details = details;
  }
}

/** Tells whether an error is one of those with which a call to a peer can fail. */
export function isCallFailure(error: unknown): error is ConsensusError | PeerCallError {
  return error instanceof ConsensusError || error instanceof PeerCallError;
}

/** A rejection handler that turns the failure of a call into undefined. */
export function ignoreCallFailure(error: unknown): undefined {
  if (!isCallFailure(error)) throw error;
}

/** Code of a handler that has failed in a way it should not. */
const callFailed = "internal_error";
const textSizeBytesMax = 16_384;
const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Encodes a failure: `varint length, code | varint length, text | varint length, JSON`. */
export function encodeCallError(error: unknown): Uint8Array {
  const out = new ByteWriter(128);
  const failure = error instanceof PeerCallError
    ? error
    : new PeerCallError(callFailed, String(error));
  out.latin1Prefixed(failure.code);
  out.bytesPrefixed(encoder.encode(failure.message.slice(0, textSizeBytesMax)));
  out.bytesPrefixed(encoder.encode(JSON.stringify(failure.details)));
  return out.copy();
}

/** Decodes a failure. @throws {MalformedBytesError} */
export function decodeCallError(bytes: Uint8Array): PeerCallError {
  const reader = new ByteReader(bytes);
  const code = reader.latin1Prefixed();
  const text = decoder.decode(reader.bytesPrefixed());
  const details: unknown = parse(decoder.decode(reader.bytesPrefixed()));
  reader.expectEnd();
  if (typeof details !== "object" || details === null) {
    throw new MalformedBytesError("Invalid error response: its details are not an object");
  }
  return new PeerCallError(code, text, { ...details });
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw new MalformedBytesError("Invalid error response: its details are not JSON");
  }
}
