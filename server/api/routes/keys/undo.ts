/**
 * `/v1/undo/`: the history that `ankylo undo` reads, and its entries in the cluster's events. The command reverts
 * keys with ordinary transactions.
 *
 * @module
 */
import { sumBy } from "../../../../storage/env/mod.ts";
import { cutRange, readConflicts, readsOf } from "../../../requests/access/cut.ts";
import { permittedVersion } from "../../../requests/access/history_bounds.ts";
import { checkCursorKey } from "../../../formats/cursor_checks.ts";
import { answerInSlices, jsonAnswer } from "../../../requests/exchange/large_messages.ts";
import { readProblems, route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import {
  type Conflict,
  linksOf,
  type Origin,
  type StoredEntry,
  type StoredValue,
} from "../../../node/mod.ts";
import {
  integerText,
  moment,
  readFields,
  required,
  schemaOf,
  textField,
} from "../../../formats/fields.ts";
import { keyShown } from "../../../formats/keys.ts";
import { rangeQuery, readRange } from "../../../formats/parameters.ts";
import { withRoleType } from "../../../queues/formats/role_type.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";
import {
  described,
  expiresAt,
  listSchema,
  nullable,
  objectSchema,
  time,
  versionstamp,
} from "../../../formats/schemas.ts";
import { parseVersionstamp, timeText, versionstampText } from "../../../formats/times.ts";
import { idOf, parseId } from "./conflicts.ts";
import { uniqueConflictsRoute } from "./unique_conflicts.ts";

const writeCountMax = 2_000;
const lostCountMax = 1_000;
const pageSizeBytesMax = 4 * 1_048_576;
const examinedChangeCountMax = 10_000;

const valueSchema = objectSchema("PastValue", {
  versionstamp,
  valueBase64: "string",
  contentType: described(
    "string",
    "With the role of a key that is named after a job, as in exports",
  ),
  expiresAt,
  leased: "boolean",
  "originVersionstamp?": described(versionstamp, "Of a replicated value, in its origin cluster"),
});

const originSchema = objectSchema("PastOrigin", {
  "cluster?": described("string", "Absent for a local write; ? if it was not recorded"),
  token: "string",
  "label?": "string",
  "effect?": { type: "string", enum: ["replace", "add", "edit", "merge"] },
  "versionstamp?": described(versionstamp, "In the origin cluster; absent in older history"),
  "earliest?": described(versionstamp, "The first write that this one stands for, if known"),
  "increment?": "string",
});

const absorbedSchema = objectSchema("AbsorbedWrite", {
  keyBase64: "string",
  arrivedAt: described(versionstamp, "When it arrived, and left the value as it was"),
  op: { type: "string", enum: ["put", "delete"] },
  "cluster?": "string",
  token: "string",
  "label?": "string",
  versionstamp: described(versionstamp, "In the origin cluster"),
});

export const pastWritesSchema = objectSchema("PastWrites", {
  writes: listSchema(objectSchema("PastWrite", {
    keyBase64: "string",
    versionstamp,
    token: described("string", "ID of the access token; empty without one"),
    "label?": "string",
    "origins?": listSchema(originSchema),
    "unverified?": described("boolean", "Writes that it has absorbed may have been vacuumed"),
    "written?": valueSchema,
    "base?": valueSchema,
  })),
  "absorbed?": listSchema(absorbedSchema),
  drops: listSchema(objectSchema("PastDrop", { prefixBase64: "string", versionstamp })),
  "site?": described("string", "Name of this cluster, if it has had a link"),
  cursor: described("string|null", "Cursor of the next page; null on the last page"),
  after: described(versionstamp, "The parameter after, as a version"),
  time: described(time, "The cluster's current time"),
  versionstamp,
});

export const lostWritesSchema = objectSchema("LostWrites", {
  writes: listSchema(objectSchema("LostWrite", {
    keyBase64: "string",
    lostAt: described(versionstamp, "When the write lost in this cluster"),
    op: { type: "string", enum: ["set", "delete", "add"] },
    cluster: "string",
    token: "string",
    "label?": "string",
    versionstamp: described(versionstamp, "In the origin cluster"),
    "value?": valueSchema,
    partial: described("boolean", "Whether value has only the fields that have lost"),
  })),
  cursor: described("string|null", "Cursor of the next page; null on the last page"),
});

export const pastTransactionsSchema = objectSchema("PastTransactions", {
  transactions: listSchema(objectSchema("PastTransaction", { versionstamp, keyCount: "integer" })),
  cursor: described(nullable(versionstamp), "after for the next page; null on the last page"),
});

const summaryPattern = /^[\x20-\x7e]{1,500}$/;
const eventFields = {
  summary: required(textField(
    "1 to 500 printable ASCII characters",
    (given) => summaryPattern.test(given) ? given : undefined,
  )),
};

/** Routes for `ankylo undo`. */
export const undoRoutes = tagged("Backup", [
  route({
    method: "GET",
    path: "/v1/undo/writes",
    operation: "listPastWrites",
    traits: traits.dataRead,
    workload: "scan",
    access: "token",
    summary: "List the retained writes of a range, by key and then newest first",
    parameters: { after: "List the writes after this version or time; none by default" },
    query: {
      ...rangeQuery,
      after: moment,
      limit: integerText(1, writeCountMax),
      cursor: textField("the cursor of the previous page", parseCursor),
    },
    forms: ["json"],
    answer: pastWritesSchema,
    problems: [...readProblems, "key_too_large", "upgrading"],
    async handle(exchange, query) {
      const { resources, deadlineMs, caller, context: { database } } = exchange;
      const range = readRange(query);
      // A filtered list would make an undo incomplete.
      caller.rights.checkRange("read", range);
      checkCursorKey(range, query.cursor?.from);
      const at = query.cursor?.at ?? await database.fresh({ deadlineMs });
      const now = Math.max(at, database.versionNow);
      const { limit = writeCountMax } = query;
      const after = await permittedVersion(exchange, range, query.after ?? now);
      const request = { range, after, from: query.cursor?.from, limit };
      const { writes, absorbed, drops, next } = await resources.memory.read({
        sizeBytesMax: Math.min(pageSizeBytesMax, resources.pageSizeBytesMax),
        read: (sizeBytesMax: number) =>
          readsOf(exchange).read("writes", { ...request, sizeBytesMax }, { deadlineMs, at }),
        isCut: (page) => page.next !== undefined && page.writes.length < limit,
        sizeOf: (page) => sumBy(page.writes, sizeOf),
      });
      exchange.usage.scanned(writes.length);
      const catalog = await database.catalog({ deadlineMs });
      const rest = {
        absorbed: absorbed?.map(({ key, version, op, cluster, token, label, time }) => ({
          keyBase64: btoa(key),
          arrivedAt: versionstampText(version),
          op,
          cluster,
          token,
          label,
          versionstamp: versionstampText(time),
        })),
        drops: drops.map(({ prefix, version }) => ({
          prefixBase64: btoa(prefix),
          versionstamp: versionstampText(version),
        })),
        site: linksOf(catalog)?.name || undefined,
        cursor: next === undefined ? null : cursorText({ at, from: next }),
        after: versionstampText(after),
        time: timeText(now),
        versionstamp: versionstampText(at),
      };
      const texts = writes.values().map((
        { key, version, token, label, origins, isUnverified, value, base },
      ) =>
        JSON.stringify({
          keyBase64: btoa(key),
          versionstamp: versionstampText(version),
          token,
          label,
          origins: origins?.map(originObject),
          unverified: isUnverified,
          written: value && valueObject({ ...value, key }),
          base: base && valueObject({ ...base, key }),
        })
      );
      return answerInSlices(exchange, {
        items: writes,
        sizeOf,
        build: () => jsonAnswer(exchange, { writes: [], ...rest }, { list: "writes", texts }),
      });
    },
  }),
  route({
    method: "GET",
    path: "/v1/undo/transactions",
    operation: "listPastTransactions",
    traits: traits.dataRead,
    workload: "scan",
    access: "token",
    summary: "List the retained commits that wrote several keys, oldest first",
    parameters: { after: "List the commits after this version or time; none by default" },
    responseHeaders: ["Ankylo-Cut"],
    query: { after: moment },
    forms: ["json"],
    answer: pastTransactionsSchema,
    problems: [...readProblems, "upgrading"],
    async handle(exchange, query) {
      const { deadlineMs, context: { database } } = exchange;
      const range = cutRange(exchange, {});
      const at = await database.fresh({ deadlineMs });
      const after = await permittedVersion(exchange, range, query.after ?? at);
      const request = { range, after, limit: examinedChangeCountMax };
      const page = await readsOf(exchange).read("commits", request, { deadlineMs, at });
      exchange.usage.scanned(sumBy(page.commits, ([, keyCount]) => keyCount));
      return exchange.answerObject({
        transactions: page.commits.filter(([, keyCount]) => keyCount > 1)
          .map(([version, keyCount]) => ({ versionstamp: versionstampText(version), keyCount })),
        cursor: page.through < at ? versionstampText(page.through) : null,
      });
    },
  }),
  route({
    method: "GET",
    path: "/v1/undo/lost",
    operation: "listLostWrites",
    traits: traits.dataRead,
    workload: "scan",
    access: "token",
    summary: "List the writes of a range that have lost a replication conflict, and since when",
    query: { ...rangeQuery, cursor: textField("the cursor of the previous page", parseId) },
    forms: ["json"],
    answer: lostWritesSchema,
    problems: [...readProblems, "key_too_large", "upgrading"],
    async handle(exchange, query) {
      const { resources, deadlineMs, caller } = exchange;
      const range = readRange(query);
      caller.rights.checkRange("read", range);
      checkCursorKey(range, query.cursor);
      const request = { range, after: query.cursor, limit: lostCountMax, withDetails: true };
      const { conflicts, hasMore } = await resources.memory.read({
        sizeBytesMax: Math.min(pageSizeBytesMax, resources.pageSizeBytesMax),
        read: (sizeBytesMax: number) =>
          readConflicts(exchange, { ...request, sizeBytesMax }, { deadlineMs }),
        isCut: (page) => page.hasMore && page.conflicts.length < lostCountMax,
        sizeOf: (page) => sumBy(page.conflicts, lostSizeOf),
      });
      exchange.usage.scanned(conflicts.length);
      const cursor = hasMore ? idOf(conflicts[conflicts.length - 1]) : null;
      const texts = conflicts.values().map((one) => JSON.stringify(lostObject(one)));
      return answerInSlices(exchange, {
        items: conflicts,
        sizeOf: lostSizeOf,
        build: () => jsonAnswer(exchange, { writes: [], cursor }, { list: "writes", texts }),
      });
    },
  }),
  route({
    method: "POST",
    path: "/v1/undo/events",
    operation: "recordUndo",
    traits: traits.localAdmin,
    access: "token",
    summary: "Record the start or the end of an undo as a cluster event",
    query: rangeQuery,
    body: { title: "UndoEvent", ...schemaOf(eventFields) },
    forms: ["json"],
    answer: objectSchema("UndoRecorded", {
      recorded: described("boolean", "False if the daily limit for such events was reached"),
    }),
    problems: [...writeProblems, "key_too_large"],
    async handle(exchange, query) {
      const { deadlineMs, caller, context: { cluster } } = exchange;
      const range = readRange(query);
      caller.rights.checkRange("write", range);
      const { summary } = readFields(eventFields, (await exchange.readMessage()).value);
      const by = caller.id === "" ? "" : ` with token ${caller.made?.name ?? caller.id}`;
      const reason = `undo of ${keyShown((range.start ?? "").slice(0, 200))}${by} ${summary}`;
      const isLimited = !caller.rights.isAll;
      const recorded = await cluster.recordUndo(reason, { deadlineMs, isLimited });
      return exchange.answerObject({ recorded });
    },
  }),
  uniqueConflictsRoute,
]);

/** The snapshot of a list of writes, and the position of its next page. */
interface Cursor {
  readonly at: number;
  readonly from: { readonly key: string; readonly version: number };
}

function cursorText({ at, from }: Cursor): string {
  const key = btoa(from.key).replaceAll("=", "").replaceAll("+", "-");
  return `${versionstampText(at)}.${versionstampText(from.version)}.${key}`;
}

function parseCursor(text: string): Cursor | undefined {
  const [, first = "", second = "", key = ""] = /^(\w+)\.(\w+)\.([A-Za-z\d/-]+)$/.exec(text) ?? [];
  const [at, version] = [parseVersionstamp(first), parseVersionstamp(second)];
  if (at === undefined || version === undefined || key.length % 4 === 1) return undefined;
  return { at, from: { key: atob(key.replaceAll("-", "+")), version } };
}

function sizeOf(
  { key, value, base }: {
    readonly key: string;
    readonly value?: StoredValue;
    readonly base?: StoredValue;
  },
): number {
  return key.length + (value?.bytes.length ?? 0) + (base?.bytes.length ?? 0);
}

function lostSizeOf({ key, shown, lost }: Conflict): number {
  return sizeOf({ key, value: lost.value, base: shown.value });
}

function lostObject(conflict: Conflict): TypeOf<typeof lostWritesSchema>["writes"][number] {
  const { key, lost, lostAt = 0, fields } = conflict;
  const value = fields ?? lost.value;
  return {
    keyBase64: btoa(key),
    lostAt: versionstampText(lostAt),
    op: lost.op,
    cluster: lost.cluster,
    token: lost.token,
    label: lost.label,
    versionstamp: versionstampText(lost.version ?? lost.rank),
    value: value && valueObject({ ...value, key }),
    partial: fields !== undefined,
  };
}

function originObject(origin: Origin): TypeOf<typeof originSchema> {
  const { cluster, token, label, effect, time, earliest, increment } = origin;
  const times = { versionstamp: stampOf(time), earliest: stampOf(earliest) };
  return { cluster, token, label, effect, ...times, increment };
}

function stampOf(version: number | undefined): string | undefined {
  return version === undefined ? undefined : versionstampText(version);
}

function valueObject(
  value: StoredEntry & { readonly originTime?: number },
): TypeOf<typeof valueSchema> {
  return {
    versionstamp: versionstampText(value.version),
    valueBase64: value.bytes.toBase64(),
    contentType: withRoleType(value).contentType,
    expiresAt: value.expiresAt === undefined ? null : timeText(value.expiresAt),
    leased: value.lease !== undefined,
    originVersionstamp: stampOf(value.originTime),
  };
}
