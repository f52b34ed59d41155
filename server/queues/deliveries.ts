/**
 * A delivery of a job: its extensions, and its end by a release.
 *
 * @module
 */
import type { NewValue, RequestIdentity } from "../node/mod.ts";
import { queueReasonLengthMax } from "../formats/limits.ts";
import { deadFolder, itemName, parseItemName, pausesOf, termsOf } from "./formats/queue_item.ts";
import { deadTarget } from "./dead_letters.ts";
import { readJobToMove } from "./job_memory.ts";
import { isExhausted, type Job, type Reading, withReason } from "./jobs.ts";
import {
  choiceCountOf,
  inOwnShard,
  mayMoveWrapped,
  move,
  type Moved,
  type Target,
  trackedIdOf,
} from "./moves.ts";
import { requireLocal } from "./ownership.ts";
import { contention, hasRerun, replanCountMax, rerunTarget } from "./reruns.ts";
import { attemptOf, probeOf, type QueueStore } from "./store.ts";
import { presentVersion } from "./time.ts";

/** A job that a worker has for some time. */
export interface Delivery {
  /** Names it for as long as nobody else has it. */
  readonly id: string;
  /** Undefined if the queue's name is too long for job IDs. */
  readonly jobId: string | undefined;
  readonly value: NewValue;
  /** Version at which the worker got it. */
  readonly version: number;
  readonly tryCount: number;
  /** Version from which on another worker may get it. */
  readonly until: number;
  readonly reason: string | undefined;
}

/** A delivery that a worker names. */
export interface HeldItem {
  readonly prefix: string;
  readonly id: string;
  readonly request: RequestIdentity | undefined;
}

/** How an attempt has failed. */
export interface Release {
  readonly reason?: string;
  readonly delayMs?: number;
  /** The job has no further attempts. */
  readonly isDead?: boolean;
  /** The attempt does not count. */
  readonly isInterrupted?: boolean;
  /** The database refused a request of the run. The attempt counts only if the job may not run twice. */
  readonly isRefused?: boolean;
}

/** A move of a held job, and the version that its worker is told. */
type Plan = Target & { readonly told: number };

/** The result of such a move. */
interface MovedItem {
  readonly id: string;
  readonly version: number;
  readonly told: number;
}

const refusalCodes: readonly string[] = ["disk_full", "quota_exceeded", "overloaded"];
/** The delay after a refused run doubles between these bounds. */
const refusalDelayMsMin = 500;
const refusalDelayMsMax = 60_000;

/** Extends a lease, which changes the ID. Returns undefined if the job is not the worker's any more. */
export async function extend(
  store: QueueStore,
  held: HeldItem,
  heldMicros: number,
): Promise<Pick<Delivery, "id" | "version" | "until"> | undefined> {
  const moved = await moveHeld(store, held, (job, now) => {
    const { prefix, tryCount } = job;
    const until = now + heldMicros;
    const due = leaseDue(until + (pausesOf(job.terms)[tryCount - 1] ?? 0) * 1_000);
    // The same lease again must still change the name.
    const target = {
      prefix,
      due: due > job.due || due < job.due - slackOf(store) ? due : job.due + 2,
    };
    // Among the dead, a record would make a running job look dead.
    const terms = prefix === held.prefix ? job.terms : { ...job.terms, jobId: undefined };
    return { ...inOwnShard(store, job, { ...target, tryCount, terms }, 1), told: until };
  });
  return moved && { id: moved.id, version: moved.version, until: moved.told };
}

/** Ends an attempt that did not succeed. Returns undefined if the job is not the worker's any more. */
export async function release(
  store: QueueStore,
  held: HeldItem,
  { reason: given, delayMs, isDead, isInterrupted, isRefused }: Release,
): Promise<{ readonly id: string; readonly version: number; readonly due: number } | undefined> {
  const { prefix } = held;
  const moved = await moveHeld(store, held, (job, now) => {
    if (hasRerun(job)) {
      const rerun = rerunTarget(store, job, now);
      return { ...rerun, told: rerun.due };
    }
    const isFiled = job.prefix !== prefix;
    const reason = given?.slice(0, queueReasonLengthMax) ??
      (isInterrupted ? job.terms.reason : undefined);
    const { jobId, retry } = job.terms;
    const earlierCount = job.terms.refusalCount;
    const refusalCount = isRefused
      ? (earlierCount ?? 0) + 1
      : isInterrupted
      ? earlierCount
      : undefined;
    const terms = { ...isFiled ? termsOf(retry) : job.terms, jobId, reason, refusalCount };
    const pausesMs = pausesOf(terms);
    const isCounted = isRefused ? pausesMs.length === 0 : !isInterrupted;
    const usedCount = isFiled ? pausesMs.length + 1 : job.tryCount;
    if (isCounted && (isDead || isFiled || isExhausted(job))) {
      const dead = deadTarget(store, { prefix, terms, tryCount: usedCount }, now);
      return { ...dead, told: dead.due };
    }
    const tryCount = isCounted ? usedCount : Math.max(0, usedCount - 1);
    const backoffMs = isRefused
      ? Math.min(refusalDelayMsMin * 2 ** (earlierCount ?? 0), refusalDelayMsMax)
      : pausesMs[tryCount - 1] ?? 0;
    const pauseMs = delayMs ?? (isInterrupted ? 0 : backoffMs);
    // Without a delay, the job must be due for the next read, whose version may lie behind the time too.
    const due = pauseMs > 0 ? Math.max(now, store.database.versionNow) + pauseMs * 1_000 : now;
    const target = { prefix, due: releaseDue(due), tryCount, terms };
    const placed = inOwnShard(store, job, target, pauseMs > 0 ? 1 : -1);
    return { ...placed, told: placed.due };
  });
  return moved && { id: moved.id, version: moved.version, due: moved.told };
}

/** Releases jobs that no worker will hear of, without counting the attempt. If that fails, their leases expire. */
export async function giveBack(
  store: QueueStore,
  prefix: string,
  deliveries: readonly Delivery[],
): Promise<void> {
  await Promise.allSettled(
    deliveries.map(({ id }) =>
      release(store, { prefix, id, request: undefined }, { isInterrupted: true })
    ),
  );
}

/** Moves the job that a worker names, also if it is replaced between the read and the commit. */
async function moveHeld(
  store: QueueStore,
  held: HeldItem,
  plan: (job: Job, now: number) => Plan,
): Promise<MovedItem | undefined> {
  for (let count = 0; count < replanCountMax; count++) {
    // A move may use two identities.
    const moved = await tryMove(
      store,
      { ...held, request: attemptOf(held.request, 2 * count) },
      plan,
    );
    if (moved !== "changed") return moved;
  }
  throw contention();
}

/**
 * Plans and submits a move. A retry with the same identity no longer finds its key, so the remembered result
 * carries the numbers of the response.
 */
async function tryMove(
  store: QueueStore,
  { prefix, id: given, request }: HeldItem,
  plan: (job: Job, now: number) => Plan,
): Promise<MovedItem | "changed" | undefined> {
  // Releases up to 0.2.0 store a last attempt in the dead-letter queue.
  const isFiled = given.startsWith(deadFolder);
  const id = isFiled ? given.slice(deadFolder.length) : given;
  const name = parseItemName(id);
  if (name === undefined || (isFiled && name.tryCount > 0)) return undefined;
  const noteRefusal = (error?: { readonly code: string }): never => {
    if (refusalCodes.includes(error?.code ?? "")) store.grace.noteRefusal(prefix + given);
    throw error;
  };
  using memory = store.moveMemory(Math.max(store.deadlineMs, readingOf(store).deadlineMs));
  const found = await readJobToMove(
    store,
    { prefix: isFiled ? prefix + deadFolder : prefix, id },
    { memory, reading: () => readingOf(store) },
  ).catch(noteRefusal);
  const reading = readingOf(store);
  // Such a last attempt has no job ID. This job is dead, and another one may have its ID by now.
  if (isFiled && found?.terms.jobId !== undefined) return undefined;
  let result: Moved | undefined;
  let numbers: readonly number[] = [];
  if (found !== undefined) {
    requireLocal(store, found.entry);
    const job = await withReason(store, found, reading);
    const jobId = trackedIdOf(found);
    const now = await presentVersion(store, { prefix, ...reading });
    const target = plan({ ...job, terms: { ...job.terms, jobId } }, now);
    numbers = [target.due, Number(target.prefix !== prefix), target.told, target.tryCount];
    result = await move(store, job, target, { request, numbers }).catch(noteRefusal);
  } else if (request !== undefined) {
    result = await recall(store, prefix + given, request);
  }
  if (result === undefined) return undefined;
  if (result.outcome === "check_failed") {
    return result.failedChecks.includes(1) ? undefined : "changed";
  }
  const [due, isDead, told, tryCount = name.tryCount] = result.numbers?.map(Number) ?? numbers;
  const { serial } = name;
  const movedId = isDead
    ? deadFolder + itemName({ due, serial, tryCount: 0 })
    : itemName({ due, serial, tryCount });
  return { id: movedId, version: result.version, told };
}

/** Returns the remembered result of a move whose item is gone, through a transaction that cannot commit. */
async function recall(
  store: QueueStore,
  key: string,
  request: RequestIdentity,
): Promise<Moved> {
  // Its second check tells its own failure from that of a move whose item had changed.
  const single = probeOf(key);
  const probe = { ...single, checks: [...single.checks, ...single.checks] };
  let result = await store.submit(probe, { request, purpose: "move" });
  if (mayMoveWrapped(result)) {
    result = await store.submit(probe, { request: attemptOf(request, 1), purpose: "move" });
  }
  if (result.outcome === "committed" || result.outcome === "check_failed") return result;
  throw store.errorOf(result, key);
}

/** Returns the deadline of a read that belongs to a move. */
export function readingOf({ clock, stepMs }: QueueStore): Reading {
  return { deadlineMs: clock.monotonicMs() + stepMs };
}

/** Returns the span of versions within which `inOwnShard` shifts a due time. */
export function slackOf(store: QueueStore): number {
  return 2 * choiceCountOf(store);
}

/** Rounds up to the even time of a leased item. */
export function leaseDue(version: number): number {
  return version + version % 2;
}

/** Rounds down, so that a job released without a delay is available at once. */
function releaseDue(version: number): number {
  return version - 1 + version % 2;
}
