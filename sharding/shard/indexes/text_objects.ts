/**
 * Text objects: JSON objects that are stored as text, as bytes or inside a string. They have no fields, so an index
 * neither finds nor constrains them.
 *
 * Replicas refuse writes by these rules: never change them.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type Catalog, coversKey, type DeclaredIndex } from "../../../storage/mod.ts";
import { documentForm, isWholeValue, jsonOf } from "../documents/fields.ts";
import { textStart } from "../documents/json_grammar.ts";
import { treeKeyOf } from "../model/key_codec.ts";
import type { StoreValue } from "../model/replica_store.ts";
import { type NewValue, valueBodyStart, valueContentType } from "../model/value.ts";
import { Mark, scanJson, spaceEnd, type Span, stringOf } from "../patches/json_scan.ts";
import { fieldsOf } from "./entries.ts";

/** A shard before a write. */
interface State {
  readonly catalog: Catalog;
  get(key: string): StoreValue | undefined;
}

/** The record of a job is JSON that indexes must not see (`server/queues/formats/job_keys.ts`). */
const jobRecordType = "application/x-ankylo-job";
const jobRecordMark = "/0~{";
const jobRecordFields: readonly string[] = ["id", "reason", "refusalCount", "take"];
const jobRecordSizeBytesMax = 65_536;
/** The bytes that follow V8's header in a string: padding, or the tag of one of its three encodings. */
const v8StringStarts: readonly number[] = [0x00, 0x22, 0x53, 0x63];
const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Returns whether a write gives a key a new text object under an index on a named field. */
export function escapesIndexes(key: string, envelope: Uint8Array, state: State): boolean {
  if (!hasFieldIndex(key, state.catalog) || !isTextObject(key, envelope)) return false;
  // A value from before the index may still get a new TTL or lease.
  const stored = state.get(key)?.bytes;
  return stored === undefined || typeOf(stored) !== typeOf(envelope) ||
    Buffer.compare(bodyOf(stored), bodyOf(envelope)) !== 0;
}

/** Returns whether a key is under an index on a named field that has not failed. */
export function hasFieldIndex(key: string, { indexes }: Catalog): boolean {
  const treeKey = treeKeyOf(key);
  return indexes.some((index) =>
    index.clash === undefined && coversKey(index, treeKey) && hasNamedField(index)
  );
}

/** Returns whether an index reads inside values. One on key segments or on `.` alone reads text too. */
export function hasNamedField(index: DeclaredIndex): boolean {
  return fieldsOf(index).some((field) => typeof field !== "number" && !isWholeValue(field));
}

/** Returns whether a stored value is a text object. */
export function isTextObject(key: string, envelope: Uint8Array): boolean {
  return holdsTextObject(key, { contentType: typeOf(envelope), bytes: bodyOf(envelope) });
}

/** As {@linkcode isTextObject}, for a value without its envelope. */
export function holdsTextObject(key: string, { contentType, bytes: body }: NewValue): boolean {
  switch (documentForm(contentType)) {
    case "text":
    case "bytes":
      return jsonStartingWith(Mark.objectStart, body) !== undefined &&
        !(contentType === jobRecordType && key.includes(jobRecordMark) && isJobRecord(body));
    case "json":
    case "+json":
      return isObjectInString(body);
    case "v8":
      return v8StringStarts.includes(body[2]) &&
        isObjectInString(encoder.encode(jsonOf(body, "v8")));
  }
}

function isJobRecord(json: Uint8Array): boolean {
  return json.length <= jobRecordSizeBytesMax &&
    Object.keys(JSON.parse(decoder.decode(json))).every((name) => jobRecordFields.includes(name));
}

function isObjectInString(json: Uint8Array): boolean {
  const string = jsonStartingWith(Mark.quote, json);
  return string !== undefined &&
    jsonStartingWith(Mark.objectStart, encoder.encode(stringOf(string))) !== undefined;
}

/** Returns the value in some bytes, if they are valid JSON of the type that a first byte stands for. */
function jsonStartingWith(first: number, bytes: Uint8Array): Span | undefined {
  if (bytes[spaceEnd(bytes, textStart(bytes))] !== first) return undefined;
  const found = scanJson(bytes, Infinity);
  return typeof found === "string" ? undefined : found;
}

function typeOf(envelope: Uint8Array): string {
  return valueContentType(envelope, 0, envelope.length);
}

function bodyOf(envelope: Uint8Array): Uint8Array {
  return envelope.subarray(valueBodyStart(envelope, 0, envelope.length));
}
