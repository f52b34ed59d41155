/**
 * The policy `merge`: documents that were written without knowing of each other are shown as one.
 *
 * A write of kind `fields` has the client's bytes, a stamp for each field, and its past. Field by field:
 *
 *  1. A field is **replaced** if another write knew all its stamps, and has something else there, or nothing.
 *  2. Of the others the one that was changed last is shown. Objects and sets are merged with those of their kind.
 *  3. A write has **lost** if a field of it is not shown, and was not replaced.
 *  4. It has also lost if a later, concurrent change of that field **collides** with its own (`collide`).
 *
 * A past also covers what had lost, though its writer never saw that. So a write names these leaves, as **open**. A
 * write that has one of them has lost too, also if it has come later.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { crc32 } from "node:zlib";
import { valueBodyStart, withoutCounters } from "../model/value.ts";
import {
  documentSizeBytesMax,
  type Field,
  fieldCountMax,
  fieldsIn,
  hasByteOrderMark,
  parentOf,
  readDocument,
} from "./document.ts";
import { byRank, type Fields, hadLost, knew, type Stamp, type Write } from "./write.ts";

/** The documents of a key as one. */
export interface Merge {
  readonly envelope: Uint8Array;
  readonly document: Field;
  /** The writes that it is made of. */
  readonly parts: readonly Write[];
  /** Those of them that have lost a field. */
  readonly beaten: ReadonlySet<Write>;
  /** Hashes of the leaves that have lost, with their paths. */
  readonly open: ReadonlySet<number>;
}

/** A field of one write. */
interface Side {
  readonly write: Write;
  readonly field: Field;
}

/** More writes than clusters are at odds only after restores. */
const partCountMax = 16;
const documents = new WeakMap<Write, Field | undefined>();

/**
 * Merges the top with the other documents that have not lost before; undefined if it is no document.
 *
 * @param standing All writes but amounts, the top first.
 */
export function mergeOf(
  standing: readonly Write[],
  isOver: (write: Write) => boolean,
): Merge | undefined {
  const [top] = standing;
  const field = top.kind === "fields" ? documentOf(top) : undefined;
  if (field === undefined) return undefined;
  const parts = standing.filter((write) =>
    write.kind === "fields" && !isOver(write) && !hadLost(write, standing)
  );
  const sides = parts.slice(0, partCountMax).flatMap((write) => {
    const other = documentOf(write);
    return other?.kind === field.kind ? [{ write, field: other }] : [];
  });
  return mergeOfSides(sides) ?? mergeOfSides(sides.slice(0, 1));
}

/** Returns undefined if the value would be too large. */
function mergeOfSides(sides: readonly Side[]): Merge | undefined {
  const parts = sides.map(({ write }) => write);
  const openBefore = new Set(parts.flatMap(({ fields }) => fields?.open ?? []));
  const open = new Set(openBefore);
  const beaten = new Set<Write>();
  const listCollisions = (alike: readonly Side[], path: string): void => {
    for (const { write, field } of alike) {
      const { stamp } = field;
      const others = alike.filter((other) => byRank(other.field.stamp, stamp) !== 0);
      const later = others.filter((other) => byRank(other.field.stamp, stamp) < 0);
      if (!later.some((other) => collide(field, other.field))) continue;
      const leaves = leavesOf(field, path);
      const isReplaced = others.some((other) => knew(other.write, stamp));
      if (isReplaced && !leaves.some((leaf) => openBefore.has(leaf))) continue;
      for (const leaf of leaves) open.add(leaf);
      beaten.add(write);
    }
  };
  const merged = (all: readonly Side[], path: string): Field => {
    if (all.length === 1) return all[0].field;
    listCollisions(all, path);
    // The members of a set stand in the order of its last change.
    const fields = all.map(({ field }) => field).sort((one, other) =>
      byRank(one.stamp, other.stamp)
    );
    const children = new Map<string, Field>();
    for (const name of new Set(fields.flatMap(({ children }) => [...children.keys()]))) {
      const holders = all.flatMap(({ write, field }) => {
        const child = field.children.get(name);
        return child === undefined ? [] : [{ write, field: child }];
      });
      const standing = holders.filter(({ field }) =>
        !all.some((other) =>
          !isAlike(field, other.field.children.get(name)) &&
          fieldsIn(field).every(({ stamp }) => knew(other.write, stamp))
        )
      );
      const last = standing.map(({ field }) => ({ field, stamp: lastStampOf(field) }))
        .sort((one, other) => byRank(one.stamp, other.stamp)).at(0)?.field;
      const alike = holders.filter(({ field }) => isAlike(field, last));
      if (last) children.set(name, last.kind === "leaf" ? last : merged(alike, pathOf(path, name)));
      if (last?.kind === "leaf" && alike.some(({ field }) => field.stamp.isDerived)) {
        listCollisions(alike, pathOf(path, name));
      }
      for (const side of holders.filter((one) => !alike.includes(one))) {
        const lost = leavesOf(side.field, pathOf(path, name))
          .filter((leaf) => standing.includes(side) || openBefore.has(leaf));
        for (const leaf of lost) open.add(leaf);
        if (lost.length > 0) beaten.add(side.write);
      }
    }
    return parentOf({ ...fields[0], children });
  };
  const document = merged(sides, "");
  const [{ write: top, field }] = sides;
  const envelope = document.text === field.text ? top.envelope : withText(top.envelope, document);
  return envelope && { envelope, document, parts, beaten, open };
}

/**
 * Returns what a new write carries beside its bytes; undefined if they are no document, or too much is open.
 *
 * @param before.top The top, if it has a value.
 * @param before.lost The lost writes that stay.
 */
export function fieldsOf(
  write: Stamp & Pick<Write, "envelope">,
  before: {
    readonly merge?: Merge;
    readonly top?: Write;
    readonly lost: readonly Write[];
    readonly isExact?: boolean;
  },
): Fields | undefined {
  const { merge, top, lost, isExact } = before;
  const own = { identity: write.identity, version: write.version, rank: write.rank };
  const document = readDocument(write.envelope, () => own, isExact);
  if (document === undefined) return undefined;
  const stamps: Stamp[] = [];
  const addStamps = (field: Field, old: Field | undefined) => {
    const isKept = old?.kind === field.kind && (old.kind === "object" || old.text === field.text);
    const isDerived = write.isDerived && !isKept && dependsOn(field, old);
    stamps.push(isKept ? old.stamp : isDerived ? { ...own, isDerived } : own);
    for (const [name, child] of field.children) {
      addStamps(child, old?.kind === field.kind ? old.children.get(name) : undefined);
    }
  };
  addStamps(document, merge?.document ?? (top && documentOf(isExact ? { ...top, isExact } : top)));
  const open = new Set(lost.flatMap((one) => {
    const field = documentOf(one);
    const leaves = field === undefined ? [] : leavesOf(field, "");
    return isPartly(one, merge) ? leaves.filter((leaf) => merge.open.has(leaf)) : leaves;
  }));
  return open.size > fieldCountMax ? undefined : { stamps, open: [...open].sort() };
}

/** Returns the value for which a lost write is taken: what is shown, with the fields that it has lost; or its own. */
export function takenEnvelope({ merge }: { readonly merge?: Merge }, lost: Write): Uint8Array {
  const document = isPartly(lost, merge) ? documentOf(lost) : undefined;
  if (merge === undefined || document?.kind !== merge.document.kind) return lost.envelope;
  const isOpen = (field: Field, path: string) =>
    leavesOf(field, path).some((leaf) => merge.open.has(leaf));
  const taken = (field: Field, shown: Field | undefined, path: string): Field => {
    if (field.kind === "leaf" || shown?.kind !== field.kind) return field;
    const children = new Map(shown.children);
    for (const [name, child] of field.children) {
      const below = pathOf(path, name);
      if (isOpen(child, below)) children.set(name, taken(child, children.get(name), below));
    }
    return parentOf({ ...shown, children });
  };
  if (!isOpen(document, "")) return lost.envelope;
  return withText(merge.envelope, taken(document, merge.document, "")) ?? lost.envelope;
}

/** Returns a document of only the fields that a write has lost; undefined if it has lost as a whole. */
export function lostFields(
  { merge }: { readonly merge?: Merge },
  lost: Write,
): Uint8Array | undefined {
  const document = isPartly(lost, merge) ? documentOf(lost) : undefined;
  if (merge === undefined || document?.kind !== merge.document.kind) return undefined;
  const pruned = (field: Field, path: string): Field | undefined => {
    if (!leavesOf(field, path).some((leaf) => merge.open.has(leaf))) return undefined;
    if (field.children.size === 0) return field;
    const children = [...field.children].flatMap(([name, child]) => {
      const kept = pruned(child, pathOf(path, name));
      return kept === undefined ? [] : [[name, kept] as const];
    });
    return parentOf({ ...field, children: new Map(children) });
  };
  const fields = pruned(document, "");
  return fields && withText(lost.envelope, fields);
}

/** Tells whether `open` says which fields a lost write has lost. Else it has lost all. */
function isPartly(lost: Write, merge: Merge | undefined): merge is Merge {
  return merge !== undefined && merge.parts.some((part) => knew(part, lost));
}

/** Returns the document of a write. One without stamps has changed all its fields. */
function documentOf(write: Write): Field | undefined {
  if (!documents.has(write)) {
    const { identity, version, rank, envelope, fields, isExact, isDerived } = write;
    const own = { identity, version, rank, ...isDerived && { isDerived } };
    documents.set(write, readDocument(envelope, (place) => fields?.stamps[place] ?? own, isExact));
  }
  return documents.get(write);
}

function isAlike(field: Field, other: Field | undefined): boolean {
  return field.kind === other?.kind && (field.kind !== "leaf" || field.text === other.text);
}

/**
 * Tells whether concurrent changes of two alike fields conflict although the fields can be merged. Equal leaves may be
 * two increments. Updates that have each taken members out of a set may have meant positions in an array.
 */
function collide({ kind, stamp }: Field, { stamp: other }: Field): boolean {
  if (kind === "leaf") return stamp.isDerived === true || other.isDerived === true;
  return kind === "set" && stamp.isDerived === true && other.isDerived === true;
}

/** Tells whether a field that a derived write has changed can {@linkcode collide}. */
function dependsOn({ kind, children }: Field, old: Field | undefined): boolean {
  if (kind !== "set") return kind === "leaf";
  return old?.kind === "set" && old.children.keys().some((member) => !children.has(member));
}

function lastStampOf(field: Field): Stamp {
  return fieldsIn(field).map(({ stamp }) => stamp)
    .reduce((last, stamp) => byRank(stamp, last) < 0 ? stamp : last);
}

/** Returns the hashes of all leaves of a field. Two that are equal by chance list a write too many. */
function leavesOf({ children, text }: Field, path: string): number[] {
  if (children.size === 0) return [crc32(`${path}:${text}`)];
  return [...children].flatMap(([name, child]) => leavesOf(child, pathOf(path, name)));
}

/** A path is a hash, so that a long name is not read again for each leaf below it. */
function pathOf(parent: string, name: string): string {
  return String(crc32(`${parent}/${name}`));
}

/** Returns an envelope with another body; undefined if that is too large. */
function withText(given: Uint8Array, { text }: Field): Uint8Array | undefined {
  // The counters belong to the write, not to a value that is merged from it.
  const envelope = withoutCounters(given);
  const head = envelope.subarray(0, valueBodyStart(envelope, 0, envelope.length));
  const body = new TextEncoder().encode(hasByteOrderMark(envelope) ? `\ufeff${text}` : text);
  if (body.length > documentSizeBytesMax) return undefined;
  return new Uint8Array(Buffer.concat([head, body]));
}
