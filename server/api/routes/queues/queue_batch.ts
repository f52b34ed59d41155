/**
 * The operations of a batch that concern queues: an `enqueue`, and the `delete` of an item, which is how clients
 * acknowledge. Each becomes a transaction if it has to change several keys.
 *
 * @module
 */
import { ignore } from "../../../../storage/env/mod.ts";
import {
  type BatchOperation,
  type BatchOperationResult,
  type Command,
  type CommandResult,
  footprint,
  type RequestIdentity,
  ShardError,
  traitsOf,
} from "../../../node/mod.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import {
  acknowledgeChanged,
  anchorOf,
  clearStaleRecord,
  type Committed,
  dueAfter,
  type Enqueued,
  type EnqueuePlan,
  findRoles,
  firstSerialOf,
  type FoundRoles,
  isAcknowledged,
  planAcknowledgement,
  planEnqueue,
  presentVersion,
  type QueueStore,
  serialAt,
  serialStride,
  unmarkedWritesOf,
} from "../../../queues/mod.ts";
import { RequestError } from "../../../formats/errors.ts";
import { isItemKey } from "../../../queues/formats/queue_item.ts";
import type { BatchPart, Given } from "../keys/batch_items.ts";
import {
  type Enqueue,
  enqueuedFields,
  isEnqueue,
  isOutOfSpace,
  runEnqueue,
  versionAt,
} from "./queue_enqueue.ts";
import { storeOf } from "./queue_store.ts";

type Refusing = ((command: Command) => Error | undefined) | undefined;

/** What is known about an operation that was planned here. An acknowledgement has no field. */
interface Planned {
  readonly plan?: EnqueuePlan;
  /** Set if it could not be planned. It is then refused in its place, so that later operations keep their identities. */
  readonly error?: ShardError | RequestError;
  /** Runs an enqueue with `replace`, which may need several plans. In the batch itself, it only reads too. */
  readonly replace?: () => ReturnType<typeof runEnqueue>;
}

/** An operation cannot hold these fields, because an HTTP worker sends it to a data thread as plain data. */
const plans = new WeakMap<BatchOperation, Planned>();

/** The result of an enqueue that the batch itself has not written. */
type Settled = Committed & { readonly enqueued: Enqueued };

const readCountAtOnce = 256;

/** Returns whether an operation needs {@linkcode planQueueOperations}. */
export function isOfQueue(given: Given): boolean {
  return isEnqueue(given) || isAcknowledgement(given);
}

/** Returns the operations, with those of queues ready to run. */
export async function planQueueOperations(
  exchange: Exchange,
  given: readonly Given[],
  request: RequestIdentity | undefined,
): Promise<(BatchOperation | RequestError)[]> {
  const store = storeOf(exchange);
  // One unavailable shard must leave time for the operations on the others.
  const deadlineMs = (store.clock.monotonicMs() + exchange.deadlineMs) / 2;
  const enqueues = given.filter(isEnqueue);
  const hasRefusals = given.some((one) => one instanceof RequestError);
  const lastOnKey = new Map(
    given.map((
      one,
      at,
    ) => ["op" in one && one.op !== "get" && !isAcknowledgement(one) ? one.key : "", at]),
  );
  let planner: ReturnType<typeof enqueuePlanner> | undefined;
  const plan = async (one: Given, at: number): Promise<BatchOperation | RequestError> => {
    if (isEnqueue(one)) {
      planner ??= enqueuePlanner(exchange, store, { enqueues, hasRefusals, request, deadlineMs });
      return await (await planner)(one, at);
    }
    // After a failed check the delete runs last, so only acknowledgements may later write its key.
    if (!isAcknowledgement(one) || (lastOnKey.get(one.key) ?? at) > at) return one;
    const { key } = one;
    try {
      const command = await planAcknowledgement(store, key, { deadlineMs });
      return command === undefined ? one : { op: "transaction", key, command };
    } catch (error) {
      // A plain delete would drop a job that is to run once more.
      if (error instanceof ShardError || error instanceof RequestError) {
        return placeholder(key, { error });
      }
      throw error;
    }
  };
  const planned: (BatchOperation | RequestError)[] = [];
  for (let start = 0; start < given.length; start += readCountAtOnce) {
    if (start > 0) await store.clock.yield();
    const some = given.slice(start, start + readCountAtOnce);
    planned.push(...await Promise.all(some.map((one, at) => plan(one, start + at))));
  }
  return planned;
}

/**
 * Adds the refusal of operations that could not be planned. If their placeholders ran, a retry would find the
 * remembered result, and report it as the success of the operation.
 */
export function refusingUnplanned(
  operations: readonly BatchOperation[],
  refusalOf: Refusing,
): Refusing {
  const errors = new Map<string, Error>();
  for (const operation of operations) {
    const error = plans.get(operation)?.error;
    if (error !== undefined) errors.set(operation.key, error);
  }
  if (errors.size === 0) return refusalOf;
  return (command) => {
    const isRead = command.kind === "transaction" && command.mutations.length === 0;
    return (isRead ? errors.get(command.reads[0]) : undefined) ?? refusalOf?.(command);
  };
}

/** Finds the roles of a batch's writes. Returns undefined at once if none needs one. */
export function rolesOfBatch(
  exchange: Exchange,
  operations: readonly BatchOperation[],
): Promise<FoundRoles> | undefined {
  const { context } = exchange;
  const unmarked = unmarkedWritesOf(operations);
  if (unmarked === undefined) return undefined;
  // One unavailable shard must leave time for the operations on the others.
  const deadlineMs = (context.clock.monotonicMs() + exchange.deadlineMs) / 2;
  return findRoles(exchange, unmarked, { deadlineMs });
}

/** Adds the refusal of writes whose keys {@linkcode rolesOfBatch} could not read. */
export function refusingUnread(found: FoundRoles | undefined, refusalOf: Refusing): Refusing {
  if (!found?.failures.size) return refusalOf;
  return (command) => found.failures.get(footprint(command).writes[0]) ?? refusalOf?.(command);
}

/** Returns the results, in which a duplicate job and an item that is gone are no failures. */
export function settleQueueResults(
  exchange: Exchange,
  { operations, request, positions }: BatchPart,
  results: readonly BatchOperationResult[],
): Promise<readonly BatchOperationResult[]> | readonly BatchOperationResult[] {
  const isFailed = (one: BatchOperationResult): one is typeof one & { result: CommandResult } =>
    one.kind === "write" && one.result.outcome === "check_failed";
  const isRefused = (one: BatchOperationResult): boolean =>
    one.kind === "failed" && isOutOfSpace(one.error);
  const isUnsettled = (one: BatchOperationResult, at: number): boolean =>
    isFailed(one) || isRefused(one) || plans.get(operations[at])?.error !== undefined ||
    plans.get(operations[at])?.replace !== undefined;
  if (!results.some(isUnsettled)) return results;
  // Replacements run in their order. After an outage, none may overtake the one that the client will retry.
  let replacing: Promise<unknown> = Promise.resolve();
  return Promise.all(results.map(async (one, at): Promise<BatchOperationResult> => {
    const { op, key } = operations[at];
    const { plan, error, replace } = plans.get(operations[at]) ?? {};
    if (error !== undefined) return { kind: "failed", error };
    if (replace !== undefined) {
      if (one.kind !== "write" || one.result.outcome !== "committed") return one;
      const replaced = replacing.then(
        replace,
        (error) =>
          error instanceof ShardError || error?.code === "no_leader"
            ? Promise.reject(error)
            : replace(),
      );
      replacing = replaced;
      return await replaced.then(
        (job) => settled(job, job.version),
        (error) => ({ kind: "failed", error }),
      );
    }
    // The retry of an acknowledgement is a plain delete, and gets the result of the first attempt.
    const isOwn = op === "transaction" || isAcknowledgement(operations[at]);
    const isOpen = isFailed(one)
      ? isOwn && plan?.isDuplicate(one.result) !== false
      : plan !== undefined && isRefused(one);
    if (!isOpen) return one;
    try {
      if (plan === undefined) {
        const result = await acknowledgeChanged(
          storeOf(exchange),
          key,
          request && identityAt(request, positions?.[at] ?? at),
        );
        return { kind: "write", result };
      }
      const reading = { deadlineMs: exchange.deadlineMs };
      const duplicate =
        await (isRefused(one) ? plan.findDuplicate(reading) : plan.readDuplicate(reading));
      if (duplicate === undefined) return one;
      return settled(duplicate, await versionAt(exchange, key));
    } catch (error) {
      return { kind: "failed", error };
    }
  }));
}

/** Returns the fields of the response to an operation that was planned here. */
export function queueResultOf(operation: BatchOperation, result: Committed | Settled) {
  if ("enqueued" in result) return enqueuedFields(result.enqueued);
  const plan = plans.get(operation)?.plan;
  if (plan === undefined) return { deleted: isAcknowledged(result) };
  return enqueuedFields(plan.outcomeOf(result));
}

/** Returns whether an operation is the unconditional delete of an item. */
export function isAcknowledgement(
  given: Given,
): given is BatchOperation & { readonly op: "delete" } {
  return "op" in given && traitsOf(given)?.writes === "tombstone" && isItemKey(given.key) &&
    !("condition" in given && given.condition !== undefined);
}

async function enqueuePlanner(
  exchange: Exchange,
  store: QueueStore,
  { enqueues, hasRefusals, request, deadlineMs }: {
    readonly hasRefusals: boolean;
    readonly enqueues: readonly Enqueue[];
    readonly request: RequestIdentity | undefined;
    readonly deadlineMs: number;
  },
): Promise<(job: Enqueue, at: number) => Promise<BatchOperation>> {
  const { database } = store;
  // After an outage, each write succeeds or fails by itself, and a retry still finds its remembered result.
  const versions = await Promise.all(
    [...new Set(enqueues.map(({ prefix }) => prefix))].map((prefix) =>
      presentVersion(store, { prefix, deadlineMs }).catch(ignore(ShardError))
    ),
  ).then((all) => all.filter((version) => version !== undefined));
  const now = versions.length > 0 ? dueAfter(database, versions) : database.versionNow;
  const hasGivenIds = enqueues.some(({ jobId }) => jobId !== undefined);
  const first = firstSerialOf(request);
  return async (job, at) => {
    if (job.isReplacing) {
      const replace: Planned["replace"] = () =>
        runEnqueue(exchange, job, request && identityAt(request, at));
      return placeholder(job.key, { replace });
    }
    let plainVersion: number | undefined;
    try {
      plainVersion = await clearStaleRecord(store, job, { deadlineMs });
    } catch (error) {
      if (!(error instanceof ShardError)) throw error;
      return placeholder(job.key, { error });
    }
    const plan = planEnqueue(store, job, {
      now,
      plainVersion,
      serial: serialAt(first, hasGivenIds ? at * serialStride : at),
      // A retry may accept other jobs, and so space the serials differently.
      mayRenumber: hasGivenIds || hasRefusals,
      anchor: request && anchorOf(job.prefix, request, at),
    });
    return withPlan({ op: "transaction", key: plan.key, command: plan.transaction }, { plan });
  };
}

/** Returns an identity with a serial and an anchor of its own. */
function identityAt(request: RequestIdentity, at: number): RequestIdentity {
  const id = new Uint8Array(request.id);
  new DataView(id.buffer).setUint32(0, serialAt(firstSerialOf(request), at * serialStride));
  id[4] ^= 1;
  return { ...request, id };
}

function placeholder(key: string, planned: Planned): BatchOperation {
  const command = { kind: "transaction", checks: [], mutations: [], reads: [key] } as const;
  return withPlan({ op: "transaction", key, command }, planned);
}

function settled(enqueued: Enqueued, version: number): BatchOperationResult {
  const result: Settled = { outcome: "committed", version, deletedCount: 0, reads: [], enqueued };
  return { kind: "write", result };
}

function withPlan(operation: BatchOperation, planned: Planned): BatchOperation {
  plans.set(operation, planned);
  return operation;
}
