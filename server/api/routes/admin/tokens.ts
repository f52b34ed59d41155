/**
 * `/v1/admin/tokens` and `/v1/token`: tokens that are made, rotated, limited and revoked while the cluster runs.
 *
 * A secret is made here and shown once. Only its digest goes to other nodes.
 *
 * Invariants:
 *
 *  1. No caller gets a secret that may do more, lasts longer or runs faster than its own, except by `sign_up.ts`.
 *  2. A caller sees and ends only tokens whose rights lie where it has `admin`.
 *  3. Each secret that a tenant's `admin` gets ends when that is revoked with those that it has made.
 *
 * @module
 */
import { hash, randomBytes } from "node:crypto";
import {
  type AccessChange,
  accessLimits,
  countWildcards,
  type MadeToken,
  prefixRange,
  type Right,
  rightLevels,
  tokenCountMax,
  type TokenTable,
} from "../../../node/mod.ts";
import { type Authenticator, madePrefix } from "../../../requests/access/authenticator.ts";
import { type Caller, tokenEnded } from "../../../requests/access/caller.ts";
import { boundsOfNewToken } from "../../../requests/access/history_bounds.ts";
import { checkNewPrefix, isPartialName } from "../../../requests/access/prefix_rule.ts";
import { forbidden } from "../../../requests/access/rights.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { jsonOrMsgpack, route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import {
  boolean,
  duration,
  type Field,
  flag,
  integer,
  list,
  readFields,
  required,
  schemaOf,
  textField,
  unreadable,
  word,
} from "../../../formats/fields.ts";
import { encodedBytes, plainBytes, prefixDetails } from "../../../formats/keys.ts";
import * as schemas from "../../../formats/schemas.ts";
import { timeText } from "../../../formats/times.ts";
import { timeOrNull } from "../../archive_tasks/archive_tasks.ts";
import { identityOf } from "../keys/commands.ts";
import { claimOf, confirmClaim, signUpPrefixOf, tenantExists } from "./sign_up.ts";
import { candidatesOf, pageFields, pageLengthMax, pageOf } from "./token_pages.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

const { described, listSchema, nullable, objectSchema } = schemas;

const path = "/v1/admin/tokens";
const dayMs = 86_400_000;
const rightCountMax = 32;
const namedCountMax = 10;
/** Every thread holds all tokens in memory. */
const prefixSizeBytesMax = 256;

/** Returns a field for a duration in milliseconds, whose `limit` is in seconds. */
function limitedTime(smallestMs: number, largestMs: number): Field<number> {
  const short = duration(0, smallestMs);
  return {
    ...duration(smallestMs, largestMs),
    limit: largestMs / 1_000,
    otherLimitOf: (given) => short.parse(given) === undefined ? undefined : smallestMs / 1_000,
  };
}

const rightFields = {
  prefix: plainBytes,
  prefixBase64: encodedBytes,
  partial: boolean,
  all: boolean,
  can: required(word(...rightLevels, "create")),
};
const createFields = {
  name: required(textField(
    "1 to 64 letters, digits, dots, dashes and underscores, beginning with a letter or a digit",
    (given) => /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/.test(given) ? given : undefined,
  )),
  rights: required(list(schemaOf(rightFields), rightCountMax)),
  ttl: limitedTime(60_000, 3_650 * dayMs),
  requestsPerSecond: integer(1, 1_000_000_000),
};
const limitFields = { requestsPerSecond: required(createFields.requestsPerSecond) };
const rotateFields = { keepOld: limitedTime(0, 7 * dayMs), ttl: createFields.ttl };

const expiresAt = described(nullable(schemas.time), "Expiration time; null if it never expires");
const tokenSchema = objectSchema("Token", {
  id: described(
    "string",
    "Recorded in key history and the audit log; empty without authentication",
  ),
  name: "string",
  source: described(
    { type: "string", enum: ["made", "given", "open"] },
    "made: API-issued. given: configured by flag or file. open: no authentication",
  ),
  rights: listSchema(
    objectSchema("Right", {
      ...schemas.prefixProperties,
      can: schemas.wordSchema(rightFields.can),
      "partial?": described("boolean", "True if the prefix does not end at a separator"),
    }),
  ),
  tenant: described("string", "ID of the token whose fair share it uses"),
  expiresAt,
  requestsPerSecond: "integer|null",
  "issuerRequestsPerSecond?": described(
    "integer",
    "The lowest limit of its issuers that binds it too",
  ),
  "createdBy?": described("string", "ID of the issuing token"),
  "createdAt?": schemas.time,
  "lastUsedAt?": described(nullable(schemas.time), "Beginning of the last hour with a request"),
  "oldSecretUntil?": described(nullable(schemas.time), "When the previous secret expires"),
});
const secretSchema = objectSchema("TokenSecret", {
  id: "string",
  token: described("string", "For Authorization: Bearer. It is never shown again"),
  expiresAt,
});

const common = { access: "token", forms: jsonOrMsgpack } as const;
const problems = [...writeProblems, "refused"] as const;

export const tokensSchema = objectSchema("Tokens", {
  tokens: listSchema(tokenSchema),
  "next?": described("string", "The `after` of the next page; absent on the last one"),
  "ended?": listSchema(objectSchema("EndedToken", {
    id: "string",
    name: "string",
    "revocable?": described("boolean", "True if it has expired, and the caller can revoke it"),
  })),
});

/** Returns the routes of tokens. */
export function tokenRoutes(authenticator: Authenticator) {
  const madeObject = (token: MadeToken, nowMicros: number) => ({
    id: token.id,
    name: token.name,
    source: "made" as const,
    rights: rightObjects(token.rights),
    tenant: token.tenant,
    expiresAt: timeOrNull(token.expiresAtMicros),
    requestsPerSecond: token.requestsPerSecond ?? null,
    ...token.makerRates &&
      { issuerRequestsPerSecond: Math.min(...token.makerRates.map(([, perSecond]) => perSecond)) },
    createdBy: token.makers[0],
    createdAt: timeText(token.createdAtMicros),
    lastUsedAt: timeOrNull(authenticator.uses.lastOf(token)),
    oldSecretUntil: token.old && token.old.untilMicros > nowMicros
      ? timeText(token.old.untilMicros)
      : null,
  });
  const limitRoute = {
    ...common,
    path: `${path}/{id}/limit`,
    traits: traits.localAdmin,
    parameters: { id: "Token ID" },
    answer: tokenSchema,
    problems: [...problems, "not_found", "upgrading"],
  } as const;
  return tagged("Security", [
    route({
      ...common,
      method: "GET",
      path: "/v1/token",
      operation: "getToken",
      traits: traits.localRead,
      summary: "Get the caller's identity and permissions",
      isAboutNode: true,
      answer: tokenSchema,
      handle(exchange) {
        const { caller: { id, tenant, rights, made }, context: { cluster } } = exchange;
        if (made !== undefined) {
          const current = cluster.access.tokens.get(id) ?? made;
          return unstored(exchange.answerObject(madeObject(current, cluster.nowMicros())));
        }
        return unstored(exchange.answerObject({
          id,
          name: id,
          source: id === "" ? "open" : "given",
          rights: rightObjects(rights.granted),
          tenant,
          expiresAt: null,
          requestsPerSecond: null,
        }));
      },
    }),
    route({
      ...common,
      method: "GET",
      path,
      operation: "listTokens",
      // A leaked token can exhaust its issuer's rate limit; the issuer must still find it.
      traits: { ...traits.localRead, auditLevel: "admin", isRateLimited: false },
      summary: "List the API-issued tokens that the caller administers, oldest first",
      parameters: {
        ended: "Also name the latest revoked and expired tokens",
        limit: `Length of the page; ${pageLengthMax} by default`,
        after: "The `next` of the previous page",
        only: "List only the tokens with these IDs or names",
      },
      query: { ended: flag, ...pageFields },
      answer: tokensSchema,
      problems: ["no_leader", "stopping", "deadline_exceeded"],
      async handle(exchange, { ended = false, ...page }) {
        const { caller } = exchange;
        checkIsAdmin(caller);
        const candidates = candidatesOf(await tokensOf(exchange), caller.rights, page.only);
        const listed = living(exchange, candidates).filter((one) => manages(caller, one));
        const { tokens, next } = pageOf(listed, page);
        const nowMicros = exchange.context.cluster.nowMicros();
        return unstored(exchange.answerObject({
          tokens: tokens.map((token) => madeObject(token, nowMicros)),
          ...next !== undefined && { next },
          ...ended && { ended: endedTokensOf(exchange) },
        }));
      },
    }),
    route({
      ...common,
      method: "POST",
      path,
      operation: "createToken",
      // It reads the drops.
      traits: traits.dataAdmin,
      summary: "Create a token; the secret is returned only once",
      headers: ["Idempotency-Key"],
      body: { title: "TokenOrder", ...schemaOf(createFields) },
      answer: secretSchema,
      problems: [...problems, "upgrading"],
      async handle(exchange) {
        const { caller } = exchange;
        if (!caller.rights.granted.some(({ can }) => can === "create")) checkIsAdmin(caller);
        if (!authenticator.hasGiven) {
          const message = "Cannot create a token: this node has none from --access-token or " +
            "--access-token-file, so everybody could be locked out";
          throw new RequestError("refused", message, { reason: "no_root_token" });
        }
        return await create(exchange, await exchange.readMessage(), authenticator);
      },
    }),
    route({
      ...common,
      method: "POST",
      path: `${path}/{id}/rotate`,
      operation: "rotateToken",
      traits: traits.localAdmin,
      summary:
        "Rotate a token, and optionally extend its expiry time; the new secret is returned only once",
      parameters: { id: "Token ID" },
      body: { title: "TokenRotation", ...schemaOf(rotateFields) },
      answer: secretSchema,
      problems: [...problems, "not_found", "changing"],
      async handle(exchange) {
        const { caller } = exchange;
        checkIsAdmin(caller);
        const { value } = await exchange.readMessage({ isOptional: true });
        const { keepOld: keepOldMs = 0, ttl: ttlMs } = readFields(rotateFields, value);
        const asked = exchange.path.slice(path.length + 1, -"/rotate".length);
        let token = await livingToken(exchange, asked);
        // Another token has a rate and a share of its own too.
        if (token.id !== caller.id && !token.makers.includes(caller.id) && !caller.rights.isAll) {
          throw forbidden("admin", "all keys to rotate a token that it did not issue");
        }
        if (ttlMs !== undefined) token = await renewed(exchange, token, ttlMs);
        checkLifetime(caller, token);
        if (!sharesRate(caller, token)) checkRate(caller, token);
        const { id, digest: from } = token;
        const { secret, digest } = newSecret(id);
        const keepOldMicros = keepOldMs * 1_000;
        await run(exchange, {
          step: "rotate",
          id,
          from,
          digest,
          keepOldMicros,
          ...ttlMs !== undefined && { expiresAtMicros: token.expiresAtMicros },
          by: caller.made?.id,
        });
        return answerSecret(exchange, token, secret);
      },
    }),
    route({
      ...limitRoute,
      method: "PUT",
      operation: "setTokenLimit",
      summary: "Set or change a token's rate limit; its secret and open streams are not affected",
      body: { title: "TokenLimit", ...schemaOf(limitFields) },
      async handle(exchange) {
        checkIsAdmin(exchange.caller);
        const { requestsPerSecond } = readFields(limitFields, (await exchange.readMessage()).value);
        const token = await limited(exchange, requestsPerSecond);
        return unstored(
          exchange.answerObject(madeObject(token, exchange.context.cluster.nowMicros())),
        );
      },
    }),
    route({
      ...limitRoute,
      method: "DELETE",
      operation: "removeTokenLimit",
      summary: "Remove a token's rate limit",
      async handle(exchange) {
        checkIsAdmin(exchange.caller);
        const token = await limited(exchange, undefined);
        return unstored(
          exchange.answerObject(madeObject(token, exchange.context.cluster.nowMicros())),
        );
      },
    }),
    route({
      ...common,
      method: "DELETE",
      path: `${path}/{id}`,
      operation: "revokeToken",
      // A leaked token can exhaust its issuer's rate limit; the issuer must still revoke it.
      traits: { ...traits.localAdmin, isRateLimited: false },
      summary: "Revoke a token, even one that has expired",
      parameters: {
        id: "Token ID",
        made:
          "Whether to also revoke the tokens that it issued, recursively; required if there are any",
      },
      query: { made: flag },
      answer: objectSchema("TokensRevoked", { revoked: listSchema({ type: "string" }) }),
      problems: [...problems, "not_found"],
      async handle(exchange, { made: cascades }) {
        checkIsAdmin(exchange.caller);
        const tokens = await tokensOf(exchange);
        const id = exchange.path.slice(path.length + 1);
        managed(
          exchange.caller,
          tokens.get(id) ?? expiredTokensOf(exchange).find((one) => one.id === id),
        );
        const descendants = living(exchange, tokens.descendantsOf(id));
        if (cascades === undefined && descendants.length > 0) throw hasDescendants(descendants);
        // Without a choice, a descendant that is issued concurrently must not survive.
        await run(exchange, { step: "revoke", id, withMade: cascades ?? true });
        const revoked = cascades === true ? descendants.map((token) => token.id) : [];
        return exchange.answerObject({ revoked: [id, ...revoked] });
      },
    }),
  ]);
}

async function create(
  exchange: MainExchange<TypeOf<typeof secretSchema>>,
  { value, bytes }: { readonly value: unknown; readonly bytes: Uint8Array },
  authenticator: Authenticator,
): Promise<Response> {
  const { caller, context: { cluster, node } } = exchange;
  const { name, ttl: ttlMs, ...asked } = readFields(createFields, value);
  const identity = identityOf(exchange, () => ({ scope: [path], content: [], body: bytes }));
  const isRecorded = identity !== undefined && node.protocol() >= 20;
  if (asked.rights.length === 0) throw unreadable({ field: "rights" }, "it is empty");
  const rights = asked.rights.map((right, place) => readRight(right, `rights[${place}]`));
  // The tokens of a sign-up escape the limits of their issuer.
  if (!caller.rights.isAll && rights.some(({ can }) => can === "create")) {
    throw forbidden("admin", "all keys to grant the create permission");
  }
  const newTenant = signUpPrefixOf(caller, rights);
  const claim = newTenant === undefined
    ? undefined
    : await claimOf(exchange, newTenant, authenticator);
  for (const { prefix } of claim ? [] : rights) caller.rights.checkPrefix("admin", prefix);
  const bounds = claim
    ? { ...claim, lastDropVersion: 0 }
    : await boundsOfNewToken(exchange, rights);
  const id = randomBytes(8).toString("hex");
  const { secret, digest } = newSecret(id);
  const createdAtMicros = Math.floor(cluster.nowMicros());
  // Makers that are gone can revoke nothing, and a line of them would have no end.
  const earlier = (caller.made?.makers ?? []).filter((maker, place, { length }) =>
    place === length - 1 || cluster.access.tokens.get(maker) !== undefined
  );
  const token: MadeToken = {
    id,
    name,
    rights,
    digest,
    makers: [caller.id, ...earlier],
    tenant: caller.rights.isAll || claim ? id : caller.tenant,
    createdAtMicros,
    ...isRecorded && { request: identity.id.toHex() + identity.fingerprint.toHex() },
    ...bounds,
    expiresAtMicros: ttlMs === undefined ? undefined : createdAtMicros + ttlMs * 1_000,
    requestsPerSecond: asked.requestsPerSecond ??
      (claim ? undefined : caller.made?.requestsPerSecond),
  };
  if (claim === undefined) {
    checkLifetime(caller, token);
    checkRate(caller, token);
  }
  try {
    await run(exchange, { step: "create", token });
  } catch (error) {
    if (!(error instanceof RequestError) || !isRecorded) throw error;
    return await reissue(exchange, { token, refusal: error }, authenticator);
  }
  try {
    if (claim !== undefined) await confirmClaim(exchange, claim);
  } catch (error) {
    // Unless a retry has got a secret, a token that stays only keeps the name taken.
    await run(exchange, { step: "revoke", id, withMade: false, digest });
    throw error;
  }
  return answerSecret(exchange, token, secret);
}

/**
 * Responds with another secret of the token that an earlier attempt of the request has created.
 *
 * @throws {RequestError} The refusal, if there is no such token or it is in use.
 */
async function reissue(
  exchange: MainExchange<TypeOf<typeof secretSchema>>,
  { token: { name, request }, refusal }: {
    readonly token: MadeToken;
    readonly refusal: RequestError;
  },
  { uses }: Authenticator,
): Promise<Response> {
  if (refusal.code !== "refused" || request === undefined) throw refusal;
  const earlier = (await tokensOf(exchange)).named(name);
  if (earlier?.request !== request || uses.lastOf(earlier) !== undefined) throw refusal;
  const { id, claimedPrefix, historyFrom = 0 } = earlier;
  // The earlier attempt may have ended before this check.
  if (claimedPrefix !== undefined) await confirmClaim(exchange, { claimedPrefix, historyFrom });
  const { secret, digest } = newSecret(id);
  await run(exchange, { step: "reissue", id, request, digest, by: exchange.caller.made?.id });
  return answerSecret(exchange, earlier, secret);
}

/** Changes the rate limit of the token in the path, and returns the changed token. */
async function limited(
  exchange: MainExchange,
  requestsPerSecond: number | undefined,
): Promise<MadeToken> {
  const { caller } = exchange;
  const asked = exchange.path.slice(path.length + 1, -"/limit".length);
  const token = await livingToken(exchange, asked);
  // A change of its own limit could undo a concurrent one by its issuer.
  if (token.id === caller.id) {
    throw new RequestError(
      "forbidden",
      "A token cannot change its own rate limit: use its issuer's",
    );
  }
  if (!token.makers.includes(caller.id) && !caller.rights.isAll) {
    throw forbidden("admin", "all keys to limit a token that it did not issue");
  }
  const changed = { ...token, requestsPerSecond };
  if (!sharesRate(caller, token)) checkRate(caller, changed);
  await run(exchange, { step: "limit", id: token.id, requestsPerSecond, by: caller.made?.id });
  return changed;
}

/** Returns a token with a later expiry time. An earlier one could let its descendants outlive it. */
async function renewed(
  { context: { cluster, node }, deadlineMs }: MainExchange,
  token: MadeToken,
  ttlMs: number,
): Promise<MadeToken> {
  const expiresAtMicros = Math.floor(cluster.nowMicros()) + ttlMs * 1_000;
  if (expiresAtMicros < (token.expiresAtMicros ?? Infinity)) {
    const end = timeOrNull(token.expiresAtMicros);
    const found = end === null ? "never expires" : `expires at ${end}`;
    throw unreadable({ field: "ttl" }, `it can only extend the token, which ${found}`);
  }
  const { downgradeProtocol } = await node.upgrade.status({ deadlineMs, ignoresStandbys: true });
  if (downgradeProtocol !== null) {
    const message = "Cannot extend a token before the upgrade is finalized: create a new one";
    throw new RequestError("upgrading", message);
  }
  return { ...token, expiresAtMicros };
}

function readRight(given: unknown, where: string): Right {
  const { prefix: text, prefixBase64, can, partial, all } = readFields(rightFields, given, where);
  const place = { field: `${where}.prefix` };
  const prefix = text ?? prefixBase64;
  const allKeysAdvice = 'set "all": true instead (--all LEVEL in the CLI)';
  if (can === "create" && (prefix?.endsWith("/") !== true || countWildcards(prefix) > 0)) {
    throw unreadable(
      place,
      "the create permission needs the prefix before the tenants' names, such as t/",
    );
  }
  if (all === true) {
    if (prefix === undefined) return { prefix: "", can };
    throw unreadable(place, "it cannot be combined with all");
  }
  if (prefix === undefined) {
    throw unreadable(place, `it is missing; for all keys, ${allKeysAdvice}`);
  }
  if (text !== undefined && prefixBase64 !== undefined) {
    throw unreadable(place, "it cannot be combined with prefixBase64");
  }
  if (prefix.length > prefixSizeBytesMax) {
    const message = `Cannot read ${place.field}: it must be at most ${prefixSizeBytesMax} bytes`;
    throw new RequestError("invalid_request", message, { ...place, limit: prefixSizeBytesMax });
  }
  checkNewPrefix(prefix, { ...place, isPartialAllowed: partial === true, allKeysAdvice });
  return { prefix, can };
}

function hasDescendants(descendants: readonly MadeToken[]): RequestError {
  const names = descendants.slice(0, namedCountMax).map(({ name }) => name).join(", ");
  const more = descendants.length > namedCountMax ? ", ..." : "";
  const message = `Cannot revoke a token whose descendants are valid (${names}${more}): revoke ` +
    "them too with made=true, or keep them with made=false (--cascade or --keep-descendants in " +
    "the CLI)";
  return new RequestError("refused", message, { reason: "has_descendants" });
}

function checkIsAdmin({ rights }: Caller): void {
  if (!rights.granted.some(({ can }) => can === "admin")) throw forbidden("admin", "a prefix");
}

/** Checks that a token ends no later than the secret of a caller. */
function checkLifetime({ endsAtMicros = Infinity }: Caller, token: MadeToken): void {
  if ((token.expiresAtMicros ?? Infinity) <= endsAtMicros) return;
  const message = `Cannot issue a token that outlives the caller's, which expires at ${
    timeText(endsAtMicros)
  }`;
  throw new RequestError("forbidden", message, { field: "ttl" });
}

/** Checks that a token runs no faster than a caller. */
function checkRate({ made }: Caller, token: MadeToken): void {
  const rate = made?.requestsPerSecond ?? Infinity;
  if ((token.requestsPerSecond ?? Infinity) <= rate) return;
  const message = `A token must not exceed the caller's rate limit of ${rate}`;
  throw new RequestError("forbidden", message, { field: "requestsPerSecond" });
}

/** Tells whether the caller's rate limit binds a token, whatever that token's own limit is. */
function sharesRate({ id, tenant }: Caller, token: MadeToken): boolean {
  return token.tenant === tenant && token.makers.includes(id);
}

/** Returns the tokens, with all changes that were answered. Some may have expired. */
async function tokensOf(exchange: MainExchange): Promise<TokenTable> {
  const { deadlineMs, context: { cluster } } = exchange;
  if (cluster.access.isClosed || cluster.isAccessBehind) {
    await cluster.refreshAccess({ deadlineMs });
  }
  // This node may have learnt of it just now.
  if (exchange.caller.isEnded === true) throw tokenEnded();
  return cluster.access.tokens;
}

function living({ context }: MainExchange, tokens: readonly MadeToken[]): MadeToken[] {
  const nowMicros = context.cluster.nowMicros();
  return tokens.filter(({ expiresAtMicros = Infinity }) => expiresAtMicros > nowMicros);
}

/** Returns a valid token that the caller administers. */
async function livingToken(exchange: MainExchange, id: string): Promise<MadeToken> {
  const token = (await tokensOf(exchange)).get(id);
  return managed(exchange.caller, living(exchange, token ? [token] : []).at(0));
}

type Revocable = Pick<MadeToken, "id" | "rights">;

/** Returns the expired tokens whose secrets the cluster still recognizes. */
function expiredTokensOf({ context: { cluster } }: MainExchange): Revocable[] {
  const { tokens, endedTokens = [] } = cluster.access;
  const nowMicros = cluster.nowMicros();
  return [
    ...endedTokens.flatMap(({ id, expired }) => expired ? [{ id, rights: expired.rights }] : []),
    ...tokens.expiredBy(nowMicros),
  ];
}

/** A revoked token's permissions are not kept, so a limited caller sees it only if it has issued it. */
function endedTokensOf(
  exchange: MainExchange,
): { id: string; name: string; revocable?: boolean }[] {
  const { caller, context: { cluster } } = exchange;
  const revocable = new Set(
    expiredTokensOf(exchange).filter((one) => manages(caller, one)).map(({ id }) => id),
  );
  const { tokens, endedTokens = [] } = cluster.access;
  const nowMicros = cluster.nowMicros();
  const expired = tokens.expiredBy(nowMicros);
  return [...endedTokens, ...expired]
    .filter(({ id, makers }) =>
      caller.rights.isAll || makers.includes(caller.id) || revocable.has(id)
    )
    .slice(-2 * pageLengthMax)
    .map(({ id, name }) => ({ id, name, ...revocable.has(id) && { revocable: true } }));
}

function manages({ rights }: Caller, token: Revocable): boolean {
  return token.rights.every(({ prefix }) => rights.covers("admin", prefixRange(prefix)));
}

function managed<Token extends Revocable>(caller: Caller, token: Token | undefined): Token {
  if (token !== undefined) {
    if (manages(caller, token)) return token;
    throw forbidden("admin", "all prefixes of that token");
  }
  // The id is not shown: somebody may have sent a whole token in its place.
  throw new RequestError("not_found", "No API-issued token has this ID");
}

async function run({ context, deadlineMs }: MainExchange, change: AccessChange): Promise<void> {
  const outcome = await context.cluster.run({ kind: "access", change }, { deadlineMs });
  if (outcome.isDone) return;
  const { code: reason } = outcome;
  const message = `Operation refused: ${outcome.reason}`;
  switch (reason) {
    case "too_many_tokens": {
      // Only the limit of an unfinalized upgrade is this low.
      const isUpgrading = context.cluster.access.tokens.size <= tokenCountMax();
      const limit = isUpgrading ? tokenCountMax() : accessLimits.tokenCount;
      throw new RequestError("invalid_request", message, { reason, limit });
    }
    case "tokens_too_large":
      throw new RequestError("invalid_request", message, { reason, limit: accessLimits.sizeBytes });
    case "too_many_made":
      throw new RequestError("invalid_request", message, { reason, limit: accessLimits.madeCount });
    case "tokens_reserved":
      throw new RequestError("invalid_request", message, { reason });
    case "unknown_token":
      if (change.step !== "reissue") throw new RequestError("not_found", message);
      throw new RequestError(
        "outcome_unknown",
        "An earlier attempt has withdrawn its token; retry",
      );
    case "tenant_exists":
      throw tenantExists(claimedPrefixOf(context.cluster.access.tokens, change) ?? "");
    case "unknown_maker":
      throw tokenEnded();
    case "upgrading":
      throw new RequestError(reason, message);
    default:
      throw new RequestError(reason === "changing" ? reason : "refused", message, { reason });
  }
}

function claimedPrefixOf(tokens: TokenTable, change: AccessChange): string | undefined {
  if (change.step === "reissue") return tokens.get(change.id)?.claimedPrefix;
  return change.step === "create" ? change.token.claimedPrefix : undefined;
}

function newSecret(id: string): { secret: string; digest: string } {
  const secret = `${madePrefix}${id}_${randomBytes(32).toString("hex")}`;
  return { secret, digest: hash("sha256", secret) };
}

function answerSecret(
  exchange: MainExchange<TypeOf<typeof secretSchema>>,
  made: MadeToken,
  token: string,
): Response {
  const expiresAt = timeOrNull(made.expiresAtMicros);
  return unstored(exchange.answerObject({ id: made.id, token, expiresAt }));
}

function unstored(response: Response): Response {
  response.headers.set("cache-control", "no-store");
  return response;
}

function rightObjects(rights: readonly Right[]) {
  return rights.map(({ prefix, can }) => ({
    ...prefixDetails(prefix),
    can,
    ...isPartialName(prefix) && { partial: true },
  }));
}
