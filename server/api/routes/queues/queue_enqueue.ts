/**
 * The `enqueue`, `ack` and `cancel` operations in requests, and their results.
 *
 * @module
 */
import {
  type CommandResult,
  type Mutation,
  type NewValue,
  type RequestIdentity,
  ShardError,
} from "../../../node/mod.ts";
import { admitCommand } from "../../../requests/access/gate.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  type Cancellation,
  clearStaleRecord,
  type Committed,
  type Enqueued,
  firstSerialOf,
  type JobState,
  type NewJob,
  nextDue,
  planEnqueue,
  runWithJobs,
  storedJob,
  type Transaction,
} from "../../../queues/mod.ts";
import { readValue, valueFields } from "../../../formats/entries.ts";
import { durationText } from "../../../formats/durations.ts";
import { durationHint } from "../../../formats/durations.ts";
import { RequestError } from "../../../formats/errors.ts";
import {
  boolean,
  duration,
  type Field,
  flag,
  integer,
  integerText,
  type JsonSchema,
  omittedIfNull,
  readFields,
  required,
  schemaOf,
  text,
  textField,
  unreadable,
  type ValuesOf,
  word,
} from "../../../formats/fields.ts";
import { hasJobIds, recordKey, trackedPrefixLengthMax } from "../../../queues/formats/job_keys.ts";
import { keyShown, keyText, plainBytes } from "../../../formats/keys.ts";
import {
  jobIdSizeBytesMax,
  queueAttemptCountMax,
  queueBackoffMsMax,
  queueDelayMsMax,
  queuePauseCountMax,
  valueSizeAdvice,
} from "../../../formats/limits.ts";
import { isDeadQueue, parseDeliveryId, termsDefault } from "../../../queues/formats/queue_item.ts";
import { momentHint, parseTime } from "../../../formats/times.ts";
import { committedOf, refusalOf, runCommand } from "../keys/commands.ts";
import { explainOutage } from "./queue_outage.ts";
import { jobIdText, prefixOf } from "./queue_requests.ts";
import { storeOf } from "./queue_store.ts";

/** An enqueue whose item has no name yet. Its `key` is the prefix of the queue. */
export interface Enqueue extends NewJob {
  readonly op: "enqueue";
  readonly key: string;
  /** The size that counts towards `--value-size-max`. */
  readonly storedSizeBytes?: number;
}

/** The acknowledgement of the item with a key. */
export interface Ack {
  readonly op: "ack";
  readonly key: string;
}

/** The cancellation of a job. Its `key` is the prefix of the queue. */
export interface Cancel extends Cancellation {
  readonly op: "cancel";
  readonly key: string;
}

/** A transaction as a client sent it. */
export interface EnqueuingTransaction extends Omit<Transaction, "mutations"> {
  readonly mutations: readonly (Mutation | Enqueue | Ack | Cancel)[];
}

/** A committed transaction, with the jobs that it enqueued and cancelled. */
export type CommittedWithJobs = Committed & {
  readonly enqueued?: readonly Enqueued[];
  readonly cancelled?: readonly (JobState | undefined)[];
};

interface RunOptions {
  readonly request?: RequestIdentity;
  readonly label?: string;
}

const pause = duration(0, queueBackoffMsMax);
const backoff: Field<readonly number[]> = {
  rule: `1 to ${queuePauseCountMax} durations of up to ${durationText(queueBackoffMsMax)}, ` +
    "such as 1s,10s,1m",
  schema: { anyOf: [pause.schema, { type: "array", items: pause.schema }] },
  // Generated clients repeat the parameter for each item of an array.
  isRepeated: true,
  hintOf: (given) => durationHint(given.split(/, */).at(-1) ?? ""),
  parse(given) {
    const items = [given].flat();
    // A comma between digits could be a decimal comma.
    if (items.some((item) => typeof item === "string" && /\d,/.test(item))) return undefined;
    const texts = items.flatMap((item) => typeof item === "string" ? item.split(/, */) : [item]);
    const pausesMs = texts.flatMap((text) => pause.parse(text) ?? []);
    const isValid = pausesMs.length === texts.length && texts.length <= queuePauseCountMax;
    return isValid && texts.length > 0 ? pausesMs : undefined;
  },
};

const jobId: Field<string> = {
  rule: `text of 1 to ${jobIdSizeBytesMax} bytes, other than . and ..`,
  schema: { type: "string", minLength: 1, maxLength: jobIdSizeBytesMax },
  parse: (given) => checkedJobId(plainBytes.parse(given)),
};

const due: Field<number> = {
  ...textField("an RFC 3339 time, such as 2030-01-01T08:00:00Z", parseTime, {
    format: "date-time",
  }),
  hintOf: (given) => /[-/:]/.test(given) ? momentHint(given) : "",
};

const optionFields = { delay: duration(0, queueDelayMsMax), due, backoff };

/** The options of a new job, as query parameters. */
export const itemFields = {
  ...optionFields,
  attempts: integerText(1, queueAttemptCountMax),
  job_id: { ...jobId, parse: (given: unknown) => checkedJobId(text.parse(given)) },
  replace: flag,
};

const enqueueFields = omittedIfNull({
  op: required(word("enqueue")),
  queue: required(plainBytes),
  ...valueFields,
  ...optionFields,
  attempts: integer(1, queueAttemptCountMax),
  jobId,
  replace: boolean,
});

const ackFields = { op: required(word("ack")), queue: required(plainBytes), id: required(text) };

const cancelFields = {
  op: required(word("cancel")),
  queue: required(plainBytes),
  jobId: required(jobId),
  state: word("waiting"),
};

/** Schema of a cancellation in a transaction. */
export const cancelSchema: JsonSchema = schemaOf(cancelFields);

/** Schema of an enqueue in a transaction or a batch. */
export const enqueueSchema: JsonSchema = schemaOf(enqueueFields);

/** Schema of an acknowledgement in a transaction. */
export const ackSchema: JsonSchema = schemaOf(ackFields);

/** Returns a new job. @throws {RequestError} if the queue cannot have it, or the caller may not write it. */
export function newJob(
  exchange: Exchange,
  { prefix, value }: { readonly prefix: string; readonly value: NewValue },
  { delay: delayMs, due: dueMicros, attempts, backoff, jobId, replace: isReplacing }: Omit<
    ValuesOf<typeof enqueueFields>,
    "op" | "queue"
  >,
): Enqueue {
  if (jobId !== undefined) checkQueueOfId(prefix);
  else if (isReplacing) {
    throw new RequestError("invalid_request", "Cannot replace a job without a job ID");
  }
  const retry = attempts === undefined && backoff === undefined ? undefined : {
    attempts: attempts ?? termsDefault.pausesMs.length + 1,
    backoffMs: backoff ?? termsDefault.pausesMs,
  };
  if (dueMicros !== undefined && delayMs !== undefined) {
    throw new RequestError("invalid_request", "Cannot enqueue with both due and delay");
  }
  if (
    dueMicros !== undefined &&
    dueMicros > exchange.context.database.versionNow + queueDelayMsMax * 1_000
  ) {
    const message = `Cannot enqueue a job that is due in over ${durationText(queueDelayMsMax)}`;
    throw new RequestError("invalid_request", message);
  }
  const delayMicros = (delayMs ?? 0) * 1_000;
  const job: Enqueue = {
    op: "enqueue",
    key: prefix,
    prefix,
    value,
    delayMicros,
    dueMicros,
    retry,
    jobId,
    isReplacing,
  };
  // The larger of its two forms, which it may need at any move.
  const stored = storedJob(
    isReplacing ? { ...job, rerunDue: Number.MAX_SAFE_INTEGER } : job,
    false,
  );
  admitCommand(exchange, { kind: "put", key: prefix, value: stored });
  const limit = exchange.context.config.valueSizeBytesMax;
  if (stored.bytes.length <= limit) {
    return Object.assign(job, { storedSizeBytes: stored.bytes.length });
  }
  const message = `Cannot store a job of ${stored.bytes.length} bytes, including its attempts ` +
    `and backoff: the limit is ${limit}`;
  throw new RequestError("value_too_large", `${message}; ${valueSizeAdvice}`, { limit });
}

/** Reads an operation if it is an enqueue. @throws {RequestError} if it is invalid or forbidden. */
export function readEnqueue(
  exchange: Exchange,
  given: unknown,
  where: string,
): Enqueue | undefined {
  if ((given as { op?: unknown } | null)?.op !== "enqueue") return undefined;
  const fields = readFields(enqueueFields, given, where);
  const prefix = prefixOf(exchange, fields.queue);
  const sizeBytesMax = exchange.context.config.valueSizeBytesMax;
  return newJob(exchange, { prefix, value: readValue(fields, { where, sizeBytesMax }) }, fields);
}

/** Reads a mutation if it is an acknowledgement. @throws {RequestError} if it is invalid or forbidden. */
export function readAck(exchange: Exchange, given: unknown, where: string): Ack | undefined {
  if ((given as { op?: unknown } | null)?.op !== "ack") return undefined;
  const { queue, id } = readFields(ackFields, given, where);
  // The name of a waiting job would commit the effects of a job that nobody has taken.
  if (parseDeliveryId(id) === undefined) {
    const reason = "it must be the id from the last take or extension, not the jobId";
    throw unreadable({ field: `${where}.id` }, reason);
  }
  return { op: "ack", key: prefixOf(exchange, queue) + id };
}

/** Reads a mutation if it is a cancellation. @throws {RequestError} if it is invalid or forbidden. */
export function readCancel(exchange: Exchange, given: unknown, where: string): Cancel | undefined {
  if ((given as { op?: unknown } | null)?.op !== "cancel") return undefined;
  const { queue, jobId, state } = readFields(cancelFields, given, where);
  const prefix = prefixOf(exchange, queue);
  checkTracked(prefix);
  return { op: "cancel", key: prefix, prefix, jobId, isIfWaiting: state !== undefined };
}

/** Tells an enqueue from other operations. */
export function isEnqueue(operation: object): operation is Enqueue {
  return "op" in operation && operation.op === "enqueue";
}

/** Enqueues one job. */
export async function runEnqueue(
  exchange: Exchange,
  job: Enqueue,
  request: RequestIdentity | undefined,
): Promise<Enqueued & { readonly version: number }> {
  if (job.isReplacing) {
    const alone = { kind: "transaction", checks: [], mutations: [job], reads: [] } as const;
    const { enqueued = [], version } = await runOnQueues(exchange, alone, { request });
    return { ...enqueued[0], version };
  }
  const { prefix } = job;
  const store = storeOf(exchange);
  const [now, plainVersion] = await Promise.all([
    nextDue(store, [prefix], () => explainOutage(exchange, prefix)),
    clearStaleRecord(store, job, { deadlineMs: store.deadlineMs }),
  ]);
  const plan = planEnqueue(store, job, {
    now,
    plainVersion,
    serial: firstSerialOf(request),
    // A retry looks for the request beside this key, on any node: never change it.
    anchor: request && `${prefix}0-put`,
  });
  let result: CommandResult;
  try {
    result = await store.submit(plan.transaction, { purpose: "write", request });
  } catch (error) {
    if (!isOutOfSpace(error)) throw error;
    const duplicate = await plan.findDuplicate({ deadlineMs: store.deadlineMs });
    if (duplicate === undefined) throw error;
    return { ...duplicate, version: await versionAt(exchange, plan.key) };
  }
  if (plan.isDuplicate(result)) {
    const duplicate = await plan.readDuplicate({ deadlineMs: store.deadlineMs });
    return { ...duplicate, version: await versionAt(exchange, plan.key) };
  }
  const committed = committedOf(exchange, plan.transaction, result, plan.key);
  return { ...plan.outcomeOf(committed), version: committed.version };
}

/** Returns whether a full disk or a quota has refused a write. A duplicate enqueue needs no space. */
export function isOutOfSpace(error: unknown): boolean {
  return error instanceof ShardError
    ? error.code === "disk_full"
    : error instanceof RequestError && error.code === "quota_exceeded";
}

/** As `runCommand`, for a transaction that may enqueue and acknowledge. */
export function runEnqueuing(
  exchange: Exchange,
  given: EnqueuingTransaction,
  options: RunOptions,
): Promise<CommittedWithJobs> {
  return given.mutations.every(isPlain)
    ? runCommand(exchange, given as Transaction, options)
    : runOnQueues(exchange, given, options);
}

/** Returns the fields of the response to an enqueue. */
export function enqueuedFields({ id, jobId, isAdded, outcome }: Enqueued) {
  return {
    id,
    ...jobId !== undefined && { jobId: jobIdText(jobId) },
    added: isAdded,
    ...outcome && { outcome },
  };
}

/** Returns the fields of the response to a transaction with enqueues. */
export function enqueuedLists(enqueued: readonly Enqueued[]) {
  const jobIds = enqueued.map(({ jobId }) => jobIdText(jobId) ?? null);
  return {
    ids: enqueued.map(({ id }) => id),
    ...jobIds.some((jobId) => jobId !== null) && { jobIds },
    added: enqueued.map(({ isAdded }) => isAdded),
    ...enqueued.some(({ outcome }) => outcome) &&
      { outcomes: enqueued.map(({ outcome }) => outcome ?? null) },
  };
}

/** Returns a version for the response to a write that found nothing to do. */
export async function versionAt({ context, deadlineMs }: Exchange, key: string): Promise<number> {
  return await context.database.fresh({ deadlineMs, range: { start: key, end: `${key}\0` } });
}

async function runOnQueues(
  exchange: Exchange,
  given: EnqueuingTransaction,
  { request, label }: RunOptions,
): Promise<CommittedWithJobs> {
  const transaction = { ...given, mutations: given.mutations.filter(isPlain) };
  const jobs = given.mutations.filter(isEnqueue);
  const acks = given.mutations.filter(isAck).map(({ key }) => key);
  const cancels = given.mutations.filter(isCancel);
  if (cancels.length > 0) checkCancelsComeFirst(given);
  const result = await runWithJobs(storeOf(exchange), {
    ...{ transaction, acks, cancels, jobs, request, label },
    explainOutage: (prefix) => explainOutage(exchange, prefix),
  });
  if (result.outcome === "committed") {
    exchange.sawVersion(result.version, result.command);
    return {
      ...result,
      enqueued: jobs.length > 0 ? result.enqueued : undefined,
      cancelled: cancels.length > 0 ? result.cancelled : undefined,
    };
  }
  if (result.outcome === "delivery_lost") {
    const indexes = given.mutations.flatMap((one, at) => isAck(one) ? at : []);
    const message = "Cannot commit: the job was redelivered, acknowledged or cancelled, or its " +
      "lease was extended under a new id; nothing was written";
    const failedAcks = result.failedAcks.map((at) => indexes[at]);
    throw new RequestError("delivery_lost", message, { ok: false, failedAcks });
  }
  if (result.outcome === "job_not_waiting") {
    const indexes = given.mutations.flatMap((one, at) => isCancel(one) ? at : []);
    const message = `Cannot cancel the job ${keyShown(cancels[result.failedCancels[0]].jobId)}: ` +
      "it is running, dead or gone; nothing was written";
    const failedCancels = result.failedCancels.map((at) => indexes[at]);
    throw new RequestError("job_not_waiting", message, { ok: false, failedCancels });
  }
  if (result.outcome !== "name_taken") throw refusalOf(result, { command: transaction });
  const message = "Cannot enqueue: another job has drawn the same ID; nothing was written, " +
    "so send the request again with a new Idempotency-Key";
  throw new RequestError("check_failed", message, { ok: false, failedChecks: [] });
}

/** Tells whether a mutation acknowledges a job. */
export function isAck(operation: { readonly op: string }): operation is Ack {
  return operation.op === "ack";
}

function isCancel(operation: { readonly op: string }): operation is Cancel {
  return operation.op === "cancel";
}

/** Cancellations apply before enqueues, so the opposite order would keep a job that it seems to cancel. */
function checkCancelsComeFirst({ mutations }: EnqueuingTransaction): void {
  const enqueued = new Set<string>();
  for (const [at, one] of mutations.entries()) {
    if (isEnqueue(one) && one.jobId !== undefined) enqueued.add(recordKey(one.prefix, one.jobId));
    if (isCancel(one) && enqueued.has(recordKey(one.prefix, one.jobId))) {
      throw unreadable(
        { field: `mutations[${at}]` },
        "it cancels a job that this transaction enqueues",
      );
    }
  }
}

export function isPlain(operation: Mutation | Enqueue | Ack | Cancel): operation is Mutation {
  return !isEnqueue(operation) && !isAck(operation) && !isCancel(operation);
}

/** A URL cannot carry the segments `.` and `..`. */
function checkedJobId(bytes: string | undefined): string | undefined {
  const isValid = bytes !== undefined && bytes.length <= jobIdSizeBytesMax &&
    !/^\.{0,2}$/.test(bytes) && keyText(bytes) !== undefined;
  return isValid ? bytes : undefined;
}

function checkQueueOfId(prefix: string): void {
  if (isDeadQueue(prefix)) {
    const message = "Cannot give an ID to a job that is enqueued to a dead-letter queue";
    throw new RequestError("invalid_request", message);
  }
  checkTracked(prefix);
}

function checkTracked(prefix: string): void {
  if (hasJobIds(prefix)) return;
  const limit = trackedPrefixLengthMax - 1;
  const message = `Cannot use job IDs in a queue whose name has over ${limit} bytes`;
  throw new RequestError("key_too_large", message, { limit });
}
