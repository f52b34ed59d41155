/**
 * The descriptors behind the open files of one thread, and their asynchronous reads.
 *
 * An immutable file gives up its descriptor when too many are open, and reopens by path on its next read. The pool
 * follows renames, and gives a file a permanent descriptor before its name is removed.
 *
 * The runtime serializes reads on one descriptor, so each asynchronous read takes a handle of its own.
 * `read_depth.ts` limits their number. Frequent small reads go to `reader_threads_deno.ts` first.
 *
 * @module
 */
import * as fs from "node:fs";
import { ignoring } from "./errors.ts";
import { baseReadCount, ReadDepth } from "./read_depth.ts";
import type { FileName } from "./read_queue.ts";
import { type ReaderOptions, ReaderThreads } from "./reader_threads_deno.ts";

/** Enough for a compaction worker or a command. A node raises it for the threads that serve data. */
const descriptorCountDefault = 32;

/** Covers the reads in flight on a slow disk, which would otherwise reopen files. */
const idleCountMax = 256;

/** Reader threads of a node. Every data thread may have at least one. */
const readerCountMax = 4;
/** Reader threads leave half of the descriptors for reads to the runtime's pool, up to this many. */
const reservedCountMax = 256;

const encoder = new TextEncoder();

/** An open file. */
export interface PooledFile {
  /** Its current name; undefined once it has none. */
  path: string | undefined;
  descriptor: number | undefined;
  readonly isWritable?: boolean;
  /** Set by each use, and cleared when eviction passes over the file. */
  isUsed: boolean;
  /** Opens a descriptor for reading. */
  reopen(path: string): number;
}

/** The open files of a thread. */
export class FilePool {
  readonly #files = new Set<PooledFile>();
  /** Immutable files that have a name and a descriptor, in eviction order. */
  readonly #evictable = new Set<PooledFile>();
  /** Files that had to be reopened to outlive their name. */
  readonly #rescued = new Set<PooledFile>();
  /** Handles between two asynchronous reads, with the files in eviction order. */
  readonly #idle = new Map<PooledFile, Deno.FsFile[]>();
  #idleCount = 0;
  readonly #waiting: (() => void)[] = [];
  #descriptorCountMax = descriptorCountDefault;
  readonly #depth = new ReadDepth();
  #readCountMax = baseReadCount;
  #idleCountMax = baseReadCount;
  #readCount = 0;
  #readers: ReaderThreads | undefined;
  /** The names under which reader threads may open immutable files. */
  readonly #names = new Map<PooledFile, FileName>();
  #nextNameId = 0;

  /** The descriptors of immutable files and of asynchronous reads. */
  get descriptorCount(): number {
    return this.#evictable.size + this.#idleCount + this.#readCount;
  }

  /** True while a file that was opened for reading outlives its name. */
  get hasRemovedReaders(): boolean {
    for (const file of this.#files) if (file.path === undefined && !file.isWritable) return true;
    return false;
  }

  /** Sets the limits of one of a node's data threads. */
  shareWith(
    threadCount: number,
    nodeDescriptorCount: number,
    readerOptions?: Partial<ReaderOptions>,
  ): void {
    const descriptorCount = Math.max(
      descriptorCountDefault,
      Math.floor(nodeDescriptorCount / threadCount),
    );
    // A read takes two: its handle, and a duplicate that the runtime makes.
    this.#readCountMax = Math.floor(descriptorCount / 4);
    this.#idleCountMax = Math.min(idleCountMax, Math.floor(descriptorCount / 16));
    this.#descriptorCountMax = descriptorCount - 2 * this.#readCountMax - this.#idleCountMax;
    const threadCountMax = Math.max(1, Math.floor(readerCountMax / threadCount));
    const lentCount = 2 * this.#readCountMax - Math.min(this.#readCountMax, reservedCountMax);
    this.#readers?.stop();
    this.#readers = new ReaderThreads({
      descriptorCount: Math.floor(lentCount / threadCountMax),
      ...readerOptions,
      threadCountMax: Math.min(threadCountMax, readerOptions?.threadCountMax ?? Infinity),
    });
  }

  /** Registers a file that has just been opened. */
  add(file: PooledFile, { isImmutable }: { readonly isImmutable: boolean }): void {
    this.#files.add(file);
    if (!isImmutable) return;
    this.#makeEvictable(file);
    this.#name(file);
  }

  /** Closes a file that has no read in flight. */
  close(file: PooledFile): void {
    this.#files.delete(file);
    this.#rescued.delete(file);
    this.#names.delete(file);
    if (this.#names.size === 0) this.#readers?.stop();
    while (this.#closeIdle(file));
    this.#closeDescriptor(file);
  }

  /** Returns the descriptor of a file. That of an immutable file is valid until the next call to the pool. */
  descriptorOf(file: PooledFile): number {
    file.isUsed = true;
    if (file.descriptor !== undefined) return file.descriptor;
    if (file.path === undefined) throw new Error("the file was removed");
    file.descriptor = file.reopen(file.path);
    this.#makeEvictable(file);
    return file.descriptor;
  }

  /** Closes a descriptor that was not used recently. Returns false if there is none to close. */
  evict(): boolean {
    for (const file of this.#evictable) {
      if (!file.isUsed) {
        this.#closeDescriptor(file);
        return true;
      }
      file.isUsed = false;
      this.#evictable.delete(file);
      this.#evictable.add(file);
    }
    return false;
  }

  /**
   * Keeps open files readable across the removal or replacement of a file or folder. Trees remove a table only
   * after its last reader, so this concerns deleted shards. Beyond the limit, their reads fail instead.
   */
  detach(path: string): void {
    const files = this.#filesAt(path);
    for (const file of files) this.#evictable.delete(file);
    for (const file of files) {
      if (file.descriptor === undefined && this.#rescued.size < this.#descriptorCountMax) {
        try {
          this.descriptorOf(file);
          this.#rescued.add(file);
        } catch {
          // Its next read reports that it is gone.
        }
      }
      this.#evictable.delete(file);
      this.#names.delete(file);
      file.path = undefined;
    }
  }

  /** Follows the rename of a file or folder. */
  renamed(source: string, target: string): void {
    for (const file of this.#filesAt(source)) {
      file.path = target + file.path?.slice(source.length);
      if (this.#names.has(file)) this.#name(file);
    }
  }

  /** Reads off the thread. Resolves to the byte count, or to undefined if the file cannot be opened again. */
  read(file: PooledFile, target: Uint8Array, position: number): Promise<number | undefined> {
    const name = this.#names.get(file);
    const reading = name && this.#readers?.read(name, target, position);
    if (reading === undefined) return this.#readByHandle(file, target, position);
    return reading.then((isFilled) =>
      // After a rename or removal, the thread may have found another file under that name.
      isFilled && this.#names.get(file) === name
        ? target.length
        : this.#readByHandle(file, target, position)
    );
  }

  #name(file: PooledFile): void {
    this.#names.set(file, { id: this.#nextNameId++, path: encoder.encode(file.path) });
  }

  async #readByHandle(
    file: PooledFile,
    target: Uint8Array,
    position: number,
  ): Promise<number | undefined> {
    if (this.#mayStart) this.#readCount++;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    const handle = this.#takeHandle(file);
    try {
      if (handle === undefined) return undefined;
      handle.seekSync(position, Deno.SeekMode.Start);
      let filled = 0;
      while (filled < target.length) {
        const count = await handle.read(filled === 0 ? target : target.subarray(filled));
        if (count === null) break;
        filled += count;
      }
      return filled;
    } finally {
      if (handle !== undefined) this.#keepIdle(file, handle);
      this.#depth.completed(performance.now());
      this.#readCount--;
      while (this.#waiting.length > 0 && this.#mayStart) {
        this.#readCount++;
        this.#waiting.shift()?.();
      }
    }
  }

  get #mayStart(): boolean {
    const lentCount = this.#readers?.descriptorCount ?? 0;
    return this.#readCount < Math.min(this.#readCountMax - lentCount / 2, this.#depth.limit);
  }

  #takeHandle(file: PooledFile): Deno.FsFile | undefined {
    const idle = this.#idle.get(file)?.pop();
    if (idle !== undefined) {
      this.#idleCount--;
      return idle;
    }
    const { path } = file;
    return path === undefined ? undefined : ignoring(Error, () => Deno.openSync(path));
  }

  #keepIdle(file: PooledFile, handle: Deno.FsFile): void {
    if (this.#idle.get(file)?.push(handle) === undefined) this.#idle.set(file, [handle]);
    if (++this.#idleCount <= this.#idleCountMax) return;
    for (const oldest of this.#idle.keys()) if (this.#closeIdle(oldest)) return;
  }

  /** Closes one idle handle of a file. If there is none, forgets the file and returns false. */
  #closeIdle(file: PooledFile): boolean {
    const handle = this.#idle.get(file)?.pop();
    if (handle === undefined) this.#idle.delete(file);
    else this.#idleCount--;
    handle?.close();
    return handle !== undefined;
  }

  #makeEvictable(file: PooledFile): void {
    while (this.#evictable.size >= this.#descriptorCountMax) this.evict();
    this.#evictable.add(file);
  }

  #closeDescriptor(file: PooledFile): void {
    const { descriptor } = file;
    this.#evictable.delete(file);
    file.descriptor = undefined;
    if (descriptor !== undefined) fs.closeSync(descriptor);
  }

  #filesAt(path: string): PooledFile[] {
    const found: PooledFile[] = [];
    for (const file of this.#files) {
      const isInside = file.path?.[path.length] === "/" && file.path.startsWith(path);
      if (isInside || file.path === path) found.push(file);
    }
    return found;
  }
}

/** The pool of this thread, shared by all its disks. */
export const filePool: FilePool = new FilePool();
