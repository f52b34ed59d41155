/**
 * The list of conflicts: one for each lost write, found by the markers of keys.
 *
 * Conflicts stand in the order of their keys, then of the names of their writes. Neither depends on the cluster.
 *
 * @module
 */
import { sumBy } from "../../../storage/env/mod.ts";
import { linkSpaces } from "../../../storage/mod.ts";
import { type KeyRange, prefixRange } from "../model/key_codec.ts";
import type { CursorEntry } from "../model/cursor_entries.ts";
import { type WalkOptions, walkRange } from "../model/range_walk.ts";
import {
  decodeValue,
  type StoredValue,
  valueWriter,
  withExpiry,
  type WriterNames,
  writerNames,
} from "../model/value.ts";
import { countEnvelope } from "./count.ts";
import { lostFields, takenEnvelope } from "./merge.ts";
import { prefetchRecord, readRecord, type RecordReading } from "./record.ts";
import type { LinkSettings } from "./settings.ts";
import { byRank, expiryOfWrite, isSameValue, restOf, type View, viewOf } from "./view.ts";
import { nameText, type Write } from "./write.ts";

/** Names a conflict in all clusters. */
export interface ConflictName {
  readonly key: string;
  /** That of the lost write. */
  readonly name: string;
}

/** A write that has lost, and what is shown instead. */
export interface Conflict extends ConflictName {
  readonly shown: ConflictSide;
  readonly lost: ConflictSide;
  /** On request: the version at which the write was found lost here. */
  readonly lostAt?: number;
  /** On request, if only some of its fields have lost: a document of those. */
  readonly fields?: StoredValue;
  /** On request, if taking the lost write stores a merged document instead of its own value: that document. */
  readonly merged?: StoredValue;
  /** Set between shards if the values have been left out. */
  readonly isDeferred?: true;
}

/** One side of a conflict. */
export interface ConflictSide extends WriterNames {
  /** The value of `add` is the total of additions that the other side has not met. */
  readonly op: "set" | "delete" | "add";
  readonly value: StoredValue | undefined;
  readonly cluster: string;
  /** Of a lost write its version in its cluster. Of what is shown that of the key here, if it has a value. */
  readonly version: number | undefined;
  /** The time as the clusters agree on it. */
  readonly rank: number;
}

/** A wish for a page of conflicts. */
export interface ConflictQuestion {
  readonly range: KeyRange;
  /** The last one of the page before. */
  readonly after?: ConflictName;
  /** Most conflicts, from 1. */
  readonly limit: number;
  /** Most bytes of keys and values, though there is always one conflict. */
  readonly sizeBytesMax: number;
  /** Asks for `lostAt` and `fields`. */
  readonly withDetails?: boolean;
  /** Asks for `merged`. Release 0.6.0 ignores it. */
  readonly withMerged?: boolean;
}

/** A page of conflicts. */
export interface ConflictPage {
  readonly conflicts: readonly Conflict[];
  /** Set if there are more after the last one. */
  readonly hasMore: boolean;
  readonly version: number;
}

/** Reads a page. @throws {ShardError} `deadline_exceeded`. @throws {StorageError} */
export async function readConflicts(
  { range, after, limit, sizeBytesMax, ...wanted }: ConflictQuestion,
  reading: Omit<WalkOptions, "range"> & Pick<RecordReading, "store"> & {
    readonly links: LinkSettings;
  },
): Promise<ConflictPage> {
  const { marker } = linkSpaces;
  const { start: first = "", end } = range;
  const start = marker + (after !== undefined && after.key > first ? after.key : first);
  const markers = { start, end: end === undefined ? prefixRange(marker).end ?? "" : marker + end };
  const conflicts: Conflict[] = [];
  let sizeBytes = 0;
  let hasMore = false;
  const prefetch = ({ key }: CursorEntry) => prefetchRecord(key.slice(marker.length), reading);
  await walkRange({ ...reading, range: markers, prefetch }, (cursor) => {
    for (const conflict of conflictsOf(cursor.key.slice(marker.length), reading, wanted)) {
      if (after !== undefined && byName(conflict, after) <= 0) continue;
      sizeBytes += conflictSizeOf(conflict);
      hasMore = conflicts.length === limit || (sizeBytes > sizeBytesMax && conflicts.length > 0);
      if (hasMore) return false;
      conflicts.push(conflict);
    }
    return true;
  });
  return { conflicts, hasMore, version: reading.version };
}

/** Returns what a conflict adds to the size of a page. */
export function conflictSizeOf({ key, shown, lost, fields, merged }: Conflict): number {
  return key.length +
    sumBy([shown.value, lost.value, fields, merged], (value) => value?.bytes.length ?? 0);
}

/** Makes one page of those of several shards. It ends where the first of them has more. */
export function joinedPages(
  pages: readonly ConflictPage[],
  limit: number,
): Omit<ConflictPage, "version"> {
  const all = pages.flatMap(({ conflicts }) => conflicts).sort(byName);
  const ends = pages.filter(({ hasMore }) => hasMore)
    .map(({ conflicts }) => all.indexOf(conflicts[conflicts.length - 1]) + 1);
  return {
    conflicts: all.slice(0, Math.min(limit, ...ends)),
    hasMore: ends.length > 0 || all.length > limit,
  };
}

/** Returns the value of a lost write; undefined if it is a delete. */
export function lostEnvelope(write: Write, view: View): Uint8Array | undefined {
  const { envelope, ending, expiry } = view;
  if (envelope !== undefined && view.outlived?.includes(write)) {
    return withExpiry(envelope, expiryOfWrite(write));
  }
  if (expiry?.moved.includes(write) && !expiry.beaten.includes(write)) {
    return withExpiry(write.envelope, expiry.at);
  }
  if (!write.isAmount) return write.kind === "none" ? undefined : write.envelope;
  const { contentType, expiresAt } = decodeValue(write.envelope, 0);
  return countEnvelope(restOf(write, ending), { contentType, expiry: expiresAt });
}

/** Returns the value that a key gets if a lost write is taken; undefined if it is deleted. */
export function takenValue(write: Write, view: View): Uint8Array | undefined {
  const own = lostEnvelope(write, view);
  if (own === undefined || write.isAmount || view.outlived?.includes(write)) return own;
  const taken = takenEnvelope(view, write);
  if (taken === write.envelope) return own;
  const { expiry } = view;
  if (expiry === undefined) return taken;
  return withExpiry(taken, expiry.beaten.includes(write) ? expiryOfWrite(write) : expiry.at);
}

/** Returns what taking a lost write at a version does to its key; undefined if that write says it already. */
export function takenOf(
  { lost, merged }: Conflict,
  version: number,
): { readonly op: "set" | "delete"; readonly value: StoredValue | undefined } | undefined {
  const value = merged ?? lost.value;
  if ((value?.expiresAt ?? Infinity) <= version) return { op: "delete", value: undefined };
  // The amount of a lost increment replaces the value. It is not added.
  return merged !== undefined || lost.op === "add" ? { op: "set", value } : undefined;
}

function conflictsOf(
  key: string,
  reading: RecordReading,
  { withDetails, withMerged }: Pick<ConflictQuestion, "withDetails" | "withMerged">,
): Conflict[] {
  const record = readRecord(key, reading);
  const view = viewOf(record.writes, reading.version, reading.links);
  if (view.lost.length === 0) return [];
  const sideOf = (
    write: Write,
    envelope: Uint8Array | undefined,
    version?: number,
  ): ConflictSide => ({
    op: envelope === undefined ? "delete" : "set",
    value: envelope && decodeValue(envelope, version ?? 0),
    // An own write does not name its cluster.
    cluster: reading.links.name,
    ...writerNames(valueWriter(write.envelope, 0, write.envelope.length)),
    version,
    rank: write.rank,
  });
  const ranked = [...view.top ? [view.top] : [], ...record.writes.toSorted(byRank)];
  return view.lost.map((write): Conflict => {
    // Under `merge` the top may have lost a field.
    const winner = ranked.find((one) => one !== write) ?? write;
    const shown = sideOf(winner, view.envelope, record.shown?.version);
    const own = lostEnvelope(write, view);
    const lost = sideOf(write, own, write.version);
    const taken = withMerged ? takenValue(write, view) : undefined;
    const isMerged = own !== undefined && taken !== undefined && !isSameValue(own, taken);
    const fields = withDetails ? lostFields(view, write) : undefined;
    return {
      key,
      name: nameText(write),
      shown,
      lost: write.isAmount ? { ...lost, op: "add" } : lost,
      ...withDetails && { lostAt: record.lostSince.get(write) ?? reading.version },
      ...isMerged && { merged: decodeValue(taken, 0) },
      ...fields && { fields: decodeValue(fields, 0) },
    };
  }).sort(byName);
}

function byName(left: ConflictName, right: ConflictName): number {
  const [one, other] = left.key === right.key ? [left.name, right.name] : [left.key, right.key];
  return Number(one > other) - Number(one < other);
}
