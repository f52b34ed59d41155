/**
 * An open sstable: point lookups through filter, index and one block, and verification.
 *
 * Filter and index are reloaded after an eviction from the metadata cache. Data blocks go through the block cache
 * of the node. Each read from the disk verifies the checksum of its bytes.
 *
 * Invariants:
 *
 *  1. An open table agrees with its description in the manifest.
 *  2. A read returns what was written, or throws `corruption`.
 *
 * @module
 */
import type { FoundEntry } from "../model/cursor.ts";
import {
  ByteReader,
  ByteWriter,
  type Disk,
  DiskError,
  type DiskFile,
  type FileCipher,
  ignoring,
  type KeyRing,
  MalformedBytesError,
  noKeyId,
  type Steps,
} from "../env/mod.ts";
import { asStorageError, attempt, isCorruption, StorageError } from "../model/errors.ts";
import { repeated } from "../model/lifecycle.ts";
import type { BlockCache, CachedTable } from "../cache/block_cache.ts";
import { BlockLoads, metadataBlock } from "../cache/block_loads.ts";
import { BlockPins } from "../cache/block_pins.ts";
import { currentBlockTally } from "../model/block_tally.ts";
import { Block, BlockCursor } from "../sstable/block_reader.ts";
import { outlineOf } from "../sstable/block_outline.ts";
import { BloomFilter, hashOfKey } from "../sstable/bloom_filter.ts";
import { ChunkedFile, type TableSource } from "../cache/chunked_file.ts";
import type { KeyCache } from "../cache/key_cache.ts";
import type { MetadataEntry, TableMetadata } from "../cache/metadata_cache.ts";
import {
  type BlockHandle,
  checkStored,
  corruptionAt,
  largeBlockBytes,
  payloadOf,
  readBlock,
  readBytes,
  readStored,
} from "../sstable/physical_block.ts";
import { ReadAheadBuffer } from "../cache/read_ahead_buffer.ts";
import type { ReadPolicy } from "../cache/read_policy.ts";
import {
  decodeProperties,
  footerSizeBytes,
  readFooter,
  type TableMeta,
  tableMetaOf,
  type TableProperties,
  TableTally,
} from "../sstable/table_footer.ts";
import { type BlockSpan, TableIndex, TableIndexBuilder } from "../sstable/table_index.ts";
import { blockMiss, misses, type OrMiss, orThrow } from "../cache/block_miss.ts";
import type { ReadTask } from "./read_task.ts";

/** A table to open. */
interface OpenTable {
  readonly disk: Disk;
  readonly path: string;
  /** The description in the manifest. */
  readonly meta: TableMeta;
  readonly cache: BlockCache;
  /** Without one, reads are synchronous even in cache-only mode. */
  readonly policy?: ReadPolicy;
  /** Opens a table whose filter, index, properties or footer is damaged: then all its reads fail. */
  readonly mayBeDamaged?: boolean;
}

/** The parts after the data blocks. */
interface TableParts extends TableMetadata {
  readonly properties: TableProperties;
  readonly cipher?: FileCipher;
}

// Shared by all tables: a cursor keeps its last block, which may hold a value of many megabytes.
const lookup = new BlockCursor();

/** Memory for blocks that are not cached. Each read overwrites the one before; larger blocks get their own. */
const passingBlock = new Uint8Array(65_536);

/** Copies of values of such blocks, side by side: an array for each would cost as much as half the read. */
let copies = new Uint8Array(0);
const copiesSizeBytes = 65_536;
let copiesEnd = 0;

/** An open sstable. Immutable, shared by any number of cursors. */
export class SstableReader {
  /** The description in the manifest. */
  readonly meta: TableMeta;
  readonly blockCount: number;
  /** The end of the data blocks. */
  readonly dataEnd: number;
  /** The id of its key: `none` if it is not encrypted, `?` if damage hides it. */
  readonly keyId: string;
  readonly policy: ReadPolicy | undefined;
  readonly #keys: KeyRing | undefined;
  readonly #coding: { readonly seed: number; readonly cipher?: FileCipher };
  readonly #entry: MetadataEntry;
  readonly #file: DiskFile;
  readonly #cache: BlockCache;
  readonly #cached: CachedTable;
  /** The data blocks that could not be read. */
  readonly damagedBlocks = new Set<number>();
  /** The reason why nothing can be read; undefined for a table with its parts. */
  readonly damage: StorageError | undefined;
  /** False if the parts after the blocks were found damaged: no merge can open the table then. */
  #hasParts = true;
  #hasReloadFailed = false;
  #loads: BlockLoads | undefined;
  #outlines: CachedTable | undefined;

  private constructor(
    file: DiskFile,
    { disk, meta, cache, policy }: OpenTable,
    { index, filter, cipher, damage }: Omit<TableParts, "properties"> & { damage?: StorageError },
  ) {
    this.keyId = damage === undefined ? cipher?.keyId ?? noKeyId : "?";
    this.#keys = disk.keys;
    this.#coding = { seed: meta.seed, cipher };
    this.#file = file;
    this.policy = policy;
    this.damage = damage;
    this.meta = meta;
    this.blockCount = index.blockCount;
    this.dataEnd = index.dataEnd;
    this.#entry = cache.metadata.register({ index, filter }, this.#needsMetadata.bind(this));
    this.#cache = cache;
    this.#cached = cache.register(index.blockCount);
    if (damage !== undefined) this.damagedBlocks.add(0);
  }

  /**
   * Opens a table and verifies everything but its data blocks.
   *
   * @throws {StorageError} `corruption`, also for a missing file; `unsupported_format`; `key_missing`; `io`.
   */
  static open(table: OpenTable): SstableReader {
    const file = openFile(table);
    return SstableReader.#over(file, table, file);
  }

  /** As `open`, without blocking the thread on reads. */
  static async openAsync(table: OpenTable): Promise<SstableReader> {
    const file = openFile(table);
    const source = await new ChunkedFile(file, table.meta.sizeBytes).loadTail(table.meta.seed);
    return SstableReader.#over(file, table, source);
  }

  static #over(file: DiskFile, table: OpenTable, source: TableSource): SstableReader {
    try {
      return new SstableReader(file, table, readParts(source, table.meta, table.disk.keys));
    } catch (error) {
      if (table.mayBeDamaged === true && isCorruption(error) && isComplete(file, table.meta)) {
        return new SstableReader(file, table, { ...unknownParts(table.meta), damage: error });
      }
      file.close();
      throw error;
    }
  }

  /** May read from the disk, or miss in cache-only mode. @throws {StorageError} `corruption`, `io`. */
  get index(): TableIndex {
    return this.#metadata().index;
  }

  /** False while index and filter are evicted. */
  get hasMetadata(): boolean {
    return this.#entry.metadata !== undefined;
  }

  /** Returns the location of a data block, or of everything after them for `metadataBlock`. */
  handleOf(block: number): BlockHandle {
    if (block !== metadataBlock) return this.index.handleOf(block);
    return { offset: this.dataEnd, sizeBytes: this.meta.sizeBytes - this.dataEnd };
  }

  /** As `TableIndex.blocksIn`, but needs no index if the range covers the table. */
  blocksIn(range: { readonly start: string; readonly end: string }): BlockSpan {
    const { meta, blockCount: count, dataEnd: sizeBytes } = this;
    const isCovered = range.start <= meta.smallestKey && range.end > meta.largestKey;
    return isCovered ? { first: 0, count, sizeBytes } : this.index.blocksIn(range);
  }

  /**
   * Returns the newest entry of a key at or below a version, or undefined.
   *
   * @throws {StorageError} `corruption`, `io`.
   */
  get(key: string, version: number): FoundEntry | undefined {
    return orThrow(this.find(key, version));
  }

  /** As `get`, but returns the miss of a data block instead of throwing it. */
  find(key: string, version: number): OrMiss<FoundEntry | undefined> {
    const { meta } = this;
    if (version < meta.oldestVersion || key < meta.smallestKey || key > meta.largestKey) {
      return undefined;
    }
    const newest = this.keyCache && this.findCached(key, hashOfKey(key));
    if (newest !== undefined && newest.version <= version) return newest;
    const { index, filter } = this.#metadata();
    if (!filter.mayContain(key)) return undefined;
    const block = index.find(key, version);
    if (block === index.blockCount) return undefined;
    if (misses(this, block)) return blockMiss;
    const cached = this.#cache.get(this.#cached, block, true);
    const isPassing = cached === undefined && !this.#cache.admits(this.#cached, block);
    const cursor = lookup;
    const loaded = cached ??
      (isPassing ? this.#loadFromDisk(block, passingBlock) : this.#loadIntoCache(block));
    currentBlockTally()?.add(meta.number, block, loaded.bytes.length);
    cursor.seekIn(loaded, key, version);
    if (!cursor.isValid || cursor.key !== key) return undefined;
    const { kind, source, valueStart, valueEnd } = cursor;
    // A value that fills its block, which has memory of its own, needs no copy.
    const isWhole = loaded.bytes.length > passingBlock.length &&
      2 * (valueEnd - valueStart) > loaded.bytes.length;
    if (!isPassing || isWhole) {
      return { version: cursor.version, kind, source, valueStart, valueEnd };
    }
    const copyStart = copyValue(source, valueStart, valueEnd);
    return {
      version: cursor.version,
      kind,
      source: copies,
      valueStart: copyStart,
      valueEnd: copiesEnd,
    };
  }

  /** Undefined until a block has had many point lookups. */
  get keyCache(): KeyCache | undefined {
    return this.#cached.keys;
  }

  /** Returns the newest entry of a key if the key cache has it. @param hash Of `hashOfKey`. */
  findCached(key: string, hash: number): FoundEntry | undefined {
    return this.#cache.findKey(this.#cached, key, hash);
  }

  /** Returns false if the table does not hold a key. Reads no data block. @throws {StorageError} As `index`. */
  mayContain(key: string): boolean {
    const { smallestKey, largestKey } = this.meta;
    return key >= smallestKey && key <= largestKey && this.#metadata().filter.mayContain(key);
  }

  /**
   * Returns a data block from the cache or the disk.
   *
   * @param buffer May receive a block that is not cached, which is then valid until the buffer's next use.
   * @throws {StorageError} `corruption`, `io`.
   */
  loadBlock(block: number, fillCache: boolean, buffer?: ReadAheadBuffer): Block {
    if (!this.hasMetadata) this.#reloadMetadata();
    if (misses(this, block)) throw blockMiss;
    let loaded = this.#cache.get(this.#cached, block);
    if (loaded === undefined) {
      const isAdmitted = fillCache && this.#cache.admits(this.#cached, block, true);
      loaded = isAdmitted ? this.#loadIntoCache(block) : this.#loadFromDisk(block, buffer);
    }
    currentBlockTally()?.add(this.meta.number, block, loaded.bytes.length);
    return loaded;
  }

  /** As `loadBlock`, but returns the outline of a large block if that is cached. */
  loadOrOutline(block: number, fillCache: boolean, buffer?: ReadAheadBuffer): Block {
    if (!this.isLarge(block)) return this.loadBlock(block, fillCache, buffer);
    const { outlines } = this.#cache;
    const slots = this.#outlines ??= outlines.register(this.blockCount);
    const cached = outlines.get(slots, block);
    if (cached !== undefined) return cached;
    const loaded = this.loadBlock(block, fillCache, buffer);
    const outline = this.#noting(block, () => outlineOf(loaded, this.#loaderOf(block)));
    if (outline !== undefined) outlines.set(slots, block, outline);
    return loaded;
  }

  /** A closure of `loadOrOutline` would keep the large block alive. */
  #loaderOf(block: number): () => Block {
    return () => this.loadBlock(block, true);
  }

  /** The asynchronous reads of this table, for `BlockPins`. */
  get loads(): BlockLoads {
    return this.#loads ??= new BlockLoads(this.#file, this.policy);
  }

  /** Returns true if a request has pinned a block, whether or not its load has ended. */
  isPinned(block: number): boolean {
    return this.#loads?.get(block) !== undefined;
  }

  /** Returns true if a data block holds a large value. @throws {StorageError} As `index`. */
  isLarge(block: number): boolean {
    if (block === metadataBlock) return false;
    const { index } = this;
    return index.hasLargeBlocks && index.handleOf(block).sizeBytes > largeBlockBytes;
  }

  /** Returns true if the policy lets a block be read synchronously now. */
  mayBlockFor(block: number): boolean {
    const { policy } = this;
    if (policy === undefined) return true;
    return this.isLarge(block) ? policy.mayBlockForLarge() : policy.mayBlock();
  }

  /** Returns true if loading a block would gain nothing: it is in memory, or its load has failed. */
  isResident(block: number): boolean {
    if (block === metadataBlock && this.hasMetadata) return true;
    if (this.#cache.has(this.#cached, block) || this.damage !== undefined) return true;
    const pin = this.#loads?.get(block);
    return pin !== undefined && pin.loading === undefined;
  }

  /** Returns a data block from the disk; undefined if it cannot be read. Fills no cache, and notes no damage. */
  async peekBlock(block: number): Promise<Block | undefined> {
    if (this.damage !== undefined) return undefined;
    try {
      using pins = new BlockPins();
      const handle = (await this.#loadIndex(pins)).handleOf(block);
      const isLarge = handle.sizeBytes > largeBlockBytes;
      if (!isLarge && this.policy?.mayBlock() !== false) return this.#readDataBlock(handle);
      const file = this.#chunkedFile();
      const load = () => file.load(handle.offset, handle.offset + handle.sizeBytes);
      await (isLarge && this.policy?.loadLarge(handle.sizeBytes, load) || load());
      return this.#blockFrom(file, handle);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      return undefined;
    }
  }

  /** True if no block can be read. */
  get isLost(): boolean {
    return this.damagedBlocks.size === this.blockCount;
  }

  /** Reads all parts and blocks, one per step, to fill `damagedBlocks`. Without its parts it has none. */
  *findDamage(task?: ReadTask): Generator<void, void, undefined> {
    const file = this.#chunkedFile();
    try {
      if (file.requests(this.handleOf(metadataBlock), task)) yield;
      this.#checkParts(file);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      return;
    }
    yield* this.#noteEach(file, task, (handle) => this.#blockFrom(file, handle));
  }

  /**
   * Reads every byte from the disk and compares the parts with each other, one block per step.
   *
   * @returns Yields the number of verified bytes of each step.
   * @throws {StorageError} `corruption`, `io`: from `next()`.
   */
  *verify(task?: ReadTask): Generator<number, void, undefined> {
    const file = this.#chunkedFile();
    if (file.requests(this.handleOf(metadataBlock), task)) yield 0;
    const parts = readParts(file, this.meta, this.#keys);
    const { index, properties } = parts;
    yield this.meta.sizeBytes - index.dataEnd;
    const tally = new TableTally(properties.expiryFlag);
    const cursor = new BlockCursor();
    for (let block = 0; block < index.blockCount; block++) {
      const handle = index.handleOf(block);
      if (file.requests(handle, task)) yield 0;
      cursor.setBlock(this.#blockFrom(file, handle));
      for (cursor.seekToFirst(); cursor.isValid; cursor.next()) {
        const problem = problemOf(cursor, { block, tally, parts });
        if (problem !== undefined) throw corruptionAt(this.#file.path, handle.offset, problem);
        const { key, version, kind, source, valueStart, valueEnd } = cursor;
        tally.add(key, version, kind, source, valueStart, valueEnd);
      }
      yield handle.sizeBytes;
    }
    expectEqual(tally.finish(index.blockCount), properties, this.#file.path);
  }

  /**
   * Verifies the checksum of each data block, one block per step. `open` has verified the other
   * parts.
   *
   * @returns Yields the number of verified bytes of each step.
   * @throws {StorageError} `corruption`, `io`: from `next()`.
   */
  *verifyBlocks(task?: ReadTask): Generator<number, void, undefined> {
    const file = this.#chunkedFile();
    for (let block = 0; block < this.blockCount; block++) {
      const handle = this.index.handleOf(block);
      if (file.requests(handle, task)) yield 0;
      yield readStored(file, handle, this.meta.seed).length;
    }
  }

  /**
   * Reads each data block, one per step, and notes those that are damaged as a read does.
   *
   * @throws {StorageError} `io` at the end if the disk could not read one, which may be damaged too.
   */
  *scrub(task: ReadTask): Generator<void, void, undefined> {
    using pins = new BlockPins();
    pins.add(this, metadataBlock);
    task.waitFor(pins.loaded());
    yield;
    const file = this.#chunkedFile();
    let unreadable: StorageError | undefined;
    yield* this.#noteEach(file, task, (handle) => {
      try {
        return readStored(file, handle, this.meta.seed);
      } catch (error) {
        if (error instanceof StorageError && error.code === "io") unreadable ??= error;
        throw error;
      }
    });
    if (unreadable !== undefined) throw unreadable;
  }

  /** Reads each data block, one per step, and notes whether it is damaged. */
  *#noteEach(
    file: ChunkedFile,
    task: ReadTask | undefined,
    read: (handle: BlockHandle) => unknown,
  ): Steps {
    // Without its parts, a table counts as one damaged block.
    for (let block = 0; block < this.blockCount && this.damage === undefined; block++) {
      try {
        const handle = this.index.handleOf(block);
        if (file.requests(handle, task)) yield;
        this.#noting(block, () => read(handle));
      } catch (error) {
        if (!(error instanceof StorageError)) throw error;
      }
      yield;
    }
  }

  /**
   * Returns bytes of the file, after a check of each block that begins among them. So a file that is read
   * from start to end is checked as a whole, and a large block only once.
   *
   * @throws {StorageError} `corruption`, `io`.
   */
  checkedBytesAt(position: number, sizeBytes: number, file: TableSource = this.#file): Uint8Array {
    const { index, meta, damage } = this;
    if (damage !== undefined) throw repeated(damage);
    const { seed } = meta;
    const end = position + sizeBytes;
    const bytes = this.#bytesAt(file, position, sizeBytes);
    for (let block = index.firstFrom(position); block < index.blockCount; block++) {
      const handle = index.handleOf(block);
      const { offset } = handle;
      if (offset >= end) break;
      const blockEnd = offset + handle.sizeBytes;
      this.#noting(block, () => {
        if (bytes === undefined || blockEnd > end) return readStored(file, handle, seed);
        const stored = bytes.subarray(offset - position, blockEnd - position);
        return checkStored(stored, { path: this.#file.path, offset, seed });
      });
    }
    if (position <= index.dataEnd && index.dataEnd < end) this.#checkParts(file);
    return bytes ?? readBytes(file, position, sizeBytes);
  }

  /** As `checkedBytesAt`, without blocking the thread. `drain` waits for it. */
  loadCheckedBytes(position: number, sizeBytes: number): Promise<Uint8Array> {
    return this.loads.track(this.#loadCheckedBytes(position, sizeBytes));
  }

  async #loadCheckedBytes(position: number, sizeBytes: number): Promise<Uint8Array> {
    const { meta } = this;
    using pins = new BlockPins();
    const index = await this.#loadIndex(pins);
    const offsetFrom = (offset: number) => {
      const block = index.firstFrom(offset);
      return block < index.blockCount ? index.handleOf(block).offset : index.dataEnd;
    };
    // The checks also need the rest of the last block that begins among the bytes.
    let end = position + sizeBytes;
    if (end > index.dataEnd) end = meta.sizeBytes;
    else if (offsetFrom(position) < end) end = offsetFrom(end);
    const file = this.#chunkedFile();
    if (this.damage === undefined) await file.load(position, end);
    return this.checkedBytesAt(position, sizeBytes, file);
  }

  async #loadIndex(pins: BlockPins): Promise<TableIndex> {
    const index = pins.attempt(() => this.index);
    return index === blockMiss ? await pins.loaded().then(() => this.index) : index;
  }

  #chunkedFile(): ChunkedFile {
    return new ChunkedFile(this.#file, this.meta.sizeBytes);
  }

  #blockFrom(file: TableSource, handle: BlockHandle): Block {
    return this.#decode(handle, readBytes(file, handle.offset, handle.sizeBytes));
  }

  /** Returns bytes of the file; undefined if they cannot be read at once, so that a single block is to blame. */
  #bytesAt(file: TableSource, position: number, sizeBytes: number): Uint8Array | undefined {
    return ignoring(StorageError, () => readBytes(file, position, sizeBytes));
  }

  /** Waits for the asynchronous reads in flight, if there are any. */
  drain(): Promise<void> | undefined {
    return this.#loads?.drain();
  }

  /** Closes the file and drops its cached blocks. Asynchronous reads must be drained first. */
  close(): void {
    this.#cache.drop(this.#cached);
    if (this.#outlines !== undefined) this.#cache.outlines.drop(this.#outlines);
    this.#cache.metadata.drop(this.#entry);
    this.#file.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #metadata(): TableMetadata {
    const entry = this.#entry;
    if (entry.metadata === undefined) return this.#reloadMetadata();
    entry.isUsed = true;
    return entry.metadata;
  }

  /** A request that waits for a block will need the index again, and so will the repair of a damaged block. */
  #needsMetadata(): boolean {
    return this.#loads?.hasPins === true || this.damagedBlocks.size > 0;
  }

  /** After a failure, every block counts as damaged until a reload succeeds. */
  #reloadMetadata(): TableMetadata {
    if (misses(this, metadataBlock)) throw blockMiss;
    try {
      const source = this.#chunkedFile().use(this.dataEnd, this.#readTail());
      const { index, filter } = readParts(source, this.meta, this.#keys);
      const metadata = { index, filter };
      this.#cache.metadata.restore(this.#entry, metadata);
      if (this.#hasReloadFailed) {
        this.#hasReloadFailed = false;
        this.#hasParts = true;
        this.damagedBlocks.clear();
      }
      return metadata;
    } catch (error) {
      if (error instanceof StorageError) {
        this.#hasReloadFailed = true;
        this.#loseParts();
      }
      throw error;
    }
  }

  #readTail(): Uint8Array {
    const pin = this.#loads?.get(metadataBlock);
    if (pin?.stored !== undefined) {
      const { stored } = pin;
      pin.stored = undefined;
      return stored;
    }
    const { offset, sizeBytes } = this.handleOf(metadataBlock);
    const startMs = this.policy?.clock.monotonicMs() ?? 0;
    const tail = readBytes(this.#file, offset, sizeBytes);
    this.policy?.observe(startMs, sizeBytes);
    return tail;
  }

  #loseParts(): void {
    this.#hasParts = false;
    if (this.isLost) return;
    for (let block = 0; block < this.blockCount; block++) this.damagedBlocks.add(block);
  }

  #loadIntoCache(block: number): Block {
    const loaded = this.#loadFromDisk(block);
    this.#cache.set(this.#cached, block, loaded);
    return loaded;
  }

  /** @param passing As for `readBlock`. */
  #loadFromDisk(block: number, passing?: Uint8Array | ReadAheadBuffer): Block {
    return this.#noting(block, () => {
      if (this.damage !== undefined) throw repeated(this.damage);
      const handle = this.index.handleOf(block);
      const pin = this.#loads?.get(block);
      // Only a point lookup that bypasses the cache copies what it needs.
      if (pin !== undefined && passing !== passingBlock) pin.buffer = undefined;
      if (pin?.stored === undefined) return pin?.decoded ?? this.#readDataBlock(handle, passing);
      const { stored } = pin;
      pin.stored = undefined;
      return pin.decoded = this.#decode(handle, stored);
    });
  }

  /** Reads filter, index, properties and footer. Without them all blocks are damaged. */
  #checkParts(file: TableSource): void {
    try {
      readParts(file, this.meta, this.#keys);
      this.#hasParts = true;
    } catch (error) {
      if (error instanceof StorageError) this.#loseParts();
      throw error;
    }
  }

  /** Reads from a block. Notes it as damaged if that fails, and as sound if the table has its parts. */
  #noting<Result>(block: number, read: () => Result): Result {
    try {
      const result = read();
      if (this.#hasParts) this.damagedBlocks.delete(block);
      return result;
    } catch (error) {
      if (error instanceof StorageError) this.damagedBlocks.add(block);
      throw error;
    }
  }

  #readDataBlock(handle: BlockHandle, passing?: Uint8Array | ReadAheadBuffer): Block {
    if (handle.sizeBytes > largeBlockBytes) this.policy?.noteLargeRead();
    const startMs = this.policy?.clock.monotonicMs() ?? 0;
    const stored = passing instanceof ReadAheadBuffer
      ? passing.read(this.#file, handle, this.dataEnd)
      : readBytes(this.#file, handle.offset, handle.sizeBytes, passing);
    this.policy?.observe(startMs, handle.sizeBytes);
    return this.#decode(handle, stored);
  }

  #decode(handle: BlockHandle, stored: Uint8Array): Block {
    const { seed, cipher } = this.#coding;
    const place = { path: this.#file.path, offset: handle.offset, seed };
    checkStored(stored, place);
    return new Block(payloadOf(this.#file, handle, stored, cipher), place);
  }
}

/** Copies a value to the end of `copies`. Returns its start there. */
function copyValue(source: Uint8Array, start: number, end: number): number {
  const sizeBytes = end - start;
  if (copiesEnd + sizeBytes > copies.length) {
    copies = new Uint8Array(Math.max(copiesSizeBytes, sizeBytes));
    copiesEnd = 0;
  }
  const copyStart = copiesEnd;
  copies.set(source.subarray(start, end), copyStart);
  copiesEnd += sizeBytes;
  return copyStart;
}

function openFile({ disk, path }: OpenTable): DiskFile {
  try {
    return disk.open(path, "read", { isImmutable: true });
  } catch (error) {
    const isMissing = error instanceof DiskError && error.code === "not_found";
    throw isMissing ? corruptionAt(path, 0, "there is no such file") : asStorageError(error);
  }
}

function isComplete(file: DiskFile, { sizeBytes }: TableMeta): boolean {
  return attempt(() => file.sizeBytes()) === sizeBytes;
}

/** Returns the parts of a table of which only the description is known: one block may hold any key. */
function unknownParts({ largestKey, sizeBytes }: TableMeta): Pick<TableParts, "index" | "filter"> {
  const builder = new TableIndexBuilder();
  builder.add({ key: largestKey, version: 0 }, { sizeBytes, nextKey: undefined });
  const bytes = new ByteWriter();
  builder.finish(bytes);
  const oneProbe = 1;
  return {
    index: new TableIndex(new ByteReader(bytes.view())),
    filter: new BloomFilter(Uint8Array.of(oneProbe, 255)),
  };
}

/** Reads and verifies everything but the data blocks. */
function readParts(file: TableSource, meta: TableMeta, keys: KeyRing | undefined): TableParts {
  const { path } = file;
  const { number, seed } = meta;
  const sizeBytes = attempt(() => file.sizeBytes());
  if (sizeBytes !== meta.sizeBytes || sizeBytes < footerSizeBytes) {
    throw corruptionAt(path, 0, `it has ${sizeBytes} bytes, want ${meta.sizeBytes}`);
  }
  const footer = readFooter(file, meta, keys);
  const { cipher } = footer;
  const read = <Part>(handle: BlockHandle, decode: (reader: ByteReader) => Part): Part => {
    const payload = readBlock(file, handle, { seed, cipher });
    try {
      return decode(new ByteReader(payload));
    } catch (error) {
      if (!(error instanceof MalformedBytesError)) throw error;
      throw corruptionAt(path, handle.offset, error.message);
    }
  };
  const properties = read(footer.properties, decodeProperties);
  const index = read(footer.index, (reader) => new TableIndex(reader));
  const filter = read(footer.filter, (reader) => new BloomFilter(reader.bytes(reader.remaining)));
  if (index.dataEnd !== footer.filter.offset || index.blockCount !== properties.blockCount) {
    throw corruptionAt(path, footer.index.offset, `the index ends at ${index.dataEnd}`);
  }
  expectEqual(tableMetaOf(properties, { number, seed, sizeBytes }), meta, path);
  return { properties, index, filter, cipher };
}

/** Compares two descriptions of a table. @throws {StorageError} `corruption` */
function expectEqual<Description extends object>(
  found: Description,
  wanted: Description,
  path: string,
): void {
  for (const field of Object.keys(found) as (keyof Description & string)[]) {
    if (isSameValue(found[field], wanted[field])) continue;
    const [is, want] = [found[field], wanted[field]].map((value) => JSON.stringify(value));
    if (is !== want) throw corruptionAt(path, 0, `its ${field} is ${is}, want ${want}`);
  }
}

/** Compares plain data without serializing it, since each reload of a table's index does so. */
function isSameValue(left: unknown, right: unknown): boolean {
  if (left === right) return true;
  if (typeof left !== "object" || typeof right !== "object" || !left || !right) return false;
  if (Array.isArray(left)) {
    return Array.isArray(right) && left.length === right.length &&
      left.every((item, at) => isSameValue(item, right[at]));
  }
  return !Array.isArray(right) && isSameValue(Object.keys(left), Object.keys(right)) &&
    isSameValue(Object.values(left), Object.values(right));
}

/** Returns the reason why an entry cannot follow those before it, or undefined. */
function problemOf(
  { key, version }: { readonly key: string; readonly version: number },
  table: { readonly block: number; readonly tally: TableTally; readonly parts: TableParts },
): string | undefined {
  const { block, tally: { totals, lastVersion }, parts: { index, filter } } = table;
  const isRising = totals.entryCount === 0 || totals.largestKey < key ||
    (totals.largestKey === key && lastVersion > version);
  if (!isRising) return "entries are out of order";
  const isInPlace = index.isWithin(block, key, version) &&
    (block === 0 || !index.isWithin(block - 1, key, version));
  if (!isInPlace) return "an entry is outside its separators";
  return filter.mayContain(key) ? undefined : "the Bloom filter misses a stored key";
}
