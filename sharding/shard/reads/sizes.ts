/**
 * Measures values before a request reserves memory for them.
 *
 * It needs no leader and keeps no value. The sizes may be stale, so they must never decide the result of a command.
 * It waits for a slow disk until the deadline, but only briefly for an unavailable shard, whose values count as empty.
 *
 * @module
 */
import { countBuffer, sumBy } from "../../../storage/env/mod.ts";
import type { Database, GetResult, MeasureOptions } from "../api/database.ts";
import { ShardError } from "../model/errors.ts";
import { toShardError } from "../model/failures.ts";
import {
  type DatabaseContext,
  isPlaced,
  type PlacedExecutor,
  type ShardCall,
} from "./dispatcher.ts";

/** Dependencies of {@linkcode measureValues}. */
export interface MeasuredSource extends Pick<DatabaseContext, "clock" | "gate" | "placed"> {
  readonly reads: Pick<Database, "get" | "getNow">;
  readonly deadlineMs: number;
}

/** Keys to measure. On the wire. */
export interface SizesRequest extends Pick<MeasureOptions, "sizeBytesMax"> {
  readonly keys: readonly string[];
  readonly valueSizeBytesMax: number;
}

const readCountAtOnce = 64;
const readCountPerYield = 256;
/** Beyond this total, values are read with `get`, which paces the reads of all requests. */
const unpacedBytesMax = 262_144;
/** An unavailable shard must leave time for the work on the others. */
const shardWaitMsMax = 1_000;
const freshness = { kind: "eventual" } as const;

/** Measures keys of one shard. It responds with null if that takes longer than `limitMs`. */
export const sizesCall: ShardCall<SizesRequest & { readonly limitMs?: number }, number | null> = {
  name: "sizes",
  answer({ limitMs, ...request }, { shard: { reads, gate }, clock, deadlineMs }) {
    if (limitMs === undefined) return measureValues(request, { reads, gate, clock, deadlineMs });
    return measureValues(request, { reads, gate, clock, deadlineMs: clock.monotonicMs() + limitMs })
      .catch((error) => isLate(error) ? null : Promise.reject(error));
  },
};

/** See {@linkcode Database.measure}. */
export async function measureValues(
  request: SizesRequest,
  source: MeasuredSource,
): Promise<number> {
  const { reads, gate, placed, deadlineMs } = source;
  if (isPlaced(placed)) {
    const byShard = Map.groupBy(request.keys, (key) => placed.shardOf(key));
    const sizes = await Promise.all(
      byShard.values().map((keys) => measureShard({ ...request, keys }, placed, source)),
    );
    return Math.min(sumBy(sizes, (sizeBytes) => sizeBytes), request.sizeBytesMax);
  }
  const brief = { freshness, deadlineMs: briefDeadlineMs(source) };
  return await addSizes(request, source, async (key) => {
    try {
      await gate.version(brief, key);
    } catch (error) {
      return skipFailure(error);
    }
    return await reads.get(key, { freshness, deadlineMs }).catch(skipUnlessLate);
  });
}

async function measureShard(
  request: SizesRequest,
  placed: PlacedExecutor,
  source: MeasuredSource,
): Promise<number> {
  const ask = (deadlineMs: number, limit?: { limitMs: number }): Promise<number | null> =>
    placed.retry(
      { deadlineMs },
      () =>
        placed.shardOf(request.keys[0]).ask(
          sizesCall,
          { ...request, ...limit },
          { deadlineMs, freshness },
        ),
    );
  const deadlineMs = briefDeadlineMs(source);
  try {
    const sizeBytes = await ask(deadlineMs, {
      limitMs: (deadlineMs - source.clock.monotonicMs()) / 2,
    });
    if (sizeBytes !== null) return sizeBytes;
  } catch (error) {
    return skipFailure(error) ?? 0;
  }
  // The replica is available, but slow.
  return await ask(source.deadlineMs).catch(skipUnlessLate) ?? 0;
}

async function addSizes(
  { keys, sizeBytesMax, valueSizeBytesMax }: SizesRequest,
  { reads, clock }: MeasuredSource,
  get: (key: string) => Promise<GetResult | undefined>,
): Promise<number> {
  let sizeBytes = 0;
  const count = (found: GetResult | undefined): void => {
    const valueBytes = found?.value?.bytes.length ?? 0;
    sizeBytes += valueBytes;
    countBuffer(valueBytes);
  };
  const running: Promise<void>[] = [];
  for (let at = 0; at < keys.length && sizeBytes < sizeBytesMax; at++) {
    if (at > 0 && at % readCountPerYield === 0) {
      await Promise.all([...running.splice(0), clock.yield()]);
    }
    const found = sizeBytes < unpacedBytesMax ? reads.getNow(keys[at]) : undefined;
    if (found !== undefined) {
      count(found);
      continue;
    }
    running.push(get(keys[at]).then(count));
    const mostBytes = sizeBytes + running.length * valueSizeBytesMax;
    if (running.length >= readCountAtOnce || mostBytes >= sizeBytesMax) {
      await Promise.all(running.splice(0));
    }
  }
  if (running.length > 0) await Promise.all(running);
  return Math.min(sizeBytes, sizeBytesMax);
}

function briefDeadlineMs({ clock, deadlineMs }: MeasuredSource): number {
  const nowMs = clock.monotonicMs();
  return nowMs + Math.min(shardWaitMsMax, (deadlineMs - nowMs) / 4);
}

function isLate(error: unknown): boolean {
  return error instanceof ShardError && error.code === "deadline_exceeded";
}

/** The request itself meets the same failure, and reports it. */
function skipFailure(error: unknown): undefined {
  if (!(toShardError(error) instanceof ShardError)) throw error;
}

function skipUnlessLate(error: unknown): undefined {
  const failure = toShardError(error);
  if (isLate(failure)) throw failure;
  return skipFailure(error);
}
