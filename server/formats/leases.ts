/**
 * Leases on the wire: the field that names one, and the errors of using it.
 *
 * @module
 */
import { isLeaseId, leaseLimits, type LeaseRefusal } from "../node/mod.ts";
import { type ProblemCode, RequestError } from "./errors.ts";
import { type Field, textField } from "./fields.ts";
import { keyDetails, keyShown } from "./keys.ts";

const shownLengthMax = 64;

/** Errors of routes that attach keys. */
export const leaseProblems: readonly ProblemCode[] = [
  "lease_not_found",
  "lease_limit_exceeded",
  "refused",
];

/** The ID of a lease. IDs are opaque to clients, so any other text is a lease that does not exist. */
export const lease: Field<string> = textField("the ID of a lease", (given) => {
  if (given === "" || isLeaseId(given)) return given || undefined;
  throw leaseRefusal({ reason: "lease_not_found", lease: given });
});

/** Returns the error for a request that a lease refuses. */
export function leaseRefusal(
  { reason, lease: given, key = "" }: {
    readonly reason: LeaseRefusal;
    readonly lease?: string;
    readonly key?: string;
  },
): RequestError {
  const details = given === undefined ? {} : { lease: given.slice(0, shownLengthMax) };
  switch (reason) {
    case "lease_not_found": {
      const message = "The lease does not exist, has expired or was revoked; grant a new one";
      return new RequestError(reason, message, details);
    }
    case "lease_not_owned": {
      const message = "Permission denied: the lease belongs to another access token";
      return new RequestError("forbidden", message, details);
    }
    case "lease_exists":
      return new RequestError(reason, "Cannot grant the lease: its ID is in use", details);
    case "lease_full": {
      const { keyCountMax: limit, keySizeBytesMax, valueSizeKibMax } = leaseLimits;
      const message = `Cannot attach: a lease is limited to ${limit} keys, whose names may total ` +
        `${keySizeBytesMax} bytes and whose values ${valueSizeKibMax} KiB; use another lease`;
      return new RequestError("lease_limit_exceeded", message, { ...details, limit });
    }
    case "lease_linked":
    case "leased": {
      const message = `Cannot have ${keyShown(key)} both attached to a lease and under a linked ` +
        "prefix: leases do not cross links";
      return new RequestError("refused", message, { ...details, ...keyDetails(key), reason });
    }
  }
}
