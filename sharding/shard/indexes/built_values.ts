/**
 * The values that the current step of a unique index's build has parsed and hashed.
 *
 * The builder, the trial before the log, the prefetch, the command `claim` and the step itself all need them. They are
 * kept with the index's state, which every step replaces, so they are freed when the step is applied.
 *
 * They are in sorted arrays: V8 internalizes the strings in a `Map` or `Set`, which is slow for keys that are used once.
 *
 * Invariant: an item depends on the index, the key and the value only, so its presence never changes a result.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { partitionPoint } from "../../../storage/env/mod.ts";
import type { DeclaredIndex } from "../../../storage/mod.ts";
import type { Document } from "../documents/fields.ts";
import { entriesOf, type KeyEntries } from "./entries.ts";

/** A stored value as a build needs it. */
export interface BuiltValue {
  readonly index: DeclaredIndex;
  readonly key: string;
  /** A view of the tree's bytes, which never change. */
  readonly envelope: Uint8Array;
  /** The tree keys of its claims, each once. */
  readonly claims: readonly string[];
  /** The same as a set; undefined only if there is exactly one. */
  readonly claimSet: ReadonlySet<string> | undefined;
  /** Undefined if they are too large to keep. */
  readonly entries: KeyEntries | undefined;
}

/** Far more than a step has. It bounds a step that is attempted again and again while keys change. */
const valueCountMax = 4_096;
/** Arrays in several fields give a small value many entries. */
const entriesSizeBytesMax = 4_096;

/** In the order of their keys. */
const kept = new WeakMap<DeclaredIndex, BuiltValue[]>();

/** Returns what is kept for a key, unless its value has changed since. */
export function builtValueOf(
  index: DeclaredIndex,
  key: string,
  envelope: Uint8Array,
): BuiltValue | undefined {
  const values = kept.get(index);
  const known = values?.[placeOf(values, key)];
  return known?.key === key && isEqual(known.envelope, envelope) ? known : undefined;
}

/** Keeps a value until the index's next state. */
export function keepBuiltValue(
  index: DeclaredIndex,
  { key, envelope, document, claims, claimSet }: Omit<BuiltValue, "index" | "entries"> & {
    readonly document: Document;
  },
): BuiltValue {
  const entries = entriesOf(index, key, document);
  const isSmall = entries.keys.reduce((sum, { length }) => sum + length, 0) <= entriesSizeBytesMax;
  const value = { index, key, envelope, claims, claimSet, entries: isSmall ? entries : undefined };
  const values = kept.getOrInsertComputed(index, () => []);
  if (values.length >= valueCountMax) values.length = 0;
  const place = placeOf(values, key);
  if (place === values.length) values.push(value);
  else values.splice(place, values[place].key === key ? 1 : 0, value);
  return value;
}

/** Tells whether a value needs the claim with a tree key. */
export function needsClaim({ claims, claimSet }: BuiltValue, treeKey: string): boolean {
  return claimSet?.has(treeKey) ?? claims[0] === treeKey;
}

/** Returns the place of the first value at or after a key. A step adds its keys in order. */
function placeOf(values: readonly BuiltValue[], key: string): number {
  const isLast = values.length === 0 || values[values.length - 1].key < key;
  return isLast ? values.length : partitionPoint(values, (value) => value.key < key);
}

/** A loop compares short values faster than a call into the runtime. */
function isEqual(left: Uint8Array, right: Uint8Array): boolean {
  if (left.length !== right.length) return false;
  if (left.length > 256) return Buffer.compare(left, right) === 0;
  for (let at = 0; at < left.length; at++) if (left[at] !== right[at]) return false;
  return true;
}
