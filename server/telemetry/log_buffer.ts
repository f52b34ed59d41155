/**
 * Writes log lines without blocking the thread, because the reader of a pipe may stall.
 *
 * @module
 */
import { writeStderrInTime } from "./stderr_thread.ts";

/** The target of the lines. */
export interface LogTarget {
  /** Returns how many bytes it has written. */
  write(bytes: Uint8Array): Promise<number>;
  /** Blocks the thread for a limited time. Returns whether all bytes were written. */
  writeInTime(bytes: Uint8Array): boolean;
}

/** Characters that may wait, beside those of the write in progress. */
const waitingLengthMax = 1_048_576;
const retryMs = 20;
const encoder = new TextEncoder();

/** Buffers lines, and drops them once it is full. No method throws. */
export class LogBuffer {
  /** All lines that were dropped. */
  droppedCount = 0;
  readonly #target: LogTarget;
  #waiting = "";
  #unreportedCount = 0;
  #hasGivenUp = false;
  /** Returns the line that reports the dropped ones. */
  #reportOf: (count: number) => string = () => "";
  #writing: Promise<void> | undefined;

  constructor(target: LogTarget) {
    this.#target = target;
  }

  /** Takes a line with its line break. @param reportOf Returns a line that says how many were dropped. */
  add(line: string, reportOf: (count: number) => string): void {
    if (this.#waiting.length < waitingLengthMax) this.#waiting += line;
    else {
      this.droppedCount++;
      this.#unreportedCount++;
      this.#reportOf = reportOf;
    }
    this.#writing ??= this.#writeAll();
  }

  /** Blocks until the waiting lines and a last one are written, or the time for that is over. It waits in vain only once. */
  flushSync(lastLine: string): void {
    this.#hasGivenUp ||= !this.#target.writeInTime(encoder.encode(this.#take() + lastLine));
  }

  /** Resolves once all lines are written, or after `limitMs`. */
  async drain(limitMs: number): Promise<void> {
    if (this.#writing === undefined) return;
    const { promise: late, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, limitMs);
    await Promise.race([this.#writing, late]);
    clearTimeout(timer);
  }

  async #writeAll(): Promise<void> {
    // The lines just before a fatal error stay here for `flushSync`, since the process would not wait for their write.
    await undefined;
    while (this.#waiting !== "") {
      for (let bytes = encoder.encode(this.#take()); bytes.length > 0;) {
        try {
          bytes = bytes.subarray(await this.#target.write(bytes));
        } catch (error) {
          // A full pipe fails if another process has made it nonblocking. A closed one must not stop the node.
          if (Object(error).code !== "EAGAIN") break;
          await new Promise((resolve) => Deno.unrefTimer(setTimeout(resolve, retryMs)));
        }
      }
    }
    this.#writing = undefined;
  }

  #take(): string {
    const report = this.#unreportedCount > 0 ? this.#reportOf(this.#unreportedCount) : "";
    const text = this.#waiting + report;
    this.#waiting = "";
    this.#unreportedCount = 0;
    return text;
  }
}

/** The buffer for stderr. Other threads send their lines to the main thread. */
export const stderrBuffer: LogBuffer = new LogBuffer({
  write: (bytes) => Deno.stderr.write(bytes),
  writeInTime: writeStderrInTime,
});

/** The longest time for which a stopping node waits for the reader of its log. */
export const logDrainMs = 2_000;
