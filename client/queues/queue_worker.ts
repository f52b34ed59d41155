/**
 * The worker loop of a queue.
 *
 * It has one take at a time, for as many items as there are free slots. `shared_takes.ts` sends it.
 *
 * @module
 */
import { withChecks } from "../arguments/checked_calls.ts";
import { workerSignatures } from "../arguments/signatures.ts";
import { onAbort } from "../core/abort_listeners.ts";
import type { Connection } from "../connection/connection.ts";
import { AnkyloError } from "../core/errors.ts";
import { failureOf } from "../core/failures.ts";
import { FaultTolerance } from "../core/fault_tolerance.ts";
import { host, type Timer } from "../core/host.ts";
import { Backoff } from "./queue_backoff.ts";
import { itemCountMax, type QueueCalls } from "./queue_calls.ts";
import { type JobContext, JobRun, reasonOf } from "./queue_job.ts";
import { SharedTakes, type Taker } from "./shared_takes.ts";
import { alarm, type Instant, millisecondsOf, sleep } from "../core/time.ts";
import type { Duration, Job, Key, LeasedItem, QueueWorker, WorkOptions } from "../types.ts";
import { warn } from "../core/warnings.ts";
import { nameOf } from "../core/wire.ts";
import { observableEnd } from "./worker_end.ts";

/** What a worker does. */
export interface Work {
  /** The queue's name and schema. */
  readonly key: Key;
  readonly handler: (job: Job) => unknown;
  readonly options: WorkOptions;
}

const leaseMsMin = 100;
const retryMsMax = 1_000;
/** After an abort, a stop waits this long for releases and the last take. They then continue in the background. */
const overrunMsMax = 750;

/** The workers of each client. */
const loops = new WeakMap<Connection, Set<WorkLoop>>();

/** Starts a worker. @throws {AnkyloError} `invalid`. */
export function startWorker(calls: QueueCalls, work: Work): QueueWorker {
  const loop = new WorkLoop(calls, work);
  const done = observableEnd(
    loop.run(),
    (error) => warn(`the worker of queue ${calls.name} has ended: ${reasonOf(error)}`),
  );
  const stop = async ({ grace }: { readonly grace?: Duration } = {}) => {
    const late = alarm(grace === undefined ? Infinity : millisecondsOf(grace));
    late.signal.onabort = () =>
      loop.abort(new AnkyloError("unavailable", "The worker is stopping", { code: "stopping" }));
    loop.stop();
    await loop.stopped;
    late.clear();
  };
  const worker: QueueWorker = { done, stop, [Symbol.asyncDispose]: () => stop() };
  return withChecks(worker, "worker.", workerSignatures);
}

/** Aborts the workers of a client that is about to close, while it can still release their jobs. */
export function abortWorkers(connection: Connection, reason: unknown): void {
  const all = [...loops.get(connection) ?? []];
  const hasJobs = all.some((loop) => loop.hasJobs);
  for (const loop of all) loop.abort(reason);
  // A take in flight may receive a released job, and must release it again.
  if (hasJobs) void connection.during(() => Promise.all(all.map((loop) => loop.stopped)));
}

class WorkLoop implements Taker {
  /** Resolves once every job is settled, and at most `overrunMsMax` after an abort. */
  readonly stopped: Promise<void>;
  readonly #resolveStopped: () => void;
  readonly #calls: QueueCalls;
  readonly #work: Work;
  readonly #context: JobContext;
  readonly #concurrency: number;
  /** Jobs whose handlers are running. */
  readonly #running = new Set<JobRun>();
  /** Jobs that are not yet acknowledged or released. */
  #openCount = 0;
  readonly #stopping = new AbortController();
  #aborted: { readonly reason: unknown } | undefined;
  #overrunTimer: Timer | undefined;
  #wake = () => {};

  constructor(calls: QueueCalls, work: Work) {
    const { concurrency = 1, lease = "30s" } = work.options;
    this.#calls = calls;
    this.#work = work;
    this.#concurrency = concurrency;
    ({ promise: this.stopped, resolve: this.#resolveStopped } = Promise.withResolvers<void>());
    const leaseMs = millisecondsOf(lease);
    const rule = !Number.isInteger(concurrency) || concurrency < 1
      ? "concurrency must be a positive integer"
      : leaseMs < leaseMsMin && `the lease must be at least ${leaseMsMin}ms`;
    if (rule) throw new AnkyloError("invalid", `Cannot start a worker: ${rule}`);
    this.#context = {
      calls,
      takes: SharedTakes.join(calls, lease),
      key: work.key,
      handler: work.handler,
      lease,
      leaseMs,
      backoff: new Backoff(),
      unsettled: new Set(),
      stopping: this.#stopping.signal,
      report: (error, job) => this.#report(error, job),
      onSettled: () => {
        this.#openCount--;
        this.#wake();
      },
    };
  }

  get hasJobs(): boolean {
    return this.#openCount > 0;
  }

  get wantedCount(): number {
    if (!this.mayRetry || this.#context.backoff.remainingMs > 0) return 0;
    // A slot is free while its item is acknowledged, unless acknowledgments fall behind.
    return Math.min(
      this.#concurrency - this.#running.size,
      3 * this.#concurrency - this.#openCount,
      itemCountMax,
    );
  }

  /** False once it is stopping or has a job to give back. */
  get mayRetry(): boolean {
    return !this.#stopping.signal.aborted && this.#context.unsettled.size === 0;
  }

  stop(): void {
    this.#stopping.abort();
    this.#context.takes.update();
    this.#wake();
  }

  /** Stops, and interrupts all jobs. */
  abort(reason: unknown): void {
    if (this.#aborted) return;
    this.#aborted = { reason };
    this.#overrunTimer = host.setTimeout(this.#resolveStopped, overrunMsMax);
    this.stop();
    for (const run of this.#running) run.interrupt(reason);
  }

  async run(): Promise<void> {
    const { connection } = this.#calls;
    const siblings = loops.get(connection) ?? new Set();
    loops.set(connection, siblings.add(this));
    const removers = [
      onAbort(this.#work.options.signal, (reason) => this.abort(reason)),
      onAbort(connection.closing.signal, (reason) => this.abort(reason)),
    ];
    try {
      const taking = this.#takeUntilStopped();
      // A worker that is stopped at once still runs the jobs of its first take.
      this.#context.takes.flush();
      await taking;
    } finally {
      while (this.#openCount > 0) await this.#change();
      host.clearTimeout(this.#overrunTimer);
      this.#resolveStopped();
      siblings.delete(this);
      this.#context.takes.leave();
      for (const remove of removers) remove();
      // Handlers that ignore their signals.
      while (this.#running.size > 0) await this.#change();
    }
  }

  async #takeUntilStopped(): Promise<void> {
    const { signal: stopping } = this.#stopping;
    const { backoff, takes } = this.#context;
    const tolerance = new FaultTolerance(this.#calls.connection.timeoutMsOf());
    let hasStarted = false;
    for (let failureCount = 0; !stopping.aborted;) {
      const pauseMs = Math.ceil(backoff.remainingMs);
      if (this.wantedCount === 0) {
        const timer = pauseMs > 0 ? host.setTimeout(() => this.#wake(), pauseMs) : undefined;
        await this.#change();
        host.clearTimeout(timer);
        continue;
      }
      try {
        const { items, since } = await takes.take(this);
        for (const item of items) this.#process(item, since).catch((error) => this.#report(error));
        failureCount = 0;
        hasStarted = true;
        tolerance.reset();
      } catch (error) {
        if (stopping.aborted) return;
        const { kind } = failureOf(error);
        // A token that never had the permission is a mistake. A rejection, as after a restore, concerns one take.
        const mayContinue = (hasStarted || kind !== "forbidden") &&
          (tolerance.tolerates(error) || kind === "rejected");
        if (!mayContinue || failureCount++ === 0) this.#report(error);
        if (!mayContinue) throw error;
        await sleep(retryMsMax * (1 + host.random()) / 2, stopping).catch(() => {});
      }
    }
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#wake = resolve);
  }

  /** Runs one item, and acknowledges or releases it. */
  async #process(item: LeasedItem, since: Instant): Promise<void> {
    const run = new JobRun(this.#context, item);
    this.#running.add(run);
    this.#openCount++;
    if (this.#aborted) run.interrupt(this.#aborted.reason);
    await run.handle(since);
    this.#running.delete(run);
    this.#wake();
    await run.settle();
  }

  #report(error: unknown, job?: Job): void {
    const { key, options: { onError } } = this.#work;
    // An error in the callback must not end the loop.
    if (onError) queueMicrotask(() => onError(error, job));
    else warn(`queue ${nameOf(key)}: ${reasonOf(error)}`);
  }
}
