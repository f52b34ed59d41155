/**
 * `/v1/admin/partitions`: the rules that cut prefixes into local partitions, and the drop of one partition.
 *
 * @module
 */
import {
  type LocalPartition,
  localPartitionEndMs,
  localPartitionNamed,
  type Partitioning,
  partitionsOf,
  partitionUnits,
  prefixRange,
  rulePrefixSizeBytesMax,
  userKeyOf,
} from "../../../node/mod.ts";
import { latin1Bytes, Slices } from "../../../../storage/env/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { readProblems, route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { keepText } from "../../../formats/durations.ts";
import {
  integerText,
  keepDuration,
  readFields,
  required,
  schemaOf,
  text,
  unreadable,
  type ValuesOf,
  word,
} from "../../../formats/fields.ts";
import { encodedBytes, keyText, plainBytes, prefixDetails } from "../../../formats/keys.ts";
import {
  keySizeBytesMax,
  partitionCountDefault,
  partitionCountMax,
  partitionKeepMsMax,
} from "../../../formats/limits.ts";
import { checkSelection, prefixSelectionQuery } from "../../../formats/parameters.ts";
import {
  deleted,
  described,
  durationSchema,
  listSchema,
  nullable,
  objectSchema,
  prefixProperties,
  time,
  versionstamp,
  wordSchema,
  written,
} from "../../../formats/schemas.ts";
import { timeText, versionstampText } from "../../../formats/times.ts";
import { identityOf, runDeclaration } from "../keys/commands.ts";

const path = "/v1/admin/partitions";
const ruleFields = {
  by: required(word(...partitionUnits)),
  keep: keepDuration(1, partitionKeepMsMax),
};
const dropFields = { drop: plainBytes, dropBase64: encodedBytes };

const nameRules: Readonly<Record<Partitioning["unit"], string>> = {
  hour: "an hour such as 2026-11-01T13",
  day: "a day such as 2026-11-01",
  month: "a month such as 2026-11",
  year: "a year such as 2026",
  segment: "a segment of a key, without a slash",
};

const ruleSchema = objectSchema("PartitionRule", {
  ...prefixProperties,
  by: wordSchema(ruleFields.by),
  keep: nullable(durationSchema),
  partitions: listSchema(objectSchema("Partition", {
    "name?": described("string", "The name, where its bytes are UTF-8"),
    "nameBase64?": described("string", "Base64 of a name that is not valid UTF-8"),
    ...prefixProperties,
    "keptUntil?": described(time, "When the partition is dropped automatically"),
  })),
  more: described("boolean", "True if there is another page"),
});

export const partitionsSchema = objectSchema("Partitions", { rules: listSchema(ruleSchema) });

/** Routes of local partitions. */
export const partitionRoutes = tagged("Indexes", [
  route({
    method: "GET",
    path,
    operation: "listPartitions",
    traits: traits.dataRead,
    summary: "List partitioning rules and their non-empty partitions",
    parameters: {
      after: "Continue after this partition; requires prefix",
      limit: "Maximum number of partitions per rule",
    },
    query: {
      prefix: { ...text, rule: "the prefix of a rule" },
      after: { ...text, rule: "the name of the last partition of the previous page" },
      limit: integerText(0, partitionCountMax),
    },
    forms: ["json"],
    answer: partitionsSchema,
    problems: [...readProblems, "upgrading"],
    async handle(exchange, { prefix, after, limit = partitionCountDefault }) {
      if (after !== undefined && prefix === undefined) {
        throw unreadable({ parameter: "after" }, "it needs prefix=");
      }
      const rules = [];
      for (const rule of await rulesOf(exchange, prefix)) {
        const last = after === undefined ? undefined : named(rule, after, { parameter: "after" });
        rules.push(await ruleObject(exchange, rule, { after: last, limit }));
      }
      return exchange.answerObject({ rules });
    },
  }),
  route({
    method: "PUT",
    path,
    operation: "setPartitions",
    traits: traits.declaration,
    summary: "Partition a prefix and set the retention of its partitions",
    query: prefixSelectionQuery,
    body: { title: "PartitionTerms", ...schemaOf(ruleFields) },
    forms: ["json"],
    answer: written,
    problems: writeProblems,
    async handle(exchange, query) {
      const prefix = selectedPrefix(query);
      const { by: unit, keep = 0 } = readFields(ruleFields, (await exchange.readMessage()).value);
      if (unit === "segment" && keep > 0) {
        throw unreadable({ field: "keep" }, "it requires time-based partitions");
      }
      const rule = { prefix, unit, keepMicros: keep * 1_000 };
      const { version } = await runDeclaration(exchange, { action: "set_partitions", ...rule });
      return exchange.answerObject({ versionstamp: versionstampText(version) });
    },
  }),
  route({
    method: "DELETE",
    path,
    operation: "removePartitions",
    traits: traits.declaration,
    summary: "Remove a partitioning rule, keeping the keys",
    query: prefixSelectionQuery,
    forms: ["json"],
    answer: deleted,
    problems: writeProblems,
    async handle(exchange, query) {
      const declaration = {
        action: "unset_partitions",
        prefix: selectedPrefix(query),
      } as const;
      const { version, deletedCount } = await runDeclaration(exchange, declaration);
      const versionstamp = versionstampText(version);
      return exchange.answerObject({ deleted: deletedCount > 0, versionstamp });
    },
  }),
  route({
    method: "POST",
    path,
    operation: "dropPartition",
    traits: traits.declaration,
    summary: "Atomically delete all keys of a partition",
    query: prefixSelectionQuery,
    headers: ["Idempotency-Key"],
    body: { title: "PartitionDrop", ...schemaOf(dropFields) },
    forms: ["json"],
    answer: objectSchema("Dropped", { ...prefixProperties, versionstamp }),
    problems: writeProblems,
    async handle(exchange, query) {
      const rulePrefix = selectedPrefix(query);
      const { drop, dropBase64 } = readFields(dropFields, (await exchange.readMessage()).value);
      const name = drop ?? dropBase64;
      if (name === undefined || (drop !== undefined && dropBase64 !== undefined)) {
        throw unreadable({ field: "drop" }, "either it or dropBase64 must be given");
      }
      const [rule] = await rulesOf(exchange, rulePrefix);
      if (rule === undefined) {
        throw unreadable(
          { parameter: "prefix" },
          "it has no partitioning rule; `ankylo partition list` shows them",
        );
      }
      const { prefix } = named(rule, name, { field: "drop" });
      const request = identityOf(exchange, () => ({ scope: ["POST", path], content: [prefix] }));
      const { version } = await runDeclaration(exchange, { action: "drop", prefix }, request);
      const versionstamp = versionstampText(version);
      return exchange.answerObject({ ...prefixDetails(prefix), versionstamp });
    },
  }),
]);

/** Returns the prefix of the rule that a write selects; empty for all keys. @throws {RequestError} */
export function selectedPrefix(query: ValuesOf<typeof prefixSelectionQuery>): string {
  checkSelection(query);
  return checkPrefix(query.prefix ?? "");
}

/** Returns the prefix of a rule or of an index. @throws {RequestError} */
export function checkPrefix(prefix: string | undefined): string {
  if (prefix !== undefined && prefix.length <= rulePrefixSizeBytesMax) return prefix;
  const rule = `it must be given, with up to ${rulePrefixSizeBytesMax} bytes; empty for all keys`;
  throw unreadable({ parameter: "prefix" }, rule);
}

/** Returns the rule of a prefix, or all rules, with prefixes of user keys. */
async function rulesOf(
  { context: { database }, deadlineMs }: Exchange,
  prefix: string | undefined,
): Promise<Partitioning[]> {
  const { partitionings } = await database.catalog({ deadlineMs });
  return partitionings.map((rule) => ({ ...rule, prefix: userKeyOf(rule.prefix) }))
    .filter((rule) => prefix === undefined || rule.prefix === prefix);
}

/** Returns the partition of a name. @throws {RequestError} if it is the name of none. */
function named(
  rule: Partitioning,
  name: string,
  place: Parameters<typeof unreadable>[0],
): LocalPartition {
  const partition = localPartitionNamed(rule, name);
  if (partition !== undefined && partition.prefix.length <= keySizeBytesMax) return partition;
  throw unreadable(place, `it must be ${nameRules[rule.unit]}`);
}

/** Returns a rule with a page of its partitions, as of one version. */
async function ruleObject(
  { context: { database, clock }, deadlineMs, owner }: Exchange,
  rule: Partitioning,
  { after, limit }: { readonly after: LocalPartition | undefined; readonly limit: number },
) {
  const range = prefixRange(rule.prefix);
  const version = await database.fresh({ deadlineMs });
  const snapshot = await database.hold({ kind: "read", owner }, { version, range });
  const slices = new Slices(clock);
  const partitions = [];
  let more = false;
  try {
    for await (const partition of partitionsOf(database, rule, { after, snapshot, deadlineMs })) {
      more = partitions.length === limit;
      if (more) break;
      partitions.push(partitionObject(rule, partition));
      await slices.next();
    }
  } finally {
    snapshot.release();
  }
  const keep = rule.keepMicros === 0 ? null : keepText(rule.keepMicros / 1_000);
  return { ...prefixDetails(rule.prefix), by: rule.unit, keep, partitions, more };
}

function partitionObject(rule: Partitioning, partition: LocalPartition) {
  const name = keyText(partition.name);
  const keptUntil = (localPartitionEndMs(rule, partition) ?? NaN) * 1_000 + rule.keepMicros;
  // The times of versions begin in 1970, and end in 2255.
  const isShown = rule.keepMicros > 0 && keptUntil >= 0 && Number.isSafeInteger(keptUntil);
  return {
    ...(name === undefined ? { nameBase64: latin1Bytes(partition.name).toBase64() } : { name }),
    ...prefixDetails(partition.prefix),
    ...(isShown && { keptUntil: timeText(keptUntil) }),
  };
}
