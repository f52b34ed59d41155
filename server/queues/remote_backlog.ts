/**
 * Lets the takes of one queue pass over the items that other clusters run, without reading them every time.
 *
 * @module
 */
import { Slices } from "../../storage/env/mod.ts";
import { itemNameOf } from "./formats/queue_item.ts";
import { isLocal } from "./ownership.ts";
import type { QueueStore } from "./store.ts";
import { itemsOf, keyAfter } from "./time.ts";

const pageKeyCount = 5_000;
/** Fewer remote items are read again by every take, which then misses no late commit among them. */
const rereadCountMax = 256;
/** An enqueue in flight may still add a local item that was due this long ago. */
const settledMicros = 1_000_000;

/** What one node has seen of the due remote items at the head of a queue. */
export class RemoteBacklog {
  readonly #prefix: string;
  #first: { readonly key: string; readonly owner: string } | undefined;
  #end = "";

  constructor(prefix: string) {
    this.#prefix = prefix;
  }

  /** The cluster that runs the first of them; undefined if there are none. */
  get owner(): string | undefined {
    return this.#first?.owner;
  }

  /** Returns the key at which a read starts that would otherwise start at `start`. */
  startFrom(start: string): string {
    return start > this.#end ? start : this.#end;
  }

  /** Starts again, before a read of the whole queue. */
  reset(): void {
    this.#first = undefined;
    this.#end = "";
  }

  /** Reads from `start` on. Returns where the first item may be that is local, or not due at `version`. */
  async skip(store: QueueStore, start: string, version: number): Promise<string> {
    const { clock, database } = store;
    const end = keyAfter(this.#prefix, version);
    const settled = keyAfter(this.#prefix, version - settledMicros);
    const slices = new Slices(clock);
    // Where local and remote items alternate, a small page is enough.
    for (let count = 0, limit = 16;; limit = Math.min(8 * limit, pageKeyCount)) {
      const { entries, hasMore } = await database.scan({ start, end }, optionsOf(store, limit));
      for (const entry of entries) {
        const { key, owner } = entry;
        if (itemNameOf(this.#prefix, entry) === undefined) continue;
        if (owner === undefined) return key;
        if (this.#first === undefined || key < this.#first.key) this.#first = { key, owner };
        if (++count > rereadCountMax && key < settled) this.#end = key;
      }
      if (!hasMore) return end;
      start = `${entries[entries.length - 1].key}\0`;
      await slices.next();
    }
  }

  /**
   * Reads the first of them again. Returns true if it is now local, through an adoption or a new home.
   *
   * @param found The key of the first item that the take has found. Only an earlier one counts.
   */
  async hasBecomeLocal(store: QueueStore, version: number, found?: string): Promise<boolean> {
    if (this.#first === undefined) return false;
    const range = { start: this.#first.key, end: itemsOf(this.#prefix).end };
    const { entries } = await store.database.scan(range, optionsOf(store, 1));
    const next = entries.find(({ key }) => key < keyAfter(this.#prefix, version));
    this.#first = next?.owner === undefined ? undefined : { key: next.key, owner: next.owner };
    return next !== undefined && isLocal(next) && (found === undefined || next.key < found);
  }
}

function optionsOf({ clock, stepMs }: QueueStore, limit: number) {
  const deadlineMs = clock.monotonicMs() + stepMs;
  return { deadlineMs, limit, keysOnly: true, withOwners: true };
}
