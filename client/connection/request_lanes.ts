/**
 * Limits the requests that one client has in flight, and queues the others.
 *
 * Over HTTP/1.1, each request in flight needs a connection. Thousands of them cost more than the requests themselves.
 *
 * @module
 */
import { onAbort } from "../core/abort_listeners.ts";
import { timedOut } from "../core/errors.ts";
import type { Endpoints } from "../core/failures.ts";
import { host } from "../core/host.ts";
import { Slots } from "../core/slots.ts";
import { marginMsOf, now } from "../core/time.ts";

/**
 * The queue in which a request waits. Requests in different lanes do not delay each other.
 *
 * - `calls`: the default.
 * - `leases`: short requests that concern a running lease, such as the commit that acknowledges a job.
 * - `none`: watches and long polls, and batches and renewals, which have limits of their own.
 */
export type Lane = "calls" | "leases" | "none";

/** The right of one request to be in flight, over all its attempts. */
export interface Permit {
  /** Lets a queued request start while this one waits for a shard, unless too many do. */
  stepAside(): void;
  release(): void;
}

interface Limits {
  readonly endsAt: number;
  readonly signal?: AbortSignal;
  readonly endpoints: Endpoints;
}

const inFlightCountMax = 128;
const asideCountMax = 512;
const marginMsMax = 1_000;

/** The lanes of one client. */
export class RequestLanes {
  readonly #lanes = { calls: new Slots(inFlightCountMax), leases: new Slots(inFlightCountMax) };
  readonly #aside = new Slots(asideCountMax);

  /**
   * Returns a permit, or a promise of one if the lane is full.
   *
   * The promise rejects a little before the deadline: a write that is sent with no time left has an unknown outcome,
   * and a queue whose requests all time out never recovers.
   */
  enter(lane: Exclude<Lane, "none">, limits: Limits): Permit | Promise<Permit> {
    const slots = this.#lanes[lane];
    if (slots.tryAcquire()) return this.#permitOf(slots);
    const { endsAt, signal, endpoints } = limits;
    const sendBy = endsAt - Math.min(marginMsOf(endsAt), marginMsMax);
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const stopWaiting = (): void => {
        leaveQueue();
        host.clearTimeout(timer);
        stopListening();
      };
      const fail = (reason: unknown): void => {
        stopWaiting();
        reject(reason);
      };
      const expire = (): void => fail(timedOut("Request timed out in the client queue", endpoints));
      const leaveQueue = slots.enqueue(() => {
        stopWaiting();
        if (now() <= sendBy) return resolve(this.#permitOf(slots));
        // The timer is late. Passing the slot on at once would recurse through the queue.
        expire();
        queueMicrotask(() => slots.release());
      });
      const timer = host.setTimeout(expire, Math.min(Math.max(0, sendBy - now()), 2 ** 31 - 1));
      const stopListening = onAbort(signal, fail);
    });
  }

  #permitOf(lane: Slots): Permit {
    let held = lane;
    return {
      stepAside: () => {
        if (held !== lane || !this.#aside.tryAcquire()) return;
        held = this.#aside;
        lane.release();
      },
      release: () => held.release(),
    };
  }
}
