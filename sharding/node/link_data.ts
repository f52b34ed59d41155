/**
 * Joins the reads and the holds of links to the parts of a node.
 *
 * @module
 */
import { olderMember } from "../backup/archiver.ts";
import { LinkHolds } from "../links/holds.ts";
import { LinkReads } from "../links/reads.ts";
import type { LocalDatabase } from "../shard/database_local.ts";
import type { NodeConfig, NodeParts } from "./opening.ts";

/** The data as links read and hold it. */
export interface LinkData {
  readonly reads: LinkReads;
  readonly holds: LinkHolds;
}

/** From now on the node answers the reads of others too. */
export function openLinkData(
  { parts, database, clock, disk, dataDirectory }: NodeConfig & {
    readonly parts: NodeParts;
    readonly database: LocalDatabase;
  },
  opened: AsyncDisposableStack,
): LinkData {
  const { router, calls, machine, control, log } = parts;
  const others = router.placed.neighbours;
  const closing = new AbortController();
  opened.defer(() => closing.abort());
  const newestVersion = () =>
    Math.max(others.newestVersion, ...parts.shards.map(({ replica }) => replica.lastVersion));
  return {
    reads: new LinkReads({ router, database, calls, clock, newestVersion, signal: closing.signal }),
    holds: new LinkHolds({
      ...{ machine, control, clock, newestVersion, replica: router.replica },
      totalBytes: () => Math.max(log.statistics().writtenBytes, others.writtenBytes),
      roomBytes: () => disk.freeSpaceBytes(dataDirectory) ?? Infinity,
      isFull: () =>
        others.isFull || parts.shards.some(({ engine }) => engine.failure?.code === "disk_full"),
      olderMember: (version) => olderMember(parts, version)?.name,
    }),
  };
}
