/**
 * Measures values before a request reserves memory for them.
 *
 * It needs no leader and keeps no value. The sizes may be stale, so they must never decide the result of a command.
 *
 * @module
 */
import { type Clock, countBuffer } from "../../../storage/env/mod.ts";
import type { Database, GetResult, MeasureOptions } from "../api/database.ts";
import { ShardError } from "../model/errors.ts";

/** Dependencies of {@linkcode measureValues}. */
export interface MeasuredSource {
  readonly database: Pick<Database, "get" | "getNow">;
  readonly clock: Clock;
  readonly valueSizeBytesMax: number;
}

const readCountAtOnce = 64;
const readCountPerYield = 256;
/** Beyond this total, values are read with `get`, which paces the reads of all requests. */
const unpacedBytesMax = 262_144;
const freshness = { kind: "eventual" } as const;

/** See {@linkcode Database.measure}. */
export async function measureValues(
  keys: readonly string[],
  { deadlineMs, sizeBytesMax }: MeasureOptions,
  { database, clock, valueSizeBytesMax }: MeasuredSource,
): Promise<number> {
  let sizeBytes = 0;
  const count = ({ value }: GetResult): void => {
    sizeBytes += value?.bytes.length ?? 0;
    countBuffer(value?.bytes.length ?? 0);
  };
  const countUnread = (error: unknown): void => {
    if (!(error instanceof ShardError)) throw error;
    // A slow read may be a large one. The request itself meets any other failure, and reports it.
    if (error.code === "deadline_exceeded" || error.code === "overloaded") {
      sizeBytes += valueSizeBytesMax;
    }
  };
  const reads: Promise<void>[] = [];
  for (let at = 0; at < keys.length && sizeBytes < sizeBytesMax; at++) {
    if (at > 0 && at % readCountPerYield === 0) {
      await Promise.all([...reads.splice(0), clock.yield()]);
    }
    const found = sizeBytes < unpacedBytesMax ? database.getNow(keys[at]) : undefined;
    if (found !== undefined) {
      count(found);
      continue;
    }
    reads.push(database.get(keys[at], { deadlineMs, freshness }).then(count, countUnread));
    const mostBytes = sizeBytes + reads.length * valueSizeBytesMax;
    if (reads.length >= readCountAtOnce || mostBytes >= sizeBytesMax) {
      await Promise.all(reads.splice(0));
    }
  }
  if (reads.length > 0) await Promise.all(reads);
  return Math.min(sizeBytes, sizeBytesMax);
}
