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

/** Reads a page of entries with their owners. A small page needs no reservation, so that is tried first. */
export function scanJobsToMove(
  { database, movedSizeBytesMax }: QueueStore,
  range: KeyRange,
  { memory, reading, limit }: ReservedReading & { readonly limit: number },
): Promise<ScanResult> {
  const scan = (sizeBytesMax: number): Promise<ScanResult> =>
    database.scan(range, { ...reading(), limit, sizeBytesMax, withOwners: true });
  return memory.retrying(async () => {
    let page = await scan(memory.uncountedBytes);
    if (page.hasMore && page.entries.length < limit) {
      memory.needForMove(movedSizeBytesMax);
      page = await scan(movedSizeBytesMax);
    }
    memory.needForMove(sumBy(page.entries, ({ bytes }) => bytes.length));
    return page;
  });
}
