/**
 * Chooses how much of a large file is written between two syncs.
 *
 * A sync of the log waits for whatever the disk is writing at that time, so background writers sync in small pieces.
 * Each sync also has a fixed cost, so a disk with slow syncs needs larger pieces to keep its throughput.
 *
 * The pacer times pieces of the minimum size, called probes, and follows each with one piece in proportion to that
 * time. It does not time larger pieces: on a disk with little bandwidth, each would justify a larger one.
 *
 * @module
 */
import { buggify } from "./buggify.ts";
import type { Clock } from "./clock.ts";

/** The size of a probe. A local SSD syncs it in about a millisecond. */
export const syncPieceSizeBytesMin = 262_144;

/** Piece size per millisecond of a probe. Whatever a sync costs, a writer can then reach about 128 MB/s. */
const bytesPerProbeMs = 262_144;

/** Returns a size that bounds a piece from below. A simulation may lower it, because its files are small. */
export function pieceThreshold(sizeBytes: number): number {
  return buggify("sync_piece_small") ? 2_048 : sizeBytes;
}

/** Sizes the pieces of one writer, which may write several files in turn. */
export class SyncPacer {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #probeSizeBytes = pieceThreshold(syncPieceSizeBytesMin);
  #pieceSizeBytes = this.#probeSizeBytes;
  #lastProbeMs = 0;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** The number of unsynced bytes at which the next sync is due. */
  get pieceSizeBytes(): number {
    return this.#pieceSizeBytes;
  }

  /** Runs the sync of one piece, and sizes the next. Rejects if `sync` does. */
  async sync(sync: () => Promise<void>): Promise<void> {
    const isProbe = this.#pieceSizeBytes === this.#probeSizeBytes;
    const startMs = this.#clock.monotonicMs();
    await sync();
    this.#pieceSizeBytes = this.#probeSizeBytes;
    if (!isProbe) return;
    const probeMs = this.#clock.monotonicMs() - startMs;
    // One slow sync may be an outlier.
    const latencyMs = Math.floor(Math.min(probeMs, this.#lastProbeMs));
    this.#lastProbeMs = probeMs;
    this.#pieceSizeBytes = Math.max(this.#probeSizeBytes, latencyMs * bytesPerProbeMs);
  }
}
