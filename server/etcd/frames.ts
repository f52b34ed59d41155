/**
 * Rewrites the frames of one HTTP/2 connection, so that `Deno.serve`, which cannot send trailers, can serve gRPC.
 *
 * - A response that ends with a DATA frame ends with the trailer `grpc-status: 0` instead.
 * - A client's GOAWAY gets an unknown frame type, which servers ignore. `Deno.serve` would drop the open calls.
 * - A URL in `:authority` is made valid (`authority.ts`), if its frame has arrived in one piece.
 *
 * Otherwise only frame headers are read. No byte is held back, so the framing does not depend on how the input is split.
 * Validation is left to the server. Anything that does not begin with HTTP/2's preface passes unchanged.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { repairAuthority } from "./authority.ts";

const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
const headerSizeBytes = 9;
const types = { data: 0, headers: 1, reset: 3, goAway: 7, continuation: 9, unknown: 0xfa } as const;
const endStream = 0x1;
const endHeaders = 0x4;
const paddedOrPriority = 0x28;
/** A literal field without indexing, which leaves the HPACK state alone. */
const okStatus = Buffer.from("\x00\x0bgrpc-status\x010");
/** Its stream ID is set for each use. */
const trailers = frame(types.headers, endStream | endHeaders, okStatus);
/** Bounds memory. The server refuses streams long before this. */
const trackedCountMax = 1_024;

/** The position within a sequence of frames, and the header of the current one. */
class FrameCursor {
  type = 0;
  flags = 0;
  streamId = 0;
  /** Bytes of the header that have been read; 0 between frames. */
  headerBytes = 0;
  readonly #isFromClient: boolean;
  #payloadBytes = 0;

  constructor(sender: "client" | "server") {
    this.#isFromClient = sender === "client";
  }

  /** Rewrites the current frame's header in place. @returns The offset of the frame's end, or -1 if the chunk ends first. */
  skipFrame(chunk: Uint8Array, offset: number): number {
    while (this.headerBytes < headerSizeBytes) {
      if (offset === chunk.length) return -1;
      const byte = chunk[offset];
      const position = this.headerBytes++;
      if (position < 3) this.#payloadBytes = this.#payloadBytes << 8 | byte;
      else if (position === 3) {
        this.type = byte;
        if (this.#isFromClient && byte === types.goAway) chunk[offset] = types.unknown;
      } else if (position === 4) {
        this.flags = byte;
        if (!this.#isFromClient && this.type === types.data) chunk[offset] = byte & ~endStream;
      } else this.streamId = position === 5 ? byte & 0x7f : this.streamId << 8 | byte;
      offset++;
    }
    const skipped = Math.min(this.#payloadBytes, chunk.length - offset);
    this.#payloadBytes -= skipped;
    if (this.#payloadBytes > 0) return -1;
    this.headerBytes = 0;
    return offset + skipped;
  }
}

/** Rewrites both directions of a connection, and tracks its streams. It modifies the chunks that it is given. */
export class FrameRewriter {
  /** Rises whenever the client completes its preface, a header block or another frame. */
  progress = 0;
  readonly #client = new FrameCursor("client");
  readonly #server = new FrameCursor("server");
  readonly #streamIds = new Set<number>();
  #lastStreamId = 0;
  /** Bytes of the preface that have matched; -1 for another protocol. */
  #prefaceBytes = 0;
  #isInHeaderBlock = false;

  get protocol(): "http1" | "http2" | undefined {
    if (this.#prefaceBytes < 0) return "http1";
    return this.#prefaceBytes === preface.length ? "http2" : undefined;
  }

  /** The streams that the client has opened, and that have been neither answered in full nor reset. */
  get streamCount(): number {
    return this.#streamIds.size;
  }

  /** True while an HTTP/2 client is in the middle of anything but the payload of a DATA frame. */
  get isIncomplete(): boolean {
    const { headerBytes, type } = this.#client;
    return this.#isInHeaderBlock ||
      (headerBytes > 0 && (headerBytes < headerSizeBytes || type !== types.data));
  }

  /** Rewrites bytes from the client in place. */
  fromClient(chunk: Uint8Array): void {
    let offset = 0;
    while (this.protocol === undefined && offset < chunk.length) {
      const isMatch = chunk[offset++] === preface[this.#prefaceBytes];
      this.#prefaceBytes = isMatch ? this.#prefaceBytes + 1 : -1;
      if (this.#prefaceBytes === preface.length) this.progress++;
    }
    if (this.#prefaceBytes !== preface.length) return;
    for (;;) {
      const start = this.#client.headerBytes === 0 ? offset + headerSizeBytes : undefined;
      if ((offset = this.#client.skipFrame(chunk, offset)) < 0) return;
      const { type, flags, streamId } = this.#client;
      if (type === types.headers && start !== undefined && (flags & paddedOrPriority) === 0) {
        repairAuthority(chunk, start, offset);
      }
      if (type === types.headers || type === types.continuation) {
        this.#isInHeaderBlock = (flags & endHeaders) === 0;
      }
      if (!this.#isInHeaderBlock) this.progress++;
      if (type === types.reset) this.#streamIds.delete(streamId);
      if (type !== types.headers || streamId <= this.#lastStreamId) continue;
      this.#lastStreamId = streamId;
      if (this.#streamIds.size < trackedCountMax) this.#streamIds.add(streamId);
    }
  }

  /** Returns the bytes for the client: the chunk itself, or one copy that has the trailers of all ended responses. */
  fromServer(chunk: Uint8Array): Uint8Array {
    // The server may send its settings before the preface is complete.
    if (this.#prefaceBytes < 0) return chunk;
    const ends: { readonly offset: number; readonly streamId: number }[] = [];
    for (let offset = 0; (offset = this.#server.skipFrame(chunk, offset)) >= 0;) {
      const { type, flags, streamId } = this.#server;
      const isLast = (type === types.data || type === types.headers) && (flags & endStream) !== 0;
      if (isLast || type === types.reset) this.#streamIds.delete(streamId);
      if (isLast && type === types.data) ends.push({ offset, streamId });
    }
    if (ends.length === 0) return chunk;
    const out = Buffer.allocUnsafe(chunk.length + ends.length * trailers.length);
    out.set(chunk);
    for (let index = ends.length - 1, end = chunk.length; index >= 0; index--) {
      const { offset, streamId } = ends[index];
      const start = offset + index * trailers.length;
      out.copyWithin(start + trailers.length, offset, end);
      out.set(trailers, start);
      out.writeUInt32BE(streamId, start + 5);
      end = offset;
    }
    return out;
  }

  /** Returns a GOAWAY without an error, which lets the client retry a call that it is just sending. */
  goAway(): Uint8Array {
    const payload = Buffer.alloc(8);
    payload.writeUInt32BE(this.#lastStreamId);
    return frame(types.goAway, 0, payload);
  }
}

/** Returns a frame of stream 0, for a payload below 256 bytes. */
function frame(type: number, flags: number, payload: Uint8Array): Uint8Array {
  return Uint8Array.of(0, 0, payload.length, type, flags, 0, 0, 0, 0, ...payload);
}
