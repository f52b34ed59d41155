/**
 * Reads frames of the node log off the calling thread, for entries that have left the cache.
 *
 * Only a few reads run at a time. When a node returns, the leaders of all its groups ask at once.
 *
 * @module
 */
import { DiskError, type DiskFile } from "../../storage/env/mod.ts";
import { FrameReader } from "../../storage/log/mod.ts";

const laneCount = 4;

/** Consecutive frames of one segment, by the positions of the first and the last. */
export interface FrameSpan {
  readonly fileNumber: number;
  readonly first: number;
  readonly last: number;
}

export class FrameLoader {
  readonly #fileOf: (fileNumber: number) => DiskFile | undefined;
  /** The last read of each lane, least recently used first. None rejects. */
  readonly #lanes = new Array<Promise<unknown>>(laneCount).fill(Promise.resolve());

  /** @param fileOf Returns the file of a segment; undefined once it is removed or the log closes. */
  constructor(fileOf: (fileNumber: number) => DiskFile | undefined) {
    this.#fileOf = fileOf;
  }

  /** Returns a reader that holds the frames in memory; undefined if they could not be read. */
  load(span: FrameSpan): Promise<FrameReader | undefined> {
    const [before] = this.#lanes.splice(0, 1);
    const loading = before.then(() => this.#read(span));
    this.#lanes.push(loading.then(() => {}, () => {}));
    return loading;
  }

  /** Resolves once all reads so far have ended. */
  async whenIdle(): Promise<void> {
    await Promise.all(this.#lanes);
  }

  async #read({ fileNumber, first, last }: FrameSpan): Promise<FrameReader | undefined> {
    const file = this.#fileOf(fileNumber);
    if (file === undefined) return undefined;
    const isOpen = () => this.#fileOf(fileNumber) !== undefined;
    try {
      const reader = new FrameReader(file, { fileNumber });
      const end = await reader.loadEndOf(last);
      return end !== undefined && isOpen() && await reader.load(first, end) ? reader : undefined;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      return undefined;
    }
  }
}
