/**
 * The state of the archives in the meta group: how far each has the log, and which node works for it.
 *
 * No horizon passes the least `position` (`archive_positions.ts`). So whatever an archive still lacks is there
 * until somebody ships it, whoever that is.
 *
 * A change names the state that its author knew, by epoch and past. If another node has changed either, it does
 * nothing. So the word of an archiver ends when the next one claims its place.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import type { TimelineParent } from "../../../storage/mod.ts";

/** An archive of the log. Plain data, stored and sent as JSON. */
export interface ArchiveState {
  /** Its URL without secrets and parameters. */
  readonly target: string;
  /** The folder in the repository, without "/": one past of this cluster. */
  readonly past: string;
  /** The beginning of this past. */
  readonly began: PastBeginning;
  /** The last past that the store was told of. One that does not know it is another store. */
  readonly knownPast?: string;
  /** All up to this version is in the archive, but for gaps. */
  readonly position: number;
  /**
   * The archive was compared with the cluster and has got a piece since, and all nodes have not been down at once
   * since.
   */
  readonly isCompared: boolean;
  /** Set if a shard has lost its majority since this past began. It may have commits that the cluster lacks. */
  readonly isAhead?: boolean;
  /** The archiver: the node that works for it. */
  readonly archiverId: NodeId;
  /** Rises with each claim. */
  readonly epoch: number;
  /** The time of the last change. */
  readonly atMicros: number;
}

/** The reason for a past of its own, and the version at which it begins. */
export interface PastBeginning {
  readonly at: number;
  readonly reason: "new" | "commits_lost" | "cloned";
  /** The past before, if there was one. */
  readonly origin?: string;
  /** Set if it began with a promotion. Known since version 17. */
  readonly parent?: TimelineParent;
}

/** A change of one archive. */
export interface ArchiveChange {
  readonly target: string;
  /** Those that the author knew: 0 and "" if there was no archive. */
  readonly epoch: number;
  readonly past: string;
  /** The fields that change. Without them the archive is forgotten. */
  readonly set?: Partial<Omit<ArchiveState, "target" | "atMicros">>;
}

/** Returns the archives after a change; undefined if it was made for another state. */
export function withArchive(
  archives: readonly ArchiveState[],
  { target, epoch, past, set }: ArchiveChange,
  atMicros: number,
): readonly ArchiveState[] | undefined {
  const known = archiveOf(archives, target);
  if ((known?.epoch ?? 0) !== epoch || (known?.past ?? "") !== past) return undefined;
  const others = archives.filter((archive) => archive !== known);
  if (set === undefined) return others;
  // The first change sets every field.
  const changed = { ...known, ...set, target, atMicros } as ArchiveState;
  // Only another past begins anew.
  const isOlder = known !== undefined && known.past === changed.past &&
    known.position > changed.position;
  return [...others, isOlder ? { ...changed, position: known.position } : changed];
}

export function archiveOf(
  archives: readonly ArchiveState[],
  target: string,
): ArchiveState | undefined {
  return archives.find((archive) => archive.target === target);
}
