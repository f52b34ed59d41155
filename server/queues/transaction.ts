/**
 * Enqueues and acknowledgements within a caller's transaction.
 *
 * ```
 * checks:     the caller's | two per acknowledgement | those of the enqueues
 * mutations:  the caller's | the acknowledged jobs' keys | remembered numbers | the new jobs' keys
 * ```
 *
 * A plan depends on reads: of the acknowledged jobs, and of the IDs that are taken. If one is outdated at the commit, a
 * check fails, and the transaction is planned again (`attemptOf`). The first key and the positions of the first two
 * groups of checks are the same in every plan, so any plan can interpret a remembered result.
 *
 * @module
 */
import {
  type Check,
  type CommandResult,
  hasNumber,
  type Mutation,
  prefixRange,
  type RequestIdentity,
} from "../node/mod.ts";
import { recordKey } from "../wire/job_keys.ts";
import { versionNever } from "../wire/times.ts";
import { readItem } from "./acknowledgement.ts";
import {
  type Enqueued,
  firstSerialOf,
  insertionOf,
  newItemName,
  type NewJob,
  nextDue,
  serialAt,
  serialShiftOf,
  serialStride,
  vacancyOf,
} from "./enqueue.ts";
import { type Holder, type Job, readHolder } from "./jobs.ts";
import { requireLocal } from "./ownership.ts";
import { firstInShard, removalOf } from "./moves.ts";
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
  readonly jobs: readonly NewJob[];
  /** Returns whether the jobs of a queue have IDs. */
  hasIds(prefix: string): boolean;
  /** Returns a rejection handler for a failed read of a queue's time. */
  explainOutage(prefix: string): (error: unknown) => never;
  readonly request: RequestIdentity | undefined;
  readonly label: string | undefined;
}

/** The result, with the numbers and failed checks of the caller's part only. */
export type QueueResult =
  | Committed & { readonly enqueued: readonly Enqueued[]; readonly command: Transaction }
  | Exclude<CommandResult, Committed>
  /** Indexes in `acks`. */
  | { readonly outcome: "delivery_lost"; readonly failedAcks: readonly number[] }
  /** Another item has the name that a new one drew. */
  | { readonly outcome: "name_taken"; readonly failedChecks: readonly number[] };

/** The enqueues of one attempt. */
interface Insertions {
  readonly checks: readonly Check[];
  readonly mutations: readonly Mutation[];
  /**
   * The time of the enqueues, and for each given ID 0 if it is taken, or else the shift of its serial plus 1. If
   * no ID is given, every job may have such a shift.
   */
  readonly numbers: readonly number[];
  /** By job: the item of another job that has its ID. */
  readonly holderIds: readonly (string | undefined)[];
}

const readCountAtOnce = 256;
/** More jobs than this spread over the shards: that costs little per job, and their shifts would all be remembered. */
const colocatedCountMax = 16;

/** Runs a transaction that enqueues or acknowledges. */
export async function runWithJobs(
  store: QueueStore,
  given: QueueTransaction,
): Promise<QueueResult> {
  const { transaction, acks, jobs, request, label } = given;
  const reading = { deadlineMs: store.deadlineMs };
  const hasGivenIds = jobs.some(({ jobId }) => jobId !== undefined);
  const first = firstSerialOf(request);
  const serials = jobs.map((_, at) => serialAt(first, hasGivenIds ? at * serialStride : at));
  const callerCount = transaction.checks.length;
  for (let attempt = 0;; attempt++) {
    const [items, plan] = await Promise.all([
      Promise.all(acks.map((key) => readItem(store, key, reading))),
      planInsertions(store, given, serials),
    ]);
    // Only the cluster that runs a job knows whether a delivery is still current.
    for (const job of items) if (job !== undefined) requireLocal(store, job.entry);
    const removals = items.flatMap((job, at): Mutation[] =>
      job === undefined ? [{ op: "delete", key: acks[at] }] : removalOf(job)
    );
    const head = [...transaction.mutations, ...removals];
    const ackChecks = items.flatMap((job, at) => checksOf(acks[at], job));
    const remembered = request === undefined || jobs.length === 0 ? [] : remembering(
      head.length === 0 || hasGivenIds ? anchorOf(jobs[0].prefix, request) : plan.mutations[0].key,
      plan.numbers,
    );
    const command = {
      ...transaction,
      checks: [...transaction.checks, ...ackChecks, ...plan.checks],
      mutations: [...head, ...remembered, ...plan.mutations],
    };
    const options = { request: attemptOf(request, attempt), label, purpose: "write" } as const;
    const result = await store.submit(command, options);
    if (result.outcome === "committed") {
      const numbers = [...result.numbers ?? []];
      const own = numbers.splice(transaction.mutations.filter(hasNumber).length).map(Number);
      const enqueued = enqueuedOf(
        given,
        { ...plan, ...own.length > 0 && { numbers: own } },
        serials,
      );
      return { ...result, numbers: numbers.length > 0 ? numbers : undefined, enqueued, command };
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
    // An older release would report the first attempt's failure to a retry, although a later one has committed.
    if (!hasGivenIds) return { outcome: "name_taken", failedChecks };
  }
}

/** If the item was gone before the plan, only the first check fails. If it has changed since, both do. */
function checksOf(key: string, job: Job | undefined): Check[] {
  const version = job?.entry.version;
  return [{ key, version: version ?? versionNever }, { key, version: version ?? null }];
}

async function planInsertions(
  store: QueueStore,
  given: QueueTransaction,
  serials: readonly number[],
): Promise<Insertions> {
  const { jobs, acks, hasIds, explainOutage } = given;
  const [checks, mutations, holderIds]: [Check[], Mutation[], (string | undefined)[]] = [
    [],
    [],
    [],
  ];
  if (jobs.length === 0) return { checks, mutations, numbers: [], holderIds };
  const [now, holders] = await Promise.all([
    nextDue(store, jobs.map(({ prefix }) => prefix), explainOutage),
    readHolders(store, jobs),
  ]);
  const shifts = colocatingShifts(store, given, { now, serials });
  const numbers = [now, ...shifts.map((shift) => shift + 1)];
  const acknowledged = new Set(acks);
  /** The item that has each ID after the jobs so far, by the key of its record. */
  const taken = new Map<string, string>();
  for (const [at, job] of jobs.entries()) {
    const { prefix, jobId } = job;
    const due = now + job.delayMicros;
    const shift = shifts.at(at) ?? serialShiftOf(store, job, { due, serial: serials[at] });
    const id = newItemName(due, serials[at] + shift);
    if (jobId !== undefined) {
      const key = recordKey(prefix, jobId);
      if (!taken.has(key)) {
        const { job: holder, record } = holders.get(key) as Holder;
        if (holder === undefined) checks.push(...vacancyOf(prefix, jobId, record?.version ?? null));
        else if (!acknowledged.has(holder.entry.key)) {
          checks.push({ key: holder.entry.key, version: holder.entry.version });
          taken.set(key, holder.id);
        }
      }
      holderIds[at] = taken.get(key);
      numbers.push(taken.has(key) ? 0 : shift + 1);
      if (taken.has(key)) continue;
      taken.set(key, id);
    }
    checks.push({ key: prefix + id, version: null });
    mutations.push(...insertionOf(job, id, hasIds(prefix)));
  }
  return { checks, mutations, numbers, holderIds };
}

/**
 * Returns what to add to the serials of the jobs, so that their items lie in the shard of the first key that the caller
 * writes. A transaction within one shard then needs no two-phase commit. Empty if the jobs stay where they are.
 */
function colocatingShifts(
  store: QueueStore,
  { transaction, acks, jobs, hasIds }: QueueTransaction,
  { now, serials }: { readonly now: number; readonly serials: readonly number[] },
): number[] {
  const neighbor = transaction.mutations.at(0)?.key ?? acks.at(0);
  if (neighbor === undefined || store.shardMap.count === 1 || jobs.length > colocatedCountMax) {
    return [];
  }
  // A given ID selects its own shard. An older member would answer a retry without the shifts.
  if (jobs.some(({ prefix, jobId }) => jobId !== undefined || !hasIds(prefix))) return [];
  // No serial moves an item of a queue that is confined to one shard.
  if (jobs.every(({ prefix }) => store.shardMap.onlyShardOf(prefixRange(prefix)) !== undefined)) {
    return [];
  }
  // Shifts accumulate, so the serials keep the order of the jobs.
  let shift = 0;
  return jobs.map(({ prefix, delayMicros }, at) => {
    const first = serials[at] + shift;
    const keyOf = (choice: number): string =>
      prefix + newItemName(now + delayMicros, first + choice);
    return shift += firstInShard(store, neighbor, keyOf);
  });
}

/** Returns what holds each given ID, by the key of its record. */
async function readHolders(
  store: QueueStore,
  jobs: readonly NewJob[],
): Promise<Map<string, Holder>> {
  const reading = { deadlineMs: store.deadlineMs };
  const holders = new Map<string, Holder>();
  const named = jobs.flatMap(({ prefix, jobId }) => jobId === undefined ? [] : { prefix, jobId });
  for (let at = 0; at < named.length; at += readCountAtOnce) {
    if (at > 0) await store.clock.yield();
    await Promise.all(
      named.slice(at, at + readCountAtOnce).map(async (name) =>
        holders.set(recordKey(name.prefix, name.jobId), await readHolder(store, name, reading))
      ),
    );
  }
  return holders;
}

function enqueuedOf(
  { jobs, hasIds }: QueueTransaction,
  { numbers: [now, ...codes], holderIds }: Insertions,
  serials: readonly number[],
): Enqueued[] {
  const rest = codes.values();
  const hasGivenIds = jobs.some(({ jobId }) => jobId !== undefined);
  return jobs.map(({ prefix, jobId, delayMicros }, at) => {
    const givenCode = jobId === undefined ? 1 : rest.next().value ?? 0;
    const code = hasGivenIds ? givenCode : codes.at(at) ?? 1;
    const id = newItemName(now + delayMicros, serials[at] + Math.max(0, code - 1));
    if (code === 0) return { id: holderIds[at] ?? id, jobId, isAdded: false };
    return { id, jobId: jobId ?? (hasIds(prefix) ? id : undefined), isAdded: true };
  });
}
