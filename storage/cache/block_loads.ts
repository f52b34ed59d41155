/**
 * The asynchronous block reads of one table, and the blocks that requests have pinned.
 *
 * A load only fetches bytes. The read that uses them verifies, decodes and caches them, exactly as if it had read
 * them itself. After a failed load it does read them itself, so errors have a single path.
 *
 * @module
 */
import type { DiskFile } from "../env/mod.ts";
import { recycleBuffer, takeBuffer } from "./block_buffers.ts";
import type { Block } from "../sstable/block_reader.ts";
import type { TableIndex } from "../sstable/table_index.ts";
import { type BlockHandle, largeBlockBytes } from "../sstable/physical_block.ts";
import type { ReadPolicy } from "./read_policy.ts";

/** The block number under which the filter and index of a table are loaded. */
export const metadataBlock = -1;

/** The part of an open table that cache-only mode and pins use. */
export interface PinnableTable {
  readonly blockCount: number;
  readonly hasMetadata: boolean;
  readonly policy: ReadPolicy | undefined;
  readonly loads: BlockLoads;
  handleOf(block: number): BlockHandle;
  isPinned(block: number): boolean;
  /** Returns true if the policy lets the block be read synchronously now. */
  mayBlockFor(block: number): boolean;
  /** Returns true if loading the block would gain nothing. */
  isResident(block: number): boolean;
}

/** A block that stays in memory, whatever the block cache evicts. */
export interface PinnedBlock {
  readonly loads: BlockLoads;
  readonly block: number;
  readonly handle: BlockHandle;
  holderCount: number;
  /** Undefined once the load has ended. */
  loading: Promise<void> | undefined;
  /** The bytes as stored, from a successful load until their first use. */
  stored: Uint8Array | undefined;
  decoded: Block | undefined;
  /** The memory of both, recycled at the last unpin. A reader that keeps a view of it must clear this. */
  buffer: Uint8Array | undefined;
}

/** The pinned blocks of one table. */
export class BlockLoads {
  readonly #file: DiskFile;
  readonly #policy: ReadPolicy | undefined;
  readonly #pinned = new Map<number, PinnedBlock>();
  #pendingCount = 0;
  #drained: PromiseWithResolvers<void> | undefined;

  constructor(file: DiskFile, policy?: ReadPolicy) {
    this.#file = file;
    this.#policy = policy;
  }

  get hasPins(): boolean {
    return this.#pinned.size > 0;
  }

  /** Returns a block that is pinned, whether or not its load has ended. */
  get(block: number): PinnedBlock | undefined {
    return this.#pinned.get(block);
  }

  /** Starts one read for the blocks of [first, end), none of which is pinned. The caller must hold each. */
  start(index: Pick<TableIndex, "handleOf">, first: number, end: number): PinnedBlock[] {
    const pins = new Array<PinnedBlock>(end - first);
    for (let block = first; block < end; block++) {
      const pin: PinnedBlock = {
        loads: this,
        block,
        handle: index.handleOf(block),
        holderCount: 0,
        loading: undefined,
        stored: undefined,
        decoded: undefined,
        buffer: undefined,
      };
      this.#pinned.set(block, pin);
      pins[block - first] = pin;
    }
    const { offset } = pins[0].handle;
    const last = pins[pins.length - 1].handle;
    const sizeBytes = last.offset + last.sizeBytes - offset;
    const buffer = pins.length === 1 && first !== metadataBlock ? takeBuffer(sizeBytes) : undefined;
    let bytes: Uint8Array | undefined;
    const read = (): Promise<number> =>
      this.#file.read(bytes = buffer?.subarray(0, sizeBytes) ?? new Uint8Array(sizeBytes), offset);
    const finish = (readBytes: number) => {
      for (const pin of pins) {
        pin.loading = undefined;
        if (bytes === undefined || readBytes < sizeBytes) continue;
        pin.buffer = buffer;
        const start = pin.handle.offset - offset;
        // A view in the block cache would keep its neighbors alive.
        pin.stored = pins.length === 1 ? bytes : bytes.slice(start, start + pin.handle.sizeBytes);
      }
      if (--this.#pendingCount === 0) this.#drained?.resolve();
    };
    this.#pendingCount++;
    const isLarge = first !== metadataBlock &&
      pins.some(({ handle }) => handle.sizeBytes > largeBlockBytes);
    // All requests for a large block may have ended before its turn.
    const readIfPinned = (): Promise<number> =>
      pins.some((pin) => this.#pinned.get(pin.block) === pin) ? read() : Promise.resolve(0);
    const reading = isLarge ? this.#policy?.loadLarge(sizeBytes, readIfPinned) : undefined;
    const loading = (reading ?? read()).then(finish, () => finish(0));
    for (const pin of pins) pin.loading = loading;
    return pins;
  }

  /** Makes `drain` wait for another read of the file. */
  track<Result>(read: Promise<Result>): Promise<Result> {
    this.#pendingCount++;
    return read.finally(() => {
      if (--this.#pendingCount === 0) this.#drained?.resolve();
    });
  }

  /** Ends one hold on a block. */
  unpin(pin: PinnedBlock): void {
    if (--pin.holderCount > 0) return;
    this.#pinned.delete(pin.block);
    if (pin.buffer !== undefined) recycleBuffer(pin.buffer);
  }

  /** Waits for the reads in flight, if there are any. No load may start afterwards. */
  drain(): Promise<void> | undefined {
    if (this.#pendingCount === 0) return undefined;
    return (this.#drained ??= Promise.withResolvers<void>()).promise;
  }
}
