/**
 * Frames over a byte stream: `u32 length | u32 CRC-32 of the body | body`, little-endian.
 *
 * Frames that are sent during a write gather for the next write. An empty frame is a sign of life.
 *
 * Invariants:
 *
 *  1. A frame arrives whole and unchanged, or the connection is closed.
 *  2. At most `queueSizeBytesMax` wait, or one larger frame, beside as much that is being written.
 *     A frame that would exceed that is not taken.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { countBuffer, getU32 } from "../../storage/env/mod.ts";
import { type PeerStream, tlsHandshakeRecord } from "./stream_deno.ts";

/** Size of the longest frame. */
export const frameSizeBytesMax = 64 * 1_048_576;
/** Size of the longest frame before the handshake is done. */
const strangeFrameSizeBytesMax = 65_536;

const headSizeBytes = 8;
/** The letters HTTP, read as a size. No frame is so large. */
const httpStart = 0x50_54_54_48;
const tlsAlertRecord = 0x15;
const tlsMajorVersion = 3;
const bufferSizeBytesStart = 65_536;
const bufferSizeBytesKept = 4 * 1_048_576;

/** A connection for frames. */
export class PeerConnection {
  readonly #stream: PeerStream;
  readonly #queueSizeBytesMax: number;
  #waiting = new Uint8Array(bufferSizeBytesStart);
  #waitingSizeBytes = 0;
  /** Queued bodies that are not copied, each with its position in `#waiting`. */
  #transferred: { readonly at: number; readonly body: Uint8Array }[] = [];
  #transferredBytes = 0;
  #spare = new Uint8Array(bufferSizeBytesStart);
  #isWriting = false;
  #drainWaiters: (() => void)[] = [];
  #isClosed = false;
  #input = new Uint8Array(bufferSizeBytesStart);
  #inputStart = 0;
  #inputEnd = 0;
  /** Size of the longest frame that is taken. */
  frameSizeBytesMax = strangeFrameSizeBytesMax;
  /** Size of the largest buffer that is reused. */
  keptSizeBytesMax: number = bufferSizeBytesKept;
  /** Time when the last bytes came. */
  heardAtMs = performance.now();
  /** Frames taken since the owner last reset it. */
  sentCount = 0;

  constructor(stream: PeerStream, options: { readonly queueSizeBytesMax: number }) {
    this.#stream = stream;
    this.#queueSizeBytesMax = options.queueSizeBytesMax;
  }

  get queuedBytes(): number {
    return this.#waitingSizeBytes + this.#transferredBytes;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Tells whether the unread input begins like a TLS record. It only serves to explain a failed handshake. */
  get hasTlsInput(): boolean {
    const [type, version] = this.#input.subarray(this.#inputStart, this.#inputEnd);
    return (type === tlsHandshakeRecord || type === tlsAlertRecord) && version === tlsMajorVersion;
  }

  /**
   * Sends a frame.
   *
   * @param isTransferred Set if the body never changes. It is then written without a copy.
   * @returns `false` if too much waits already.
   */
  send(body: Uint8Array, isTransferred = false): boolean {
    const sizeBytes = headSizeBytes + body.length;
    const hasRoom = this.queuedBytes + sizeBytes <= this.#queueSizeBytesMax ||
      this.#waitingSizeBytes === 0;
    if (this.#isClosed || !hasRoom || body.length > frameSizeBytesMax) return false;
    const copiedBytes = isTransferred ? headSizeBytes : sizeBytes;
    this.#waiting = grown(this.#waiting, this.#waitingSizeBytes, copiedBytes);
    setU32(this.#waiting, this.#waitingSizeBytes, body.length);
    setU32(this.#waiting, this.#waitingSizeBytes + 4, crc32(body));
    const at = this.#waitingSizeBytes + headSizeBytes;
    if (isTransferred) this.#transferred.push({ at, body });
    else this.#waiting.set(body, at);
    this.#transferredBytes += sizeBytes - copiedBytes;
    this.#waitingSizeBytes += copiedBytes;
    this.sentCount++;
    // It never rejects: what fails closes the connection.
    if (!this.#isWriting) this.#write().catch(() => this.close());
    return true;
  }

  /**
   * Reads the next frame; undefined if the connection has ended.
   *
   * @returns Valid until the next call.
   * @throws {RangeError} if the bytes are not a frame.
   */
  async next(): Promise<Uint8Array | undefined> {
    for (;;) {
      const sizeBytes = this.#neededBytes();
      if (this.#inputEnd - this.#inputStart >= sizeBytes) return this.#takeFrame(sizeBytes);
      this.#makeRoom(sizeBytes);
      const target = this.#inputEnd === 0 ? this.#input : this.#input.subarray(this.#inputEnd);
      let count: number | null;
      try {
        count = await this.#stream.read(target);
      } catch {
        return undefined;
      }
      if (count === null || this.#isClosed) return undefined;
      countBuffer(count);
      this.#inputEnd += count;
      this.heardAtMs = performance.now();
    }
  }

  /** Resolves once everything is written, or the connection is closed. */
  drained(): Promise<void> {
    if (!this.#isWriting || this.#isClosed) return Promise.resolve();
    return new Promise((resolve) => this.#drainWaiters.push(resolve));
  }

  /** Closes the connection. A running read ends. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stream.close();
  }

  async #write(): Promise<void> {
    this.#isWriting = true;
    try {
      while (this.#waitingSizeBytes > 0 && !this.#isClosed) {
        const full = this.#waiting;
        const sizeBytes = this.#waitingSizeBytes;
        this.#waiting = this.#spare;
        const transferred = this.#transferred;
        countBuffer(this.queuedBytes);
        this.#transferred = [];
        this.#waitingSizeBytes = this.#transferredBytes = 0;
        let start = 0;
        for (let next = transferred.shift(); next && !this.#isClosed; next = transferred.shift()) {
          await this.#stream.write(full.subarray(start, next.at));
          if (!this.#isClosed) await this.#stream.write(next.body);
          start = next.at;
        }
        if (start < sizeBytes && !this.#isClosed) {
          await this.#stream.write(full.subarray(start, sizeBytes));
        }
        this.#spare = full.length <= this.keptSizeBytesMax
          ? full
          : new Uint8Array(bufferSizeBytesStart);
      }
    } catch {
      // Reads end too.
      this.close();
    }
    this.#isWriting = false;
    if (this.#drainWaiters.length === 0) return;
    for (const wake of this.#drainWaiters.splice(0)) wake();
  }

  /** Returns the size of the next frame with its head, or that of a head until it is known. @throws {RangeError} */
  #neededBytes(): number {
    if (this.#inputEnd - this.#inputStart < headSizeBytes) return headSizeBytes;
    const sizeBytes = getU32(this.#input, this.#inputStart);
    if (sizeBytes === httpStart) {
      throw new RangeError("The port serves HTTP: use the peer address, by default the next port");
    }
    if (sizeBytes > this.frameSizeBytesMax) {
      throw new RangeError(`Invalid frame size: ${sizeBytes} bytes`);
    }
    return headSizeBytes + sizeBytes;
  }

  /** Removes a complete frame from the input, and returns its body. @throws {RangeError} */
  #takeFrame(sizeBytes: number): Uint8Array {
    const start = this.#inputStart;
    const checksum = getU32(this.#input, start + 4);
    const body = this.#input.subarray(start + headSizeBytes, start + sizeBytes);
    this.#inputStart += sizeBytes;
    // The start of the buffer is still in the CPU's cache. A large buffer fills up instead, and is then replaced.
    if (this.#inputStart === this.#inputEnd && this.#input.length <= this.keptSizeBytesMax) {
      this.#inputStart = this.#inputEnd = 0;
    }
    const found = crc32(body);
    if (found !== checksum) throw new RangeError(`A frame's checksum is ${found}, not ${checksum}`);
    return body;
  }

  #makeRoom(sizeBytes: number): void {
    const held = this.#inputEnd - this.#inputStart;
    if (this.#inputStart + sizeBytes <= this.#input.length && this.#inputEnd < this.#input.length) {
      return;
    }
    const isLarge = this.#input.length > this.keptSizeBytesMax && sizeBytes <= bufferSizeBytesStart;
    const capacity = isLarge ? bufferSizeBytesStart : Math.max(this.#input.length, sizeBytes);
    const target = capacity === this.#input.length ? this.#input : new Uint8Array(
      Math.max(capacity, held + 1),
    );
    if (target === this.#input) this.#input.copyWithin(0, this.#inputStart, this.#inputEnd);
    else target.set(this.#input.subarray(this.#inputStart, this.#inputEnd));
    this.#input = target;
    this.#inputStart = 0;
    this.#inputEnd = held;
  }
}

function grown(
  buffer: Uint8Array<ArrayBuffer>,
  usedBytes: number,
  moreBytes: number,
): Uint8Array<ArrayBuffer> {
  if (usedBytes + moreBytes <= buffer.length) return buffer;
  const larger = new Uint8Array(Math.max(2 * buffer.length, usedBytes + moreBytes));
  larger.set(buffer.subarray(0, usedBytes));
  return larger;
}

// A `DataView` for each frame would cost more than its checksum.
function setU32(target: Uint8Array, at: number, value: number): void {
  for (let byte = 0; byte < 4; byte++) target[at + byte] = value >>> 8 * byte;
}
