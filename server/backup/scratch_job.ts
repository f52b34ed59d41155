/**
 * Fault isolation for jobs that work only on an archive and on scratch files.
 *
 * A broken invariant normally stops the node, because its state can no longer be trusted. These jobs share no mutable
 * state with the node. Stopping would repair nothing, and the next node would take over the job and stop as well.
 *
 * @module
 */
import { ConsensusError } from "../../consensus/mod.ts";
import { DiskError, isolateInvariants } from "../../storage/env/mod.ts";
import { ArchiveError, StorageError } from "../../storage/mod.ts";
import { ShardError } from "../../sharding/backup/mod.ts";

/** Runs a job that never calls into the node. A bug fails only the job. @throws {ArchiveError} `invalid_archive` */
export function runScratchJob<Result>(
  job: () => Promise<Result>,
  signal?: AbortSignal,
): Promise<Result> {
  return withArchiveErrors(() => isolateInvariants(job), signal);
}

/** Runs a job, and turns an internal error into an ordinary failure. @throws {ArchiveError} `invalid_archive` */
export async function withArchiveErrors<Result>(
  job: () => Promise<Result>,
  signal?: AbortSignal,
): Promise<Result> {
  try {
    return await job();
  } catch (error) {
    if (isOperationalError(error, signal)) throw error;
    const message = `Cannot process the archive because of an internal error: ${error}`;
    throw new ArchiveError("invalid_archive", message, { cause: error });
  }
}

/** Tells whether an error comes from the environment or from cancellation, as opposed to a bug. */
export function isOperationalError(error: unknown, signal?: AbortSignal): boolean {
  return error instanceof ShardError || error instanceof ArchiveError ||
    error instanceof StorageError || error instanceof ConsensusError ||
    error instanceof DiskError || (signal?.aborted === true && error === signal.reason);
}
