/**
 * `/v1/leases`: grants, renews, inspects, lists and revokes leases.
 *
 * @module
 */
import {
  type Database,
  etcdIdOf,
  grantVersionOf,
  isEtcdLease,
  isLeaseId,
  leaseIdOfEtcd,
  leaseLimits,
  type LeaseRequest,
  type LeaseResult,
  type LeaseSummary,
  type RequestIdentity,
} from "../../../node/mod.ts";
import { latin1Bytes } from "../../../../storage/env/mod.ts";
import { forbidden } from "../../../requests/access/rights.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { readProblems, route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { RequestError } from "../../../formats/errors.ts";
import {
  duration,
  integerText,
  readFields,
  required,
  schemaOf,
  textField,
} from "../../../formats/fields.ts";
import { keyText } from "../../../formats/keys.ts";
import { leaseRefusal } from "../../../formats/leases.ts";
import { freshnessQuery } from "../../../formats/parameters.ts";
import { described, listSchema, nullable, objectSchema } from "../../../formats/schemas.ts";
import { timeText } from "../../../formats/times.ts";
import { identityOf, refusalOf } from "./commands.ts";

type Done = Extract<LeaseResult, { outcome: "done" }>;

const pathPrefix = "/v1/leases/";
const pageCountDefault = 100;
const pageCountMax = 1_000;

const etcdId = textField(
  "a signed 64-bit integer other than 0, as a string",
  (given) =>
    /^-?[1-9]\d{0,18}$/.test(given) && BigInt.asIntN(64, BigInt(given)) === BigInt(given)
      ? given
      : undefined,
);
const grantFields = { ttl: required(duration(leaseLimits.ttlMsMin, leaseLimits.ttlMsMax)), etcdId };
const etcdGrantFields = {
  ttl: required(duration(leaseLimits.ttlMsMin, leaseLimits.etcdTtlMsMax)),
  etcdId,
};
const cursor = textField("the cursor of a page", (given) => isLeaseId(given) ? given : undefined);
const emptyValue = { bytes: new Uint8Array(0), contentType: "" };
const text = { type: "string" } as const;
const parameters = { id: "Lease ID" };
const granted = {
  id: "string",
  ttlMs: described("integer", "Time to live after each renewal"),
} as const;
const summary = {
  ...granted,
  token: described("string", "ID of the token that owns it; empty without authentication"),
  "grantedAt?": described("string", "Time of the grant, unless the lease has an `etcdId`"),
  "etcdId?": described("string", "Its ID in etcd's API, if it was granted with one"),
} as const;
const lease = objectSchema("Lease", granted);

/** Routes of leases. */
export const leaseRoutes = tagged("Leases", [
  route({
    method: "POST",
    path: "/v1/leases",
    operation: "grantLease",
    traits: { ...traits.dataWrite, retry: "generated_key" },
    workload: "write",
    access: "token",
    summary: "Grant a lease",
    headers: ["Idempotency-Key"],
    body: { title: "LeaseGrant", ...schemaOf(grantFields) },
    answer: lease,
    problems: [...writeProblems, "lease_not_found", "lease_exists", "lease_limit_exceeded"],
    async handle(exchange) {
      checkMayAttach(exchange);
      const { value } = await exchange.readMessage();
      const { ttl, etcdId } = readFields(
        Object(value).etcdId ? etcdGrantFields : grantFields,
        value,
      );
      const ttlMs = Math.ceil(ttl);
      const identity = identityOf(
        exchange,
        () => ({
          scope: ["POST", "/v1/leases"],
          content: [String(ttlMs), ...etcdId ? [etcdId] : []],
        }),
      );
      const chosen = etcdId === undefined ? undefined : BigInt(etcdId);
      const done = await grantLease(exchange, { ttlMs, etcdId: chosen, identity });
      exchange.advanceSession(done.version ?? 0);
      return exchange.answerObject({ id: done.id, ttlMs });
    },
  }),
  route({
    method: "GET",
    path: "/v1/leases",
    operation: "listLeases",
    traits: traits.dataRead,
    workload: "read",
    access: "token",
    summary: "List the token's leases, or all for an administrator",
    query: { limit: integerText(1, pageCountMax), cursor, ...freshnessQuery },
    answer: objectSchema("Leases", {
      leases: listSchema(objectSchema("LeaseSummary", summary)),
      cursor: nullable(text),
    }),
    problems: [...readProblems, "upgrading"],
    async handle(exchange, { limit = pageCountDefault, cursor: after, ...consistency }) {
      const freshness = exchange.freshness(consistency);
      const { caller, context, deadlineMs } = exchange;
      // Leases belong to no key, so the owner filters them instead of key permissions.
      const database = context.database as Pick<Database, "read" | "fresh">;
      const owner = caller.rights.isAll ? undefined : caller.id;
      const question = { range: {}, limit, after, owner };
      const at = await database.fresh({ deadlineMs, freshness });
      const { leases, hasMore } = await database.read("leases", question, { deadlineMs, at });
      exchange.advanceSession(at);
      return exchange.answerObject({
        leases: leases.map(summaryOf),
        cursor: hasMore ? leases[leases.length - 1].id : null,
      });
    },
  }),
  route({
    method: "PUT",
    path: "/v1/leases/{id}",
    operation: "renewLease",
    // It writes nothing, and a refusal could cost the holder its keys.
    traits: { ...traits.dataRead, isRateLimited: false },
    isNeverShed: true,
    access: "token",
    summary: "Renew a lease",
    parameters,
    answer: lease,
    problems: [...readProblems, "upgrading", "lease_not_found"],
    async handle(exchange) {
      const { id, ttlMs } = await runOnPath(exchange, "renew");
      return exchange.answerObject({ id, ttlMs });
    },
  }),
  route({
    method: "GET",
    path: "/v1/leases/{id}",
    operation: "getLease",
    traits: traits.dataRead,
    workload: "read",
    access: "token",
    summary: "Show a lease and its keys",
    parameters,
    answer: objectSchema("LeaseDetails", {
      ...summary,
      remainingMs: described("integer", "Time left without a renewal"),
      keys: described(listSchema(text), "The attached keys that are UTF-8, in order"),
      "keysBase64?": described(listSchema(text), "Base64 of the other attached keys"),
    }),
    problems: [...readProblems, "upgrading", "lease_not_found"],
    async handle(exchange) {
      const { keys = [], remainingMs = 0, ...found } = await runOnPath(exchange, "inspect");
      exchange.advanceSession(found.version ?? 0);
      // The token may have lost a permission since it attached them.
      const shown = keys.filter((key) => exchange.caller.rights.has("read", key));
      const binary = shown.filter((key) => keyText(key) === undefined);
      return exchange.answerObject({
        ...summaryOf(found),
        remainingMs,
        keys: shown.flatMap((key) => keyText(key) ?? []),
        ...binary.length > 0 && { keysBase64: binary.map((key) => latin1Bytes(key).toBase64()) },
      });
    },
  }),
  route({
    method: "DELETE",
    path: "/v1/leases/{id}",
    operation: "revokeLease",
    traits: traits.dataWrite,
    workload: "write",
    access: "token",
    summary: "Revoke a lease and delete its keys",
    parameters,
    answer: objectSchema("LeaseRevoked", { id: "string", revoked: { const: true } }),
    problems: [...writeProblems, "lease_not_found"],
    async handle(exchange) {
      const { id, version = 0 } = await runOnPath(exchange, "revoke");
      exchange.advanceSession(version);
      return exchange.answerObject({ id, revoked: true });
    },
  }),
]);

/** Grants a lease. @throws {RequestError} @throws {ShardError} */
export function grantLease(
  exchange: Exchange,
  { ttlMs, etcdId, identity }: {
    readonly ttlMs: number;
    readonly etcdId?: bigint;
    readonly identity?: RequestIdentity;
  },
): Promise<Done> {
  const { random } = exchange.context;
  const id = (identity?.id ?? random?.bytes(16) ?? crypto.getRandomValues(new Uint8Array(16)))
    .toHex();
  const request = { id, fingerprint: identity?.fingerprint.toHex() ?? id, scope: identity?.scope };
  const { caller: { id: token, tenant }, isShared } = exchange;
  const lease = etcdId === undefined ? id.slice(0, 8) : leaseIdOfEtcd(etcdId);
  return run(exchange, { op: "grant", lease, token, ttlMs, tenant, isShared, request });
}

/** Renews, inspects or revokes a lease. @throws {RequestError} @throws {ShardError} */
export function runOnLease(
  exchange: Pick<Exchange, "context" | "caller" | "deadlineMs">,
  op: "renew" | "inspect" | "revoke",
  lease: string,
): Promise<Done> {
  const { id: token, rights: { isAll: isAdmin } } = exchange.caller;
  return run(exchange, { op, lease, token, isAdmin });
}

/** A lease is for a token that can write somewhere. @throws {RequestError} `forbidden`, `quota_exceeded`. */
export function checkMayAttach({ caller, quotas }: Exchange): void {
  const writable = caller.rights.granted.filter(({ can }) => can === "write" || can === "admin");
  if (writable.length === 0) throw forbidden("write", "some prefix");
  const refusals = writable.map(({ prefix: key }) =>
    quotas.refusalOf?.({ kind: "put", key, value: emptyValue })
  );
  if (!refusals.includes(undefined)) throw refusals[0];
}

function summaryOf({ id, ttlMs, owner }: LeaseSummary) {
  return isEtcdLease(id)
    ? { id, ttlMs, token: owner, etcdId: String(etcdIdOf(id)) }
    : { id, ttlMs, token: owner, grantedAt: timeText(grantVersionOf(id)) };
}

function runOnPath(exchange: Exchange, op: "renew" | "inspect" | "revoke"): Promise<Done> {
  const lease = exchange.path.slice(pathPrefix.length);
  if (!isLeaseId(lease)) throw leaseRefusal({ reason: "lease_not_found", lease });
  return runOnLease(exchange, op, lease);
}

async function run(
  { context, deadlineMs }: Pick<Exchange, "context" | "deadlineMs">,
  request: LeaseRequest,
): Promise<Done> {
  const result = await context.database.lease(request, { deadlineMs });
  const { outcome } = result;
  if (outcome === "done") return result;
  if (outcome === "request_mismatch") throw refusalOf({ outcome });
  if (outcome !== "too_many_leases" && outcome !== "share_exceeded") {
    throw leaseRefusal({
      reason: outcome,
      lease: request.op === "grant" ? undefined : request.lease,
    });
  }
  const limit = leaseLimits.leaseCountMax;
  const cause = outcome === "share_exceeded"
    ? `the tenant has its share of the ${limit} in the shard`
    : `the shard has ${limit} already`;
  const message = `Cannot grant a lease: ${cause}; revoke some, or attach more keys to each`;
  throw new RequestError("lease_limit_exceeded", message, { limit });
}
