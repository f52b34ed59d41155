/**
 * Conditional writes to a key, and the TTLs that they preserve.
 *
 * @module
 */
import { readJson, serverNow } from "./ask.js";
import { bytesOf } from "./key_names.js";

export const denoType = "application/x-deno-v8";

/** Returns a version's remaining TTL, or undefined if it has none. */
export const remainingMs = ({ expiresAt }, now = serverNow()) =>
  expiresAt ? Math.max(1, Date.parse(expiresAt) - now) : undefined;

/**
 * Returns the TTL for restoring a version: that of the current value if it expires, or else the version's own.
 * An elapsed TTL starts over, unless the key has since become permanent.
 */
export function restoredTtlMs(version, current, now = serverNow()) {
  if (current?.expiresAt) return remainingMs(current, now);
  if (!version.expiresAt) return undefined;
  if (Date.parse(version.expiresAt) > now) return remainingMs(version, now);
  return current?.op === "set" ? undefined : remainingMs(version, Date.parse(version.time));
}

/** Returns the fields of a revert for `restoredTtlMs`. Where possible they are the same in a repeated request. */
export function restoredLifetime(version, current, now = serverNow()) {
  const keepsExpiry = Date.parse(version.expiresAt) > now &&
    (!current?.expiresAt || current.expiresAt === version.expiresAt);
  if (keepsExpiry) return { keepTtl: true };
  return { ttl: ttlText(restoredTtlMs(version, current, now)), keepTtl: false };
}

export function ttlText(ms) {
  return ms === undefined ? undefined : `${ms}ms`;
}

/** Stores text. Unlike `PUT`, a transaction accepts every key and never changes the content type. */
export function writeText(
  send,
  name,
  { text, contentType, ttl = undefined, keepTtl = undefined, onlyIf },
) {
  const keyBase64 = btoa(bytesOf(name));
  // The node converts JSON to the encoding of Deno KV.
  const content = contentType === denoType
    ? { value: readJson(text) }
    : { valueBase64: btoa(bytesOf(text.toWellFormed())) };
  const json = {
    checks: [{ keyBase64, versionstamp: onlyIf }],
    mutations: [{ op: "set", keyBase64, ...content, contentType, ttl, keepTtl }],
  };
  return send("/v1/txn", { json });
}

export const isConcurrent = ({ code }) => code === "precondition_failed" || code === "check_failed";

/** Returns the message for a failed write. */
export const failureText = (problem) =>
  isConcurrent(problem)
    ? "The key was modified concurrently; review its new value"
    : problem.code === "version_vacuumed"
    ? "That version is no longer retained; only a backup can restore it"
    : problem.message;
