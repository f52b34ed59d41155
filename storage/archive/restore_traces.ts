/**
 * The empty objects with which a restore makes its new cluster known, so that a takeover can name a cluster that never
 * writes to this archive.
 *
 * ```
 * past/<source timeline>-<time>-<cluster id>.restored
 * ```
 *
 * They are in a directory that already exists, because a restore may run as another user than the cluster. Releases
 * before 0.7.0 ignore them. All functions throw `ArchiveError`.
 *
 * @module
 */
import { ignoreArchiveError, type ObjectStore } from "./object_store.ts";
import { parseVersionName, versionName } from "./segment.ts";
import { silenceMicrosMax } from "./standby_positions.ts";

/** A cluster that was made from a timeline. */
export interface ClusterTrace {
  readonly timeline: string;
  readonly clusterId: string;
  /** The time at which it was made, as one of its versions. */
  readonly at: number;
}

/** What a restore says if it cannot leave a trace. */
export const untracedRestoreWarning: string =
  "the restore is not recorded in the archive, so a promotion does not know of this cluster " +
  "until it archives there";

const namePattern = /^past\/(.+)-([\dT.]+)-([0-9a-z]+)\.restored$/;

/** Adds a trace, and deletes those that its timeline has outlived by a week. @param restoredTo The target of the restore. */
export async function putRestoreTrace(
  store: ObjectStore,
  trace: ClusterTrace,
  restoredTo: number,
): Promise<void> {
  await store.put(nameOf(trace), new Uint8Array());
  for (const old of await restoreTraces(store).catch(ignoreArchiveError) ?? []) {
    if (old.timeline !== trace.timeline || old.at + silenceMicrosMax >= restoredTo) continue;
    await store.delete(nameOf(old)).catch(ignoreArchiveError);
  }
}

/** Lists the traces. */
export async function restoreTraces(store: ObjectStore): Promise<ClusterTrace[]> {
  return (await store.list("past/")).flatMap(({ name }) => {
    const match = namePattern.exec(name);
    if (match === null) return [];
    return { timeline: match[1], at: parseVersionName(match[2]), clusterId: match[3] };
  });
}

function nameOf({ timeline, at, clusterId }: ClusterTrace): string {
  return `past/${timeline}-${versionName(at)}-${clusterId}.restored`;
}
