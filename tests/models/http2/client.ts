/**
 * The client of the HTTP/2 model. It keeps the flow-control windows of both directions as RFC 9113 defines them, sends
 * only what they allow, and checks each frame of the server against them. It knows none of the server's constants.
 *
 * @module
 */
import { equal, fail, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import {
  ErrorCode,
  Flag,
  FrameType,
  Setting,
} from "../../../server/transport/etcd_http2/frames.ts";
import { setting, windowUpdate } from "../../server/transport/etcd_http2/peer.ts";
import { call, encode, fields, type Frame } from "../../server/raw_http2.ts";
import { bodyPart, checkBodyPart } from "./body.ts";
import { cancelCode } from "./handler.ts";

/** The protocol's defaults. */
export const frameSizeBytesMax = 16_384;
export const windowBytesDefault = 65_535;

/** The windows of a stream or of the connection. */
export class Windows {
  /** What the client may send. */
  sendBytes: number;
  /** The size of the send window when nothing is in flight or unacknowledged. */
  fullBytes: number;
  /** What the server may send. */
  receiveBytes: number;
  /** The number of window updates from the server. */
  updateCount = 0;

  constructor(readonly id: number, sizes: { sendBytes: number; receiveBytes: number }) {
    this.sendBytes = this.fullBytes = sizes.sendBytes;
    this.receiveBytes = sizes.receiveBytes;
  }
}

/** A stream as the client knows it. */
export class ClientStream extends Windows {
  sentBytes = 0;
  receivedBytes = 0;
  hasEndedRequest = false;
  response: "awaited" | "begun" | "complete" = "awaited";
  isCancelled = false;
  /** The code of the server's RST_STREAM. */
  resetCode: number | undefined;
  /** The codes that the client has provoked with a mistake. */
  readonly provokedCodes: number[] = [];

  get isClosed(): boolean {
    return this.isCancelled || this.resetCode !== undefined ||
      (this.hasEndedRequest && this.response === "complete");
  }
}

/** The protocol state of a client. Its owner carries the frames in both directions. */
export class ModelClient {
  readonly connection: Windows = new Windows(0, {
    sendBytes: windowBytesDefault,
    receiveBytes: windowBytesDefault,
  });
  readonly streams: Map<number, ClientStream> = new Map();
  /** Bytes that have not reached the server yet. */
  readonly output: Uint8Array[] = [];
  /** The last stream that the server's GOAWAY has accepted. */
  lastAcceptedId = Infinity;
  readonly #initial = { sendBytes: windowBytesDefault, receiveBytes: windowBytesDefault };
  /** The initial window of each unacknowledged SETTINGS frame, beginning with that of the preface. */
  readonly #pendingSettings: number[] = [windowBytesDefault];
  readonly #pendingPings: Uint8Array[] = [];

  get unacknowledgedCount(): number {
    return this.#pendingSettings.length + this.#pendingPings.length;
  }

  /** Opens a stream. @param options.splitAt The offset at which a CONTINUATION frame takes over. */
  open(
    { headers, isLast = false, splitAt }: {
      readonly headers?: Record<string, string>;
      readonly isLast?: boolean;
      readonly splitAt?: number;
    } = {},
  ): ClientStream {
    const id = 2 * this.streams.size + 1;
    const stream = new ClientStream(id, this.#initial);
    this.streams.set(id, stream);
    stream.hasEndedRequest = isLast;
    const { payload = Buffer.of() } = call(id, `/${id}`, headers);
    const flags = (isLast ? Flag.endStream : 0) | (splitAt === undefined ? Flag.endHeaders : 0);
    this.send({
      type: FrameType.headers,
      flags,
      stream: id,
      payload: payload.subarray(0, splitAt),
    });
    if (splitAt !== undefined) {
      const rest = payload.subarray(splitAt);
      this.send({
        type: FrameType.continuation,
        flags: Flag.endHeaders,
        stream: id,
        payload: rest,
      });
    }
    return stream;
  }

  /**
   * Sends one DATA frame, shortened to fit both windows. Returns the size that flow control counts.
   *
   * @param options.paddingBytes Includes the byte that gives the padding's length.
   */
  data(
    stream: ClientStream,
    wantedBytes: number,
    options: { readonly paddingBytes?: number; readonly isLast?: boolean } = {},
  ): number {
    const allowedBytes = Math.min(frameSizeBytesMax, stream.sendBytes, this.connection.sendBytes);
    const paddingBytes = Math.min(options.paddingBytes ?? 0, allowedBytes);
    const sizeBytes = Math.min(wantedBytes, allowedBytes - paddingBytes);
    let payload = bodyPart(stream.id, stream.sentBytes, sizeBytes);
    if (paddingBytes > 0) {
      payload = Buffer.concat([
        Buffer.of(paddingBytes - 1),
        payload,
        Buffer.alloc(paddingBytes - 1),
      ]);
    }
    if (stream.hasEndedRequest) stream.provokedCodes.push(ErrorCode.streamClosed);
    else stream.sentBytes += sizeBytes;
    stream.hasEndedRequest ||= options.isLast === true;
    for (const windows of [stream, this.connection]) windows.sendBytes -= payload.length;
    const flags = (options.isLast ? Flag.endStream : 0) | (paddingBytes > 0 ? Flag.padded : 0);
    this.send({ type: FrameType.data, flags, stream: stream.id, payload });
    return payload.length;
  }

  trailers(stream: ClientStream): void {
    stream.hasEndedRequest = true;
    const flags = Flag.endStream | Flag.endHeaders;
    this.send({ type: FrameType.headers, flags, stream: stream.id, payload: fields({ sum: "1" }) });
  }

  cancel(stream: ClientStream): void {
    stream.isCancelled = true;
    this.send({
      type: FrameType.reset,
      stream: stream.id,
      payload: Buffer.of(0, 0, 0, cancelCode),
    });
  }

  /** Lets the server send more. */
  grant(windows: Windows, sizeBytes: number): void {
    windows.receiveBytes += sizeBytes;
    this.send(windowUpdate(windows.id, sizeBytes));
  }

  /** The new size applies to the frames that follow the server's acknowledgement. */
  setInitialWindow(sizeBytes: number): void {
    this.#pendingSettings.push(sizeBytes);
    this.send(setting(Setting.initialWindowSize, sizeBytes));
  }

  ping(payload: Uint8Array): void {
    this.#pendingPings.push(payload);
    this.send({ type: FrameType.ping, payload });
  }

  send(frame: Frame): void {
    this.output.push(encode(frame));
  }

  /** Applies and checks a frame of the server. */
  receive({ type, flags, stream: id, payload: bytes }: Required<Frame>): void {
    const payload = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    ok(payload.length <= frameSizeBytesMax, `A frame has ${payload.length} bytes`);
    if (id === 0) return this.#onConnectionFrame(type, flags, payload);
    const stream = this.streams.get(id) ?? fail(`Stream ${id} was never opened`);
    equal(stream.resetCode, undefined, `A frame of type ${type} follows the reset of stream ${id}`);
    if (type === FrameType.windowUpdate) return this.#onWindowUpdate(stream, payload);
    if (type === FrameType.reset) return void (stream.resetCode = payload.readUInt32BE());
    ok(stream.response !== "complete", `A frame of type ${type} follows the end of stream ${id}`);
    if (type === FrameType.data) this.#onData(stream, payload);
    else equal(type, FrameType.headers);
    stream.response = (flags & Flag.endStream) === 0 ? "begun" : "complete";
  }

  #onConnectionFrame(type: number, flags: number, payload: Buffer): void {
    if (type === FrameType.windowUpdate) this.#onWindowUpdate(this.connection, payload);
    else if (type === FrameType.ping) {
      ok(flags === Flag.ack && payload.equals(this.#pendingPings.shift() ?? Buffer.of()));
    } else if (type === FrameType.goAway) {
      equal(payload.readUInt32BE(4), ErrorCode.none, `GOAWAY: ${payload.subarray(8)}`);
      this.lastAcceptedId = payload.readUInt32BE();
    } else if (type !== FrameType.settings) fail(`A frame of type ${type} has no stream`);
    else if (flags === Flag.ack) this.#onSettingsAcknowledged();
    else {
      for (let at = 0; at < payload.length; at += 6) {
        if (payload.readUInt16BE(at) !== Setting.initialWindowSize) continue;
        this.#initial.sendBytes = payload.readUInt32BE(at + 2);
      }
      this.send({ type: FrameType.settings, flags: Flag.ack });
    }
  }

  #onSettingsAcknowledged(): void {
    const sizeBytes = this.#pendingSettings.shift() ?? fail("No SETTINGS frame is unacknowledged");
    for (const stream of this.streams.values()) {
      stream.receiveBytes += sizeBytes - this.#initial.receiveBytes;
    }
    this.#initial.receiveBytes = sizeBytes;
  }

  #onWindowUpdate(windows: Windows, payload: Buffer): void {
    ok(payload.readUInt32BE() > 0, `An update of window ${windows.id} is 0`);
    windows.sendBytes += payload.readUInt32BE();
    windows.updateCount++;
    // An update before the first request sets the size of the connection's window.
    if (this.streams.size === 0) windows.fullBytes = windows.sendBytes;
    ok(windows.sendBytes <= windows.fullBytes, `Window ${windows.id} has grown beyond its size`);
  }

  #onData(stream: ClientStream, payload: Buffer): void {
    equal(stream.response, "begun", `Stream ${stream.id} has data before its headers`);
    if (payload.length === 0) return;
    checkBodyPart(stream.id, stream.receivedBytes, payload);
    stream.receivedBytes += payload.length;
    for (const windows of [stream, this.connection]) {
      windows.receiveBytes -= payload.length;
      ok(windows.receiveBytes >= 0, `The server has exceeded window ${windows.id}`);
    }
  }
}
