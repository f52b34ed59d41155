/**
 * Detects a full disk, and data files that disappear while the node runs.
 *
 * @module
 */
import { machineIn } from "../../sharding/cluster/directory/identity.ts";
import { machineCount } from "../../sharding/cluster/state/machines.ts";
import type { FileGuard } from "./files/file_guard.ts";
import type { NodeParts } from "./node_parts.ts";

/** Returns the error message of the log or the shard that has found the disk full, if any has. */
export function diskShortage({ log, shards }: NodeParts): string | undefined {
  const full = shards.find(({ engine }) => engine.failure?.code === "disk_full");
  return log.shortage?.message ?? full?.engine.failure?.message;
}

/** Starts the guard's checks, and reports their findings to the cluster. */
export function startFileGuard(guard: FileGuard, parts: NodeParts, dataDirectory: string): void {
  const isThread = machineIn(parts.identity) !== undefined;
  guard.start({
    machineDirectory: isThread ? dataDirectory.replace(/\/threads\/\d+$/, "") : dataDirectory,
    hasPeers: () => machineCount(parts.control.members()) > 1,
    // An empty frame shows whether the log's name still leads to the open file.
    probeLog: () => void parts.log.append([]).catch(() => {}),
    onChange: (report) => parts.control.noteFiles(report, guard.loss !== undefined),
  });
}
