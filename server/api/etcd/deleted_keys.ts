/**
 * The keys of large deletions that watches have yet to send.
 *
 * Watches of the same range keep the same keys. If each counted them as a buffer of its connection, one deletion would
 * exceed that budget and end the streams of clients that are reading.
 *
 * @module
 */
import { type MemoryPool, Reservation } from "../../../storage/env/mod.ts";

/** Some compressed keys. */
export interface KeyChunk {
  readonly text: string;
  /** The responses that share it; 0 if it did not fit, so that its one response must count it. */
  userCount: number;
}

/** Keeps one copy of each chunk, up to a total size. */
export class DeletedKeys {
  readonly #chunks = new Map<string, KeyChunk>();
  readonly #memory: Reservation;

  constructor(pool: MemoryPool) {
    this.#memory = new Reservation(pool);
  }

  /** Returns the chunk of a text, which the caller must release once. */
  keep(text: string): KeyChunk {
    const chunk = this.#chunks.get(text) ?? { text, userCount: 0 };
    if (chunk.userCount === 0) {
      if (!this.#memory.pool.hasRoom("", text.length)) return chunk;
      this.#memory.resize(this.#memory.sizeBytes + text.length);
      this.#chunks.set(text, chunk);
    }
    chunk.userCount++;
    return chunk;
  }

  release(chunk: KeyChunk): void {
    if (chunk.userCount === 0 || --chunk.userCount > 0) return;
    this.#chunks.delete(chunk.text);
    this.#memory.resize(this.#memory.sizeBytes - chunk.text.length);
  }
}
