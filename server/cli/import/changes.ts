/**
 * Converts the records of any source to batch operations.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { formatTuple } from "../../formats/tuples.js";
import { bytesOfText, documentForm, isInvalidJson, utf8Text } from "../../node/values.ts";
import { isCompanion, renamedCompanion } from "../../queues/formats/job_copy.ts";
import { keySizeBytesMax, ttlMsMax } from "../../formats/limits.ts";
import { durationText, parseDurationMs } from "../../formats/times.ts";
import { type ExportedEntry, type ImportOperation, remainingTtl, verbatim } from "./import_line.ts";
import type { ImportEntry, ImportLease, ImportRecord, ImportRejection } from "./source.ts";
import type { ContentTypeOf } from "./value_types.ts";

export type InputRecord = (ImportRecord | ExportedEntry & { readonly line: number }) & {
  /** Set on a line of a log of writes, in which keys repeat. */
  readonly isLogged?: true;
};

type KeyFields = Pick<ImportOperation, "key" | "keyBase64">;

/** A write to one key. */
export interface Change {
  /** The bytes of the key, one per character, however the source spelled it. */
  readonly id: string;
  readonly line: number | undefined;
  /** Whether the record has expired, so that its operation must not be applied. */
  readonly isExpired?: boolean;
  /** Set on a deletion that must spare a held lock, whatever its prefix. */
  readonly mayBeLock?: boolean;
  readonly expiresAtMs?: number;
  readonly lease?: ImportLease;
  /** Whether the value is base64 as a file spelled it, which may be invalid. */
  readonly hasGivenBase64?: boolean;
  /** The bytes of the value, if the source has made it as a JSON document. */
  readonly document?: Uint8Array;
  readonly operation: ImportOperation | KeyFields & { readonly op: "delete" };
}

export interface ChangeContext {
  readonly keyPrefix: string;
  readonly nowMs: number;
  /** Whether a TTL above the limit is shortened instead of rejected. */
  readonly shortensTtls?: boolean;
  readonly contentTypeOf: ContentTypeOf;
  note(text: string): void;
  omit?(kind: string, text: string): void;
}

/** Returns the change for a record. */
export function changeOf(record: InputRecord, context: ChangeContext): Change | ImportRejection {
  const { keyPrefix, nowMs } = context;
  if ("reason" in record) return record;
  const { line } = record;
  const isDocument = "value" in record && record.contentType === "application/json";
  const document = isDocument ? bytesOf(record.value) : undefined;
  let operation: Change["operation"] = "operation" in record
    ? record.operation
    : "isDeleted" in record
    ? { op: "delete", ...keyFields(record.key) }
    : setOperation(record, document ?? bytesOf(record.value), context);
  let expiresAtMs = "isDeleted" in record ? undefined : record.expiresAtMs;
  const isExpired = "operation" in record ? record.isExpired : (expiresAtMs ?? Infinity) <= nowMs;
  let id: string;
  try {
    id = operation.key === undefined
      ? atob((operation.keyBase64 ?? "").replaceAll("-", "+").replaceAll("_", "/"))
      : bytesOfText(operation.key);
  } catch {
    return { line, reason: "invalid_request: keyBase64 is not valid base64" };
  }
  if (operation.key?.isWellFormed() === false) {
    return { line, reason: "invalid_request: the key contains an unpaired surrogate" };
  }
  if (keyPrefix !== "") {
    id = bytesOfText(keyPrefix) + id;
    if (operation.op === "set" && isCompanion(id, operation.contentType)) id = renamedCompanion(id);
    operation = { ...operation, key: undefined, keyBase64: btoa(id) };
  }
  if (id.length > keySizeBytesMax) {
    const reason = `key_too_large: the key has ${id.length} bytes; the limit is ${keySizeBytesMax}`;
    return { line, key: keyLabel(id), reason };
  }
  if (id === "") {
    return {
      line,
      key: '""',
      reason: "invalid_request: the key is empty; --key-prefix gives it a name",
    };
  }
  if (operation.op === "set" && operation.ttl !== undefined) {
    const leftMs = expiresAtMs === undefined
      ? parseDurationMs(operation.ttl) ?? 0
      : expiresAtMs - nowMs;
    if (leftMs > ttlMsMax) {
      if (context.shortensTtls !== true) {
        const reason = `invalid_request: the TTL exceeds the limit of ${durationText(ttlMsMax)}; ` +
          "to shorten it, use --ignore ttls";
        context.omit?.("ttls", "records that need --ignore ttls");
        return { line, key: keyLabel(id), reason };
      }
      context.note(`keys whose TTL was shortened to the limit of ${durationText(ttlMsMax)}`);
      [operation, expiresAtMs] = [{ ...operation, ttl: durationText(ttlMsMax) }, undefined];
    }
  }
  const hasGivenBase64 = "operation" in record && record.hasGivenBase64;
  if (hasGivenBase64 && operation.op === "set" && hasInvalidJson(operation)) {
    context.note("values declared as JSON that are not valid JSON, which queries cannot read");
    // An export has such values as bytes, and its import restores them.
    operation = { ...operation, [verbatim]: true };
  }
  const lease = "lease" in record ? record.lease : undefined;
  const guard = "mayBeLock" in record && { mayBeLock: record.mayBeLock };
  return { id, line, operation, isExpired, expiresAtMs, lease, hasGivenBase64, document, ...guard };
}

/** Returns a change whose key expires by itself, in the time that its lease has left in the source. */
export function withTtlForLease(change: Change): Change {
  const { lease, operation } = change;
  if (lease === undefined || operation.op !== "set") return change;
  const nowMs = Date.now();
  const leftMs = Math.min(ttlMsMax, Math.max(1, lease.expiresAtMs - nowMs));
  return {
    ...change,
    lease: undefined,
    expiresAtMs: leftMs < ttlMsMax ? nowMs + leftMs : undefined,
    operation: { ...operation, lease: undefined, ttl: remainingTtl(leftMs) },
  };
}

/** Returns the `id` of a change, or the bytes of a key, for display. */
export function keyLabel(id: string | Uint8Array): string {
  const bytes = typeof id === "string" ? Buffer.from(id, "latin1") : id;
  return formatTuple(bytes) ?? utf8Text(bytes) ?? `base64:${bytes.toBase64()}`;
}

function hasInvalidJson({ valueBase64 = "", contentType = "" }: ImportOperation): boolean {
  const form = documentForm(contentType);
  return form.endsWith("json") && isInvalidJson(Buffer.from(valueBase64, "base64"), form);
}

function setOperation(
  entry: ImportEntry,
  bytes: Uint8Array,
  { nowMs, contentTypeOf }: ChangeContext,
): ImportOperation {
  const { key, value, expiresAtMs } = entry;
  return {
    op: "set",
    key: typeof key === "string" ? key : undefined,
    keyBase64: typeof key === "string" ? undefined : key.toBase64(),
    valueBase64: bytes.toBase64(),
    contentType: entry.contentType ?? contentTypeOf(value),
    ttl: expiresAtMs === undefined ? entry.ttl : remainingTtl(Math.max(1, expiresAtMs - nowMs)),
    lease: entry.lease?.id,
  };
}

function bytesOf(value: string | Uint8Array): Uint8Array {
  return typeof value === "string" ? Buffer.from(value) : value;
}

function keyFields(key: string | Uint8Array): KeyFields {
  return typeof key === "string" ? { key } : { keyBase64: key.toBase64() };
}
