/**
 * The path `.`, which names the whole value: any JSON, text in UTF-8, or a value of Deno KV. As for any field, an
 * array stands for its elements, null is absent, and an object compares with nothing.
 *
 * It is the empty `ValuePath`. Index entries depend on these rules: never change them.
 *
 * @module
 */
import { ignoring, parseUserJson } from "../../../storage/env/definitions.ts";
import { contentTypeU64 } from "../model/kv_number.ts";
import {
  type Document,
  documentForm,
  documentOf,
  jsonOf,
  utf8Text,
  withoutMark,
} from "./fields.ts";

const noFields = {};
const u64SizeBytes = 8;

/** Returns any stored value as queries and indexes read it. The bytes must not change while the result is in use. */
export function queriedValueOf(bytes: Uint8Array, contentType: string): Document {
  return documentOf(bytes, documentForm(contentType)) ?? plainValueOf(bytes, contentType);
}

/** As `queriedValueOf`, for a value that is known not to be an object. It is parsed only if `.` is read. */
export function plainValueOf(bytes: Uint8Array, contentType: string): Document {
  let whole: Document | undefined;
  return { json: "{}", object: noFields, whole: () => whole ??= wrapped(bytes, contentType) };
}

function wrapped(bytes: Uint8Array, contentType: string): Document | undefined {
  const json = jsonTextOf(bytes, contentType);
  if (json === undefined) return undefined;
  return ignoring(SyntaxError, () => ({ json: `[${json}]`, object: [parseUserJson(json)] }));
}

function jsonTextOf(bytes: Uint8Array, contentType: string): string | undefined {
  if (contentType === contentTypeU64 && bytes.length === u64SizeBytes) {
    return String(new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(0, true));
  }
  const form = documentForm(contentType);
  const text = form === "text" ? utf8Text(bytes) : jsonOf(bytes, form);
  if (text === undefined) return undefined;
  return form === "text" ? JSON.stringify(text) : withoutMark(text);
}
