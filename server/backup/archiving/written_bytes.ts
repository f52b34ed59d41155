/**
 * Estimates the bytes written since a version, which is the backlog of an archive or a link at that position.
 *
 * It samples the size of the Raft log's writes against the newest version, and knows nothing from before the node started.
 *
 * @module
 */

/** Dependencies of {@linkcode WrittenBytes}. */
export interface WrittenSources {
  /** Returns the bytes written to the log of this node since its start. */
  totalBytes(): number;
  /** Returns the newest applied version. */
  newestVersion(): number;
}

interface Sample {
  readonly version: number;
  readonly totalBytes: number;
}

const sampleCountMax = 1_024;

/** A bounded series of samples. */
export class WrittenBytes {
  readonly #sources: WrittenSources;
  #samples: Sample[] = [];

  constructor(sources: WrittenSources) {
    this.#sources = sources;
    this.sample();
  }

  /** Takes a sample. Frequent samples make the estimates more accurate. */
  sample(): void {
    const version = this.#sources.newestVersion();
    if (version === this.#samples.at(-1)?.version) return;
    this.#samples.push({ version, totalBytes: this.#sources.totalBytes() });
    // Dropping every second sample leaves the recent ones densest.
    if (this.#samples.length > sampleCountMax) {
      this.#samples = this.#samples.filter((_, index) => index % 2 === 0);
    }
  }

  /** Returns the bytes written since a version, or since the start if that was later. */
  since(version: number): number {
    const { totalBytes } = this.#samples.findLast((sample) => sample.version <= version) ??
      this.#samples[0];
    return this.#sources.totalBytes() - totalBytes;
  }
}
