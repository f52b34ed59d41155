/**
 * The worker loop of a queue.
 *
 * One take is in flight at a time, for as many items as there are free slots. A take is never abandoned, because it
 * may have leased items. It waits only briefly instead, which bounds the time that a stop needs.
 *
 * @module
 */
import { AnkyloError } from "./errors.ts";
import { host } from "./host.ts";
import { itemCountMax, type QueueCalls } from "./queue_calls.ts";
import { elapsedMs, type Instant, instant, Renewal } from "./renewal.ts";
import { alarm, millisecondsOf, now, sleep } from "./time.ts";
import type {
  Duration,
  Job,
  Key,
  LeasedItem,
  QueueWorker,
  Releasing,
  WorkOptions,
} from "./types.ts";
import { warn } from "./warnings.ts";
import { nameOf, parse } from "./wire.ts";

/** What a worker does. */
export interface Work {
  /** The queue's name and schema. */
  readonly key: Key;
  readonly handler: (job: Job) => unknown;
  readonly options: WorkOptions;
}

const waitMsMax = 1_000;
const leaseMsMin = 100;
const retryMsMax = 1_000;
/** An acknowledgment is retried for the length of the lease, within these bounds. */
const settleMsMin = 10_000;
const settleMsMax = 60_000;

/** Starts a worker. @throws {AnkyloError} `invalid`. */
export function startWorker(calls: QueueCalls, work: Work): QueueWorker {
  const loop = new WorkLoop(calls, work);
  const done = loop.run();
  // `onError` has heard of it.
  done.catch(() => {});
  const stop = async ({ grace }: { readonly grace?: Duration } = {}) => {
    const late = alarm(grace ? millisecondsOf(grace) : Infinity);
    late.signal.onabort = () =>
      loop.abort(new AnkyloError("unavailable", "The worker is stopping", { code: "stopping" }));
    loop.stop();
    await done.catch(() => {});
    late.clear();
  };
  return { done, stop, [Symbol.asyncDispose]: () => stop() };
}

/** Returns an error as the reason of a release. */
export function reasonOf(error: unknown): string {
  try {
    return String((error as Error | undefined)?.message || error);
  } catch {
    return "unknown error";
  }
}

class WorkLoop {
  readonly #calls: QueueCalls;
  readonly #work: Work;
  readonly #concurrency: number;
  readonly #lease: Duration;
  readonly #leaseMs: number;
  /** One for each running handler. */
  readonly #aborters = new Set<AbortController>();
  /** Jobs that are running, or being acknowledged or released. */
  #openCount = 0;
  readonly #stopping = new AbortController();
  #aborted: { readonly reason: unknown } | undefined;
  #wake = () => {};

  constructor(calls: QueueCalls, work: Work) {
    const { concurrency = 1, lease = "30s" } = work.options;
    this.#calls = calls;
    this.#work = work;
    this.#concurrency = concurrency;
    this.#lease = lease;
    this.#leaseMs = millisecondsOf(lease);
    const rule = typeof work.handler !== "function"
      ? "the handler must be a function"
      : !Number.isInteger(concurrency) || concurrency < 1
      ? "concurrency must be a positive integer"
      : this.#leaseMs < leaseMsMin && `the lease must be at least ${leaseMsMin}ms`;
    if (rule) throw new AnkyloError("invalid", `Cannot start a worker: ${rule}`);
  }

  stop(): void {
    this.#stopping.abort();
    this.#wake();
  }

  /** Stops, and aborts the signals of all jobs. */
  abort(reason: unknown): void {
    this.#aborted ??= { reason };
    this.stop();
    for (const aborter of this.#aborters) aborter.abort(reason);
  }

  async run(): Promise<void> {
    const ending = alarm(
      Infinity,
      this.#work.options.signal,
      this.#calls.connection.closing.signal,
    );
    const abort = () => this.abort(ending.signal.reason);
    if (ending.signal.aborted) abort();
    ending.signal.onabort = abort;
    try {
      await this.#takeUntilStopped();
    } finally {
      while (this.#openCount > 0) await this.#change();
      ending.clear();
    }
  }

  async #takeUntilStopped(): Promise<void> {
    const { signal: stopping } = this.#stopping;
    const { signal } = this.#calls.connection.closing;
    const wait = `${Math.ceil(Math.min(waitMsMax, this.#leaseMs / 4))}ms` as const;
    for (let failureCount = 0; !stopping.aborted;) {
      // A slot is free while its item is acknowledged, unless acknowledgments fall behind.
      const freeCount = Math.min(
        this.#concurrency - this.#aborters.size,
        3 * this.#concurrency - this.#openCount,
        itemCountMax,
      );
      if (freeCount <= 0) {
        await this.#change();
        continue;
      }
      const since = instant();
      try {
        // Once it is stopping, a failed attempt is the last.
        const failed = () => stopping.throwIfAborted();
        const items = await this.#calls.take(freeCount, {
          lease: this.#lease,
          wait,
          signal,
          failed,
        });
        for (const item of items) this.#process(item, since).catch((error) => this.#report(error));
        failureCount = 0;
      } catch (error) {
        if (stopping.aborted) return;
        const isFatal = !(error instanceof AnkyloError) || /^(invalid|denied)$/.test(error.code);
        if (isFatal || failureCount++ === 0) this.#report(error);
        if (isFatal) throw error;
        await sleep(retryMsMax * (1 + host.random()) / 2, stopping).catch(() => {});
      }
    }
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#wake = resolve);
  }

  /** Runs one item, and acknowledges or releases it. */
  async #process({ id, value, tries, reason }: LeasedItem, since: Instant): Promise<void> {
    const calls = this.#calls;
    const aborter = new AbortController();
    if (this.#aborted) aborter.abort(this.#aborted.reason);
    this.#aborters.add(aborter);
    this.#openCount++;
    const renew = async (options = {}) => ({ id } = await calls.extend(id, this.#lease, options));
    let renewal: Renewal | undefined;
    let job: Job | undefined;
    let release: Releasing | undefined;
    try {
      // After a slow take, too little of the lease may be certain.
      if (elapsedMs(since) > this.#leaseMs / 2) {
        since = instant();
        await renew();
      }
      const terms = { ttlMs: this.#leaseMs, since, graceMs: 0, signal: aborter.signal, renew };
      renewal = new Renewal(calls.connection, terms);
      const parsed = await parse(this.#work.key, value);
      renewal.signal.throwIfAborted();
      job = {
        value: parsed,
        tries,
        reason,
        signal: renewal.signal,
        release: (options = {}) => void (release = options),
      };
      await this.#work.handler(job);
    } catch (error) {
      release = { reason: reasonOf(error), ...release };
      this.#report(error, job);
    }
    this.#aborters.delete(aborter);
    this.#wake();
    // An extension in flight changes the ID.
    await renewal?.stop();
    const endsAt = now() + Math.max(settleMsMin, Math.min(this.#leaseMs, settleMsMax));
    // An item that arrived after an abort has not failed.
    const settling = job === undefined && aborter.signal.aborted
      ? calls.giveBack(id, { reason, endsAt })
      : this.#settle(id, release, endsAt);
    await settling.catch((error) => this.#report(error, job));
    this.#openCount--;
    this.#wake();
  }

  async #settle(id: string, release: Releasing | undefined, endsAt: number): Promise<void> {
    if (release) await this.#calls.release(id, { ...release, endsAt });
    else if (!await this.#calls.ack(id, { endsAt })) {
      const message = "Cannot acknowledge the item: its lease expired, and it was redelivered";
      throw new AnkyloError("gone", message, { code: "not_found" });
    }
  }

  #report(error: unknown, job?: Job): void {
    const { key, options: { onError } } = this.#work;
    // An error in the callback must not end the loop.
    if (onError) queueMicrotask(() => onError(error, job));
    else warn(`queue ${nameOf(key)}: ${reasonOf(error)}`);
  }
}
