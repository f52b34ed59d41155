/**
 * The one door to the API.
 *
 * @module
 */
import { decodeUtf8, encodeName } from "./key_names.js";
import { warnings } from "./warnings.js";

/** Extra time for the node to report why a request timed out. */
const graceMs = 1_000;
const tokenName = "ankylo-token";
/** TypeScript does not declare these yet. */
const { rawJSON, isRawJSON } = /** @type {any} */ (JSON);

/** An answer that is a problem, or none at all: `code` is then `no_answer` and `status` 0. */
export class AskError extends Error {
  constructor({ status = 0, code, detail, ...details }) {
    super(detail);
    this.details = details;
    this.status = status;
    this.code = code;
  }
}

/** The reads that take a consistency level. */
const dataPath = /^\/v1\/(kv|history|conflicts|queues?|leases(?!\/))\b/;

let clockOffsetMs = 0;
let isStandby = false;

/** Returns the node's time, so that a wrong browser clock does not change TTLs. */
export const serverNow = () => Date.now() + clockOffsetMs;

/** `Date` has whole seconds and may be cached for another, so a clock within that range is trusted. */
function compareClocks(response, sentMs) {
  const dateMs = Date.parse(response.headers.get("date")), now = Date.now();
  clockOffsetMs = dateMs > now || dateMs + 2_000 < sentMs ? dateMs + 500 - now : 0;
}

/** `fetch` throws for other characters in a header, which would look like an unreachable node. */
const asToken = (text) => /^[!-~]{1,512}$/.test(text ?? "") ? text : null;

/** The access token. It lives as long as the tab. */
export const token = {
  read: () => asToken(sessionStorage.getItem(tokenName)),
  /** Drops the invisible characters that chat programs add. Returns false if the rest cannot be a token. */
  write(text) {
    const cleaned = asToken(text.replaceAll(/\p{Default_Ignorable_Code_Point}/gu, "").trim());
    if (cleaned !== null) sessionStorage.setItem(tokenName, cleaned);
    return cleaned !== null;
  },
  forget: () => sessionStorage.removeItem(tokenName),
};

/**
 * Asks the node. Returns the JSON of the answer, or throws a `AskError`. A list has `isCut` if the
 * token may read only a part of it. The warnings of every response, even of an error, go to `warnings`.
 *
 * `onlyIf` is the versionstamp that the key must still have; null if it must have no value. With `isRaw`, the
 * result is the `{ text, etag }` of a stored value.
 *
 * @param {string} path
 * @param {{ method?: string, body?: string, onlyIf?: string, isRaw?: boolean, timeoutMs?: number,
 *   idempotencyKey?: string }} [options]
 */
export async function ask(
  path,
  { method = "GET", body, onlyIf, isRaw, timeoutMs = 4_000, idempotencyKey } = {},
) {
  const headers = { accept: "application/json", "ankylo-timeout": `${timeoutMs / 1_000}s` };
  if (token.read()) headers.authorization = `Bearer ${token.read()}`;
  if (body !== undefined) headers["content-type"] = "application/json";
  if (idempotencyKey !== undefined) headers["idempotency-key"] = idempotencyKey;
  if (onlyIf === null) headers["if-none-match"] = "*";
  else if (onlyIf !== undefined) headers["if-match"] = `"${onlyIf}"`;
  const signal = AbortSignal.timeout(timeoutMs + graceMs), sentMs = Date.now();
  const address = method === "GET" ? location.hash : undefined;
  let response, value;
  try {
    const url = method === "GET" ? forRole(path) : path;
    response = await fetch(url, { method, headers, signal, body, cache: "no-store" });
    isStandby = response.headers.get("ankylo-role") === "standby";
    compareClocks(response, sentMs);
    const warning = response.headers.get("ankylo-warning");
    if (warning) warnings.add(warning, address);
    value = isRaw && response.ok
      ? { text: decodeUtf8(await response.arrayBuffer()), etag: response.headers.get("etag") }
      : readJson(await response.text());
  } catch {
    throw new AskError({ code: "no_answer", detail: "The node is unreachable" });
  }
  if (!response.ok) throw new AskError(value);
  return response.headers.has("ankylo-cut") ? { ...value, isCut: true } : value;
}

/** A standby serves only reads that accept stale data. Every page says that it shows a standby. */
function forRole(path) {
  if (!isStandby || !dataPath.test(path) || /[?&](at|consistency)=/.test(path)) return path;
  return `${path}${path.includes("?") ? "&" : "?"}consistency=eventual`;
}

/** Reads JSON. A number that JavaScript would round keeps its digits. */
export function readJson(text) {
  const keepDigits = (_name, value, context) =>
    typeof value === "number" && context !== undefined && String(value) !== context.source
      ? rawJSON(context.source)
      : value;
  return JSON.parse(text, keepDigits);
}

/** Tells whether `readJson` kept a value as its digits. */
export const isRawNumber = (value) => isRawJSON?.(value) === true;

/** A key as it stands in a path. `/` stays, unless a browser would fold `a/../b` into another key. */
export function keyPath(key) {
  const parts = key.split("/").map(encodeName);
  return parts.join(parts.includes("..") || parts.includes(".") ? "%2F" : "/");
}

/** Returns a query. A node reads `+` as a plus, so a space is `%20`. */
export function queryOf(parameters) {
  return Object.entries(parameters).filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${encodeName(String(value))}`).join("&");
}
