/**
 * Steps of queries on entries in memory.
 *
 * @module
 */
import type { StoredEntry } from "../../../../server/node/mod.ts";
import { treeKeyOf } from "../../../../sharding/shard/model/key_codec.ts";
import type { Lane } from "../../../../sharding/shard/query/run.ts";
import { walkStep } from "../../../../sharding/shard/query/step.ts";
import type { WalkOptions } from "../../../../sharding/shard/model/range_walk.ts";
import type { ReadStore, StoreRange } from "../../../../sharding/shard/model/replica_store.ts";
import { encodeHead } from "../../../../sharding/shard/model/value.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { noHorizons } from "../../../../storage/mod.ts";

/** A clock that stands still, and lets nothing wait. */
export const stillClock = { monotonicMs: () => 0, yield: () => Promise.resolve() };

/** Returns an entry of JSON. */
export function jsonEntry(key: string, value: unknown): StoredEntry {
  const bytes = new TextEncoder().encode(JSON.stringify(value));
  return { key, bytes, contentType: "application/json", version: 1, expiresAt: undefined };
}

/** Returns a lane. @param entries In the order of their keys. */
export function laneOver(
  entries: readonly StoredEntry[],
  clock: WalkOptions["clock"] = stillClock,
): Lane {
  const stored = entries.map(({ key, bytes, contentType, version, expiresAt }) => {
    const out = new ByteWriter();
    encodeHead(out, { contentType, expiry: expiresAt });
    out.bytes(bytes);
    return {
      key: treeKeyOf(key),
      version,
      source: out.view(),
      valueStart: 0,
      valueEnd: out.length,
    };
  });
  const cursor = ({ start, end = "", reverse }: StoreRange) => {
    const left = stored.filter(({ key }) => start <= key && key < end);
    if (!reverse) left.reverse();
    const next = () => Object.assign(walk, { isValid: left.length > 0 }, left.pop());
    const walk: object = { isPaused: false, next, close() {} };
    return next();
  };
  const sizeOf = () => ({ count: stored.length, sizeBytes: 0 });
  const store = { cursor, sizeOf } as unknown as ReadStore;
  const replica = { store, horizons: noHorizons, samplesOf: () => undefined, recordIndexUse() {} };
  const hold = () => ({ id: "", version: 1, isEnded: false, release() {} });
  return (step) => walkStep({ replica, clock, hold, deadlineMs: Infinity }, step);
}
