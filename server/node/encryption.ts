/**
 * Reports which keys encrypt a node's data, and rewrites the data after a key rotation.
 *
 * @module
 */
import { type Disk, sumByKeyId } from "../../storage/env/mod.ts";
import { archiveKeyIdOf } from "../../storage/mod.ts";
import type { NodeParts } from "./node_parts.ts";
import type { VacuumRequest } from "./vacuum.ts";

/** The encryption of a node's data. */
export interface EncryptionView {
  /** The key for new data; null without keys. */
  readonly keyId: string | null;
  /** The 8 hex digits that identify it in archives. They distinguish two keys with one ID. */
  readonly fingerprint?: string;
  /** Bytes that are not encrypted are listed under `none`. */
  readonly bytesByKeyId: Readonly<Record<string, number>>;
}

/** Returns the current key, and the size of the log and the tables under each key. */
export function encryptionView({ log, trees }: NodeParts, disk: Disk): EncryptionView {
  const sizes = [log, ...trees].flatMap((part) => Object.entries(part.statistics().bytesByKeyId));
  const first = disk.keys?.list()[0];
  return {
    keyId: first?.id ?? null,
    ...first && { fingerprint: archiveKeyIdOf(first.bytes) },
    bytesByKeyId: sumByKeyId(sizes),
  };
}

/**
 * Rewrites the tables that have an old key. The log drops its old segments by itself, but on a witness only once all
 * data nodes have flushed.
 */
export async function reencryptTables(
  parts: NodeParts,
  disk: Disk,
  request: Pick<VacuumRequest, "ioBytesPerSecond">,
): Promise<void> {
  const firstId = disk.keys?.firstId;
  if (firstId === undefined) return;
  for (const tree of parts.trees) {
    await tree.flush();
    const ids = Object.keys(tree.statistics().bytesByKeyId);
    if (ids.some((id) => id !== firstId)) await tree.vacuum(request);
  }
  // A witness learns of the flushes only while its group is awake.
  for (const { group } of parts.shards) if (group.isLeader) group.wake();
  // The statistics do not count these files, which may have an old key.
  await parts.trash.empty();
}
