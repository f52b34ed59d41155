/**
 * Writes a stream of sorted entries as a _run_: a sequence of tables whose key ranges do not overlap.
 *
 * `add` is synchronous because it is called for every entry. Ending a table is not, so the caller does that itself:
 * `if (writer.isFullBefore(key)) await writer.endTable()`.
 *
 * @module
 */
import type { EntryKind } from "../model/cursor.ts";
import type { Disk } from "../env/mod.ts";
import { SstableWriter } from "../sstable/sstable_writer.ts";
import { tableFileName, type TableMeta } from "../sstable/table_footer.ts";
import type { TreeOptions } from "../model/options.ts";
import { removeTables } from "./fetched_segment.ts";

/** The directory for the tables. */
export interface RunDirectory {
  readonly disk: Disk;
  readonly directory: string;
  /** If set, the tables are not synced. */
  readonly isTemporary?: boolean;
}

/** Writes one run. The caller must call `write`, `finish` or `abandon`. */
export class RunWriter {
  readonly #location: RunDirectory;
  readonly #nextNumber: () => number;
  readonly #options: TreeOptions;
  readonly #tables: TableMeta[] = [];
  #writer: SstableWriter | undefined;
  #lastKey: string | undefined;
  /** The previous table, while it is being synced. */
  #finishing: { readonly writer: SstableWriter; readonly done: Promise<TableMeta> } | undefined;

  /** @param nextNumber Returns an unused table number. */
  constructor(
    location: RunDirectory,
    { nextNumber, options }: { readonly nextNumber: () => number; readonly options: TreeOptions },
  ) {
    this.#location = location;
    this.#nextNumber = nextNumber;
    this.#options = options;
  }

  /** Tells whether the table should end before a key. All versions of one key stay in the same table. */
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
    this.#writer ??= this.#openTable();
    this.#writer.add(key, version, kind, source, start, end);
    this.#lastKey = key;
  }

  /** Ends the current table. It is synced in the background, while the next one is being written. */
  async endTable(): Promise<void> {
    const writer = this.#writer;
    if (writer === undefined) return;
    await this.#awaitPrevious();
    this.#writer = undefined;
    const done = writer.finish();
    // The next `#awaitPrevious` reports a failure.
    done.catch(() => {});
    this.#finishing = { writer, done };
  }

  /** Completes the run with the entries that `fill` adds, or abandons it after a failure. */
  async write(fill: (writer: RunWriter) => void | Promise<void>): Promise<readonly TableMeta[]> {
    try {
      await fill(this);
      return await this.finish();
    } catch (error) {
      await this.abandon();
      throw error;
    }
  }

  /** Completes the run. The caller must sync the directory. @throws {StorageError} `disk_full`, `io`, `sync_failed`. */
  async finish(): Promise<readonly TableMeta[]> {
    await this.endTable();
    await this.#awaitPrevious();
    return this.#tables;
  }

  /** Removes all tables after a failure, which may have been a full disk. */
  async abandon(): Promise<void> {
    this.#writer?.abandon();
    await this.#awaitPrevious().catch(() => {});
    removeTables(this.#location, this.#tables);
  }

  async #awaitPrevious(): Promise<void> {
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

  #openTable(): SstableWriter {
    const tableNumber = this.#nextNumber();
    const path = `${this.#location.directory}/${tableFileName(tableNumber)}`;
    return new SstableWriter({
      ...this.#location,
      path,
      tableNumber,
      options: this.#options.table,
    });
  }
}
