/**
 * New queue items, and the `enqueue` operation of transactions and batches.
 *
 * An enqueue is a `set` of a new key with a check that it is free, so every release can apply it. A request is
 * remembered beside its first key, and an item's key differs between retries. A command that only enqueues
 * therefore gets an _anchor_: a first key that depends only on the request, and is left without a value.
 *
 * @module
 */
import {
  type BatchOperation,
  type Command,
  type CommandResult,
  type Mutation,
  type NewValue,
  type RequestIdentity,
  ShardError,
} from "../../node/mod.ts";
import { admitCommand } from "../../access/gate.ts";
import type { AppDatabase } from "../../http/context.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import { readValue, valueFields } from "../../wire/entries.ts";
import { durationText } from "../../wire/durations.ts";
import { RequestError } from "../../wire/errors.ts";
import {
  type Field,
  integer,
  integerText,
  type JsonSchema,
  readFields,
  required,
  schemaOf,
  time,
  type ValuesOf,
  word,
} from "../../wire/fields.ts";
import { plainBytes } from "../../wire/keys.ts";
import {
  queueAttemptCountMax,
  queueBackoffMsMax,
  queueDelayMsMax,
  queuePauseCountMax,
} from "../../wire/limits.ts";
import { itemName, newSerial, storedItem, termsDefault, termsOf } from "../../wire/queue_item.ts";
import { runCommand } from "./commands.ts";
import { explainOutage } from "./queue_outage.ts";
import { prefixOf } from "./queue_requests.ts";
import { presentVersion } from "./queue_time.ts";

type Transaction = Extract<Command, { readonly kind: "transaction" }>;

/** An enqueue whose item has no name yet. */
export interface Enqueue {
  readonly op: "enqueue";
  /** The prefix of the queue. */
  readonly key: string;
  readonly value: NewValue;
  readonly delayMicros: number;
}

/** A transaction as a client sent it. */
export interface EnqueuingTransaction extends Omit<Transaction, "mutations"> {
  readonly mutations: readonly (Mutation | Enqueue)[];
}

/** A committed transaction, with the IDs of the items that it enqueued. */
export type Enqueued = Awaited<ReturnType<typeof runCommand>> & {
  readonly ids?: readonly string[];
};

interface RunOptions {
  readonly request?: RequestIdentity;
  readonly label?: string;
}

const pause = time(0, queueBackoffMsMax);
const backoff: Field<readonly number[]> = {
  rule: `1 to ${queuePauseCountMax} durations of up to ${durationText(queueBackoffMsMax)}, ` +
    "such as 1s,10s,1m",
  schema: { anyOf: [pause.schema, { type: "array", items: pause.schema }] },
  parse(given) {
    // A comma between digits could be a decimal comma.
    if (typeof given === "string" && /\d,/.test(given)) return undefined;
    const texts = typeof given === "string" ? given.split(/, */) : [given].flat();
    const pausesMs = texts.flatMap((text) => pause.parse(text) ?? []);
    const isValid = pausesMs.length === texts.length && texts.length <= queuePauseCountMax;
    return isValid && texts.length > 0 ? pausesMs : undefined;
  },
};

/** The options of a new item, as query parameters. */
export const itemFields = {
  delay: time(0, queueDelayMsMax),
  attempts: integerText(1, queueAttemptCountMax),
  backoff,
};

const enqueueFields = {
  op: required(word("enqueue")),
  queue: required(plainBytes),
  ...valueFields,
  ...itemFields,
  attempts: integer(1, queueAttemptCountMax),
};

/** Schema of an enqueue in a transaction or a batch. */
export const enqueueSchema: JsonSchema = schemaOf(enqueueFields);

/** The last due time given out, by database. */
const lastDues = new WeakMap<AppDatabase, number>();

/** Returns a value as it is stored in a queue. @throws {RequestError} `value_too_large`. */
export function newItem(
  { context: { config } }: Exchange,
  given: NewValue,
  { delay: delayMs = 0, attempts, backoff }: ValuesOf<typeof itemFields>,
): Pick<Enqueue, "value" | "delayMicros"> {
  const retry = attempts === undefined && backoff === undefined ? undefined : {
    attempts: attempts ?? termsDefault.pausesMs.length + 1,
    backoffMs: backoff ?? termsDefault.pausesMs,
  };
  const value = storedItem(given, termsOf(retry));
  const limit = config.valueSizeBytesMax;
  if (value.bytes.length <= limit) return { value, delayMicros: delayMs * 1_000 };
  const message = `Cannot store an item of ${value.bytes.length} bytes, including its attempts ` +
    `and backoff: the limit is ${limit}`;
  throw new RequestError("value_too_large", message, { limit });
}

/** Returns a due time after those of all items whose enqueue has been acknowledged, without their delays. */
export async function nextDue(exchange: Exchange, prefixes: readonly string[]): Promise<number> {
  const { deadlineMs, context: { database } } = exchange;
  const versions = await Promise.all(
    prefixes.map((prefix) =>
      presentVersion(database, { prefix, deadlineMs }).catch(explainOutage(exchange, prefix))
    ),
  );
  return dueAfter(database, versions);
}

/**
 * Returns the command for a put that is remembered. A repeated request gets the answer of the first, and has to learn
 * which name the item got then. So the answer has a number: that of the anchor, which is gone with the same commit.
 */
export function rememberedPut(
  { anchor, due, key, value }: {
    readonly anchor: string;
    readonly due: number;
    readonly key: string;
    readonly value: NewValue;
  },
): Transaction {
  return {
    kind: "transaction",
    checks: [{ key: anchor, version: null }, { key, version: null }],
    mutations: [
      { op: "max", key: anchor, operand: due },
      { op: "delete", key: anchor },
      { op: "set", key, value },
    ],
    reads: [],
  };
}

/** Reads an operation if it is an enqueue. @throws {RequestError} if it is invalid or forbidden. */
export function readEnqueue(
  exchange: Exchange,
  given: unknown,
  where: string,
): Enqueue | undefined {
  if ((given as { op?: unknown } | null)?.op !== "enqueue") return undefined;
  const fields = readFields(enqueueFields, given, where);
  const key = prefixOf(exchange, fields.queue);
  const sizeBytesMax = exchange.context.config.valueSizeBytesMax;
  const item = newItem(exchange, readValue(fields, { where, sizeBytesMax }), fields);
  admitCommand(exchange, { kind: "put", key, value: item.value });
  return { op: "enqueue", key, ...item };
}

/** As `runCommand`, for a transaction that may have enqueues. The result has the IDs of their items. */
export function runEnqueuing(
  exchange: Exchange,
  given: EnqueuingTransaction,
  options: RunOptions,
): Promise<Enqueued> {
  return given.mutations.some(isEnqueue)
    ? runWithItems(exchange, given, options)
    : runCommand(exchange, given as Transaction, options);
}

/** An enqueue of a batch, ready to run. */
export type BatchEnqueue = Extract<BatchOperation, { readonly op: "transaction" }> & {
  readonly due: number;
  readonly serial: string;
};

/** Names the items of a batch. */
export async function withBatchEnqueues(
  exchange: Exchange,
  asked: readonly (BatchOperation | Enqueue | RequestError)[],
  request: RequestIdentity | undefined,
): Promise<(BatchOperation | RequestError)[]> {
  const { clock, database } = exchange.context;
  // One unavailable shard must leave time for the operations on the others.
  const deadlineMs = (clock.monotonicMs() + exchange.deadlineMs) / 2;
  const versions = await Promise.all(
    queuesOf(asked).map((prefix) =>
      presentVersion(database, { prefix, deadlineMs }).catch((error) => {
        // Each write then succeeds or fails by itself, and a retry still finds its remembered result.
        if (error instanceof ShardError) return [];
        throw error;
      })
    ),
  ).then((all) => all.flat());
  const now = versions.length > 0 ? dueAfter(database, versions) : database.versionNow;
  const firstSerial = firstSerialOf(request);
  return asked.map((one, at): BatchOperation | BatchEnqueue | RequestError => {
    if (!isEnqueue(one)) return one;
    const due = now + one.delayMicros;
    const serial = serialAt(firstSerial, at);
    const key = one.key + itemName({ due, serial, tryCount: 0 });
    const { value } = one;
    const command: Transaction = request === undefined
      ? {
        kind: "transaction",
        checks: [{ key, version: null }],
        mutations: [{ op: "set", key, value }],
        reads: [],
      }
      : rememberedPut({ anchor: anchorOf(one.key, request, at), due, key, value });
    return { op: "transaction", key, command, due, serial };
  });
}

/** Returns the ID of an item that a batch has enqueued, now or in an earlier attempt. */
export function enqueuedId(
  { due, serial }: BatchEnqueue,
  { numbers }: Extract<CommandResult, { outcome: "committed" }>,
): string {
  return itemName({ due: Number(numbers?.[0] ?? due), serial, tryCount: 0 });
}

/** Tells an enqueue from other operations. */
export function isEnqueue(operation: object): operation is Enqueue {
  return "op" in operation && operation.op === "enqueue";
}

async function runWithItems(
  exchange: Exchange,
  given: EnqueuingTransaction,
  options: RunOptions,
): Promise<Enqueued> {
  const { request } = options;
  const enqueues = given.mutations.filter(isEnqueue);
  const now = await nextDue(exchange, queuesOf(enqueues));
  const firstSerial = firstSerialOf(request);
  const idsAt = (version: number) =>
    enqueues.map(({ delayMicros }, at) =>
      itemName({ due: version + delayMicros, serial: serialAt(firstSerial, at), tryCount: 0 })
    );
  const ids = idsAt(now);
  const sets = enqueues.map((
    { key, value },
    at,
  ) => ({ op: "set", key: key + ids[at], value } as const));
  const mutations = given.mutations.filter((one): one is Mutation => !isEnqueue(one));
  if (request !== undefined) {
    // The last number tells a retry when the items were due.
    const key = mutations.length === 0 ? anchorOf(enqueues[0].key, request, 0) : sets[0].key;
    mutations.push({ op: "max", key, operand: now }, { op: "delete", key });
  }
  const checks = [...given.checks, ...sets.map(({ key }) => ({ key, version: null }))];
  const command = { ...given, checks, mutations: [...mutations, ...sets] };
  const result = await runCommand(exchange, command, options).catch((error) => {
    throw withoutOwnChecks(error, given.checks.length);
  });
  if (request === undefined) return { ...result, ids };
  const numbers = [...result.numbers ?? []];
  const firstIds = idsAt(Number(numbers.pop()));
  return { ...result, numbers: numbers.length > 0 ? numbers : undefined, ids: firstIds };
}

function withoutOwnChecks(error: unknown, givenCount: number): unknown {
  if (!(error instanceof RequestError) || error.code !== "check_failed") return error;
  const all = error.details?.failedChecks as readonly number[];
  const failedChecks = all.filter((at) => at < givenCount);
  if (failedChecks.length === all.length) return error;
  const message = "Cannot enqueue: another item has drawn the same ID; nothing was written, " +
    "so send the request again with a new Idempotency-Key";
  return new RequestError("check_failed", message, { ...error.details, failedChecks });
}

/** A retry must draw the same. */
function firstSerialOf(request: RequestIdentity | undefined): string {
  return request?.id.subarray(0, 4).toHex() ?? newSerial();
}

function queuesOf(operations: readonly object[]): string[] {
  return [...new Set(operations.filter(isEnqueue).map(({ key }) => key))];
}

/** Requests of one moment keep their order. */
function dueAfter(database: AppDatabase, versions: readonly number[]): number {
  const due = Math.max((lastDues.get(database) ?? 0) + 1, ...versions);
  lastDues.set(database, due);
  return due;
}

/** The items of one request are due together, so their serials rise to keep them in order. */
function serialAt(first: string, at: number): string {
  return (parseInt(first, 16) % 0xfff0_0000 + at).toString(16).padStart(8, "0");
}

/** No longer than an item's key, and outside the range of items. */
function anchorOf(prefix: string, { id }: RequestIdentity, at: number): string {
  return `${prefix}put-${id.subarray(0, 8).toHex()}-${at}`;
}
