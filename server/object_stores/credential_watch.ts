/**
 * The expiry of the credentials for buckets. They come from the environment of the process, so the stores of a thread,
 * for archives and for a standby's source alike, share one watch.
 *
 * @module
 */
import { type CredentialExpiry, isExpiring } from "../telemetry/credential_expiry.ts";
import type { CacheState, ExpiringCredentials } from "./credential_cache.ts";

/** An archiver and a standby make a request at least once a minute. */
const idleMs = 180_000;

/** Keeps the state of the credentials that stores have used recently. */
export class CredentialWatch {
  readonly #states = new Map<object, CacheState & { readonly atMs: number }>();

  /** Returns the function to which one store reports each use. */
  observer(nowMs: () => number = Date.now): (state: CacheState) => void {
    const key = {};
    return (state) => {
      this.#forgetIdle(nowMs());
      this.#states.set(key, { ...state, atMs: nowMs() });
    };
  }

  /** Returns a provider of credentials that expire and cannot be renewed. */
  fixed(
    credentials: ExpiringCredentials,
    endsAtMs: number,
    nowMs: () => number = Date.now,
  ): () => Promise<ExpiringCredentials> {
    const [observe, startsAtMs] = [this.observer(nowMs), nowMs()];
    return () => {
      observe({ endsAtMs, isExpiring: isExpiring({ startsAtMs, endsAtMs }, nowMs()) });
      return Promise.resolve(credentials);
    };
  }

  inUse(nowMs: number): CredentialExpiry[] {
    this.#forgetIdle(nowMs);
    return [...this.#states.values()].map(({ endsAtMs, isExpiring }) => ({
      kind: "store_credentials",
      name: "",
      endsAtMs,
      state: isExpiring ? "expiring" : "valid",
    }));
  }

  #forgetIdle(nowMs: number): void {
    for (const [key, { atMs }] of this.#states) {
      if (Math.abs(nowMs - atMs) >= idleMs) this.#states.delete(key);
    }
  }
}

/** The watch of this thread. */
export const storeCredentials: CredentialWatch = new CredentialWatch();
