/**
 * Keeps the order of the calls that one client makes for a lock. Their requests could otherwise overtake each other.
 *
 * @module
 */
import type { Connection } from "../connection/connection.ts";
import { waitAtMost } from "../core/time.ts";

/** Bounds the wait for earlier calls, so that in an outage their timeouts do not add up. */
const waitMsMax = 1_000;

/** For each lock of a client, resolves once all calls so far have arrived. */
const pending = new WeakMap<Connection, Map<string, Promise<unknown>>>();

/** A call's way to a lock or into its queue. */
export interface Arrival {
  /** Resolves when the call may begin, or its signal aborts. */
  readonly turn: Promise<unknown> | undefined;
  /** Lets the next call begin: this one holds the lock, has a place in the queue, or has failed. */
  complete(): void;
}

/** Puts a call behind the client's earlier ones for the same lock. */
export function beginArrival(connection: Connection, key: string, signal?: AbortSignal): Arrival {
  const byKey = pending.get(connection) ?? new Map<string, Promise<unknown>>();
  pending.set(connection, byKey);
  const earlier = byKey.get(key);
  const { promise: completed, resolve: complete } = Promise.withResolvers<void>();
  const all: Promise<unknown> = Promise.all([earlier, completed])
    .then(() => byKey.get(key) === all && byKey.delete(key));
  byKey.set(key, all);
  return { turn: earlier && waitAtMost(waitMsMax, { work: earlier, signals: [signal] }), complete };
}
