/**
 * Finds the local partitions of a rule (`storage/model/partition.ts`) that have keys.
 *
 * Nothing lists partitions. A walk finds them with one seek each, so its cost does not grow with their keys.
 *
 * @module
 */
import { type LocalPartition, localPartitionOf, type Partitioning } from "../../../storage/mod.ts";
import type { Database, ReadOptions } from "../api/database.ts";
import { prefixRange } from "../model/key_codec.ts";

/** Options of a walk over partitions. */
export interface PartitionWalk extends ReadOptions {
  /** The walk begins behind this partition. */
  readonly after?: LocalPartition;
}

const hourMs = 3_600_000;
const firstHour = Date.parse("0000-01-01T00:00:00Z") / hourMs;
const lastHour = Date.parse("9999-12-31T23:00:00Z") / hourMs;
const pageCountMax = 1_024;

/**
 * Yields the partitions that have keys, in their order.
 *
 * @param rule With a prefix of user keys.
 */
export async function* partitionsOf(
  database: Pick<Database, "scan">,
  rule: Partitioning,
  { after, ...options }: PartitionWalk,
): AsyncGenerator<LocalPartition, void, undefined> {
  const { end } = prefixRange(rule.prefix);
  let start = after === undefined ? startFrom(rule, rule.prefix) : prefixRange(after.prefix).end;
  for (let limit = 1; start !== undefined;) {
    const { entries } = await database.scan({ start, end }, { ...options, limit, keysOnly: true });
    const last = entries.at(-1);
    if (last === undefined) return;
    const found = entries.values().map(({ key }) => localPartitionOf(rule, key)).find(Boolean);
    if (found !== undefined) yield found;
    start = found === undefined ? startFrom(rule, `${last.key}\0`) : prefixRange(found.prefix).end;
    limit = found === undefined ? Math.min(2 * limit, pageCountMax) : 1;
  }
}

/** Returns the first key from one on that may begin a partition; undefined if none may. */
function startFrom(rule: Partitioning, key: string): string | undefined {
  if (rule.unit === "segment") return key;
  const prefixAt = (hour: number) =>
    localPartitionOf(rule, rule.prefix + new Date(hour * hourMs).toISOString())?.prefix ?? "";
  let [low, high] = [firstHour, lastHour + 1];
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (prefixAt(middle) < key) low = middle + 1;
    else high = middle;
  }
  return low > lastHour ? undefined : prefixAt(low);
}
