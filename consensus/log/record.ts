/**
 * Records of the node log, and their bytes.
 *
 * The body of a frame is a sequence of records; an empty body carries only the frame's mark. Numbers are
 * varints unless a width is given:
 *
 * ```
 * 1 segment header  u32 format version | u64 segment number | u64 segment size
 * 2 hard state      group | term | vote | commit
 * 3 command         group | term | index | payload length | payload                   of format 1
 * 4 command         group | term | index | previous term | payload length | payload
 * 5 membership      as 4; the payload is a membership
 * 6 noop            as 4; the payload is empty
 * 7 base            group | term | index | membership length | membership
 * 8 removal         group
 * 9 beginning       number of the oldest segment
 * ```
 *
 * Kinds from 4 on came with format 2, and kind 9 with format 3. The previous term is the term of the entry before. It tells which log
 * an entry belongs to once the segment with the entry before is gone (log matching, Raft §3.5).
 *
 * @module
 */
import { ByteReader, type ByteWriter, MalformedBytesError } from "../../storage/env/mod.ts";
import { frameHeaderSizeBytes } from "../../storage/log/mod.ts";
import { decodeMembership, encodeMembership } from "../raft/membership.ts";
import type { EntryId, EntryKind, HardState, Membership } from "../raft/types.ts";

// On disk since format 1: never renumber.
const kindSegmentHeader = 1;
const kindHardState = 2;
const kindCommandOld = 3;
const kindCommand = 4;
const kindMembership = 5;
const kindNoop = 6;
const kindBase = 7;
const kindRemoval = 8;
const kindBeginning = 9;

const codes: Readonly<Record<EntryKind, number>> = {
  command: kindCommand,
  membership: kindMembership,
  noop: kindNoop,
};

const entryKinds: ReadonlyMap<number, EntryKind> = new Map([
  [kindCommandOld, "command"],
  [kindCommand, "command"],
  [kindMembership, "membership"],
  [kindNoop, "noop"],
]);

/** Format of the segments that this version writes. */
export const logFormatVersion = 3;
/** The same if they are encrypted. */
export const logFormatVersionEncrypted = 4;
/** Format from which on a log tells where it begins. */
export const logFormatVersionWithBeginning = 3;
/** Oldest format of segments that this version reads. */
export const logFormatVersionMin = 1;

// kind 1 + five varints of at most 8
/** Upper bound of what a record takes beside its payload, in bytes. */
export const recordOverheadSizeBytesMax = 41;

export interface EntryRecord extends EntryId {
  readonly kind: "entry";
  readonly groupId: number;
  /** Default: `command`. */
  readonly entryKind?: EntryKind;
  readonly payload: Uint8Array;
}

/** A group's hard state. The last one in the log holds. */
export interface HardStateRecord {
  readonly kind: "hardState";
  readonly groupId: number;
  readonly hardState: HardState;
}

/** The entry before the first one in a group's log, and the membership as of it. */
export interface LogBase extends EntryId {
  readonly membership: Membership;
}

/**
 * Tells that a raft snapshot stands for all entries up to this one. It holds once the machine of the group
 * has the snapshot: see `NodeLog.adoptBase`.
 */
export interface BaseRecord extends LogBase {
  readonly kind: "base";
  readonly groupId: number;
}

/** Ends a group: none of its records before this one counts. */
export interface RemovalRecord {
  readonly kind: "removal";
  readonly groupId: number;
}

/** Tells that all segments before this one were removed on purpose. The last one in the log holds. */
export interface BeginningRecord {
  readonly kind: "beginning";
  readonly segment: number;
}

/** A record to be appended. */
export type LogRecord =
  | EntryRecord
  | HardStateRecord
  | BaseRecord
  | RemovalRecord
  | BeginningRecord;

/** An entry in a frame. Its payload is bytes [start, end) of the frame's body. */
export interface PlacedEntry extends EntryId {
  readonly kind: "entry";
  readonly groupId: number;
  readonly entryKind: EntryKind;
  /** Term of the entry before; 0 if it is not known, or there is none. */
  readonly previousTerm: number;
  readonly start: number;
  readonly end: number;
  /** Membership in the payload of a `membership`. */
  readonly membership: Membership | undefined;
}

export type PlacedRecord = PlacedEntry | Exclude<LogRecord, EntryRecord>;

export interface SegmentHeader {
  readonly formatVersion: number;
  readonly number: number;
  readonly sizeBytes: number;
}

/** Returns an upper bound of what a record takes in a frame. */
export function recordSizeBytesMax(record: LogRecord): number {
  if (record.kind === "entry") return recordOverheadSizeBytesMax + record.payload.length;
  if (record.kind !== "base") return recordOverheadSizeBytesMax;
  return recordOverheadSizeBytesMax + encodeMembership(record.membership).length;
}

/** Writes an entry to a frame that `startFrame` began, and returns it with its place. */
export function writeEntry(out: ByteWriter, entry: EntryRecord, previousTerm: number): PlacedEntry {
  const { groupId, entryKind = "command", term, index, payload } = entry;
  out.u8(codes[entryKind]);
  out.varint(groupId);
  out.varint(term);
  out.varint(index);
  out.varint(previousTerm);
  out.varint(payload.length);
  const start = out.length - frameHeaderSizeBytes;
  out.bytes(payload);
  const end = start + payload.length;
  const membership = entryKind === "membership" ? decodeMembership(payload) : undefined;
  return { kind: "entry", groupId, entryKind, term, index, previousTerm, start, end, membership };
}

export function writeRecord(out: ByteWriter, record: Exclude<LogRecord, EntryRecord>): void {
  if (record.kind === "beginning") {
    out.u8(kindBeginning);
    out.varint(record.segment);
  } else if (record.kind === "hardState") {
    const { term, vote, commit } = record.hardState;
    out.u8(kindHardState);
    out.varint(record.groupId);
    out.varint(term);
    out.varint(vote);
    out.varint(commit);
  } else if (record.kind === "base") {
    out.u8(kindBase);
    out.varint(record.groupId);
    out.varint(record.term);
    out.varint(record.index);
    out.bytesPrefixed(encodeMembership(record.membership));
  } else {
    out.u8(kindRemoval);
    out.varint(record.groupId);
  }
}

/** Yields the records of a body, in order. @throws {MalformedBytesError} on anything else. */
export function* readRecords(body: Uint8Array): Generator<PlacedRecord, void, undefined> {
  const reader = new ByteReader(body);
  while (reader.remaining > 0) {
    const code = reader.u8();
    const entryKind = entryKinds.get(code);
    if (code === kindBeginning) {
      yield { kind: "beginning", segment: reader.varint() };
      continue;
    }
    const groupId = reader.varint();
    if (code === kindRemoval) {
      yield { kind: "removal", groupId };
      continue;
    }
    const term = reader.varint();
    if (entryKind !== undefined) {
      const index = reader.varint();
      const previousTerm = code === kindCommandOld ? 0 : reader.varint();
      const payload = reader.bytes(reader.varint());
      const end = reader.position;
      const start = end - payload.length;
      const membership = entryKind === "membership" ? decodeMembership(payload) : undefined;
      yield {
        kind: "entry",
        groupId,
        entryKind,
        term,
        index,
        previousTerm,
        start,
        end,
        membership,
      };
    } else if (code === kindHardState) {
      const vote = reader.varint();
      yield { kind: "hardState", groupId, hardState: { term, vote, commit: reader.varint() } };
    } else if (code === kindBase) {
      const index = reader.varint();
      const membership = decodeMembership(reader.bytesPrefixed());
      yield { kind: "base", groupId, term, index, membership };
    } else {
      throw new MalformedBytesError(`Invalid record: kind ${code}`);
    }
  }
}

export function writeSegmentHeader(out: ByteWriter, header: SegmentHeader): void {
  out.u8(kindSegmentHeader);
  out.u32(header.formatVersion);
  out.u64(header.number);
  out.u64(header.sizeBytes);
}

/** Reads the first record of a segment. @throws {MalformedBytesError} on anything else. */
export function readSegmentHeader(body: Uint8Array): SegmentHeader {
  const reader = new ByteReader(body);
  const kind = reader.u8();
  if (kind !== kindSegmentHeader) throw new MalformedBytesError(`Invalid segment header: ${kind}`);
  const formatVersion = reader.u32();
  return { formatVersion, number: reader.u64(), sizeBytes: reader.u64() };
}
