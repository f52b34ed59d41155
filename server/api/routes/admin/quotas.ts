/**
 * `/v1/admin/quotas`: bounds for the bytes that prefixes take on disk.
 *
 * @module
 */
import { ignore, latin1Bytes, latin1Decode } from "../../../../storage/env/mod.ts";
import { type Quota, quotaCountMax, ShardError } from "../../../node/mod.ts";
import type { Quotas } from "../../../requests/access/quotas.ts";
import { parseSize, sizeHint } from "../../../config/values.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import {
  base64,
  integer,
  integerText,
  readFields,
  required,
  schemaOf,
  text,
  unreadable,
} from "../../../formats/fields.ts";
import { checkPattern } from "../../../formats/rule_patterns.ts";
import { prefixSelectionQuery } from "../../../formats/parameters.ts";
import { described, listSchema, objectSchema, prefixProperties } from "../../../formats/schemas.ts";
import { selectedPrefix } from "./partitions.ts";
import { fullestInstances, quotaObject, quotaObjects, quotasUnder } from "./quota_lists.ts";

const path = "/v1/admin/quotas";
const refreshMsMax = 1_000;
const pageCountDefault = 256;
const pageCountMax = 1_000;
const byteCount = integer(0, Number.MAX_SAFE_INTEGER);
const quotaFields = {
  bytes: required({
    rule: "a size such as 10GiB, or a number of bytes",
    hintOf: sizeHint,
    schema: { anyOf: [{ type: "string" }, byteCount.schema] },
    parse: (given: unknown) =>
      byteCount.parse(typeof given === "string" ? parseSize(given) : given),
  }),
};
const quotaSchema = objectSchema("Quota", {
  ...prefixProperties,
  kind: {
    enum: ["prefix", "pattern", "instance"],
    description:
      "A pattern shows the usage of its fullest instance. An instance has its limit from a pattern",
  } as const,
  bytes: described("integer", "Limit of `live`; `retained` may take twice as much"),
  used: described("integer", "The sum of `live` and `retained`"),
  live: described("integer", "Bytes of current values in one replica of each shard"),
  retained: described("integer", "Bytes of old versions that can still be read"),
  exceeded: described("boolean", "True while writes are refused"),
});

export const quotasSchema = objectSchema("Quotas", {
  quotas: listSchema(quotaSchema),
  "more?": described("boolean", "True if `limit` has cut the list"),
  "next?": described(
    "string",
    "The `after` of the next page. The instances of a pattern have no pages",
  ),
});

/** Routes of quotas. */
export function quotaRoutes(quotas: Quotas) {
  return tagged("Security", [
    route({
      method: "GET",
      path,
      operation: "listQuotas",
      traits: traits.dataRead,
      access: "token",
      summary: "List the quotas that the token can read, or the fullest instances of a pattern",
      parameters: { after: "The `next` of the previous page" },
      query: { prefix: text, after: base64, limit: integerText(1, pageCountMax) },
      answer: quotasSchema,
      async handle(exchange, { prefix = "", after: position, limit = pageCountDefault }) {
        await catchUp(exchange);
        const after = position && latin1Decode(position, 0, position.length);
        const selection = { prefix, after, limit, rights: exchange.caller.rights };
        const pattern = quotas.rules.patterns.find((one) => one.prefix === prefix);
        if (pattern !== undefined && after !== undefined) {
          throw unreadable({ parameter: "after" }, "the instances of a pattern have no pages");
        }
        const select = () =>
          pattern ? fullestInstances(quotas, pattern, selection) : quotasUnder(quotas, selection);
        const prefixes = select().flatMap((one) => one.isPattern ? [] : one.prefix);
        await quotas.refresh(prefixes, exchange.deadlineMs);
        const listed = select();
        const more = listed.length > limit;
        return exchange.answerObject({
          quotas: quotaObjects(quotas, listed.slice(0, limit)),
          ...more && { more },
          ...more && !pattern && { next: latin1Bytes(listed[limit - 1].prefix).toBase64() },
        });
      },
    }),
    route({
      method: "PUT",
      path,
      operation: "setQuota",
      traits: traits.dataAdmin,
      summary: "Set the storage quota of a prefix, or of each instance of a pattern",
      query: prefixSelectionQuery,
      body: { title: "QuotaBound", ...schemaOf(quotaFields) },
      answer: quotaSchema,
      problems: [...writeProblems, "refused", "upgrading"],
      async handle(exchange, query) {
        const prefix = selectedPrefix(query);
        const { bytes } = readFields(quotaFields, (await exchange.readMessage()).value);
        const isPattern = patternFlagOf(exchange, prefix);
        const quota = { prefix, sizeBytesMax: bytes, isPattern };
        await change(exchange, quota);
        await catchUp(exchange);
        await quotas.refresh(isPattern ? [] : [prefix], exchange.deadlineMs);
        // A concurrent request may have removed it.
        const [shown = quotaObject({ ...quota, liveBytes: 0, retainedBytes: 0 }, isPattern)] =
          quotaObjects(quotas, [quota]);
        return exchange.answerObject(shown);
      },
    }),
    route({
      method: "DELETE",
      path,
      operation: "removeQuota",
      traits: traits.dataAdmin,
      summary: "Remove the storage quota of a prefix",
      query: prefixSelectionQuery,
      answer: objectSchema("QuotaRemoved", { deleted: "boolean" }),
      problems: [...writeProblems, "refused"],
      async handle(exchange, query) {
        const prefix = selectedPrefix(query);
        const { cluster } = exchange.context;
        await cluster.refreshAccess({ deadlineMs: exchange.deadlineMs });
        const deleted = cluster.access.quotas.some((quota) => quota.prefix === prefix);
        if (deleted) await change(exchange, { prefix });
        await catchUp(exchange);
        await quotas.refresh([], exchange.deadlineMs);
        return exchange.answerObject({ deleted });
      },
    }),
  ]);
}

/** Waits until this node has the last change of the quotas. Without a leader, it keeps those that it knows. */
async function catchUp({ context: { cluster, clock } }: MainExchange): Promise<void> {
  const deadlineMs = clock.monotonicMs() + refreshMsMax;
  await cluster.refreshAccess({ deadlineMs }).catch(ignore(ShardError));
}

/** Returns whether a new quota's prefix is a pattern. @throws {RequestError} if it cannot be one. */
function patternFlagOf({ context }: MainExchange, prefix: string): true | undefined {
  if (!checkPattern(prefix)) return undefined;
  if (context.node.protocol() >= 20) return true;
  throw upgrading("set a quota on a pattern");
}

function upgrading(action: string): RequestError {
  const message = `Cannot ${action} until the upgrade of the cluster is finalized`;
  return new RequestError("upgrading", message);
}

async function change(
  { context: { cluster, node }, deadlineMs }: MainExchange,
  quota: Pick<Quota, "prefix"> & Partial<Quota>,
): Promise<void> {
  const change = { step: "quota", ...quota } as const;
  const outcome = await cluster.run({ kind: "access", change }, { deadlineMs });
  if (outcome.isDone) return;
  const message = `Cannot change the quota: ${outcome.reason}`;
  if (outcome.code !== "too_many_quotas") {
    throw new RequestError("refused", message, { reason: outcome.code });
  }
  const limit = quotaCountMax(node.protocol(), quota.isPattern);
  throw node.protocol() < 20
    ? upgrading(`set more than ${limit} quotas`)
    : new RequestError("invalid_request", message, { limit });
}
