/**
 * The bytes that prefixes take in the shards that a node leads, for quotas before protocol 20.
 *
 * Only leaders answer: so one copy of each shard counts, and none that is still being filled.
 *
 * @module
 */
import { type Clock, Slices } from "../../storage/env/mod.ts";
import { readWithoutBlocking, StorageError } from "../../storage/mod.ts";
import { prefixRange, treeRange } from "../../sharding/shard/model/key_codec.ts";
import type { HashRange } from "../../sharding/shard/model/shard_map.ts";
import type { ShardParts } from "./shard.ts";

/** The bytes of some prefixes in the shard with these hashes. Between nodes as JSON. */
export interface ShardBytes extends HashRange {
  /** One for each prefix. */
  readonly sizesBytes: readonly number[];
}

/** Measures prefixes in the shards that are led here. One that cannot be read is left out. */
export async function prefixBytes(
  shards: readonly ShardParts[],
  { prefixes, clock }: { readonly prefixes: readonly string[]; readonly clock: Clock },
): Promise<ShardBytes[]> {
  const ranges = prefixes.map((prefix) => treeRange(prefixRange(prefix)));
  const slices = new Slices(clock);
  const all: ShardBytes[] = [];
  for (const { engine, record: { start, end } } of shards.filter(({ group }) => group.isLeader)) {
    const sizesBytes: number[] = [];
    try {
      for (const range of ranges) {
        sizesBytes.push(await readWithoutBlocking(() => engine.bytesOf(range)));
        await slices.next();
      }
      all.push({ start, end, sizesBytes });
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
    }
  }
  return all;
}
