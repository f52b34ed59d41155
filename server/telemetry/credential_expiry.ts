/**
 * The expiry of credentials that a node sees in use, but does not read from its own certificate files.
 *
 * @module
 */

/** A credential that is in use and has an expiry time. On the wire between nodes. */
export interface CredentialExpiry {
  /** `old_secret` is the secret of a token before its last rotation. */
  readonly kind: "token" | "old_secret" | "client_certificate" | "store_credentials";
  /** Only operators may see it. Empty if there is only one of its kind. */
  readonly name: string;
  /** Of a token that has expired, whose name a new one may have. */
  readonly id?: string;
  readonly endsAtMs: number;
  /** `rejected`: it has expired, and a client still presents it, or has presented no other. */
  readonly state: "valid" | "expiring" | "rejected";
}

const warningMsMax = 14 * 86_400_000;

/** Tells whether a credential is in the last quarter of its lifetime, and within 14 days of its end. */
export function isExpiring(
  { startsAtMs, endsAtMs }: { readonly startsAtMs: number; readonly endsAtMs: number },
  nowMs: number,
): boolean {
  return endsAtMs - nowMs <= Math.min(warningMsMax, (endsAtMs - startsAtMs) / 4);
}
