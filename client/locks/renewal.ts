/**
 * Renews a lock or a lease, and reports its loss before the server can end it.
 *
 * The server counts a TTL from when it receives a renewal, so this counts from when the last acknowledged one was sent.
 *
 * @module
 */
import { addAbortListener } from "../core/abort_listeners.ts";
import type { Connection, Timed } from "../connection/connection.ts";
import { AnkyloError } from "../core/errors.ts";
import { classified, type Endpoints } from "../core/failures.ts";
import { FaultTolerance } from "../core/fault_tolerance.ts";
import { host, type Timer } from "../core/host.ts";
import { RenewalSlots } from "./renewal_slots.ts";
import {
  alarm,
  elapsedMs,
  type Instant,
  instant,
  millisecondsOf,
  now,
  pauseBefore,
} from "../core/time.ts";
import type { Duration, Holding } from "../types.ts";

/** Options of a {@linkcode Renewal}. */
export interface RenewalOptions {
  readonly ttlMs: number;
  /** When the request that began the TTL was sent. */
  readonly since: Instant;
  /** From {@linkcode graceMsOf}. */
  readonly graceMs: number;
  /** Aborts the holder's signal. Renewals continue until `stop`, because the holder may still be working. */
  readonly signal?: AbortSignal;
  /** Keeps renewing after the deadline has aborted the signal: a server that was down has ended nothing. */
  readonly outlastsDeadline?: boolean;
  /** Tells whether renewals wait for another request of the holder, so that a missed deadline proves no outage. */
  isHeldUp?(): boolean;
  renew(options: Timed): Promise<unknown>;
}

const slotsByClient = new WeakMap<Connection, RenewalSlots>();

/** The share of a TTL that a holder relies on. The rest allows for late timers and for clocks that differ in rate. */
const trustedShare = 0.9;
/** Timers ignore a suspension of the machine, so the wall clock is checked this often. */
const checkMsMax = 1_000;
const attemptMsMin = 250;

/** The renewals of each client. One listener serves them all. */
const running = new WeakMap<Connection, Set<Renewal>>();

/** Reads the `grace` option. @throws {AnkyloError} if it leaves no time for renewals. */
export function graceMsOf(grace: Duration | undefined, ttlMs: number): number {
  const graceMs = grace ? millisecondsOf(grace) : 0;
  if (graceMs <= ttlMs / 3) return graceMs;
  throw new AnkyloError(
    "invalid",
    `Cannot use a grace of ${grace}: the limit is a third of the TTL`,
  );
}

/** Renews after each third of a TTL, until it is stopped or the TTL may have run out. */
export class Renewal implements Holding {
  readonly signal: AbortSignal;
  /** Resolves with the reason once renewals have ended for good, other than by `stop`. */
  readonly ended: Promise<unknown>;
  readonly #end: (reason: unknown) => void;
  readonly #options: RenewalOptions;
  readonly #siblings: Set<Renewal>;
  readonly #slots: RenewalSlots;
  readonly #lost: ReturnType<typeof alarm>;
  readonly #endpoints: Endpoints;
  readonly #tolerance: FaultTolerance;
  #since: Instant;
  /** How long the last acknowledged request took. */
  #latencyMs: number;
  #timer: Timer | undefined;
  #timerDueAt = Infinity;
  /** How late the timers have been since the last acknowledgment, because this process was busy or paused. */
  #stalledMs = 0;
  #renewing: Promise<void> | undefined;
  #lastFailure: unknown;
  #isStopped = false;
  #wasLate = false;

  constructor(connection: Connection, options: RenewalOptions) {
    this.#options = options;
    this.#endpoints = connection.endpoints;
    this.#tolerance = new FaultTolerance(connection.timeoutMsOf());
    this.#since = options.since;
    this.#latencyMs = elapsedMs(options.since);
    ({ promise: this.ended, resolve: this.#end } = Promise.withResolvers<unknown>());
    this.#lost = alarm(Infinity, options.signal);
    this.signal = checkedOnRead(this.#lost.signal, () => this.#checkDeadline());
    this.#siblings = Renewal.#runningOf(connection).add(this);
    this.#slots = slotsByClient.get(connection) ?? new RenewalSlots();
    slotsByClient.set(connection, this.#slots);
    const closing = connection.closing.signal;
    if (closing.aborted) this.lose(closing.reason);
    else this.#tick();
  }

  static #runningOf(connection: Connection): Set<Renewal> {
    const known = running.get(connection);
    if (known) return known;
    const all = new Set<Renewal>();
    const { signal } = connection.closing;
    addAbortListener(signal, () => all.forEach((one) => one.lose(signal.reason)));
    running.set(connection, all);
    return all;
  }

  get remainingMs(): number {
    return Math.max(0, this.#options.ttlMs * trustedShare - elapsedMs(this.#since));
  }

  /** Time for a renewal: until the signal aborts, unless it has already. */
  get #leftMs(): number {
    const { ttlMs, graceMs } = this.#options;
    return this.#wasLate ? ttlMs : this.remainingMs - graceMs;
  }

  get #overdueMs(): number {
    return Math.max(0, now() - this.#timerDueAt);
  }

  /** Stops renewing. The result resolves once no renewal is in flight. */
  stop(): Promise<void> | undefined {
    this.#isStopped = true;
    host.clearTimeout(this.#timer);
    this.#lost.clear();
    this.#siblings.delete(this);
    return this.#renewing;
  }

  /** Stops renewing, and aborts the signal. */
  lose(reason: unknown): void {
    this.stop();
    this.#lost.abort(reason);
    this.#end(reason);
  }

  #checkDeadline(): void {
    if (this.#isStopped || this.#leftMs > 0) return;
    const message = "Cannot renew in time: the server may end the lease";
    const error = new AnkyloError(
      "unavailable",
      message,
      { code: "not_renewed" },
      this.#lastFailure,
    );
    const wasStalled = this.#stalledMs + this.#overdueMs > this.#options.ttlMs / 10 ||
      this.#options.isHeldUp?.();
    classified(error, wasStalled ? "timeout" : "unreachable", { endpoints: this.#endpoints });
    if (!this.#options.outlastsDeadline) return this.lose(error);
    this.#wasLate = true;
    this.#lost.abort(error);
  }

  #tick(): void {
    host.clearTimeout(this.#timer);
    this.#checkDeadline();
    if (this.#isStopped) return;
    this.#stalledMs += this.#overdueMs;
    const dueMs = this.#options.ttlMs / 3 - elapsedMs(this.#since);
    if (dueMs <= 0) {
      this.#renewing ??= this.#slots.run(() => this.#renew()).then(
        () => {
          this.#renewing = undefined;
          this.#tick();
        },
      );
    }
    const delayMs = Math.min(checkMsMax, this.#renewing ? this.#leftMs : dueMs);
    this.#timerDueAt = now() + delayMs;
    this.#timer = host.setTimeout(() => this.#tick(), Math.max(1, delayMs));
  }

  async #renew(): Promise<void> {
    if (this.#isStopped) return;
    const sent = instant();
    try {
      // Short attempts, so that a frozen node leaves time for the others.
      const attemptMsMax = Math.max(attemptMsMin, this.#options.ttlMs / 10, 2 * this.#latencyMs);
      const endsAt = now() + this.#leftMs;
      await this.#options.renew({ endsAt, attemptMsMax, lane: "none", isBackground: true });
      this.#since = sent;
      this.#latencyMs = elapsedMs(sent);
      this.#stalledMs = 0;
      this.#tolerance.reset();
    } catch (error) {
      if (this.#isStopped) return;
      if (!this.#tolerance.tolerates(error)) return this.lose(error);
      this.#lastFailure = error;
      await pauseBefore(4, this.#leftMs);
    }
  }
}

/** Makes a signal run `check` whenever it is asked. After a pause, the holder's code may run before any timer does. */
function checkedOnRead(signal: AbortSignal, check: () => void): AbortSignal {
  const inherited = Object.getPrototypeOf(signal);
  const checked = (name: string): PropertyDescriptor => ({
    get() {
      check();
      return Reflect.get(inherited, name, signal);
    },
  });
  return Object.defineProperties(signal, {
    aborted: checked("aborted"),
    throwIfAborted: checked("throwIfAborted"),
  });
}
