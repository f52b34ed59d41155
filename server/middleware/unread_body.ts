/**
 * Examines a body that was sent to a route that takes none.
 *
 * A write is refused if the body would restrict or preview it, as it is for such headers (`write_headers.ts`). Any
 * other body only gets a warning, because earlier releases accepted it. The node that the client calls decides, and
 * forwards the request without the body.
 *
 * @module
 */
import { ignoring, tryParseJson } from "../../storage/env/mod.ts";
import { RequestError } from "../wire/errors.ts";
import { batchSizeBytesMax } from "../wire/limits.ts";
import { unpackMessage } from "../wire/message_pack.ts";
import { excerpt } from "../wire/warnings.ts";
import type { Exchange } from "./exchange.ts";
import { parseLargeMessage } from "./large_messages.ts";
import type { RouteDescription } from "./route.ts";

type BodyField = readonly [name: string, value: unknown];

// These patterns match the result of `lettersOf`.
const conditionName =
  /^(where|filters?|(pre)?conditions?|checks?|(only)?if|unless|if(none)?match|ifversion(stamp)?|ifvalue|ifunmodifiedsince|unchangedsince|expected(version(stamp)?|value)?|fence)$/;
const previewName = /^(dry(run)?|preview|simulate|(validate|count|check)only|whatif|explain)$/;
const versionName = /^(version(stamp)?|etag)$/;
const selectorName =
  /^((keys?|prefix|start|end)(base64)?|(job)?ids?|prefixes|suffix|range|limit|max|count|state|status|before|after|since|until|olderthan|match|pattern|query|selector|only|include|except|exclude|keep)$/;
/** Parameters without which a write changes no more than was intended. */
const harmlessName = /^(for|wait|limit|ack|exact|force|type)$/;
/** The options of an HTTP library, passed in the place of its body. */
const wrapperName = /^(params|query|options|headers|data|body|json)$/;

/** A name in a multipart form, or a name and its value in a URL-encoded form or in malformed JSON. */
const textFieldPattern =
  /\bname="([\w-]{1,64})"|(?:^|[?&{,\n])[\s"'\\]{0,16}([\w-]{1,64})(?:\[\d{0,4}\]|%5B\d{0,4}%5D)?["'\\ ]{0,4}(?:[:=]([^&,;\n]*)|(?=&|$))/g;
const smallSizeBytesMax = 65_536;
const decoder = new TextDecoder();

/** Returns false if a request certainly has no body, or its route accepts any input. */
export function mayHaveUnreadBody(route: RouteDescription, exchange: Exchange): boolean {
  if (route.query === "any") return false;
  const length = exchange.header("content-length");
  if (length !== null) return length !== "0";
  if (exchange.header("transfer-encoding") !== null) return true;
  if (route.method === "GET") return false;
  // HTTP/2, which needs no `Host`, can send a body without announcing it.
  return (exchange.header("host") === null || exchange.header("content-type") !== null) &&
    exchange.request.body !== null;
}

/**
 * Consumes the body, and waits for admission. Returns undefined if the request may start at once.
 *
 * @throws {RequestError} `invalid_request`, and as `readBody` does.
 */
export function admitWithUnreadBody(
  route: RouteDescription,
  exchange: Exchange,
): Promise<void> | undefined {
  const length = exchange.header("content-length");
  if (route.method === "GET") {
    // The runtime does not deliver the body of a GET, so `{}` and `null` are known by their length.
    const isBlank = (length === "2" || length === "4") &&
      exchange.header("content-type")?.includes("json");
    if (!isBlank) warn(route, exchange);
    return exchange.resources.admit(0, exchange.startedAtMs);
  }
  exchange.isBodyDiscarded = true;
  const body = exchange.resources.readBody({
    sizeBytesMax: batchSizeBytesMax,
    code: "request_too_large",
    isFramed: length === null,
  });
  const check = (bytes: Uint8Array): Promise<void> | undefined =>
    bytes.length === 0 ? undefined : checkBody(route, exchange, bytes);
  return body instanceof Promise ? body.then(check) : check(body);
}

async function checkBody(
  route: RouteDescription,
  exchange: Exchange,
  bytes: Uint8Array,
): Promise<void> {
  const content = await contentOf(exchange, bytes);
  if (isEmpty(content)) return;
  const query = new URLSearchParams(exchange.query);
  // REST libraries send the entry that they have fetched. Its versionstamp is not a condition.
  const isEntry = fieldsOf(content).some(([name]) => name === "value" || name === "valueBase64");
  for (const field of exchange.isRead ? [] : fieldsOf(content)) {
    if (isEntry && field[0] === "versionstamp") continue;
    const remedy = remedyFor(field, route, query);
    if (remedy === undefined) continue;
    const name = excerpt(field[0]).toWellFormed();
    const message =
      `Cannot use ${name} in the body: this route takes no body, so nothing was changed; ${remedy}`;
    throw new RequestError("invalid_request", message, { field: name });
  }
  warn(route, exchange);
}

/** Returns the decoded body, or else the start of its text. A small one may be JSON in spite of its type. */
async function contentOf(exchange: Exchange, bytes: Uint8Array): Promise<unknown> {
  const text = decoder.decode(bytes.subarray(0, smallSizeBytesMax)).trim();
  if (bytes.length <= smallSizeBytesMax) {
    const value = exchange.header("content-type")?.includes("msgpack")
      ? ignoring(RequestError, () => unpackMessage(bytes))
      : tryParseJson(text);
    return value === undefined ? text : value;
  }
  try {
    return (await parseLargeMessage(exchange, bytes)).value;
  } catch (error) {
    const code = error instanceof RequestError ? error.code : undefined;
    if (code === "invalid_request" || code === "unsupported_media_type") return text;
    throw error;
  } finally {
    // The audit log must not record it as the arguments of the request.
    exchange.asked = undefined;
  }
}

function* fieldsOf(content: unknown): Generator<BodyField> {
  if (typeof content === "string") {
    for (const found of content.slice(0, smallSizeBytesMax).matchAll(textFieldPattern)) {
      const [, part, name, value] = found;
      yield [part ?? name, new URLSearchParams(`v=${value ?? ""}`).get("v") || true];
    }
  } else if (Array.isArray(content)) yield ["keys", content];
  else if (isRecord(content)) {
    for (const [name, value] of Object.entries(content)) {
      yield [name, value];
      if (wrapperName.test(name) && isRecord(value)) yield* Object.entries(value);
    }
  }
}

/** Says how to get the effect of a field that would restrict or preview the write; undefined for any other field. */
function remedyFor(
  [given, value]: BodyField,
  route: RouteDescription,
  query: URLSearchParams,
): string | undefined {
  const name = lettersOf(given);
  const isSelector = route.isBulk === true && selectorName.test(name);
  // An empty list of conditions allows everything, but an empty list of keys selects nothing.
  const isUnset = isEmpty(value) && !(isSelector && Array.isArray(value));
  if (isUnset || value === false || value === "false") return undefined;
  const parameter = parameterNamesOf(route).find((one) => lettersOf(one) === name);
  if (parameter !== undefined) {
    const isRepeated = typeof value !== "object" && query.has(parameter) &&
      (query.get(parameter) || "true") === String(value);
    if (isRepeated || (harmlessName.test(name) && !isSelector)) return undefined;
    return `pass ${parameter} in the query string`;
  }
  if (previewName.test(name)) {
    return parameterNamesOf(route).includes("dry_run")
      ? "pass dry_run in the query string"
      : "it has no preview, so use GET to see what it would change";
  }
  if (route.headers?.includes("If-Match")) {
    const isVersion = versionName.test(name) && typeof value === "string" &&
      /[\da-f]{20}/i.test(value);
    return isVersion || conditionName.test(name)
      ? "send the header If-Match, or use the checks of POST /v1/txn"
      : undefined;
  }
  if (!isSelector && !conditionName.test(name)) return undefined;
  return route.isBulk
    ? `${usageOf(route)}. To select by anything else, list the matches and change each of them`
    : "it has no conditions, unlike POST /v1/txn";
}

function warn(route: RouteDescription, exchange: Exchange): void {
  exchange.warn("body_ignored", `this route takes no body, and has ignored it; ${usageOf(route)}`);
}

function usageOf(route: RouteDescription): string {
  const names = parameterNamesOf(route);
  return names.length === 0
    ? "it has no options"
    : `its options go in the query string (${names.join(", ")})`;
}

function parameterNamesOf({ query }: RouteDescription): string[] {
  return typeof query === "object" ? Object.keys(query) : [];
}

/** Makes `dry_run`, `dryRun` and `Dry-Run` equal. */
function lettersOf(name: string): string {
  return name.replaceAll(/[-_$]/g, "").toLowerCase();
}

function isEmpty(value: unknown): boolean {
  return value === null || value === "" ||
    (Array.isArray(value)
      ? value.length === 0
      : isRecord(value) && Object.keys(value).length === 0);
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value) &&
    !(value instanceof Uint8Array);
}
