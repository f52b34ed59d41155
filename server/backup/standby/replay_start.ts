/**
 * Starts a replay in an empty cluster: validates the request, resolves its timeline and recovery target, and stores
 * them in the meta group. The worker then loads the data.
 *
 * @module
 */
import type { Deadline } from "../../../storage/env/mod.ts";
import { ArchiveError } from "../../../storage/mod.ts";
import {
  type AdminOutcome,
  clusterVersion,
  type FollowRequest,
  refused,
} from "../../../sharding/backup/mod.ts";
import { firstVersionAfter, newestVersion } from "../restore/restored_folder.ts";
import { readRetirements } from "../restore/archived_retirements.ts";
import { noRootToken, retirementImport } from "./configuration_import.ts";
import { catchUp } from "./shard_imports.ts";
import type { StandbyNode } from "./standby_node.ts";
import { findSource, type ReplayRequest } from "./standby_source.ts";

/** Stores the request, or refuses it. @throws {ShardError} */
export async function startReplay(
  node: StandbyNode,
  request: ReplayRequest,
  options: Deadline,
): Promise<AdminOutcome> {
  const { open, disk, directory, shards } = node.config;
  const { from, delayMs = 0, renewsTtl, withTokens, archiveAsOf } = request;
  if (open === undefined) return refused("unsupported", "This node cannot open archives");
  if (archiveAsOf !== undefined && clusterVersion(node.config) < 20) {
    const reason = "An earlier state of an archive can be read only after the upgrade is finalized";
    return refused("upgrading", reason);
  }
  const refusal = await requireEmpty(node, options);
  if (refusal !== undefined) return refusal;
  if (withTokens && node.config.hasRootToken !== true) {
    return refused("no_root_token", `API tokens cannot be restored: ${noRootToken}`);
  }
  try {
    const archive = await open(from, archiveAsOf);
    const freeBytes = disk.freeSpaceBytes(directory) ?? Infinity;
    const found = await findSource(archive, { ...request, freeBytes });
    if ("reason" in found) return refused(found.code, found.reason);
    const { notRestored, ...source } = found;
    let stored: FollowRequest = { from, delayMs, ...source, ...withTokens && { withTokens } };
    if (archiveAsOf !== undefined) stored = { ...stored, archiveAsOf };
    if (renewsTtl && source.until !== undefined) {
      // The cluster will start above the archive's versions, which may be ahead of the clock.
      const newest = await newestVersion(archive.store);
      const renewedAt = firstVersionAfter(newest, shards[0].replica.versionNow);
      stored = { ...stored, renewMicros: renewedAt - source.until };
    }
    // A retired root token must be invalid here before the first key arrives.
    if (node.config.hasRootToken === true) {
      const retired = await readRetirements(archive.withLaterMetadata ?? archive.store);
      const command = retirementImport(node, retired);
      if (command !== undefined) await node.propose(command, options);
    }
    const change = { step: "follow", request: stored } as const;
    const outcome = await node.propose({ kind: "standby", change }, options);
    if (!outcome.isDone || notRestored === undefined) return outcome;
    node.config.logger.log("warn", "restore_incomplete", { notRestored: notRestored.join("; ") });
    return { ...outcome, notRestored };
  } catch (error) {
    if (error instanceof ArchiveError) return refused(error.code, error.message);
    throw error;
  }
}

/** Returns a refusal if the cluster has ever had keys or changed its shards. */
async function requireEmpty(
  { config }: StandbyNode,
  options: Deadline,
): Promise<AdminOutcome | undefined> {
  const { machine, shards } = config;
  if (machine.state.shards !== undefined) {
    return refused(
      "not_empty",
      "Shards were split, merged or moved: only a new cluster can follow",
    );
  }
  if (shards.length === 0) {
    return refused("unsupported", "An additional data thread has no shard yet");
  }
  await catchUp(config, options);
  // A shard loses its replay position with the first write of a client.
  if (shards.every(({ replica }) => replica.following !== undefined)) return undefined;
  const reason =
    "The cluster has or had keys: only a new cluster can load its data from an archive";
  return refused("not_empty", reason);
}
