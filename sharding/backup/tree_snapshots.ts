/**
 * Snapshots of trees for a full backup: their tables, with all that a read at one version needs.
 *
 * @module
 */
import {
  carriedKeys,
  type CatalogChanges,
  changesWithin,
  type Engine,
  type EngineSnapshot,
  horizonOver,
  mergeCatalogChanges,
} from "../../storage/mod.ts";
import { ShardError } from "../shard/model/errors.ts";
import type { SnapshotHold } from "../shard/api/database.ts";
import type { ReplicaView } from "../shard/replica/replica_view.ts";

/**
 * Takes a snapshot of each tree with all that a read at a version needs. Undefined if VACUUM has passed the
 * version, or a tree was replaced.
 */
export async function takeSnapshots(
  { replica, shards }: {
    readonly replica: Pick<ReplicaView, "hold">;
    readonly shards: readonly { readonly engine: Engine }[];
  },
  version: number,
): Promise<readonly EngineSnapshot[] | undefined> {
  const engines = shards.map(({ engine }) => engine);
  const closedIndexes = engines.map(({ applied }) => applied.index);
  const hold = pinForBackup(replica, version);
  if (hold === undefined) return undefined;
  try {
    await Promise.all(engines.map((engine) => engine.flush()));
  } finally {
    hold.release();
  }
  const snapshots = engines.map((engine) => engine.snapshot());
  const { start, end } = carriedKeys;
  const isWhole = snapshots.every(({ index, applied }, tree) =>
    index >= closedIndexes[tree] && horizonOver(applied.horizons, start, end) <= version
  );
  if (isWhole) return snapshots;
  for (const snapshot of snapshots) snapshot.release();
  return undefined;
}

/** Returns the changes that a full backup of snapshots needs. Each tree knows the drops of what its tables still have. */
export function changesOfTrees(
  snapshots: readonly EngineSnapshot[],
  to: number,
): CatalogChanges | undefined {
  const all = mergeCatalogChanges(snapshots.map(({ applied }) => applied.horizons.catalog));
  return changesWithin(all, { after: 0, to });
}

/** Holds the version of a full backup. Undefined if VACUUM has passed it. */
export function pinForBackup(
  replica: Pick<ReplicaView, "hold">,
  version: number,
): SnapshotHold | undefined {
  try {
    return replica.hold({ kind: "backup", owner: "full backup" }, { version });
  } catch (error) {
    if (error instanceof ShardError && error.code === "version_vacuumed") return undefined;
    throw error;
  }
}
