/**
 * Reads that wait until their key has changed: `GET /v1/kv/{key}?wait=30s&after=…`.
 *
 * ```
 * value newer than `after`, or gone since ─▶ answered at once
 * the same                                 ─▶ a watch of the key ─▶ its next change, or the end of the time
 * ```
 *
 * The watch begins at the version of the read, so nothing falls between the two. A request that waits has
 * no timer and no place of its own. If the watch ends without a change, the key is read again, and watched from there.
 *
 * @module
 */
import {
  type Freshness,
  type GetResult,
  ShardError,
  type Watch,
  type WatchBatch,
} from "../../../node/mod.ts";
import { cancelledError } from "../../../requests/access/activity.ts";
import { tokenEnded } from "../../../requests/access/caller.ts";
import { permittedVersion } from "../../../requests/access/history_bounds.ts";
import { RequestError } from "../../../formats/errors.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { openMemoryShortage } from "../../../requests/exchange/open_memory.ts";
import type { TimeLimited } from "../../../requests/exchange/timeouts.ts";
import { timeoutMsDefault, waitMsMax } from "../../../formats/limits.ts";
import { electionWaitMs } from "../../../node/defaults.ts";

/** A read that waits. */
export interface WaitingRead {
  /** The client has seen everything up to here. */
  readonly after?: number;
  readonly waitMs: number;
  readonly freshness: Freshness | undefined;
}

/**
 * Waits until a key has something newer than the client has seen.
 *
 * @returns `isNews` is false if the time is over first.
 * @throws {RequestError} `overloaded`, `stopping`. @throws {ShardError}
 */
export async function whenNewer(
  exchange: Exchange,
  key: string,
  { after = 0, waitMs, freshness }: WaitingRead,
): Promise<{ readonly found: GetResult; readonly isNews: boolean }> {
  const { context: { clock, database }, startedAtMs, owner } = exchange;
  const stepMs = electionWaitMs(exchange.context.config, timeoutMsDefault);
  // The deadline of a forwarded request includes its wait. A missing leader must be reported sooner.
  const readMsMax = waitMs === 0 ? Infinity : stepMs;
  const deadlineMs = Math.min(exchange.deadlineMs, clock.monotonicMs() + readMsMax);
  const range = { start: key, end: `${key}\0` };
  // A node that is behind catches up. A version in the future, or one that a restore has undone, is refused.
  if (after > 0) await database.reach(after, { deadlineMs, range });
  const found = await database.get(key, { deadlineMs, freshness });
  const isNewer = found.value === undefined
    ? await hadValue(exchange, key, after)
    : found.value.version > after;
  if (isNewer || waitMs === 0) return { found, isNews: isNewer };
  await database.reach(found.version, { deadlineMs, range });
  const watchFrom = async (from: number) => {
    const watch = await database.watch({
      range,
      from,
      isImpatient: true,
      withPrevious: false,
      // Only changes are to wake it.
      progressMs: 2 * waitMsMax,
      owner,
    });
    try {
      return await inTime(exchange, startedAtMs + waitMs, nextChange(watch, found));
    } finally {
      watch.close();
    }
  };
  const soon = () => ({ deadlineMs: clock.monotonicMs() + stepMs });
  return await exchange.resources.wait(async () => {
    let batch = await watchFrom(found.version);
    while (batch !== "over" && isHeldUp(batch)) {
      const at = await database.fresh({ ...soon(), range });
      const now = await database.get(key, { ...soon(), at });
      if (now.value?.version !== found.value?.version) return { found: now, isNews: true };
      batch = clock.monotonicMs() < startedAtMs + waitMs ? await watchFrom(at) : "over";
    }
    if (batch === "over") return { found, isNews: false };
    const event = batch?.kind === "events" ? batch.events.at(-1) : undefined;
    // An event does not say whether a linked key has conflicts.
    if (event !== undefined && found.hasConflicts === undefined) {
      return { found: event, isNews: true };
    }
    // Or the watch has ended, for example since the data was fetched anew.
    const since = event && freshness ? { ...freshness, sessionVersion: event.version } : freshness;
    return { found: await database.get(key, { ...soon(), freshness: since }), isNews: true };
  });
}

/** Tells whether other shards have ended a watch: one is away, or busy ones have dropped the version of an idle one. */
function isHeldUp(batch: WatchBatch | undefined): boolean {
  return batch === undefined || (batch.kind === "reset" && batch.reason === "vacuumed");
}

async function nextChange(watch: Watch, { value }: GetResult): Promise<WatchBatch | undefined> {
  for (;;) {
    const batch = await watch.next();
    const isOnlyDropped = batch?.kind === "events" &&
      batch.events.every(({ kind }) => kind === "drop");
    // A drop changes nothing for a key without a value.
    if (isOnlyDropped && value === undefined) continue;
    if (batch?.kind !== "progress") return batch;
  }
}

/** Tells whether a key without a value had one when the client saw it; true if nobody knows any more. */
async function hadValue(exchange: Exchange, key: string, seen: number): Promise<boolean> {
  if (seen === 0) return false;
  const { context: { database }, deadlineMs } = exchange;
  try {
    const at = await permittedVersion(exchange, key, seen);
    const found = await database.get(key, { deadlineMs, at });
    return found.value !== undefined;
  } catch (error) {
    if (error instanceof ShardError && error.code === "version_vacuumed") return true;
    throw error;
  }
}

/**
 * Resolves with `waited`, or with "over" at the end of the time and once the client has gone.
 *
 * @throws {RequestError} `cancelled`, `overloaded`, `stopping`, `unauthorized`.
 */
export async function inTime<Result>(
  exchange: Exchange,
  endsAtMs: number,
  waited: Promise<Result>,
): Promise<Result | "over"> {
  const { timeouts, caller, request: { signal } } = exchange;
  const { promise: ended, resolve, reject } = Promise.withResolvers<"over">();
  const end = () => resolve("over");
  const waiting: TimeLimited = {
    kind: "watch",
    endsAtMs,
    activity: exchange,
    onDisplaced: () => reject(openMemoryShortage("watches")),
    onTimeout(reason) {
      if (reason === "expired") return end();
      if (reason === "revoked") return reject(tokenEnded());
      if (reason === "cancelled") return reject(cancelledError());
      reject(new RequestError("stopping", "Cannot wait for a change: the server is stopping"));
    },
  };
  signal.addEventListener("abort", end);
  timeouts.add(waiting, caller);
  if (signal.aborted) end();
  try {
    return await Promise.race([waited, ended]);
  } finally {
    timeouts.remove(waiting);
    signal.removeEventListener("abort", end);
  }
}
