/**
 * Log frames: aligned records with checksums, appended to a file. The node log and the manifest of
 * each tree consist of them.
 *
 * @module
 */
export { attempt, isCorruption, StorageError } from "../model/errors.ts";
export {
  frameAlignmentBytes,
  frameHeaderSizeBytes,
  frameSizeBytes,
  type LogMark,
  logMarkNone,
  type LogPlace,
} from "./log_format.ts";
export { checkLogReaches, contentOf, FrameReader, type LogFrame, scanLog } from "./log_reader.ts";
export { FrameWriter, startFrame } from "./log_writer.ts";
