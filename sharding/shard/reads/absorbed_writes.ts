/**
 * Finds the absorbed writes of a linked key: those that arrived without changing its value or losing a conflict, such as
 * a second delete, an equal value or a smaller `max`. They have no version of the key, only one of its record.
 *
 * An undo applies this rule to the retained history and to the archive.
 *
 * @module
 */
import { StorageError } from "../../../storage/mod.ts";
import type { AbsorbedWrite, WritePosition } from "../api/past_writes.ts";
import { readRecord, type RecordReading } from "../conflicts/record.ts";
import { mayHaveRecord } from "../conflicts/settings.ts";
import { isOver, viewOf } from "../conflicts/view.ts";
import { isSameName } from "../conflicts/write.ts";
import { valueWriter, writerNames } from "../model/value.ts";

/** Returns the writes absorbed by a commit that has written the record of a key, but not the key. */
export function absorbedAt(key: string, reading: RecordReading): AbsorbedWrite[] {
  const { version, links } = reading;
  const { writes } = readRecord(key, reading);
  if (writes.length === 0) return [];
  const before = readRecord(key, { ...reading, version: version - 1 }).writes;
  return viewOf(writes, version, links).shown
    .filter((write) =>
      !write.isAmount && !isOver(write, version) && !before.some((old) => isSameName(old, write))
    )
    .map(({ envelope, kind, version: time }) => ({
      ...writerNames(valueWriter(envelope, 0, envelope.length)),
      key,
      version,
      time: Math.min(time, version),
      op: kind === "none" ? "delete" : "put",
    }));
}

/**
 * Tells whether a version of a key may have absorbed a write before the oldest version at which records can be read.
 * It has not if it is still the key's only write then. The record of a deleted key does not last.
 */
export function mayHaveAbsorbedUnseen(
  { key, version }: WritePosition,
  oldest: RecordReading,
): boolean {
  if (version >= oldest.version || !mayHaveRecord(oldest.links, key)) return false;
  try {
    const { shown, writes, lostSince } = readRecord(key, oldest);
    const standing = writes.filter((write) => !write.isAmount && !lostSince.has(write));
    return shown?.version !== version || standing.length > 1;
  } catch (error) {
    // Vacuum has advanced since.
    if (error instanceof StorageError && error.code === "version_vacuumed") return true;
    throw error;
  }
}
