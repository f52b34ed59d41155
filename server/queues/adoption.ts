/**
 * Takes over the jobs of a cluster that is lost or no longer linked.
 *
 * Each item is written again under its own key, which makes this cluster its owner wherever the write arrives. The job
 * keeps its state, its attempts and its place. Its next move rewrites its record and marker.
 *
 * @module
 */
import { Slices } from "../../storage/env/mod.ts";
import type { StoredEntry } from "../node/mod.ts";
import { queueItemCountMax } from "../formats/limits.ts";
import { deadFolder, isItem, parseItemName } from "./formats/queue_item.ts";
import { scanJobsToMove } from "./job_memory.ts";
import type { MoveMemory, QueueStore } from "./store.ts";
import { itemsOf } from "./time.ts";

/** Which jobs to adopt. */
export interface AdoptOptions {
  /** The name of the cluster that runs them. */
  readonly from: string;
  readonly limit: number;
  /** The `after` of the previous page. */
  readonly after?: string;
}

/** One page of an adoption. */
export interface Adoption {
  readonly count: number;
  /** The newest commit; 0 without any. */
  readonly version: number;
  /** The ID of the last item that was examined; undefined if no more follow. */
  readonly after: string | undefined;
  /** A further cluster that runs some of the examined jobs. */
  readonly otherOwner: string | undefined;
}

/** Returns whether a text names an item of a queue or of its dead-letter queue. */
export function isItemId(id: string): boolean {
  return parseItemName(id.startsWith(deadFolder) ? id.slice(deadFolder.length) : id) !== undefined;
}

/** Adopts the first jobs of a cluster in any state, dead ones last. After a failure, the page can be repeated. */
export async function adopt(
  store: QueueStore,
  prefix: string,
  options: AdoptOptions,
): Promise<Adoption> {
  using memory = store.moveMemory(store.deadlineMs);
  const { chosen, after, otherOwner } = await findPage(store, prefix, { ...options, memory });
  const results = await Promise.allSettled(chosen.map((entry) => rewrite(store, entry)));
  const versions = results.flatMap((result) => {
    if (result.status === "rejected") throw result.reason;
    return result.value ?? [];
  });
  return { count: versions.length, version: Math.max(0, ...versions), after, otherOwner };
}

async function findPage(
  store: QueueStore,
  prefix: string,
  { from, limit, after: previous, memory }: AdoptOptions & { readonly memory: MoveMemory },
): Promise<Pick<Adoption, "after" | "otherOwner"> & { readonly chosen: readonly StoredEntry[] }> {
  const { clock, deadlineMs } = store;
  // The commits need the rest of the time.
  const endMs = (clock.monotonicMs() + deadlineMs) / 2;
  const options = { memory, reading: () => ({ deadlineMs }), limit: queueItemCountMax };
  const slices = new Slices(clock);
  const chosen: StoredEntry[] = [];
  let after = previous;
  let otherOwner: string | undefined;
  for (const folder of [prefix, prefix + deadFolder]) {
    const { start: first = "", end } = itemsOf(folder);
    let start = after === undefined || prefix + after < first ? first : `${prefix}${after}\0`;
    for (;; await slices.next()) {
      const { entries, hasMore } = await scanJobsToMove(store, { start, end }, options);
      for (const entry of entries) {
        const id = entry.key.slice(prefix.length);
        if (!isItemId(id) || !isItem(entry)) continue;
        if (entry.owner === from && chosen.length === limit) return { chosen, after, otherOwner };
        after = id;
        if (entry.owner === from) chosen.push(entry);
        else otherOwner ??= entry.owner;
      }
      if (!hasMore) break;
      // Stopping at the first page with a match bounds the memory.
      const isEnough = chosen.length > 0 || (after !== previous && clock.monotonicMs() > endMs);
      if (isEnough) return { chosen, after, otherOwner };
      start = `${entries[entries.length - 1].key}\0`;
    }
  }
  return { chosen, after: undefined, otherOwner };
}

/** Returns the version of the commit; undefined if the item has changed. */
async function rewrite(store: QueueStore, entry: StoredEntry): Promise<number | undefined> {
  const { key, version, bytes, contentType } = entry;
  const result = await store.submit(
    {
      kind: "transaction",
      checks: [{ key, version }],
      mutations: [{ op: "set", key, value: { bytes, contentType } }],
      reads: [],
    },
    { purpose: "move" },
  );
  if (result.outcome === "check_failed") return undefined;
  if (result.outcome !== "committed") throw store.errorOf(result, key);
  return result.version;
}
