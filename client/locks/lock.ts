/**
 * Locks. A lock is a key with a TTL, written on a condition, as in every release. Waiters take turns in a
 * {@linkcode LockQueue}.
 *
 * @module
 */
import { ignoreFailure } from "../connection/session.ts";
import { changesOf } from "../changes/watch.ts";
import { addAbortListener, removeAbortListener } from "../core/abort_listeners.ts";
import { batchPath } from "../keys/call_queue.ts";
import type { Connection, Timed } from "../connection/connection.ts";
import { AnkyloError, errorOf, isCancellation, isConflict, refusal } from "../core/errors.ts";
import { failureOf } from "../core/failures.ts";
import { FaultTolerance } from "../core/fault_tolerance.ts";
import { host, type Timer } from "../core/host.ts";
import { type Arrival, beginArrival } from "./lock_arrivals.ts";
import { renewalLabelOf } from "./lock_fence.ts";
import { isWaiter, LockQueue } from "./lock_queue.ts";
import { graceMsOf, Renewal } from "./renewal.ts";
import {
  alarm,
  elapsedMs,
  type Instant,
  instant,
  millisecondsOf,
  now,
  pauseBefore,
} from "../core/time.ts";
import type { Client, HeldLock, LockOptions } from "../types.ts";
import type { Shown } from "../core/wire.ts";

/** A call of `lock()`. */
export interface LockRequest<T> {
  readonly name: string;
  readonly run: (lock: HeldLock) => T | Promise<T>;
  readonly options?: LockOptions;
}

/** Late answers after which a lock is given up. */
const lateCountMax = 20;
/** Time for which a cancelled call waits to learn whether it has taken the lock. */
const lingerMs = 1_000;

/** Runs a function while it holds a lock: a key that nobody else can write until its ttl is over. */
export async function holdLock<T>(
  db: Client,
  connection: Connection,
  { name, run, options = {} }: LockRequest<T>,
): Promise<T> {
  const { lease = "30s", prefix = "lock/", holder, signal } = options;
  const key = prefix + name;
  const leaseMs = millisecondsOf(lease);
  const graceMs = graceMsOf(options.grace, leaseMs);
  const lock = new LockKey(connection, key, { holder, lease });
  const queue = new LockQueue(db, key, { holder, leaseMs });
  const tolerance = new FaultTolerance(connection.timeoutMsOf(options));
  const arrival = beginArrival(connection, key, signal);
  const since = await acquire(db, { connection, lock, queue, arrival, tolerance, options }).finally(
    arrival.complete,
  )
    .catch(async (error) => {
      await queue.leave();
      throw error;
    });
  const token = lock.version as string;
  const left = queue.leave();
  const renew = (call: Timed) => lock.renew(token, call);
  const renewal = new Renewal(connection, { ttlMs: leaseMs, graceMs, since, signal, renew });
  try {
    return await run({
      key,
      token,
      signal: renewal.signal,
      get remainingMs() {
        return renewal.remainingMs;
      },
    });
  } finally {
    await renewal.stop();
    await Promise.all([left, lock.release(db)]);
  }
}

/** The key of a lock, and the version of it that this contender has written. */
class LockKey {
  readonly key: string;
  readonly leaseMs: number;
  version: string | undefined;
  /** Takes whose responses came too late. The count outlasts an expiry of the key between two of them. */
  lateCount = 0;
  readonly #connection: Connection;
  readonly #operation: object;
  /** Set once a renewal has failed that may have changed the version. */
  #isVersionInDoubt = false;

  constructor(connection: Connection, key: string, { holder, lease = "30s" }: LockOptions) {
    this.key = key;
    this.leaseMs = millisecondsOf(lease);
    this.#connection = connection;
    this.#operation = { op: "set", key, value: holder ? `held by ${holder}` : "held", ttl: lease };
  }

  /** Takes the lock, or renews it under a new token. It bypasses the client's batches, which may be waiting for other shards. */
  async write(options: Timed): Promise<void> {
    const condition = this.version ? { ifMatch: this.version } : { ifNoneMatch: "*" };
    this.version = await this.#connection.call({
      kind: "data",
      path: batchPath,
      key: this.key,
      body: JSON.stringify({ operations: [{ ...this.#operation, ...condition }] }),
      isWrite: true,
      options: this.version ? { lane: "leases", ...options } : options,
      readsText: true,
      async read(answer) {
        const [result]: Shown[] = (await answer.json()).results;
        if (result.status !== 200) throw errorOf(result, true);
        return result.versionstamp;
      },
    });
  }

  /** Renews the lock, and labels the write so that fenced transactions still accept the token. */
  async renew(token: string, options: Timed, isFenced: boolean = false): Promise<void> {
    const { key } = this;
    const body = JSON.stringify({
      checks: [isFenced ? { key, token } : { key, versionstamp: this.version }],
      mutations: [this.#operation],
      label: renewalLabelOf(token),
    });
    try {
      const request = {
        kind: "data",
        path: "/v1/txn",
        expects: "versionstamp",
        key,
        body,
        isWrite: true,
        options: { lane: "leases", ...options } satisfies Timed,
      } as const;
      this.version = (await this.#connection.call<Shown>(request)).versionstamp;
    } catch (error) {
      this.#isVersionInDoubt ||= failureOf(error).remedy !== "none";
      const code = (error as AnkyloError)?.problem?.code;
      if (code !== "check_failed" && code !== "lock_lost") throw error;
      // The token still identifies the holder.
      if (this.#isVersionInDoubt && !isFenced) return await this.renew(token, options, true);
      const detail = "Cannot renew: the lock has expired, or was deleted or overwritten";
      throw refusal(412, "precondition_failed", detail, { key });
    }
  }

  /** Deletes the key, unless it has passed to another holder. If that fails, its TTL ends it. */
  async release(db: Client): Promise<void> {
    if (this.version) await db.delete(this.key, { ifVersion: this.version }).catch(ignoreFailure);
  }
}

interface Contender {
  readonly connection: Connection;
  readonly lock: LockKey;
  readonly queue: LockQueue;
  readonly arrival: Arrival;
  readonly tolerance: FaultTolerance;
  readonly options: LockOptions;
}

/** The key that a waiter waits for, and its last known version. */
interface Blocker {
  readonly key: string;
  readonly from: string;
  /** Set for another waiter's key. */
  readonly isQueued?: boolean;
}

/** Waits for its turn, and takes the lock. @returns When the request that took it was sent. */
async function acquire(
  db: Client,
  { connection, lock, queue, arrival, tolerance, options }: Contender,
): Promise<Instant> {
  const { wait, signal, timeout } = options;
  const call = { signal, timeout };
  const waitsUntil = now() + (wait === undefined ? Infinity : millisecondsOf(wait));
  await arrival.turn;
  for (;;) {
    const isLast = now() >= waitsUntil;
    // A waiter keeps its place through a fault.
    const waitOut = async (error: unknown): Promise<void> => {
      if (!queue.hasJoined || isLast || signal?.aborted || !tolerance.tolerates(error)) throw error;
      await pauseBefore(9);
    };
    let ahead;
    try {
      ahead = await queue.ahead(call);
    } catch (error) {
      await waitOut(error);
      continue;
    }
    let blocker: Blocker | undefined = ahead &&
      { key: ahead.key, from: ahead.version, isQueued: true };
    let failure: AnkyloError | undefined;
    if (!blocker) {
      try {
        return await take(db, lock, options);
      } catch (error) {
        // A take in doubt may have left a key that nobody uses, which the waiter then outlasts.
        const { remedy, isInDoubt } = failureOf(error);
        if (remedy === "access" || isInDoubt) {
          await waitOut(error);
          continue;
        }
        if (!isConflict(error)) throw error;
        failure = error;
        const from = error.problem?.versionstamp as string | null;
        // Nobody holds it.
        if (from === null && !isLast) continue;
        blocker = { key: lock.key, from: from as string };
      }
    }
    tolerance.reset();
    if (isLast) {
      failure ??= new AnkyloError("conflict", "Cannot lock: others are waiting", {
        code: "locked",
      });
      const value = await db.get(lock.key, call).catch(ignoreFailure);
      if (typeof value === "string") failure.message += ` (the lock is ${value})`;
      throw failure;
    }
    if (!queue.hasJoined) await queue.join(ahead, call).then(arrival.complete);
    else await removalOf(connection, blocker, { waitMs: waitsUntil - now(), signal });
  }
}

/** Takes a free lock. @throws {AnkyloError} `conflict` if it is held. */
async function take(db: Client, lock: LockKey, { signal, timeout }: LockOptions): Promise<Instant> {
  try {
    for (; lock.lateCount <= lateCountMax; lock.lateCount++) {
      signal?.throwIfAborted();
      const sent = instant();
      // An aborted request might still take the lock, and block the others for a whole lease.
      const patience = lingering(signal);
      await lock.write({ timeout, signal: patience.signal }).catch((error) => {
        if (isConflict(error)) lock.version = undefined;
        signal?.throwIfAborted();
        throw error;
      }).finally(patience.clear);
      signal?.throwIfAborted();
      // After a late answer the lease may be over, or would be before its first renewal.
      if (elapsedMs(sent) <= lock.leaseMs / 2) return sent;
    }
    lock.lateCount = 0;
    throw new AnkyloError("unavailable", "Cannot lock: responses are too slow for the lease");
  } catch (error) {
    await lock.release(db);
    throw error;
  }
}

/** Returns a signal that aborts `lingerMs` after another. */
function lingering(signal?: AbortSignal): { readonly signal: AbortSignal; clear(): void } {
  const controller = new AbortController();
  let timer: Timer | undefined;
  const start = () => timer = host.setTimeout(() => controller.abort(), lingerMs);
  if (signal) addAbortListener(signal, start);
  return {
    signal: controller.signal,
    clear() {
      host.clearTimeout(timer);
      if (signal) removeAbortListener(signal, start);
    },
  };
}

/** Waits until a key is deleted, expires or ceases to be a waiter, for at most `waitMs`. Renewals do not end the wait. */
async function removalOf(
  connection: Connection,
  { key, from, isQueued }: Blocker,
  { waitMs, signal }: { readonly waitMs: number; readonly signal?: AbortSignal },
): Promise<void> {
  const late = alarm(waitMs, signal);
  try {
    const range = { start: key, end: `${key}\0` };
    const options = { from, signal: late.signal, isLockWait: true };
    for await (const change of changesOf(connection, range, options)) {
      if (change.type !== "set" || (isQueued && !isWaiter(change))) return;
    }
  } catch (error) {
    if (isCancellation(error)) throw error;
    ignoreFailure(error);
    // Without a watch, the waiter polls.
    if (!late.signal.aborted) await pauseBefore(9);
  } finally {
    late.clear();
  }
}
