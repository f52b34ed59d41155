/**
 * The fence with which a switchover makes a shard read-only.
 *
 * ```
 * u64 ID of the switchover | varint length, URL of the successor; empty once the fence is lifted
 * ```
 *
 * @module
 */
import type { ByteReader, ByteWriter } from "../../../storage/env/mod.ts";
import { ShardError } from "./errors.ts";

/** The last switchover that a shard has heard of. */
export interface WriteFence {
  readonly id: number;
  /** ASCII. Empty if the switchover was aborted. */
  readonly successor: string;
}

/** Tells whether a shard refuses writes because of a switchover. */
export function isWriteFenced({ writeFence }: { readonly writeFence?: WriteFence }): boolean {
  return writeFence !== undefined && writeFence.successor !== "";
}

/** Returns the error for a request that a cluster no longer serves because of a switchover. */
export function readOnlyError(
  fence: { readonly successor?: string; readonly role?: string } | undefined,
): ShardError {
  const message = fence?.role === "fenced"
    ? `The cluster is fenced after a failover; its successor is ${fence.successor}. ` +
      "To see the writes that the successor lacks, run: ankylo fencing export"
    : `The cluster is read-only after a switchover; its successor is ${fence?.successor}`;
  return new ShardError("read_only", message);
}

/**
 * Returns the error that ends the watches of a fenced shard. Its versions keep rising, and a watch that reported them
 * as progress could skip the successor's first commits.
 */
export function watchRefusal(
  lifecycle: { readonly writeFence?: WriteFence },
): ShardError | undefined {
  return isWriteFenced(lifecycle) ? readOnlyError(lifecycle.writeFence) : undefined;
}

/** Appends a fence. */
export function encodeWriteFence(out: ByteWriter, { id, successor }: WriteFence): void {
  out.u64(id);
  out.latin1Prefixed(successor);
}

/** Reads a fence. @throws {MalformedBytesError} */
export function decodeWriteFence(reader: ByteReader): WriteFence {
  return { id: reader.u64(), successor: reader.latin1Prefixed() };
}
