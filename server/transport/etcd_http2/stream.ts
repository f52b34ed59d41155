/**
 * One request and its response, with flow control in both directions.
 *
 * @module
 */
import { ErrorCode, Flag, FrameType } from "./frames.ts";
import type { Field } from "./hpack.ts";
import type { Holder, MemoryAccount } from "./memory.ts";
import type { RequestHead } from "./request_head.ts";
import type { Sender, Source } from "./sender.ts";

/**
 * A stream as its handler sees it. After a reset its methods send nothing. The handler must still call `respond`:
 * until then the stream counts against the limits, so that cancelling requests cannot start unbounded work.
 */
export interface HttpStream {
  readonly head: RequestHead;
  /** True once the whole request has arrived. */
  readonly isInputOver: boolean;
  readonly isClosed: boolean;
  /** Called when there is input to read, or it has ended. */
  onInput: (() => void) | undefined;
  /** Called when a `write` that returned false has been sent. */
  onDrain: (() => void) | undefined;
  /** Called if the stream closes before both directions are complete. */
  onAbort: (() => void) | undefined;
  /** Takes the input so far, and lets the client send more. */
  read(): Uint8Array<ArrayBuffer>;
  respond(status: number, headers: readonly Field[], isLast: boolean): void;
  /** Sends bytes, which must not change. After false, only `end` may be called before `onDrain`. */
  write(bytes: Uint8Array): boolean;
  /** Ends the response after what has been written. */
  end(trailers: readonly Field[]): void;
  reset(code: number): void;
}

/** What a stream needs from its connection. */
export interface StreamHost {
  readonly sender: Sender;
  readonly memory: MemoryAccount;
  /** Called once, when the stream is closed and no handler works on it. */
  retire(stream: Stream): void;
}

/** The input that a stream may have unread. */
export const receiveWindowBytes = 262_144;
/** Small requests share an allocation of this size, and each may keep all of it alive. */
const slabSizeBytes = 4_096;
const noBytes = new Uint8Array(0);
let slab = new ArrayBuffer(slabSizeBytes);
let slabOffset = 0;

/** The state of a stream. */
export class Stream implements HttpStream, Source, Holder {
  readonly id: number;
  readonly head: RequestHead;
  isInputOver = false;
  isClosed = false;
  onInput: (() => void) | undefined;
  onDrain: (() => void) | undefined;
  onAbort: (() => void) | undefined;
  /** Negative if the client has reduced its initial window. */
  sendWindowBytes = 0;
  reservedBytes = 0;
  phase: "new" | "handling" | "responding" = "new";
  readonly #host: StreamHost;
  #input: Uint8Array<ArrayBuffer> = noBytes;
  #inputBytes = 0;
  #receivedBytes = 0;
  #unacknowledgedBytes = 0;
  #output: Uint8Array = noBytes;
  #outputOffset = 0;
  #trailers: readonly Field[] | undefined;
  #heldBytes = 0;
  #stalledMs = 0;

  constructor(host: StreamHost, id: number, head: RequestHead) {
    this.#host = host;
    this.id = id;
    this.head = head;
  }

  get unreadBytes(): number {
    return this.#inputBytes;
  }

  /** Takes input. Returns the code of a stream error, if there is one. */
  receive(bytes: Uint8Array, paddedBytes: number, isLast: boolean): number | undefined {
    if (this.isInputOver) return ErrorCode.streamClosed;
    this.#unacknowledgedBytes += paddedBytes;
    if (this.#unacknowledgedBytes > receiveWindowBytes) return ErrorCode.flowControl;
    const totalBytes = this.#receivedBytes += bytes.length;
    const { contentLength = totalBytes } = this.head;
    if (isLast ? totalBytes !== contentLength : totalBytes > contentLength) {
      return ErrorCode.protocol;
    }
    this.isInputOver = isLast;
    if (bytes.length > 0) this.#append(bytes);
    if (this.#inputBytes > 0 || isLast) this.onInput?.();
    else this.#acknowledge();
    if (this.phase !== "new") this.account();
    return undefined;
  }

  read(): Uint8Array<ArrayBuffer> {
    const input = this.#input;
    const bytes = this.#inputBytes === input.length ? input : input.slice(0, this.#inputBytes);
    this.#input = noBytes;
    this.#inputBytes = 0;
    this.#acknowledge();
    this.account();
    return bytes;
  }

  respond(status: number, headers: readonly Field[], isLast: boolean): void {
    this.phase = "responding";
    if (this.isClosed) return this.#host.retire(this);
    this.#host.sender.frames.headers(this.id, status, headers, isLast);
    if (isLast) this.#complete();
  }

  write(bytes: Uint8Array): boolean {
    if (this.isClosed || bytes.length === 0) return true;
    const { sender } = this.#host;
    if (bytes.length <= Math.min(this.sendWindowBytes, sender.allowedBytes)) {
      this.sendWindowBytes -= bytes.length;
      sender.data(this.id, bytes);
      return true;
    }
    this.#output = bytes;
    this.#outputOffset = this.#stalledMs = 0;
    this.addWindow(0);
    this.account();
    return this.#output === noBytes;
  }

  end(trailers: readonly Field[]): void {
    this.#trailers = trailers;
    if (this.isClosed || this.#output !== noBytes) return;
    const { frames } = this.#host.sender;
    if (trailers.length > 0) frames.headers(this.id, undefined, trailers, true);
    else frames.frame(FrameType.data, Flag.endStream, this.id);
    this.#complete();
  }

  reset(code: number): void {
    if (!this.isClosed) this.#host.sender.frames.integer(FrameType.reset, this.id, code);
    this.abort();
  }

  /** Closes the stream without telling the client. */
  abort(): void {
    if (this.isClosed) return;
    this.#host.sender.remove(this);
    this.#close();
    // Not at once: the handler may be in the middle of the call that has caused this.
    queueMicrotask(() => this.onAbort?.());
  }

  /** gRPC clients reopen a stream after INTERNAL_ERROR, but not after CANCEL or ENHANCE_YOUR_CALM. */
  shed(): void {
    this.reset(ErrorCode.internal);
  }

  addWindow(addedBytes: number): void {
    this.sendWindowBytes += addedBytes;
    if (this.#output !== noBytes && this.sendWindowBytes > 0) this.#host.sender.enqueue(this);
  }

  sendFrame(): void {
    const { sender } = this.#host;
    const start = this.#outputOffset;
    const count = Math.min(this.#output.length - start, this.sendWindowBytes, sender.allowedBytes);
    if (count <= 0) return;
    sender.data(this.id, this.#output.subarray(start, this.#outputOffset += count));
    this.#stalledMs = 0;
    if (this.#outputOffset === this.#output.length) this.#output = noBytes;
    this.addWindow(-count);
    if (this.#output !== noBytes) return;
    this.account();
    if (this.#trailers === undefined) this.onDrain?.();
    else this.end(this.#trailers);
  }

  /** Returns the time for which its output has made no progress. */
  tick(elapsedMs: number): number {
    return this.#output === noBytes ? 0 : this.#stalledMs += elapsedMs;
  }

  /** Counts its buffers, which may close it. */
  account(): void {
    const sizeBytes = this.#input.length + this.#output.length;
    if (sizeBytes !== this.#heldBytes) this.#host.memory.hold(this, this.#heldBytes = sizeBytes);
  }

  /** Copies, because a view would keep a whole read of the socket alive. */
  #append(bytes: Uint8Array): void {
    const old = this.#input;
    const sizeBytes = this.#inputBytes + bytes.length;
    if (sizeBytes > old.length) {
      this.#input = this.#receivedBytes === bytes.length
        ? allocate(sizeBytes)
        : new Uint8Array(Math.max(sizeBytes, 2 * old.length));
      if (old.length > 0) this.#input.set(old);
    }
    this.#input.set(bytes, this.#inputBytes);
    this.#inputBytes = sizeBytes;
  }

  #acknowledge(): void {
    const sizeBytes = this.#unacknowledgedBytes;
    if (sizeBytes < receiveWindowBytes / 4 || this.isInputOver || this.isClosed) return;
    this.#host.sender.frames.integer(FrameType.windowUpdate, this.id, sizeBytes);
    this.#unacknowledgedBytes = 0;
  }

  /** A client that is still sending is told to stop (RFC 9113, 8.1). */
  #complete(): void {
    if (this.isInputOver) this.#close();
    else this.reset(ErrorCode.none);
  }

  #close(): void {
    this.isClosed = true;
    this.#input = this.#output = noBytes;
    this.#inputBytes = 0;
    this.account();
    if (this.phase !== "handling") this.#host.retire(this);
  }
}

function allocate(sizeBytes: number): Uint8Array<ArrayBuffer> {
  if (sizeBytes > slabSizeBytes / 2) return new Uint8Array(sizeBytes);
  if (slabOffset + sizeBytes > slabSizeBytes) {
    slab = new ArrayBuffer(slabSizeBytes);
    slabOffset = 0;
  }
  slabOffset += sizeBytes;
  return new Uint8Array(slab, slabOffset - sizeBytes, sizeBytes);
}
