/**
 * Chooses the timeline and the recovery target with which a cluster starts to follow an archive.
 *
 * @module
 */
import {
  listTimelineRecords,
  type ObjectStore,
  planRoute,
  readInventory,
  selectPendingLogs,
  unrelatedTimelines,
  versionMax,
  versionName,
  whyNotLatest,
  withPendingLog,
} from "../../../storage/mod.ts";
import type { FollowRequest } from "../../../sharding/backup/mod.ts";
import { versionOfWallTime } from "../archived_offsets.ts";
import { idleMicrosMax } from "./timeline_end.ts";

/** The store of an archive. `past` is set if its URL names a timeline. */
export interface OpenedArchive {
  readonly store: ObjectStore;
  readonly past?: string;
}

/** Finds the timeline, the recovery target, and the pending log that it lies in. @throws {ArchiveError} */
export async function findSource(
  archive: OpenedArchive,
  { past = archive.past, until: asked, isWallTime, mayBeCommitTime, pendingLog: choice, freeBytes }:
    & { readonly freeBytes: number }
    & Partial<
      & Pick<FollowRequest, "past" | "until" | "pendingLog">
      & Record<"isWallTime" | "mayBeCommitTime", boolean>
    >,
): Promise<
  Pick<FollowRequest, "past" | "until" | "pendingLog"> | { code: string; reason: string }
> {
  if (asked === undefined) return await findPast(archive, { past, freeBytes });
  const { selected, ambiguous } = await selectPendingLogs(archive.store, {
    timeline: past,
    choice,
  });
  const store = selected.reduce(withPendingLog, archive.store);
  const only = choice === undefined ? past : selected.at(0)?.timeline ?? past;
  const until = isWallTime === true
    ? await versionOfWallTime(store, { wallMicros: asked, mayBeCommitTime, timeline: only })
    : asked;
  const found = await findPast({ store }, { past: only, until, freeBytes });
  if ("reason" in found) return found;
  const { until: reached = 0 } = found;
  if (until === versionMax && ambiguous.some(({ end }) => end > reached)) {
    return notCovered(
      'Pending logs of several clusters match: set "pendingLog" to "none", or to a ' +
        "name that ankylo restore --dry-run lists",
    );
  }
  const log = selected.find(({ timeline, base }) => timeline === found.past && base < reached);
  return { ...found, ...log && { pendingLog: log.name } };
}

/** Finds the past to follow, and the moment at which a restore ends. @throws {ArchiveError} */
async function findPast(
  { store, past: named }: OpenedArchive,
  { past = named, until, freeBytes }: {
    readonly past?: string;
    readonly until?: number;
    readonly freeBytes: number;
  },
): Promise<Pick<FollowRequest, "past" | "until"> | { code: string; reason: string }> {
  const names = past === undefined
    ? (await listTimelineRecords(store)).map(({ name }) => name)
    : [past];
  if (names.length === 0) return notCovered("The archive contains no cluster yet");
  if (until === undefined) {
    const [name] = names;
    if (names.length === 1) return { past: name };
    const rivals = await rivalTimelines(store, { name, names, until: versionMax });
    return rivals.length === 0 ? { past: name } : severalTimelines([...rivals, name]);
  }
  let newest = 0;
  for (const name of names) {
    const plan = await planRoute({ store, folder: `${name}/`, from: 0, to: until });
    const { reached, totalBytes } = plan;
    newest = Math.max(newest, reached);
    if (reached !== until && (until !== versionMax || reached === 0)) continue;
    const rivals = past === undefined ? await rivalTimelines(store, { name, names, until }) : [];
    if (rivals.length > 0) return severalTimelines([...rivals, name]);
    const omission = past === undefined && until === versionMax &&
      await whyNotLatest(store, { folder: `${name}/`, end: reached });
    if (omission) return notCovered(omission);
    // The pieces and the data lie side by side for a while.
    if (freeBytes >= 2 * totalBytes) return { past: name, until: reached };
    const reason = `The disk has ${freeBytes} bytes free, and ${2 * totalBytes} are needed`;
    return { code: "disk_full", reason };
  }
  return notCovered(
    newest === 0
      ? "The archive has no full backup to start from"
      : `The archive does not cover that time: the closest earlier restorable time is ${
        versionName(newest)
      }`,
  );
}

function notCovered(reason: string): { code: string; reason: string } {
  return { code: "not_covered", reason };
}

function severalTimelines(names: readonly string[]): { code: string; reason: string } {
  return notCovered(
    "Several timelines match: append one to the path of the archive's URL, or set " +
      `"past" to ${names.join(" or ")}`,
  );
}

/** Returns the timelines that a restore target could mean as well as the one of a name. */
async function rivalTimelines(
  store: ObjectStore,
  { name, names, until }: {
    readonly name: string;
    readonly names: readonly string[];
    readonly until: number;
  },
): Promise<readonly string[]> {
  const isLatest = until === versionMax;
  const reachedIn = async (past: string) =>
    (await planRoute({ store, folder: `${past}/`, from: 0, to: until })).reached;
  const unrelated = isLatest ? await unrelatedTimelines(store, `${name}/`) : [];
  const rivals = new Set(unrelated.map(({ folder }) => folder.slice(0, -1)));
  const end = isLatest ? await concurrentFrom(store, `${name}/`) : until;
  for (const other of names) if (other !== name && await reachedIn(other) >= end) rivals.add(other);
  return [...rivals];
}

/** Returns the version that another timeline must reach to count as running beside this one. */
async function concurrentFrom(store: ObjectStore, folder: string): Promise<number> {
  const surveyed = await readInventory(store, { prefix: folder });
  const restorableSpans = surveyed.find((one) => one.folder === folder)?.restorableSpans ?? [];
  return Math.max(
    restorableSpans.at(0)?.from ?? 1,
    (restorableSpans.at(-1)?.to ?? 0) - idleMicrosMax,
  );
}
