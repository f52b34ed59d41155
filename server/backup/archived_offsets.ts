/**
 * Archives the offset between cluster time and the wall clocks, and translates recovery targets by it.
 *
 * ```
 * <timeline>/clock/<version>.json   {"samples":[…]}, named after the last one
 * ```
 *
 * A timeline has these notes only if its clocks have stepped. Older releases do not list them. A pending log has its
 * own, since its writer may be a clone with other clocks.
 *
 * @module
 */
import {
  distinctVersions,
  likelyVersions,
  meaningsOf,
  type OffsetSample,
  readOffsetSamples,
} from "../../consensus/mod.ts";
import {
  ArchiveError,
  getMetadata,
  listTimelineRecords,
  type ObjectStore,
  putMetadata,
  readInventory,
  type TimelineInventory,
  versionName,
} from "../../storage/mod.ts";

/** A wall time in one timeline. */
export interface TranslatedTime {
  /** The restorable versions that it may mean, oldest first. */
  readonly versions: readonly number[];
  /** Its version by the latest clocks, restorable or not. */
  readonly corrected: number;
  /** Set if the timeline has an offset history. */
  readonly hasSteps: boolean;
}

/** Writes the samples of one archiver. */
export class OffsetLog {
  #writtenVersion = 0;

  /** Tells whether a sample is not written yet. */
  isDue(samples: readonly OffsetSample[]): boolean {
    return (samples.at(-1)?.version ?? 0) > this.#writtenVersion;
  }

  /** @throws {ArchiveError} */
  async write(
    store: ObjectStore,
    { folder, samples: all }: {
      readonly folder: string;
      readonly samples: readonly OffsetSample[];
    },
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
  const samples = await readOffsets(store, folder.replace(/kept\/[^/]+\/$/, ""));
  const meanings = meaningsOf(samples, wallMicros);
  const isAvailable = (version: number) =>
    restorableSpans.some(({ from, to }) => from <= version && version <= to);
  const versions = distinctVersions(likelyVersions(meanings, { wallMicros, isAvailable }));
  return { versions, corrected: meanings.corrected, hasSteps: samples.length > 0 };
}

/**
 * Returns the version of a wall time, for callers that cannot show a warning.
 *
 * @param options.mayBeCommitTime The untranslated time is another meaning, if it is restorable.
 * @param options.timeline The only timeline to look at.
 * @throws {ArchiveError} `invalid_archive` if the time has several meanings; as the store.
 */
export async function versionOfWallTime(
  store: ObjectStore,
  { wallMicros, mayBeCommitTime = false, timeline }: {
    readonly wallMicros: number;
    readonly mayBeCommitTime?: boolean;
    readonly timeline?: string;
  },
): Promise<number> {
  const names = timeline === undefined
    ? (await listTimelineRecords(store)).map(({ name }) => name)
    : [timeline];
  const histories = await Promise.all(names.map((name) => readOffsets(store, `${name}/`)));
  const history = histories.find((samples) => samples.length > 0);
  if (history === undefined) return wallMicros;
  const found: number[] = [];
  for (
    const one of await readInventory(store, {
      prefix: timeline === undefined ? "" : `${timeline}/`,
    })
  ) {
    const isRestorable = one.restorableSpans.some(({ from, to }) =>
      from <= wallMicros && wallMicros <= to
    );
    if (mayBeCommitTime && isRestorable) found.unshift(wallMicros);
    found.push(...(await translateTime(store, one, wallMicros)).versions);
  }
  const versions = distinctVersions(found);
  if (versions.length < 2) return versions.at(0) ?? meaningsOf(history, wallMicros).corrected;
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
    const metadata = await getMetadata<{ readonly samples?: unknown }>(store, name).catch(
      (error) => {
        if (!(error instanceof ArchiveError) || error.code !== "object_damaged") throw error;
        const message =
          `${error.message}; use a versionstamp or a restore point in place of a time`;
        throw new ArchiveError("object_damaged", message);
      },
    );
    for (const one of readOffsetSamples(metadata?.samples) ?? []) byVersion.set(one.version, one);
  }
  return [...byVersion.values()].sort((left, right) => left.version - right.version);
}
