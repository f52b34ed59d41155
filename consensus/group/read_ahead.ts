/**
 * Prepares entries before they are applied, so that applying does not block on the disk.
 *
 * Committed entries that have left the cache are loaded from the log. While the machine's reads are slow, it also
 * prefetches the data of a window of entries in parallel. The window includes entries that are not committed yet, so
 * these reads overlap with replication and the log's sync.
 *
 * Both are hints. Whatever is missing when an entry is applied is read synchronously.
 *
 * @module
 */
import type { Entry, EntryId } from "../raft/types.ts";
import type { GroupState } from "./state.ts";
import type { EntryPrefetch } from "./state_machine.ts";

const readSizeBytesMax = 1_048_576;
/** Bounds of the window. Its last entry may exceed the size. */
const windowCountMax = 32;
const windowSizeBytesMax = 262_144;

interface WindowEntry extends EntryId {
  readonly sizeBytes: number;
  readonly prefetch: EntryPrefetch | undefined;
}

export class ApplyReadAhead<Result> {
  readonly #group: GroupState<Result>;
  /** Consecutive committed entries from the log. */
  #loaded: readonly Entry[] = [];
  /** Consecutive entries, beginning with the next one to apply. */
  readonly #window: WindowEntry[] = [];
  #windowSizeBytes = 0;
  /** The entry whose load has failed. */
  #failedIndex = 0;

  constructor(group: GroupState<Result>) {
    this.#group = group;
  }

  /** Returns committed entries from an index on, or a promise to wait for before the next call. */
  entries(from: number): readonly Entry[] | Promise<void> {
    const { node, log, groupId } = this.#group;
    const loaded = this.#loadedAt(from);
    if (loaded !== undefined) return [loaded];
    const loading = from < node.firstCachedIndex && from !== this.#failedIndex
      ? log.storedLog(groupId).load(from, {
        to: Math.min(node.commitIndex, node.firstCachedIndex - 1),
        sizeBytesMax: readSizeBytesMax,
      })
      : undefined;
    if (loading === undefined) return node.entries(from, node.commitIndex, readSizeBytesMax);
    return loading.then((entries) => {
      this.#loaded = entries;
      if (entries.length === 0) this.#failedIndex = from;
    });
  }

  /** Starts prefetches until the window is full. @param next The next entry to apply, if the caller has it. */
  extend(next?: Entry): void {
    const { node, machine, clock } = this.#group;
    const window = this.#window;
    if (window.length > 0) {
      const { index, term } = window[window.length - 1];
      // Another leader has replaced entries.
      if (node.termOf(index) !== term) this.#release(Infinity);
    }
    if (machine.wantsPrefetch !== true) return;
    while (window.length < windowCountMax && this.#windowSizeBytes < windowSizeBytesMax) {
      const index = machine.appliedIndex + 1 + window.length;
      const entry = next?.index === index ? next : this.#inMemory(index);
      if (entry === undefined) return;
      const sizeBytes = entry.payload.length;
      const prefetch = entry.kind === "command" ? machine.prefetch?.(entry, clock) : undefined;
      window.push({ index, term: entry.term, sizeBytes, prefetch });
      this.#windowSizeBytes += sizeBytes;
    }
  }

  /** Returns undefined if the next entry can be applied now, else a promise to wait for before the next call. */
  whenReady(next: Entry): Promise<void> | undefined {
    this.extend(next);
    return this.#window.length === 0 ? undefined : this.#window[0].prefetch?.whenReady();
  }

  /** Frees what was kept for the entries up to an index. */
  applied(index: number): void {
    this.#release(index);
    const loaded = this.#loaded;
    if (loaded.length > 0 && loaded[loaded.length - 1].index <= index) this.#loaded = [];
  }

  /** Cancels all prefetches, and frees all entries. */
  clear(): void {
    this.applied(Infinity);
  }

  #release(index: number): void {
    while (this.#window.length > 0 && this.#window[0].index <= index) {
      const [{ sizeBytes, prefetch }] = this.#window.splice(0, 1);
      this.#windowSizeBytes -= sizeBytes;
      prefetch?.release();
    }
  }

  #inMemory(index: number): Entry | undefined {
    const { node } = this.#group;
    return index < node.firstCachedIndex ? this.#loadedAt(index) : node.entries(index, index, 0)[0];
  }

  #loadedAt(index: number): Entry | undefined {
    return this.#loaded.length === 0 ? undefined : this.#loaded[index - this.#loaded[0].index];
  }
}
