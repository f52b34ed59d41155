/**
 * Requests about client leases, and their results. All are plain data.
 *
 * @module
 */

/** A request to the leader of a lease's shard. */
export type LeaseRequest =
  & {
    /** The ID. Of `grant`, 8 hex digits that select the shard, or a whole ID from `leaseIdOfEtcd`. */
    readonly lease: string;
    /** ID of the client's token; empty without tokens. */
    readonly token: string;
    /** Set if the token may inspect and revoke the leases of others. */
    readonly isAdmin?: boolean;
  }
  & (
    | {
      readonly op: "grant";
      readonly ttlMs: number;
      /** The tenant of the token. */
      readonly tenant?: string;
      /** Set if there are other tenants. Then it may hold no more of a shard's leases than remain free. */
      readonly isShared?: boolean;
      /** The identity of the request, in hex. A repeat gets the same lease, renewed. */
      readonly request: {
        readonly id: string;
        readonly fingerprint: string;
        readonly scope?: string;
      };
    }
    /** `sweep` removes the members whose keys are no longer attached. */
    | { readonly op: "renew" | "inspect" | "revoke" | "sweep" }
  );

/** A lease that is open. */
export interface LeaseSummary {
  readonly id: string;
  readonly ttlMs: number;
  /** ID of its token. */
  readonly owner: string;
}

/** The result of a {@linkcode LeaseRequest}. */
export type LeaseResult =
  | LeaseSummary & {
    readonly outcome: "done";
    /** Of `grant`, `inspect` and `revoke`: a read at this version sees the result. Release 0.6.0 sets it for `revoke`. */
    readonly version?: number;
    /** Of `inspect`. */
    readonly remainingMs?: number;
    /** Of `inspect`, the attached keys in order; of `sweep`, those whose members it has removed. */
    readonly keys?: readonly string[];
  }
  | {
    readonly outcome:
      | "lease_not_found"
      | "lease_not_owned"
      | "lease_exists"
      | "too_many_leases"
      | "share_exceeded"
      | "request_mismatch";
  };

/** A request for a page of leases, in the order of their IDs. */
export interface LeaseQuestion {
  readonly limit: number;
  readonly after?: string;
  /** Only the leases of this token. */
  readonly owner?: string;
}

/** A page of leases. */
export interface LeasePage {
  readonly leases: readonly LeaseSummary[];
  readonly hasMore: boolean;
}
