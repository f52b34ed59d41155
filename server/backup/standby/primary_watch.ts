/**
 * Decides whether the primary is alive, before a failover.
 *
 * The standby asks the primary for a segment (`storage/archive/primary_probe.ts`), and watches the archive for ten
 * seconds. The primary is alive if the followed timeline grows, or one that continues it. No clocks are compared.
 * Other relatives that have archived recently, such as a restored primary, are asked too.
 *
 * A primary cannot be asked if it runs a release before 0.7.0, or if the standby may not write to the archive. An idle
 * one shows itself only once a minute then, so it also counts as alive while its last segment is recent.
 *
 * A primary that is cut off from the archive is not seen. Fencing stops it when it returns.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  deleteProbe,
  ignoreArchiveError,
  Lineage,
  listTimelineRecords,
  type ObjectStore,
  putProbe,
} from "../../../storage/mod.ts";
import type { Refusal } from "../../../sharding/backup/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { timeOf } from "../archive_event.ts";
import { readLastSnapshot } from "../policy/archived_policy.ts";
import { timelineEnd, type TimelinePosition, writtenEnd } from "./timeline_end.ts";

/** The end of a timeline, and a time on the monotonic clock. */
interface Sighting extends TimelinePosition {
  readonly atMs: number;
}

/** A running primary reads a probe within two seconds. The rest allows for a slow store, and for an election. */
const silenceMs = 10_000;
const pollMs = 500;
/** An idle primary archives once a minute, and its upload takes some time. */
export const idleSilenceMs = 75_000;
/** The CLI checks a promotion just before it requests it. The request need not watch again. */
const reuseMs = 2_000;

/** Watches for the primary on one node. */
export class PrimaryWatch {
  readonly #clock: Clock;
  /** The end of the last watch, if that saw no primary. */
  #silence: Sighting | undefined;
  /** When each of the last watch's ends was first seen. */
  #ends: readonly Sighting[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns the end of the followed timeline, or the refusal if a primary is or may be alive.
   *
   * @param check.end The end of the archive, as found by a check that began at `startMs`.
   * @param check.others The ends of further timelines that must be silent.
   */
  async watch(
    archive: ObjectStore,
    check: {
      readonly replayed: TimelinePosition;
      readonly end: number;
      readonly startMs: number;
      readonly others: readonly TimelinePosition[];
    },
  ): Promise<number | Refusal> {
    const { replayed, end, startMs, others } = check;
    const last = this.#silence;
    const isCurrent = last?.past === replayed.past && last.position >= end &&
      startMs - last.atMs < reuseMs &&
      others.every((other) => this.#ends.some((seen) => isSameEnd(seen, other)));
    if (isCurrent) return last.position;
    this.#silence = undefined;
    try {
      const found = await this.#watch(withCallTimeout(archive, this.#clock), { replayed, others });
      if (typeof found !== "number") return found;
      const position = Math.max(found, end);
      this.#silence = { past: replayed.past, position, atMs: this.#clock.monotonicMs() };
      return position;
    } catch (error) {
      if (!(error instanceof ArchiveError)) throw error;
      const reason = `Cannot tell whether the primary is alive: ${error.message}. If it is ` +
        "stopped, use --force";
      return { code: "archive_unreadable", reason };
    }
  }

  async #watch(
    store: ObjectStore,
    { replayed, others }: { replayed: TimelinePosition; others: readonly TimelinePosition[] },
  ): Promise<number | Refusal> {
    const clock = this.#clock;
    const found = await retried(() => timelineEnds(store, replayed));
    found.push(...others.filter((other) => !found.some(({ past }) => past === other.past)));
    const ends = this.#ends = found.map((end) =>
      this.#ends.find((seen) => isSameEnd(seen, end)) ?? { ...end, atMs: clock.monotonicMs() }
    );
    const asked: string[] = [];
    try {
      for (const end of ends) {
        const isAsked = await retried(() => ask(store, end.past)).catch(ignoreArchiveError);
        if (isAsked) asked.push(end.past);
        const refusal = isAsked ? undefined : this.#refusalIfRecent(end);
        if (refusal !== undefined) return refusal;
      }
      const grown = await awaitGrowth(store, { ends, asked, clock });
      if (grown !== undefined) return primaryAlive(`it has just archived to timeline ${grown}`);
      // An archive that was unmounted meanwhile is silent too.
      await retried(() => timelineEnd(store, replayed));
      return ends[0].position;
    } finally {
      // A primary deletes what remains, so the result need not wait for this.
      for (const past of asked) deleteProbe(store, past).catch(() => {});
    }
  }

  /** Judges a primary that cannot be asked. If its clock was ahead, the time since the first sighting counts. */
  #refusalIfRecent({ position, atMs }: Sighting): Refusal | undefined {
    const clock = this.#clock;
    const ageMs = Math.max((clock.wallMicros() - position) / 1_000, clock.monotonicMs() - atMs);
    if (ageMs >= idleSilenceMs) return undefined;
    return primaryAlive(
      `it archived at ${timeOf(position)}, and may be idle. It cannot be asked, because it ` +
        "runs a release before 0.7.0 or the standby cannot write to standby/ in the archive, so " +
        `it counts as alive for another ${Math.ceil((idleSilenceMs - ageMs) / 1_000)} s`,
    );
  }
}

/** Returns the refusal of a promotion beside a running primary. @param evidence What shows that it runs. */
export function primaryAlive(evidence: string): Refusal {
  const reason = `The primary is alive, so both clusters would accept writes: ${evidence}. Use ` +
    "ankylo switchover, or stop the primary and try again. To test a spare standby, use " +
    "--rehearsal. To accept two primaries, use --force";
  return { code: "primary_alive", reason };
}

/** Returns the ends of the followed timeline, and then of those that a recovery or a promotion has continued it in. */
async function timelineEnds(
  store: ObjectStore,
  known: TimelinePosition,
): Promise<TimelinePosition[]> {
  const records = await listTimelineRecords(store, { isLenient: true });
  const lineage = new Lineage(records);
  const later = records
    .filter((record) => record.name !== known.past && lineage.sinceCopy(record).has(known.past))
    .map(({ name, beganAt }) => ({ past: name, position: beganAt }));
  return await Promise.all(
    [known, ...later].map(async (one) => ({ ...one, position: await writtenEnd(store, one) })),
  );
}

function isSameEnd(left: TimelinePosition, right: TimelinePosition): boolean {
  return left.past === right.past && left.position === right.position;
}

/** Puts a probe. Returns false if the timeline's archiver would not answer it. */
async function ask(store: ObjectStore, timeline: string): Promise<boolean> {
  if (!(await readLastSnapshot(store, timeline))?.backupPolicy?.answersProbes) return false;
  await putProbe(store, timeline);
  return true;
}

/** Returns the first timeline that grows. Only a listing from after the whole wait proves that none has. */
async function awaitGrowth(
  store: ObjectStore,
  { ends, asked, clock }: {
    readonly ends: readonly TimelinePosition[];
    readonly asked: readonly string[];
    readonly clock: Clock;
  },
): Promise<string | undefined> {
  const findGrown = async (): Promise<string | undefined> => {
    const newEnds = await Promise.all(ends.map((end) => writtenEnd(store, end)));
    return ends.find(({ position }, index) => newEnds[index] > position)?.past;
  };
  const endMs = clock.monotonicMs() + silenceMs;
  for (;;) {
    await clock.sleep(pollMs);
    if (clock.monotonicMs() >= endMs) return await retried(findGrown);
    const grown = await findGrown().catch(ignoreArchiveError);
    if (grown !== undefined) return grown;
    // Another check may have deleted a probe, or a primary that then failed to upload.
    await Promise.all(asked.map((past) => putProbe(store, past).catch(ignoreArchiveError)));
  }
}

/** Repeats a call once, so that a single lost request does not refuse a failover. */
function retried<Result>(call: () => Promise<Result>): Promise<Result> {
  return call().catch((error) => ignoreArchiveError(error) ?? call());
}
