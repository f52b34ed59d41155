/**
 * Translates a time of day into a version, for a cluster whose clocks have been changed.
 *
 * A version is normally the time of its commit. Versions never decrease, though, so after a step of the wall clocks
 * the two differ by an offset. The archiver records each change of that offset as a _sample_:
 *
 * ```
 * <timeline>/clock/<version>.json   {"samples":[…]}, named after the last one
 * ```
 *
 * After a step backwards, one time of day has several meanings. A pending log has its own samples, since its writer may
 * be a clone with other clocks.
 *
 * @module
 */
import {
  distinctVersions,
  likelyVersions,
  meaningsOf,
  type OffsetSample,
  readOffsetSamples,
} from "../../../consensus/mod.ts";
import {
  ArchiveError,
  asCorruption,
  covers,
  getMetadata,
  type ObjectStore,
  putMetadata,
  readHistory,
  type TimelineInventory,
  timelineNames,
  timelineOf,
  versionName,
} from "../../../storage/mod.ts";
import { RecoveryTargets } from "./recovery_target.ts";

/** A wall time in one timeline. */
export interface TranslatedTime {
  /** The restorable versions that the time may mean, oldest first. */
  readonly versions: readonly number[];
  /** The version of the time according to the latest clock offset, even if it is not restorable. */
  readonly corrected: number;
  /** Set if the timeline has an offset history. */
  readonly hasSteps: boolean;
}

/** Writes the samples of one archiver. */
export class OffsetLog {
  #writtenVersion = 0;

  /** @throws {ArchiveError} */
  async write(
    store: ObjectStore,
    folder: string,
    all: readonly OffsetSample[] = [],
  ): Promise<void> {
    const samples = all.filter(({ version }) => version > this.#writtenVersion);
    const last = samples.at(-1);
    if (last === undefined) return;
    await putMetadata(store, `${folder}clock/${versionName(last.version)}.json`, { samples });
    this.#writtenVersion = last.version;
  }
}

/** Translates a wall time for a timeline or a kept backup. @throws {ArchiveError} */
export async function translateTime(
  store: ObjectStore,
  { folder, restorableSpans }: Pick<TimelineInventory, "folder" | "restorableSpans">,
  wallMicros: number,
): Promise<TranslatedTime> {
  const samples = await readOffsets(store, `${timelineOf(folder)}/`);
  const meanings = meaningsOf(samples, wallMicros);
  const isAvailable = (version: number): boolean => covers(restorableSpans, version);
  const versions = distinctVersions(likelyVersions(meanings, { wallMicros, isAvailable }));
  return { versions, corrected: meanings.corrected, hasSteps: samples.length > 0 };
}

/**
 * Returns the version of a wall time, for callers that cannot show a warning.
 *
 * @param options.mayBeCommitTime Also considers the time itself as a version, if that version is restorable.
 * @param options.timeline Limits the search to the history of this timeline.
 * @throws {ArchiveError} `invalid_archive` if the time has several meanings, and the store's errors.
 */
export async function versionOfWallTime(
  store: ObjectStore,
  { wallMicros, mayBeCommitTime = false, timeline }: {
    readonly wallMicros: number;
    readonly mayBeCommitTime?: boolean;
    readonly timeline?: string;
  },
): Promise<number> {
  const folders = timeline === undefined
    ? (await timelineNames(store)).map((name) => `${name}/`)
    : (await readHistory(store, timeline)).map(({ folder }) => folder);
  const offsets = await Promise.all(folders.map((folder) => readOffsets(store, folder)));
  const newest = offsets.findLast((samples) => samples.length > 0);
  if (newest === undefined) return wallMicros;
  const found: number[] = [];
  // Each primary had its own clocks.
  for (const period of (await RecoveryTargets.read({ store, past: timeline })).periods) {
    if (mayBeCommitTime && covers(period.restorableSpans, wallMicros)) found.unshift(wallMicros);
    found.push(...(await translateTime(store, period, wallMicros)).versions);
  }
  const versions = distinctVersions(found);
  if (versions.length < 2) {
    return versions.at(0) ??
      meaningsOf(timeline === undefined ? newest : offsets[offsets.length - 1], wallMicros)
        .corrected;
  }
  const stamps = versions.map((version) => `${version.toString(16).padStart(16, "0")}0000`);
  throw new ArchiveError(
    "invalid_archive",
    `Ambiguous time: the cluster's clock was changed; use the versionstamp ${stamps.join(" or ")}`,
  );
}

/** Returns the samples of all archivers of a timeline, oldest first. */
async function readOffsets(store: ObjectStore, folder: string): Promise<OffsetSample[]> {
  const byVersion = new Map<number, OffsetSample>();
  const folders = [folder, ...store.pendingFolders?.filter((one) => one.startsWith(folder)) ?? []];
  const lists = await Promise.all(folders.map((one) => store.list(`${one}clock/`)));
  for (const { name } of lists.flat()) {
    const metadata = await getMetadata<{ samples?: unknown }>(store, name).catch(asCorruption);
    if (metadata instanceof ArchiveError) {
      const advice = "use a versionstamp or a restore point in place of a time";
      throw new ArchiveError("object_damaged", `${metadata.message}; ${advice}`);
    }
    for (const one of readOffsetSamples(metadata?.samples) ?? []) byVersion.set(one.version, one);
  }
  return [...byVersion.values()].sort((left, right) => left.version - right.version);
}
