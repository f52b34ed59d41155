/**
 * Decides which records a cluster obeys while it is _unlisted_: an archive has no record of its timeline, so no
 * takeover can address it. `tests/models/fencing/succession.ts` has the model.
 *
 * It obeys the records that were added after it began. Their numbers give the order, so no clocks are compared.
 *
 * | Made by           | Reads the records of                             | Obeys those after     |
 * | ----------------- | ------------------------------------------------ | --------------------- |
 * | A restore         | Its whole lineage (`restore/lineage_records.ts`) | The restore's count   |
 * | A promotion       | Its whole lineage                                | Its own record        |
 * | A forced recovery | The timelines that it has left                   | Its own record        |
 * | Cloned disks      | The timelines that it has left                   | The last that it read |
 *
 * A takeover also names the unlisted clusters that have left a trace (`standby/unlisted_clusters.ts`).
 *
 * @module
 */
import { creationSecondOf } from "../../../storage/mod.ts";
import {
  archiveOf,
  type ArchiveState,
  type MetaState,
  sourceTimeline,
  timelinesOf,
} from "../../../sharding/backup/mod.ts";

/** A restored or promoted cluster that has not written to an archive. */
export interface Unlisted {
  /** No other cluster has its writes after this version. */
  readonly since: number;
  readonly isPromoted?: true;
  /** Its timeline, if it got the archive while it wrote to another. Earlier takeovers then do not concern it. */
  readonly lateTimeline?: string;
}

/** The archives that a cluster has at its first start get their timelines within this time. */
const firstStartMicrosMax = 60_000_000;

/** Returns undefined unless the cluster was restored or promoted, and has not written to the archive since. */
export function unlistedIn(state: MetaState, target: string): Unlisted | undefined {
  const archive = archiveOf(state.archives, target);
  const parent = state.standby?.parent;
  if (parent !== undefined) {
    const isListed = (archive?.knownPast ?? parent.timeline) !== parent.timeline;
    return isListed ? undefined : { since: parent.version, isPromoted: true };
  }
  const since = state.events.find(({ kind }) => kind === "created")?.atMicros;
  const isRestored = sourceTimeline(state) !== undefined && since !== undefined;
  if (!isRestored || archive?.knownPast !== undefined) return undefined;
  if (state.archives.every(({ knownPast }) => knownPast === undefined)) return { since };
  if (archive === undefined) return undefined;
  const first = timelinesOf(archive).at(-1) ?? archive.past;
  const isLate = creationSecondOf(first) > since + firstStartMicrosMax;
  return isLate ? { since: creationSecondOf(first), lateTimeline: first } : { since };
}

/** Returns the timelines whose records address a cluster, newest first. */
export function watchedTimelines(archive: ArchiveState): readonly string[] {
  const { past, knownPast, began: { reason, origin, earlier = [] } } = archive;
  const isUnlistedClone = reason === "cloned" && origin !== undefined && knownPast !== past;
  return isUnlistedClone ? [past, origin, ...earlier] : timelinesOf(archive);
}
