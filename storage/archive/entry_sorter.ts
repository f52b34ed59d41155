/**
 * An external sort for entries with distinct keys. Restores and standbys derive entries from the writes that they read,
 * such as index entries, and those come out of order and may not fit in memory.
 *
 * Call `add` for each entry and `writeRun` whenever `isFull`, then read the result of `finish` with `SegmentMerge`.
 *
 * @module
 */
import { EntryKind, versionMax } from "../model/cursor.ts";
import { type TreeOptions, treeOptionsDefault } from "../model/options.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import { removeTables } from "./fetched_segment.ts";
import type { MergeStep } from "./segment_merge.ts";
import { RunWriter } from "./run_writer.ts";
import type { Scratch } from "./scratch.ts";

/** An entry to sort. */
export interface SortedEntry {
  /** Distinct from that of every other entry. */
  readonly key: string;
  readonly value: Uint8Array;
  readonly version: number;
}

const bufferedCountMax = 65_536;
const bufferedBytesMax = 16_777_216;

/** Sorts entries into runs, which `SegmentMerge` reads as one sequence. */
export class EntrySorter {
  readonly #scratch: Scratch;
  readonly #options: TreeOptions;
  readonly #runs: (readonly TableMeta[])[] = [];
  readonly #entries: SortedEntry[] = [];
  #sizeBytes = 0;

  constructor(scratch: Scratch, options: TreeOptions = treeOptionsDefault) {
    this.#scratch = scratch;
    this.#options = options;
  }

  /** True if `writeRun` is due. */
  get isFull(): boolean {
    return this.#entries.length >= bufferedCountMax || this.#sizeBytes >= bufferedBytesMax;
  }

  /** True once some entries are on disk. */
  get hasSpilled(): boolean {
    return this.#runs.length > 0;
  }

  add({ key, value }: Omit<SortedEntry, "version">, version: number): void {
    this.#entries.push({ key, value, version });
    this.#sizeBytes += key.length + value.length;
  }

  /** Removes the entries that are in memory, and returns them in order. */
  takeBuffered(): SortedEntry[] {
    this.#sizeBytes = 0;
    return this.#entries.splice(0).sort((left, right) => left.key < right.key ? -1 : 1);
  }

  /** Moves the entries that are in memory to the scratch directory. */
  async writeRun(): Promise<void> {
    const nextNumber = (): number => this.#scratch.reserve(1);
    const writer = new RunWriter(this.#scratch, { nextNumber, options: this.#options });
    const tables = await writer.write(() => {
      for (const { key, version, value } of this.takeBuffered()) {
        writer.add(key, version, EntryKind.value, value, 0, value.length);
      }
    });
    if (tables.length > 0) this.#runs.push(tables);
  }

  /** Returns all entries as an input of `SegmentMerge`. */
  async finish(): Promise<MergeStep> {
    await this.writeRun();
    return { fetched: { runs: this.#runs }, after: -1, to: versionMax };
  }

  /** Removes the runs from the scratch directory. */
  remove(): void {
    removeTables(this.#scratch, this.#runs.flat());
  }
}
