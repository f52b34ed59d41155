/**
 * Evaluates mutations and checks as the server does, for a transaction's own writes and for `memory()`.
 *
 * @module
 */
import { filterOf, isNumber, isObject, namesOf, testsIn } from "./documents.ts";
import { refusal } from "../core/errors.ts";
import { decimalSum, JsonCodec } from "../core/numbers.ts";
import type { Body, Content, KeyMutation } from "../types/operation_types.ts";
import { find, merged, mergeFaultOf, patcherOf, replaced } from "./patches.ts";
import { parseDuration } from "../core/time.ts";
import { valueOf } from "../core/wire.ts";

type Arithmetic = KeyMutation<"add" | "min" | "max">;

/** Keeps integers beyond 2^53. */
export const exactJson: JsonCodec = new JsonCodec({ bigint: true });

const ofValuePattern = /^(?:value|"value")$/;
const jsonType = /^application\/json\s*(;|$)/i;
const denoType = /^application\/x-deno-(v8|u64)$/;
const documentType = /^[^;]*[/+]json\s*(;|$)/i;

export function afterSet(before: Content | undefined, mutation: KeyMutation<"set">): Content {
  const { ttl, keepTtl, lease } = mutation;
  if (ttl !== undefined && keepTtl) {
    throw refusal(400, "invalid_request", "Cannot combine ttl with keepTtl");
  }
  const lifetime = lifetimeAfter(keepTtl ? before : undefined, ttl);
  return { ...givenBody(mutation), ...lifetime, ...lease && { lease } };
}

export function afterAppend(before: Content | undefined, mutation: KeyMutation<"append">): Content {
  const lifetime = lifetimeAfter(before, mutation.ttl);
  const given = givenBody(mutation);
  if (before === undefined) return { ...given, ...lifetime };
  const [head, tail] = [bytesOf(before), bytesOf(given)];
  const bytes = new Uint8Array(head.length + tail.length);
  bytes.set(head);
  bytes.set(tail, head.length);
  return { ...bodyOf(bytes, before.contentType ?? ""), ...lifetime };
}

export function afterTouch(
  before: Content | undefined,
  { ttl }: KeyMutation<"touch">,
): Content | undefined {
  const expiresAt = endOf(ttl);
  return before && { ...before, expiresAt };
}

export function afterArithmetic(before: Content | undefined, mutation: Arithmetic): Content {
  const { op, key, field, ttl, window } = mutation;
  if (ttl !== undefined && window !== undefined) {
    throw refusal(400, "invalid_request", "Cannot combine ttl with window");
  }
  const lifetime = lifetimeAfter(before, ttl ?? (before?.expiresAt ? undefined : window));
  const document = storedJsonOf(before);
  if (before && document === undefined) {
    if (field !== undefined && field !== ".") throw notJson(mutation);
    const detail = `Cannot ${op} ${key}: the value is not a JSON number`;
    throw refusal(400, "invalid_request", detail, { key });
  }
  return { ...editedBody(before, calculated(document, mutation)), ...lifetime };
}

export function afterMerge(before: Content | undefined, mutation: KeyMutation<"merge">): Content {
  const { key, value, upsert } = mutation;
  if (!isObject(value)) {
    const detail =
      `Cannot read the patch of ${key}: a merge patch must be a JSON object; to replace the value, set it`;
    throw refusal(400, "invalid_request", detail, { key, reason: "malformed" });
  }
  const document = upsert && !before ? {} : targetOf(before, mutation);
  if (!isObject(document)) throw notJson(mutation);
  const fault = mergeFaultOf(document, value);
  if (fault !== undefined) {
    throw refusal(409, "patch_failed", `Cannot update ${key}: ${fault.detail}`, {
      key,
      reason: fault.reason,
    });
  }
  return { ...editedBody(before, merged(document, value)), ...lifetimeAfter(before, mutation.ttl) };
}

export function afterPatch(before: Content | undefined, mutation: KeyMutation<"patch">): Content {
  const patch = patcherOf(mutation.value);
  return {
    ...editedBody(before, patch(targetOf(before, mutation))),
    ...lifetimeAfter(before, mutation.ttl),
  };
}

/** Refuses the value that appends have left at the end of a transaction, if it does not fit its type. */
export function checkAppended(key: string, after: Body): void {
  if (denoType.test(after.contentType ?? "")) {
    const detail = `Cannot write ${key}: append adds bytes, which would corrupt a value of Deno KV`;
    throw refusal(409, "refused", detail, { key, reason: "append_to_deno_value" });
  }
  if (!documentType.test(after.contentType ?? "") || documentOf(after) !== undefined) return;
  const detail = `Cannot write ${key}: append adds bytes, and the value would not be valid JSON; ` +
    "to extend an array, use patch()";
  throw refusal(409, "refused", detail, { key, reason: "append_breaks_json" });
}

/** Returns the path of the field that a mutation computes; undefined if it has none. */
export function fieldPathOf(mutation: KeyMutation): readonly string[] | undefined {
  return "field" in mutation && mutation.field !== undefined
    ? namesOf(String(mutation.field))
    : undefined;
}

/** Returns the number that `add`, `min` or `max` has left. */
export function numberAfter(after: Content | undefined, mutation: KeyMutation): unknown {
  return find(after && documentOf(after), fieldPathOf(mutation) ?? []);
}

/** Returns a value as queries and patches read it. The API shows a `+json` type as bytes. */
export function documentOf(body: Body): unknown {
  if (body.valueBase64 === undefined || !documentType.test(body.contentType ?? "")) {
    return body.value;
  }
  return bodyOf(bytesOf(body), "application/json").value;
}

/** As `documentOf`, but also reads a counter of Deno KV, as the path `.` does. */
export function queriedValueOf(body: Body): unknown {
  const bytes = body.contentType === "application/x-deno-u64" ? bytesOf(body) : undefined;
  return bytes?.length === 8
    ? new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(0, true)
    : documentOf(body);
}

/** Returns whether a key's content passes a check with `where`. @throws {AnkyloError} `invalid`. */
export function meetsCheck(
  content: Content | undefined,
  { key, where, orAbsent }: Readonly<Record<string, unknown>>,
): boolean {
  const conditions = where as readonly string[];
  const matches = filterOf(conditions);
  if (content === undefined) return orAbsent === true;
  const value = queriedValueOf(content);
  const fields = testsIn(conditions).map(({ field }) => field);
  if (value === undefined && fields.includes(".")) return false;
  const named = fields.filter((field) => field !== "." && field[0] !== "/");
  const isCounter = isNumber(documentOf(content)) && named.every((one) => ofValuePattern.test(one));
  return (named.length === 0 || isCounter || isObject(value)) &&
    matches({ key: String(key), value, isCounter });
}

/** Refuses a value that has a JSON content type but is not JSON. @throws {AnkyloError} `invalid`. */
export function checkDeclaredJson(content: Content | undefined): void {
  if (!content || !documentType.test(content.contentType ?? "")) return;
  if (documentOf(content) !== undefined) return;
  throw refusal(
    400,
    "invalid_json",
    "Cannot store a value that is declared as JSON but is not valid",
  );
}

function lifetimeAfter(kept: Content | undefined, ttl?: string): Omit<Content, keyof Body> {
  const expiresAt = ttl === undefined ? kept?.expiresAt ?? null : endOf(ttl);
  return { expiresAt, ...kept?.lease && { lease: kept.lease } };
}

function storedJsonOf(content: Content | undefined): unknown {
  const isJson = content && documentType.test(content.contentType ?? "application/json");
  return isJson ? documentOf(content) : undefined;
}

/** Returns the JSON value that a patch applies to. */
function targetOf(before: Content | undefined, mutation: KeyMutation): unknown {
  const { key } = mutation;
  if (before === undefined) {
    const detail = `Cannot update ${key}: it does not exist`;
    throw refusal(404, "key_not_found", detail, { key, reason: "absent" });
  }
  const document = storedJsonOf(before);
  if (document === undefined) throw notJson(mutation);
  return document;
}

function notJson({ op, key }: KeyMutation): Error {
  const detail = `Cannot ${op} ${key}: the value is not a JSON document`;
  return refusal(409, "patch_failed", detail, { key, reason: "not_json" });
}

function editedBody(before: Content | undefined, value: unknown): Body {
  return givenBody({ value, contentType: before?.contentType ?? "application/json" });
}

/** Missing objects above the field are created. */
function calculated(given: unknown, { op, field, value }: Arithmetic): unknown {
  const path = field === undefined ? [] : namesOf(String(field));
  const invalid = () =>
    refusal(400, "invalid_request", `Cannot ${op}: ${field ?? "the value"} is not a JSON number`);
  let document = given === undefined && path.length > 0 ? {} : given;
  path.forEach((_, at) => {
    if (find(document, path.slice(0, at + 1)) !== undefined) return;
    const parent = find(document, path.slice(0, at));
    if (Array.isArray(parent)) {
      const detail = `Cannot ${op} ${field}: the field is not inside an object; ` +
        "in an array, name an existing element by its position, as in sizes.0.stock";
      throw refusal(400, "invalid_request", detail);
    }
    if (!isObject(parent)) throw invalid();
    if (at + 1 < path.length) document = replaced(document, path.slice(0, at + 1), {});
  });
  const number = find(document, path);
  if (!isNumber(value)) throw invalid();
  if (number === undefined) return replaced(document, path, value);
  if (!isNumber(number)) throw invalid();
  if (op === "add") return replaced(document, path, decimalSum(number, value));
  return (number < value) === (op === "min") ? document : replaced(document, path, value);
}

function givenBody({ value, valueBase64, contentType }: Body): Body {
  if (typeof valueBase64 === "string") {
    return bodyOf(bytesOf({ valueBase64 }), String(contentType ?? "application/octet-stream"));
  }
  const type = String(
    contentType ?? (typeof value === "string" ? "text/plain" : "application/json"),
  );
  const body = { value, contentType: type };
  return documentType.test(type) && !jsonType.test(type) ? bodyOf(bytesOf(body), type) : body;
}

function bytesOf(body: Body): Uint8Array {
  if (body.valueBase64 !== undefined) return valueOf(body) as Uint8Array;
  const isJson = documentType.test(body.contentType ?? "");
  return new TextEncoder().encode(isJson ? exactJson.stringify(body.value) : String(body.value));
}

function bodyOf(bytes: Uint8Array, contentType: string): Body {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes);
    if (/^text\//i.test(contentType)) return { value: text, contentType };
    if (jsonType.test(contentType)) {
      // The codec finds large integers only inside an array or object.
      JSON.parse(text);
      return { value: exactJson.parse<unknown[]>(`[${text}]`)[0], contentType };
    }
  } catch {
    // Bytes that are invalid for their type are shown as bytes.
  }
  return { valueBase64: bytes.toBase64(), contentType };
}

function endOf(life: string): string {
  const lifeMs = parseDuration(life);
  if (lifeMs >= 1) return new Date(Date.now() + lifeMs).toISOString();
  throw refusal(400, "invalid_request", `Cannot read ttl: it must be a duration: ${life}`);
}
