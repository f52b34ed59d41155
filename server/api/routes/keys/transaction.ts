/**
 * `POST /v1/txn`: checks, mutations and reads in one step, all or nothing.
 *
 * @module
 */
import { type Command, hasNumber, traitsOf } from "../../../node/mod.ts";
import { mapInSteps, runSteps, type Steps, sumBy } from "../../../../storage/env/mod.ts";
import { submit } from "../../../requests/access/gate.ts";
import { raisedVersion } from "../../../requests/access/history_bounds.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  answerInSlices,
  jsonAnswer,
  packedAnswer,
  readLargeMessage,
} from "../../../requests/exchange/large_messages.ts";
import { keyWriteProblems, workerRoute } from "../../../requests/exchange/route.ts";
import { itemCountOf, traits } from "../../../requests/exchange/route_traits.ts";
import { entryJson, entryObject, type EntryShape } from "../../../formats/entries.ts";
import {
  type Field,
  flag,
  list,
  omittedIfNull,
  readFields,
  ruleBroken,
  schemaOf,
  type ValuesOf,
} from "../../../formats/fields.ts";
import { checkKey, keyFields, plainBytes, readKey } from "../../../formats/keys.ts";
import {
  transactionCheckCountMax,
  transactionMutationCountMax,
  transactionReadCountMax,
  transactionSizeBytesMax,
} from "../../../formats/limits.ts";
import {
  described,
  entry,
  listSchema,
  nullable,
  objectSchema,
  versionstamp,
} from "../../../formats/schemas.ts";
import { versionstampText } from "../../../formats/times.ts";
import { checkFields, explainLostLock, readChecks } from "./checks.ts";
import { committedOf, identityInSteps } from "./commands.ts";
import {
  ackSchema,
  cancelSchema,
  type CommittedWithJobs,
  enqueuedLists,
  enqueueSchema,
  type EnqueuingTransaction,
  isAck,
  isPlain,
  readAck,
  readCancel,
  readEnqueue,
  runEnqueuing,
} from "../queues/queue_enqueue.ts";
import { outcome, state } from "../queues/queue_requests.ts";
import { findInvalidJson } from "./declared_json.ts";
import { explainUnreadable } from "./unreadable_values.ts";
import { checkJobEdits } from "../queues/queue_links.ts";
import { mutationFields, parsedSizeOf, readMutation } from "./mutations.ts";
import { responseNumber } from "../../../formats/numbers.ts";
import { leaseProblems } from "../../../formats/leases.ts";
import { warnOfUnportableJson } from "./portability_warnings.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";
import {
  entryOverheadBytes,
  reserveExcess,
  reserveValues,
} from "../../../requests/exchange/measured_reads.ts";

type Transaction = EnqueuingTransaction;

const readSchema = { anyOf: [plainBytes.schema, schemaOf(keyFields)] };
const readKeyFields = omittedIfNull(keyFields);
const labelPattern = /^[\x20-\x7e]{1,100}$/;
const labelField: Field<string> = {
  rule: "1 to 100 printable ASCII characters",
  schema: { type: "string", pattern: labelPattern.source },
  parse: (given) => typeof given === "string" && labelPattern.test(given) ? given : undefined,
};
const transactionFields = omittedIfNull({
  checks: list(schemaOf(checkFields), transactionCheckCountMax),
  mutations: list(
    { anyOf: [schemaOf(mutationFields), enqueueSchema, ackSchema, cancelSchema] },
    transactionMutationCountMax,
  ),
  reads: list(readSchema, transactionReadCountMax),
  label: labelField,
});
const transactionShape = { fields: transactionFields };

const committed = objectSchema("Committed", {
  ok: { const: true },
  versionstamp,
  reads: listSchema(nullable(entry)),
  "results?": described(
    listSchema({ type: ["number", "boolean"] }),
    "In mutation order: the result of add, min and max, and whether touch found the key",
  ),
  "ids?": described(listSchema({ type: "string" }), "Current IDs of the enqueued jobs, in order"),
  "jobIds?": described(listSchema({ type: ["string", "null"] }), "The IDs of those jobs"),
  "added?": described(
    listSchema({ type: "boolean" }),
    "For each of them, false if a job with that ID was waiting or running",
  ),
  "outcomes?": described(listSchema(nullable(outcome)), "For each of them; null without replace"),
  "cancelled?": described(
    listSchema(nullable(state)),
    "The state that each cancelled job had; null if there was none",
  ),
});

/** Route of transactions. */
export const transactionRoutes = [workerRoute({
  method: "POST",
  path: "/v1/txn",
  operation: "runTransaction",
  traits: {
    ...traits.dataWrite,
    countOperations: async (_body, parsed) => itemCountOf(await parsed(), ["mutations", "reads"]),
    latencySeries: ["write"],
  },
  workload: "transaction",
  access: "token",
  tag: "Transactions",
  summary: "Atomically check, read and modify keys",
  query: { exact: flag },
  headers: ["Idempotency-Key"],
  body: { title: "Transaction", ...schemaOf(transactionFields) },
  answer: committed,
  problems: [
    ...keyWriteProblems,
    ...leaseProblems,
    "key_too_large",
    "check_failed",
    "delivery_lost",
    "job_not_waiting",
    "lock_lost",
    "not_unique",
    "invalid_json",
    "value_too_large",
    "key_not_found",
    "patch_failed",
    "patch_too_complex",
  ],
  async handle(exchange, { exact: isExact }) {
    const { form, bytes, value } = await readLargeMessage(
      exchange,
      transactionSizeBytesMax,
      transactionShape,
    );
    const { clock } = exchange.context;
    const fields = readFields(transactionFields, value);
    const command = await runSteps(readTransaction(fields, exchange), clock);
    exchange.resources.countOperations(command.mutations.length + command.reads.length);
    const edits = checkJobEdits(exchange, command.mutations);
    if (edits !== undefined) await edits;
    exchange.hasOnlyRead = command.mutations.length === 0;
    const request = await runSteps(
      identityInSteps(exchange, () => ({
        scope: ["POST", "/v1/txn", firstKey(command)],
        content: [form],
        body: bytes,
      })),
      clock,
    );
    const result = await runReserved(exchange, command, { request, label: fields.label })
      .catch(explainUnreadable(exchange, command.checks, explainLostLock(command.checks)));
    return answerCommitted(exchange, command, result, { isExact });
  },
})];

/** Runs a transaction with memory for the values that it reads. */
async function runReserved(
  exchange: Exchange,
  command: Transaction,
  options: Parameters<typeof runEnqueuing>[2],
): Promise<CommittedWithJobs> {
  const { checks, mutations, reads: returned } = command;
  const examined = mutations.filter(isAck).map(({ key }) => key);
  if (returned.length + examined.length === 0) {
    return await runEnqueuing(exchange, command, options);
  }
  const isRepeatable = mutations.length === 0 && options.request === undefined;
  if (mutations.every(isPlain) && !checks.some((check) => "range" in check)) {
    const small =
      await (isRepeatable
        ? readUnmeasured(exchange, command)
        : writeUnmeasured(exchange, { ...command, mutations }, options));
    if (small !== undefined) {
      return small;
    }
  }
  const measuredBytes = await reserveValues(exchange, { returned, examined });
  const result = await runEnqueuing(exchange, command, options);
  await reserveExcess(exchange, { measuredBytes, foundBytes: sizeOfReads(result) });
  return result;
}

/** Runs a read-only transaction if it is too small for a reservation. Measuring it would double its cost. */
function readUnmeasured(
  exchange: Exchange,
  given: Transaction,
): Promise<CommittedWithJobs | undefined> {
  const { memory } = exchange.resources;
  const command = { ...given, mutations: [] };
  return memory.retrying(async () => {
    const result = await submit(exchange, command, { budgetBytes: memory.uncountedBytes });
    if (result.outcome === "invalid") return undefined;
    const read = committedOf(exchange, command, result);
    memory.needForValues(sizeOfReads(read) + entryOverheadBytes * read.reads.length);
    return read;
  });
}

/** Runs a transaction through the log if neither its values nor its response need a reservation. */
async function writeUnmeasured(
  exchange: Exchange,
  command: Extract<Command, { kind: "transaction" }>,
  options: Parameters<typeof runEnqueuing>[2],
): Promise<CommittedWithJobs | undefined> {
  const budgetBytes = exchange.resources.memory.unreservedValuesBytes -
    entryOverheadBytes * command.reads.length;
  if (budgetBytes <= 0) return undefined;
  const result = await submit(exchange, command, { ...options, budgetBytes });
  if (result.outcome === "invalid") return undefined;
  const committed = committedOf(exchange, command, result);
  const excess = reserveExcess(exchange, { measuredBytes: 0, foundBytes: sizeOfReads(committed) });
  if (excess !== undefined) await excess;
  return committed;
}

function sizeOfReads({ reads }: CommittedWithJobs): number {
  return sumBy(reads, (found) => found?.bytes.length ?? 0);
}

function answerCommitted(
  exchange: Exchange<TypeOf<typeof committed>>,
  command: Transaction,
  { version, reads, numbers, enqueued, cancelled }: CommittedWithJobs,
  shape: EntryShape,
): Response | Promise<Response> {
  const results = numbers &&
    resultsOf(command.mutations, numbers.map((one) => responseNumber(one, exchange.form)));
  const versionstamp = versionstampText(version);
  const rest = {
    ...results && { results },
    ...enqueued && enqueuedLists(enqueued),
    ...cancelled && { cancelled: cancelled.map((state) => state ?? null) },
  };
  const sizeOf = (found: typeof reads[number]) => found?.bytes.length ?? 0;
  function* build(isLarge: boolean): Steps<Response> {
    if (exchange.form === "msgpack") {
      const objects = yield* mapInSteps(
        reads,
        (found, at) => found ? entryObject(command.reads[at], found, shape) : null,
        (_, found) => sizeOf(found),
      );
      const answer = { ok: true, versionstamp, reads: objects, ...rest } as const;
      return yield* packedAnswer(exchange, answer, isLarge);
    }
    yield* mapInSteps(
      reads,
      (found) => warnOfUnportableJson(exchange, found, shape),
      (_, found) => sizeOf(found),
    );
    return yield* jsonAnswer(
      exchange,
      { ok: true, versionstamp, reads: [], ...rest },
      {
        list: "reads",
        texts: reads.values().map((found, at) =>
          found ? entryJson(command.reads[at], found, shape) : "null"
        ),
      },
    );
  }
  return answerInSlices(exchange, { items: reads, sizeOf, build });
}

/** Returns the results of the mutations that have one: a touch tells if there was a value. */
function resultsOf(
  mutations: Transaction["mutations"],
  numbers: readonly number[],
): readonly (number | boolean)[] {
  const answered = mutations.filter(hasNumber);
  return numbers.map((number, at) =>
    traitsOf(answered[at])?.result === "found" ? number === 1 : number
  );
}

/** @throws {RequestError} for the first field that is wrong, by its path. */
function* readTransaction(
  { checks = [], mutations = [], reads = [] }: ValuesOf<typeof transactionFields>,
  exchange: Exchange,
): Steps<Transaction> {
  const { valueSizeBytesMax } = exchange.context.config;
  const transaction: Transaction = {
    kind: "transaction",
    // A range check would otherwise tell which keys were written before the caller's history begins.
    checks: readChecks(checks).map((check) =>
      "range" in check ? { ...check, since: raisedVersion(exchange.caller, check.since) } : check
    ),
    mutations: yield* mapInSteps(
      mutations,
      (given, index) =>
        readEnqueue(exchange, given, `mutations[${index}]`) ??
          readAck(exchange, given, `mutations[${index}]`) ??
          readCancel(exchange, given, `mutations[${index}]`) ??
          readMutation(given, `mutations[${index}]`, valueSizeBytesMax),
      parsedSizeOf,
    ),
    reads: reads.map((given, index) => readRead(given, `reads[${index}]`)),
  };
  const items = { name: "mutations", given: mutations, parsed: transaction.mutations };
  for (const [, error] of yield* findInvalidJson(exchange, items)) throw error;
  return transaction;
}

/** Returns the key beside which a transaction is remembered; empty if it has none. */
function firstKey({ mutations, checks, reads }: Transaction): string {
  return mutations[0]?.key ?? checks.find((check) => "key" in check)?.key ?? reads[0] ?? "";
}

function readRead(given: unknown, where: string): string {
  if (typeof given === "object" && !(given instanceof Uint8Array)) {
    return readKey(readFields(readKeyFields, given, where), where);
  }
  const key = plainBytes.parse(given);
  if (key === undefined) throw ruleBroken({ field: where }, plainBytes);
  return checkKey(key);
}
