/**
 * Takes the snapshots of the trees for a base backup, such that their table files alone can serve a read at one version.
 *
 * @module
 */
import { ignoring } from "../../storage/env/mod.ts";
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
 * Flushes each tree and takes a snapshot of it. Returns undefined if VACUUM has passed the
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
  const isComplete = snapshots.every(({ index, applied }, tree) =>
    index >= closedIndexes[tree] && horizonOver(applied.horizons, start, end) <= version
  );
  if (isComplete) return snapshots;
  for (const snapshot of snapshots) snapshot.release();
  return undefined;
}

/** Returns the catalog up to a version. It includes the prefix drops whose keys are still in the tables. */
export function changesOfTrees(
  snapshots: readonly EngineSnapshot[],
  to: number,
): CatalogChanges | undefined {
  const all = mergeCatalogChanges(snapshots.map(({ applied }) => applied.horizons.catalog));
  return changesWithin(all, { after: 0, to });
}

/** Pins a version, by default for a base backup. Returns undefined if VACUUM has passed it. */
export function pinForBackup(
  replica: Pick<ReplicaView, "hold">,
  version: number,
  { owner = "full backup", readsChanges = false } = {},
): SnapshotHold | undefined {
  const hold = () => replica.hold({ kind: "backup", owner }, { version, readsChanges });
  return ignoring(ShardError, hold, "version_vacuumed");
}
