/**
 * Groups the lines of an import into batches, and counts the lines that are done without a gap.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import { readLines } from "./cli_io.ts";
import { type LineFailure, readImportLine } from "./import_line.ts";

/** The lines of one request. */
export interface ImportBatch {
  /** The first and the last line, counted from 1, with the skipped ones. */
  readonly firstLine: number;
  readonly lastLine: number;
  /** Characters of the file in this batch. */
  readonly byteCount: number;
  /** Operations as JSON. */
  readonly operations: readonly string[];
  /** The line number of each operation. */
  readonly lines: readonly number[];
  /** Wrong lines. */
  readonly refused: readonly LineFailure[];
  /** Lines with expired entries. */
  readonly expiredCount: number;
}

/** Size that closes a batch, far below the limit of a request. */
const batchSizeBytesMax = 8_388_608;

/** Options of `importBatches`. */
export interface BatchOptions {
  readonly batchSize: number;
  readonly skipLines: number;
  readonly clock: Clock;
}

/** Yields the lines of a file in batches, without empty lines and expired entries. */
export async function* importBatches(
  stream: ReadableStream<Uint8Array>,
  options: BatchOptions,
): AsyncGenerator<ImportBatch, undefined> {
  let line = 0;
  const { clock } = options;
  let gathering = new Gathering(options.skipLines + 1, clock);
  for await (const text of readLines(stream)) {
    line++;
    if (line <= options.skipLines) continue;
    gathering.add(line, text);
    if (gathering.count < options.batchSize && gathering.byteCount < batchSizeBytesMax) continue;
    yield gathering.close();
    gathering = new Gathering(line + 1, clock);
  }
  if (gathering.count > 0) yield gathering.close();
  return undefined;
}

class Gathering {
  byteCount = 0;
  count = 0;
  readonly #firstLine: number;
  readonly #operations: string[] = [];
  readonly #lines: number[] = [];
  readonly #refused: LineFailure[] = [];
  readonly #clock: Clock;
  #expiredCount = 0;

  constructor(firstLine: number, clock: Clock) {
    this.#firstLine = firstLine;
    this.#clock = clock;
  }

  add(line: number, text: string): void {
    this.count++;
    this.byteCount += text.length + 1;
    if (text.trim() === "") return;
    try {
      const operation = readImportLine(text, this.#clock.wallMicros());
      if (operation === undefined) {
        this.#expiredCount++;
        return;
      }
      this.#operations.push(JSON.stringify(operation));
      this.#lines.push(line);
    } catch (error) {
      const reason = error instanceof Error ? error.message : String(error);
      this.#refused.push({ line, reason: `Invalid entry: ${reason}` });
    }
  }

  close(): ImportBatch {
    return {
      firstLine: this.#firstLine,
      lastLine: this.#firstLine + this.count - 1,
      byteCount: this.byteCount,
      operations: this.#operations,
      lines: this.#lines,
      refused: this.#refused,
      expiredCount: this.#expiredCount,
    };
  }
}

/** Counts the lines that are done without a gap, while batches finish in any order. */
export class LinesDone {
  #lineCount: number;
  #byteCount = 0;
  readonly #ahead = new Map<number, number>();

  constructor(skippedCount: number) {
    this.#lineCount = skippedCount;
  }

  /** Lines from the start of the file that are all done. */
  get lineCount(): number {
    return this.#lineCount;
  }

  /** Characters of all batches that are done. */
  get byteCount(): number {
    return this.#byteCount;
  }

  /** Notes a batch that is done. */
  add(batch: Pick<ImportBatch, "firstLine" | "lastLine" | "byteCount">): void {
    this.#byteCount += batch.byteCount;
    this.#ahead.set(batch.firstLine, batch.lastLine);
    for (;;) {
      const lastLine = this.#ahead.get(this.#lineCount + 1);
      if (lastLine === undefined) return;
      this.#ahead.delete(this.#lineCount + 1);
      this.#lineCount = lastLine;
    }
  }
}
