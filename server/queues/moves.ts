/**
 * A move: the transaction that changes the state of a job by renaming its item.
 *
 * It checks that the old key is unchanged and the new one is free, so of two workers only one gets a job, and a worker's
 * `id` is gone once another worker has the job. It also rewrites the job's record and marker (`queues/formats/job_keys.ts`).
 *
 * @module
 */
import { ignore } from "../../storage/env/mod.ts";
import {
  type Check,
  type CommandResult,
  type Mutation,
  type NewValue,
  type RequestIdentity,
  ShardError,
  valueSizeBytesBounds,
} from "../node/mod.ts";
import { hasJobIds, markerKey, markerValue, recordKey, recordValue } from "./formats/job_keys.ts";
import {
  itemName,
  type ItemTerms,
  storedItem,
  withParameter,
  withTerms,
} from "./formats/queue_item.ts";
import { isExhausted, type Job, type JobHead, jobIdOf } from "./jobs.ts";
import { attemptOf, type Committed, type QueueStore, remembering } from "./store.ts";

/** The next state of a job. */
export interface Target {
  readonly prefix: string;
  readonly due: number;
  readonly tryCount: number;
  /** With a `jobId` if the job is to have a record. */
  readonly terms: ItemTerms;
  /** The tag of the take that leases the job. */
  readonly take?: string;
  /** Keys that get the payload instead, if they can. */
  readonly undelivered?: readonly string[];
}

/** Options of {@linkcode move}. */
export interface MoveOptions {
  readonly request?: RequestIdentity;
  /** Remembered with the request. */
  readonly numbers?: readonly number[];
  /** Their indexes in `failedChecks` start at {@linkcode ownCheckCount}. */
  readonly checks?: readonly Check[];
  readonly isMaintenance?: boolean;
}

/** The result of a move that was not refused. */
export type Moved = Committed | Extract<CommandResult, { readonly outcome: "check_failed" }>;

/** Every move begins with the checks of its old and its new key. */
export const ownCheckCount = 2;

/** With that many names to choose from for each shard, 1 move in 3,000 finds none in the right one. */
const choicesPerShard = 8;
const choiceCountMax = 128;

/** Returns the `jobId` that a job is stored with from its next move on; undefined if it cannot have one. */
export function trackedIdOf(job: Job): string | undefined {
  return job.terms.jobId !== undefined || hasJobIds(job.prefix) ? jobIdOf(job) : undefined;
}

/** Returns among how many names {@linkcode firstInShard} chooses. */
export function choiceCountOf({ shardMap: { count } }: QueueStore): number {
  return count === 1 ? 1 : Math.min(choicesPerShard * count, choiceCountMax);
}

/** Returns the number of the first candidate for a key that lies in the shard of `neighbor`, or 0 if none does. */
export function firstInShard(
  store: QueueStore,
  neighbor: string,
  candidate: (choice: number) => string,
): number {
  const { shardMap } = store;
  const shard = shardMap.shardOf(neighbor);
  for (let choice = 0, count = choiceCountOf(store); count > 1 && choice < count; choice++) {
    if (shardMap.shardOf(candidate(choice)) === shard) return choice;
  }
  return 0;
}

/**
 * Shifts the due time of a target by some microseconds, so that its key lies in the job's shard and the move needs no
 * two-phase commit. The time stays even or odd.
 */
export function inOwnShard(store: QueueStore, job: Job, target: Target, direction: 1 | -1): Target {
  if (store.shardMap.count === 1) return target;
  const { prefix, tryCount, terms: { jobId } } = target;
  const { serial } = job;
  const neighbor = jobId === undefined ? job.entry.key : recordKey(prefix, jobId, serial);
  const dueOf = (choice: number): number => target.due + 2 * direction * choice;
  const keyOf = (choice: number): string =>
    prefix + itemName({ due: dueOf(choice), serial, tryCount });
  return { ...target, due: dueOf(firstInShard(store, neighbor, keyOf)) };
}

/** Returns the mutations that delete a job. The first is that of its item. */
export function removalOf(job: JobHead, keptKey?: string): Mutation[] {
  const { prefix, id, serial, terms: { jobId } } = job;
  const mutations: Mutation[] = [{ op: "delete", key: job.entry.key }];
  if (jobId === undefined) return mutations;
  const key = recordKey(prefix, jobId, serial);
  if (key !== keptKey) mutations.push({ op: "delete", key });
  if (hasMarker(job)) mutations.push({ op: "delete", key: markerKey(prefix, id) });
  return mutations;
}

/** Moves a job. @throws if the transaction is refused for another reason than a failed check. */
export async function move(
  store: QueueStore,
  job: Job,
  target: Target,
  options: MoveOptions = {},
): Promise<Moved> {
  const { key } = job.entry;
  const { request, numbers = [], checks = [], isMaintenance } = options;
  const { undelivered = [] } = target;
  const run = (attempt: number, [first, ...others]: readonly Mutation[]): Promise<CommandResult> =>
    store.submit({
      kind: "transaction",
      checks: [...checksOf(job, target), ...checks],
      mutations: [first, ...request === undefined ? [] : remembering(key, numbers), ...others],
      reads: [],
    }, {
      request: attemptOf(request, attempt),
      purpose: isMaintenance ? "maintenance" : "move",
      isVerbatim: attempt > 0 || undelivered.length === 0,
    });

  const sets = undelivered.map((key): Mutation => ({ op: "set", key, value: job.value }));
  let result = await run(
    0,
    sets.length > 0 ? [...removalOf(job), ...sets] : renaming(store, job, target, false),
  );
  // A job that cannot move would block its queue for ever. No index sees a wrapped payload.
  if (mayMoveWrapped(result)) result = await run(1, renaming(store, job, target, true));
  if (result.outcome === "committed" || result.outcome === "check_failed") return result;
  throw store.errorOf(result, key);
}

/** Moves several jobs, all or none. */
export function moveTogether(
  store: QueueStore,
  moves: readonly {
    readonly job: Job;
    readonly target: Target;
    readonly checks: readonly Check[];
  }[],
): Promise<CommandResult> {
  const [checks, mutations]: [Check[], Mutation[]] = [[], []];
  for (const { job, target, checks: more } of moves) {
    checks.push(...checksOf(job, target), ...more);
    mutations.push(...renaming(store, job, target, false));
  }
  return store.submit({ kind: "transaction", checks, mutations, reads: [] }, { purpose: "move" });
}

/** Returns whether {@linkcode move} makes a second attempt after a result. */
export function mayMoveWrapped({ outcome }: CommandResult): boolean {
  return outcome === "not_unique" || outcome === "refused";
}

/** A last attempt with keys for undelivered messages has none: only a worker may write those keys. */
function hasMarker(job: Pick<Job, "tryCount" | "terms">): boolean {
  return job.terms.undelivered.length === 0 && isExhausted(job);
}

function checksOf(
  { entry: { key, version }, serial }: Job,
  { prefix, due, tryCount }: Target,
): Check[] {
  const newKey = prefix + itemName({ due, serial, tryCount });
  return [{ key, version }, { key: newKey, version: null }];
}

/** Returns the mutations of a move. */
export function renaming(
  store: QueueStore,
  job: Job,
  target: Target,
  isWrapped: boolean,
): Mutation[] {
  const { prefix, due, tryCount, terms } = target;
  const id = itemName({ due, serial: job.serial, tryCount });
  const { value, jobId } = fitted(store, job, { terms, isWrapped });
  const item: Mutation = { op: "set", key: prefix + id, value };
  if (jobId === undefined) return [...removalOf(job), item];
  const key = recordKey(prefix, jobId, job.serial);
  const mutations = removalOf(job, key);
  mutations.push(item, {
    op: "set",
    key,
    value: recordValue({
      id,
      reason: terms.reason,
      refusalCount: terms.refusalCount,
      finalTryCount: terms.finalTryCount,
      take: target.take,
    }),
  });
  if (hasMarker(target)) {
    mutations.push({ op: "set", key: markerKey(prefix, id), value: markerValue });
  }
  return mutations;
}

/** Returns an item with as much of its terms as the size limit allows. One from before a lower limit keeps them all. */
function fitted(
  { valueSizeBytesMax }: QueueStore,
  { value: payload, entry }: Job,
  { terms: all, isWrapped }: { readonly terms: ItemTerms; readonly isWrapped: boolean },
): { readonly value: NewValue; readonly jobId?: string } {
  const { jobId } = all;
  const bare = jobId === undefined || isWrapped ? undefined : withParameter(payload, all);
  if (bare !== undefined) return { value: bare, jobId };
  const isOversized = entry.bytes.length > valueSizeBytesMax;
  const sizeBytesMax = isOversized ? valueSizeBytesBounds[1] : valueSizeBytesMax;
  const short = { ...all, reason: undefined, refusalCount: undefined, finalTryCount: undefined };
  for (const terms of [jobId === undefined ? all : short, { ...short, jobId: undefined }]) {
    const value = isWrapped ? withTerms(payload, terms) : storedItem(payload, terms);
    if (value.bytes.length <= sizeBytesMax) return { value, jobId: terms.jobId };
  }
  return { value: payload };
}

/** Runs a transaction that several jobs share. Returns undefined if it lacks space, because single jobs may still fit. */
export function ifItFits<Result>(run: () => Promise<Result>): Promise<Result | undefined> {
  return Promise.try(run).catch(ignore(ShardError, "disk_full", "request_too_large"));
}
