/**
 * Collects the outgoing frames of a connection for one write. An idle connection has no buffer.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { Flag, FrameType, headSizeBytes, payloadSizeBytesMax } from "./frames.ts";
import { encodeFields, encodeStatus, type Field, listSizeOf } from "./hpack.ts";

const noBytes: Buffer = Buffer.alloc(0);
const capacityBytesMin = 512;
const expectedBytesMax = 8_192;
/** HPACK's instruction to set the table size to 0. */
const emptyTable = 0x20;

/** Encodes frames. */
export class FrameWriter {
  /** Set when the client has reduced its header table. The next block must confirm that. */
  mustResizeTable = false;
  readonly #onFirstFrame: () => void;
  #out: Buffer = noBytes;
  #end = 0;
  /** The next write is probably as large as the last. Growing a buffer costs more than filling it. */
  #expectedBytes = 0;

  /** @param onFirstFrame Arranges a later call of `take`. */
  constructor(onFirstFrame: () => void) {
    this.#onFirstFrame = onFirstFrame;
  }

  get sizeBytes(): number {
    return this.#end;
  }

  get capacityBytes(): number {
    return this.#out.length;
  }

  /** Returns the frames so far, which then belong to the caller. */
  take(): Buffer {
    const bytes = this.#out.subarray(0, this.#end);
    this.#out = noBytes;
    this.#expectedBytes = Math.min(this.#end, expectedBytesMax);
    this.#end = 0;
    return bytes;
  }

  frame(type: number, flags: number, id: number, payload: Uint8Array = noBytes): void {
    const at = this.#reserve(payload.length);
    this.#out.set(payload, at);
    this.#commit(type, flags, id, payload.length);
  }

  /** Appends RST_STREAM or WINDOW_UPDATE. */
  integer(type: number, id: number, value: number): void {
    const at = this.#reserve(4);
    this.#out.writeUInt32BE(value, at);
    this.#commit(type, 0, id, 4);
  }

  settings(values: readonly (readonly [id: number, value: number])[]): void {
    let at = this.#reserve(6 * values.length);
    for (const [id, value] of values) {
      at = this.#out.writeUInt32BE(value, this.#out.writeUInt16BE(id, at));
    }
    this.#commit(FrameType.settings, 0, 0, 6 * values.length);
  }

  goAway(lastId: number, code: number, reason: string): void {
    const payload = Buffer.concat([Buffer.alloc(8), Buffer.from(reason)]);
    payload.writeUInt32BE(code, payload.writeUInt32BE(lastId));
    this.frame(FrameType.goAway, 0, 0, payload);
  }

  /** Appends a header block. Trailers have no status. */
  headers(id: number, status: number | undefined, fields: readonly Field[], isLast: boolean): void {
    const start = this.#reserve(6 + listSizeOf(fields));
    const flags = isLast ? Flag.endStream : 0;
    let end = start;
    if (this.mustResizeTable) this.#out[end++] = emptyTable;
    this.mustResizeTable = false;
    if (status !== undefined) end = encodeStatus(status, this.#out, end);
    end = encodeFields(fields, this.#out, end);
    if (end - start <= payloadSizeBytesMax) {
      return this.#commit(FrameType.headers, flags | Flag.endHeaders, id, end - start);
    }
    let rest = new Uint8Array(this.#out.subarray(start + payloadSizeBytesMax, end));
    this.#commit(FrameType.headers, flags, id, payloadSizeBytesMax);
    while (rest.length > 0) {
      const part = rest.subarray(0, payloadSizeBytesMax);
      rest = rest.subarray(part.length);
      this.frame(FrameType.continuation, rest.length === 0 ? Flag.endHeaders : 0, id, part);
    }
  }

  /** Makes space for a frame, and returns the offset of its payload. */
  #reserve(length: number): number {
    const at = this.#end + headSizeBytes;
    const old = this.#out;
    if (at + length <= old.length) return at;
    this.#out = Buffer.allocUnsafe(
      Math.max(Math.max(at + length, this.#expectedBytes) + capacityBytesMin, 2 * old.length),
    );
    if (old.length > 0) this.#out.set(old);
    else this.#onFirstFrame();
    return at;
  }

  /** Completes a frame whose payload is in place. */
  #commit(type: number, flags: number, id: number, length: number): void {
    const out = this.#out;
    const at = this.#end;
    out[at] = 0;
    out[at + 1] = length >> 8;
    out[at + 2] = length;
    out[at + 3] = type;
    out[at + 4] = flags;
    out[at + 5] = id >> 24;
    out[at + 6] = id >> 16;
    out[at + 7] = id >> 8;
    out[at + 8] = id;
    this.#end = at + headSizeBytes + length;
  }
}
