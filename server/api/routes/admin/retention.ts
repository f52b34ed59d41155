/**
 * `/v1/admin/retention`: how long versions are kept, by default and by rules for prefixes.
 *
 * @module
 */
import {
  type RetentionRuleView,
  type RetentionTerm,
  type RetentionView,
  rulePrefixSizeBytesMax,
  ShardError,
} from "../../../node/mod.ts";
import { route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import {
  duration,
  integer,
  readFields,
  schemaOf,
  text,
  unreadable,
} from "../../../formats/fields.ts";
import { checkPattern } from "../../../formats/rule_patterns.ts";
import { packedKey, prefixDetails } from "../../../formats/keys.ts";
import { ruleRetentionMsMax, ruleVersionCountMax } from "../../../formats/limits.ts";
import {
  deleted,
  described,
  durationSchema,
  listSchema,
  objectSchema,
  prefixProperties,
  time,
  versionstamp,
  written,
} from "../../../formats/schemas.ts";
import { durationText, oldestDetails, versionstampText } from "../../../formats/times.ts";
import { runCommand } from "../keys/commands.ts";

const path = "/v1/admin/retention";
const catchUpMsMax = 3_000;
const oldest = { oldest: versionstamp, oldestTime: time };
const termFields = {
  retention: duration(0, ruleRetentionMsMax),
  versions: integer(1, ruleVersionCountMax),
};

/** Schema of {@linkcode retentionObject}. */
export const retentionSchema = objectSchema("Retention", {
  retention: durationSchema,
  ...oldest,
  rules: listSchema(objectSchema("RetentionRule", {
    ...prefixProperties,
    "pattern?": described("boolean", "True if the segment * of the prefix is a wildcard"),
    "retention?": durationSchema,
    "versions?": "integer",
    ...oldest,
  })),
});

/** Routes of retention. */
export const retentionRoutes = tagged("Maintenance", [
  route({
    method: "GET",
    path,
    operation: "getRetention",
    traits: traits.dataRead,
    summary: "Get the version retention settings",
    answer: retentionSchema,
    async handle(exchange) {
      const { database, clock } = exchange.context;
      const deadlineMs = Math.min(exchange.deadlineMs, clock.monotonicMs() + catchUpMsMax);
      try {
        // The first waits until the local replicas have all acknowledged rules. The second updates a front's copy.
        await database.catalog({ deadlineMs });
        await database.reach(await database.fresh({ deadlineMs }), { deadlineMs });
      } catch (error) {
        // Without a leader the node still shows the rules that it knows.
        if (!(error instanceof ShardError)) throw error;
      }
      const view = database.retention();
      return exchange.answerObject(retentionObject(view, exchange.form === "msgpack"));
    },
  }),
  route({
    method: "PUT",
    path,
    operation: "setRetention",
    traits: traits.declaration,
    summary: "Set the version retention of a prefix or pattern, by duration or count",
    query: { prefix: text },
    body: { title: "RetentionTerm", ...schemaOf(termFields) },
    answer: written,
    problems: writeProblems,
    async handle(exchange, query) {
      const prefix = checkPrefix(query.prefix);
      const { value } = await exchange.readMessage();
      const rule = { ...readTerm(value), ...checkPattern(prefix) && { isPattern: true as const } };
      const command = { kind: "retention", prefix, rule } as const;
      const { version } = await runCommand(exchange, command);
      return exchange.answerObject({ versionstamp: versionstampText(version) });
    },
  }),
  route({
    method: "DELETE",
    path,
    operation: "removeRetention",
    traits: traits.declaration,
    summary: "Remove the retention rule of a prefix",
    query: { prefix: text },
    answer: deleted,
    problems: writeProblems,
    async handle(exchange, query) {
      const prefix = checkPrefix(query.prefix);
      const command = { kind: "retention", prefix, rule: undefined } as const;
      const { version, deletedCount } = await runCommand(exchange, command);
      const versionstamp = versionstampText(version);
      return exchange.answerObject({ deleted: deletedCount > 0, versionstamp });
    },
  }),
]);

function checkPrefix(prefix = ""): string {
  if (prefix.length >= 1 && prefix.length <= rulePrefixSizeBytesMax) return prefix;
  throw unreadable(
    { parameter: "prefix" },
    `it must be 1 to ${rulePrefixSizeBytesMax} bytes; --retention is for all other keys`,
  );
}

/** Returns the term that a body states. @throws {RequestError} `invalid_request`. */
export function readTerm(body: unknown): RetentionTerm {
  const { retention, versions } = readFields(termFields, body);
  if (retention !== undefined && versions !== undefined) {
    throw unreadable({ field: "versions" }, "it cannot be combined with retention");
  }
  if (versions !== undefined) return { kind: "versions", versionCount: versions };
  if (retention !== undefined) return { kind: "duration", retentionMicros: retention * 1_000 };
  throw unreadable({ field: "retention" }, "it is missing, and so is versions");
}

/**
 * Returns how long versions are kept.
 *
 * @param isPacked Whether the body is MessagePack, if a prefix may be bytes.
 */
export function retentionObject(view: RetentionView, isPacked: boolean) {
  const ruleObject = ({ prefix, pattern, term, oldestVersion }: RetentionRuleView) => ({
    ...(isPacked ? { prefix: packedKey(prefix) } : prefixDetails(prefix)),
    ...pattern && { pattern: true },
    ...(term.kind === "duration"
      ? { retention: durationText(term.retentionMicros / 1_000) }
      : { versions: term.versionCount }),
    ...oldestDetails(oldestVersion),
  });
  return {
    retention: durationText(view.retentionMicros / 1_000),
    ...oldestDetails(view.oldestVersion),
    rules: view.rules.map(ruleObject),
  };
}
