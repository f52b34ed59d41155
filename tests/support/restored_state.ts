/**
 * Reads a past state out of an archive, without a data folder: for tests that restore very often.
 *
 * @module
 */
import { valueBodyStart, valueExpiry } from "../../sharding/shard/model/value.ts";
import { userKeyOf } from "../../sharding/shard/model/key_codec.ts";
import { fetchRoute } from "../../storage/archive/archive_route.ts";
import type { ObjectStore } from "../../storage/archive/object_store.ts";
import { SegmentMerge } from "../../storage/archive/segment_merge.ts";
import { openScratch } from "../../storage/archive/scratch.ts";
import type { Clock, KeyRing } from "../../storage/env/mod.ts";
import { EntryKind, linkSpaces } from "../../storage/mod.ts";
import { MemoryDisk } from "./storage/memory_disk.ts";

/** A value that came back. */
export interface RestoredValue {
  readonly version: number;
  readonly bytes: Uint8Array;
}

/** A state, by user key; or how far the archive leads. */
export interface RestoredState {
  readonly values: ReadonlyMap<string, RestoredValue>;
  readonly reached: number;
  /** Objects that were found damaged or missing, in words. */
  readonly leftOut: readonly string[];
}

/** Restores the state at a version. Without values if the archive does not lead there. */
export async function restoredState(
  { store, folder, clock, keys }: {
    readonly store: ObjectStore;
    /** The past, with a "/" at its end. */
    readonly folder: string;
    readonly clock: Clock;
    /** The keys of encrypted tables. */
    readonly keys?: KeyRing;
  },
  to: number,
): Promise<RestoredState> {
  const disk = Object.assign(new MemoryDisk(), { keys });
  const scratch = openScratch({ disk, directory: "/restore" });
  const route = await fetchRoute({ store, folder, from: 0, to }, { scratch });
  const values = new Map<string, RestoredValue>();
  if (route.reached < to) return { ...route, values };
  const drops = route.changes?.drops;
  const merge = await SegmentMerge.open(route.steps, { scratch, clock, keeps: "newest", drops });
  for (; merge.cursor !== undefined; merge.next()) {
    const { key, version, kind, source, valueStart, valueEnd } = merge.cursor;
    if (merge.isDropped) continue;
    // The records of leases are no user keys.
    if (key.startsWith(linkSpaces.lease) || key.startsWith(linkSpaces.leaseMember)) continue;
    if (kind !== EntryKind.value || valueExpiry(source, valueStart, valueEnd) <= to) continue;
    const bytes = source.slice(valueBodyStart(source, valueStart, valueEnd), valueEnd);
    values.set(userKeyOf(key), { version, bytes });
  }
  merge.close();
  return { ...route, values };
}
