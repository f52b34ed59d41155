/**
 * Frees the blocks of a removed file in steps, off the calling thread.
 *
 * The last `close` of a removed file frees all its blocks at once. That blocks the caller, and on a file system
 * mounted with `discard` it also delays every sync: about 40 ms for 64 MiB, against 1 ms for each step.
 *
 * @module
 */
import * as fs from "node:fs";

/** The first step. A file of at most this size is not worth shrinking. */
export const shrinkStepBytes = 1_048_576;

/** The step doubles at this interval, so that removals keep up on a slow disk or a busy thread. */
const doublingMs = 40;

/**
 * Truncates an open file to nothing, unless it still has a name, such as a hard link in a backup.
 * Never rejects: closing the descriptor frees whatever is left.
 *
 * @param namedLinkCount The link count while the file had a name. Some file systems always report 0.
 */
export async function shrinkRemoved(descriptor: number, namedLinkCount: number): Promise<void> {
  if (namedLinkCount === 0) return;
  try {
    const { nlink, size } = fs.fstatSync(descriptor);
    if (nlink !== 0 || size <= shrinkStepBytes) return;
    const startMs = performance.now();
    for (let sizeBytes = size; sizeBytes > 0;) {
      const doublingCount = Math.floor((performance.now() - startMs) / doublingMs);
      sizeBytes = Math.max(0, sizeBytes - shrinkStepBytes * 2 ** doublingCount);
      await new Promise<void>((resolve, reject) => {
        fs.ftruncate(descriptor, sizeBytes, (error) => error ? reject(error) : resolve());
      });
    }
  } catch {
    // Nothing depends on the content of a file without a name.
  }
}
