/**
 * Splits the input of a connection into frames, removes their padding, and joins and decodes header blocks.
 *
 * @module
 */
import { latin1Decode } from "../../../storage/env/mod.ts";
import {
  checkHead,
  ConnectionError,
  Flag,
  FrameType,
  headSizeBytes,
  preface,
  readUint31,
} from "./frames.ts";
import { type Field, HeaderDecoder } from "./hpack.ts";

/** Receives frames. A payload is a view of the input. */
export interface FrameListener {
  onHeaders(id: number, fields: Field[], isLast: boolean): void;
  /** @param paddedBytes The size that flow control counts. */
  onData(id: number, payload: Uint8Array, paddedBytes: number, isLast: boolean): void;
  /** Any other frame, and each CONTINUATION. */
  onControl(type: number, flags: number, id: number, payload: Uint8Array): void;
}

interface PartialBlock {
  readonly id: number;
  readonly isLast: boolean;
  bytes: Uint8Array;
  frameCount: number;
}

const blockSizeBytesMax = 65_536;
const blockFrameCountMax = 128;
const noBytes = new Uint8Array(0);

/** The parser of one connection. */
export class FrameReader {
  /** Grows with each complete frame or header block. */
  progress = 0;
  readonly #listener: FrameListener;
  readonly #decoder = new HeaderDecoder();
  #prefaceRest: string = preface;
  #rest: Uint8Array = noBytes;
  #block: PartialBlock | undefined;

  constructor(listener: FrameListener) {
    this.#listener = listener;
  }

  /** True inside the preface, a frame or a header block. */
  get isIncomplete(): boolean {
    return this.progress === 0 || this.#rest.length > 0 || this.#block !== undefined;
  }

  get heldBytes(): number {
    return this.#rest.length + (this.#block?.bytes.length ?? 0);
  }

  /** @throws {ConnectionError} after which it must not be called again. */
  read(chunk: Uint8Array): void {
    // Not a Buffer, whose views are slower to make and whose `slice` does not copy.
    const bytes = this.#rest.length === 0
      ? new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length)
      : joined(this.#rest, chunk);
    let at = this.#prefaceRest === "" ? 0 : this.#readPreface(bytes);
    while (at + headSizeBytes <= bytes.length) {
      const length = bytes[at] << 16 | bytes[at + 1] << 8 | bytes[at + 2];
      const id = readUint31(bytes, at + 5);
      checkHead(bytes[at + 3], id, length);
      const end = at + headSizeBytes + length;
      if (end > bytes.length) break;
      this.#readFrame(bytes[at + 3], bytes[at + 4], id, bytes.subarray(at + headSizeBytes, end));
      if (this.#block === undefined) this.progress++;
      at = end;
    }
    this.#rest = at === bytes.length ? noBytes : bytes.slice(at);
  }

  #readPreface(bytes: Uint8Array): number {
    const count = Math.min(bytes.length, this.#prefaceRest.length);
    if (!this.#prefaceRest.startsWith(latin1Decode(bytes, 0, count))) {
      throw new ConnectionError("protocol", "the preface is invalid");
    }
    this.#prefaceRest = this.#prefaceRest.slice(count);
    return count;
  }

  #readFrame(type: number, flags: number, id: number, payload: Uint8Array): void {
    if (this.progress === 0 && (type !== FrameType.settings || (flags & Flag.ack) !== 0)) {
      throw new ConnectionError("protocol", "the first frame is not SETTINGS");
    }
    if (this.#block?.id !== (type === FrameType.continuation ? id : undefined)) {
      throw new ConnectionError("protocol", "a header block is not contiguous");
    }
    const isLast = (flags & Flag.endStream) !== 0;
    if (type === FrameType.data) {
      this.#listener.onData(id, contentOf(payload, flags & Flag.padded), payload.length, isLast);
    } else if (type === FrameType.headers) {
      const bytes = contentOf(payload, flags);
      if ((flags & Flag.endHeaders) !== 0) this.#decode(id, bytes, isLast);
      else this.#block = { id, isLast, bytes: bytes.slice(), frameCount: 1 };
    } else {
      this.#listener.onControl(type, flags, id, payload);
      if (this.#block !== undefined) this.#continue(this.#block, flags, payload);
    }
  }

  #continue(block: PartialBlock, flags: number, payload: Uint8Array): void {
    if (payload.length > 0) block.bytes = joined(block.bytes, payload);
    if (block.bytes.length > blockSizeBytesMax || ++block.frameCount > blockFrameCountMax) {
      throw new ConnectionError("enhanceYourCalm", "a header block is too long");
    }
    if ((flags & Flag.endHeaders) === 0) return;
    this.#block = undefined;
    this.#decode(block.id, block.bytes, block.isLast);
  }

  #decode(id: number, block: Uint8Array, isLast: boolean): void {
    this.#listener.onHeaders(id, this.#decoder.decode(block, 0, block.length), isLast);
  }
}

/** Returns a payload without padding and priority. */
function contentOf(payload: Uint8Array, flags: number): Uint8Array {
  const isPadded = (flags & Flag.padded) !== 0;
  const start = Number(isPadded) + ((flags & Flag.priority) === 0 ? 0 : 5);
  if (start === 0) return payload;
  if (start > payload.length) throw new ConnectionError("frameSize", "a frame is too short");
  const end = payload.length - (isPadded ? payload[0] : 0);
  if (end < start) throw new ConnectionError("protocol", "the padding exceeds its frame");
  return payload.subarray(start, end);
}

function joined(first: Uint8Array, second: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(first.length + second.length);
  bytes.set(first);
  bytes.set(second, first.length);
  return bytes;
}
