/**
 * Applies a change of a counter or a document to another value, so that an undo can keep the writes that merged with
 * the ones it reverts. The arithmetic and the fields are those of the merge rules.
 *
 * @module
 */
import { ByteWriter } from "../../../storage/env/mod.ts";
import { exactNumberOf } from "../model/numbers.ts";
import { contentTypeJson, decodeValue, encodeValue, type StoredValue } from "../model/value.ts";
import { accumulate, countEnvelope, countOf } from "./count.ts";
import { type Field, parentOf, readDocument } from "./document.ts";

/** The bytes of a value and their type. */
export type Content = Pick<StoredValue, "bytes" | "contentType">;

const noStamp = { identity: 0, version: 0, rank: 0 };

/** Adds the `increment` of an origin to a value or to nothing. Returns undefined unless it is a count of that type. */
export function withIncrement(value: Content | undefined, increment: string): Content | undefined {
  const isU64 = /^\d+n$/.test(increment);
  if (!isU64 && !Number.isFinite(Number(increment || NaN))) return undefined;
  const gain = isU64 ? BigInt(increment.slice(0, -1)) : exactNumberOf(increment);
  const start = value === undefined ? (isU64 ? 0n : 0) : countOf(envelopeOf(value));
  if (start === undefined || (typeof start === "bigint") !== isU64) return undefined;
  const contentType = value?.contentType ?? contentTypeJson;
  return decodeValue(countEnvelope(accumulate(start, gain, true), { contentType }), 0);
}

/**
 * Gives a document the fields that differ between two others. Returns undefined unless all three are documents.
 *
 * @param edit.mayOverlap Allows changes of fields in which `value` differs from `from` too.
 */
export function withEdit(
  value: Content,
  edit: { readonly from: Content; readonly to: Content; readonly mayOverlap: boolean },
): Content | undefined {
  const [own, from, to] = [value, edit.from, edit.to].map(documentOf);
  if (own === undefined || own.kind !== from?.kind || own.kind !== to?.kind) return undefined;
  let overlaps = false;
  const edited = (own?: Field, from?: Field, to?: Field): Field | undefined => {
    if (from?.text === to?.text) return own;
    if (own?.text === from?.text || own?.text === to?.text) return to;
    const isAlike = (one?: Field): boolean => one === undefined || one.kind === to?.kind;
    if (to === undefined || to.kind === "leaf" || !isAlike(own) || !isAlike(from)) {
      overlaps = true;
      return to;
    }
    const children = new Map<string, Field>();
    for (const name of new Set([...own?.children.keys() ?? [], ...to.children.keys()])) {
      const child = edited(...[own, from, to].map((one) => one?.children.get(name)));
      if (child !== undefined) children.set(name, child);
    }
    return parentOf({ ...to, children });
  };
  const result = edited(own, from, to);
  return overlaps && !edit.mayOverlap ? undefined : changed(value, own, result);
}

/**
 * Gives a document some fields, except those in which it equals the value that they lost to. Returns undefined unless
 * `value` and `fields` are documents.
 */
export function withLostFields(
  value: Content,
  lost: { readonly fields: Content; readonly winner: Content | undefined },
): Content | undefined {
  const [own, fields] = [value, lost.fields].map(documentOf);
  if (own === undefined || own.kind !== fields?.kind) return undefined;
  const taken = (
    own: Field | undefined,
    field: Field,
    winner: Field | undefined,
  ): Field | undefined => {
    if (own?.text === winner?.text) return own;
    if (field.children.size === 0 || own?.kind !== field.kind) return field;
    const children = new Map(own.children);
    for (const [name, child] of field.children) {
      const next = taken(children.get(name), child, winner?.children.get(name));
      if (next !== undefined) children.set(name, next);
    }
    return parentOf({ ...own, children });
  };
  return changed(value, own, taken(own, fields, lost.winner && documentOf(lost.winner)));
}

function changed(value: Content, before: Field, after: Field | undefined): Content | undefined {
  if (after?.text === before.text) return value;
  return after && { bytes: new TextEncoder().encode(after.text), contentType: value.contentType };
}

function documentOf(value: Content): Field | undefined {
  return readDocument(envelopeOf(value), () => noStamp, true);
}

function envelopeOf({ bytes, contentType }: Content): Uint8Array {
  const out = new ByteWriter(bytes.length + 64);
  encodeValue(out, { bytes, contentType });
  return out.view();
}
