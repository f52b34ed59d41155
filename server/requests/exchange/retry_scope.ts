/**
 * The header `Ankylo-Retry-Scope`, with which a write is executed only by a cluster that would know its earlier
 * attempts. The write path compares it (`sharding/shard/writes/writer.ts`).
 *
 * Records belong to a token's name, which a successor may assign differently. The header therefore consists of the
 * cluster's scope and a checksum of that name.
 *
 * A client that knows no scope sends `Prefer: retry-scope` instead.
 *
 * A client checks the role of a 428 before it adopts the scope, but adopts that of a 5xx at once. A rehearsal therefore
 * responds with 428 to every other scope, and states its own in no other response.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import { type Caller, stranger } from "../access/caller.ts";
import { RequestError } from "../../formats/errors.ts";
import { batchSizeBytesMax } from "../../formats/limits.ts";
import type { Exchange } from "./exchange.ts";
import type { RouteDescription } from "./route.ts";

const header = "ankylo-retry-scope";
const preference = /(?:^|,)\s*retry-scope\s*(?:,|$)/i;
const scopePattern = /^[0-9a-f]{24}(?:;|$)/;
const idLength = 16;
/** The scope of no cluster. */
const noScope = "0".repeat(idLength);
const suffixes = new WeakMap<Caller, string>();

/** Returns the scope to which a write with an `Idempotency-Key` is restricted, if any. */
export function requestedScope(exchange: Pick<Exchange, "header" | "caller">): string | undefined {
  const given = exchange.header(header);
  if (given === null) return asks(exchange) ? noScope : undefined;
  return given.startsWith(suffixOf(exchange.caller), idLength) ? given.slice(0, idLength) : noScope;
}

/** Checks the header of a write. @throws {RequestError} `invalid_request`. */
export function checkRetryScope(exchange: Exchange): void {
  const given = exchange.header(header);
  if (given === null) return;
  const reason = !scopePattern.test(given)
    ? "it must repeat the header of an earlier response"
    : exchange.header("idempotency-key") === null
    ? "it needs an Idempotency-Key"
    : undefined;
  if (reason === undefined) return;
  throw new RequestError("invalid_request", `Cannot use Ankylo-Retry-Scope: ${reason}`, {
    header: "Ankylo-Retry-Scope",
  });
}

/** Tells whether a write gets the scope instead of a result. A read-only cluster has none, and refuses as usual. */
export function isScopeDiscovery(route: RouteDescription, exchange: Exchange): boolean {
  if (route.method === "GET") return false;
  const requested = requestedScope(exchange);
  if (requested === undefined || exchange.header("idempotency-key") === null) return false;
  const { database } = exchange.context;
  const { retryScope } = database;
  if (retryScope === undefined || retryScope.id === requested) return false;
  // Clients rely on no write being executed while it asks, even one that keeps no idempotency record.
  return database.role.name === "rehearsal" || exchange.header(header) === null;
}

/** Responds to such a write without executing it. */
export async function answerDiscovery(exchange: Exchange): Promise<Response> {
  // A client that is still sending its body may miss an early response.
  if (!exchange.isBodyDiscarded && exchange.request.body !== null) {
    await exchange.resources.readBody({
      sizeBytesMax: batchSizeBytesMax,
      code: "request_too_large",
    });
  }
  // Clients take a 428 without the header for the work of a proxy, so the role must not change in between.
  if (exchange.context.database.retryScope === undefined) {
    throw new RequestError("read_only", "Cannot write: the cluster has just become read-only");
  }
  const response = exchange.problem(
    "retry_scope_required",
    "Send the request again with the Ankylo-Retry-Scope header of this response",
  );
  stateRetryScope(exchange, response);
  return response;
}

/** States the cluster's scope if the request has asked for it, or has named another. */
export function stateRetryScope(exchange: Exchange, response: Response): void {
  const requested = requestedScope(exchange);
  if (requested === undefined || exchange.caller === stranger) return;
  const { database } = exchange.context;
  const { retryScope } = database;
  if (retryScope === undefined || retryScope.id === requested) return;
  if (database.role.name === "rehearsal" && response.status !== 428) return;
  // A restore into a directory begins a scope without a promotion.
  const { id, previous, since = database.abandoned?.before } = retryScope;
  const age = since
    ? `; age=${Math.max(0, Math.floor((database.versionNow - since) / 1_000))}`
    : "";
  const suffix = suffixOf(exchange.caller);
  const replaced = previous === undefined ? "" : `; previous=${previous}${suffix}`;
  response.headers.set(header, id + suffix + age + replaced);
}

function suffixOf(caller: Caller): string {
  return suffixes.getOrInsertComputed(caller, () => crc32(caller.id).toString(16).padStart(8, "0"));
}

function asks(exchange: Pick<Exchange, "header">): boolean {
  const prefer = exchange.header("prefer");
  return prefer !== null && preference.test(prefer);
}
