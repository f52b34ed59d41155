/**
 * Holder checks, which fence a transaction: its caller still holds a lock or a lease.
 *
 * A lock's fencing token is the version of the write that acquired it. Each renewal replaces that version, so it carries
 * the token in its transaction label, `lock TOKEN`. A label belongs to one write. Unlike a value or a content type, it
 * is not copied by a revert or an import, which therefore cannot reinstate a former holder.
 *
 * @module
 */
import { leaseKeyOf } from "../../../storage/mod.ts";
import type { StoreValue } from "../model/replica_store.ts";
import { valueWriter, writerNames } from "../model/value.ts";

/** Holds if the key's value was written at the version `token`, or by a renewal that names it. */
export interface LockCheck {
  readonly key: string;
  readonly token: number;
}

/** Holds until the lease is closed. */
export interface LeaseCheck {
  /** The key of the lease, which only routes and locks. */
  readonly key: string;
  readonly lease: string;
}

/** Returns the check that a lease has not ended. */
export function leaseCheckOf(lease: string): LeaseCheck {
  return { key: leaseKeyOf(lease), lease };
}

/** Returns whether a check is of a lock or a lease. */
export function isHolderCheck(check: object): check is LockCheck | LeaseCheck {
  return "token" in check || "lease" in check;
}

/** Returns whether the current value of a lock's key belongs to the holder of a token. */
export function isHeldBy(token: number, found: StoreValue | undefined): boolean {
  if (found === undefined) return false;
  if (found.version === token) return true;
  const { label, cluster } = writerNames(valueWriter(found.bytes, 0, found.bytes.length));
  // A renewal that arrived over a link may be outdated: only its own cluster knows the holder.
  return cluster === undefined && label === renewalLabelOf(token);
}

/** On disk and on the wire: never change. */
function renewalLabelOf(token: number): string {
  return `lock ${token.toString(16).padStart(16, "0")}0000`;
}
