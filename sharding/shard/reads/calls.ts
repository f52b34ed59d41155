/**
 * The check that the peer calls of reads share.
 *
 * @module
 */
import { resharding } from "../model/failures.ts";
import type { ServingShard } from "./dispatcher.ts";

/** Resolves once a version can be read in a shard of this node. @throws {ShardError} @throws {ConsensusError} */
export async function reachHere(
  { gate, replica }: ServingShard,
  version: number,
  options: { readonly deadlineMs: number },
): Promise<void> {
  await gate.reach(version, options);
  if (!replica.isServing) throw resharding();
}
