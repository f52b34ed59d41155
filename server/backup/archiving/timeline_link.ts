/**
 * Finds the predecessor of a new timeline among the records of its archive (`storage/archive/lineage.ts`).
 *
 * @module
 */
import { Lineage, type ListedTimeline, startOf } from "../../../storage/mod.ts";
import {
  type ArchiveState,
  clusterIdsOf,
  continuing,
  type MetaState,
  sourceTimeline,
  timelinesOf,
  wasRestored,
} from "../../../sharding/backup/mod.ts";
import { storedHandover } from "../policy/inheritance.ts";

/** The link of a timeline. */
export interface TimelineLink {
  /** Fields of the timeline's record. */
  readonly origin?: string;
  readonly source?: string;
  /** What only the archive could tell, and the cluster must commit before it writes the record. */
  readonly found?: Partial<Pick<ArchiveState, "began" | "otherCluster">>;
}

/** What determines a link. */
export interface LinkFacts {
  readonly state: MetaState;
  /** All records, newest first. */
  readonly records: readonly ListedTimeline[];
  /** The value of `--replace-cluster`. */
  readonly replacedIds?: readonly string[];
}

/** Returns the link for the current timeline of an archive. */
export function findLink(
  archive: ArchiveState,
  { state, records: all, replacedIds = [] }: LinkFacts,
): TimelineLink {
  const { past, knownPast, began } = archive;
  const records = all.filter(({ name }) => name !== past);
  const isRecorded = (name?: string): boolean => records.some((record) => record.name === name);
  // The source has another timeline in each of its archives. A promotion succeeds only those that the source
  // wrote: if that was a restored copy, the others belong to the original.
  const handedOver = (storedHandover(state)?.archives ?? [])
    .filter(({ isWritten }) => isWritten || began.parent === undefined)
    .map(({ timeline }) => timeline);
  const source = [sourceTimeline(state), ...handedOver].find(isRecorded) ?? sourceTimeline(state);
  if (began.reason === "cloned" || knownPast === past) return { origin: began.origin, source };

  // A timeline that ended before it reached the archive would break the chain. A listing may omit a new record.
  const origin = timelinesOf(archive).find((name) => name === knownPast || isRecorded(name));
  if (origin !== undefined) return { origin, source };

  // The cluster may have forgotten the archive. Its timelines from before a promotion already have a successor.
  const ownIds = clusterIdsOf(state);
  const own = records.filter(({ clusterId = "" }) => ownIds.includes(clusterId));
  const promotedAt = state.standby?.parent?.promotedAt ?? 0;
  const previous = own.find((one) => one.reason !== "cloned" && startOf(one) >= promotedAt);
  if (previous !== undefined) {
    const names = new Lineage(records).chain(previous, ["continuation"]).map(({ name }) => name);
    return { origin: previous.name, source, found: { began: { ...began, ...continuing(names) } } };
  }

  const hasInheritedData = state.standby !== undefined || wasRestored(state);
  if (hasInheritedData || own.length > 0 || records.length === 0) return { source };
  const [{ name: timeline, clusterId = timeline }] = records;
  const isReplaced = replacedIds.includes(clusterId) || replacedIds.includes("any");
  return isReplaced ? {} : { found: { otherCluster: { timeline, clusterId } } };
}
