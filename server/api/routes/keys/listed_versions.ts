/**
 * Finds the values that a key's history lists.
 *
 * A value is retained while some version at which the key had it is readable. Its own version may be far
 * older than the retention period, and a read at that version then fails.
 *
 * @module
 */
import { type Database, ShardError, type StoredValue } from "../../../node/mod.ts";

/** A version of a key, and the deadline for finding it. */
interface Wanted {
  readonly key: string;
  readonly version: number;
  readonly deadlineMs: number;
}

type Histories = Pick<Database, "history">;

const pageVersionCount = 32;

/** Returns the value that was written at exactly that version; undefined unless the history lists it. */
export async function listedValue(
  database: Histories,
  { key, version, deadlineMs }: Wanted,
): Promise<StoredValue | undefined> {
  // Old versions never change, so this needs no leader, and works on a standby.
  const freshness = { kind: "eventual" } as const;
  const options = { deadlineMs, freshness, before: version + 1, limit: 1 };
  const { versions } = await database.history(key, options);
  return versions[0]?.version === version ? versions[0].value : undefined;
}

/**
 * Returns the last version at which the key still had the value of a listed version, which stays readable for as
 * long as that value is listed. Any other version is returned unchanged.
 */
export async function lastVersionOf(database: Histories, wanted: Wanted): Promise<number> {
  const { key, version, deadlineMs } = wanted;
  const options = { deadlineMs, limit: pageVersionCount, withoutValues: true };
  // The key has no newer version up to `low`, and has one at `high`. A busy key has too many to page through.
  let [low, high] = [version, Infinity];
  let before: number | undefined;
  do {
    const page = await database.history(key, { ...options, before });
    const newer = page.versions.filter((one) => one.version > version);
    high = newer.at(-1)?.version ?? high;
    if (newer.length < page.versions.length || !page.hasMore) {
      const found = page.versions[newer.length];
      if (found?.version !== version || found.kind !== "set") return version;
      if (newer.length > 0) return high - 1;
      if (before === undefined) return page.version;
      low = before - 1;
    }
    before = low + Math.ceil((high - low) / 2) + 1;
  } while (high - low > 1);
  return low;
}

/** Returns whether a read failed because its version is older than the retention period. */
export function isVacuumed(error: unknown): error is ShardError {
  return error instanceof ShardError && error.code === "version_vacuumed";
}
