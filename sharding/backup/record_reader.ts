/**
 * Reads the idempotency records that belong in a log segment.
 *
 * Batch records are unpacked, so a segment may end within a batch command, and older releases can import it.
 *
 * They are not pinned: a record that VACUUM has removed would have expired on a successor too.
 *
 * @module
 */
import { type ReadTask, requestKeys, type SegmentWrite } from "../../storage/mod.ts";
import type { ReadStore } from "../shard/model/replica_store.ts";
import { blockLength } from "../shard/model/batch_record.ts";
import { isClientRecord, unpackRecord } from "../shard/model/request_memory.ts";

/** The versions to read, and the limits of the read. */
export interface RecordRequest {
  readonly after: number;
  readonly through: number;
  readonly task: ReadTask;
  readonly sizeBytesMax: number;
  /** Set if more segments are waiting behind this one. */
  readonly isBacklog: boolean;
}

/** The records of a span, or of its beginning. */
export interface RecordPart {
  readonly records: readonly SegmentWrite[];
  readonly through: number;
}

/**
 * About a million entries. Tables are not sorted by version, so each segment of a backlog reads the same ones again.
 * Without a limit, the archive of a very busy cluster might never catch up.
 */
const backlogStepCountMax = 4_096;

/** Returns undefined if the records cannot be read at a bounded cost. @throws {StorageError} */
export async function readRecords(
  store: Pick<ReadStore, "recentEntries">,
  { after, through, task, sizeBytesMax, isBacklog }: RecordRequest,
): Promise<RecordPart | undefined> {
  if (store.recentEntries === undefined) return undefined;
  let records: SegmentWrite[] = [];
  let sizeBytes = 0;
  let stepCount = 0;
  // A batch record has the last version of its command.
  const span = { ...requestKeys, after, through: through + blockLength, task };
  for (const entries of store.recentEntries(span)) {
    for (const entry of entries) {
      if (!isClientRecord(entry.key, entry.value)) continue;
      const unpacked = unpackRecord(entry);
      for (const record of unpacked) {
        if (record.version <= after || record.version > through) continue;
        records.push(record);
        sizeBytes += sizeBytesOf(record);
      }
      if (unpacked.length > 1) await task.pause();
    }
    // A record contains the values that its transaction has read, so the writes do not bound its size.
    // Records arrive in key order, so the span is halved until they fit.
    while (sizeBytes > sizeBytesMax) {
      const versions = Float64Array.from(records, ({ version }) => version).sort();
      const median = versions[(versions.length - 1) >>> 1];
      if (median === versions.at(-1)) break;
      through = median;
      records = records.filter(({ version }) => version <= median);
      sizeBytes = records.reduce((sum, record) => sum + sizeBytesOf(record), 0);
      isBacklog = true;
    }
    if (++stepCount > backlogStepCountMax && isBacklog) return undefined;
    await task.pause();
  }
  return { records, through };
}

function sizeBytesOf({ key, value }: SegmentWrite): number {
  return key.length + value.length;
}
