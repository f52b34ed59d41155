/**
 * Lets stdin and other pipes be opened more than once, so that they can be checked like files before anything is stored.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { noSpaceError } from "./repeated_keys.ts";
import { Spool } from "./spool.ts";

type Bytes = ReadableStream<Uint8Array>;

/** The pipes of one import, by name. */
export class PipeCopies implements AsyncDisposable {
  readonly #copies = new Map<string, PipeCopy>();

  /** Returns the bytes of a pipe from its start. Only the first call opens it. */
  async open(name: string, openPipe: () => Promise<Bytes>): Promise<Bytes> {
    const copy = this.#copies.get(name) ?? new PipeCopy(await openPipe());
    this.#copies.set(name, copy);
    return copy.stream();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const copy of this.#copies.values()) await copy.close();
  }
}

/** Reads only as far as its furthest reader, so that a wrong format is refused before the pipe ends. */
class PipeCopy {
  readonly #reader: ReadableStreamDefaultReader<Uint8Array>;
  readonly #spool = new Spool();
  #chunkCount = 0;
  #isEnded = false;
  /** The read in progress, or the one that has failed: no reader may take a failure for the end. */
  #reading: Promise<void> | undefined;

  constructor(pipe: Bytes) {
    this.#reader = pipe.getReader();
  }

  stream(): Bytes {
    const kept = this.#spool.chunks();
    let position = 0;
    return new ReadableStream<Uint8Array>(
      {
        pull: async (controller) => {
          if (position === this.#chunkCount && !this.#isEnded) {
            await (this.#reading ??= this.#read());
          }
          if (position++ === this.#chunkCount) controller.close();
          else controller.enqueue(kept.next().value);
        },
      },
      { highWaterMark: 0 },
    );
  }

  async close(): Promise<void> {
    // Cancelling fails only if reading has failed, which is reported there.
    await this.#reader.cancel().catch(() => {});
    this.#spool[Symbol.dispose]();
  }

  async #read(): Promise<void> {
    const { done, value } = await this.#reader.read();
    if (done) this.#isEnded = true;
    else if (this.#spool.add(Buffer.from(value))) this.#chunkCount++;
    else throw noSpaceError();
    this.#reading = undefined;
  }
}
