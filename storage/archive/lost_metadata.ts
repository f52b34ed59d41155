/**
 * Compares the copies of `metadata_copies.ts` with a listing.
 *
 * A copy may outlive its original without a loss, because releases before 0.7.0 delete only the original. So an object
 * counts as lost only while something may still depend on it.
 *
 * @module
 */
import { configurationsIn, supersededConfigurations } from "./configuration_objects.ts";
import { timelineOfObject } from "./damage_notices.ts";
import { segmentsOfHistory } from "./history.ts";
import type { ArchiveListing } from "./inventory.ts";
import { listCopied } from "./metadata_copies.ts";
import { isCopied } from "./metadata_object.ts";
import type { ObjectStore } from "./object_store.ts";
import { restorableSpansOf } from "./restorable_spans.ts";
import { longTermNameOf } from "./timeline.ts";

/** The names of originals. A stale listing may put one into the wrong group. */
export interface CopyComparison {
  /** Those that exist. */
  readonly present: readonly string[];
  /** Those of them that have no copy. */
  readonly uncopied: readonly string[];
  /** Those that have only a copy, and are still needed. */
  readonly lost: readonly string[];
  /** Those that have only a copy, which can be deleted. */
  readonly obsolete: readonly string[];
}

/** What is compared. */
export interface CopyScope {
  readonly listing: ArchiveListing;
  /** Tells whether the listing includes a timeline's folder. */
  isListed(timeline: string): boolean;
}

/** The objects that belong to no timeline's folder, and outlive it. */
const sharedPattern = /^(?:promoted|revoked)\/|\.restored$/;

/** Compares the objects of the listed timelines, and the shared ones. @throws {ArchiveError} */
export async function compareCopies(store: ObjectStore, scope: CopyScope): Promise<CopyComparison> {
  const isInScope = (name: string): boolean =>
    isCopied(name) && (sharedPattern.test(name) || scope.isListed(timelineOfObject(name)));
  const names = new Set(scope.listing.names);
  for (const folder of ["past/", "promoted/", "revoked/"]) {
    for (const { name } of await store.list(folder)) names.add(name);
  }
  const present = new Set(names.values().filter(isInScope));
  const copied = new Set((await listCopied(store)).values().filter(isInScope));
  const { lost = [], obsolete = [] } = Object.groupBy(
    copied.difference(present),
    (name) => isNeeded(name, scope.listing) ? "lost" : "obsolete",
  );
  return { present: [...present], uncopied: [...present.difference(copied)], lost, obsolete };
}

/** Tells whether a restore or a takeover may depend on an object that has a copy. */
export function isNeeded(
  name: string,
  { names, histories, segments }: ArchiveListing,
): boolean {
  if (sharedPattern.test(name) || longTermNameOf(name) !== undefined) return true;
  const pending = /^[^/]+\/pending\/[^/]+\//.exec(name)?.[0];
  if (pending !== undefined) return names.values().some((other) => other.startsWith(pending));
  const folder = `${timelineOfObject(name)}/`;
  const history = histories.get(folder) ??
    (segments.some((one) => one.folder === folder) ? [{ folder, through: Infinity }] : undefined);
  if (history === undefined) return false;
  const [snapshot] = configurationsIn([{ name, sizeBytes: 0 }]);
  if (snapshot === undefined) return true;
  const start = restorableSpansOf(segmentsOfHistory(history, segments)).at(0)?.from ?? 0;
  const others = [...names].filter((other) => other.startsWith(`${folder}config/`));
  const snapshots = configurationsIn([name, ...others].map((name) => ({ name, sizeBytes: 0 })));
  return !supersededConfigurations(snapshots, start).some((one) => one.name === name);
}
