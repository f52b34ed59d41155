/**
 * Samples of a shard: some of the live entries under a prefix, all with the same chance.
 *
 * They are in memory only. Every replica draws its own (`sampler.ts`), so nothing of them is on disk or in the log.
 *
 * @module
 */
import { partitionPoint } from "../../../storage/env/mod.ts";
import { type KeyRange, prefixRange } from "../model/key_codec.ts";
import type { Document } from "../documents/fields.ts";

/** An entry of a sample. */
export interface SampledEntry {
  /** The user key. */
  readonly key: string;
  /** For `valuesOf` and `Filter.takesValue`. It has no `json`, and a large value is cut. */
  readonly document: Document | undefined;
  /** Bytes of the key and the whole value. */
  readonly sizeBytes: number;
}

/** A sample of one shard. */
export interface Sample {
  /** In the order of their keys. */
  readonly entries: readonly SampledEntry[];
  /** The number of live entries that each one stands for; 1 if these are all. */
  readonly weight: number;
  /** Time since it was drawn. */
  readonly ageMs: number;
  /** The share of the entries under its prefix that were written, dropped or have expired since: 0 to 1. */
  readonly changed: number;
}

/** The samples of a replica, by their prefixes of user keys. */
export class Samples extends Map<string, Sample> {
  /** Returns the part in a range of the sample with the longest prefix that covers it; undefined if none does. */
  within({ start = "", end }: KeyRange): Sample | undefined {
    let best: string | undefined;
    for (const prefix of this.keys()) {
      if (!start.startsWith(prefix) || prefix.length < (best?.length ?? 0)) continue;
      const limit = prefixRange(prefix).end;
      if (limit === undefined || (end !== undefined && end <= limit)) best = prefix;
    }
    const sample = best === undefined ? undefined : this.get(best);
    if (sample === undefined) return undefined;
    const { entries, weight, ageMs, changed } = sample;
    const first = firstFrom(entries, start);
    const last = end === undefined ? entries.length : firstFrom(entries, end);
    const isAll = first === 0 && last === entries.length;
    return { entries: isAll ? entries : entries.slice(first, last), weight, ageMs, changed };
  }
}

function firstFrom(entries: readonly SampledEntry[], key: string): number {
  return partitionPoint(entries, (entry) => entry.key < key);
}
