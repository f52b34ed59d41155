/**
 * Acknowledgements, cancellations and enqueues within a caller's transaction.
 *
 * ```
 * checks:     the caller's | two per acknowledgement | one per cancellation | those of the plan
 * mutations:  the caller's | the acknowledged jobs' keys | remembered numbers | the other jobs' keys
 * ```
 *
 * A plan depends on reads: of the acknowledged jobs, and of the IDs that are taken. If one is outdated at the commit, a
 * check fails, and the transaction is planned again (`attemptOf`). The first key and the positions of the first three
 * groups of checks are the same in every plan, so any plan can interpret a remembered result.
 *
 * @module
 */
import { mapInSteps, runSteps } from "../../storage/env/mod.ts";
import {
  type Check,
  type CommandResult,
  hasNumber,
  type Mutation,
  type RequestIdentity,
} from "../node/mod.ts";
import { hasJobIds, recordKey } from "./formats/job_keys.ts";
import { versionNever } from "../formats/times.ts";
import { readItem } from "./acknowledgement.ts";
import { colocate, type Colocation, scattered, shiftsOf } from "./colocation.ts";
import {
  dueOf,
  type Enqueued,
  firstSerialOf,
  newItemName,
  type NewJob,
  nextDue,
  serialAt,
  serialShiftOf,
  serialStride,
} from "./enqueue.ts";
import { IdChanges } from "./id_changes.ts";
import type { JobHead, JobState } from "./jobs.ts";
import { requireLocal } from "./ownership.ts";
import { type Cancellation, isCancellable, stateCodes } from "./removal.ts";
import { completionOf, hasRerun } from "./reruns.ts";
import {
  anchorOf,
  attemptOf,
  type Committed,
  type QueueStore,
  remembering,
  type Transaction,
} from "./store.ts";

/** A caller's transaction, and what it does to queues. */
export interface QueueTransaction {
  readonly transaction: Transaction;
  /** The keys of the items to acknowledge. */
  readonly acks: readonly string[];
  readonly cancels: readonly Cancellation[];
  readonly jobs: readonly NewJob[];
  /** Returns a rejection handler for a failed read of a queue's time. */
  explainOutage(prefix: string): (error: unknown) => never;
  readonly request: RequestIdentity | undefined;
  readonly label: string | undefined;
}

/** The result, with the numbers and failed checks of the caller's part only. */
export type QueueResult =
  | Committed & {
    readonly enqueued: readonly Enqueued[];
    readonly cancelled: readonly (JobState | undefined)[];
    readonly command: Transaction;
  }
  | Exclude<CommandResult, Committed>
  /** Indexes in `acks`. */
  | { readonly outcome: "delivery_lost"; readonly failedAcks: readonly number[] }
  /** Indexes in `cancels`. */
  | { readonly outcome: "job_not_waiting"; readonly failedCancels: readonly number[] }
  /** Another item has the name that a new one drew. */
  | { readonly outcome: "name_taken"; readonly failedChecks: readonly number[] };

/** The enqueues of one attempt. */
interface Insertions {
  /**
   * The time of the enqueues, and for each given ID 0 if it is taken, or else the shift of its serial plus 1. If
   * no ID is given, the codes of `colocation.ts` follow. A replacing job adds its outcome in multiples of `outcomeUnit`.
   */
  readonly numbers: readonly number[];
  /** By job, if no ID is given. */
  readonly shifts: readonly number[];
  /** By job: the item of another job that has its ID. */
  readonly holderIds: readonly (string | undefined)[];
}

/** Remembered with requests: never reorder. */
const outcomeCodes = ["added", "replaced", "rerun"] as const;
const outcomeUnit = 65_536;

/** Runs a transaction that changes jobs. */
export async function runWithJobs(
  store: QueueStore,
  given: QueueTransaction,
): Promise<QueueResult> {
  const { transaction, acks, cancels, jobs, request, label } = given;
  const reading = { deadlineMs: store.deadlineMs };
  const hasGivenIds = jobs.some(({ jobId }) => jobId !== undefined);
  const first = firstSerialOf(request);
  const serials = jobs.map((_, at) => serialAt(first, hasGivenIds ? at * serialStride : at));
  const callerCount = transaction.checks.length;
  const callerKeys = new Set(transaction.mutations.map(({ key }) => key));
  const named = [...jobs, ...cancels];
  const isById = hasGivenIds || cancels.length > 0;
  for (let attempt = 0;; attempt++) {
    const changes = new IdChanges(store);
    const [items, now] = await Promise.all([
      Promise.all(acks.map((key) => readItem(store, key, reading))),
      named.length === 0
        ? 0
        : nextDue(store, named.map(({ prefix }) => prefix), given.explainOutage),
      changes.read(named),
    ]);
    // Only the cluster that runs a job knows whether a delivery is still current.
    for (const job of items) if (job !== undefined) requireLocal(store, job.entry);
    const head = [...transaction.mutations];
    for (const [at, job] of items.entries()) {
      const completion: Mutation[] = job === undefined
        ? [{ op: "delete", key: acks[at] }]
        : await completionOf(store, job);
      if (job !== undefined) changes.acknowledge(job, completion);
      head.push(...completion);
    }
    const states: (JobState | undefined)[] = [];
    for (const one of cancels) states.push(await changes.cancel(one, now));
    const plan = await planInsertions(store, given, { changes, now, serials });
    const ackChecks = items.flatMap((job, at) => checksOf(acks[at], job));
    const conditions = cancels.map((one, at) => conditionOf(one, states[at]));
    const remembered = request === undefined || named.length === 0 ? [] : remembering(
      head.length === 0 || isById ? anchorOf(named[0].prefix, request) : changes.mutations[0].key,
      [...states.map((state) => stateCodes.indexOf(state)), ...plan.numbers],
    );
    const isMove = transaction.mutations.length + jobs.length === 0 &&
      items.some((job) => job && hasRerun(job));
    const command = {
      ...transaction,
      checks: [...transaction.checks, ...ackChecks, ...conditions, ...changes.checks],
      mutations: [...head, ...remembered, ...changes.mutations],
      ...isMove && { isMove },
    };
    const options = { request: attemptOf(request, attempt), label, purpose: "write" } as const;
    const result = await store.submit(command, { ...options, callerKeys });
    if (result.outcome === "committed") {
      const numbers = [...result.numbers ?? []];
      const own = numbers.splice(transaction.mutations.filter(hasNumber).length).map(Number);
      const cancelled = own.length === 0
        ? states
        : own.splice(0, cancels.length).map((code) => stateCodes[code]);
      const isOfEarlierPlan = own.length > 0 && String(own) !== String(plan.numbers);
      const earlier = isOfEarlierPlan && {
        numbers: own,
        shifts: hasGivenIds ? [] : shiftsOf({ jobs, now: own[0], serials }, own.slice(1)),
      };
      const enqueued = enqueuedOf(given, { ...plan, ...earlier }, serials);
      return {
        ...result,
        numbers: numbers.length > 0 ? numbers : undefined,
        enqueued,
        cancelled,
        command,
      };
    }
    if (result.outcome !== "check_failed") return result;
    const failedChecks = result.failedChecks.filter((at) => at < callerCount);
    const failed = new Set(result.failedChecks.map((at) => at - callerCount));
    const failedAcks = [...acks.keys()].filter((at) =>
      failed.has(2 * at) && !failed.has(2 * at + 1)
    );
    if (failedAcks.length > 0) return { outcome: "delivery_lost", failedAcks };
    if (acks.some((_, at) => failed.has(2 * at))) continue;
    if (failedChecks.length > 0) return { ...result, failedChecks };
    const failedCancels = [...cancels.keys()].filter((at) => failed.has(ackChecks.length + at));
    if (failedCancels.length === failed.size) return { outcome: "job_not_waiting", failedCancels };
    // Release 0.6.0 reports the first attempt's failure to a retry, so no later attempt may commit.
    if (!isById) return { outcome: "name_taken", failedChecks };
  }
}

/** If the item was gone before the plan, only the first check fails. If it has changed since, both do. */
function checksOf(key: string, job: JobHead | undefined): Check[] {
  const version = job?.entry.version;
  return [{ key, version: version ?? versionNever }, { key, version: version ?? null }];
}

/** Returns a check, of a key that never exists, that fails if the job was read in a state that the cancellation spares. */
function conditionOf(cancellation: Cancellation, state: JobState | undefined): Check {
  const key = `${recordKey(cancellation.prefix, cancellation.jobId)}-`;
  return { key, version: isCancellable(cancellation, state) ? null : versionNever };
}

async function planInsertions(
  store: QueueStore,
  given: QueueTransaction,
  { changes, now, serials }: {
    readonly changes: IdChanges;
    readonly now: number;
    readonly serials: readonly number[];
  },
): Promise<Insertions> {
  const { shifts, codes } = colocationOf(store, given, { now, serials });
  // Finding a name in the shard of a given ID takes about as many hashes as there are shards.
  const shiftOf = (job: NewJob, at: number): number =>
    shifts.at(at) ?? serialShiftOf(store, job, { due: dueOf(job, now), serial: serials[at] });
  const allShifts = await runSteps(mapInSteps(given.jobs, shiftOf), store.clock);
  const numbers = [now, ...codes];
  const holderIds = given.jobs.map((job, at) => {
    const shift = allShifts[at];
    const id = newItemName(dueOf(job, now), serials[at] + shift);
    const { outcome, holderId } = changes.enqueue(job, { id, now });
    const outcomeCode = job.isReplacing && outcome !== "duplicate"
      ? outcomeCodes.indexOf(outcome) * outcomeUnit
      : 0;
    if (job.jobId !== undefined) {
      numbers.push(outcomeCode + (holderId === undefined ? shift + 1 : 0));
    }
    return holderId;
  });
  return { numbers, shifts, holderIds };
}

/** Places the jobs in the shard of the transaction's first key. */
function colocationOf(
  store: QueueStore,
  { transaction, acks, jobs, request }: QueueTransaction,
  { now, serials }: { readonly now: number; readonly serials: readonly number[] },
): Colocation {
  if (jobs.length === 0 || store.shardMap.count === 1) return scattered;
  // A given ID selects its own shard.
  if (jobs.some(({ prefix, jobId }) => jobId !== undefined || !hasJobIds(prefix))) return scattered;
  const neighbor = transaction.mutations.at(0)?.key ?? acks.at(0) ??
    (request && anchorOf(jobs[0].prefix, request));
  return colocate(store, { jobs, now, serials }, neighbor);
}

function enqueuedOf(
  { jobs }: QueueTransaction,
  { numbers: [now, ...codes], shifts, holderIds }: Insertions,
  serials: readonly number[],
): Enqueued[] {
  const rest = codes.values();
  const hasGivenIds = jobs.some(({ jobId }) => jobId !== undefined);
  return jobs.map(({ prefix, jobId, isReplacing }, at) => {
    const givenCode = jobId === undefined ? 1 : rest.next().value ?? 0;
    const code = hasGivenIds ? givenCode % outcomeUnit : (shifts.at(at) ?? 0) + 1;
    const id = newItemName(dueOf(jobs[at], now), serials[at] + Math.max(0, code - 1));
    if (isReplacing) {
      const outcome = outcomeCodes[Math.floor(givenCode / outcomeUnit)];
      return {
        id: code === 0 ? holderIds[at] ?? id : id,
        jobId,
        isAdded: outcome === "added",
        outcome,
      };
    }
    if (code === 0) return { id: holderIds[at] ?? id, jobId, isAdded: false };
    return { id, jobId: jobId ?? (hasJobIds(prefix) ? id : undefined), isAdded: true };
  });
}
