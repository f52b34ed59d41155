/**
 * Which of several linked clusters runs a job: the one that wrote its item, or the home of its queue.
 *
 * A move deletes one key and writes another. If two clusters moved the same item, both new keys would survive the
 * merge, and each attempt could double the job. So the other clusters hold a *remote* copy, which they leave alone
 * until they adopt it (`adoption.ts`).
 *
 * @module
 */
import type { StoredEntry } from "../node/mod.ts";
import { isMarked } from "./formats/queue_item.ts";
import type { QueueStore } from "./store.ts";

type ReadOptions = Pick<Parameters<QueueStore["database"]["scan"]>[1], "deadlineMs" | "snapshot">;

/** Returns whether this cluster runs the job in an entry that was read with its owner. */
export function isLocal({ owner }: Pick<StoredEntry, "owner">): boolean {
  return owner === undefined;
}

/** @throws the error of a write outside its home, if another cluster runs the job. */
export function requireLocal(
  store: QueueStore,
  { key, owner }: Pick<StoredEntry, "key" | "owner">,
): void {
  if (owner === undefined) return;
  throw store.errorOf({ outcome: "refused", reason: "not_home", key, home: owner }, key);
}

/** Reads one key with its owner and role. Only an unmarked value, or a key that is or was linked, takes a second read. */
export async function readWithOwner(
  database: Pick<QueueStore["database"], "get" | "getNow" | "scan">,
  key: string,
  options: ReadOptions,
): Promise<StoredEntry | undefined> {
  const cached = options.snapshot === undefined ? database.getNow(key) : undefined;
  const { value, hasConflicts } = cached ?? await database.get(key, options);
  if (value === undefined || (hasConflicts === undefined && isMarked(value))) {
    return value && { ...value, key };
  }
  const range = { start: key, end: `${key}\0` };
  const { entries } = await database.scan(range, { ...options, limit: 1, withOwners: true });
  return entries.at(0);
}
