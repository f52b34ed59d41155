/**
 * Applies a mutation as the server does, for a transaction's own writes and for `memory()`.
 *
 * @module
 */
import { filterOf, isNumber, isObject, namesOf } from "./documents.ts";
import { refusal } from "./errors.ts";
import { decimalSum, JsonCodec } from "./numbers.ts";
import { find, merged, patcherOf, replaced } from "./patches.ts";
import { parseDuration } from "./time.ts";
import { base64Of, valueOf } from "./wire.ts";

/** A value as the HTTP API shows it. */
export interface Content {
  readonly value?: unknown;
  readonly valueBase64?: string;
  readonly contentType?: string;
  readonly expiresAt: string | null;
  readonly lease?: string;
}

/** A mutation as the HTTP API receives it. */
export type Mutation = Readonly<Record<string, unknown>>;

type Body = Omit<Content, "expiresAt" | "lease">;

/** Keeps integers beyond 2^53. */
export const exactJson: JsonCodec = new JsonCodec(true);

const ofKeyPattern = /^!?\//;
const ofValuePattern = /^!?(?:value|"value")(?:$|[=<>:!^])/;
const jsonType = /^application\/json\s*(;|$)/i;
const documentType = /^[^;]*[/+]json\s*(;|$)/i;

/** Returns a key's content after a mutation; undefined without a value. @throws {AnkyloError} */
export function mutated(before: Content | undefined, mutation: Mutation): Content | undefined {
  const { op, ttl, window, keepTtl } = mutation;
  if (op === "delete") return undefined;
  if (ttl !== undefined && (keepTtl || window !== undefined)) {
    throw refusal(400, "invalid_request", "Cannot combine ttl with keepTtl or window");
  }
  const life = ttl ?? (before === undefined ? window : undefined);
  const kept = op === "set" && !keepTtl ? undefined : before;
  const expiresAt = life === undefined ? kept?.expiresAt ?? null : endOf(String(life));
  const lease = mutation.lease as string | undefined ?? kept?.lease;
  if (op === "touch") return before && { ...before, expiresAt };
  return { ...bodyAfter(before, mutation), expiresAt, ...lease && { lease } };
}

/** Returns the number that `add`, `min` or `max` has left. */
export function numberAfter(after: Content | undefined, { field }: Mutation): unknown {
  return find(after && documentOf(after), field === undefined ? [] : namesOf(String(field)));
}

/** Returns a value as queries and patches read it. The API shows a `+json` type as bytes. */
export function documentOf(body: Body): unknown {
  if (body.valueBase64 === undefined || !documentType.test(body.contentType ?? "")) {
    return body.value;
  }
  return bodyOf(bytesOf(body), "application/json").value;
}

/** Returns whether a key's content passes a check with `where`. @throws {AnkyloError} `invalid`. */
export function meetsCheck(
  content: Content | undefined,
  { key, where, orAbsent }: Readonly<Record<string, unknown>>,
): boolean {
  const conditions = where as readonly string[];
  const matches = filterOf(conditions);
  if (content === undefined) return orAbsent === true;
  const stored = documentOf(content);
  const ofFields = conditions.filter((one) => !ofKeyPattern.test(one));
  const isCounter = isNumber(stored) && ofFields.every((one) => ofValuePattern.test(one));
  const value = isCounter ? { value: stored } : stored;
  return (ofFields.length === 0 || isObject(value)) && matches({ key: String(key), value });
}

function bodyAfter(before: Content | undefined, mutation: Mutation): Body {
  const { op, key, value } = mutation;
  if (op === "set" || op === "append") {
    const given = givenBody(mutation);
    if (op === "set" || before === undefined) return given;
    const [head, tail] = [bytesOf(before), bytesOf(given)];
    const bytes = new Uint8Array(head.length + tail.length);
    bytes.set(head);
    bytes.set(tail, head.length);
    return bodyOf(bytes, before.contentType ?? "");
  }
  const contentType = before?.contentType ?? "application/json";
  const isPatch = op === "merge" || op === "patch";
  const change = op === "patch"
    ? patcherOf(value)
    : (document: unknown) => isPatch ? merged(document, value) : calculated(document, mutation);
  if (mutation.upsert && !isObject(value)) {
    const detail = `Cannot read the patch of ${key}: with upsert, it must be a JSON object`;
    throw refusal(400, "invalid_request", detail, { key, reason: "malformed" });
  }
  if (isPatch && before === undefined && !mutation.upsert) {
    throw refusal(404, "key_not_found", `Cannot update ${key}: it does not exist`, {
      key,
      reason: "absent",
    });
  }
  const document = before && documentType.test(contentType) ? documentOf(before) : undefined;
  if (before !== undefined && (mutation.upsert ? !isObject(document) : document === undefined)) {
    const detail = `Cannot ${op} ${key}: the value is not a JSON`;
    throw isPatch || mutation.field !== undefined
      ? refusal(409, "patch_failed", `${detail} document`, { key, reason: "not_json" })
      : refusal(400, "invalid_request", `${detail} number`, { key });
  }
  return givenBody({ value: change(document), contentType });
}

/** Missing objects above the field are created. */
function calculated(given: unknown, { op, field, value }: Mutation): unknown {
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

function givenBody({ value, valueBase64, contentType }: Mutation): Body {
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
  return { valueBase64: base64Of(bytes), contentType };
}

function endOf(life: string): string {
  const lifeMs = parseDuration(life);
  if (lifeMs >= 1) return new Date(Date.now() + lifeMs).toISOString();
  throw refusal(400, "invalid_request", `Cannot read ttl: it must be a duration: ${life}`);
}
