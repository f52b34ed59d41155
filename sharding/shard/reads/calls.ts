/**
 * Checks that the peer calls of reads share.
 *
 * @module
 */
import { PeerCallError } from "../../../consensus/mod.ts";
import { ShardError } from "../model/errors.ts";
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

/** Rethrows an error, as `upgrading` if the replica runs a release that lacks the call. */
export function refuseOlderHolder(error: unknown): never {
  if (!isUnknownCall(error)) throw error;
  throw olderHolderError();
}

/** Returns the error for a read that the release of a replica cannot serve. */
export function olderHolderError(): ShardError {
  const message =
    "Cannot serve the request: a node that holds a shard runs an older version; upgrade it first";
  return new ShardError("upgrading", message);
}

/** Returns true if the peer has no handler for the call. */
export function isUnknownCall(error: unknown): boolean {
  return error instanceof PeerCallError && error.code === "not_implemented";
}
