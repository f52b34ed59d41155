/**
 * The values that the current step of a unique index's build has parsed and hashed.
 *
 * The builder, the trial before the log, the prefetch, the command `claim` and the step itself all need them. They are
 * kept with the index's state, which every step replaces, so they are freed when the step is applied.
 *
 * Invariant: an item depends on the index, the key and the value only, so its presence never changes a result.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { DeclaredIndex } from "../../../storage/mod.ts";
import type { Document } from "../documents/fields.ts";
import { entriesOf, type KeyEntries } from "./entries.ts";

/** A stored value as a build needs it. */
export interface BuiltValue {
  readonly index: DeclaredIndex;
  readonly key: string;
  /** A view of the tree's bytes, which never change. */
  readonly envelope: Uint8Array;
  /** The names of its claims. */
  readonly names: ReadonlySet<string>;
  /** Undefined if they are too large to keep. */
  readonly entries: KeyEntries | undefined;
}

/** Far more than a step has. It bounds a step that is attempted again and again while keys change. */
const valueCountMax = 4_096;
/** Arrays in several fields give a small value many entries. */
const entriesSizeBytesMax = 4_096;

const kept = new WeakMap<DeclaredIndex, Map<string, BuiltValue>>();

/** Returns what is kept for a key, unless its value has changed since. */
export function builtValueOf(
  index: DeclaredIndex,
  key: string,
  envelope: Uint8Array,
): BuiltValue | undefined {
  const known = kept.get(index)?.get(key);
  return known && isEqual(known.envelope, envelope) ? known : undefined;
}

/** Keeps a value until the index's next state. */
export function keepBuiltValue(
  index: DeclaredIndex,
  { key, envelope, document, names }: Pick<BuiltValue, "key" | "envelope" | "names"> & {
    readonly document: Document;
  },
): BuiltValue {
  const entries = entriesOf(index, key, document);
  const isSmall = entries.keys.reduce((sum, { length }) => sum + length, 0) <= entriesSizeBytesMax;
  const value = { index, key, envelope, names, entries: isSmall ? entries : undefined };
  const values = kept.getOrInsertComputed(index, () => new Map());
  if (values.size >= valueCountMax) values.clear();
  values.set(key, value);
  return value;
}

/** A loop compares short values faster than a call into the runtime. */
function isEqual(left: Uint8Array, right: Uint8Array): boolean {
  if (left.length !== right.length) return false;
  if (left.length > 256) return Buffer.compare(left, right) === 0;
  for (let at = 0; at < left.length; at++) if (left[at] !== right[at]) return false;
  return true;
}
