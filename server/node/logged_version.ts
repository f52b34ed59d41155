/**
 * Tells how new a replica is for a forced recovery. After a restart without a leader, a replica may have applied
 * little of its log, but the recovery keeps all of it.
 *
 * @module
 */
import { ConsensusError, type NodeLog } from "../../consensus/mod.ts";
import { DiskError } from "../../storage/env/mod.ts";
import { readEntryHeader } from "../../sharding/shard/commands/entry_header.ts";
import type { ShardTree } from "./shard.ts";

/** Returns the version of the last entry with commands, whether it is applied or not. */
export function lastLoggedVersion(log: NodeLog, { groupId, replica }: ShardTree): number {
  const { lastIndex, base } = log.storedLog(groupId);
  try {
    for (let index = lastIndex; index > Math.max(base.index, replica.appliedIndex); index--) {
      const [entry] = log.entriesOf(groupId, index);
      if (entry.kind !== "command") continue;
      return Math.max(replica.lastVersion, readEntryHeader(entry.payload).base);
    }
  } catch (error) {
    // The group reports an unreadable entry when it needs it.
    if (!(error instanceof ConsensusError) && !(error instanceof DiskError)) throw error;
  }
  return replica.lastVersion;
}
