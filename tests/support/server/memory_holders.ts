/**
 * Holders of versions in the database in memory, as operators see them.
 *
 * @module
 */
import type { Holder, KeyRange, SnapshotHold } from "../../../server/node/mod.ts";
import type { SnapshotHolder } from "../../../sharding/shard/api/database.ts";
import type { MemoryVersions } from "./memory_versions.ts";
import type { MemoryWatch } from "./memory_watch.ts";

/** A snapshot with the facts that operators see. */
export interface MemoryHold extends SnapshotHold {
  isEnded: boolean;
  readonly holder: SnapshotHolder;
  readonly range: KeyRange;
  readonly heldAtMs: number;
  readonly onEnded: ((isByOperator: boolean) => void) | undefined;
}

/** Sources of the list. */
export interface HolderSources {
  readonly versions: MemoryVersions;
  readonly holds: Iterable<MemoryHold>;
  readonly watches: Iterable<MemoryWatch>;
  /** Version that the retention keeps. */
  readonly retainedVersion: number;
  readonly nowMs: number;
}

/** Returns all holders, the oldest version first: that one holds the watermark back. */
export function listHolders(sources: HolderSources): Holder[] {
  const { versions, holds, watches, retainedVersion: version, nowMs } = sources;
  const all: Omit<Holder, "isHoldingBack">[] = [
    { id: "retention", kind: "retention", owner: "", version, ageMs: undefined },
  ];
  for (const { prefix, oldestVersion } of versions.rules()) {
    all.push({
      id: `rule-${prefix}`,
      kind: "rule",
      owner: prefix,
      version: oldestVersion,
      ageMs: undefined,
    });
  }
  for (const { id, holder, version, heldAtMs } of holds) {
    all.push({ id, ...holder, version, ageMs: nowMs - heldAtMs });
  }
  for (const { id, owner, version } of watches) {
    all.push({ id, kind: "watch", owner, version, ageMs: 0 });
  }
  all.sort((left, right) => left.version - right.version);
  return all.map((holder, index) => ({ ...holder, isHoldingBack: index === 0 }));
}
