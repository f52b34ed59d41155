/**
 * The role of a cluster as its clients see it. `role_table.ts` says what each role serves.
 *
 * @module
 */

/** Whether a node's data is that of the primary. Plain data; an unchanged role is the same object. */
export type ServingRole =
  | { readonly name: "primary" }
  /** A primary whose successor may take over at any moment, or may have done so unnoticed. */
  | { readonly name: "unconfirmed"; readonly successor?: string }
  /** Like `unconfirmed`, once a switchover has fenced all shards. */
  | { readonly name: "paused"; readonly successor: string | undefined }
  | {
    readonly name: "standby";
    /** Set if the cluster was the primary, and follows its successor. */
    readonly successor?: string;
    /** Says what the cluster replays, for the errors of writes. */
    readonly reason?: string;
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
  }
  /** A standby that was promoted for a test. Its writes will be discarded. */
  | { readonly name: "rehearsal"; readonly servesEtcd: boolean };

/** The role of a cluster that accepts writes. */
export const primaryRole: ServingRole = { name: "primary" };

/** Tracks the role on one node. */
export interface RoleSource {
  readonly role: ServingRole;
  /**
   * Returns the role with every change up to the call. `unconfirmed` and `paused` then mean that no successor has taken
   * over yet.
   *
   * @throws {ShardError} `no_leader`.
   */
  confirmRole(options: { readonly deadlineMs: number }): Promise<ServingRole>;
}
