/**
 * `/v1/admin/quotas`: bounds for the bytes that prefixes take on disk.
 *
 * @module
 */
import { ignore } from "../../../../storage/env/mod.ts";
import { prefixRange, quotaCountMax, ShardError } from "../../../node/mod.ts";
import type { Quotas, QuotaUse } from "../../../requests/access/quotas.ts";
import { parseSize, sizeHint } from "../../../config/values.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { integer, readFields, required, schemaOf, text } from "../../../formats/fields.ts";
import { prefixDetails } from "../../../formats/keys.ts";
import { prefixSelectionQuery } from "../../../formats/parameters.ts";
import { described, listSchema, objectSchema, prefixProperties } from "../../../formats/schemas.ts";
import { selectedPrefix } from "./partitions.ts";

const path = "/v1/admin/quotas";
const refreshMsMax = 1_000;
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
  bytes: described("integer", "Quota in bytes"),
  used: described(
    "integer",
    "Bytes in one replica of each shard, including old versions; up to 10 s stale",
  ),
  exceeded: described("boolean", "True while writes are refused"),
});

export const quotasSchema = objectSchema("Quotas", { quotas: listSchema(quotaSchema) });

/** Routes of quotas. */
export function quotaRoutes(quotas: Quotas) {
  return tagged("Security", [
    route({
      method: "GET",
      path,
      operation: "listQuotas",
      traits: traits.dataRead,
      access: "token",
      summary: "List the quotas of the prefixes that the token can read",
      query: { prefix: text },
      answer: quotasSchema,
      async handle(exchange, { prefix: start = "" }) {
        const { rights } = exchange.caller;
        const shown = (await newestUses(exchange, quotas)).filter(({ prefix }) =>
          prefix.startsWith(start) && rights.covers("read", prefixRange(prefix))
        );
        return exchange.answerObject({ quotas: shown.map(quotaObject) });
      },
    }),
    route({
      method: "PUT",
      path,
      operation: "setQuota",
      traits: traits.dataAdmin,
      summary: "Set the storage quota of a prefix",
      query: prefixSelectionQuery,
      body: { title: "QuotaBound", ...schemaOf(quotaFields) },
      answer: quotaSchema,
      problems: [...writeProblems, "refused"],
      async handle(exchange, query) {
        const prefix = selectedPrefix(query);
        const { bytes } = readFields(quotaFields, (await exchange.readMessage()).value);
        await change(exchange, prefix, bytes);
        const uses = await newestUses(exchange, quotas);
        const usedBytes = uses.find((use) => use.prefix === prefix)?.usedBytes ?? 0;
        const use = { prefix, sizeBytesMax: bytes, usedBytes, isExceeded: usedBytes > bytes };
        return exchange.answerObject(quotaObject(use));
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
        if (deleted) await change(exchange, prefix, undefined);
        await newestUses(exchange, quotas);
        return exchange.answerObject({ deleted });
      },
    }),
  ]);
}

/** Returns the quotas once this node has the last change, and figures for it. Without a leader: as it knows them. */
async function newestUses(
  { context: { cluster, clock } }: MainExchange,
  quotas: Quotas,
): Promise<readonly QuotaUse[]> {
  const deadlineMs = clock.monotonicMs() + refreshMsMax;
  await cluster.refreshAccess({ deadlineMs }).catch(ignore(ShardError));
  await quotas.looked;
  return quotas.uses;
}

async function change(
  { context: { cluster }, deadlineMs }: MainExchange,
  prefix: string,
  sizeBytesMax: number | undefined,
): Promise<void> {
  const change = { step: "quota", prefix, sizeBytesMax } as const;
  const outcome = await cluster.run({ kind: "access", change }, { deadlineMs });
  if (outcome.isDone) return;
  const message = `Cannot change the quota: ${outcome.reason}`;
  throw outcome.code === "too_many_quotas"
    ? new RequestError("invalid_request", message, { limit: quotaCountMax })
    : new RequestError("refused", message, { reason: outcome.code });
}

function quotaObject({ prefix, sizeBytesMax, usedBytes, isExceeded }: QuotaUse) {
  return { ...prefixDetails(prefix), bytes: sizeBytesMax, used: usedBytes, exceeded: isExceeded };
}
