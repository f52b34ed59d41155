/**
 * Reads the jobs that are about to be written again, and reserves memory for them.
 *
 * Their payloads are in no request body, so nothing else counts them. A read that finds large payloads and no memory
 * drops them, waits its turn, and runs again. Work must not wait here while it holds another such reservation.
 *
 * @module
 */
import { sumBy } from "../../storage/env/mod.ts";
import type { KeyRange, ScanResult } from "../node/mod.ts";
import { type Job, type Reading, readJob } from "./jobs.ts";
import type { MoveMemory, QueueStore } from "./store.ts";

/** The options of a read. Its reservation lasts until the next read, or the disposal of `memory`. */
interface ReservedReading {
  readonly memory: MoveMemory;
  /** Called for each attempt, so that a deadline can start after the wait. */
  reading(): Reading;
}

interface PageReading extends ReservedReading {
  readonly limit: number;
  /** Returns the key from which the entries of a page are not written again. */
  movedEndAt?(version: number): string;
}

/** As `readJob`. */
export function readJobToMove(
  store: QueueStore,
  name: Pick<Job, "prefix" | "id">,
  { memory, reading }: ReservedReading,
): Promise<Job | undefined> {
  return memory.retrying(async () => {
    const job = await readJob(store, name, reading());
    memory.needForMove(job?.entry.bytes.length ?? 0);
    return job;
  });
}

/**
 * Reads a page of entries with their owners. A small page needs no reservation, so that is read first. It is extended
 * only if memory is free, and small jobs therefore never wait.
 */
export function scanJobsToMove(
  { database, movedSizeBytesMax, valueSizeBytesMax }: QueueStore,
  range: KeyRange,
  { memory, reading, limit, movedEndAt }: PageReading,
): Promise<ScanResult> {
  const fullBytes = Math.min(limit * valueSizeBytesMax, movedSizeBytesMax);
  const scan = (sizeBytesMax: number): Promise<ScanResult> =>
    database.scan(range, { ...reading(), limit, sizeBytesMax, withOwners: true });
  const movedOf = ({ entries, version }: ScanResult): ScanResult["entries"] => {
    const end = movedEndAt?.(version);
    return end === undefined ? entries : entries.filter(({ key }) => key < end);
  };
  return memory.retrying(async () => {
    let page = await scan(memory.uncountedBytes);
    const { hasMore, entries: { length } } = page;
    const isCut = hasMore && length < limit && movedOf(page).length === length;
    if (isCut && memory.tryForMove(fullBytes)) page = await scan(fullBytes);
    const sizeBytes = sumBy(movedOf(page), ({ bytes }) => bytes.length);
    memory.needForMove(sizeBytes > memory.uncountedBytes ? sizeBytes : 0, { isReturned: true });
    return page;
  });
}
