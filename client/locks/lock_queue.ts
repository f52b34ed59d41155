/**
 * The queue of a lock's waiters. Each has a key with a short TTL, and watches only the key before its own.
 *
 * The queue decides whose turn it is to try, and only the lock's own key excludes. A client that ignores the queue,
 * or a waiter that has lost its place, can therefore disturb the order but not mutual exclusion.
 *
 * @module
 */
import { ignoreFailure } from "../connection/session.ts";
import { isCancellation } from "../core/errors.ts";
import { failureOf, isFinal } from "../core/failures.ts";
import { host, type Timer } from "../core/host.ts";
import type { Call, Client, Duration, Entry } from "../types.ts";

/** Bounds of a waiter's TTL, which is how long a crashed one keeps its place. */
const ttlMsMin = 2_000;
const ttlMsMax = 5_000;
/** Allows for rounding, and for the clock of a linked cluster. */
const ttlSlackMs = 1_000;
const ticketLength = 10;
/** Most keys that are examined to find the waiter ahead. */
const scannedCountMax = 1_000;

/** Returns the key of the lock that a waiter's key belongs to, or undefined for any other key. */
export function awaitedLockOf(key: string): string | undefined {
  return /^(.*)\/waiting\{\1\}\/\d{10}-\w+$/s.exec(key)?.[1];
}

/** Returns whether an entry is a waiter. No client writes one without a short TTL, which could block a lock for long. */
export function isWaiter({ key, version, expiresAt }: Entry): boolean {
  const writtenAtMs = parseInt(version.slice(0, 16), 16) / 1_000;
  return expiresAt !== null && expiresAt.getTime() - writtenAtMs <= ttlMsMax + ttlSlackMs &&
    awaitedLockOf(key) !== undefined;
}

/** One contender's place in the queue of a lock. */
export class LockQueue {
  readonly #db: Client;
  readonly #prefix: string;
  readonly #value: string;
  readonly #ttlMs: number;
  /** Set while it has a place. */
  #key: string | undefined;
  #timer: Timer | undefined;
  /** Set once the server has refused a request, for a long name or a full quota. It then waits without a place. */
  #isRefused = false;

  constructor(
    db: Client,
    lockKey: string,
    { holder, leaseMs }: { readonly holder?: string; readonly leaseMs: number },
  ) {
    this.#db = db;
    // Stored. It begins with the lock's key for the sake of permissions, and its tag selects the lock's shard.
    this.#prefix = `${lockKey}/waiting{${lockKey}}/`;
    this.#value = holder ? `waiting: ${holder}` : "waiting";
    this.#ttlMs = Math.min(ttlMsMax, Math.max(ttlMsMin, leaseMs));
  }

  get hasJoined(): boolean {
    return this.#key !== undefined || this.#isRefused;
  }

  /** Returns the waiter just ahead; before `join`, the last one. */
  async ahead(call: Call): Promise<Entry | undefined> {
    if (this.#isRefused) return undefined;
    try {
      const range = { prefix: this.#prefix };
      const list = (limit: number) =>
        this.#db.list(range, { ...call, reverse: true, after: this.#key, limit }).toArray();
      const [entry] = await list(1);
      if (entry === undefined || isWaiter(entry)) return entry;
      return (await list(scannedCountMax)).find(isWaiter);
    } catch (error) {
      return this.#refuse(error);
    }
  }

  /** Takes the place behind `last`. Those who arrive together are ordered by their clocks. */
  async join(last: Entry | undefined, call: Call): Promise<void> {
    const ticket = last ? parseInt(last.key.slice(this.#prefix.length), 10) + 1 : 1;
    const [random] = host.randomWords(1);
    const key = this.#key = this.#prefix + `${ticket}`.padStart(ticketLength, "0") + "-" +
      host.wallMs().toString(36) + (host.nextSequence() % 36 ** 4).toString(36).padStart(4, "0") +
      random.toString(36);
    const ttl: Duration = `${this.#ttlMs}ms`;
    const renewLater = () => {
      if (this.#key !== key) return;
      // A place that has expired during an outage comes back with the next write.
      this.#timer = host.setTimeout(() => {
        this.#db.set(key, this.#value, { ttl, timeout: ttl })
          .then(renewLater, (error) => failureOf(error).remedy === "none" || renewLater());
      }, this.#ttlMs / 3);
    };
    await this.#db.set(key, this.#value, { ...call, ttl })
      .then(
        renewLater,
        (error) =>
          isAccessLost(error) || failureOf(error).isInDoubt ? renewLater() : this.#refuse(error),
      );
  }

  /** Gives up the place. If that fails, it expires. */
  async leave(): Promise<void> {
    const key = this.#key;
    this.#key = undefined;
    host.clearTimeout(this.#timer);
    if (key) await this.#db.delete(key, { timeout: `${this.#ttlMs}ms` }).catch(ignoreFailure);
  }

  #refuse(error: unknown): undefined {
    const isRefusal = isFinal(error) && failureOf(error).source === "cluster";
    if (!isRefusal || isAccessLost(error) || isCancellation(error)) throw error;
    this.#isRefused = true;
  }
}

/** Such a refusal says nothing about the waiter's key, so the waiter keeps its place. */
function isAccessLost(error: unknown): boolean {
  const { remedy, scope } = failureOf(error);
  return remedy === "access" && scope === "cluster";
}
