/**
 * Looks up many keys in the memtables and key caches, and leaves the others to ordinary gets.
 *
 * A lookup in memory mostly waits for three loads that miss the CPU's caches: the slot, the record and the value.
 * Here each of them is a short loop over all keys, whose loads the CPU overlaps.
 *
 * Source: group prefetching, in Chen et al., "Improving Hash Join Performance through Prefetching" (ICDE 2004).
 *
 * @module
 */
import type { Memtable } from "../memtable/memtable.ts";
import type { FoundEntry } from "../model/cursor.ts";
import { hashOfKey } from "../sstable/bloom_filter.ts";
import type { SstableReader } from "./sstable_reader.ts";

const cacheLineSizeBytes = 64;
/** Receives what was loaded only for the CPU's cache, so that the compiler keeps the loads. */
const touched = new Int32Array(1);

/** The sources of a tree, each list from the newest to the oldest. */
export interface MultiGetSources {
  readonly memtables: readonly Memtable[];
  /** For each sorted run, a function that returns the only one of its tables that can hold a key. */
  readonly runs: readonly ((key: string) => SstableReader | undefined)[];
}

/** A key that no memtable has, and the newest table that may have it. */
interface Lookup {
  readonly place: number;
  readonly key: string;
  readonly hash: number;
  readonly table: SstableReader;
}

/** Returns the newest entry of each key at or below a version; undefined if it has none, or finding it takes more. */
export function multiGet(
  { memtables, runs }: MultiGetSources,
  keys: readonly string[],
  version: number,
): (FoundEntry | undefined)[] {
  const found: (FoundEntry | undefined)[] = [];
  const open: Lookup[] = [];
  for (let place = 0; place < keys.length; place++) {
    const key = keys[place];
    let entry: FoundEntry | undefined;
    for (let at = 0; at < memtables.length && entry === undefined; at++) {
      entry = memtables[at].getNearby(key, version);
    }
    found.push(entry);
    const table = entry === undefined ? newestTableOf(runs, key) : undefined;
    if (table?.keyCache !== undefined) open.push({ place, key, hash: hashOfKey(key), table });
  }
  touchKeyCaches(open);
  for (const { place, key, hash, table } of open) {
    const newest = table.findCached(key, hash);
    if (newest !== undefined && newest.version <= version) found[place] = newest;
  }
  touchValues(found);
  return found;
}

/** Returns the first table that may hold a key. The last run's filter is not asked: its key cache answers sooner. */
function newestTableOf(runs: MultiGetSources["runs"], key: string): SstableReader | undefined {
  for (let run = 0; run < runs.length; run++) {
    const table = runs[run](key);
    if (table === undefined) continue;
    if (run === runs.length - 1 || !table.hasMetadata || table.mayContain(key)) return table;
  }
  return undefined;
}

function touchKeyCaches(lookups: readonly Lookup[]): void {
  let sum = 0;
  for (const { table, hash } of lookups) sum ^= table.keyCache?.touchSlot(hash) ?? 0;
  for (const { table, hash } of lookups) sum ^= table.keyCache?.touchRecord(hash) ?? 0;
  touched[0] = sum;
}

function touchValues(entries: readonly (FoundEntry | undefined)[]): void {
  let sum = 0;
  for (const entry of entries) {
    if (entry === undefined || entry.valueEnd === entry.valueStart) continue;
    const { source, valueStart, valueEnd } = entry;
    const second = Math.min(valueStart + cacheLineSizeBytes, valueEnd - 1);
    sum ^= source[valueStart] ^ source[second] ^ source[valueEnd - 1];
  }
  touched[0] = sum;
}
