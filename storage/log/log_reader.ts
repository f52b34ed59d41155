/**
 * Reads the frames of a log file, and tells a torn write from corruption.
 *
 * A log ends where no valid frame follows. The bytes after the end decide:
 *
 *  1. Only zeros: a clean end.
 *  2. Other bytes, above every known mark: a write that a crash interrupted. The caller cuts them
 *     off.
 *  3. Any bytes below a known mark: they were durable once and have changed. This is corruption,
 *     and is never cut off.
 *
 * Marks come from the frames before the end, from valid headers after it, and from later files.
 *
 * Invariants:
 *
 *  1. The reader holds one chunk, or one frame if that is longer. It trusts a length only after
 *     the checksum of its header, and only within the file.
 *  2. It returns a body only after its checksum.
 *
 * Source: Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage" (2018). We differ
 * in the evidence of durability: a mark in the frames that follow.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type DiskFile, type FileCipher, invariant, MalformedBytesError } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import type { FrameHeader, LogMark } from "./log_format.ts";
import {
  alignFrame,
  frameAlignmentBytes,
  frameHeaderSizeBytes,
  isFrameBody,
  parseFrameHeader,
} from "./log_format.ts";

const chunkSizeBytesDefault = 1_048_576;
const zeros = new Uint8Array(65_536);

/** A frame with valid checksums. */
export interface LogFrame {
  readonly position: number;
  /** The position of the next frame. */
  readonly end: number;
  /** The content, valid until the next call of the reader. */
  readonly body: Uint8Array;
  /** The durable end of the log when this frame was written. */
  readonly mark: LogMark;
}

/** The end of a log file. */
export interface LogScan {
  /** The end of the last valid frame: the position of the next one. */
  readonly end: number;
  /** The end of a write that a crash interrupted; `end` if there is none. */
  readonly dirtyEnd: number;
  /** The known durable end of each file, by file number. */
  readonly marks: ReadonlyMap<number, number>;
}

/** Reads single frames of a file, a chunk at a time. */
export class FrameReader {
  readonly #file: DiskFile;
  readonly #fileNumber: number;
  readonly #fileSizeBytes: number;
  readonly #chunkSizeBytes: number;
  #chunk: Uint8Array = new Uint8Array(0);
  #chunkStart = 0;

  /** @param options.chunkSizeBytes The bytes of one read, at least 64. */
  constructor(file: DiskFile, options: { fileNumber: number; chunkSizeBytes?: number }) {
    this.#file = file;
    this.#fileNumber = options.fileNumber;
    this.#fileSizeBytes = file.sizeBytes();
    this.#chunkSizeBytes = Math.min(
      alignFrame(options.chunkSizeBytes ?? chunkSizeBytesDefault),
      Math.max(alignFrame(this.#fileSizeBytes), 64),
    );
    invariant(this.#chunkSizeBytes >= 64, `A chunk holds a header: ${this.#chunkSizeBytes}`);
  }

  /** Returns the frame at a position, or undefined if no valid frame starts. */
  frameAt(position: number): LogFrame | undefined {
    const header = this.#headerAt(position);
    if (header === undefined) return undefined;
    const bodyStart = position + frameHeaderSizeBytes;
    const at = this.#load(position, frameHeaderSizeBytes + header.bodySizeBytes);
    if (at < 0) return undefined;
    const start = at + frameHeaderSizeBytes;
    const body = this.#chunk.subarray(start, start + header.bodySizeBytes);
    if (!isFrameBody(body, header, { fileNumber: this.#fileNumber, position })) return undefined;
    return { position, end: alignFrame(bodyStart + header.bodySizeBytes), body, mark: header.mark };
  }

  /** Reads a header off the calling thread. Returns the end of its frame's body; undefined if it is invalid. */
  async loadEndOf(position: number): Promise<number | undefined> {
    const bodyStart = position + frameHeaderSizeBytes;
    const header = await this.load(position, bodyStart) ? this.#headerAt(position) : undefined;
    return header && bodyStart + header.bodySizeBytes;
  }

  /** Reads a range off the calling thread, so that its frames need no further read. False if the file is shorter. */
  async load(start: number, end: number): Promise<boolean> {
    const target = new Uint8Array(end - start);
    if (await this.#file.read(target, start) < target.length) return false;
    this.#chunk = target;
    this.#chunkStart = start;
    return true;
  }

  /**
   * Searches the rest of the file after the last frame. Reports the mark of each valid header, and
   * returns the end of the last byte that is not zero; `position` if there is none.
   *
   * The search skips the body of a valid header: a client's bytes may look like a frame.
   */
  searchBehind(position: number, onMark: (mark: LogMark) => void): number {
    let dirtyEnd = position;
    let next = position;
    let at = position;
    while (at < this.#fileSizeBytes) {
      const sizeBytes = Math.min(this.#chunkSizeBytes, this.#fileSizeBytes - at);
      const start = this.#load(at, sizeBytes);
      if (start < 0) break;
      const lastDirty = lastNonZero(this.#chunk, start, start + sizeBytes);
      const end = at + sizeBytes;
      if (lastDirty >= 0) {
        dirtyEnd = at + (lastDirty - start) + 1;
        for (next = Math.max(next, at); next < end; next += frameAlignmentBytes) {
          const header = this.#headerAt(next);
          if (header === undefined) continue;
          onMark(header.mark);
          next += alignFrame(frameHeaderSizeBytes + header.bodySizeBytes) - frameAlignmentBytes;
        }
      }
      at = end;
    }
    return dirtyEnd;
  }

  #headerAt(position: number): FrameHeader | undefined {
    const at = this.#load(position, frameHeaderSizeBytes);
    if (at < 0) return undefined;
    return parseFrameHeader(this.#chunk, at, {
      fileNumber: this.#fileNumber,
      position,
      fileSizeBytes: this.#fileSizeBytes,
    });
  }

  /** Reads a range into the chunk. Returns its place there, or -1 if it ends after the file. */
  #load(position: number, sizeBytes: number): number {
    const end = position + sizeBytes;
    if (end > this.#fileSizeBytes) return -1;
    if (position < this.#chunkStart || end > this.#chunkStart + this.#chunk.length) {
      const wanted = Math.max(sizeBytes, this.#chunkSizeBytes);
      const sizeToRead = Math.min(wanted, this.#fileSizeBytes - position);
      const target = this.#chunk.length === sizeToRead ? this.#chunk : new Uint8Array(sizeToRead);
      const count = this.#file.readSync(target, position);
      this.#chunk = target.subarray(0, count);
      this.#chunkStart = position;
      if (count < sizeBytes) return -1;
    }
    return position - this.#chunkStart;
  }
}

/**
 * Reads all frames of a file in order and finds the end of the log.
 *
 * @param options.start The position of the first frame; 0 by default.
 * @param options.onFrame Called with each frame. Its body is valid during the call only.
 * @throws {StorageError} `corruption` if the log ends below a mark.
 */
export function scanLog(
  file: DiskFile,
  options: {
    fileNumber: number;
    start?: number;
    chunkSizeBytes?: number;
    onFrame(frame: LogFrame): void;
  },
): LogScan {
  const reader = new FrameReader(file, options);
  const marks = new Map<number, number>();
  const onMark = ({ fileNumber, position }: LogMark) => {
    if (position > (marks.get(fileNumber) ?? 0)) marks.set(fileNumber, position);
  };
  let end = options.start ?? 0;
  for (;;) {
    const frame = reader.frameAt(end);
    if (frame === undefined) break;
    invariant(frame.end > end, () => `A frame takes room: ${frame.position} to ${frame.end}`);
    end = frame.end;
    onMark(frame.mark);
    options.onFrame(frame);
  }
  const dirtyEnd = reader.searchBehind(end, onMark);
  checkLogReaches(marks.get(options.fileNumber) ?? 0, { path: file.path, end });
  return { end, dirtyEnd, marks };
}

/**
 * Returns the body of a frame as it was given to its writer.
 *
 * @throws {MalformedBytesError} For a wrong tag. The checksum was right, so this is no torn write.
 */
export function contentOf(
  { body, position }: LogFrame,
  cipher: FileCipher | undefined,
): Uint8Array {
  const content = cipher === undefined || body.length === 0 ? body : cipher.decrypt(body, position);
  if (content === undefined) {
    throw new MalformedBytesError("The authentication tag of a frame is wrong");
  }
  return content;
}

/**
 * Checks that a log file ends at or after its known durable end.
 *
 * @throws {StorageError} `corruption` if it does not.
 */
export function checkLogReaches(
  position: number,
  log: { readonly path: string; readonly end: number },
): void {
  if (log.end >= position) return;
  throw new StorageError(
    "corruption",
    `Cannot read the frame at ${log.end} of ${log.path}: it is corrupt, and the log ` +
      `was durable up to ${position}`,
  );
}

/** Returns the position of the last byte that is not zero, or -1. */
function lastNonZero(bytes: Uint8Array, start: number, end: number): number {
  // Native comparison is some fifty times as fast as a loop, and nearly all bytes are zeros.
  if (isZero(bytes, start, end)) return -1;
  let last = end;
  while (last - start > zeros.length && isZero(bytes, last - zeros.length, last)) {
    last -= zeros.length;
  }
  for (last--; bytes[last] === 0; last--);
  return last;
}

function isZero(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end; at += zeros.length) {
    const stop = Math.min(at + zeros.length, end);
    const piece = bytes.subarray(at, stop);
    if (Buffer.compare(piece, zeros.subarray(0, stop - at)) !== 0) return false;
  }
  return true;
}
