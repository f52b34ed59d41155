/**
 * Finds the takeovers that preceded a restore, although the restore has not counted their records. It may have read an
 * outdated copy of the archive. `tests/models/fencing/late_record.ts` has the model.
 *
 * A takeover is earlier if its successor has archived for longer since its record than the restored cluster has
 * existed. Each duration is measured on one clock. Without that proof the order is unknown, and the record counts.
 *
 * @module
 */
import {
  ignoreArchiveError,
  type ListedTimeline,
  type ObjectStore,
  type PromotionRecord,
  putProbe,
  takeoversOf,
} from "../../../storage/mod.ts";
import { pause } from "../../../sharding/backup/mod.ts";
import { writtenEnd } from "../standby/timeline_end.ts";
import type { FencingContext } from "./fencing_record.ts";

/** A restored cluster, and the records that it has not passed over. */
export interface RestoredCluster extends Pick<FencingContext, "clock" | "signal"> {
  /** The wall time of the restore. */
  readonly restoredAt: number;
  /** Newest first. */
  readonly related: readonly ListedTimeline[];
  passedCount(timeline: string): number;
}

/** Covers the difference between the clocks of a successor's nodes. */
const marginMicros = 500_000;
/** A running successor answers a probe within this many pauses. */
const pauseCountMax = 16;
const pauseMs = 250;

/** Returns, by timeline, the number of its last record that is proved to precede the restore. @throws {ArchiveError} */
export async function countEarlierTakeovers(
  store: ObjectStore,
  cluster: RestoredCluster,
): Promise<ReadonlyMap<string, number>> {
  const counts = new Map<string, number>();
  await Promise.all(cluster.related.map(async ({ name }) => {
    const passedCount = cluster.passedCount(name);
    const open = (await takeoversOf(store, name)).slice(passedCount);
    const proofs = await Promise.all(open.map((record) => isEarlier(store, record, cluster)));
    // The records before a proved one are earlier still.
    if (proofs.includes(true)) counts.set(name, passedCount + proofs.lastIndexOf(true) + 1);
  }));
  return counts;
}

async function isEarlier(
  store: ObjectStore,
  { successorId, promotedAt, recordedAt = promotedAt }: PromotionRecord,
  { clock, signal, restoredAt, related }: RestoredCluster,
): Promise<boolean> {
  const past = related.find(({ clusterId }) => clusterId === successorId)?.name;
  // A clock that has gone back cannot tell the age of the restore.
  if (past === undefined || clock.wallMicros() < restoredAt) return false;
  const needed = (): number =>
    Math.max(promotedAt, recordedAt) + clock.wallMicros() - restoredAt + marginMicros;
  for (let pauseCount = 0;; pauseCount++) {
    const end = await writtenEnd(store, { past, position: needed() });
    if (end > needed()) return true;
    if (pauseCount === pauseCountMax) return false;
    // An idle successor archives only once a minute.
    await putProbe(store, past).catch(ignoreArchiveError);
    await pause(pauseMs, { clock, signal });
  }
}
