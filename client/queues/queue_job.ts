/**
 * A worker's run of one job: it calls the handler, extends the lease meanwhile, and then settles the delivery.
 *
 * The first rule that applies decides:
 *
 * 1. A commit of the handler has acknowledged the job: nothing is left to do.
 * 2. The worker has aborted the job: it is released without counting the attempt.
 * 3. The handler failed because the worker's cluster refused a request or was unreachable: it is released as refused.
 * 4. The handler threw, called `release`, or may have returned with its work undone: the job is released.
 * 5. The job is acknowledged.
 *
 * @module
 */
import { ignoreFailure } from "../connection/session.ts";
import { withChecks } from "../arguments/checked_calls.ts";
import { jobSignatures } from "../arguments/signatures.ts";
import type { Timed } from "../connection/connection.ts";
import { AnkyloError } from "../core/errors.ts";
import { type Failure, failureOf, isFrom } from "../core/failures.ts";
import { FaultTolerance } from "../core/fault_tolerance.ts";
import type { Backoff } from "./queue_backoff.ts";
import type { QueueCalls } from "./queue_calls.ts";
import { deliveries, Delivery, type DeliveryObserver } from "./queue_delivery.ts";
import { Renewal } from "../locks/renewal.ts";
import { elapsedMs, type Instant, instant, now, sleep } from "../core/time.ts";
import type { Duration, Job, Key, LeasedItem, Releasing } from "../types.ts";
import { parse } from "../schemas/schemas.ts";
import type { SharedTakes } from "./shared_takes.ts";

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
/** Time for a healthy cluster to extend a lease. */
const probeMs = 1_000;
const causeDepthMax = 8;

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
      if (delivery.isInterrupted) return this.#endHandler();
      const renew = (options: Timed) => this.#extend(options);
      this.#renewal = new Renewal(calls.connection, {
        ttlMs: leaseMs,
        since,
        graceMs: 0,
        renew,
        isHeldUp: () => delivery.isCommitting,
      });
      const { signal } = this.#renewal;
      const value = await parse(key, calls.connection.json.exact(this.#item.value, calls.name));
      signal.throwIfAborted();
      await handler(this.#job = this.#jobOf(value, signal));
      if (!delivery.isInterrupted && !delivery.isAcknowledged) this.#checkFinished(signal);
      if (!this.#release && !delivery.commitError) this.#context.backoff.reset();
      this.#endHandler();
    } catch (error) {
      this.#endHandler();
      if (!this.#isInterruption(error)) this.#context.report(error, this.#job);
      if (!delivery.isInterrupted) this.#release = await this.#releaseAfter(error);
    }
  }

  /** Acknowledges or releases the delivery, unless `interrupt` does. Never rejects. */
  async settle(): Promise<void> {
    const { calls, report, unsettled, stopping, onSettled } = this.#context;
    if (this.#delivery.isInterrupted) return;
    let tolerance: FaultTolerance | undefined;
    // An expired delivery stays valid until the job is taken again, so this outlasts an outage.
    for (let isRepeated = false;; isRepeated = true) {
      try {
        const problem = await this.#end(isRepeated);
        if (problem) report(problem, this.#job);
        break;
      } catch (error) {
        tolerance ??= new FaultTolerance(calls.connection.timeoutMsOf());
        const isTolerated = tolerance.tolerates(error);
        if (!isRepeated || !isTolerated) report(error, this.#job);
        if (!isTolerated) break;
        const { kind, remedy } = failureOf(error);
        if (kind !== "diskFull" && kind !== "quota") unsettled.add(this);
        // Unlike a refused batch, a refused extension makes the server reclaim space.
        else if (!this.#release && !stopping.aborted) await this.#extend({}).catch(ignoreFailure);
        // A refusal of access has not had its timeout yet, so a stop waits for that.
        const ending = remedy === "access" ? calls.connection.closing.signal : stopping;
        await sleep(settlePauseMs, ending).catch(() => {});
        if (ending.aborted) break;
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

  #endHandler(): void {
    this.#hasEnded = true;
    this.#cleanup?.abort();
    void this.#renewal?.stop();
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
        this.#release = options;
      },
    };
    deliveries.set(job, this.#delivery);
    return withChecks(job, "job.", jobSignatures);
  }

  async #extend(options: Timed): Promise<void> {
    const { signal } = this.#extending = new AbortController();
    await this.#delivery.extend(this.#context.lease, { ...options, signal });
  }

  /** Returns how the job is released after a failure. The handler's own options take precedence. */
  async #releaseAfter(error: unknown): Promise<Releasing> {
    const { calls, unsettled, backoff } = this.#context;
    const release = { reason: reasonOf(error), ...this.#release };
    const failures = [error, this.#delivery.commitError, this.#renewal?.signal.reason]
      .map((one) => failureBehind(one)).filter(({ remedy }) => remedy !== "none");
    if (failures.length === 0 || release.dead || release.interrupted !== undefined) return release;
    unsettled.add(this);
    // Without a run, even a job with one attempt keeps it.
    if (!this.#renewal) return { interrupted: true, ...release };
    const refusal =
      failures.find((one) => !one.isAmbiguous && isFrom(one, calls.connection.endpoints)) ??
        await this.#probe();
    if (refusal?.scope === "cluster") backoff.refuse();
    return refusal ? { refused: true, ...release } : release;
  }

  /** Decides an ambiguous failure: it is the job's own unless the worker's next request fails too. Returns that failure. */
  async #probe(): Promise<Failure | undefined> {
    const failure = await this.#extend({ endsAt: now() + probeMs }).then(
      () => undefined,
      failureOf,
    );
    return failure?.remedy === "none" ? undefined : failure;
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
    const message = "Cannot acknowledge the job: it was redelivered or cancelled";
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
    this.#release = await this.#releaseAfter(reason);
    if (!await this.#delivery.release({ ...this.#release, endsAt })) return undefined;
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

/** Returns the classification of the client's error that a handler has thrown, or has wrapped as a `cause`. */
function failureBehind(error: unknown, depth: number = 0): Failure {
  const failure = failureOf(error);
  const cause = error instanceof AnkyloError ? undefined : (error as Error | undefined)?.cause;
  return failure.kind === "caller" && cause && depth < causeDepthMax
    ? failureBehind(cause, depth + 1)
    : failure;
}
