/**
 * The CompactionExecutor seam: runs the merges of all trees of a node, one at a time. A Worker in
 * production (`executor_worker.ts`), so that requests do not wait; the calling thread in a simulation,
 * so that a seed decides the order, and in a process that may not start the Worker.
 *
 * @module
 */
import type { Clock, Disk } from "../env/mod.ts";
import { StorageError } from "../model/errors.ts";
import { compact, type CompactionJob, type CompactionOutcome, IoPacer } from "./compaction.ts";

/** Runs compactions, one at a time. */
export interface CompactionExecutor {
  /** Does now what the first merge would otherwise do while requests wait. */
  warmUp?(): void;
  /**
   * Merges. Files of the job's numbers may be there after a failure: the caller removes them.
   *
   * @throws {StorageError} `corruption`, `disk_full`, `io`, `sync_failed`, `closed`.
   */
  run(job: CompactionJob): Promise<CompactionOutcome>;
  /** Takes the limit away from a job that was given to `run`. Harmless once it is over. */
  lift(job: CompactionJob): void;
  /** Sets `isStallNear` for a job that was given to `run`, and for all ahead of it. Harmless once it is over. */
  hurry?(job: CompactionJob): void;
  /** Makes the running merge and all that wait reject with `closed`. */
  close(): void;
}

/** Runs merges one after the other. A merge loses its speed limit once an urgent one waits. */
export abstract class CompactionQueue implements CompactionExecutor {
  /** Resolves once the job before is over, however it ended. */
  #previous: Promise<unknown> = Promise.resolve();
  #isRunning = false;
  #isClosed = false;
  #urgentCount = 0;
  readonly #lifted = new WeakSet<CompactionJob>();
  /** The running and waiting jobs, and whether a stall is near in their trees. */
  readonly #stallsNear = new Map<CompactionJob, boolean>();

  run(job: CompactionJob): Promise<CompactionOutcome> {
    const isUrgent = job.ioBytesPerSecond === 0;
    if (isUrgent) {
      this.#urgentCount++;
      this.#liftRunning();
    }
    this.#stallsNear.set(job, false);
    if (job.isStallNear === true) this.hurry(job);
    const outcome = this.#previous.then(async () => {
      if (isUrgent) this.#urgentCount--;
      if (this.#isClosed) throw closed();
      const paced = this.#stallsNear.values().some(Boolean) ? { ...job, isStallNear: true } : job;
      const isLifted = this.#urgentCount > 0 || this.#lifted.has(job);
      this.#isRunning = true;
      try {
        return await this.start(isLifted ? { ...paced, ioBytesPerSecond: 0 } : paced);
      } finally {
        this.#stallsNear.delete(job);
        this.#isRunning = false;
      }
    });
    this.#previous = outcome.catch(() => {});
    return outcome;
  }

  lift(job: CompactionJob): void {
    this.#lifted.add(job);
    // It may still wait behind another one.
    this.#liftRunning();
  }

  hurry(job: CompactionJob): void {
    if (!this.#stallsNear.has(job)) return;
    this.#stallsNear.set(job, true);
    if (this.#isRunning) this.hurryStarted?.();
  }

  close(): void {
    this.#isClosed = true;
    this.stop(closed());
  }

  protected get isClosed(): boolean {
    return this.#isClosed;
  }

  #liftRunning(): void {
    if (this.#isRunning) this.liftStarted();
  }

  /** Merges. Called once the job before is over. */
  protected abstract start(job: CompactionJob): Promise<CompactionOutcome>;
  /** Takes the limit away from the job that was started. */
  protected abstract liftStarted(): void;
  /** Tells the job that was started that a stall is near. */
  protected hurryStarted?(): void;
  /** Makes the job that was started reject, if it still runs. Nothing is started afterwards. */
  protected abstract stop(reason: StorageError): void;
}

/** Merges in the calling thread, some milliseconds at a time. */
export class InlineCompactionExecutor extends CompactionQueue {
  readonly #disk: Disk;
  readonly #clock: Clock;
  #pacer: IoPacer | undefined;

  constructor({ disk, clock }: { readonly disk: Disk; readonly clock: Clock }) {
    super();
    this.#disk = disk;
    this.#clock = clock;
  }

  protected override start(job: CompactionJob): Promise<CompactionOutcome> {
    this.#pacer = new IoPacer(this.#clock, job.ioBytesPerSecond);
    return compact(job, { disk: this.#disk, pacer: this.#pacer });
  }

  protected override liftStarted(): void {
    this.#pacer?.lift();
  }

  protected override hurryStarted(): void {
    if (this.#pacer !== undefined) this.#pacer.isStallNear = true;
  }

  protected override stop(reason: StorageError): void {
    this.#pacer?.cancel(reason);
  }
}

function closed(): StorageError {
  return new StorageError("closed", "Cannot merge: the executor was closed");
}
