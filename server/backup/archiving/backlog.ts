/**
 * Limits the backlog: the writes that VACUUM must keep because they are not archived yet.
 *
 * When the backlog endangers the cluster, the archiver discards it. That leaves a gap, across which nothing can be
 * restored.
 *
 * @module
 */
import { backlogBytesDefault } from "../policy/backup_policy.ts";
import type { ArchiveGap } from "./archive_admin.ts";
import { isAnyDiskFull, newestAppliedVersion, type TimelineContext } from "./archive_context.ts";
import type { ShippingFailures } from "./shipping_failures.ts";
import type { WrittenBytes } from "./written_bytes.ts";

/** Dependencies of a {@linkcode Backlog}. */
export interface BacklogConfig {
  readonly context: TimelineContext;
  readonly archive: { readonly backlogBytesMax: number };
  readonly written: WrittenBytes;
  /** No higher version was issued before this node started. */
  readonly startupVersionMax: number;
}

const mebibyte = 1_048_576;
/** Low disk space never discards a backlog below this size, because that would free too little. */
const discardedBytesMin = 64 * mebibyte;
/** On a full disk, shipping must fail for this long before each gap. */
const fullDiskGraceMs = 60_000;
const rememberedGapCountMax = 16;

/** The backlog of one archiver, and the gaps that it has caused. */
export class Backlog {
  /** The latest gaps, oldest first. */
  gaps: readonly ArchiveGap[] = [];
  gapCount = 0;
  readonly #config: BacklogConfig;
  #discardedAtMs = -Infinity;

  constructor(config: BacklogConfig) {
    this.#config = config;
  }

  /**
   * Returns the size of the backlog for operators. Writes from before this node started are estimated from its trees,
   * which is too inexact to justify a gap.
   */
  reportedBytes(position: number): number {
    const { context, written, startupVersionMax } = this.#config;
    const shards = position < startupVersionMax ? context.shards() : [];
    const storedBytes = shards.reduce((sum, { engine }) => sum + engine.bytesAfter(position), 0);
    return Math.max(written.since(position), storedBytes);
  }

  /** Returns why the writes after `position` must be discarded, or undefined if they can stay. */
  whyDiscard(position: number, failures: ShippingFailures): string | undefined {
    const { context, written, archive: { backlogBytesMax } } = this.#config;
    const sizeBytes = written.since(position);
    const reached = `the backlog reached ${Math.round(sizeBytes / mebibyte)} MiB`;
    // A low limit applies only to outages. Otherwise load alone could cause gap after gap, and no backup would finish.
    const limitBytes = Math.max(backlogBytesMax, failures.isStoreDown ? 0 : backlogBytesDefault);
    if (sizeBytes > limitBytes) return reached;
    const freeBytes = context.scratch.disk.freeSpaceBytes(context.directory) ?? Infinity;
    if (sizeBytes > Math.max(freeBytes, discardedBytesMin)) {
      return `${reached}, which is too much for the free disk space`;
    }
    // Encoding a segment needs disk space, and VACUUM can free none until the position advances.
    const stuckMs = Math.min(failures.failingMs, context.clock.monotonicMs() - this.#discardedAtMs);
    const isDeadlocked = stuckMs >= fullDiskGraceMs && isAnyDiskFull(context) &&
      newestAppliedVersion(context) > position;
    return isDeadlocked ? "the data disk is full" : undefined;
  }

  /** Records that the backlog was discarded. @param gap Undefined if the log had not begun. */
  recordDiscard(gap: ArchiveGap | undefined): void {
    this.#discardedAtMs = this.#config.context.clock.monotonicMs();
    if (gap === undefined) return;
    this.gaps = [...this.gaps, gap].slice(-rememberedGapCountMax);
    this.gapCount++;
  }
}
