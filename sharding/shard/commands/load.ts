/**
 * Bounds on the work that indexes add to one entry of the log. It is applied into one memtable, on
 * every replica and again after a restart. A few bytes of a command may stand for megabytes of entries.
 *
 * A **pair** is a written key and one of its indexes. Its entries are bounded (`entries.ts`).
 *
 *  1. The leader puts only so many pairs and claims into one entry of the log. A command with more goes alone.
 *  2. Such a command may still be too much. So one with many pairs is weighed before it writes, and may be refused.
 *     The write of one key never is, nor the removal of a lease whose keys are collapsed (`indexes/collapse.ts`).
 *
 * The same holds for documents under the policy `merge` of links, which are read field by field.
 *
 * @module
 */
import { type Steps } from "../../../storage/env/mod.ts";
import { type Catalog, coversKey, endOfPrefix } from "../../../storage/mod.ts";
import type { Commit } from "./commit.ts";
import { declaredCountMax } from "../model/declarations.ts";
import type { Footprint } from "./footprint.ts";
import { treeKeyOf, treeRange } from "../model/key_codec.ts";
import { documentSizeBytesMax } from "../conflicts/document.ts";
import { linksOf, policyOf } from "../conflicts/settings.ts";
import { expandedIndexes } from "../indexes/collapse.ts";
import { documentIn, entriesOf } from "../indexes/entries.ts";

/** Most bytes of the old and new values of one command under indexes, with their entries. Replicas must agree on it. */
export const loadLimits = { sizeBytesMax: 67_108_864 } as const;

/** Most bytes of the old and new documents of one command under `merge`. Replicas must agree on it. */
export const mergedBytesMax = 16_777_216;

const mergedCountMax = mergedBytesMax / documentSizeBytesMax;
const pairCountMax = 1_024;
const claimCountMax = 4_096;
/** Memory of an entry beside its key. */
const entryOverheadBytes = 96;

/** Returns the part of an entry of the log that a command takes by its pairs, claims and documents. */
export function entryShareOf(
  catalog: Catalog,
  { reads, writes, range, claims }: Footprint,
): number {
  let pairCount = 0;
  for (const index of catalog.indexes) {
    const { prefix } = index;
    for (const key of writes) if (coversKey(index, treeKeyOf(key))) pairCount++;
    if (range === undefined) continue;
    const { start, end } = treeRange(range);
    if (start < endOfPrefix(prefix) && prefix < end) pairCount += range.keyCountMax;
  }
  // A part reads a claimant for each of its checks.
  const claimCount = claims === undefined ? 0 : claims.length + reads.length;
  const links = linksOf(catalog);
  const merged = links && writes.filter((key) => policyOf(links, key)?.kind === "merge");
  return pairCount / pairCountMax + claimCount / claimCountMax +
    (merged?.length ?? 0) / mergedCountMax;
}

/** Returns the first key under `merge` whose documents a command has no room for; undefined if all fit. */
export function* mergeOverloadOf(
  writes: ReadonlyMap<string, Uint8Array | undefined>,
  commit: Pick<Commit, "links" | "get">,
): Steps<string | undefined> {
  const { links } = commit;
  if (links === undefined) return undefined;
  let loadBytes = 0;
  for (const [key, written] of writes) {
    if (written === undefined || policyOf(links, key)?.kind !== "merge") continue;
    for (const { length } of [commit.get(key)?.bytes ?? [], written]) {
      loadBytes += Math.min(length, documentSizeBytesMax);
    }
    if (loadBytes > mergedBytesMax) return key;
    yield;
  }
  return undefined;
}

/**
 * Returns the first key that a command has no room for, and the number of those before it; undefined if all fit.
 *
 * @param writes The new envelopes; undefined for a key that is removed.
 * @param released The keys that go with their lease. Their collapsed entries do not count.
 */
export function* overloadOf(
  writes: ReadonlyMap<string, Uint8Array | undefined>,
  commit: Pick<Commit, "catalog" | "get" | "store" | "version">,
  released?: ReadonlySet<string>,
): Steps<{ readonly key: string; readonly count: number } | undefined> {
  const { store, version, catalog: { indexes } } = commit;
  if (writes.size * indexes.length <= declaredCountMax) return undefined;
  let loadBytes = 0;
  let count = 0;
  for (const [key, written] of writes) {
    let own = indexes.filter((index) => coversKey(index, treeKeyOf(key)));
    const stored = own.length === 0 ? undefined : commit.get(key)?.bytes;
    if (stored !== undefined && released?.has(key)) {
      own = expandedIndexes(store, own, { key, envelope: stored, version });
      if (own.length === 0) yield;
    }
    for (const envelope of own.length === 0 ? [] : [stored, written]) {
      if (envelope === undefined) continue;
      loadBytes += envelope.length;
      yield;
      const document = documentIn(envelope);
      for (const index of own) {
        for (const { length } of entriesOf(index, key, document).keys) {
          loadBytes += length + entryOverheadBytes;
        }
      }
    }
    if (loadBytes > loadLimits.sizeBytesMax && count > 0) return { key, count };
    count++;
  }
  return undefined;
}
