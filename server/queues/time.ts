/**
 * The time of a queue. Items are due at versions, which stand still while nobody writes.
 *
 * Leases count from a version that the leader has issued. The node's own clock only suggests when to ask for a newer one.
 *
 * @module
 */
import { ignore } from "../../storage/env/mod.ts";
import { type KeyRange, ShardError } from "../node/mod.ts";
import type { QueueDatabase, QueueStore } from "./store.ts";

/** A version that is older does not count as the time. */
export const ageMicrosMax = 50_000;

/** A read that took longer may have waited for a leader, and returned the version from before that wait. */
const stalledMs = 250;
const refreshCountMax = 3;

/** Returns the range of the items of a queue. Only its shards are asked. */
export function itemsOf(prefix: string): KeyRange {
  return { start: `${prefix}0`, end: `${prefix}0g` };
}

/** Returns the boundary between the items that are due at a version and the later ones. */
export function keyAfter(prefix: string, version: number): string {
  return prefix + (version + 1).toString(16).padStart(16, "0");
}

/** Returns a version that tells the time in a queue. */
export async function presentVersion(
  { database, clock }: Pick<QueueStore, "database" | "clock">,
  { prefix, deadlineMs }: { readonly prefix: string; readonly deadlineMs: number },
): Promise<number> {
  const options = { deadlineMs, range: itemsOf(prefix) };
  let version = await database.fresh(options);
  for (let count = 0; count < refreshCountMax && isOld(database, version); count++) {
    const startMs = clock.monotonicMs();
    await moveOn(database, version, options);
    version = await database.fresh(options);
    if (!hasStalled({ clock }, startMs)) break;
  }
  return version;
}

/** Returns whether a version seems too old to count as the time. */
export function isOld({ versionNow }: QueueDatabase, version: number): boolean {
  return versionNow - version > ageMicrosMax;
}

/** Returns whether a read that began at `startMs` may have returned a version from before a long wait. */
export function hasStalled({ clock }: Pick<QueueStore, "clock">, startMs: number): boolean {
  return clock.monotonicMs() - startMs > stalledMs;
}

/** Has reads follow the leader's time again, if they stand still at a version. */
export async function moveOn(
  database: QueueDatabase,
  version: number,
  options: { readonly deadlineMs: number; readonly range: KeyRange },
): Promise<void> {
  // A version that is still to come shows that it is the leader's time already.
  await database.reach(version + 1, options).catch(ignore(ShardError, "version_to_come"));
}
