/**
 * The output of a connection: its flow-control window, the turns of its streams, and the writes to its socket.
 *
 * One write is in flight at a time, and carries all frames since the previous one.
 *
 * @module
 */
import { nextTick } from "node:process";
import type { Duplex } from "node:stream";
import { FrameWriter } from "./frame_writer.ts";
import { FrameType, payloadSizeBytesMax, windowBytesDefault } from "./frames.ts";

/** A stream that has data, and a window for it. */
export interface Source {
  /** Sends at most one frame, and calls `enqueue` if it could send more. */
  sendFrame(): void;
}

/** DATA waits while this much is unwritten. */
const batchSizeBytesMax = 131_072;
/** Only other frames can reach this size. The input that causes them is then paused. */
const pauseSizeBytes = 2 * batchSizeBytesMax;

/** Sends the frames of one connection. */
export class Sender {
  readonly frames: FrameWriter = new FrameWriter(() => nextTick(this.flush));
  windowBytes: number = windowBytesDefault;
  dataFrameCount = 0;
  /** The age of the write in flight. */
  #stalledMs = 0;
  readonly #socket: Duplex;
  readonly #onResize: () => void;
  readonly #queue = new Set<Source>();
  #writingBytes = 0;
  #isPumping = false;

  /** @param onResize Called when `heldBytes` may have changed. */
  constructor(socket: Duplex, onResize: () => void) {
    this.#socket = socket;
    this.#onResize = onResize;
  }

  get heldBytes(): number {
    return this.#writingBytes + this.frames.capacityBytes;
  }

  /** The largest payload of DATA that may be sent now. */
  get allowedBytes(): number {
    if (this.frames.sizeBytes >= batchSizeBytesMax) return 0;
    return Math.min(this.windowBytes, payloadSizeBytesMax);
  }

  /** Returns the time for which the socket has not accepted a write. */
  tick(elapsedMs: number): number {
    return this.#writingBytes === 0 ? 0 : this.#stalledMs += elapsedMs;
  }

  data(id: number, payload: Uint8Array): void {
    this.windowBytes -= payload.length;
    this.dataFrameCount++;
    this.frames.frame(FrameType.data, 0, id, payload);
  }

  enqueue(source: Source): void {
    this.#queue.add(source);
    this.pump();
  }

  remove(source: Source): void {
    this.#queue.delete(source);
  }

  /** Lets the waiting streams send a frame each in turn, while the window and the socket allow it. */
  pump(): void {
    if (this.#isPumping || this.#queue.size === 0) return;
    this.#isPumping = true;
    for (const source of this.#queue) {
      if (this.allowedBytes === 0) break;
      this.#queue.delete(source);
      source.sendFrame();
    }
    this.#isPumping = false;
    this.#onResize();
  }

  readonly flush = (): void => {
    const { frames } = this;
    if (!this.#socket.writable) frames.take();
    else if (this.#writingBytes === 0 && frames.sizeBytes > 0) {
      this.#writingBytes = frames.capacityBytes;
      this.#socket.write(frames.take(), this.#onWritten);
    } else if (frames.sizeBytes >= pauseSizeBytes) this.#socket.pause();
    this.#onResize();
  };

  /** Writes the remaining frames, and closes this direction of the socket. */
  end(): void {
    if (!this.#socket.writable) return;
    this.#writingBytes += this.frames.capacityBytes;
    if (this.frames.sizeBytes > 0) this.#socket.write(this.frames.take());
    this.#socket.end();
  }

  readonly #onWritten = (): void => {
    this.#writingBytes = this.#stalledMs = 0;
    if (this.#socket.isPaused()) this.#socket.resume();
    this.flush();
    this.pump();
  };
}
