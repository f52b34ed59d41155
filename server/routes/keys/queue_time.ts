/**
 * The time of a queue. Items are due at versions, which stand still while nobody writes.
 *
 * @module
 */
import { type KeyRange, ShardError } from "../../node/mod.ts";
import type { AppDatabase } from "../../http/context.ts";

/** A version that is older does not count as the time. */
export const ageMicrosMax = 50_000;

/** Returns the range of the items of a queue. Only its shards are asked. */
export function itemsOf(prefix: string): KeyRange {
  return { start: `${prefix}0`, end: `${prefix}1` };
}

/** Returns the boundary between the items that are due at a version and the later ones. */
export function keyAfter(prefix: string, version: number): string {
  return prefix + (version + 1).toString(16).padStart(16, "0");
}

/** Returns a version that tells the time in a queue. */
export async function presentVersion(
  database: AppDatabase,
  { prefix, deadlineMs }: { readonly prefix: string; readonly deadlineMs: number },
): Promise<number> {
  const options = { deadlineMs, range: itemsOf(prefix) };
  const version = await database.fresh(options);
  if (database.versionNow - version <= ageMicrosMax) return version;
  await moveOn(database, version, options);
  return await database.fresh(options);
}

/**
 * Returns the version at which a lease or a backoff ends that begins now. The version of the preceding read may lie
 * behind the time, by much if the read waited for a leader, and a lease that counted from it would end early.
 */
export function leaseEnd(
  { versionNow }: Pick<AppDatabase, "versionNow">,
  { version, heldMicros }: { readonly version: number; readonly heldMicros: number },
): number {
  return Math.max(version, versionNow) + heldMicros;
}

/** Has reads follow the leader's time again, if they stand still at a version. */
export async function moveOn(
  database: AppDatabase,
  version: number,
  options: { readonly deadlineMs: number; readonly range: KeyRange },
): Promise<void> {
  try {
    await database.reach(version + 1, options);
  } catch (error) {
    // Then it is the leader's time already.
    if (!(error instanceof ShardError) || error.code !== "version_to_come") throw error;
  }
}
