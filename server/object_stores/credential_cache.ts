/**
 * Caches credentials for a bucket and renews them.
 *
 * Renewal runs in the background while the cached credentials are valid, so a slow or failing provider does not
 * delay archiving. Credentials without an expiry are reloaded too, because files get rotated.
 *
 * @module
 */

/** Credentials as a provider returns them. */
export interface ExpiringCredentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
  readonly expiration?: Date;
}

/** The state of cached credentials that have an expiry time. */
export interface CacheState {
  readonly endsAtMs: number;
  /** True if they will expire unless somebody intervenes. */
  readonly isExpiring: boolean;
}

const renewBeforeExpiryMs = 300_000;
/** A provider may hand out the same credentials until about five minutes before their end. */
const overdueBeforeExpiryMs = 240_000;
const reloadEveryMs = 300_000;
/** Minimum time between two calls of the provider: in the background, and when a request waits. */
const backgroundPauseMs = 10_000;
const foregroundPauseMs = 1_000;

/**
 * Returns a function that gives the current credentials. Its argument names those that the store has rejected.
 *
 * @param nowMs Wall-clock time, which expiry dates refer to.
 * @param observe Called with each use and each renewal of credentials that expire.
 */
export function cachedCredentials(
  load: () => Promise<ExpiringCredentials>,
  nowMs: () => number = Date.now,
  observe: (state: CacheState) => void = () => {},
): (rejected?: ExpiringCredentials) => Promise<ExpiringCredentials> {
  let cached: ExpiringCredentials | undefined;
  let failure: unknown;
  let loading: Promise<void> | undefined;
  let triedAtMs = -Infinity;
  const leftMs = (): number => (cached?.expiration?.getTime() ?? Infinity) - nowMs();
  let isUnchanged = false;
  const report = (): void => {
    if (cached?.expiration === undefined) return;
    const isExpiring = failure === undefined
      ? isUnchanged && leftMs() <= overdueBeforeExpiryMs
      : leftMs() <= renewBeforeExpiryMs;
    observe({ endsAtMs: cached.expiration.getTime(), isExpiring });
  };
  const reload = async (): Promise<void> => {
    const before = cached?.expiration?.getTime();
    try {
      cached = await load();
      isUnchanged = cached.expiration?.getTime() === before;
      failure = undefined;
    } catch (error) {
      failure = error;
    }
    triedAtMs = nowMs();
    loading = undefined;
    report();
  };
  return async (rejected) => {
    report();
    // The clock may have been set back.
    const ageMs = Math.abs(nowMs() - triedAtMs);
    if (cached !== undefined && cached !== rejected && leftMs() > 0) {
      const isDue = cached.expiration === undefined
        ? ageMs >= reloadEveryMs
        : leftMs() <= renewBeforeExpiryMs && ageMs >= backgroundPauseMs;
      if (isDue) loading ??= reload();
      return cached;
    }
    if (ageMs >= foregroundPauseMs) loading ??= reload();
    await loading;
    if (cached === undefined || failure !== undefined) throw failure;
    return cached;
  };
}

/** Returns a function whose concurrent calls with the same key share one call of `load`. */
export function sharedByKey<T>(load: (key: string) => Promise<T>): (key: string) => Promise<T> {
  const running = new Map<string, Promise<T>>();
  return (key) =>
    running.getOrInsertComputed(key, () => load(key).finally(() => running.delete(key)));
}
