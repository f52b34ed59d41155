/**
 * Appends frames to a log file. The caller syncs the file and supplies the marks.
 *
 * `append` copies a small body into a frame. The node log avoids that copy: it builds a frame in
 * place, seals it, and writes it. With a cipher, each body but an empty one is stored as a unit.
 *
 * Invariants:
 *
 *  1. The next frame starts at `position`. A failed write does not move it, so the next frame
 *     overwrites the remains.
 *  2. Writes do not overlap.
 *
 * @module
 */
import { ByteWriter, type DiskFile, type FileCipher, invariant } from "../env/mod.ts";
import { alignFrame, frameHeaderSizeBytes, type LogMark, sealFrame } from "./log_format.ts";

const headerErased = new Uint8Array(frameHeaderSizeBytes);

/** Appends frames to a file. */
export class FrameWriter {
  readonly #file: DiskFile;
  readonly #fileNumber: number;
  readonly #cipher: FileCipher | undefined;
  readonly #frame = new ByteWriter();
  #position: number;
  #isWriting = false;

  /** @param file Synced and closed by the caller. */
  constructor(
    file: DiskFile,
    options: { fileNumber: number; position: number; cipher?: FileCipher },
  ) {
    invariant(
      alignFrame(options.position) === options.position,
      `Frames start at multiples of 16: ${options.position}`,
    );
    this.#file = file;
    this.#fileNumber = options.fileNumber;
    this.#cipher = options.cipher;
    this.#position = options.position;
  }

  /** The start of the next frame. */
  get position(): number {
    return this.#position;
  }

  /** Writes a frame. @throws {DiskError} */
  append(body: Uint8Array, mark: LogMark): void {
    startFrame(this.#frame);
    this.#frame.bytes(body);
    this.write(this.seal(this.#frame, mark));
  }

  /**
   * Adds header and padding for the current position. Returns the bytes of the frame without a
   * copy.
   *
   * @param frame Begun by {@linkcode startFrame}, then the body. A cipher encrypts it in place.
   */
  seal(frame: ByteWriter, mark: LogMark): Uint8Array {
    const place = { fileNumber: this.#fileNumber, position: this.#position };
    if (frame.length > frameHeaderSizeBytes) {
      this.#cipher?.encrypt(frame, { start: frameHeaderSizeBytes, position: place.position });
    }
    sealFrame(frame.view(), place, mark);
    const bodyEnd = frame.length;
    const end = alignFrame(bodyEnd);
    frame.reserve(end - bodyEnd);
    // The buffer may hold old bytes there.
    frame.buffer.fill(0, bodyEnd, end);
    return frame.view();
  }

  /** Writes a sealed frame. @throws {DiskError} */
  write(sealed: Uint8Array): void {
    invariant(!this.#isWriting, () => `One write at a time: ${this.#file.path}`);
    this.#file.writeSync(sealed, this.#position);
    this.#position += sealed.length;
  }

  /** Writes as `write` does, off the calling thread. `sealed` must not change until it resolves. */
  async writeLater(sealed: Uint8Array): Promise<void> {
    invariant(!this.#isWriting, () => `One write at a time: ${this.#file.path}`);
    this.#isWriting = true;
    try {
      await this.#file.write(sealed, this.#position);
    } finally {
      this.#isWriting = false;
    }
    this.#position += sealed.length;
  }

  /** Overwrites the header of a failed write with zeros, so that a later sync cannot revive it. */
  erase(): void {
    invariant(!this.#isWriting, () => `One write at a time: ${this.#file.path}`);
    this.#file.writeSync(headerErased, this.#position);
  }
}

/** Clears a buffer and leaves space for a frame's header. The caller then writes the body. */
export function startFrame(frame: ByteWriter): void {
  frame.clear();
  frame.reserve(frameHeaderSizeBytes);
}
