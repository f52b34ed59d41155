/**
 * Lets a stream that cannot be opened again, such as stdin, be read more than once.
 *
 * @module
 */
import { Buffer } from "node:buffer";

const memoryLengthMax = 8_388_608;

/** Keeps the start of the text in memory, and the rest in a temporary file. */
export class Replay {
  readonly #source: AsyncIterator<string>;
  readonly #onPartial: () => void;
  /** Each text, or its position in the file. */
  readonly #pieces: (string | { readonly start: number; readonly sizeBytes: number })[] = [];
  readonly #resources = new DisposableStack();
  #file: Deno.FsFile | undefined;
  #fileSizeBytes = 0;
  #length = 0;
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
      this.#keep(text);
      yield text;
    }
  }

  /** Yields all of the text for the last time. */
  async *finish(): AsyncGenerator<string> {
    yield* this.#kept();
    for (let text; (text = await this.#next()) !== undefined;) yield text;
  }

  close(): void {
    this.#resources.dispose();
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

  #keep(text: string): void {
    this.#length += text.length;
    try {
      this.#pieces.push(this.#length <= memoryLengthMax ? text : this.#write(Buffer.from(text)));
    } catch {
      this.#pieces.push(text);
      this.#isFull = true;
      this.#onPartial();
    }
  }

  #write(bytes: Uint8Array): { start: number; sizeBytes: number } {
    const file = this.#file ??= this.#createFile();
    const start = file.seekSync(this.#fileSizeBytes, Deno.SeekMode.Start);
    for (let at = 0; at < bytes.length;) at += file.writeSync(bytes.subarray(at));
    this.#fileSizeBytes += bytes.length;
    return { start, sizeBytes: bytes.length };
  }

  #createFile(): Deno.FsFile {
    const path = Deno.makeTempFileSync({ prefix: "ankylo_import_" });
    const file = this.#resources.use(Deno.openSync(path, { read: true, write: true }));
    // The open file stays usable, and no crash leaves it behind.
    Deno.removeSync(path);
    return file;
  }

  async *#kept(): AsyncGenerator<string> {
    for (const piece of this.#pieces) {
      if (typeof piece === "string") {
        yield piece;
        continue;
      }
      const bytes = Buffer.allocUnsafe(piece.sizeBytes);
      this.#file?.seekSync(piece.start, Deno.SeekMode.Start);
      for (let at = 0; at < bytes.length;) {
        const count = await this.#file?.read(bytes.subarray(at));
        if (!count) throw new Error("The temporary copy of the input is truncated");
        at += count;
      }
      yield bytes.toString();
    }
  }
}
