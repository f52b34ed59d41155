/**
 * Writes one sstable.
 *
 * ```
 * data block * | filter block | index block | properties block | stamp, if encrypted | footer
 * ```
 *
 * A flush feeds it a memtable, a compaction a merge. Bytes gather in a buffer and go to the disk in
 * large writes. `finish` makes the file durable; the manifest makes it part of the tree. A writer that shares
 * the disk with a log calls `syncPiece` whenever `isSyncDue`, so that no single sync takes long.
 *
 * Invariants:
 *
 *  1. Entries rise: key ascending, then version descending.
 *  2. An unfinished file has no footer, so it never opens.
 *  3. After a failed sync the file is closed: a later sync might succeed without making it durable.
 *
 * @module
 */
import type { EntryKind } from "../model/cursor.ts";
import {
  ByteWriter,
  coverageMark,
  type Disk,
  type DiskFile,
  type FileCipher,
  invariant,
  pieceThreshold,
  removeQuietly,
  type SyncPacer,
} from "../env/mod.ts";
import { attempt, isSyncFailure, syncNewFile } from "../model/errors.ts";
import type { Compression, TableOptions } from "../model/options.ts";
import { BlockBuilder } from "./block_builder.ts";
import { BloomFilterBuilder } from "./bloom_filter.ts";
import {
  appendBlock,
  type BlockHandle,
  blockTrailerSizeBytes,
  largeBlockBytes,
} from "./physical_block.ts";
import {
  cipherNameOf,
  encodeFooter,
  encodeProperties,
  footerSizeBytes,
  type TableMeta,
  tableMetaOf,
  TableTally,
} from "./table_footer.ts";
import { TableIndexBuilder } from "./table_index.ts";

/** Bytes that gather before a write. */
const writeSizeBytes = 256 * 1_024;

/** Builds one sstable. Ends with `finish` or `abandon`. */
export class SstableWriter {
  readonly #disk: Disk;
  readonly #file: DiskFile;
  readonly #tableNumber: number;
  readonly #cipher: FileCipher | undefined;
  readonly #options: TableOptions;
  readonly #isTemporary: boolean;
  /** Grows on demand, because many tables are far smaller than one write. */
  readonly #pending = new ByteWriter(writeSizeBytes / 32);
  readonly #writeSizeBytes = pieceThreshold(writeSizeBytes);
  readonly #block: BlockBuilder;
  readonly #index = new TableIndexBuilder();
  readonly #filter: BloomFilterBuilder;
  readonly #tally: TableTally;
  #isOpen = true;
  /** Bytes already in the file. */
  #written = 0;
  #syncedBytes = 0;
  /** The stored size of the last block while it waits for its separator; 0 otherwise. */
  #blockToIndexSizeBytes = 0;

  /**
   * Creates the file. It is encrypted if the disk has keys.
   *
   * @param table `tableNumber` is part of every checksum. Nothing rests on a temporary table, so it is not synced.
   * @throws {StorageError} `disk_full`, `io`.
   */
  constructor(table: {
    disk: Disk;
    path: string;
    tableNumber: number;
    options: TableOptions;
    isTemporary?: boolean;
  }) {
    const { disk, path, tableNumber, options, isTemporary = false } = table;
    this.#isTemporary = isTemporary;
    this.#disk = disk;
    this.#tableNumber = tableNumber;
    this.#cipher = disk.keys?.newCipher(cipherNameOf(tableNumber));
    this.#options = options;
    this.#block = new BlockBuilder({
      restartInterval: options.restartInterval,
      capacityBytes: options.blockSizeBytes * 2,
    });
    this.#filter = new BloomFilterBuilder(options.filterBitsPerKey);
    this.#tally = new TableTally(options.expiryFlag);
    this.#file = attempt(() => disk.open(path, "create"));
  }

  /** The approximate size of the file if it were finished now. */
  get sizeBytesEstimate(): number {
    return this.#position() + this.#block.sizeBytes + this.#filter.sizeBytes +
      this.#index.sizeBytesEstimate + footerSizeBytes;
  }

  /**
   * Adds an entry with a copy of the bytes [start, end) of `source`.
   *
   * @throws {StorageError} `disk_full`, `io`: then only `abandon` may follow.
   */
  add(
    key: string,
    version: number,
    kind: EntryKind,
    source: Uint8Array,
    start: number,
    end: number,
  ): void {
    // A large value gets a block of its own, so that reading its neighbors does not read it.
    if (end - start > largeBlockBytes && this.#block.entryCount > 0) this.#finishBlock();
    if (this.#blockToIndexSizeBytes > 0) this.#indexBlock(key);
    this.#block.add(key, version, kind, source, start, end);
    if (this.#tally.add(key, version, kind, source, start, end)) this.#filter.add(key);
    if (this.#block.sizeBytes >= this.#options.blockSizeBytes) this.#finishBlock();
  }

  /** Tells whether a whole piece has been written since the last sync. */
  isSyncDue(pacer: SyncPacer): boolean {
    return !this.#isTemporary && this.#written - this.#syncedBytes >= pacer.pieceSizeBytes;
  }

  /**
   * Syncs what has been written. No other call may overlap it.
   *
   * @throws {StorageError} `disk_full`: the file is removed; `sync_failed`.
   */
  async syncPiece(pacer: SyncPacer): Promise<void> {
    try {
      await pacer.sync(() => syncNewFile(this.#file));
    } catch (error) {
      if (isSyncFailure(error)) this.#close();
      else this.abandon();
      throw error;
    }
    coverageMark("table synced in pieces");
    this.#syncedBytes = this.#written;
  }

  /**
   * Writes the rest, makes the file durable and closes it. Its name is not durable yet.
   *
   * @param options `pause` is awaited between steps of some milliseconds.
   * @throws {StorageError} `disk_full`, `io`: then `abandon` must follow; `sync_failed`.
   */
  async finish(options: { pause?: () => Promise<void> } = {}): Promise<TableMeta> {
    invariant(
      this.#isOpen && this.#tally.totals.entryCount > 0,
      "A table that is finished has an entry",
    );
    if (this.#block.entryCount > 0) this.#finishBlock();
    this.#indexBlock(undefined);
    const filter = this.#appendPart(await this.#filter.finish(options.pause));
    const indexBytes = new ByteWriter(this.#index.sizeBytesEstimate);
    this.#index.finish(indexBytes);
    const index = this.#appendPart(indexBytes.view());
    const totals = this.#tally.finish(this.#index.blockCount);
    const properties = this.#appendPart(encodeProperties(totals));
    const stamp = this.#cipher && this.#appendStamp(this.#cipher);
    const offset = this.#position();
    const number = this.#tableNumber;
    this.#pending.bytes(
      encodeFooter({ filter, index, properties, stamp }, { tableNumber: number, offset }),
    );
    this.#write();
    try {
      if (!this.#isTemporary) {
        await syncNewFile(this.#file);
      }
    } catch (error) {
      if (isSyncFailure(error)) this.#close();
      throw error;
    }
    this.#close();
    const sizeBytes = this.#written;
    invariant(sizeBytes === offset + footerSizeBytes, "A file ends with its footer");
    return tableMetaOf(totals, { number, seed: number, sizeBytes });
  }

  /** Closes and removes an unfinished file. Harmless after `finish` and when repeated. */
  abandon(): void {
    if (!this.#isOpen) return;
    this.#close();
    // After a failure the next start removes it: it has no footer and is in no manifest.
    removeQuietly(this.#disk, this.#file.path);
  }

  #position(): number {
    return this.#written + this.#pending.length;
  }

  #finishBlock(): void {
    this.#blockToIndexSizeBytes = this.#appendPayload(
      this.#block.finish(),
      this.#options.compression,
    );
  }

  /** Adds the last block to the index. Its separator depends on the next key. */
  #indexBlock(nextKey: string | undefined): void {
    const sizeBytes = this.#blockToIndexSizeBytes;
    invariant(sizeBytes > blockTrailerSizeBytes, "A block waits for its separator");
    const { totals, lastVersion } = this.#tally;
    this.#index.add({ key: totals.largestKey, version: lastVersion }, { sizeBytes, nextKey });
    this.#blockToIndexSizeBytes = 0;
  }

  #appendPart(payload: Uint8Array): BlockHandle {
    const offset = this.#position();
    return { offset, sizeBytes: this.#appendPayload(payload, "none") };
  }

  #appendStamp({ stamp }: FileCipher): BlockHandle {
    const offset = this.#position();
    const place = { tableNumber: this.#tableNumber, offset, compression: "none" } as const;
    return { offset, sizeBytes: appendBlock(this.#pending, stamp, place) };
  }

  #appendPayload(payload: Uint8Array, compression: Compression): number {
    const sizeBytes = appendBlock(this.#pending, payload, {
      tableNumber: this.#tableNumber,
      offset: this.#position(),
      compression,
      cipher: this.#cipher,
    });
    if (this.#pending.length >= this.#writeSizeBytes) this.#write();
    return sizeBytes;
  }

  #write(): void {
    invariant(this.#isOpen, "A table is written while it is open");
    attempt(() => this.#file.writeSync(this.#pending.view(), this.#written));
    this.#written += this.#pending.length;
    this.#pending.clear();
  }

  #close(): void {
    this.#isOpen = false;
    this.#file.close();
  }
}
