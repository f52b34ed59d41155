/**
 * Options of the node log.
 *
 * @module
 */
import { invariant, within } from "../../storage/env/mod.ts";
import { frameAlignmentBytes } from "../../storage/definitions.ts";

const kibibyte = 1_024;
const mebibyte = 1_048_576;

/** Options of the node log. */
export interface NodeLogOptions {
  /**
   * Size of a new segment. A multiple of 16, and more than the largest entry; older segments keep their size.
   * Default: 64 MiB, which is written in a tenth of a second, ahead of time.
   */
  readonly segmentSizeBytes: number;
  /**
   * Size of all segments above which the groups that pin the oldest one are asked to flush. A larger log
   * means fewer flushes and a longer replay. At least four segments are recommended. Default: 256 MiB, a
   * second of replay.
   */
  readonly logSizeBytesMax: number;
  /**
   * Size at which a frame takes no more records; a larger append has a frame of its own. A larger frame
   * shares one sync between more appends, and each of them waits longer. Default: 8 MiB.
   */
  readonly frameSizeBytesMax: number;
  /**
   * Largest frame that is written on the calling thread, which blocks it. Default: 256 KiB, some 0.1 ms
   * into the page cache, no more than the way to another thread and back.
   */
  readonly directWriteSizeBytesMax: number;
  /**
   * Milliseconds without an append after which a mark states the last sync. Until then, rot in the last frame
   * looks like a torn write. Must be less than the pauses between appends to have an effect. Default: 50.
   */
  readonly markDelayMs: number;
}

/** Upper bound of `segmentSizeBytes`. `NodeLog.end` rests on it: never change. */
export const segmentSizeBytesCeiling: number = 1_024 * mebibyte;

export const nodeLogOptionsDefault: NodeLogOptions = {
  segmentSizeBytes: 64 * mebibyte,
  logSizeBytesMax: 256 * mebibyte,
  frameSizeBytesMax: 8 * mebibyte,
  directWriteSizeBytesMax: 256 * kibibyte,
  markDelayMs: 50,
};

/**
 * Returns the given options with defaults for the others.
 *
 * @throws {InvariantError} if a value is out of its bounds: callers check what users typed.
 */
export function nodeLogOptions(given: Partial<NodeLogOptions> = {}): NodeLogOptions {
  const options = { ...nodeLogOptionsDefault, ...given };
  within("segmentSizeBytes", options.segmentSizeBytes, [kibibyte, segmentSizeBytesCeiling]);
  within("logSizeBytesMax", options.logSizeBytesMax, [kibibyte, 2 ** 50]);
  within("frameSizeBytesMax", options.frameSizeBytesMax, [64, 1_024 * mebibyte]);
  within("directWriteSizeBytesMax", options.directWriteSizeBytesMax, [0, 64 * mebibyte]);
  within("markDelayMs", options.markDelayMs, [1, 60_000]);
  invariant(
    options.segmentSizeBytes % frameAlignmentBytes === 0,
    `Cannot use segmentSizeBytes=${options.segmentSizeBytes}: it is a multiple of 16`,
  );
  return options;
}
