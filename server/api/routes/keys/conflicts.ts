/**
 * `/v1/conflicts`: writes that have lost to those of linked clusters, and decisions about them.
 * `/v1/admin/conflicts`: the policies by which conflicts are met.
 *
 * The id of a conflict is the name of its lost write, a dot, and its key in base64url. So it is the same on all
 * clusters, and serves as a cursor too.
 *
 * @module
 */
import {
  changedPolicies,
  type Condition,
  type Conflict,
  type ConflictName,
  type ConflictPolicy,
  type ConflictSide,
  linksOf,
  policyLimits,
  type PolicyWish,
  takenOf,
  unnamedLinks,
} from "../../../node/mod.ts";
import { latin1Bytes, latin1Decode, type Steps, sumBy } from "../../../../storage/env/mod.ts";
import { submit } from "../../../requests/access/gate.ts";
import { cutRange, readConflicts, readsOf } from "../../../requests/access/cut.ts";
import { keyBoundsOf, unrestrictedFrom } from "../../../requests/access/history_bounds.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { readProblems, route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { contentJson, contentObject, type EntryShape, keyJson } from "../../../formats/entries.ts";
import { keepText } from "../../../formats/durations.ts";
import {
  boolean,
  flag,
  integerText,
  keepDuration,
  readFields,
  required,
  schemaOf,
  text,
  textField,
  unreadable,
  word,
} from "../../../formats/fields.ts";
import { checkKey, keyShown, packedKey, prefixDetails } from "../../../formats/keys.ts";
import {
  conflictCountMax,
  keySizeBytesMax,
  pageEntryCountDefault,
} from "../../../formats/limits.ts";
import {
  checkSelection,
  freshnessQuery,
  prefixSelectionQuery,
  readRange,
} from "../../../formats/parameters.ts";
import {
  described,
  durationSchema,
  expiresAt,
  keyProperties,
  listSchema,
  nullable,
  objectSchema,
  prefixProperties,
  time,
  valueProperties,
  versionstamp,
  wordSchema,
  written,
} from "../../../formats/schemas.ts";
import { checkCursorKey } from "../../../formats/cursor_checks.ts";
import { timeText, versionstampText } from "../../../formats/times.ts";
import { refusalOf, runCommand } from "./commands.ts";
import {
  belongsToJob,
  checkLostDeletion,
  mayBelongToJob,
  prepareLostJob,
} from "../queues/job_revert.ts";
import { answerWritten, dateCondition, identityOfWrite, readCondition } from "./key.ts";
import { warnOfUnportableJson } from "./portability_warnings.ts";
import {
  answerInSlices,
  jsonAnswer,
  packedAnswer,
} from "../../../requests/exchange/large_messages.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

/** What a write leaves in its key. */
interface Effect<Op = ConflictSide["op"]> extends Pick<ConflictSide, "value"> {
  readonly op: Op;
}

const pathPrefix = "/v1/conflicts/";
const policyPath = "/v1/admin/conflicts";
const decisionFields = { take: required(word("lost", "shown")) };
const policyKind = word("last", "merge", "both", "home");
const policyFields = {
  policy: required(textField(
    "last, merge, both, home or home=CLUSTER",
    (given): readonly [kind: PolicyWish["kind"], home?: string] | undefined => {
      const kind = policyKind.parse(given);
      return given.startsWith("home=") ? ["home", given.slice(5)] : kind && [kind];
    },
  )),
  home: text,
  force: boolean,
  keep: keepDuration(policyLimits.keepMicrosMin / 1_000, policyLimits.keepMicrosMax / 1_000),
};
const changeOfPolicy = {
  path: policyPath,
  query: { ...prefixSelectionQuery, force: flag },
  answer: written,
  problems: [...writeProblems, "not_home", "refused", "not_found"],
} as const;

const sideSchema = objectSchema("ConflictSide", {
  op: wordSchema(word("set", "delete", "add")),
  ...valueProperties,
  "contentType?": "string",
  "expiresAt?": expiresAt,
  cluster: "string",
  versionstamp: described(
    nullable(versionstamp),
    "For shown, the local version; for lost, the version in the origin cluster",
  ),
  time,
  node: "string",
  token: described("string", "Name of the access token; empty without one"),
  "label?": "string",
});

const takenSchema = objectSchema("ConflictResult", {
  op: wordSchema(word("set", "delete")),
  ...valueProperties,
  "contentType?": "string",
  "expiresAt?": expiresAt,
});

export const conflictsSchema = objectSchema("Conflicts", {
  conflicts: listSchema(
    objectSchema("Conflict", {
      id: "string",
      ...keyProperties,
      shown: sideSchema,
      lost: sideSchema,
      "taken?": described(
        takenSchema,
        "What taking the losing write stores, if that differs from lost",
      ),
    }),
  ),
  cursor: described("string|null", "Cursor of the next page; null on the last page"),
});

export const policiesSchema = objectSchema("Policies", {
  policies: listSchema(objectSchema("Policy", {
    ...prefixProperties,
    policy: wordSchema(policyKind),
    "home?": "string",
    "url?": described("string|null", "URL of the home cluster, if known"),
    keep: durationSchema,
  })),
});

/** Routes of conflicts and their policies. */
export const conflictRoutes = tagged("Replication", [
  route({
    method: "GET",
    path: "/v1/conflicts",
    operation: "listConflicts",
    traits: traits.dataRead,
    workload: "scan",
    summary: "List unresolved replication conflicts",
    responseHeaders: ["Ankylo-Cut"],
    access: "token",
    query: {
      ...freshnessQuery,
      prefix: text,
      key: text,
      limit: integerText(1, conflictCountMax),
      cursor: textField("the cursor of the previous page", parseId),
      exact: flag,
    },
    answer: conflictsSchema,
    problems: [...readProblems, "key_too_large", "upgrading"],
    async handle(exchange, query) {
      const { key, prefix, limit = pageEntryCountDefault, cursor: after, exact: isExact } = query;
      if (key !== undefined && prefix !== undefined) {
        throw unreadable({ parameter: "key" }, "it cannot be combined with prefix=");
      }
      if (key !== undefined) exchange.caller.rights.checkKey("read", checkKey(key));
      const asked = key === undefined ? readRange(query) : { start: key, end: `${key}\0` };
      const range = key === undefined ? cutRange(exchange, asked) : asked;
      checkCursorKey(asked, after);
      const freshness = exchange.freshness(query);
      const { resources, deadlineMs } = exchange;
      const { conflicts, hasMore, version } = await resources.memory.read({
        sizeBytesMax: resources.pageSizeBytesMax,
        read: (sizeBytesMax: number) =>
          readConflicts(
            exchange,
            { range, after, limit, sizeBytesMax, withMerged: true },
            { deadlineMs, freshness },
          ),
        isCut: (page) => page.hasMore && page.conflicts.length < limit,
        sizeOf: (page) => sumBy(page.conflicts, sizeOf),
      });
      exchange.sawVersion(version, range);
      const cursor = hasMore ? idOf(conflicts[conflicts.length - 1]) : null;
      const shape = { isExact };
      function* build(isLarge: boolean): Steps<Response> {
        if (exchange.form === "msgpack") {
          const objects = conflicts.map((one) => conflictObject(one, version, shape));
          return yield* packedAnswer(exchange, { conflicts: objects, cursor }, isLarge);
        }
        const texts = conflicts.values().map((one) => {
          for (const { value } of [one.shown, one.lost]) {
            warnOfUnportableJson(exchange, value, shape);
          }
          return conflictJson(one, version, shape);
        });
        return yield* jsonAnswer(exchange, { conflicts: [], cursor }, { list: "conflicts", texts });
      }
      return answerInSlices(exchange, { items: conflicts, sizeOf, build });
    },
  }),
  route({
    method: "POST",
    path: "/v1/conflicts/{id}",
    operation: "decideConflict",
    traits: traits.dataWrite,
    workload: "write",
    access: "token",
    summary: "Resolve a conflict in favor of the losing or the current value",
    parameters: { id: "Conflict ID" },
    responseHeaders: ["ETag"],
    headers: ["If-Match", "If-None-Match", "Idempotency-Key"],
    body: { title: "Decision", ...schemaOf(decisionFields) },
    answer: written,
    problems: [...writeProblems, "not_found", "not_home", "refused"],
    async handle(exchange) {
      const id = exchange.path.slice(pathPrefix.length);
      let condition = readCondition(exchange);
      const { form, bytes, value } = await exchange.readMessage();
      const { take } = readFields(decisionFields, value);
      const named = parseId(id);
      if (named === undefined) {
        throw new RequestError("not_found", "No conflict has this ID");
      }
      const request = identityOfWrite(exchange, {
        pathPrefix,
        key: id,
        contentType: form,
        body: bytes,
      });
      condition ??= await dateCondition(exchange, named.key);
      if (take === "lost" && (mayBelongToJob(named.key) || unrestrictedFrom(exchange) > 0)) {
        condition = await guardLostWrite(exchange, named, condition);
      }
      const command = { kind: "resolve", ...named, take, condition } as const;
      const { version, numbers } = await runCommand(exchange, command, { key: named.key, request });
      return answerWritten(exchange, Number(numbers?.[0] ?? version));
    },
  }),
  route({
    method: "GET",
    path: policyPath,
    operation: "listPolicies",
    traits: traits.dataRead,
    summary: "List the conflict policies that overlap a prefix",
    query: { prefix: text },
    answer: policiesSchema,
    problems: readProblems,
    async handle(exchange, { prefix = "" }) {
      const policies = (await linksNow(exchange))?.policies.filter((one) =>
        one.prefix.startsWith(prefix) || prefix.startsWith(one.prefix)
      );
      return exchange.answerObject({ policies: policies?.flatMap(policyObject) ?? [] });
    },
  }),
  route({
    ...changeOfPolicy,
    method: "PUT",
    operation: "setPolicy",
    traits: traits.declaration,
    summary: "Set the conflict policy of a prefix on all linked clusters",
    body: { title: "PolicyWish", ...schemaOf(policyFields) },
    async handle(exchange, query) {
      checkSelection(query);
      const { prefix = "", force } = query;
      const given = readFields(policyFields, (await exchange.readMessage()).value);
      const { policy, keep, force: isForced = force } = given;
      if (isForced !== (force ?? isForced)) {
        throw unreadable({ field: "force" }, "it differs from the parameter force");
      }
      const [kind, home = given.home] = policy;
      if ((kind === "home") !== (home !== undefined) || home !== (given.home ?? home)) {
        throw unreadable(
          { field: "home" },
          "it is required for the home policy and not allowed for others",
        );
      }
      return await changePolicy(exchange, {
        prefix,
        kind,
        home,
        keepMicros: keep && keep * 1_000,
        isForced,
      });
    },
  }),
  route({
    ...changeOfPolicy,
    method: "DELETE",
    operation: "removePolicy",
    traits: traits.declaration,
    summary: "Remove the conflict policy of a prefix on all linked clusters",
    handle(exchange, query) {
      checkSelection(query);
      const { prefix = "", force: isForced } = query;
      return changePolicy(exchange, { prefix, kind: "none", isForced });
    },
  }),
]);

/** Returns the condition under which a lost write may be taken. @throws {RequestError} `refused`, `not_found`. */
async function guardLostWrite(
  exchange: MainExchange,
  { key, name }: ConflictName,
  condition: Condition | undefined,
): Promise<Condition | undefined> {
  exchange.caller.rights.checkKey("write", key);
  const range = { start: key, end: `${key}\0` };
  const sizeBytesMax = exchange.resources.pageSizeBytesMax;
  const hiddenThrough = (await keyBoundsOf(exchange, key))?.(key) ?? -1;
  let after: ConflictName | undefined;
  for (;;) {
    const { conflicts, hasMore } = await readsOf(exchange).read(
      "conflicts",
      { range, after, limit: conflictCountMax, sizeBytesMax, withDetails: true },
      { deadlineMs: exchange.deadlineMs },
    );
    const { lost, shown, lostAt = 0 } = conflicts.find((one) => one.name === name) ?? {};
    if (lost !== undefined && lostAt <= hiddenThrough) {
      throw new RequestError("not_found", "No conflict has this ID");
    }
    if (lost !== undefined && !mayBelongToJob(key)) return condition;
    if (lost?.value !== undefined && belongsToJob(key, lost.value.contentType)) {
      return await prepareLostJob(exchange, { key, value: lost.value, condition });
    }
    if (lost && !lost.value && shown?.value) checkLostDeletion(exchange, key, shown.value);
    if (lost !== undefined || !hasMore) return condition;
    after = { key, name: conflicts[conflicts.length - 1].name };
  }
}

async function linksNow({ context: { database }, deadlineMs }: MainExchange) {
  return linksOf(await database.catalog({ deadlineMs }), database.abandoned);
}

async function changePolicy(
  exchange: MainExchange<TypeOf<typeof written>>,
  wish: PolicyWish,
): Promise<Response> {
  const version = await declarePolicy(exchange, wish);
  return exchange.answerObject({ versionstamp: versionstampText(version) });
}

/** Declares the settings with another policy: again and again while others change them, up to the deadline. */
export async function declarePolicy(exchange: MainExchange, wish: PolicyWish): Promise<number> {
  const { context: { database, node }, deadlineMs } = exchange;
  for (;;) {
    const links = await linksNow(exchange) ?? unnamedLinks;
    if (links.isRestored && links.name !== "") {
      const message = "Cannot change the policy: the cluster was restored; resume a link first";
      throw new RequestError("refused", message, { reason: "restored" });
    }
    const clusters = wish.kind === "home" ? (await node.links.list({ deadlineMs })).clusters : [];
    const changed = changedPolicies(links, wish, { versionNow: database.versionNow, clusters });
    if ("foreign" in changed) {
      const { prefix, home, url = null } = changed.foreign;
      const message =
        `Cannot change the policy here: the home of ${keyShown(prefix)} is ${home}; ` +
        "use force only if that cluster is permanently lost";
      throw new RequestError("not_home", message, { ...prefixDetails(prefix), home, url });
    }
    const { version: before, isRestored: _, ...settings } = { ...links, ...changed };
    const declaration = {
      action: "set_links",
      prefix: "",
      before,
      settings: JSON.stringify(settings),
    } as const;
    const command = { kind: "declare", declaration } as const;
    const result = await submit(exchange, command);
    if (result.outcome === "condition_failed") continue;
    if (result.outcome !== "committed") throw refusalOf(result);
    exchange.sawVersion(result.version, command);
    return result.version;
  }
}

function policyObject({ prefix, kind, home, url, keepMicros }: ConflictPolicy) {
  if (kind === "none") return [];
  const at = kind === "home" && { home, url: url ?? null };
  return { ...prefixDetails(prefix), policy: kind, ...at, keep: keepText(keepMicros / 1_000) };
}

export function idOf({ key, name }: ConflictName): string {
  // Some tools take a plus in a URL for a space.
  return `${name.replace("+", "_")}.${
    latin1Bytes(key).toBase64({ alphabet: "base64url", omitPadding: true })
  }`;
}

export function parseId(id: string): ConflictName | undefined {
  const [, name, encoded] = /^([0-9a-z]{1,11}[-_][0-9a-z]{1,11})\.([\w-]+)$/.exec(id) ?? [];
  if (name === undefined || encoded.length % 4 === 1) return undefined;
  const bytes = Uint8Array.fromBase64(encoded, { alphabet: "base64url" });
  if (bytes.length > keySizeBytesMax) return undefined;
  return { key: latin1Decode(bytes, 0, bytes.length), name: name.replace("_", "+") };
}

function sizeOf({ shown, lost, merged }: Conflict): number {
  return sumBy([shown.value, lost.value, merged], (value) => value?.bytes.length ?? 0);
}

function conflictJson(conflict: Conflict, version: number, shape: EntryShape): string {
  const jsonOf = (effect: Effect, facts?: object): string => {
    const content = effect.value === undefined ? "" : `,${contentJson(effect.value, shape)}`;
    const rest = JSON.stringify({ ...expiryOf(effect), ...facts }).slice(1, -1);
    return `{"op":"${effect.op}"${content}${rest && `,${rest}`}}`;
  };
  const [shown, lost] = [conflict.shown, conflict.lost].map((side) => jsonOf(side, factsOf(side)));
  const taken = takenOf(conflict, version);
  return `{"id":"${idOf(conflict)}",${keyJson(conflict.key)},"shown":${shown},"lost":${lost}` +
    `${taken === undefined ? "" : `,"taken":${jsonOf(taken)}`}}`;
}

function conflictObject(conflict: Conflict, version: number, shape: EntryShape) {
  const objectOf = <Op>(effect: Effect<Op>) => (
    { op: effect.op, ...effect.value && contentObject(effect.value, shape), ...expiryOf(effect) }
  );
  const [shown, lost] = [conflict.shown, conflict.lost].map((side) => (
    { ...objectOf(side), ...factsOf(side) }
  ));
  const taken = takenOf(conflict, version);
  const key = packedKey(conflict.key);
  return { id: idOf(conflict), key, shown, lost, ...taken && { taken: objectOf(taken) } };
}

function expiryOf({ value }: Pick<Effect, "value">) {
  return value && { expiresAt: value.expiresAt === undefined ? null : timeText(value.expiresAt) };
}

/** Returns the origin of a side. */
function factsOf({ cluster, version, rank, node, token, label }: ConflictSide) {
  return {
    cluster,
    versionstamp: version === undefined ? null : versionstampText(version),
    time: timeText(rank),
    node,
    token,
    ...label !== undefined && { label },
  };
}
