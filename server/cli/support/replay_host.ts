/**
 * What this machine provides for the replay of a closed data directory's log.
 *
 * @module
 */
import { DiskError } from "../../../storage/env/mod.ts";
import { heapBound } from "./heap_bound.ts";

/** Returns the host's part of a `FolderReplayRequest`. */
export function replayHost(): { makeTemporaryDirectory(): string; onFreed(): void } {
  return { makeTemporaryDirectory, onFreed: heapBound() };
}

function makeTemporaryDirectory(): string {
  try {
    return Deno.makeTempDirSync({ prefix: "ankylo_replay_" });
  } catch (cause) {
    const message = "Cannot replay the log: set TMPDIR to a writable directory with free space";
    throw new DiskError("io", message, { cause });
  }
}
