/**
 * The local partition of a key: all keys with one prefix. So a drop of that prefix hits exactly its keys.
 *
 * | unit | name | the key goes on with |
 * | --- | --- | --- |
 * | hour | `2026-11-01T13` | `2026-11-01T13` |
 * | day | `2026-11-01` | `2026-11-01` |
 * | month | `2026-11` | `2026-11-` |
 * | year | `2026` | `2026-` |
 * | segment | `alice` | `alice/` |
 *
 * The time must be in the calendar, and counts as UTC. The rest of the key does not matter. The dash keeps keys such
 * as `20261234` out of a year. All other keys belong to no partition.
 *
 * @module
 */
import type { Partitioning } from "./catalog.ts";

/** A local partition. */
export interface LocalPartition {
  readonly name: string;
  /** That of the partitioning, and the start of the rest. */
  readonly prefix: string;
}

type Cut = Pick<Partitioning, "prefix" | "unit">;

/** The first and the last millisecond of a year. A name takes the place of their start. */
const firstTime = "0000-01-01T00:00:00.000Z";
const lastTime = "0000-12-31T23:59:59.999Z";

const timeUnits = {
  hour: { length: 13, mark: "" },
  day: { length: 10, mark: "" },
  month: { length: 7, mark: "-" },
  year: { length: 4, mark: "-" },
} as const;

/** Returns the partition of a key; undefined if it has none. Key and prefix are both tree keys, or neither is. */
export function localPartitionOf(cut: Cut, key: string): LocalPartition | undefined {
  if (!key.startsWith(cut.prefix)) return undefined;
  const start = cut.prefix.length;
  const end = cut.unit === "segment" ? key.indexOf("/", start) : start + timeUnits[cut.unit].length;
  const partition = end < 0 ? undefined : localPartitionNamed(cut, key.slice(start, end));
  return partition !== undefined && key.startsWith(partition.prefix) ? partition : undefined;
}

/** Returns the partition with a name; undefined if that is no partition's name. */
export function localPartitionNamed(
  { prefix, unit }: Cut,
  name: string,
): LocalPartition | undefined {
  if (unit === "segment") {
    return name === "" || name.includes("/") ? undefined : { name, prefix: `${prefix}${name}/` };
  }
  const { length, mark } = timeUnits[unit];
  const isTime = name.length === length && isInCalendar(name + firstTime.slice(length));
  return isTime ? { name, prefix: prefix + name + mark } : undefined;
}

/** Returns the first millisecond since 1970 after a partition; undefined for a segment. */
export function localPartitionEndMs({ unit }: Cut, { name }: LocalPartition): number | undefined {
  if (unit === "segment") return undefined;
  let last = name + lastTime.slice(name.length);
  for (let day = 30; day >= 28 && !isInCalendar(last); day--) {
    last = `${name}-${day}${lastTime.slice(timeUnits.day.length)}`;
  }
  return Date.parse(last) + 1;
}

function isInCalendar(time: string): boolean {
  // The parser takes 30 February for a day in March.
  return /^\d{4}-/.test(time) && new Date(time).toJSON() === time;
}
