/**
 * Leases that renew themselves.
 *
 * @module
 */
import { ignoreFailure } from "../connection/session.ts";
import { withChecks } from "../arguments/checked_calls.ts";
import { leaseSignatures } from "../arguments/signatures.ts";
import type { Connection, Timed } from "../connection/connection.ts";
import { AnkyloError } from "../core/errors.ts";
import { graceMsOf, Renewal } from "./renewal.ts";
import { elapsedMs, instant, millisecondsOf } from "../core/time.ts";
import type { Call, Duration, Lease, LeaseOptions } from "../types.ts";

/** The response to a grant or a renewal. */
interface Granted {
  readonly id: string;
  readonly ttlMs: number;
}

/** Late responses after which a lease is given up. */
const lateCountMax = 20;
/** Time to revoke a lease that could not be renewed. It expires anyway. */
const lostTimeout = "1s";

/** Grants a lease, or adopts an existing one, and renews it until it is revoked or lost. */
export async function holdLease(
  connection: Connection,
  given: Duration | { readonly id: string },
  { grace, signal, timeout }: LeaseOptions = {},
): Promise<Lease> {
  const call = { signal, timeout };
  const isNew = typeof given !== "object";
  if (isNew) graceMsOf(grace, millisecondsOf(given));
  else if (!given?.id) {
    throw new AnkyloError("invalid", 'Invalid lease: expected a TTL such as "10s", or { id }');
  }
  const renew = (id: string, options: Timed) =>
    connection.call<Granted>({
      kind: "data",
      path: pathOf(id),
      method: "PUT",
      expects: "ttlMs",
      options: { lane: "leases", ...options },
    });
  let since = instant();
  const { id, ttlMs } = await (isNew ? grant(connection, given, call) : renew(given.id, call));
  // After a slow response, too little of the TTL may be certain.
  for (let lateCount = 0; elapsedMs(since) > ttlMs / 2; lateCount++) {
    if (lateCount === lateCountMax) {
      throw new AnkyloError(
        "unavailable",
        "Cannot hold a lease: responses are too slow for its TTL",
      );
    }
    since = instant();
    await renew(id, call);
  }
  // Cancels the renewal in flight, which would keep the process alive.
  const ending = new AbortController();
  const renewal = new Renewal(connection, {
    ttlMs,
    since,
    graceMs: graceMsOf(grace, ttlMs),
    signal,
    outlastsDeadline: true,
    renew: (options) => renew(id, { ...options, signal: ending.signal }),
  });
  const ended = renewal.ended.then((reason) => (ending.abort(reason), reason));
  let isRevoked = false;
  const revoke = (options: Call = {}) =>
    connection.during(async () => {
      renewal.lose(new AnkyloError("gone", "The lease was revoked", { code: "lease_not_found" }));
      if (isRevoked) return;
      await connection.call({
        kind: "data",
        path: pathOf(id),
        method: "DELETE",
        isWrite: true,
        options,
      })
        .catch((error) => {
          if (error?.problem?.code !== "lease_not_found") throw error;
        });
      isRevoked = true;
    });
  const lease: Lease = {
    id,
    ttlMs,
    signal: renewal.signal,
    get remainingMs() {
      return renewal.remainingMs;
    },
    ended,
    revoke,
    // If that fails, the lease expires.
    [Symbol.asyncDispose]: () =>
      revoke({ timeout: renewal.remainingMs === 0 ? lostTimeout : timeout }).catch(ignoreFailure),
  };
  return withChecks(lease, "lease.", leaseSignatures);
}

function grant(connection: Connection, ttl: Duration, options: Call): Promise<Granted> {
  const body = JSON.stringify({ ttl });
  return connection.call({
    kind: "data",
    path: "/v1/leases",
    expects: "id",
    body,
    isWrite: true,
    options,
  });
}

function pathOf(id: string): string {
  return `/v1/leases/${encodeURIComponent(id)}`;
}
