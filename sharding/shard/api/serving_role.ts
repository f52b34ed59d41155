/**
 * The role of a cluster as its clients see it.
 *
 * @module
 */

/** Whether a node's data is that of the primary. Plain data; an unchanged role is the same object. */
export type ServingRole =
  | { readonly name: "primary" }
  /** A primary whose successor may take over at any moment, or may have done so unnoticed. */
  | { readonly name: "unconfirmed" }
  | {
    readonly name: "standby";
    readonly successor?: string;
    /** Set while a shard here does not replay. Its versions then follow the clock, and prove nothing. */
    readonly isChanging?: boolean;
  }
  | {
    readonly name: "former-primary";
    readonly successor: string | undefined;
    /** Its data equals the successor's up to this version. */
    readonly lastVersion: number;
    /** Set after a failover: it may have later writes, which the successor lacks. */
    readonly hasDiverged: boolean;
  };

/** The role of a cluster that accepts writes. */
export const primaryRole: ServingRole = { name: "primary" };

/** Tracks the role on one node. */
export interface RoleSource {
  readonly role: ServingRole;
  /**
   * Returns the role with every change up to the call. `unconfirmed` then means that no successor has taken over yet.
   *
   * @throws {ShardError} `no_leader`.
   */
  confirmRole(options: { readonly deadlineMs: number }): Promise<ServingRole>;
}
