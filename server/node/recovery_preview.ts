/**
 * Tells from a closed data folder how new its shards are, and what its first start after `recover-quorum` repairs.
 *
 * @module
 */
import type { StaleShard } from "../../sharding/cluster/state/reconciliation_state.ts";
import { type FolderReplayRequest, openFolderShards } from "./index_check.ts";
import { planReconciliation, referenceOf } from "./reconciliation_plan.ts";

/** The expected outcome of a recovery. A declaration that was in progress at the loss may still change it. */
export interface RecoveryPreview {
  readonly shards: readonly StaleShard[];
  readonly repairs: readonly string[];
}

/** Replays the logs of a folder, and changes nothing in it. @throws As `checkFolderIndexes`. */
export async function previewRecovery(
  request: Omit<FolderReplayRequest, "onProgress">,
): Promise<RecoveryPreview> {
  await using opened = new AsyncDisposableStack();
  const copies = (await openFolderShards(request, opened))
    .sort((left, right) => left.replica.lastVersion - right.replica.lastVersion);
  // Just after a move two threads have a copy. The newer one counts.
  const replicas = [...new Map(copies.map(({ groupId, replica }) => [groupId, replica]))];
  const stale = replicas.map(([groupId, { lastVersion }]) => ({ groupId, lastVersion }));
  if (replicas.length < 2 || replicas.some(([, { isFollowing }]) => isFollowing)) {
    return { shards: stale, repairs: [] };
  }
  const shards = replicas.map(([groupId, { catalog, horizons }]) => ({
    ...horizons,
    groupId,
    catalog,
  }));
  const referenceId = referenceOf(shards, stale);
  const steps = planReconciliation(shards, { referenceId, version: Infinity, stale });
  return { shards: stale, repairs: steps.map(({ description }) => description) };
}
