/**
 * Locks, made of a key with a ttl, a condition and a watch.
 *
 * @module
 */
import type { Timed } from "./connection.ts";
import { AnkyloError, isConflict } from "./errors.ts";
import { alarm, millisecondsOf, now, pauseBefore } from "./time.ts";
import type { Call, Client, Duration, HeldLock } from "./types.ts";

/** Late answers after which a lock is given up. */
const lateCountMax = 20;

/** Runs a function while it holds a lock: a key that nobody else can write until its ttl is over. */
export async function holdLock<T>(
  db: Client,
  name: string,
  run: (lock: HeldLock) => T | Promise<T>,
  options: Call & {
    readonly lease?: Duration;
    readonly wait?: Duration;
    readonly prefix?: string;
    readonly holder?: string;
  } = {},
): Promise<T> {
  const { lease = "30s", wait, prefix = "lock/", holder, signal, timeout } = options;
  const key = prefix + name;
  const leaseMs = millisecondsOf(lease);
  const waitsUntil = now() + (wait ? millisecondsOf(wait) : Infinity);
  const take = (ifVersion: string | null, call: Timed) =>
    db.set(key, holder ? `held by ${holder}` : "held", { ...call, ttl: lease, ifVersion });
  let heldFrom = 0;
  let version = "";
  let taken: string | null = null;
  let lateCount = 0;
  while (!version) {
    heldFrom = now();
    try {
      taken = await take(taken, { signal, timeout });
      // After a late answer the lease may be over, or would be before its first renewal.
      if (now() - heldFrom <= leaseMs / 2) version = taken;
      else if (++lateCount > lateCountMax) {
        throw new AnkyloError("unavailable", "Cannot lock: responses are too slow for the lease");
      }
    } catch (error) {
      taken = null;
      if (!isConflict(error)) throw error;
      if (heldFrom > waitsUntil) {
        const value = await db.get(key, { signal, timeout }).catch(() => {});
        if (typeof value === "string") error.message += ` (the lock is ${value})`;
        throw error;
      }
      const from = error.problem?.versionstamp as string | null;
      // Nobody holds it.
      if (from === null) continue;
      const late = alarm(waitsUntil - now(), signal);
      const range = { start: key, end: `${key}\0` };
      const changes = db.watch(range, { from, signal: late.signal })[Symbol.asyncIterator]();
      await changes.next().catch(() => pauseBefore(9));
      await changes.return?.();
      late.clear();
    }
  }
  const token = version;
  const lost = alarm(Infinity, signal);
  let renewing = Promise.resolve();
  const timer = setInterval(() => {
    renewing = renewing.then(async () => {
      const from = now();
      version = await take(version, { endsAt: heldFrom + leaseMs });
      heldFrom = from;
    }).catch((error) => lost.abort(error));
  }, leaseMs / 3);
  try {
    return await run({ token, signal: lost.signal });
  } finally {
    clearInterval(timer);
    lost.clear();
    await renewing;
    // If that fails, the lease ends it.
    await db.delete(key, { ifVersion: version }).catch(() => {});
  }
}
