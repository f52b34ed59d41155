/**
 * Writes entries of indexes: in the commit of their key, or by a step of a build. Only `collapse.ts` writes others.
 *
 * An entry expires with its value and is dropped with its key. So a value that nobody can read any more has left
 * nothing to remove.
 *
 * Invariant: from the whole version of an index on, its live entries are those of the live keys. While it is being
 * built, that holds for the keys before its position, and other keys have no wrong entry.
 *
 * @module
 */
import { type Catalog, coversKey, type DeclaredIndex, EntryKind } from "../../../storage/mod.ts";
import { treeKeyOf } from "../model/key_codec.ts";
import type { Document } from "../documents/fields.ts";
import type { ReplicaStore } from "../model/replica_store.ts";
import { leaseOf, valueExpiry } from "../model/value.ts";
import { expandedIndexes, isCollapsed, type KeyState } from "./collapse.ts";
import {
  collapsedEntriesOf,
  documentIn,
  entriesOf,
  entryValue,
  type KeyEntries,
} from "./entries.ts";

/** A write of a key. */
export interface KeyWrite {
  readonly key: string;
  /** Undefined if the key is removed. */
  readonly envelope: Uint8Array | undefined;
  readonly version: number;
}

/** A value as indexes see it. */
interface Indexed {
  readonly document: Document | undefined;
  readonly due: number;
}

const noBytes = new Uint8Array(0);
const noEntries: KeyEntries = { keys: [], arrayFields: 0 };

/** Tells whether an index covers a tree key. */
export function isIndexed({ indexes }: Catalog, treeKey: string): boolean {
  return indexes.some((index) => coversKey(index, treeKey));
}

/**
 * Changes the entries of a key in all its indexes. Called before the key itself is written.
 *
 * @returns The catalog from now on.
 */
export function indexWrite(store: ReplicaStore, catalog: Catalog, write: KeyWrite): Catalog {
  const { key, envelope, version } = write;
  const treeKey = treeKeyOf(key);
  if (!isIndexed(catalog, treeKey)) return catalog;
  const stored = store.get(treeKey, version)?.bytes;
  const lease = stored && leaseOf(stored);
  const expanded = stored && lease !== undefined
    ? expandedIndexes(store, catalog.indexes, { key, envelope: stored, version })
    : undefined;
  const staysAttached = lease !== undefined && envelope !== undefined &&
    leaseOf(envelope) === lease;
  const before = expanded?.length === 0 ? undefined : indexed(stored);
  const after = indexed(envelope);
  let changed = catalog;
  for (const index of catalog.indexes) {
    if (!coversKey(index, treeKey)) continue;
    const collapsed = expanded?.includes(index) === false && collapsedEntriesOf(index, key);
    const old = collapsed || entriesIn(index, key, before);
    const entries = collapsed && staysAttached ? collapsed : entriesIn(index, key, after);
    for (const gone of old.keys) {
      if (entries.keys.includes(gone)) continue;
      store.writeLate(gone, version, EntryKind.tombstone, noBytes, 0, 0);
    }
    if (after === undefined) continue;
    const value = entryValue(entries, after.due);
    const isValueSame = before?.due === after.due && old.keys.length === entries.keys.length &&
      !collapsed;
    for (const entry of entries.keys) {
      if (isValueSame && old.keys.includes(entry)) continue;
      store.writeLate(entry, version, EntryKind.value, value, 0, value.length);
    }
    changed = withArrays(changed, index, entries.arrayFields);
  }
  return changed;
}

/**
 * Writes all entries of a key in one index. It parses the value unless they are `known`.
 *
 * @returns The bits of the fields in which they differ.
 */
export function indexValue(
  store: ReplicaStore,
  index: DeclaredIndex,
  { key, envelope, version, known }: KeyState & { readonly known?: KeyEntries },
): number {
  if (isCollapsed(store, index, { key, envelope, version })) return 0;
  const entries = known ??
    entriesOf(index, key, documentIn(envelope));
  const value = entryValue(entries, valueExpiry(envelope, 0, envelope.length));
  for (const entry of entries.keys) {
    store.write(entry, version, EntryKind.value, value, 0, value.length);
  }
  return entries.arrayFields;
}

/** Returns a catalog with a newer state of one of its indexes. */
export function withIndex(catalog: Catalog, index: DeclaredIndex): Catalog {
  const indexes = catalog.indexes.map((one) => one.version === index.version ? index : one);
  return { ...catalog, indexes };
}

function withArrays(catalog: Catalog, index: DeclaredIndex, found: number): Catalog {
  const arrayFields = index.arrayFields | found;
  return arrayFields === index.arrayFields
    ? catalog
    : withIndex(catalog, { ...index, arrayFields });
}

function entriesIn(index: DeclaredIndex, key: string, value: Indexed | undefined): KeyEntries {
  return value === undefined ? noEntries : entriesOf(index, key, value.document);
}

function indexed(envelope: Uint8Array | undefined): Indexed | undefined {
  return envelope && {
    document: documentIn(envelope),
    due: valueExpiry(envelope, 0, envelope.length),
  };
}
