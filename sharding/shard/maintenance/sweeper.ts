/**
 * Removes the stale claims of a shard (`claims.ts`), on its leader: those whose owner has given the value up, and
 * those of indexes that were dropped or have failed. They do no harm but take room.
 *
 * From time to time it walks over all claims and reads their owners, without a lock. The command `claim` looks again
 * at those that seemed stale. A new leader begins anew at its next turn.
 *
 * @module
 */
import { type Clock, JobTracker, type Logger, raceWindow } from "../../../storage/env/mod.ts";
import { claimSpace, endOfPrefix } from "../../../storage/mod.ts";
import type { Database } from "../api/database.ts";
import { pause, untilStopped } from "../model/pause.ts";
import { queriedValueOf } from "../documents/whole_value.ts";
import { firstEntries } from "../model/range_walk.ts";
import type { Replica } from "../replica/replica.ts";
import { claimantOf, type ClaimNote } from "../model/claim_plan.ts";
import { isWriteFenced } from "../model/write_fence.ts";
import { claimsIn, ownerIn } from "../indexes/claims.ts";

/** Dependencies of `sweepClaims`. */
export interface SweepConfig {
  readonly replica: Pick<
    Replica,
    "catalog" | "store" | "lastVersion" | "isLeading" | "isServing" | "isFollowing" | "lifecycle"
  >;
  readonly database: Pick<Database, "getMany">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Time between two sweeps, and between two steps. */
  readonly everyMs: number;
  readonly pauseMs: number;
  readonly signal: AbortSignal;
  readonly job?: JobTracker;
  /** Runs the command `claim`. */
  claim(notes: readonly ClaimNote[]): Promise<void>;
}

/** Claims of a step. The values of all their owners are read at once. */
const stepClaimCount = 64;
const stepMsMax = 10_000;
const retryMs = 20_000;

/** Sweeps until the signal ends it. A step that is under way then ends with the node. Rejects only if we are wrong. */
export async function sweepClaims(config: SweepConfig): Promise<void> {
  const { replica, logger, everyMs, pauseMs, signal, job = new JobTracker() } = config;
  while (!signal.aborted) {
    await pause(job.failure === undefined ? everyMs : Math.min(everyMs, retryMs), config);
    let start: string | undefined = claimSpace;
    try {
      while (start !== undefined && maySweep(replica) && !signal.aborted) {
        job.advance();
        start = await untilStopped(sweepStep(start, config), signal);
        if (start !== undefined) await pause(pauseMs, config);
      }
      job.succeed();
    } catch (error) {
      job.fail(error);
      if (!signal.aborted) logger.log("warn", "claim_sweep_failed", { error: String(error) });
    }
  }
}

/** A removal at this cluster's own version would hide a claim that a replay later writes below it. */
function maySweep(
  { isLeading, isServing, isFollowing, lifecycle }: SweepConfig["replica"],
): boolean {
  return isLeading && isServing && !isFollowing && !isWriteFenced(lifecycle);
}

/** Sweeps the claims from a tree key on. Returns the start of the next step, if there is one. */
async function sweepStep(start: string, config: SweepConfig): Promise<string | undefined> {
  const { replica, database, clock } = config;
  const { entries, nextKey: next } = await firstEntries({
    store: replica.store,
    clock,
    range: { start, end: endOfPrefix(claimSpace) },
    version: replica.lastVersion,
    onPause: () => config.signal.throwIfAborted(),
  }, stepClaimCount);
  const claims = entries.map(({ key, version, source, valueStart, valueEnd }) => ({
    name: key.slice(claimSpace.length),
    owner: ownerIn({ version, bytes: source.subarray(valueStart, valueEnd) }),
  }));
  if (claims.length === 0) return undefined;
  const deadlineMs = clock.monotonicMs() + stepMsMax;
  const ofOwner = Map.groupBy(claims, ({ owner }) => owner);
  const { values } = await database.getMany([...ofOwner.keys()], { deadlineMs });
  const stale: ClaimNote[] = [];
  for (const [at, [owner, owned]] of [...ofOwner].entries()) {
    const value = values[at];
    const document = value && queriedValueOf(value.bytes, value.contentType);
    const held = value && claimsIn(replica.catalog.indexes, owner, document);
    for (const { name } of owned) {
      if (held?.has(name) !== true) {
        stale.push({ role: "owner", name, claimant: claimantOf(owner) });
      }
    }
    // An array takes a hash for each element.
    if (held !== undefined && held.size > stepClaimCount) await clock.yield();
  }
  if (stale.length > 0) await raceWindow("claim sweep");
  if (stale.length > 0 && maySweep(replica) && !config.signal.aborted) await config.claim(stale);
  return next;
}
