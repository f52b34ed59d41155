/**
 * Keeps a {@linkcode PromotionWatch} for each archive that a node uses, and schedules their checks.
 *
 * It also tells them of the outages that a check cannot see: failing uploads, a cluster without a leader, and a
 * suspended process. A promotion during an outage fences the cluster.
 *
 * @module
 */
import type { JobState } from "../../../storage/env/mod.ts";
import { PromotionWatch, stopwatch, type WatchingNode } from "./promotion_watch.ts";

/** Dependencies of {@linkcode ArchiveWatches}. */
type ArchiveWatchesConfig = Omit<WatchingNode, "wasSuspended">;

/** The interval at which {@linkcode ArchiveWatches.tick} must be called. */
export const tickMs = 1_000;
/** A longer time between two ticks means that the process was suspended. */
const tickMsMax = 2_500;
/** The age at which a check is repeated, on the archiver and elsewhere. Both lie between two ticks. */
const archiverPeriodMs = 1_500;
const otherPeriodMs = 9_500;

/** The watches of one node. */
export class ArchiveWatches {
  readonly #config: ArchiveWatchesConfig;
  #watches: readonly PromotionWatch[] = [];
  /** The archives that were not being written at the last tick. */
  readonly #failing = new Set<string>();
  #sinceTickMs = (): number => 0;

  constructor(config: ArchiveWatchesConfig) {
    this.#config = config;
  }

  /** Returns the watches of the archives in use now. A promotion may add one. */
  current(): readonly PromotionWatch[] {
    // Of two URLs with the same target, only the last one is written.
    const archives = new Map(this.#config.archives.targets().map((one) => [one.target, one]));
    return this.#watches = [...archives.values()].map((archive) =>
      this.#watches.find(({ target }) => target === archive.target) ??
        new PromotionWatch(archive, { ...this.#config, wasSuspended: () => this.#wasSuspended })
    );
  }

  get isEmpty(): boolean {
    return this.#watches.length === 0;
  }

  /** True if a watch has found a promotion that would fence the cluster. Every request reads this. */
  get isFencePending(): boolean {
    return this.#watches.some((watch) => watch.isFencePending);
  }

  /** The failure of an archive whose promotion records cannot be read, if there is one. */
  get job(): JobState | undefined {
    const error = this.#watches.find(({ failure }) => failure !== undefined)?.failure;
    return error && {
      failure: `the cluster would not notice a failover. ${error.message}`,
      needsOperator: error.code === "store_refused",
    };
  }

  /** Records outages, and starts the checks that are due. */
  tick(): void {
    for (const watch of this.current()) this.#tick(watch);
    this.markAwake();
  }

  /** Begins the interval within which the next tick is expected. */
  markAwake(): void {
    this.#sinceTickMs = stopwatch(this.#config.clock);
  }

  #tick(watch: PromotionWatch): void {
    const { archives, metaGroup, record } = this.#config;
    const { target } = watch;
    if (!record.role.ownsTimeline) return watch.noteOutage();
    const status = archives.status(target);
    const isFailing = status?.phase === "waiting" || metaGroup.leaderId === undefined;
    // One failed upload, or an election, is not an outage.
    if (this.#wasSuspended || (isFailing && this.#failing.has(target))) watch.noteOutage();
    if (isFailing) this.#failing.add(target);
    else this.#failing.delete(target);
    const periodMs = status === undefined ? otherPeriodMs : archiverPeriodMs;
    if (watch.ageMs >= periodMs) void watch.check();
  }

  /** True from the end of a suspension to the next tick. The monotonic clock may stop with a virtual machine. */
  get #wasSuspended(): boolean {
    return this.#sinceTickMs() > tickMsMax;
  }
}
