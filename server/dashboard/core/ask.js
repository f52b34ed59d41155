/**
 * The one door to the API.
 *
 * @module
 */
const deadlineMs = 5_000;
/** Time for the node, which then says the reason. */
const nodeTime = "4s";
const tokenName = "ankylo-token";

/** An answer that is a problem, or none at all: `code` is then `no_answer` and `status` 0. */
export class AskError extends Error {
  constructor({ status = 0, code, detail }) {
    super(detail);
    this.status = status;
    this.code = code;
  }
}

/** The access token. It lives as long as the tab. */
export const token = {
  read: () => sessionStorage.getItem(tokenName),
  write: (text) => sessionStorage.setItem(tokenName, text),
  forget: () => sessionStorage.removeItem(tokenName),
};

/**
 * Asks the node. Returns the JSON of the answer, or throws a `AskError`. A list has `isCut` if the
 * token may read only a part of it.
 *
 * `onlyIf` is the versionstamp that the key must still have; null if it must have no value.
 */
export async function ask(path, { method = "GET", body, contentType, onlyIf } = {}) {
  const headers = { accept: "application/json", "ankylo-timeout": nodeTime };
  if (token.read()) headers.authorization = `Bearer ${token.read()}`;
  if (body !== undefined) headers["content-type"] = contentType ?? "application/json";
  if (onlyIf === null) headers["if-none-match"] = "*";
  else if (onlyIf !== undefined) headers["if-match"] = `"${onlyIf}"`;
  const signal = AbortSignal.timeout(deadlineMs);
  let response, value;
  try {
    response = await fetch(path, { method, headers, signal, body });
    value = readJson(await response.text());
  } catch {
    throw new AskError({ code: "no_answer", detail: "The node is unreachable" });
  }
  if (!response.ok) throw new AskError(value);
  return response.headers.has("ankylo-cut") ? { ...value, isCut: true } : value;
}

/** Reads JSON. A number that JavaScript would round keeps its digits, so that an edit does not change it. */
export function readJson(text) {
  const keepDigits = (_name, value, context) =>
    typeof value === "number" && context !== undefined && String(value) !== context.source
      ? JSON.rawJSON(context.source)
      : value;
  return JSON.parse(text, keepDigits);
}

/** A key as it stands in a path. `/` stays, unless a browser would fold `a/../b` into another key. */
export function keyPath(key) {
  const parts = key.split("/").map(encodeURIComponent);
  return parts.join(parts.includes("..") || parts.includes(".") ? "%2F" : "/");
}

/** Returns a query. A node reads `+` as a plus, so a space is `%20`. */
export function queryOf(parameters) {
  return Object.entries(parameters).filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join("&");
}
