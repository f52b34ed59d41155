/**
 * Lets a stream that cannot be opened again, such as stdin, be read more than once.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { Spool } from "./spool.ts";

export class Replay {
  readonly #source: AsyncIterator<string>;
  readonly #onPartial: () => void;
  readonly #spool = new Spool();
  #isFull = false;
  #failure: { readonly error: unknown } | undefined;

  /** @param onPartial Called if there is no temporary space, so that `scan` ends early. */
  constructor(source: AsyncIterator<string>, onPartial: () => void) {
    this.#source = source;
    this.#onPartial = onPartial;
  }

  /** Yields the text from its start, and keeps it. */
  async *scan(): AsyncGenerator<string> {
    yield* this.#kept();
    while (!this.#isFull) {
      const text = await this.#next();
      if (text === undefined) return;
      this.#isFull = !this.#spool.add(Buffer.from(text));
      if (this.#isFull) this.#onPartial();
      yield text;
    }
  }

  /** Yields all of the text for the last time. */
  async *finish(): AsyncGenerator<string> {
    yield* this.#kept();
    for (let text; (text = await this.#next()) !== undefined;) yield text;
  }

  /** True once `scan` ends early. */
  get isFull(): boolean {
    return this.#isFull;
  }

  close(): void {
    this.#spool[Symbol.dispose]();
  }

  /** Every pass must meet the same error, or a later one would take it for the end. */
  async #next(): Promise<string | undefined> {
    if (this.#failure !== undefined) throw this.#failure.error;
    try {
      return (await this.#source.next()).value;
    } catch (error) {
      this.#failure = { error };
      throw error;
    }
  }

  *#kept(): Generator<string> {
    for (const bytes of this.#spool.chunks()) yield bytes.toString();
  }
}
