/**
 * The takes of all workers that have the same client, queue and lease duration.
 *
 * One request takes jobs for all workers that are waiting, and carries the acknowledgments that are ready. Such a
 * request does not long-poll and has a single attempt: if it fails or is slow, its acknowledgments are sent separately.
 * A request belongs to no worker, so none can cancel it or end its retries for the others.
 *
 * @module
 */
import type { Connection, Timed } from "../connection/connection.ts";
import { AnkyloError } from "../core/errors.ts";
import { failureOf, isFinal } from "../core/failures.ts";
import { host, type Timer } from "../core/host.ts";
import { itemCountMax, type QueueCalls, type Taken } from "./queue_calls.ts";
import { isOverLimit, TakeSeries } from "./take_series.ts";
import { type Instant, instant, millisecondsOf, now } from "../core/time.ts";
import type { Duration, LeasedItem } from "../types.ts";

/** A worker, as its takes see it. */
export interface Taker {
  /** How many jobs it wants now; at most `itemCountMax`. */
  readonly wantedCount: number;
  /** False if a failed attempt is to be its last. */
  readonly mayRetry: boolean;
}

/** One worker's part of a response. */
export interface Share {
  readonly items: readonly LeasedItem[];
  /** When the request was sent. */
  readonly since: Instant;
}

interface PendingTake {
  readonly taker: Taker;
  /** Its part of the request's limit. */
  count: number;
  resolve(share: Share): void;
  reject(error: unknown): void;
}

/** Whether a take has deleted an item, may have, or has left it unchanged. */
type AckOutcome = boolean | "unknown" | "unsent";

interface PendingAck {
  readonly id: string;
  resolve(outcome: AckOutcome): void;
}

/** With two, the client can handle one response while the server prepares the next. */
const promptCountMax = 2;
/** Further workers wait this long for a request to end, so that a distant or silent node does not hold them up. */
const gatherMsMax = 10;
const inFlightCountMax = 16;
/** The server's limit. */
const ackCountMax = 100;
/** A take is never abandoned, because it may have leased items. This bounds the time that a stop needs. */
const waitMsMax = 1_000;
/** Handlers that end together reach their takes and acknowledgments within this many microtasks. */
const gatherTickCount = 32;
/** Takes carry no acknowledgments for this long after they were rejected, as by a proxy. */
const rejectedMs = 60_000;

const instances = new WeakMap<Connection, Map<string, SharedTakes>>();

/** Call `join` for each worker, and `leave` once its jobs are settled. */
export class SharedTakes {
  readonly #calls: QueueCalls;
  readonly #name: string;
  readonly #lease: Duration;
  readonly #waitMs: number;
  #workerCount = 0;
  #takes: PendingTake[] = [];
  readonly #acks: PendingAck[] = [];
  /** The next requests continue these, which releases the jobs of their lost responses. */
  readonly #failedSeries: TakeSeries[] = [];
  #inFlightCount = 0;
  /** The acknowledgments of each request that carries some, until it ends or is late. */
  readonly #carried = new Set<readonly PendingAck[]>();
  #rejectedUntil = -Infinity;
  #isPlanned = false;
  #gatherTimer: Timer | undefined;

  private constructor(calls: QueueCalls, name: string, lease: Duration) {
    this.#calls = calls;
    this.#name = name;
    this.#lease = lease;
    this.#waitMs = Math.ceil(Math.min(waitMsMax, millisecondsOf(lease) / 4));
  }

  static join(calls: QueueCalls, lease: Duration): SharedTakes {
    const all = instances.get(calls.connection) ?? new Map<string, SharedTakes>();
    const name = `${millisecondsOf(lease)} ${calls.name}`;
    const shared = all.get(name) ?? new SharedTakes(calls, name, lease);
    instances.set(calls.connection, all.set(name, shared));
    shared.#workerCount++;
    return shared;
  }

  leave(): void {
    if (--this.#workerCount === 0) instances.get(this.#calls.connection)?.delete(this.#name);
  }

  /** Takes jobs for a worker, which may get none. */
  take(taker: Taker): Promise<Share> {
    return new Promise((resolve, reject) => {
      this.#takes.push({ taker, count: 0, resolve, reject });
      this.update();
    });
  }

  /** As `QueueCalls.ack`. Also returns true if the item is gone, and a failed take may have deleted it. */
  ack(id: string, options: Timed): Promise<boolean> {
    return this.#calls.connection.during(async () => {
      const outcome = await new Promise<AckOutcome>((resolve) => {
        this.#acks.push({ id, resolve });
        this.update();
      });
      if (typeof outcome === "boolean") return outcome;
      return await this.#calls.ack(id, options) || outcome === "unknown";
    });
  }

  /** Calls `flush` once the workers that are ready now have all asked. */
  update(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    void (async () => {
      for (let count = 0; count < gatherTickCount; count++) await undefined;
      this.#isPlanned = false;
      this.flush();
    })();
  }

  /** Sends what can be sent, and ends the unsent takes of workers that no longer want jobs. */
  flush(countMax: number = promptCountMax): void {
    this.#takes = this.#takes.filter((take) => {
      take.count = take.taker.wantedCount;
      if (take.count === 0) take.resolve({ items: [], since: instant() });
      return take.count > 0;
    });
    while (this.#takes.length > 0 && this.#inFlightCount < countMax) {
      const failedSeries = this.#failedSeries.shift();
      const takes = this.#nextTakes();
      this.#send(takes, failedSeries).catch((error) =>
        takes.forEach(({ reject }) => reject(error))
      );
    }
    this.#limitGathering();
    // Acknowledgments may wait for the next take, but never behind a long poll.
    const keptCount = this.#takes.length > 0 && this.#carried.size > 0 ? ackCountMax : 0;
    for (const { resolve } of this.#acks.splice(keptCount)) resolve("unsent");
  }

  #limitGathering(): void {
    if (this.#takes.length > 0 && this.#inFlightCount < inFlightCountMax) {
      this.#gatherTimer ??= host.setTimeout(() => {
        this.#gatherTimer = undefined;
        this.flush(inFlightCountMax);
      }, gatherMsMax);
    } else {
      host.clearTimeout(this.#gatherTimer);
      this.#gatherTimer = undefined;
    }
  }

  /** Sends one request for some workers. */
  async #send(takes: PendingTake[], failedSeries: TakeSeries | undefined): Promise<void> {
    const series = failedSeries ?? new TakeSeries();
    const mayCarry = failedSeries === undefined && now() >= this.#rejectedUntil;
    const acks = this.#acks.splice(0, mayCarry ? ackCountMax : 0);
    const since = instant();
    // Set if the request ends before its retries are used up.
    let isCutShort = acks.length > 0;
    this.#inFlightCount++;
    try {
      const taking = this.#calls.take(takes.reduce((sum, { count }) => sum + count, 0), {
        lease: this.#lease,
        wait: acks.length > 0 ? undefined : `${this.#waitMs}ms`,
        acks: acks.map(({ id }) => id),
        signal: this.#calls.connection.closing.signal,
        series,
        failed(error) {
          isCutShort ||= takes.some(({ taker }) => !taker.mayRetry);
          if (isCutShort) throw error;
        },
      });
      if (acks.length > 0) await this.#settleAcks(acks, taking);
      distribute(takes, { items: (await taking).items, since });
    } catch (error) {
      // A worker may get a long job from its next request, so its own series comes before those of stopped workers.
      if (takes.some(({ taker }) => taker.mayRetry)) this.#failedSeries.unshift(series);
      else this.#failedSeries.push(series);
      if (isSessionLost(error)) throw error;
      for (const take of takes.reverse()) {
        if (isCutShort && take.taker.mayRetry) this.#takes.unshift(take);
        else if (acks.length > 0) take.resolve({ items: [], since });
        else take.reject(error);
      }
    } finally {
      this.#inFlightCount--;
      this.update();
    }
  }

  #nextTakes(): PendingTake[] {
    // Another failed series needs a worker too.
    if (this.#failedSeries.length > 0) return this.#takes.splice(0, 1);
    let sum = 0;
    const end = this.#takes.findIndex(({ count }) => (sum += count) > itemCountMax);
    return this.#takes.splice(0, end < 0 ? Infinity : end);
  }

  /** Resolves the acknowledgments that a take carries. Never rejects. */
  async #settleAcks(acks: readonly PendingAck[], taking: Promise<Taken>): Promise<void> {
    const end = (outcomeAt: (at: number) => AckOutcome): void => {
      host.clearTimeout(timer);
      this.#carried.delete(acks);
      acks.forEach(({ resolve }, at) => resolve(outcomeAt(at)));
      this.update();
    };
    // A take waits long for a silent node, and these jobs' leases are no longer extended.
    const timer = host.setTimeout(() => end(() => "unknown"), this.#waitMs / 2);
    this.#carried.add(acks);
    try {
      const { acks: results } = await taking;
      end((at) => outcomeOf(results[at]));
    } catch (error) {
      const { kind, remedy } = failureOf(error);
      if (kind === "invalid" || remedy === "access") this.#rejectedUntil = now() + rejectedMs;
      const isUnapplied = (isFinal(error) && kind !== "caller") || isOverLimit(error);
      end(() => isUnapplied ? "unsent" : "unknown");
    }
  }
}

function outcomeOf({ deleted, code = "outcome_unknown" }: Taken["acks"][number] = {}): AckOutcome {
  return deleted ?? (code === "outcome_unknown" ? "unknown" : "unsent");
}

/** Only one request fails after a restore, so a silent retry would hide it from the program. */
function isSessionLost(error: unknown): boolean {
  return error instanceof AnkyloError && error.problem?.status === 410;
}

/** Serves the workers in order. One that has stopped or paused meanwhile gets only what the others cannot run. */
function distribute(takes: readonly PendingTake[], { items, since }: Share): void {
  const active: PendingTake[] = [];
  const others: PendingTake[] = [];
  for (const take of takes) (take.taker.wantedCount > 0 ? active : others).push(take);
  let end = 0;
  const parts = [...active, ...others].map(({ count, resolve }) => ({
    resolve,
    own: items.slice(end, end += count),
  }));
  // Workers ask again in this order, so those without a job come first in the next request.
  for (const { resolve, own } of parts) if (own.length === 0) resolve({ items: own, since });
  for (const { resolve, own } of parts) if (own.length > 0) resolve({ items: own, since });
}
