/**
 * `/v1/history/{key}`: the versions of a key that are still kept, and a way back to one of them.
 *
 * @module
 */
import {
  type Command,
  type Condition,
  type KeyHistory,
  type KeyVersion,
  originTimeOf,
  type RetentionView,
  ruleOf,
  ShardError,
  type StoredValue,
} from "../../../node/mod.ts";
import { mapInSteps, type Steps, sumBy } from "../../../../storage/env/mod.ts";
import { permittedVersion, visibleHistory } from "../../../requests/access/history_bounds.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  answerInSlices,
  jsonAnswer,
  packedAnswer,
} from "../../../requests/exchange/large_messages.ts";
import {
  keyWriteProblems,
  readProblems,
  tagged,
  workerRoute,
} from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import {
  contentJson,
  contentObject,
  type EntryShape,
  expiresAtJson,
  leaseJson,
} from "../../../formats/entries.ts";
import {
  boolean,
  flag,
  givenMoment,
  integerText,
  moment,
  omittedIfNull,
  readFields,
  required,
  schemaOf,
  textField,
  ttl,
  unreadable,
  type ValuesOf,
} from "../../../formats/fields.ts";
import { keyDetails, packedKey } from "../../../formats/keys.ts";
import { leaseProblems } from "../../../formats/leases.ts";
import { historyVersionCountDefault, historyVersionCountMax } from "../../../formats/limits.ts";
import { freshnessQuery } from "../../../formats/parameters.ts";
import {
  described,
  expiresAt,
  keyProperties,
  leaseProperties,
  listSchema,
  nullable,
  objectSchema,
  time,
  valueProperties,
  versionstamp,
  written,
} from "../../../formats/schemas.ts";
import {
  oldestDetails,
  parseVersionstamp,
  timeText,
  versionstampText,
} from "../../../formats/times.ts";
import { type ValueRefusal, valueRefusal } from "../../../formats/value_refusals.ts";
import { runCommand } from "./commands.ts";
import { belongsToJob, revertJob, type Rewrite, roleAt } from "../queues/job_revert.ts";
import { answerWritten, dateCondition, identityOfWrite, keyOfPath, readCondition } from "./key.ts";
import { lastVersionOf } from "./listed_versions.ts";
import { warnOfUnportableJson } from "./portability_warnings.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

const pathPrefix = "/v1/history/";
const revertFields = omittedIfNull({
  revertTo: required(givenMoment),
  ttl,
  keepTtl: boolean,
  keepLease: boolean,
});

type RevertChoices = Omit<ValuesOf<typeof revertFields>, "revertTo">;

/** The value of a key at a version, or the error if that version no longer exists. */
interface OldValue {
  readonly value?: StoredValue;
  readonly loss?: ShardError;
}

export const historySchema = objectSchema("History", {
  ...keyProperties,
  versions: listSchema(objectSchema("KeyVersion", {
    versionstamp,
    time,
    op: { type: "string", enum: ["set", "delete", "expire", "drop"] },
    ...valueProperties,
    "contentType?": "string",
    "expiresAt?": expiresAt,
    ...leaseProperties,
    node: described("string", "Node that received the write; empty for expire and drop"),
    token: described("string", "Name of the access token; empty without one"),
    "label?": described("string", "Label of the transaction, if it had one"),
    "cluster?": described(
      "string",
      "Origin cluster of a replicated write; ? if it was not recorded",
    ),
    "originTime?": described(time, "When a replicated write was made in its origin cluster"),
  })),
  oldest: described(versionstamp, "Older versions may have been vacuumed"),
  oldestTime: time,
  retentionMs: described(
    nullable({ type: "number" }),
    "How long a replaced or deleted value stays listed; null if a rule keeps several versions",
  ),
  cursor: described(nullable(versionstamp), "Cursor of the next page; null on the last page"),
  versionstamp,
});

/** Routes of the versions of one key. */
export const historyRoutes = tagged("Keys", [
  workerRoute({
    method: "GET",
    path: "/v1/history/{key}",
    operation: "getHistory",
    traits: {
      ...traits.dataRead,
      servedBy: "replica",
      hasKeyInPath: true,
      latencySeries: ["read"],
    },
    workload: "scan",
    access: "token",
    summary: "List the retained versions of a key, newest first",
    parameters: { values: "Set to false to omit the values" },
    query: {
      ...freshnessQuery,
      limit: integerText(1, historyVersionCountMax),
      cursor: textField("a versionstamp", parseVersionstamp),
      values: flag,
      exact: flag,
    },
    answer: historySchema,
    problems: [...readProblems, "key_not_found"],
    async handle(exchange, query) {
      const key = keyOfPath(exchange, pathPrefix, "read");
      const { limit = historyVersionCountDefault, cursor: before, values = true, exact } = query;
      const freshness = exchange.freshness(query);
      const { resources, deadlineMs, context: { database } } = exchange;
      const options = { deadlineMs, freshness, limit, before, withoutValues: !values };
      const stored = await resources.memory.read({
        sizeBytesMax: resources.pageSizeBytesMax,
        read: (sizeBytesMax: number) => database.history(key, { ...options, sizeBytesMax }),
        isCut: ({ hasMore, versions }) => hasMore && versions.length < limit,
        sizeOf: ({ versions }) => sumBy(versions, sizeOf),
      });
      const history = await visibleHistory(exchange, key, stored);
      exchange.sawVersion(history.version, key);
      exchange.usage.scanned(history.versions.length);
      if (history.versions.length === 0 && before === undefined) {
        const detail = "The key has no retained versions";
        return exchange.problem("key_not_found", detail, keyDetails(key));
      }
      const shape = { isKeysOnly: !values, isExact: exact };
      return answerInSlices(exchange, {
        items: history.versions,
        sizeOf,
        build: (isLarge) => answerHistory(exchange, { key, history, isLarge }, shape),
      });
    },
  }),
  workerRoute({
    method: "POST",
    path: "/v1/history/{key}",
    operation: "revertKey",
    traits: { ...traits.dataWrite, hasKeyInPath: true, latencySeries: ["write"] },
    workload: "write",
    access: "token",
    summary: "Revert a key to its value at an earlier version or time",
    responseHeaders: ["ETag"],
    headers: ["If-Match", "If-None-Match", "Idempotency-Key"],
    body: { title: "Revert", ...schemaOf(revertFields) },
    answer: written,
    problems: [
      ...keyWriteProblems,
      ...leaseProblems,
      "key_not_found",
      "version_vacuumed",
      "not_unique",
      "refused",
    ],
    async handle(exchange) {
      const key = keyOfPath(exchange, pathPrefix, "write");
      const condition = readCondition(exchange) ?? await dateCondition(exchange, key);
      const { form, bytes, value } = await exchange.readMessage();
      const { revertTo, ...choices } = readFields(revertFields, value);
      if (choices.keepTtl && choices.ttl !== undefined) {
        throw unreadable({ field: "keepTtl" }, "it cannot be combined with ttl");
      }
      const named = moment.parse(revertTo.text, exchange.context.node) ?? revertTo.micros;
      const version = await permittedVersion(exchange, key, named);
      // A version ahead of the clock is refused: the newest one would stand in for it.
      await exchange.context.database.reach(version, { deadlineMs: exchange.deadlineMs });
      const attempt = (scope: string): Promise<number> => {
        const write = { pathPrefix: scope, key, contentType: form, body: bytes };
        const request = identityOfWrite(exchange, write);
        return revert(exchange, { key, version, condition, request }, choices);
      };
      // Under a very short retention, VACUUM can overtake the command although the value is still listed. That
      // failure is remembered for the Idempotency-Key, so the second attempt has its own identity. A failed read is
      // not remembered, and keeps the identity: a retry might get past that read, and would then commit again.
      const committed = await attempt(pathPrefix).catch((error) => {
        if (error?.code !== "version_vacuumed") throw error;
        return attempt(error instanceof ShardError ? pathPrefix : `${pathPrefix}again/`);
      });
      return answerWritten(exchange, committed);
    },
  }),
]);

/** Writes the value that a key had at a version again, and returns the version of that commit. */
async function revert(
  exchange: Exchange,
  { key, version, condition, request }: Omit<Rewrite, "value"> & { readonly version: number },
  choices: RevertChoices,
): Promise<number> {
  const { keepTtl, keepLease } = choices;
  const { toVersion, value: old, loss } = await findTarget(exchange, key, version);
  const { ttlMicros, reason } = lifetimeOf(old, choices, exchange.context.database.versionNow);
  // A retry gets its remembered result in spite of a refusal.
  const refusal = reason ? valueRefusal(reason, key) : keepTtl || keepLease ? loss : undefined;
  // The `revert` command always detaches. Old versions never change, so a put of this one is as atomic.
  const attached = keepLease && old?.lease !== undefined &&
    { bytes: old.bytes, contentType: old.contentType, ttlMicros, lease: old.lease };
  const guards = { keepsExpiry: keepTtl, guardsLease: keepLease !== false };
  const command = (condition: Condition | undefined): Command =>
    attached
      ? { kind: "put", key, value: attached, condition }
      : { kind: "revert", key, toVersion, condition, ttlMicros, ...guards };
  const role = old && await roleAt(exchange, key, toVersion);
  const isJob = old !== undefined && belongsToJob(key, old.contentType) &&
    (role ?? "job") === "job";
  if (isJob && refusal === undefined) {
    const value = attached || { bytes: old.bytes, contentType: old.contentType, ttlMicros };
    return await revertJob(
      exchange,
      { key, value, condition, request },
      { command, oldValueOf: async (other) => (await valueAt(exchange, other, toVersion)).value },
    );
  }
  const options = { key, request, refusal, isVerbatim: true, roleOf: () => role };
  return (await runCommand(exchange, command(condition), options)).version;
}

/** Reads the value of a revert, at the version that stays readable longest. */
async function findTarget(
  exchange: Exchange,
  key: string,
  version: number,
): Promise<OldValue & { readonly toVersion: number }> {
  const { context: { database }, deadlineMs } = exchange;
  const toVersion = await lastVersionOf(database, { key, version, deadlineMs });
  const found = await valueAt(exchange, key, toVersion);
  if (toVersion === version || found.value?.version === version) return { ...found, toVersion };
  // A replica of an older release may omit the deletion that ended the value.
  return { ...await valueAt(exchange, key, version), toVersion: version };
}

/** Returns the TTL of a revert, and the reason to refuse it if it would silently drop the old value's TTL or lease. */
function lifetimeOf(
  old: StoredValue | undefined,
  { ttl: ttlMicros, keepTtl, keepLease }: RevertChoices,
  now: number,
): { readonly ttlMicros?: number; readonly reason?: ValueRefusal } {
  if (old?.lease !== undefined && keepLease === undefined) return { reason: "detaches_lease" };
  if (old?.expiresAt === undefined || ttlMicros !== undefined || keepTtl === false) {
    return { ttlMicros };
  }
  if (keepTtl === undefined) return { reason: "drops_expiry" };
  return old.expiresAt > now ? { ttlMicros: old.expiresAt - now } : { reason: "version_expired" };
}

async function valueAt(
  { context, deadlineMs }: Exchange,
  key: string,
  at: number,
): Promise<OldValue> {
  try {
    return await context.database.get(key, { deadlineMs, at });
  } catch (error) {
    if (!(error instanceof ShardError)) throw error;
    if (error.code !== "version_vacuumed" && error.code !== "version_abandoned") throw error;
    return { loss: error };
  }
}

function retentionMsOf(key: string, { retentionMicros, rules }: RetentionView): number | null {
  const term = ruleOf({ rules }, key)?.term;
  if (term?.kind === "versions") return term.versionCount > 1 ? null : 0;
  return (term?.retentionMicros ?? retentionMicros) / 1_000;
}

function sizeOf({ value }: KeyVersion): number {
  return value?.bytes.length ?? 0;
}

function* answerHistory(
  exchange: Exchange<TypeOf<typeof historySchema>>,
  { key, history, isLarge }: {
    readonly key: string;
    readonly history: KeyHistory;
    readonly isLarge: boolean;
  },
  shape: EntryShape,
): Steps<Response> {
  const { versions, hasMore, oldestVersion, version } = history;
  const last = versions.at(-1);
  const rest = {
    ...oldestDetails(oldestVersion),
    retentionMs: retentionMsOf(key, exchange.context.database.retention()),
    cursor: hasMore && last !== undefined ? versionstampText(last.version) : null,
    versionstamp: versionstampText(version),
  };
  if (exchange.form === "msgpack") {
    return yield* packedAnswer(exchange, {
      key: packedKey(key),
      versions: yield* mapInSteps(
        versions,
        (entry) => keyVersionObject(entry, shape),
        (_, entry) => sizeOf(entry),
      ),
      ...rest,
    }, isLarge);
  }
  yield* mapInSteps(
    versions,
    ({ value }) => warnOfUnportableJson(exchange, value, shape),
    (_, entry) => sizeOf(entry),
  );
  return yield* jsonAnswer(
    exchange,
    { ...keyDetails(key), versions: [], ...rest },
    { list: "versions", texts: versions.values().map((entry) => keyVersionJson(entry, shape)) },
  );
}

/** Returns a version as a JSON object. */
export function keyVersionJson(entry: KeyVersion, shape: EntryShape): string {
  const { version, kind, value, node, token, label, cluster } = entry;
  const stored = value === undefined
    ? ""
    : `,${contentJson(value, shape)},"expiresAt":${expiresAtJson(value)}${leaseJson(value)}`;
  const writer = JSON.stringify({ node, token, label, cluster, ...originTimeField(entry) }).slice(
    1,
    -1,
  );
  return `{"versionstamp":"${versionstampText(version)}","time":"${
    timeText(version)
  }","op":"${kind}"${stored},${writer}}`;
}

/** Returns a version as an object for MessagePack. */
export function keyVersionObject(entry: KeyVersion, shape: EntryShape) {
  const { version, kind, value, node, token, label, cluster } = entry;
  const stored = value && {
    ...contentObject(value, shape),
    expiresAt: value.expiresAt === undefined ? null : timeText(value.expiresAt),
    ...value.lease !== undefined && { lease: value.lease },
  };
  const versionstamp = versionstampText(version);
  const writer = { node, token, ...label !== undefined && { label }, ...cluster && { cluster } };
  return {
    versionstamp,
    time: timeText(version),
    op: kind,
    ...stored,
    ...writer,
    ...originTimeField(entry),
  };
}

function originTimeField(entry: KeyVersion): { readonly originTime: string } | undefined {
  const version = originTimeOf(entry);
  return version === undefined ? undefined : { originTime: timeText(version) };
}
