/**
 * Opens the node log: reads every segment, tells a torn end from rot, and leaves a log that ends cleanly and
 * is durable to its end.
 *
 * 1. Half-made segments are removed; the rest must be numbered without gaps, from the segment that the last
 *    `beginning` names to the newest one that was made.
 * 2. Every frame is read and checked in order, and its records are added to their groups. An entry that
 *    follows none of those before it needs a base that covers the gap.
 * 3. Each segment must reach to the highest mark for it, in it or after it.
 * 4. Bytes after the last frame are cut off: overwritten with zeros.
 * 5. Frames above the last mark are written anew. They could be read, yet may have come from the page cache
 *    after a sync that failed; only a sync after a new write makes sure.
 * 6. One sync for each segment touched, and one of the folder, whose newest names may not be durable either.
 *    Nothing is answered before.
 *
 * @module
 */
import {
  type Clock,
  type Disk,
  DiskError,
  type DiskFile,
  MalformedBytesError,
} from "../../storage/env/mod.ts";
import {
  checkLogReaches,
  contentOf,
  isCorruption,
  type LogFrame,
  type LogMark,
  scanLog,
} from "../../storage/log/mod.ts";
import { ConsensusError } from "../errors.ts";
import { GroupLogs } from "./group_log.ts";
import { logFormatVersionWithBeginning, readRecords } from "./record.ts";
import {
  createSegment,
  type NewestSegment,
  openSegment,
  type Segment,
  SegmentList,
  segmentName,
  segmentNumberOf,
  segmentTemporarySuffix,
  syncOrFail,
} from "./segment.ts";

const pieceSizeBytes = 1_048_576;

export interface RecoveredLog {
  readonly segments: SegmentList;
  readonly groups: GroupLogs;
  /** End of the last frame: the log is durable up to there. */
  readonly end: LogMark;
  /** Bytes of torn writes that were cut off. */
  readonly tornBytes: number;
  /** Bytes written anew. */
  readonly rewrittenBytes: number;
}

/** Size of the first segment: a new node must not wait until a whole one is written. */
const firstSizeBytesMax = 1_048_576;

/**
 * Recovers the log of a folder; makes its first segment if there is none.
 *
 * @throws {ConsensusError} `corruption`, `unsupported_format`.
 * @throws {DiskError} if the disk fails. @throws {StorageError} `key_missing`, `sync_failed`.
 */
export async function recoverLog(
  config: {
    disk: Disk;
    clock: Clock;
    directory: string;
    segmentSizeBytes: number;
    newest?: NewestSegment;
  },
): Promise<RecoveredLog> {
  const { disk, directory, segmentSizeBytes: sizeBytes, newest } = config;
  const files: Segment[] = [];
  try {
    const numbers = segmentNumbers(disk, directory);
    checkNewest(directory, numbers.at(-1) ?? 0, newest);
    for (const number of numbers) {
      files.push(openSegment(disk, directory, number));
    }
    if (files.length === 0) {
      const firstSizeBytes = Math.min(sizeBytes, firstSizeBytesMax);
      files.push(await createSegment(disk, { directory, number: 1, sizeBytes: firstSizeBytes }));
    }
    // A process killed after a rename leaves a name that only the page cache knows.
    await syncOrFail(directory, () => disk.syncDirectory(directory));
    const recovered = await recoverSegments(files, new SegmentList(config, files), config.clock);
    const last = files[files.length - 1].number;
    if (newest !== undefined && newest.number < last) await newest.keep(last);
    return recovered;
  } catch (error) {
    for (const { file } of files) file.close();
    if (!isCorruption(error)) throw error;
    throw new ConsensusError("corruption", error.message, { cause: error });
  }
}

/**
 * Checks that the disk has the keys of a log that is not open. It writes nothing, and leaves damage to the
 * open.
 *
 * @throws {StorageError} `key_missing`.
 */
export function checkLogKeys({ disk, directory }: { disk: Disk; directory: string }): void {
  for (const number of segmentsIn({ disk, directory })) {
    try {
      openSegment(disk, directory, number).file.close();
    } catch (error) {
      if (!(error instanceof ConsensusError || error instanceof DiskError)) throw error;
    }
  }
}

/**
 * Returns the numbers of the segments in a folder, in order. A symbolic link counts only if it leads to the segment
 * of its name: an operator may have moved that to another disk. @throws {DiskError}
 */
export function segmentsIn({ disk, directory }: { disk: Disk; directory: string }): number[] {
  return (disk.exists(directory) ? disk.list(directory) : []).flatMap((entry) => {
    const number = segmentNumberOf(entry.name) ?? 0;
    if (number === 0 || entry.isDirectory) return [];
    try {
      if (entry.isSpecial === true) openSegment(disk, directory, number).file.close();
    } catch (error) {
      // If the log needs this segment, it is reported as missing.
      if (error instanceof ConsensusError || error instanceof DiskError) return [];
      throw error;
    }
    return [number];
  });
}

/** Checks that no segment after the last one found is missing. @throws {ConsensusError} `corruption`. */
export function checkNewest(directory: string, last: number, newest?: NewestSegment): void {
  if (newest === undefined || newest.number <= last) return;
  throw missing(directory, newest.number);
}

function missing(directory: string, number: number, before = ""): ConsensusError {
  const message = `Cannot read ${directory}: ${segmentName(number)} is missing${before}`;
  return new ConsensusError("corruption", message);
}

async function recoverSegments(
  files: readonly Segment[],
  segments: SegmentList,
  clock: Clock,
): Promise<RecoveredLog> {
  const groups = new GroupLogs(segments);
  const gaps: Gaps = new Map();
  let beginning = 1;
  const marks = new Map<number, number>();
  const ends: { segment: Segment; end: number; dirtyEnd: number }[] = [];
  for (const segment of files) {
    const { end, dirtyEnd, marks: found } = scanLog(segment.file, {
      fileNumber: segment.number,
      start: segment.start,
      onFrame: (frame) => {
        beginning = addFrame(frame, segment, { groups, gaps }) ?? beginning;
      },
    });
    for (const [number, position] of found) {
      marks.set(number, Math.max(position, marks.get(number) ?? 0));
    }
    ends.push({ segment, end, dirtyEnd });
    await clock.yield();
  }
  const [{ number: oldest, formatVersion, file }] = files;
  if (oldest > beginning && formatVersion >= logFormatVersionWithBeginning) {
    const directory = file.path.slice(0, file.path.lastIndexOf("/"));
    throw missing(directory, oldest - 1, ` before ${segmentName(oldest)}`);
  }
  for (const [groupId, { index, error }] of gaps) {
    if (!groups.of(groupId).isCovered(index - 1)) throw error;
  }
  for (const { segment, end } of ends) {
    checkLogReaches(marks.get(segment.number) ?? 0, { path: segment.file.path, end });
  }
  let tornBytes = 0;
  let rewrittenBytes = 0;
  for (const { segment, end, dirtyEnd } of ends) {
    const { file, number } = segment;
    const start = Math.max(marks.get(number) ?? 0, segment.start);
    if (dirtyEnd === end && start === end) continue;
    erase(file, { start: end, end: dirtyEnd });
    rewrite(file, { start, end });
    await syncOrFail(file.path, () => file.sync());
    tornBytes += dirtyEnd - end;
    rewrittenBytes += end - start;
  }
  const last = ends.findLast(({ segment, end }) => end > segment.start) ?? ends[0];
  const end = { fileNumber: last.segment.number, position: last.end };
  segments.continueAt(end);
  return { segments, groups, end, tornBytes, rewrittenBytes };
}

/** Removes half-made segments and returns the numbers of the others, checked for gaps. */
function segmentNumbers(disk: Disk, directory: string): number[] {
  for (const { name, isDirectory, isSpecial } of disk.list(directory)) {
    if (isDirectory || isSpecial === true || !name.endsWith(segmentTemporarySuffix)) continue;
    const number = segmentNumberOf(name.slice(0, -segmentTemporarySuffix.length));
    if (number !== undefined) disk.remove(`${directory}/${name}`);
  }
  const numbers = segmentsIn({ disk, directory });
  for (let at = 1; at < numbers.length; at++) {
    if (numbers[at] === numbers[at - 1] + 1) continue;
    throw missing(directory, numbers[at - 1] + 1, ` before ${segmentName(numbers[at])}`);
  }
  return numbers;
}

/** The last entry of each group that followed nothing, and the error if no base covers the gap. */
type Gaps = Map<number, { readonly index: number; readonly error: ConsensusError }>;

/**
 * Adds the records of a frame to their groups.
 *
 * @returns The oldest segment as of this frame, if it tells of one. @throws {ConsensusError} `corruption`.
 */
function addFrame(
  frame: LogFrame,
  segment: Segment,
  { groups, gaps }: { groups: GroupLogs; gaps: Gaps },
): number | undefined {
  const { position } = frame;
  const place = { fileNumber: segment.number, position };
  const damaged = (reason: string) => {
    const message = `Cannot read the frame at ${position} of ${segment.file.path}: ${reason}`;
    return new ConsensusError("corruption", message);
  };
  let beginning: number | undefined;
  try {
    for (const record of readRecords(contentOf(frame, segment.cipher))) {
      if (record.kind === "beginning") {
        beginning = record.segment;
        continue;
      }
      const { groupId } = record;
      if (record.kind === "removal") gaps.delete(groupId);
      if (groups.add(record, place, { isRunning: false }) || record.kind !== "entry") continue;
      const { index } = record;
      const group = groups.of(groupId);
      const found = `entry ${index} of group ${groupId} follows entry ${group.lastIndex}`;
      gaps.set(groupId, { index, error: damaged(found) });
      group.addBehindGap(record, place);
    }
    return beginning;
  } catch (error) {
    throw error instanceof MalformedBytesError ? damaged(error.message) : error;
  }
}

function erase(file: DiskFile, range: { start: number; end: number }): void {
  const zeros = new Uint8Array(Math.min(pieceSizeBytes, range.end - range.start));
  for (let at = range.start; at < range.end; at += zeros.length) {
    file.writeSync(zeros.subarray(0, Math.min(zeros.length, range.end - at)), at);
  }
}

function rewrite(file: DiskFile, range: { start: number; end: number }): void {
  const piece = new Uint8Array(Math.max(0, Math.min(pieceSizeBytes, range.end - range.start)));
  for (let at = range.start; at < range.end; at += piece.length) {
    const part = piece.subarray(0, Math.min(piece.length, range.end - at));
    file.readSync(part, at);
    file.writeSync(part, at);
  }
}
