/**
 * `/v1/admin/analyze` and `/v1/admin/statistics`: draws the samples that the planner uses, and shows what they tell.
 *
 * Every node plans by samples of its own. So the job asks all nodes.
 *
 * @module
 */
import { type FieldStatistics, fieldTypes, type Scalar } from "../../../node/mod.ts";
import { latin1Bytes } from "../../../../storage/env/mod.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { NodeQuestion } from "../../../requests/context/node_question.ts";
import { readProblems, route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { readFields, schemaOf, text } from "../../../formats/fields.ts";
import {
  checkKey,
  encodedBytes,
  keyText,
  plainBytes,
  prefixDetails,
} from "../../../formats/keys.ts";
import { timeoutMsMax } from "../../../formats/limits.ts";
import { described, durationSchema, listSchema, objectSchema } from "../../../formats/schemas.ts";
import { jobResponse, type Jobs } from "./jobs.ts";
import { oneAtATime } from "./one_at_a_time.ts";
import { readPrefix } from "./vacuum.ts";
import { ageText } from "../../../formats/times.ts";
import { responseNumber } from "../../../formats/numbers.ts";

const analyzeFields = { prefix: plainBytes, prefixBase64: encodedBytes };

const value = {
  anyOf: [{ type: ["string", "number", "boolean"] }, objectSchema("Bytes", { base64: "string" })],
  description: "Text that is not valid UTF-8 is returned as an object",
} as const;

const fieldSchema = objectSchema("FieldStatistics", {
  field: described("string", "As a condition names it; /2 is the second segment of the key"),
  types: listSchema({ type: "string", enum: fieldTypes }),
  present: described("number", "Share of the entries that have it"),
  distinct: described("integer", "Distinct values"),
  indexed: described("boolean", "True if the distinct count comes from an index"),
  common: listSchema(objectSchema("CommonValue", { value, share: "number" })),
  quantiles: described(listSchema(value), "Minimum, deciles and maximum"),
});

export const statisticsSchema = objectSchema("Statistics", {
  entries: described("integer", "Live entries; exact if it equals sampled"),
  bytes: described("integer", "Total size of keys and values"),
  sampled: described("integer", "Sample size"),
  age: described(durationSchema, "Age of the oldest sample"),
  changed: described("number", "Share of the entries written, dropped or expired since"),
  fields: listSchema(fieldSchema),
});

/** Routes of statistics. */
export function statisticsRoutes(context: AppContext, jobs: Jobs) {
  const { node, clock } = context;
  const inTurn = oneAtATime();
  const question = new NodeQuestion(context, {
    kind: "analyze",
    answer: (prefix: string) => node.analyze(prefix),
  });
  return tagged("Indexes", [
    route({
      method: "POST",
      path: "/v1/admin/analyze",
      operation: "startAnalyze",
      traits: traits.dataAdmin,
      summary: "Start collecting planner statistics on all nodes",
      body: { title: "Analyze", ...schemaOf(analyzeFields) },
      ...jobResponse,
      problems: ["key_too_large"],
      async handle(exchange) {
        const { value } = await exchange.readMessage({ isOptional: true });
        const fields = readFields(analyzeFields, value);
        const prefix = readPrefix(fields.prefix, fields.prefixBase64) ?? "";
        return jobs.start(exchange, {
          kind: "analyze",
          parameters: prefixDetails(prefix),
          async run() {
            const told = await question.ask(prefix, clock.monotonicMs() + timeoutMsMax);
            const nodes = [...told].filter(([, { shardCount }]) => shardCount > 0)
              .map(([name, one]) => ({ name, shards: one.shardCount, sampled: one.sampledCount }));
            return { nodes };
          },
        });
      },
    }),
    route({
      method: "GET",
      path: "/v1/admin/statistics",
      operation: "getStatistics",
      traits: traits.dataRead,
      summary: "Get the planner statistics of a prefix",
      query: { prefix: text },
      forms: ["json"],
      answer: statisticsSchema,
      problems: [...readProblems, "key_too_large", "upgrading"],
      async handle(exchange, { prefix = "" }) {
        const checked = prefix && checkKey(prefix);
        const found = await inTurn(exchange, () => node.prefixStatistics(checked, exchange));
        return exchange.answerObject({
          entries: found.entryCount,
          bytes: found.sizeBytes,
          sampled: found.sampledCount,
          age: ageText(found.ageMs),
          changed: rounded(found.changed),
          fields: found.fields.map(fieldObject),
        });
      },
    }),
  ]);
}

function fieldObject(one: FieldStatistics) {
  return {
    field: one.field,
    types: one.types,
    present: rounded(one.present),
    distinct: one.distinctCount,
    indexed: one.isIndexed,
    common: one.common.map(([value, share]) => ({ value: shown(value), share: rounded(share) })),
    quantiles: one.quantiles.map(shown),
  };
}

function shown(value: Scalar): string | number | boolean | { base64: string } {
  if (typeof value === "bigint") return responseNumber(value, "json");
  if (typeof value !== "string") return value;
  return keyText(value) ?? { base64: latin1Bytes(value).toBase64() };
}

function rounded(share: number): number {
  return Number(share.toPrecision(3));
}
