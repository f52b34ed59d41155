/**
 * `POST /v1/batch`: many operations in one request, each on its own.
 *
 * Each result has the status that the operation would have had alone. One that failed is a problem, and
 * so is one that cannot be read: it must not keep the others from their work.
 *
 * @module
 */
import {
  type BatchOperation,
  type BatchOperationResult,
  commandOfOperation,
  type Freshness,
  ShardError,
  traitsOf,
} from "../../../node/mod.ts";
import {
  invariant,
  mapInSteps,
  runSteps,
  StepMeter,
  type Steps,
} from "../../../../storage/env/mod.ts";
import { refusals } from "../../../requests/access/audit_notes.ts";
import { admitCommand, shownResult } from "../../../requests/access/gate.ts";
import { mayWriteVerbatim, prefersVerbatim } from "../../../requests/access/old_values.ts";
import { isFailure } from "../../../telemetry/request_log.ts";
import { type ProblemBody, problemBody, problemOf, RequestError } from "../../../formats/errors.ts";
import { inDoubtHeader } from "../../../requests/forwarding/passed_requests.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  answerInSlices,
  jsonAnswer,
  packedAnswer,
  readLargeMessage,
} from "../../../requests/exchange/large_messages.ts";
import { workerRoute, writeProblems } from "../../../requests/exchange/route.ts";
import { itemCountOf, traits } from "../../../requests/exchange/route_traits.ts";
import { parseBatchJson } from "../../../formats/batch_json.ts";
import { entryObject, type EntryShape, keyJson, storedJson } from "../../../formats/entries.ts";
import { flag, list, readFields, required, schemaOf } from "../../../formats/fields.ts";
import { keyDetails } from "../../../formats/keys.ts";
import {
  batchAnswerSizeBytesMax,
  batchOperationCountMax,
  batchSizeBytesMax,
} from "../../../formats/limits.ts";
import {
  described,
  entryProperties,
  listSchema,
  objectSchema,
  problem,
  versionstamp,
} from "../../../formats/schemas.ts";
import { freshnessQuery } from "../../../formats/parameters.ts";
import { versionstampText } from "../../../formats/times.ts";
import { identityOfBatch } from "./batch_identity.ts";
import { refusalOf } from "./commands.ts";
import {
  type Asked,
  type BatchPart,
  type Given,
  isOperation,
  type KeyedBatch,
} from "./batch_items.ts";
import { isMismatch, mayBeRefused, runNumbered } from "./legacy_numbering.ts";
import { mayShift } from "./legacy_survey.ts";
import { findInvalidJson } from "./declared_json.ts";
import { operationFields, parsedSizeOf, readOperation } from "./mutations.ts";
import { isOfQueue, queueResultOf } from "../queues/queue_batch.ts";
import { needsQueuePlan, planQueueWork, type QueuePlan } from "../queues/queue_batch_plan.ts";
import { enqueueSchema, readEnqueue } from "../queues/queue_enqueue.ts";
import { outcome } from "../queues/queue_requests.ts";
import { responseNumber } from "../../../formats/numbers.ts";
import { warnOfUnportableJson } from "./portability_warnings.ts";
import { wellFormedJson } from "../../../formats/portable_json.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";
import { readGets, reserveBatch, sizeOfReads } from "./batch_memory.ts";
import { reserveExcess } from "../../../requests/exchange/measured_reads.ts";

const batchFields = {
  operations: required(
    list({ anyOf: [schemaOf(operationFields), enqueueSchema] }, batchOperationCountMax),
  ),
};
const batchShape = { fields: batchFields, hasIndependentItems: true, parseFast: parseBatchJson };
const status = { const: 200 } as const;
const result = {
  anyOf: [
    objectSchema("EntryResult", { status, ...entryProperties }),
    objectSchema("WriteResult", {
      status,
      "deleted?": "boolean",
      "value?": described("number", "Result of add, min or max"),
      "id?": described("string", "Current ID of an enqueued job"),
      "jobId?": described("string", "ID of an enqueued job"),
      "added?": described("boolean", "False if a job with that ID is waiting or running"),
      "outcome?": outcome,
      "touched?": described("boolean", "False if the key did not exist"),
      versionstamp,
    }),
    problem,
  ],
} as const;

const resultsSchema = objectSchema("BatchResults", { results: listSchema(result) });

/** Route of batches. */
export const batchRoutes = [workerRoute({
  method: "POST",
  path: "/v1/batch",
  operation: "runBatch",
  traits: {
    ...traits.dataWrite,
    countOperations: async (_body, parsed) => itemCountOf(await parsed(), ["operations"]),
    latencySeries: ["read", "write"],
  },
  workload: "batch",
  access: "token",
  tag: "Transactions",
  summary: "Run independent operations in one request",
  query: { ...freshnessQuery, exact: flag },
  headers: ["Idempotency-Key"],
  body: { title: "Batch", ...schemaOf(batchFields) },
  answer: resultsSchema,
  problems: [...writeProblems, "not_home"],
  async handle(exchange, query) {
    const { deadlineMs, context: { clock, database } } = exchange;
    const shape = { isExact: query.exact };

    // 1. Parse and authorize the items.
    const { form, bytes, value } = await readLargeMessage(exchange, batchSizeBytesMax, batchShape);
    const body = { form, bytes, items: readFields(batchFields, value).operations };
    const given = await runSteps(readBatch(exchange, body.items), clock);
    exchange.touched = { asked: given as Asked };
    exchange.resources.countOperations(given.length);
    const request = await runSteps(identityOfBatch(exchange, body), clock);

    // 2. Reserve memory for the values to be read. A repeatable batch reserves it while it reads.
    const runnable = given.filter(isOperation);
    const isRepeatable = request === undefined && runnable.every(({ op }) => op === "get");
    const reserving = isRepeatable ? undefined : reserveBatch(exchange, runnable);
    const measuredBytes = reserving === undefined ? 0 : await reserving;

    // 3. Plan the queue operations, if there are any.
    const queues = given.some(needsQueuePlan)
      ? await planQueueWork(exchange, given, request)
      : undefined;
    if (queues !== undefined && "results" in queues) {
      return answerUnlessMismatch(exchange, given as Asked, queues.results, shape);
    }
    const asked = queues?.asked ?? given as Asked;
    const operations = asked.filter(isOperation);

    // 4. Serve a repeatable batch of gets. A single get needs no snapshot.
    const getCount = operations.filter(({ op }) => op === "get").length;
    const freshness = exchange.freshness(query);
    exchange.hasOnlyRead = getCount > 0 && getCount === operations.length;
    if (isRepeatable && getCount > 0) {
      const isSingle = getCount === 1 && freshness === undefined;
      const found = isSingle ? database.getNow(operations[0].key) : undefined;
      // Base64 and escapes enlarge the value.
      const sizeBytes = 2 * (found?.value?.bytes.length ?? 0);
      if (found !== undefined && !exchange.resources.mustHold(sizeBytes)) {
        return answerResults(exchange, asked, [{ kind: "read", result: found }], shape);
      }
      const results = await readGets(
        exchange,
        getCount,
        (budgetBytes) => database.batch(operations, { deadlineMs, freshness, budgetBytes }),
      );
      return answerResults(exchange, asked, results, shape);
    }

    // 5. Run any other batch. It runs in parts only if an earlier attempt may have numbered its operations differently.
    const options = { freshness, queues };
    const { asked: ran, results } = request !== undefined && mayBeRenumbered(exchange, given)
      ? await runInParts(exchange, { body, given, asked, request }, options)
      : { asked, results: await runPart(exchange, { operations, request }, options) };

    // 6. Account for what was read, and respond.
    if (getCount > 0) {
      exchange.hasOnlyRead ||= results.every(hasNoEffect);
      await reserveExcess(exchange, { measuredBytes, foundBytes: sizeOfReads(results) });
    }
    return answerUnlessMismatch(exchange, ran, results, shape);
  },
})];

interface RunOptions {
  readonly freshness: Freshness | undefined;
  readonly queues: QueuePlan | undefined;
}

/** Calls the database, and settles the results of queue operations. */
async function runPart(
  exchange: Exchange,
  part: BatchPart,
  { freshness, queues }: RunOptions,
): Promise<readonly BatchOperationResult[]> {
  const { deadlineMs, caller, context: { database } } = exchange;
  const { operations, request, positions } = part;
  const measuring = exchange.quotas.whenKnown(
    () => operations.filter((one) => traitsOf(one)?.runsOverQuota === false).map(({ key }) => key),
    deadlineMs,
  );
  if (measuring !== undefined) await measuring;
  const running = database.batch(operations, {
    deadlineMs,
    writer: caller.id,
    roles: queues?.roles,
    isVerbatim: prefersVerbatim(exchange) && await mayWriteVerbatim(exchange, operations),
    request,
    positions,
    freshness,
    refusalOf: queues === undefined ? exchange.quotas.refusalOf : queues.refusalFor(operations),
  });
  exchange.trace?.step("commit", running);
  const results = await running;
  return queues === undefined ? results : await queues.settle(part, results);
}

function mayBeRenumbered({ context: { database } }: Exchange, given: readonly Given[]): boolean {
  return given.some(mayBeRefused) || (database.hasLegacyBatches === true && mayShift(given));
}

/** Runs one part for each numbering that earlier attempts have used (`legacy_numbering.ts`). */
function runInParts(
  exchange: Exchange,
  batch: Pick<KeyedBatch, "body" | "given" | "asked" | "request">,
  options: RunOptions,
): ReturnType<typeof runNumbered> {
  return runNumbered(exchange, {
    ...batch,
    read: (item) => readItem(exchange, item, "operations"),
    plan: (other, some = batch.given) => options.queues?.replan(other, some) ?? batch.asked,
    run: (part) => runPart(exchange, part, options),
  });
}

/** Returns the operations in order, and an error in the place of each that cannot be read or may not run. */
function* readBatch(exchange: Exchange, operations: readonly unknown[]): Steps<Given[]> {
  const parsed = yield* mapInSteps(
    operations,
    (given, index) => readItem(exchange, given, `operations[${index}]`),
    (one) => one instanceof RequestError ? Infinity : parsedSizeOf(one),
  );
  const items = { name: "operations", given: operations, parsed };
  for (const [at, error] of yield* findInvalidJson(exchange, items)) parsed[at] = error;
  return parsed;
}

function readItem(exchange: Exchange, given: unknown, where: string): Given {
  if (given instanceof RequestError) return given;
  try {
    const enqueue = readEnqueue(exchange, given, where);
    if (enqueue !== undefined) return enqueue;
    const operation = readOperation(given, where, exchange.context.config.valueSizeBytesMax);
    admitCommand(exchange, commandOfOperation(operation));
    return operation;
  } catch (error) {
    if (error instanceof RequestError) return error;
    throw error;
  }
}

/** Tells whether an operation has only read, or was refused because the cluster is not the primary. */
function hasNoEffect(one: BatchOperationResult): boolean {
  if (one.kind !== "failed") return one.kind === "read";
  return one.error instanceof ShardError && /^(read_only|standby)$/.test(one.error.code);
}

function isProblem(shown: string | object): shown is ProblemBody {
  return typeof shown !== "string" && "code" in shown;
}

function answerUnlessMismatch(
  exchange: Exchange<TypeOf<typeof resultsSchema>>,
  asked: Asked,
  results: readonly BatchOperationResult[],
  shape: EntryShape,
): Response | Promise<Response> {
  // Then nothing has run.
  if (results.length > 0 && results.every(isMismatch)) {
    throw refusalOf({ outcome: "request_mismatch" });
  }
  return answerResults(exchange, asked, results, shape);
}

/** @param results One for each operation that could be read. */
function answerResults(
  exchange: Exchange<TypeOf<typeof resultsSchema>>,
  asked: readonly (BatchOperation | RequestError)[],
  results: readonly BatchOperationResult[],
  shape: EntryShape,
): Response | Promise<Response> {
  return answerInSlices(exchange, {
    items: results,
    sizeOf: (one) => one.kind === "read" ? one.result.value?.bytes.length ?? 0 : 0,
    build: (isLarge) => buildResults(exchange, { asked, results, isLarge }, shape),
  });
}

function* buildResults(
  exchange: Exchange<TypeOf<typeof resultsSchema>>,
  { asked, results, isLarge }: {
    readonly asked: readonly (BatchOperation | RequestError)[];
    readonly results: readonly BatchOperationResult[];
    readonly isLarge: boolean;
  },
  shape: EntryShape,
): Steps<Response> {
  const meter = new StepMeter();
  const rest = results.values();
  let room = batchAnswerSizeBytesMax;
  const show = (operation: BatchOperation | RequestError) => {
    if (operation instanceof RequestError) return problemOf(operation).problem;
    const { value: result } = rest.next();
    invariant(result !== undefined, "Every operation has a result");
    if (result.kind !== "read") return writeResult(exchange, operation, result);
    const { value, version } = result.result;
    const { key } = operation;
    exchange.sawVersion(version, key);
    if (value === undefined) {
      const detail = "The key does not exist";
      return problemBody("key_not_found", detail, keyDetails(key));
    }
    meter.add(value.bytes.length);
    room -= value.bytes.length;
    if (room < 0) {
      return problemBody(
        "overloaded",
        "The batch response size limit was reached; retry this read",
      );
    }
    warnOfUnportableJson(exchange, value, shape);
    return exchange.form === "msgpack"
      ? { status: status.const, ...entryObject(key, value, shape) }
      : `{"status":200,${keyJson(key)},${storedJson(value, shape)}}`;
  };
  const shown: ReturnType<typeof show>[] = [];
  for (const operation of asked) {
    const one = show(operation);
    shown.push(one);
    if (isProblem(one) && isFailure(one.status)) (exchange.failedOperations ??= []).push(one);
    if (meter.isDue()) yield;
  }
  exchange.touched = { asked, shown };
  exchange.isPartlyRefused = shown.some((one) =>
    typeof one !== "string" && "status" in one && refusals.has(one.status)
  );
  if (exchange.form === "msgpack") {
    return yield* packedAnswer(exchange, {
      results: shown.filter((one) => typeof one !== "string"),
    }, isLarge);
  }
  const texts = shown.values().map((result) =>
    typeof result === "string" ? result : wellFormedJson(result)
  );
  return yield* jsonAnswer(exchange, { results: [] }, { list: "results", texts });
}

function writeResult(
  exchange: Exchange,
  operation: BatchOperation,
  result: Exclude<BatchOperationResult, { kind: "read" }>,
) {
  const { op, key } = operation;
  if (result.kind === "failed") {
    const { problem } = problemOf(result.error);
    // The node that has passed the batch on does not look into its answer.
    if (op === "get" || exchange.header(inDoubtHeader) === null) return problem;
    const message = `An earlier attempt may have been applied (${problem.detail})`;
    return problemBody("outcome_unknown", message);
  }
  if (result.result.outcome === "request_mismatch") {
    // The first operation has shown no other body, so this may be a marker of an attempt with other identities.
    const message = "An earlier attempt with this Idempotency-Key may have applied the operation";
    return problemBody("outcome_unknown", message);
  }
  if (result.result.outcome !== "committed") {
    if (result.result.outcome === "condition_failed") exchange.failedChecks([key]);
    return problemOf(refusalOf(shownResult(exchange.caller.rights, result.result), { key }))
      .problem;
  }
  const { version, deletedCount, numbers } = result.result;
  exchange.wroteKey(version, key);
  const versionstamp = versionstampText(version);
  if (op === "transaction" || isOfQueue(operation)) {
    return { status: status.const, ...queueResultOf(operation, result.result), versionstamp };
  }
  const row = traitsOf(operation);
  if (row?.writes === "tombstone") {
    return { status: status.const, deleted: deletedCount > 0, versionstamp };
  }
  if (row?.result === "found") {
    return { status: status.const, touched: numbers?.[0] === 1, versionstamp };
  }
  return numbers === undefined
    ? { status: status.const, versionstamp }
    : { status: status.const, value: responseNumber(numbers[0], exchange.form), versionstamp };
}
