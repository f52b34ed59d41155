/**
 * Splits a stream of text into lines.
 *
 * @module
 */

/** Searches each chunk once, so a line costs in proportion to its length, however many chunks it spans. */
export class LineBuffer {
  /** The text after the last separator. */
  rest = "";
  readonly #separator: "\n" | "\r";

  constructor(separator: "\n" | "\r" = "\n") {
    this.#separator = separator;
  }

  /** Returns the lines that a chunk completes, without their separators. */
  push(chunk: string): string[] {
    const lines = chunk.split(this.#separator);
    lines[0] = this.rest + lines[0];
    this.rest = lines.pop() ?? "";
    return lines;
  }
}
