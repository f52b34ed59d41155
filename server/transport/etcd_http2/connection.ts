/**
 * The server side of an HTTP/2 connection (RFC 9113), without push and priorities.
 *
 * Requests are dispatched after each read of the socket. So a small one is usually complete by then, and one that was
 * cancelled in the same read costs no work.
 *
 * @module
 */
import type { Duplex } from "node:stream";
import { FrameReader } from "./frame_reader.ts";
import {
  ConnectionError,
  ErrorCode,
  Flag,
  FrameType,
  payloadSizeBytesMax,
  readUint31,
  Setting,
  windowBytesDefault,
  windowBytesMax,
} from "./frames.ts";
import { type Field, listSizeOf, tableSizeBytesMax } from "./hpack.ts";
import type { Holder, MemoryAccount } from "./memory.ts";
import { isPseudo, isRegular, parseHead } from "./request_head.ts";
import { Sender } from "./sender.ts";
import { type HttpStream, receiveWindowBytes, Stream, type StreamHost } from "./stream.ts";

/** Options of an {@linkcode Http2Connection}. */
export interface Http2Options {
  readonly streamCountMax: number;
  /** The time for the preface, and for a frame or header block once it has begun. */
  readonly headersMs: number;
  /** The time without streams and input, and the time for which a client may leave output unread. */
  readonly idleMs: number;
  readonly memory: MemoryAccount;
  /** Handles a request. The handler limits the time for its body. */
  onStream(stream: HttpStream): void;
  /** Called when the connection can take no further stream. */
  onStreamLimit(streamCount: number): void;
  /** Called when an error ends the connection. Anything but a `ConnectionError` is a bug. */
  onError(error: unknown): void;
}

const headerListSizeBytesMax = 16_384;
/** It is replenished on arrival, so that a slow stream blocks no other. The budget bounds the buffers. */
const connectionWindowBytes = 4_194_304;
/** The memory of a request without its headers and body. */
const streamOverheadBytes = 4_096;
/** Closing a socket that still receives would reset it, and could discard the last frames. */
const lingerMs = 1_000;
/**
 * A frame that advances no request costs a credit, and a client without credit is disconnected. It may also cancel all
 * its streams at once. Clients answer DATA with window updates and pings, so sending it earns credit.
 */
const credits = { burst: 10_000, perMs: 1, perDataFrame: 4 } as const;
const noBytes = new Uint8Array(0);

/** Serves one socket. Its owner passes the input to `receive`, and calls `tick` periodically. */
export class Http2Connection {
  readonly #socket: Duplex;
  readonly #options: Http2Options;
  readonly #reader: FrameReader;
  readonly #sender: Sender;
  readonly #host: StreamHost;
  readonly #holder: Holder = { shed: () => this.destroy() };
  /** Includes closed streams whose handler has not responded yet. */
  readonly #streams = new Map<number, Stream>();
  #undispatched: Stream[] = [];
  #state: "open" | "draining" | "closed" = "open";
  #highestId = 0;
  #acceptedId = 0;
  #initialWindowBytes = windowBytesDefault;
  #unacknowledgedBytes = 0;
  #spentCredits = 0;
  #creditedFrameCount = 0;
  #lastProgress = 0;
  #incompleteMs = 0;
  #quietMs = 0;

  constructor(socket: Duplex, options: Http2Options) {
    this.#socket = socket;
    this.#options = options;
    this.#reader = new FrameReader({
      onHeaders: this.#onHeaders.bind(this),
      onData: this.#onData.bind(this),
      onControl: this.#onControl.bind(this),
    });
    const sender = this.#sender = new Sender(socket, () => this.#account());
    this.#host = { sender, memory: options.memory, retire: (stream) => this.#retire(stream) };
    for (const event of ["error", "close"]) socket.on(event, () => this.destroy());
    sender.frames.settings([
      [Setting.maxConcurrentStreams, options.streamCountMax],
      [Setting.initialWindowSize, receiveWindowBytes],
      [Setting.maxHeaderListSize, headerListSizeBytesMax],
    ]);
    sender.frames.integer(FrameType.windowUpdate, 0, connectionWindowBytes - windowBytesDefault);
  }

  /** Processes input. Never throws. */
  receive(chunk: Uint8Array): void {
    if (this.#state === "closed") return;
    this.#quietMs = 0;
    try {
      this.#reader.read(chunk);
      this.#dispatch();
    } catch (error) {
      this.#fail(error);
    }
    this.#sender.flush();
  }

  /** Applies the time limits. It counts ticks, so that a stalled event loop is not held against the client. */
  tick(elapsedMs: number): void {
    const { headersMs, idleMs } = this.#options;
    const { isIncomplete, progress } = this.#reader;
    this.#quietMs += elapsedMs;
    if (this.#sender.tick(elapsedMs) > idleMs) return this.destroy();
    if (this.#state === "closed") {
      if (this.#quietMs > (this.#socket.writableLength > 0 ? headersMs : lingerMs)) this.destroy();
      return;
    }
    this.#spentCredits = Math.max(0, this.#spentCredits - elapsedMs * credits.perMs);
    const isStuck = isIncomplete && progress === this.#lastProgress && !this.#socket.isPaused();
    this.#lastProgress = progress;
    this.#incompleteMs = isStuck ? this.#incompleteMs + elapsedMs : 0;
    if (this.#incompleteMs > headersMs) return this.destroy();
    for (const stream of this.#streams.values()) {
      this.#quietMs = 0;
      if (stream.tick(elapsedMs) > idleMs) stream.shed();
    }
    if (this.#quietMs > idleMs) this.shutdown();
  }

  /** Takes no more requests, and closes the connection after the open ones. */
  shutdown(): void {
    if (this.#state !== "open") return;
    this.#state = "draining";
    this.#sender.frames.goAway(this.#acceptedId, ErrorCode.none, "");
    if (this.#streams.size === 0) this.#close();
  }

  /** Closes the connection at once. */
  destroy(): void {
    this.#socket.destroy();
    this.#close();
    this.#account();
  }

  #close(): void {
    this.#state = "closed";
    this.#quietMs = 0;
    this.#undispatched = [];
    for (const stream of this.#streams.values()) stream.abort();
    this.#sender.end();
  }

  #fail(error: unknown): void {
    const { code, message } = error instanceof ConnectionError
      ? error
      : { code: ErrorCode.internal, message: "" };
    this.#sender.frames.goAway(this.#acceptedId, code, message);
    this.#options.onError(error);
    this.#close();
  }

  #account(): void {
    const sizeBytes = this.#reader.heldBytes + this.#sender.heldBytes;
    this.#options.memory.hold(this.#holder, this.#socket.destroyed ? 0 : sizeBytes);
  }

  #retire(stream: Stream): void {
    if (!this.#streams.delete(stream.id)) return;
    this.#options.memory.release(stream.reservedBytes);
    if (this.#state === "draining" && this.#streams.size === 0) this.#close();
  }

  #dispatch(): void {
    const { memory, onStream, onStreamLimit } = this.#options;
    for (const stream of this.#undispatched.splice(0)) {
      if (stream.isClosed) continue;
      const sizeBytes = streamOverheadBytes + listSizeOf(stream.head.headers) +
        stream.head.path.length + stream.head.authority.length + stream.unreadBytes;
      if (!memory.reserve(sizeBytes)) {
        onStreamLimit(this.#streams.size);
        this.#refuse(stream.id, ErrorCode.refusedStream);
        continue;
      }
      stream.reservedBytes = sizeBytes;
      stream.phase = "handling";
      try {
        onStream(stream);
      } catch (error) {
        this.#retire(stream);
        stream.abort();
        throw error;
      }
      stream.account();
    }
  }

  #spend(count: number): void {
    const { dataFrameCount } = this.#sender;
    const earned = (dataFrameCount - this.#creditedFrameCount) * credits.perDataFrame;
    this.#creditedFrameCount = dataFrameCount;
    this.#spentCredits = Math.max(0, this.#spentCredits - earned) + count;
    if (this.#spentCredits <= credits.burst + this.#options.streamCountMax) return;
    throw new ConnectionError("enhanceYourCalm", "too many frames advance no request");
  }

  /** Reports a stream error. */
  #refuse(id: number, code: number): void {
    this.#spend(1);
    const stream = this.#streams.get(id);
    if (stream === undefined) this.#sender.frames.integer(FrameType.reset, id, code);
    else stream.reset(code);
  }

  /** Returns undefined for a closed stream, whose frames may have crossed its reset and are ignored. */
  #streamOf(id: number): Stream | undefined {
    if (id > this.#highestId || id % 2 === 0) {
      throw new ConnectionError("protocol", `the client has not opened stream ${id}`);
    }
    const stream = this.#streams.get(id);
    return stream?.isClosed ? undefined : stream;
  }

  #onHeaders(id: number, fields: Field[], isLast: boolean): void {
    const { streamCountMax, onStreamLimit } = this.#options;
    const sizeBytes = listSizeOf(fields);
    const isTooLarge = sizeBytes > headerListSizeBytesMax;
    // A few bytes can refer to large fields of the table.
    if (sizeBytes > tableSizeBytesMax) this.#spend(isTooLarge ? 100 : credits.perDataFrame);
    if (id <= this.#highestId || id % 2 === 0) {
      return this.#onTrailers(id, fields, isLast && !isTooLarge);
    }
    this.#highestId = id;
    if (this.#state !== "open" || this.#streams.size >= streamCountMax) {
      return this.#refuse(id, ErrorCode.refusedStream);
    }
    if (isTooLarge) {
      this.#sender.frames.headers(id, 431, [], true);
      return isLast ? undefined : this.#refuse(id, ErrorCode.none);
    }
    const head = parseHead(fields);
    if (head === undefined) return this.#refuse(id, ErrorCode.protocol);
    const stream = new Stream(this.#host, this.#acceptedId = id, head);
    stream.sendWindowBytes = this.#initialWindowBytes;
    this.#streams.set(id, stream);
    this.#undispatched.push(stream);
    if (this.#streams.size === streamCountMax) onStreamLimit(streamCountMax);
    if (isLast) this.#onData(id, noBytes, 0, true);
  }

  #onTrailers(id: number, fields: Field[], isAcceptable: boolean): void {
    const stream = this.#streamOf(id);
    if (stream === undefined) {
      if (fields.some(isPseudo)) throw new ConnectionError("protocol", `stream ${id} is closed`);
      this.#spend(1);
    } else if (stream.isInputOver || (isAcceptable && fields.every(isRegular))) {
      this.#onData(id, noBytes, 0, true);
    } else this.#refuse(id, ErrorCode.protocol);
  }

  #onData(id: number, payload: Uint8Array, paddedBytes: number, isLast: boolean): void {
    const stream = this.#streamOf(id);
    if ((this.#unacknowledgedBytes += paddedBytes) >= connectionWindowBytes / 4) {
      this.#sender.frames.integer(FrameType.windowUpdate, 0, this.#unacknowledgedBytes);
      this.#unacknowledgedBytes = 0;
    }
    if (payload.length === 0 && (stream === undefined || !isLast)) this.#spend(1);
    const code = stream?.receive(payload, paddedBytes, isLast);
    if (code !== undefined) this.#refuse(id, code);
  }

  /** After its GOAWAY, a client closes the connection itself. */
  #onControl(type: number, flags: number, id: number, payload: Uint8Array): void {
    const isAck = (flags & Flag.ack) !== 0;
    this.#spend(1);
    if (type === FrameType.reset) this.#streamOf(id)?.abort();
    else if (type === FrameType.windowUpdate) this.#onWindowUpdate(id, readUint31(payload, 0));
    else if (type === FrameType.settings) this.#onSettings(payload, isAck);
    else if (type === FrameType.ping && !isAck) {
      this.#sender.frames.frame(FrameType.ping, Flag.ack, 0, payload);
    }
  }

  #onWindowUpdate(id: number, addedBytes: number): void {
    if (id === 0) {
      if (addedBytes === 0) throw new ConnectionError("protocol", "a window update is 0");
      checkWindow(this.#sender.windowBytes += addedBytes);
      return this.#sender.pump();
    }
    const stream = this.#streamOf(id);
    if (stream === undefined) return;
    if (addedBytes === 0) stream.reset(ErrorCode.protocol);
    else if (stream.sendWindowBytes + addedBytes <= windowBytesMax) stream.addWindow(addedBytes);
    else stream.reset(ErrorCode.flowControl);
  }

  #onSettings(payload: Uint8Array, isAck: boolean): void {
    if (isAck && payload.length === 0) return;
    if (isAck) throw new ConnectionError("frameSize", "an acknowledgement has settings");
    const { frames } = this.#sender;
    const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
    const previousBytes = this.#initialWindowBytes;
    for (let at = 0; at < payload.length; at += 6) {
      const [id, value] = [view.getUint16(at), view.getUint32(at + 2)];
      const isInvalid = id === Setting.maxFrameSize
        ? value < payloadSizeBytesMax || value >= 2 ** 24
        : id === Setting.enablePush && value > 1;
      if (isInvalid) throw new ConnectionError("protocol", `setting ${id} cannot be ${value}`);
      if (id === Setting.initialWindowSize) checkWindow(this.#initialWindowBytes = value);
      frames.mustResizeTable ||= id === Setting.headerTableSize && value < tableSizeBytesMax;
    }
    frames.frame(FrameType.settings, Flag.ack, 0);
    const addedBytes = this.#initialWindowBytes - previousBytes;
    if (addedBytes === 0) return;
    this.#spend(this.#streams.size >> 5);
    // All windows change before any stream sends.
    for (const stream of this.#streams.values()) checkWindow(stream.sendWindowBytes += addedBytes);
    for (const stream of this.#streams.values()) stream.addWindow(0);
  }
}

function checkWindow(sizeBytes: number): void {
  if (sizeBytes > windowBytesMax) throw new ConnectionError("flowControl", "a window is too large");
}
