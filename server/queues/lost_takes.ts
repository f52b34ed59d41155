/**
 * Returns the jobs of takes whose responses were lost, so that they cost no attempt.
 *
 * A client tags each attempt of a take as `SERIES.NUMBER`, and the records of the leased jobs keep that tag. A retry
 * releases the jobs with a lower number of its series. A retry that arrives late therefore cannot release the jobs that
 * a later one has delivered.
 *
 * @module
 */
import { queueItemCountMax } from "../formats/limits.ts";
import { parseItemName } from "./formats/queue_item.ts";
import { release } from "./deliveries.ts";
import { headOf, readJob, readRecord } from "./jobs.ts";
import { isLocal } from "./ownership.ts";
import type { QueueStore } from "./store.ts";
import { itemsOf, keyAfter } from "./time.ts";

/** The retry of a take. */
export interface RetriedTake {
  readonly prefix: string;
  readonly tag: string;
  /** The time since the first attempt that may have leased jobs. */
  readonly elapsedMs: number;
  readonly holdMs: number;
}

/** Covers the retry's way to this node, and the difference between its clock and the leader's. */
const marginMs = 5_000;
/** Running jobs sort among the delayed ones. Beyond this many pages of both, a job waits for its lease to expire. */
const pageCountMax = 20;
/** A search that outlasted each retry would keep its worker from ever getting a job. */
const searchMsMax = 2_000;
/** Bounds the payloads in memory. */
const readCountAtOnce = 64;

/** Releases, as interrupted, the jobs that earlier attempts of a take have leased. */
export async function releaseLost(store: QueueStore, take: RetriedTake): Promise<void> {
  const { clock, database, deadlineMs } = store;
  const { prefix, elapsedMs, holdMs } = take;
  const since = Math.max(0, database.versionNow - (elapsedMs + marginMs) * 1_000);
  const options = { deadlineMs, limit: queueItemCountMax, keysOnly: true };
  let start = keyAfter(prefix, since + Math.floor(holdMs * 1_000));
  let endMs: number | undefined;
  for (let count = 0; count < pageCountMax; count++) {
    const { entries, hasMore } = await database.scan({ ...itemsOf(prefix), start }, options);
    // The first page may have waited for a leader.
    endMs ??= clock.monotonicMs() + searchMsMax;
    const ids = entries.flatMap(({ key, version }) => {
      const id = key.slice(prefix.length);
      const name = parseItemName(id);
      return name && name.tryCount > 0 && name.due % 2 === 0 && version >= since ? id : [];
    });
    for (let at = 0; at < ids.length; at += readCountAtOnce) {
      const some = ids.slice(at, at + readCountAtOnce);
      await Promise.all(some.map((id) => releaseIfLost(store, take, id)));
      if (clock.monotonicMs() > endMs) return;
    }
    const last = entries.at(-1);
    if (!hasMore || last === undefined) return;
    start = `${last.key}\0`;
  }
}

async function releaseIfLost(
  store: QueueStore,
  { prefix, tag }: RetriedTake,
  id: string,
): Promise<void> {
  const reading = { deadlineMs: store.deadlineMs };
  const job = await readJob(store, { prefix, id }, reading).then((job) => job && headOf(job));
  if (job?.terms.jobId === undefined || !isLocal(job.entry)) return;
  const record = await readRecord(store, job, reading);
  if (record?.id !== id || record.take === undefined) return;
  const [[series, number], [ownSeries, ownNumber]] = [record.take.split("."), tag.split(".")];
  if (series !== ownSeries || Number(number) >= Number(ownNumber)) return;
  await release(store, { prefix, id, request: undefined }, { isInterrupted: true });
}
