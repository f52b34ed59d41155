/**
 * `/v1/kv/{key}`: one key, read, written and deleted, with conditions.
 *
 * @module
 */
import {
  type Command,
  commandOfOperation,
  type Condition,
  type Freshness,
  type GetResult,
  type NewValue,
  type RequestIdentity,
  type RightLevel,
  type StoredValue,
  utf8Text,
} from "../../../node/mod.ts";
import { submit } from "../../../requests/access/gate.ts";
import { RequestError } from "../../../formats/errors.ts";
import { permittedVersion } from "../../../requests/access/history_bounds.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  keyWriteProblems,
  readProblems,
  tagged,
  workerRoute,
} from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { modificationLimit } from "../../../requests/exchange/write_headers.ts";
import { isDefaultType, servedType, storedTypeHeader } from "../../../formats/charset.ts";
import { contentType as typeField, isMediaRange, parseType } from "../../../formats/entries.ts";
import { matchesVersion, writeCondition } from "../../../formats/etags.ts";
import { flag, moment, ruleBroken, ttl, unreadable } from "../../../formats/fields.ts";
import { checkKey, keyDetails } from "../../../formats/keys.ts";
import { freshnessQuery, waitQuery } from "../../../formats/parameters.ts";
import { deleted, written } from "../../../formats/schemas.ts";
import {
  entityTag,
  httpDate,
  timeText,
  versionNever,
  versionstampText,
} from "../../../formats/times.ts";
import { percentDecode } from "../../../formats/url.ts";
import { committedOf, identityOf, runCommand } from "./commands.ts";
import { checkDeclaredJson } from "./declared_json.ts";
import { whenNewer } from "./key_wait.ts";
import { isVacuumed, listedValue } from "./listed_versions.ts";
import { lease, leaseProblems } from "../../../formats/leases.ts";
import type { Json, TypeOf } from "../../../formats/schema_types.ts";
import { answerKeyProblem } from "./remedies.ts";

/** Beginning of the paths of keys. */
export const keyPathPrefix = "/v1/kv/";

/** Routes of one key. */
export const keyRoutes = tagged("Keys", [
  workerRoute({
    method: "GET",
    path: "/v1/kv/{key}",
    operation: "getKey",
    traits: {
      ...traits.dataRead,
      servedBy: "replica",
      hasKeyInPath: true,
      isLongPoll: true,
      isLatencyProbe: true,
      latencySeries: ["read"],
    },
    workload: "read",
    access: "token",
    summary: "Get a value",
    parameters: {
      wait: "Long-poll up to this long for a version newer than after",
      after: "Last version that the client has seen; requires wait",
    },
    responseHeaders: [
      "ETag",
      "Last-Modified",
      "Expires",
      "Ankylo-Expires-At",
      "Ankylo-Lease",
      "Ankylo-Conflicts",
      "Ankylo-Stored-Type",
    ],
    query: { ...freshnessQuery, at: moment, ...waitQuery },
    headers: ["If-Match", "If-None-Match"],
    forms: ["bytes"],
    others: { 304: "Not modified" },
    problems: [...readProblems, "key_not_found", "version_vacuumed"],
    answerProblem: answerKeyProblem,
    handle(exchange, query) {
      const { context: { database }, deadlineMs } = exchange;
      const key = keyOfPath(exchange, keyPathPrefix, "read");
      const { at, wait: waitMs, after } = query;
      const freshness = exchange.freshness(query);
      if (waitMs !== undefined || after !== undefined) {
        if (waitMs === undefined) throw unreadable({ parameter: "after" }, "it needs wait=");
        if (at !== undefined) {
          throw unreadable({ parameter: "at" }, "it cannot be combined with wait=");
        }
        return whenNewer(exchange, key, { after, waitMs, freshness })
          .then(({ found, isNews }) =>
            isNews ? answerValue(exchange, key, found) : answerSame(exchange, key, found)
          );
      }
      if (at !== undefined) return answerPast(exchange, key, { at, freshness });
      const found = freshness === undefined ? database.getNow(key) : undefined;
      return found === undefined
        ? database.get(key, { deadlineMs, freshness })
          .then((found) => answerValue(exchange, key, found))
        : answerValue(exchange, key, found);
    },
  }),
  workerRoute({
    method: "PUT",
    path: "/v1/kv/{key}",
    operation: "putKey",
    traits: { ...traits.dataWrite, hasKeyInPath: true, latencySeries: ["write"] },
    workload: "write",
    access: "token",
    summary: "Set a value",
    parameters: {
      ttl: "Time to live, counted from the commit",
      keep_ttl: "Keep the expiration time of the current value, and its lease",
      lease: "Lease to attach the key to",
    },
    responseHeaders: ["ETag"],
    query: { ttl, keep_ttl: flag, lease },
    headers: ["If-Match", "If-None-Match", "Idempotency-Key"],
    body: "bytes",
    answer: written,
    problems: [...keyWriteProblems, ...leaseProblems, "not_unique", "invalid_json"],
    answerProblem: answerKeyProblem,
    handle(exchange, { ttl: ttlMicros, keep_ttl: keepsTtl, lease }) {
      const key = keyOfPath(exchange, keyPathPrefix, "write");
      const contentType = typeOfBody(exchange);
      if (keepsTtl && ttlMicros !== undefined) {
        throw unreadable({ parameter: "keep_ttl" }, "it cannot be combined with ttl=");
      }
      const put = {
        key,
        contentType,
        ttlMicros,
        keepsTtl,
        lease,
        condition: readCondition(exchange),
      };
      const sizeBytesMax = exchange.context.config.valueSizeBytesMax;
      const body = exchange.resources.readBody({ sizeBytesMax, code: "value_too_large" });
      return body instanceof Promise
        ? body.then((bytes) => write(exchange, put, bytes))
        : write(exchange, put, body);
    },
  }),
  workerRoute({
    method: "DELETE",
    path: "/v1/kv/{key}",
    operation: "deleteKey",
    traits: { ...traits.dataWrite, hasKeyInPath: true, latencySeries: ["write"] },
    workload: "write",
    access: "token",
    summary: "Delete a key",
    headers: ["If-Match", "Idempotency-Key"],
    answer: deleted,
    problems: keyWriteProblems,
    answerProblem: answerKeyProblem,
    async handle(exchange) {
      const key = keyOfPath(exchange, keyPathPrefix, "write");
      let condition = readCondition(exchange);
      if (condition?.kind === "absent") {
        const message = "DELETE supports If-Match but not If-None-Match";
        throw new RequestError("invalid_request", message, { header: "If-None-Match" });
      }
      const request = identityOfWrite(exchange, {
        pathPrefix: keyPathPrefix,
        key,
        contentType: "",
      });
      condition ??= await dateCondition(exchange, key);
      const command = { kind: "delete", key, condition } as const;
      const { version, deletedCount } = await runCommand(exchange, command, { key, request });
      const versionstamp = versionstampText(version);
      return exchange.answerObject({ deleted: deletedCount > 0, versionstamp });
    },
  }),
]);

/** Answers a `GET` at a version. One that the history lists is readable however old it is. */
async function answerPast(
  exchange: Exchange,
  key: string,
  asked: { readonly at: number; readonly freshness: Freshness | undefined },
): Promise<Response> {
  const { context: { database }, deadlineMs } = exchange;
  const { freshness } = asked;
  const at = await permittedVersion(exchange, key, asked.at);
  const found = await database.get(key, { deadlineMs, at, freshness }).catch(async (error) => {
    if (!isVacuumed(error)) throw error;
    const value = await listedValue(database, { key, version: at, deadlineMs });
    if (value === undefined) throw error;
    return { value, version: at };
  });
  return answerValue(exchange, key, found);
}

/** Answers that the client has the newest value, or knows that there is none. */
function answerSame(exchange: Exchange, key: string, found: GetResult): Response {
  const { value, version } = found;
  exchange.sawVersion(version, key);
  const response = withConflicts(exchange.response.empty(304), found);
  return value === undefined ? response : withValidators(response, value);
}

/** Answers a `GET`. */
function answerValue(exchange: Exchange, key: string, found: GetResult): Response {
  return withConflicts(answerRead(exchange, key, found), found);
}

/** Marks every answer about a key with lost writes: also a delete may have won. */
function withConflicts(response: Response, { hasConflicts }: GetResult): Response {
  if (hasConflicts === true) response.headers.append("ankylo-conflicts", "1");
  return response;
}

function answerRead(exchange: Exchange, key: string, { value, version }: GetResult): Response {
  exchange.sawVersion(version, key);
  const ifMatch = exchange.header("if-match");
  if (ifMatch !== null && !matchesVersion("If-Match", ifMatch, value?.version)) {
    return exchange.problem("precondition_failed", "The key's version does not match If-Match", {
      ...keyDetails(key),
      versionstamp: value === undefined ? null : versionstampText(value.version),
    });
  }
  const ifNoneMatch = exchange.header("if-none-match");
  const isKnown = ifNoneMatch !== null &&
    matchesVersion("If-None-Match", ifNoneMatch, value?.version);
  if (value === undefined) {
    const detail = "The key does not exist";
    return exchange.problem("key_not_found", detail, keyDetails(key));
  }
  if (isKnown) return withValidators(exchange.response.empty(304), value);
  return answerStored(exchange, value);
}

/** Responds with a value as it is stored. */
export function answerStored(exchange: Exchange, value: StoredValue): Response {
  const bytes = value.bytes as Uint8Array<ArrayBuffer>;
  const type = servedType(value.contentType, bytes);
  const response = withValidators(exchange.answer(200, type, bytes), value);
  if (type !== value.contentType) response.headers.append(storedTypeHeader, value.contentType);
  if (exchange.method === "HEAD") response.headers.append("content-length", String(bytes.length));
  if (isDefaultType(type)) return response;
  if (!plainTypes.test(value.contentType)) confine(response);
  return response;
}

/** What the URL and the headers of a `PUT` request. */
interface Put {
  readonly key: string;
  readonly condition: Condition | undefined;
  readonly contentType: string;
  readonly ttlMicros: number | undefined;
  readonly keepsTtl: boolean | undefined;
  readonly lease: string | undefined;
}

/** Writes the value of a `PUT`. It is not `async`, because each further promise is measurable. */
function write(
  exchange: Exchange<TypeOf<typeof written>>,
  put: Put,
  bytes: Uint8Array,
): Promise<Response> {
  const { key, contentType, ttlMicros, lease } = put;
  const scope = { pathPrefix: keyPathPrefix, key, contentType, body: bytes };
  const request = identityOfWrite(exchange, scope);
  const value = {
    bytes,
    contentType: typeOfValue(contentType, bytes),
    ttlMicros,
    ...lease && { lease },
  };
  const validating = checkDeclaredJson(exchange, value);
  // `If-Unmodified-Since` needs a read before the command can be built.
  const pendingCondition = validating === undefined
    ? conditionOfDate(exchange, put)
    : validating.then(() => conditionOfDate(exchange, put) ?? put.condition);
  let command = commandOfPut(put, value, put.condition);
  const submitted = pendingCondition === undefined
    ? submit(exchange, command, { request })
    : pendingCondition.then((condition) => {
      command = commandOfPut(put, value, condition);
      return submit(exchange, command, { request });
    });
  return submitted.then((result) =>
    answerWritten(exchange, committedOf(exchange, command, result, key).version)
  );
}

function conditionOfDate(exchange: Exchange, put: Put): Promise<Condition> | undefined {
  return put.condition === undefined ? dateCondition(exchange, put.key) : undefined;
}

function commandOfPut({ key, keepsTtl }: Put, value: NewValue, condition?: Condition): Command {
  return keepsTtl
    ? commandOfOperation({ op: "overwrite", key, value, condition })
    : { kind: "put", key, value, condition };
}

/** Reads the value that a request brings. @throws {RequestError} as `readBody`; `invalid_request`. */
export async function readNewValue(exchange: Exchange): Promise<NewValue> {
  const contentType = typeOfBody(exchange);
  const sizeBytesMax = exchange.context.config.valueSizeBytesMax;
  const bytes = await exchange.resources.readBody({ sizeBytesMax, code: "value_too_large" });
  const value = { bytes, contentType: typeOfValue(contentType, bytes) };
  const validated = checkDeclaredJson(exchange, value);
  if (validated !== undefined) await validated;
  return value;
}

function typeOfBody(exchange: Exchange): string {
  const type = exchange.header("content-type");
  const contentType = type === null || isMediaRange(type)
    ? "application/octet-stream"
    : parseType(type);
  if (contentType === undefined) throw ruleBroken({ header: "Content-Type" }, typeField);
  return contentType;
}

/** Returns the type of a value: curl and others call all text a form, and nobody stores forms on purpose. */
function typeOfValue(given: string, bytes: Uint8Array): string {
  const isText = given === "application/x-www-form-urlencoded" && utf8Text(bytes) !== undefined;
  return isText ? "text/plain" : given;
}

/**
 * Types that no browser runs or takes for another. Most values have one, and need no more headers. A comma makes a
 * list of types, and a browser takes the last.
 */
const plainTypes = /^(?:text\/plain|application\/(?:json|octet-stream|msgpack))(?:;[^,]*)?$/i;

/** Keeps a stored page from running as a page of this node, where it could read and write all keys. */
function confine({ headers }: Response): void {
  headers.append("content-security-policy", "sandbox");
  headers.append("x-content-type-options", "nosniff");
}

/** Returns the key that a path names after its prefix. @throws {RequestError} if it is none, or `forbidden`. */
export function keyOfPath(exchange: Exchange, pathPrefix: string, needs: RightLevel): string {
  const key = checkKey(percentDecode(exchange.path.slice(pathPrefix.length), "the key"));
  exchange.caller.rights.checkKey(needs, key);
  return key;
}

/** Returns the condition that the headers of a write state. @throws {RequestError} */
export function readCondition(exchange: Exchange): Condition | undefined {
  const ifMatch = exchange.header("if-match");
  const ifNoneMatch = exchange.header("if-none-match");
  return ifMatch === null && ifNoneMatch === null
    ? undefined
    : writeCondition(ifMatch, ifNoneMatch);
}

/**
 * Turns `If-Unmodified-Since` into a condition on the current version, so that a concurrent write is not lost. A date
 * that fails becomes a condition too, because a retry with an idempotency key must get its original result.
 */
export function dateCondition(exchange: Exchange, key: string): Promise<Condition> | undefined {
  const limit = modificationLimit(exchange);
  if (limit === undefined) return undefined;
  exchange.caller.rights.checkKey("write", key);
  return unmodifiedCondition(exchange, key, limit);
}

async function unmodifiedCondition(
  { context, deadlineMs }: Exchange,
  key: string,
  limit: number,
): Promise<Condition> {
  const { value } = await context.database.get(key, { deadlineMs });
  if (value === undefined) return { kind: "absent" };
  return { kind: "version", versions: [value.version < limit ? value.version : versionNever] };
}

/** Returns the identity of a write of one key. @throws {RequestError} `invalid_request`. */
export function identityOfWrite(
  exchange: Exchange,
  write: {
    readonly pathPrefix: string;
    readonly key: string;
    readonly contentType: string;
    readonly body?: Uint8Array;
  },
): RequestIdentity | undefined {
  return identityOf(exchange, () => ({
    scope: [exchange.request.method, write.pathPrefix, write.key],
    content: [
      exchange.query,
      exchange.header("if-match") ?? "",
      exchange.header("if-none-match") ?? "",
      write.contentType,
    ],
    body: write.body,
  }));
}

/** Answers a write of one key. */
export function answerWritten(
  exchange: Exchange<TypeOf<typeof written>>,
  version: number,
): Response {
  const versionstamp = versionstampText(version);
  const response = exchange.form === "json"
    ? exchange.answerJson(`{"versionstamp":"${versionstamp}"}` as Json<TypeOf<typeof written>>)
    : exchange.answerObject({ versionstamp });
  response.headers.append("etag", entityTag(version));
  return response;
}

/** Appends the headers that tell a client which version it has, and until when. */
function withValidators(response: Response, { version, expiresAt, lease }: StoredValue): Response {
  if (lease !== undefined) response.headers.append("ankylo-lease", lease);
  response.headers.append("etag", entityTag(version));
  response.headers.append("last-modified", httpDate(Math.floor(version / 1_000_000)));
  if (expiresAt !== undefined) {
    // Rounded up: the value must not be gone before the client expects it.
    response.headers.append("expires", httpDate(Math.ceil(expiresAt / 1_000_000)));
    response.headers.append("ankylo-expires-at", timeText(expiresAt));
  }
  return response;
}
