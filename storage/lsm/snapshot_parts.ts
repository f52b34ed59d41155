/**
 * The files of a snapshot that is being received: one `incoming-NNNNNN.part` for each table, beside the
 * tree's own. No manifest ever names one; a restart removes them all.
 *
 * Invariants:
 *
 *  1. The first `receivedBytes` of a part's file are the received ones, in order. Bytes after them are
 *     of a failed write, and are written over.
 *  2. A complete part is durable.
 *
 * @module
 */
import { type Clock, type Disk, type DiskFile, type Logger, SyncPacer } from "../env/mod.ts";
import {
  asStorageError,
  isCorruption,
  isSyncFailure,
  StorageError,
  syncNewFile,
} from "../model/errors.ts";
import { BlockCache } from "../cache/block_cache.ts";
import { SstableReader } from "../reads/sstable_reader.ts";
import type { TableMeta } from "../sstable/table_footer.ts";
import { removeFile } from "./tree_files.ts";
import { runInSlices } from "../reads/read_task.ts";

export function incomingName(number: number): string {
  return `incoming-${String(number).padStart(6, "0")}.part`;
}

export function isIncomingName(name: string): boolean {
  return /^incoming-\d{6,15}\.part$/.test(name);
}

/** One table that is being received. */
export class IncomingPart {
  /** With the number that the table has where it comes from. */
  readonly meta: TableMeta;
  readonly path: string;
  readonly #tree: { readonly disk: Disk; readonly clock: Clock; readonly logger: Logger };
  #file: DiskFile | undefined;
  readonly #syncPacer: SyncPacer;
  #receivedBytes = 0;
  #syncedBytes = 0;
  #isChecked = false;

  constructor(
    tree: { disk: Disk; clock: Clock; logger: Logger },
    { meta, path }: { meta: TableMeta; path: string },
  ) {
    this.#tree = tree;
    this.#syncPacer = new SyncPacer(tree.clock);
    this.meta = meta;
    this.path = path;
  }

  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  get isComplete(): boolean {
    return this.#receivedBytes === this.meta.sizeBytes;
  }

  /**
   * Adds bytes, and syncs them in pieces; the last ones make the part durable. If a sync finds the disk full, the
   * part starts again from nothing.
   *
   * @param isWanted Called once they are written; they do not count if it returns false.
   * @throws {StorageError} `disk_full`, `io`: nothing was added; `corruption` for too many bytes;
   * `sync_failed`; `closed` if they are not wanted.
   */
  async write(bytes: Uint8Array, isWanted: () => boolean): Promise<void> {
    const { sizeBytes } = this.meta;
    const receivedBytes = this.#receivedBytes + bytes.length;
    if (receivedBytes > sizeBytes) {
      throw new StorageError(
        "corruption",
        `Cannot add to ${this.path}: it would have ${receivedBytes} bytes, want ${sizeBytes}`,
      );
    }
    try {
      const mode = this.#receivedBytes === 0 ? "create" : "modify";
      this.#file ??= this.#tree.disk.open(this.path, mode);
      await this.#file.write(bytes, this.#receivedBytes);
    } catch (error) {
      this.close();
      throw asStorageError(error);
    }
    if (receivedBytes === sizeBytes) await this.#finish(this.#file);
    else if (receivedBytes - this.#syncedBytes >= this.#syncPacer.pieceSizeBytes) {
      await this.#sync(this.#file);
      this.#syncedBytes = receivedBytes;
    }
    if (!isWanted()) {
      throw new StorageError("closed", `Cannot add to ${this.path}: the transfer was aborted`);
    }
    this.#receivedBytes = receivedBytes;
  }

  /** Checks every checksum once. Removes a damaged part. @throws {StorageError} `corruption`, `io`. */
  async check(): Promise<void> {
    if (this.#isChecked) return;
    try {
      await this.#verify();
    } catch (error) {
      if (isCorruption(error)) this.remove();
      throw error;
    }
    this.#isChecked = true;
  }

  close(): void {
    this.#file?.close();
    this.#file = undefined;
  }

  /** Removes the part. A file that cannot be removed now is removed at the next open of the tree. */
  remove(): void {
    this.close();
    this.#receivedBytes = 0;
    this.#syncedBytes = 0;
    this.#isChecked = false;
    removeFile(this.#tree, { path: this.path, what: "incoming" });
  }

  async #finish(file: DiskFile): Promise<void> {
    await this.#sync(file);
    this.close();
  }

  async #sync(file: DiskFile): Promise<void> {
    try {
      await this.#syncPacer.sync(() => syncNewFile(file));
    } catch (error) {
      // The bytes may be gone from memory as well.
      if (isSyncFailure(error)) this.close();
      else this.remove();
      throw error;
    }
  }

  async #verify(): Promise<void> {
    const { disk, clock } = this.#tree;
    const { meta, path } = this;
    using reader = await SstableReader.openAsync({ disk, path, meta, cache: new BlockCache(0) });
    await runInSlices((task) => reader.verifyBlocks(task), { clock });
  }
}
