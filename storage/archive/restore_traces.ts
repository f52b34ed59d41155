/**
 * The empty objects with which a restore makes its new cluster known, so that a takeover can name a cluster that never
 * writes to this archive, and those which show that an operator has been told of a cluster.
 *
 * ```
 * past/<source timeline>-<time>-<cluster id>.restored
 * promoted/<key>.named
 * ```
 *
 * The traces are in a directory that already exists, because a restore may run as another user than the cluster.
 * Releases before 0.7.0 ignore both kinds. All functions throw `ArchiveError`.
 *
 * @module
 */
import { deleteWithCopy } from "./metadata_object.ts";
import { ignoreArchiveError, type ObjectStore } from "./object_store.ts";
import { parseVersionName, versionName } from "./segment.ts";

/** A cluster that was made from a timeline. */
export interface ClusterTrace {
  readonly timeline: string;
  readonly clusterId: string;
  /** The time at which it was made, as one of its versions. */
  readonly at: number;
}

/** What a restore says if it cannot leave a trace. */
export const untracedRestoreWarning: string =
  "the restore is not recorded in the archive, so a takeover does not know of this cluster " +
  "until it archives there. Recording it needs write access to past/*.restored, and is not " +
  "possible with --archive-as-of";

const namePattern = /^past\/(.+)-([\dT.]+)-([0-9a-z]+)\.restored$/;

/** Adds a trace. */
export function putRestoreTrace(store: ObjectStore, trace: ClusterTrace): Promise<void> {
  return store.put(nameOf(trace), new Uint8Array());
}

/** Lists the traces. */
export async function restoreTraces(store: ObjectStore): Promise<ClusterTrace[]> {
  return (await store.list("past/")).flatMap(({ name }) => {
    const match = namePattern.exec(name);
    if (match === null) return [];
    return { timeline: match[1], at: parseVersionName(match[2]), clusterId: match[3] };
  });
}

/** Deletes some traces, and their markers. */
export async function deleteRestoreTraces(
  store: ObjectStore,
  isObsolete: (trace: ClusterTrace) => boolean,
): Promise<void> {
  const obsolete = (await restoreTraces(store)).filter(isObsolete);
  if (obsolete.length === 0) return;
  const named = await namedKeys(store);
  for (const trace of obsolete) {
    await deleteWithCopy(store, nameOf(trace));
    if (!named.has(trace.clusterId)) continue;
    // A standby may not delete under `promoted/`, and a marker without its trace has no effect.
    await deleteWithCopy(store, markerOf(trace.clusterId)).catch(ignoreArchiveError);
  }
}

/** Records that no takeover needs to name a cluster again. @param key For a restored cluster, its ID. */
export function putNamedMarker(store: ObjectStore, key: string): Promise<void> {
  return store.put(markerOf(key), new Uint8Array());
}

/** Lists the keys of all markers. */
export async function namedKeys(store: ObjectStore): Promise<ReadonlySet<string>> {
  const objects = await store.list("promoted/");
  return new Set(objects.flatMap(({ name }) => /^promoted\/(.+)\.named$/.exec(name)?.[1] ?? []));
}

function nameOf({ timeline, at, clusterId }: ClusterTrace): string {
  return `past/${timeline}-${versionName(at)}-${clusterId}.restored`;
}

function markerOf(key: string): string {
  return `promoted/${key}.named`;
}
