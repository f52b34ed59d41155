/**
 * The bytes that were written since a version, as this node has seen it since its start.
 *
 * @module
 */

/** Dependencies of {@linkcode WrittenBytes}. */
export interface WrittenSources {
  /** Returns the bytes written to the log of this node since its start. */
  totalBytes(): number;
  /** Returns the newest version here. */
  newestVersion(): number;
}

interface Sample {
  readonly version: number;
  readonly totalBytes: number;
}

const sampleCountMax = 1_024;

/** Remembers how many bytes were written by which version. */
export class WrittenBytes {
  readonly #sources: WrittenSources;
  #samples: Sample[] = [];

  constructor(sources: WrittenSources) {
    this.#sources = sources;
    this.sample();
  }

  /** Takes note of the present. The more often that is done, the closer are the answers. */
  sample(): void {
    const version = this.#sources.newestVersion();
    if (version === this.#samples.at(-1)?.version) return;
    this.#samples.push({ version, totalBytes: this.#sources.totalBytes() });
    // The older they are, the less do they have to be close.
    if (this.#samples.length > sampleCountMax) {
      this.#samples = this.#samples.filter((_, place) => place % 2 === 0);
    }
  }

  /** Returns the bytes written since a version, or since the start if that was later. */
  since(version: number): number {
    const { totalBytes } = this.#samples.findLast((sample) => sample.version <= version) ??
      this.#samples[0];
    return this.#sources.totalBytes() - totalBytes;
  }
}
