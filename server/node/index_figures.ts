/**
 * Size, progress and last use of indexes: in the shards of one node, and over all nodes.
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import { endOfPrefix, indexPrefix, readWithoutBlocking, StorageError } from "../../storage/mod.ts";
import { sumOf } from "./figures.ts";
import type { ShardParts } from "./shard.ts";

/** Figures of an index. Sizes are estimates, and those of one replica of each shard. */
export interface IndexFigures {
  readonly entryCount: number;
  readonly sizeBytes: number;
  /** The keys that the build has passed, and all under the prefix. */
  readonly doneBytes: number;
  readonly totalBytes: number;
  /** The time of its last use by a query, as a version; 0 if no running node knows of one. */
  readonly usedAt: number;
}

/** Figures of an index in one replica. Between nodes as JSON. */
export interface ReplicaIndexFigures extends IndexFigures {
  readonly groupId: number;
  readonly indexVersion: number;
}

/** Returns the figures of the indexes of some versions. A replica that cannot be read is left out. */
export async function indexFigures(
  shards: readonly Pick<ShardParts, "groupId" | "replica">[],
  { versions, clock }: { readonly versions: readonly number[]; readonly clock: Clock },
): Promise<ReplicaIndexFigures[]> {
  const all: ReplicaIndexFigures[] = [];
  for (const { groupId, replica } of shards) {
    const sizeOf = (start: string, end = endOfPrefix(start)) =>
      readWithoutBlocking(() => replica.store.sizeOf({ start, end }));
    for (const { version, prefix, position, wholeVersion } of replica.catalog.indexes) {
      if (!versions.includes(version)) continue;
      try {
        const { count: entryCount, sizeBytes } = await sizeOf(indexPrefix(version));
        const totalBytes = (await sizeOf(prefix)).sizeBytes;
        const passedBytes = wholeVersion === 0
          ? (await sizeOf(prefix, position)).sizeBytes
          : totalBytes;
        all.push({
          ...{ groupId, indexVersion: version, entryCount, sizeBytes, totalBytes },
          doneBytes: Math.min(passedBytes, totalBytes),
          usedAt: replica.lastIndexUse(version),
        });
      } catch (error) {
        if (!(error instanceof StorageError)) throw error;
      }
      await clock.yield();
    }
  }
  return all;
}

/** Returns the figures of an index from those of all replicas. Of each shard the fullest one counts. */
export function joinedIndexFigures(
  all: readonly ReplicaIndexFigures[],
  version: number,
): IndexFigures {
  const own = all.filter(({ indexVersion }) => indexVersion === version)
    .sort((left, right) => left.entryCount - right.entryCount);
  const fullest = new Map(own.map((figures) => [figures.groupId, figures]));
  const none = { entryCount: 0, sizeBytes: 0, doneBytes: 0, totalBytes: 0 };
  return {
    ...sumOf([none, ...fullest.values()]),
    usedAt: Math.max(0, ...own.map(({ usedAt }) => usedAt)),
  };
}
