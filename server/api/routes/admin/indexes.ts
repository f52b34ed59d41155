/**
 * `/v1/admin/indexes`: declares, lists, checks and drops indexes.
 *
 * The shards build an index by themselves. A job only follows that: the build goes on if its node stops. Dropping
 * the index ends both.
 *
 * @module
 */
import {
  combinationCountMax,
  type DeclaredIndex,
  findIndex,
  type IndexCheckReport,
  type IndexFigures,
  type IndexName,
  joinedIndexFigures,
  listedIndexes,
  parsePattern,
  pause,
  type ReplicaIndexFigures,
  ShardError,
  spelledPrefix,
  successorOf,
  userKeyOf,
} from "../../../node/mod.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { RequestError } from "../../../formats/errors.ts";
import { NodeQuestion } from "../../../requests/context/node_question.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { readProblems, route, tagged, writeProblems } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { checkMachineIndexes } from "../../../requests/context/machine.ts";
import { boolean, readFields, schemaOf, text, type ValuesOf } from "../../../formats/fields.ts";
import { checkPattern } from "../../../formats/rule_patterns.ts";
import { keyDetails, keyShown, keyText, prefixDetails } from "../../../formats/keys.ts";
import { timeoutMsDefault } from "../../../formats/limits.ts";
import {
  deleted,
  described,
  keyProperties,
  listSchema,
  nullable,
  objectSchema,
  prefixProperties,
  time,
} from "../../../formats/schemas.ts";
import { timeText, versionstampText } from "../../../formats/times.ts";
import { runDeclaration } from "../keys/commands.ts";
import { jobResponse, type Jobs, progressSchema, type Work } from "./jobs.ts";
import { oneAtATime } from "./one_at_a_time.ts";
import { checkPrefix } from "./partitions.ts";
import { spelledFields } from "../keys/query.ts";

const path = "/v1/admin/indexes";
const nameParameters = {
  prefix: text,
  fields: { ...text, rule: "1 to 4 fields such as country,lat" },
};
const termFields = { unique: boolean };
/** A job looks at its build after this time, then after twice as much, up to the longest. */
const lookMsMin = 5;
const lookMsMax = 500;
/** Time for the figures of other nodes. */
const askMsMax = 1_000;

const holdersSchema = nullable(listSchema(objectSchema("IndexHolder", keyProperties)));
const indexSchema = objectSchema("Index", {
  ...prefixProperties,
  "pattern?": described("boolean", "True if the * in the prefix stands for any key segment"),
  fields: "string",
  unique: "boolean",
  state: { type: "string", enum: ["building", "ready", "failed"] },
  holders: holdersSchema,
  "upgrade?": objectSchema("IndexUpgrade", {
    state: {
      type: "string",
      enum: ["waiting", "building", "blocked"],
      description:
        "Progress of the rebuild of a listed index that has the rules of an older release",
    },
    holders: holdersSchema,
  }),
  progress: nullable(progressSchema),
  entries: described("integer", "Estimated, except for small indexes"),
  sizeBytes: described("integer", "An estimate, for one replica of each shard"),
  createdAt: time,
  usedAt: described("string|null", "Last use by a query on any running node"),
});

/** Returns the figures of indexes, from all nodes that answer. */
type Measure = (indexes: readonly DeclaredIndex[], deadlineMs: number) => Promise<IndexFigures[]>;

export const indexesSchema = objectSchema("Indexes", { indexes: listSchema(indexSchema) });

/** Routes of indexes. */
export function indexRoutes(context: AppContext, jobs: Jobs) {
  const { database, node, clock, logger } = context;
  const question = new NodeQuestion<number[], readonly ReplicaIndexFigures[]>(context, {
    kind: "indexes",
    answer: (versions) => node.indexFigures(versions),
  });
  const measure: Measure = async (indexes, deadlineMs) => {
    if (indexes.length === 0) return [];
    const versions = indexes.map(({ version }) => version);
    const told = await question.ask(versions, Math.min(deadlineMs, clock.monotonicMs() + askMsMax));
    const all = [...told.values()].flat();
    return versions.map((version) => joinedIndexFigures(all, version));
  };
  const inTurn = oneAtATime();
  return tagged("Indexes", [
    route({
      method: "GET",
      path,
      operation: "listIndexes",
      traits: traits.dataRead,
      summary: "List indexes with their state, size and last use",
      forms: ["json"],
      answer: indexesSchema,
      problems: [...readProblems, "upgrading"],
      async handle(exchange) {
        const catalog = await database.catalog({ deadlineMs: exchange.deadlineMs });
        const indexes = listedIndexes(catalog);
        const figures = await inTurn(exchange, () => measure(indexes, exchange.deadlineMs));
        const shown = indexes.map((index, place) => ({
          ...indexObject(index, figures[place]),
          createdAt: timeText(index.createdAt),
          ...index.legacyRules !== undefined && index.wholeVersion > 0 &&
            { upgrade: upgradeObject(successorOf(catalog, index)) },
        }));
        return exchange.answerObject({ indexes: shown });
      },
    }),
    route({
      method: "PUT",
      path,
      operation: "createIndex",
      traits: traits.declaration,
      summary: "Create an index; returns its build job, or the index if it is ready",
      query: nameParameters,
      body: { title: "IndexTerms", ...schemaOf(termFields) },
      ...jobResponse,
      others: { 200: indexSchema },
      problems: [...writeProblems, "refused"],
      async handle(exchange, query) {
        const name = await readName(exchange, query);
        const { value } = await exchange.readMessage({ isOptional: true });
        const { unique: isUnique = false } = readFields(termFields, value);
        const find = async () =>
          findIndex(await database.catalog({ deadlineMs: exchange.deadlineMs }), name);
        let known = await find();
        if (known?.clash !== undefined) {
          await runDeclaration(exchange, { action: "drop_index", ...name });
          known = undefined;
        }
        if (known === undefined) {
          const declaration = { action: "create_index", ...name, isUnique } as const;
          const { deletedCount } = await runDeclaration(exchange, declaration);
          if (deletedCount > 0) logger.log("info", "index_created", logged(exchange, name));
        }
        const index = known ?? await find();
        if (index === undefined) throw refused("it was dropped concurrently");
        if (index.isUnique !== isUnique) {
          throw refused(`it already exists and is ${isUnique ? "not " : ""}unique; drop it first`);
        }
        if (known?.wholeVersion) {
          const [figures] = await measure([index], exchange.deadlineMs);
          return exchange.answerObject(indexObject(index, figures));
        }
        return jobs.start(exchange, {
          kind: "index",
          parameters: { ...nameObject(index), createdAt: timeText(index.version) },
          run: (onProgress) => follow(context, index, { measure, onProgress }),
        });
      },
    }),
    route({
      method: "DELETE",
      path,
      operation: "dropIndex",
      traits: traits.declaration,
      summary: "Drop an index, canceling any build in progress",
      query: nameParameters,
      forms: ["json"],
      answer: deleted,
      problems: writeProblems,
      async handle(exchange, query) {
        const declaration = { action: "drop_index", ...await readName(exchange, query) } as const;
        const { version, deletedCount } = await runDeclaration(exchange, declaration);
        if (deletedCount > 0) logger.log("info", "index_dropped", logged(exchange, declaration));
        const versionstamp = versionstampText(version);
        return exchange.answerObject({ deleted: deletedCount > 0, versionstamp });
      },
    }),
    route({
      method: "POST",
      path: `${path}/check`,
      operation: "startIndexCheck",
      traits: traits.dataAdmin,
      summary: "Start checking a node's indexes against its keys",
      ...jobResponse,
      handle: (exchange) =>
        jobs.start(exchange, {
          kind: "indexCheck",
          parameters: {},
          run: async (onProgress) =>
            indexCheckObject(await checkMachineIndexes(context, onProgress)),
        }),
    }),
  ]);
}

/** Returns the name of an index, with its fields in their one spelling. @throws {RequestError} */
async function readName(
  { context: { database }, deadlineMs }: MainExchange,
  { prefix, fields }: ValuesOf<typeof nameParameters>,
): Promise<IndexName> {
  const literal = { prefix: checkPrefix(prefix), fields: spelledFields(fields ?? "", "fields") };
  if (!literal.prefix.includes("*")) return literal;
  // An index that an earlier release has stored with a literal * keeps its name.
  if (findIndex(await database.catalog({ deadlineMs }), literal)) return literal;
  checkPattern(literal.prefix);
  const pattern = parsePattern(literal.prefix);
  if (pattern === undefined) return literal;
  return { prefix: pattern.head, tail: pattern.tail, fields: literal.fields };
}

/** Resolves with the index once it is whole in all shards. */
async function follow(
  context: AppContext,
  followed: DeclaredIndex,
  { measure, onProgress }: { measure: Measure; onProgress: Parameters<Work["run"]>[0] },
): Promise<object> {
  const { database, clock, closing: signal } = context;
  for (let lookMs = lookMsMin; !signal.aborted; lookMs = Math.min(2 * lookMs, lookMsMax)) {
    const deadlineMs = clock.monotonicMs() + timeoutMsDefault;
    // The build outlasts elections, splits and repairs. So does its job.
    const catalog = await database.catalog({ deadlineMs })
      .catch((error) => error instanceof ShardError ? undefined : Promise.reject(error));
    const index = catalog?.indexes.find((one) => one.version === followed.version) ??
      (catalog && successorOf(catalog, followed));
    if (catalog !== undefined && index === undefined) throw new Error("The index was dropped");
    if (index?.clash !== undefined) {
      const [one, other] = index.clash.map(keyShown);
      const fields = keyText(index.fields);
      const reason = index.clash[1] === ""
        ? `the arrays of ${one} form more than ${combinationCountMax} combinations of ${fields}`
        : index.clash[0] === index.clash[1]
        ? `${one} holds a JSON object inside text, bytes or a string, which an index cannot read; ` +
          "store such values as application/json (ankylo put -t json), or under another prefix"
        : `${one} and ${other} have the same ${fields}`;
      throw new Error(`Cannot build the unique index: ${reason}`);
    }
    if (index !== undefined) {
      const [figures] = await measure([index], deadlineMs);
      onProgress(figures);
      if (index.wholeVersion !== 0) return indexObject(index, figures);
    }
    await pause(lookMs, { clock, signal });
  }
  throw new Error("The node is shutting down; the index build continues");
}

function nameObject(index: DeclaredIndex) {
  const { tail, fields, isUnique } = index;
  return {
    ...prefixDetails(userKeyOf(spelledPrefix(index))),
    ...tail !== undefined && { pattern: true },
    fields: keyText(fields) ?? fields,
    unique: isUnique,
  };
}

function indexObject(index: DeclaredIndex, figures: IndexFigures) {
  const { entryCount, sizeBytes, doneBytes, totalBytes, usedAt } = figures;
  const { wholeVersion, clash } = index;
  const state = clash !== undefined ? "failed" : wholeVersion === 0 ? "building" : "ready";
  return {
    ...nameObject(index),
    state,
    holders: clash?.filter((key) => key !== "").map((key) => keyDetails(key)) ?? null,
    progress: state === "building" ? { doneBytes, totalBytes } : null,
    entries: entryCount,
    sizeBytes,
    createdAt: timeText(index.version),
    usedAt: usedAt === 0 ? null : timeText(usedAt),
  } as const;
}

function upgradeObject(successor: DeclaredIndex | undefined) {
  const holders = successor?.clash?.map((key) => keyDetails(key)) ?? null;
  return {
    state: successor === undefined ? "waiting" : holders ? "blocked" : "building",
    holders,
  } as const;
}

/** Returns the result of a comparison of indexes and keys, as a JSON body shows it. */
export function indexCheckObject({ faults, ...counts }: IndexCheckReport) {
  return {
    isSound: counts.faultCount === 0,
    ...counts,
    faults: faults.map(({ kind, key, index }) => (
      { kind, ...keyDetails(key), index: index === undefined ? null : nameObject(index) }
    )),
  };
}

function logged({ caller }: MainExchange, name: IndexName) {
  return {
    ...prefixDetails(spelledPrefix(name)),
    fields: keyText(name.fields) ?? "",
    token: caller.id,
  };
}

function refused(reason: string): RequestError {
  return new RequestError("refused", `Cannot create the index: ${reason}`);
}
