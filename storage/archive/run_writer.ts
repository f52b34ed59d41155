/**
 * Writes sorted entries as tables of one run: they are in key order and share no key.
 *
 * @module
 */
import type { EntryKind } from "../model/cursor.ts";
import type { Disk } from "../env/mod.ts";
import { SstableWriter } from "../sstable/sstable_writer.ts";
import { tableFileName, type TableMeta } from "../sstable/table_footer.ts";
import type { TreeOptions } from "../model/options.ts";
import { removeTables } from "./fetched_segment.ts";

/** The folder of a run. */
export interface RunPlace {
  readonly disk: Disk;
  readonly directory: string;
  /** True for a folder in which nothing has to survive. */
  readonly isTemporary?: boolean;
}

/** Writes one run. Ends with `finish` or `abandon`. */
export class RunWriter {
  readonly #place: RunPlace;
  readonly #nextNumber: () => number;
  readonly #options: TreeOptions;
  readonly #tables: TableMeta[] = [];
  #writer: SstableWriter | undefined;
  #lastKey: string | undefined;
  /** The table before, while it is synced. */
  #finishing: { readonly writer: SstableWriter; readonly done: Promise<TableMeta> } | undefined;

  /** @param nextNumber Returns an unused table number. */
  constructor(
    place: RunPlace,
    { nextNumber, options }: { readonly nextNumber: () => number; readonly options: TreeOptions },
  ) {
    this.#place = place;
    this.#nextNumber = nextNumber;
    this.#options = options;
  }

  /** Tells whether `endTable` is to be called before an entry of a key is added. */
  isFullBefore(key: string): boolean {
    return this.#writer !== undefined && key !== this.#lastKey &&
      this.#writer.sizeBytesEstimate >= this.#options.tableSizeBytesTarget;
  }

  /**
   * Adds an entry with a copy of the bytes [start, end) of `source`.
   *
   * @throws {StorageError} `disk_full`, `io`.
   */
  add(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    this.#writer ??= this.#begin();
    this.#writer.add(key, version, kind, source, start, end);
    this.#lastKey = key;
  }

  /** Ends the open table. Waits for the one before it only, so that merging goes on while the disk syncs. */
  async endTable(): Promise<void> {
    const writer = this.#writer;
    if (writer === undefined) return;
    await this.#settle();
    this.#writer = undefined;
    const done = writer.finish();
    // The next `#settle` reports it.
    done.catch(() => {});
    this.#finishing = { writer, done };
  }

  /** Returns the tables, synced if they are to stay. Their names are not. @throws {StorageError} `disk_full`, `io`, `sync_failed`. */
  async finish(): Promise<readonly TableMeta[]> {
    await this.endTable();
    await this.#settle();
    return this.#tables;
  }

  /** Closes what is open and removes all tables, after a failure: the disk may be full. */
  async abandon(): Promise<void> {
    this.#writer?.abandon();
    await this.#settle().catch(() => {});
    removeTables(this.#place, this.#tables);
  }

  async #settle(): Promise<void> {
    const finishing = this.#finishing;
    if (finishing === undefined) return;
    this.#finishing = undefined;
    try {
      this.#tables.push(await finishing.done);
    } catch (error) {
      finishing.writer.abandon();
      throw error;
    }
  }

  #begin(): SstableWriter {
    const tableNumber = this.#nextNumber();
    const path = `${this.#place.directory}/${tableFileName(tableNumber)}`;
    return new SstableWriter({ ...this.#place, path, tableNumber, options: this.#options.table });
  }
}
