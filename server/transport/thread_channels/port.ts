/**
 * A port: calls and notes between two threads, or within one. All that is sent in one turn travels as one
 * message of a ring, in order; from 1 MiB on as several.
 *
 * ```
 * item       u8 code | varint id of the call, 0 for a note | content
 * content    of a named call: name | data (`data_codec.ts`); of a hot call and its answer: as their owner writes it
 * ```
 *
 * A port knows no time: it loses nothing, so a call ends with its answer or with the port. Each thread has its
 * own monotonic clock, so a deadline travels as the time that is left.
 *
 * Invariants:
 *
 *  1. A call is handled at most once. If the port fails it with `stopped` or `overloaded`, it had no effect.
 *  2. Memory is bounded: a full port refuses calls, answers are bounded by their calls, and a full port closes if
 *     notes come faster than they leave.
 *
 * A thread cannot announce its own exit, so the creator of the two ends calls `closePort`. Time
 * spent in the ring does not count against a call's deadline.
 *
 * @module
 */
import { ArchiveError, LinkError, ShardError } from "../../node/mod.ts";
import { ByteReader, ByteWriter, invariant } from "../../../storage/env/mod.ts";
import { RequestError } from "../../formats/errors.ts";
import { readData, writeData } from "./data_codec.ts";
import { closePort, type Defer, type PortEnd, Ring } from "./ring.ts";

export { closePort, type PortEnd, portEnds } from "./ring.ts";

/** Codes of hot calls begin here. */
export const hotCodeMin = 3;
const answerCode = 0;
const failureCode = 1;
const namedCode = 2;

const fullSizeBytes = 64 * 1_048_576;
/** Bytes of this size go from their owner into the ring, without a copy in between. */
const lentSizeBytesMin = 16_384;
const keptSizeBytesMax = 262_144;
/** A message is read whole, and each view of it keeps all of it in memory. */
const messageSizeBytesTarget = 1_048_576;

/** Options of a call. */
export interface CallOptions {
  /** Set if the call has no effect: it fails with `stopped` however the port closes. */
  readonly isRead?: boolean;
  /** Set if a full port must take it too. Its sender sees to it that there are few. */
  readonly isUrgent?: boolean;
}

/** Options of a call that has no effect. */
export const asRead: CallOptions = { isRead: true };
/** Options of a call that no load may refuse. */
export const asUrgent: CallOptions = { isUrgent: true };

interface OpenCall {
  resolve(answer: unknown): void;
  reject(error: unknown): void;
  read(answer: ByteReader): unknown;
  readonly isRead: boolean;
}

/**
 * One end of a port. It reads from the next turn on: set the handlers at once. Until it is opened, messages wait.
 *
 * Data is what `structuredClone` takes, without shared memory. Its bytes must not change once they are sent.
 */
export class Port {
  /** Called before each call, answer or note is sent. It may send a note, which then arrives first. */
  beforeSend: (() => void) | undefined;
  readonly #end: PortEnd;
  readonly #ring: Ring;
  readonly #onFatal: (error: unknown) => void;
  readonly #defer: Defer;
  readonly #named = new Map<string, (data: never) => unknown>();
  readonly #served: ((question: ByteReader, id: number) => void)[] = [];
  readonly #open = new Map<number, OpenCall>();
  readonly #onClose: (() => void)[] = [];
  #drained: PromiseWithResolvers<void> | undefined;
  #out = new MessageWriter();
  #lastId = 0;
  /** The ring has made up for the notes that were sent to a full port once it has written so many bytes. */
  #owedSizeBytes = 0;
  #isClosed = false;

  /**
   * @param onFatal Called when the handler of a note fails, since no caller receives that error.
   * @param defer With that of a simulation, two ends in one thread run in virtual time.
   */
  constructor(end: PortEnd, onFatal: (error: unknown) => void, defer: Defer = setImmediate) {
    this.#defer = defer;
    this.#end = end;
    this.#onFatal = onFatal;
    this.#ring = new Ring(end, {
      onMessage: (message) => this.#receive(new ByteReader(message)),
      onDrained: () => this.#tellDrained(),
      onClosed: () => this.close(),
    }, defer);
    this.serve(namedCode, (question, id) => {
      const name = readData<string>(question);
      const data = readData(question);
      const handler = this.#named.get(name);
      invariant(handler !== undefined, () => `A port has a handler for ${name}`);
      const answer = handler(data as never);
      if (answer instanceof Promise) this.answerLater(id, writeData, answer);
      else this.answer(id, writeData, answer);
    });
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** True while the other side is far behind. A sender of many notes waits for `drained` then. */
  get isFull(): boolean {
    return this.unsentSizeBytes >= fullSizeBytes;
  }

  /** Bytes that have not left this thread yet. */
  get unsentSizeBytes(): number {
    return this.#ring.queuedSizeBytes + this.#out.sizeBytes;
  }

  /** Sets the handler of the calls and notes of a name. They reach it in the order of their sending. */
  handle<Data>(name: string, handler: (data: Data) => unknown): void {
    this.#named.set(name, handler);
  }

  /**
   * Calls a handler of the other side, and rejects with its error.
   *
   * @throws {ShardError} `stopped`, `overloaded`; `outcome_unknown` if the port closes before the answer.
   */
  call<Answer>(name: string, data?: unknown, options?: CallOptions): Promise<Answer> {
    const write = (out: ByteWriter) => writeNamed(out, name, data);
    return this.ask(namedCode, write, readData<Answer>, options);
  }

  /** Calls a handler of the other side, and wants no answer. Does nothing on a closed port. */
  note(name: string, data?: unknown): void {
    const { isFull } = this;
    const ring = this.#ring;
    const before = ring.writtenSizeBytes + this.unsentSizeBytes;
    this.#add(namedCode, 0, (out) => writeNamed(out, name, data), undefined);
    if (!isFull) return;
    const sizeBytes = ring.writtenSizeBytes + this.unsentSizeBytes - before;
    this.#owedSizeBytes = Math.max(this.#owedSizeBytes, ring.writtenSizeBytes) + sizeBytes;
    if (this.#owedSizeBytes - ring.writtenSizeBytes >= fullSizeBytes) this.close();
  }

  /** Makes a hot call, which is bytes in both directions. It fails as `call` does. */
  ask<Answer>(
    code: number,
    write: (out: ByteWriter) => void,
    read: (answer: ByteReader) => Answer,
    { isRead = false, isUrgent = false }: CallOptions = {},
  ): Promise<Answer> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw threadEnded();
      if (this.isFull && !isUrgent) {
        throw new ShardError("overloaded", "An internal thread is overloaded; retry later");
      }
      const id = this.#lastId = this.#lastId % 0x3fffffff + 1;
      this.#add(code, id, write, undefined);
      this.#open.set(id, { resolve, reject, read, isRead });
    });
  }

  /** Sets the handler of a hot call. It reads the whole question first; then it answers, fails or throws. */
  serve(code: number, handler: (question: ByteReader, id: number) => void): void {
    this.#served[code] = handler;
  }

  /** Answers a hot call. */
  answer<Answer>(id: number, write: (out: ByteWriter, answer: Answer) => void, answer: Answer) {
    if (id === 0) return;
    try {
      this.#add(answerCode, id, write, answer);
    } catch (error) {
      this.#fail(id, error);
    }
  }

  /** Answers a hot call with the outcome of a promise. */
  answerLater<Answer>(
    id: number,
    write: (out: ByteWriter, answer: Answer) => void,
    answer: Promise<Answer>,
  ): void {
    answer.then((known) => this.answer(id, write, known), (error) => this.#fail(id, error));
  }

  /** Resolves once all that was sent has left this thread, or the port is closed. */
  drained(): Promise<void> {
    if (this.#isClosed || this.#isDrained) return Promise.resolve();
    return (this.#drained ??= Promise.withResolvers()).promise;
  }

  /** Adds a listener that is called once, whichever side closes the port. */
  onClose(listener: () => void): void {
    if (this.#isClosed) listener();
    else this.#onClose.push(listener);
  }

  /** Closes both ends. Of what was sent, all arrives that fits into the ring: see `drained`. */
  close(): void {
    if (this.#isClosed) return;
    this.#flush();
    this.#isClosed = true;
    closePort(this.#end);
    const message = "An internal thread exited during the operation";
    for (const { reject, isRead } of this.#open.values()) {
      reject(isRead ? threadEnded() : new ShardError("outcome_unknown", message));
    }
    this.#open.clear();
    this.#drained?.resolve();
    for (const listener of this.#onClose.splice(0)) listener();
  }

  get #isDrained(): boolean {
    return this.#out.isEmpty && this.#ring.queuedSizeBytes === 0;
  }

  #tellDrained(): void {
    if (!this.#isDrained) return;
    this.#drained?.resolve();
    this.#drained = undefined;
  }

  #fail(id: number, error: unknown): void {
    if (id === 0) this.#onFatal(error);
    else this.#add(failureCode, id, writeData, plainError(error));
  }

  /** Adds an item to the message of this turn. A hot path: the content comes without a closure. */
  #add<T>(code: number, id: number, write: (out: ByteWriter, content: T) => void, content: T) {
    this.beforeSend?.();
    if (this.#isClosed) return;
    if (this.#out.sizeBytes >= messageSizeBytesTarget) this.#flush();
    const out = this.#out;
    const start = out.length;
    if (out.isEmpty) this.#defer(this.#flush);
    try {
      out.u8(code);
      out.varint(id);
      write(out, content);
    } catch (error) {
      out.truncate(start);
      throw error;
    }
  }

  readonly #flush = (): void => {
    const out = this.#out;
    if (out.isEmpty) return;
    this.#ring.send(out.take());
    const isSpent = this.#ring.queuedSizeBytes > 0 || out.buffer.length > keptSizeBytesMax;
    if (isSpent) this.#out = new MessageWriter();
  };

  #receive(message: ByteReader): void {
    while (message.remaining > 0 && !this.#isClosed) {
      const code = message.u8();
      const id = message.varint();
      if (code === answerCode || code === failureCode) {
        const call = this.#open.get(id);
        invariant(call !== undefined, "A call has one answer");
        this.#open.delete(id);
        if (code === answerCode) call.resolve(call.read(message));
        else call.reject(errorOf(readData(message)));
        continue;
      }
      try {
        const handler = this.#served[code];
        handler(message, id);
      } catch (error) {
        this.#fail(id, error);
      }
    }
  }
}

/** A message behind four bytes for its length. Large bytes are only noted, with their place. */
class MessageWriter extends ByteWriter {
  #lent: { readonly at: number; readonly bytes: Uint8Array }[] = [];
  #lentSizeBytes = 0;

  constructor() {
    super();
    this.reserve(4);
  }

  get isEmpty(): boolean {
    return this.length === 4;
  }

  get sizeBytes(): number {
    return this.length - 4 + this.#lentSizeBytes;
  }

  override bytes(bytes: Uint8Array): void {
    if (bytes.length < lentSizeBytesMin) return super.bytes(bytes);
    this.#lent.push({ at: this.length, bytes });
    this.#lentSizeBytes += bytes.length;
  }

  override truncate(length: number): void {
    super.truncate(length);
    this.#lent = this.#lent.filter(({ at }) => at <= length);
    this.#lentSizeBytes = this.#lent.reduce((sum, { bytes }) => sum + bytes.length, 0);
  }

  /** Returns the pieces, valid until the next write, and begins the next message. */
  take(): Uint8Array[] {
    this.u32At(0, this.sizeBytes);
    const pieces = [];
    let start = 0;
    for (const { at, bytes } of this.#lent) {
      pieces.push(this.buffer.subarray(start, at), bytes);
      start = at;
    }
    if (start < this.length) pieces.push(this.buffer.subarray(start, this.length));
    this.truncate(4);
    return pieces;
  }
}

/** Returns the failure of a call that has had no effect, since its port is closed. */
function threadEnded(): ShardError {
  return new ShardError("stopped", "An internal thread has exited");
}

function writeNamed(out: ByteWriter, name: string, data: unknown): void {
  writeData(out, name);
  writeData(out, data);
}

/** An error as plain data. */
export type PlainError = Pick<Error, "name" | "message" | "stack">;

const errorClasses = [ShardError, RequestError, ArchiveError, LinkError];

/** Returns an error as plain data, for one that stands within an answer. Its cause stays behind. */
export function plainError(thrown: unknown): PlainError {
  const error = thrown instanceof Error ? thrown : new Error(String(thrown));
  const { name, message } = error;
  // Formatting a stack is slow, and each operation of a batch may fail with an expected error.
  if (errorClasses.some((known) => error instanceof known)) return { ...error, name, message };
  return { name, message, stack: error.stack };
}

/** Returns the error again. It has its class and fields if a client can tell it from others. */
export function errorOf({ message, ...fields }: PlainError): Error {
  const known = errorClasses.find(({ name }) => name === fields.name) ?? Error;
  return Object.assign(Reflect.construct(Error, [message], known), fields);
}
