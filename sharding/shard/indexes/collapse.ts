/**
 * Collapses the index entries of attached keys, so that one commit can delete all keys of a lease.
 *
 * Edits and new indexes can give those keys any amount of entries. If their removal exceeds `loadLimits`, each key
 * first trades its entries in each index for one odd entry (`entries.ts`), in a command of its own. Queries examine
 * the values of odd keys, so their results do not change. The removal then parses no value, and writes one tombstone
 * per key and index: about 5 MiB per index at the limits of a lease.
 *
 * Invariant: a key is collapsed in an index until it leaves its lease. So edits cannot delay the removal.
 *
 * @module
 */
import type { Steps } from "../../../storage/env/mod.ts";
import { coversKey, type DeclaredIndex, EntryKind } from "../../../storage/mod.ts";
import { treeKeyOf } from "../model/key_codec.ts";
import type { ReadStore, ReplicaStore } from "../model/replica_store.ts";
import { leaseOf, valueBodyStart, valueExpiry } from "../model/value.ts";
import { collapsedEntriesOf, collapsedFlag, documentIn, entriesOf, entryValue } from "./entries.ts";

/** The value that a key has at a version. */
export interface KeyState {
  readonly key: string;
  readonly envelope: Uint8Array;
  readonly version: number;
}

const noBytes = new Uint8Array(0);

/** Tells whether the entries of a key in an index are collapsed. Reads nothing unless the key is attached. */
export function isCollapsed(
  store: Pick<ReadStore, "get">,
  index: DeclaredIndex,
  state: KeyState,
): boolean {
  const treeKey = collapseMarkerOf(index, state);
  return treeKey !== undefined && isCollapseMarker(store.get(treeKey, state.version));
}

/** Returns the tree key that shows whether a key is collapsed; undefined if it cannot be. */
export function collapseMarkerOf(
  index: DeclaredIndex,
  { key, envelope }: Omit<KeyState, "version">,
): string | undefined {
  return leaseOf(envelope) === undefined ? undefined : collapsedEntriesOf(index, key).keys[0];
}

/** Tells whether the value of that tree key marks the key as collapsed. */
export function isCollapseMarker(found: { readonly bytes: Uint8Array } | undefined): boolean {
  return found !== undefined && (found.bytes[0] & collapsedFlag) !== 0;
}

/** Returns the indexes in which a key has its regular entries, or will get them from a build. */
export function expandedIndexes(
  store: Pick<ReadStore, "get">,
  indexes: readonly DeclaredIndex[],
  state: KeyState,
): DeclaredIndex[] {
  const treeKey = treeKeyOf(state.key);
  return indexes.filter((one) => coversKey(one, treeKey) && !isCollapsed(store, one, state));
}

/** Reads what a write of a key or a step of a build will read: its value, and whether it is collapsed. */
export function probeIndexed(
  store: Pick<ReadStore, "get">,
  indexes: readonly DeclaredIndex[],
  { key, version }: Omit<KeyState, "envelope">,
): void {
  const envelope = store.get(treeKeyOf(key), version)?.bytes;
  if (envelope === undefined) return;
  // Throws unless this release can read the value.
  valueBodyStart(envelope, 0, envelope.length);
  if (leaseOf(envelope) !== undefined) expandedIndexes(store, indexes, { key, envelope, version });
}

/** Collapses the entries of an attached key in all its indexes. */
export function* collapseEntries(
  store: ReplicaStore,
  indexes: readonly DeclaredIndex[],
  state: KeyState,
): Steps {
  const { key, envelope, version } = state;
  const expanded = expandedIndexes(store, indexes, state);
  if (expanded.length === 0) return;
  const document = documentIn(envelope);
  for (const index of expanded) {
    const collapsed = collapsedEntriesOf(index, key);
    const [odd] = collapsed.keys;
    for (const entry of entriesOf(index, key, document).keys) {
      if (entry !== odd) store.write(entry, version, EntryKind.tombstone, noBytes, 0, 0);
    }
    const value = entryValue(collapsed, valueExpiry(envelope, 0, envelope.length));
    store.write(odd, version, EntryKind.value, value, 0, value.length);
    yield;
  }
}
