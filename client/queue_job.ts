/**
 * A worker's run of one job: it calls the handler, extends the lease meanwhile, and then settles the delivery.
 *
 * The first rule that applies decides:
 *
 * 1. A commit of the handler has acknowledged the job: nothing is left to do.
 * 2. The worker has aborted the job: it is released without counting the attempt.
 * 3. The handler failed because the database refused a request: likewise, and the worker backs off.
 * 4. The handler threw, called `release`, or may have returned with its work undone: the job is released.
 * 5. The job is acknowledged.
 *
 * @module
 */
import type { Timed } from "./connection.ts";
import { AnkyloError } from "./errors.ts";
import { type Backoff, isRefusal } from "./queue_backoff.ts";
import type { QueueCalls } from "./queue_calls.ts";
import { deliveries, Delivery, type DeliveryObserver } from "./queue_delivery.ts";
import { Renewal } from "./renewal.ts";
import { elapsedMs, type Instant, instant, now, sleep } from "./time.ts";
import type { Duration, Job, Key, LeasedItem, Releasing } from "./types.ts";
import { parse } from "./schemas.ts";
import type { SharedTakes } from "./shared_takes.ts";
import { checkOnly } from "./warnings.ts";

/** What the jobs of one worker share. */
export interface JobContext {
  readonly calls: QueueCalls;
  readonly takes: SharedTakes;
  /** The queue's name and schema. */
  readonly key: Key;
  readonly handler: (job: Job) => unknown;
  readonly lease: Duration;
  readonly leaseMs: number;
  readonly backoff: Backoff;
  /** Runs whose acknowledgment or release is failing. A take could redeliver their jobs, at the cost of an attempt. */
  readonly unsettled: Set<JobRun>;
  readonly stopping: AbortSignal;
  report(error: unknown, job?: Job): void;
  /** Called once for each job, when the worker has no further request to send for it. */
  onSettled(): void;
}

/** A stopping worker retries an acknowledgment for the length of the lease, within these bounds. */
const settleMsMin = 10_000;
const settleMsMax = 60_000;
const settlePauseMs = 500;
/** Time for an aborted handler to end before other workers can get its job. */
const cleanupMs = 250;
/** Time for the release of an aborted job. Closing the client waits for it. */
const giveBackMs = 5_000;

/** Returns an error as the reason of a release. */
export function reasonOf(error: unknown): string {
  try {
    return String((error as Error | undefined)?.message || error);
  } catch {
    return "unknown error";
  }
}

/** Call `handle` and then `settle`. `interrupt` may come before or during `handle`. */
export class JobRun implements DeliveryObserver {
  readonly #context: JobContext;
  readonly #item: LeasedItem;
  readonly #delivery: Delivery;
  #renewal: Renewal | undefined;
  /** Cancels the latest extension. */
  #extending: AbortController | undefined;
  /** Ends the wait for an aborted handler. */
  #cleanup: AbortController | undefined;
  #job: Job | undefined;
  #release: Releasing | undefined;
  /** A handler that never obtained its signal cannot have been cut short by it. */
  #hasReadSignal = false;
  #hasEnded = false;
  /** Set from when an extension is sent until the database has granted it, or has found the job gone. */
  #isExtensionRefused = false;

  constructor(context: JobContext, item: LeasedItem) {
    this.#context = context;
    this.#item = item;
    this.#delivery = new Delivery(context.calls, item, this);
  }

  /** Runs the handler. Never rejects. @param since When the take was sent. */
  async handle(since: Instant): Promise<void> {
    const { calls, key, handler, leaseMs } = this.#context;
    const delivery = this.#delivery;
    try {
      // After a slow take, too little of the lease may be certain.
      if (!delivery.isInterrupted && elapsedMs(since) > leaseMs / 2) {
        since = instant();
        await this.#extend({});
      }
      if (delivery.isInterrupted) return;
      const renew = (options: Timed) => this.#extend(options);
      this.#renewal = new Renewal(calls.connection, { ttlMs: leaseMs, since, graceMs: 0, renew });
      const { signal } = this.#renewal;
      const value = await parse(key, this.#item.value);
      signal.throwIfAborted();
      await handler(this.#job = this.#jobOf(value, signal));
      if (!delivery.isInterrupted && !delivery.isAcknowledged) this.#checkFinished(signal);
      if (!this.#release && !delivery.isCommitRefused) this.#context.backoff.reset();
    } catch (error) {
      this.#release = this.#releaseAfter(error);
      if (!this.#isInterruption(error)) this.#context.report(error, this.#job);
    } finally {
      this.#hasEnded = true;
      this.#cleanup?.abort();
      void this.#renewal?.stop();
    }
  }

  /** Acknowledges or releases the delivery, unless `interrupt` does. Never rejects. */
  async settle(): Promise<void> {
    const { report, unsettled, stopping, onSettled } = this.#context;
    if (this.#delivery.isInterrupted) return;
    // An expired delivery stays valid until the job is taken again, so this outlasts an outage.
    for (let isRepeated = false;; isRepeated = true) {
      try {
        const problem = await this.#end(isRepeated);
        if (problem) report(problem, this.#job);
        break;
      } catch (error) {
        if (!isRepeated || !isRefusal(error)) report(error, this.#job);
        if (!isRefusal(error)) break;
        if ((error as AnkyloError).problem?.status !== 507) unsettled.add(this);
        // Unlike a refused batch, a refused extension makes the server reclaim space.
        else if (!this.#release && !stopping.aborted) await this.#extend({}).catch(() => {});
        await sleep(settlePauseMs, stopping).catch(() => {});
        if (stopping.aborted) break;
      }
    }
    unsettled.delete(this);
    onSettled();
  }

  /** Aborts the handler's signal, stops extending, and releases the job even if the handler continues. */
  interrupt(reason: unknown): void {
    if (this.#hasEnded || this.#delivery.isInterrupted) return;
    this.#delivery.isInterrupted = true;
    this.#extending?.abort(reason);
    this.#renewal?.lose(reason);
    const { calls, report, onSettled } = this.#context;
    calls.connection.during(() => this.#giveBack())
      .finally(onSettled).catch((error) => report(error, this.#job));
  }

  onAcknowledged(): void {
    void this.#renewal?.stop();
  }

  onLost(error: AnkyloError): void {
    this.#renewal?.lose(error);
  }

  #jobOf(value: unknown, signal: AbortSignal): Job {
    const { jobId, tries, reason } = this.#item;
    const onRead = () => this.#hasReadSignal = true;
    const job: Job = {
      jobId,
      value,
      tries,
      reason,
      get signal() {
        onRead();
        return signal;
      },
      release: (options = {}) => {
        checkOnly("job.release", options, ["reason", "delay", "dead", "interrupted"]);
        this.#release = options;
      },
    };
    deliveries.set(job, this.#delivery);
    return job;
  }

  async #extend(options: Timed): Promise<void> {
    const { signal } = this.#extending = new AbortController();
    this.#isExtensionRefused = true;
    try {
      await this.#delivery.extend(this.#context.lease, { ...options, signal });
      this.#isExtensionRefused = false;
    } catch (error) {
      this.#isExtensionRefused = isRefusal(error);
      throw error;
    }
  }

  /** Returns how the job is released after a failure. The handler's own options take precedence. */
  #releaseAfter(error: unknown): Releasing {
    const release = { reason: reasonOf(error), ...this.#release };
    const isRefused = isRefusal(error) || this.#delivery.isCommitRefused ||
      (this.#isExtensionRefused && this.#renewal?.signal.reason !== undefined);
    if (!isRefused || release.dead) return release;
    this.#context.unsettled.add(this);
    return { interrupted: true, delay: `${this.#context.backoff.refuse()}ms`, ...release };
  }

  /** Returns the error to report, if any. @param isRepeated An earlier request may have ended the delivery. */
  async #end(isRepeated: boolean): Promise<AnkyloError | undefined> {
    const delivery = this.#delivery;
    const endsAt = now() + Math.max(settleMsMin, Math.min(this.#context.leaseMs, settleMsMax));
    if (delivery.isAcknowledged) return undefined;
    if (this.#release) return void await delivery.release({ ...this.#release, endsAt });
    if (delivery.hasUnresolvedCommit) return await this.#releaseUncommitted(endsAt);
    const { calls, takes, stopping } = this.#context;
    // A stop does not wait for the takes of other workers.
    const sender = isRepeated || stopping.aborted ? calls : takes;
    if (await delivery.ack({ endsAt }, sender) || isRepeated) return undefined;
    const message = "Cannot acknowledge the item: it was redelivered or cancelled";
    return new AnkyloError("gone", message, { code: "not_found" });
  }

  /** Throws if the handler may have returned early because its lease was not renewed. */
  #checkFinished(signal: AbortSignal): void {
    // Unlike `aborted`, `reason` does not check the deadline, so it tells what the handler can have seen.
    if (this.#hasReadSignal && !this.#release && signal.reason !== undefined) throw signal.reason;
  }

  /** Returns true for an error that only passes on the worker's own abort. */
  #isInterruption(error: unknown): boolean {
    if (!this.#delivery.isInterrupted) return false;
    const reason = this.#renewal?.signal.reason;
    return !this.#job || error === reason || (error as Error | undefined)?.cause === reason;
  }

  /** A plain acknowledgment could end the job without the effects of its commit. */
  async #releaseUncommitted(endsAt: number): Promise<AnkyloError | undefined> {
    const reason = "The handler returned before its commit had succeeded";
    if (!await this.#delivery.release({ ...this.#releaseAfter(reason), endsAt })) return undefined;
    return new AnkyloError("unavailable", reason, { code: "not_committed" });
  }

  /** A commit in flight ends first, and leaves nothing to release if it succeeds. */
  async #giveBack(): Promise<void> {
    if (this.#renewal) {
      this.#cleanup = new AbortController();
      await sleep(cleanupMs, this.#cleanup.signal).catch(() => {});
    }
    const { reason } = this.#item;
    await this.#delivery.release({ interrupted: true, reason, endsAt: now() + giveBackMs });
  }
}
