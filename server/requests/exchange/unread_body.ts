/**
 * Handles a body that was sent to a route that takes none.
 *
 * It is refused, because it may have been meant to restrict the request. The node that the client calls decides, and
 * forwards the request without a blank body.
 *
 * @module
 */
import { RequestError } from "../../formats/errors.ts";
import { batchSizeBytesMax } from "../../formats/limits.ts";
import type { Exchange } from "./exchange.ts";
import type { RouteDescription } from "./route.ts";

/** What HTTP libraries send when they are given no content. */
const blankPattern = /^\s*(?:(?:\{\s*\}|null)\s*)?$/;
/** The same in MessagePack: an empty map, and nil. */
const blankPackedBytes: readonly number[] = [0x80, 0xc0];
const blankSizeBytesMax = 256;
const decoder = new TextDecoder();

/** Returns false if a request certainly has no body, or its route accepts any input. */
export function mayHaveUnreadBody(route: RouteDescription, exchange: Exchange): boolean {
  if (route.query === "any") return false;
  const length = exchange.header("content-length");
  if (length !== null) return length !== "0";
  if (exchange.header("transfer-encoding") !== null) return true;
  // HTTP/2 can send a body without announcing it, and no header tells that protocol from HTTP/1.1.
  return route.method !== "GET" && exchange.request.body !== null;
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
    const mayBeBlank = (length === "2" || length === "4") &&
      exchange.header("content-type")?.includes("json");
    if (!mayBeBlank) throw unreadBody(route);
    return exchange.resources.admit(0, exchange.startedAtMs);
  }
  exchange.isBodyDiscarded = true;
  // A client that is still sending its body may miss an early response, so all of it is received.
  const body = exchange.resources.readBody({
    sizeBytesMax: batchSizeBytesMax,
    code: "request_too_large",
    isFramed: length === null,
    isPassed: true,
  });
  const check = (bytes: Uint8Array): undefined => {
    if (!isBlank(bytes, exchange)) throw unreadBody(route);
  };
  return body instanceof Promise ? body.then(check) : check(body);
}

/** Returns whether a body is empty, `{}` or `null`. */
function isBlank(bytes: Uint8Array, exchange: Exchange): boolean {
  if (bytes.length === 1 && exchange.header("content-type")?.includes("msgpack")) {
    return blankPackedBytes.includes(bytes[0]);
  }
  return bytes.length <= blankSizeBytesMax && blankPattern.test(decoder.decode(bytes));
}

function unreadBody({ query }: RouteDescription): RequestError {
  const names = typeof query === "object" ? Object.keys(query) : [];
  const usage = names.length === 0
    ? "it has no options"
    : `its options go in the query string (${names.join(", ")})`;
  const message = `Cannot use the body: this route takes none, so nothing was changed; ${usage}`;
  return new RequestError("invalid_request", message);
}
