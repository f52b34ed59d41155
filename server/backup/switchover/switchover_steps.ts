/**
 * The interface between the procedure of a switchover and its two clusters.
 *
 * Every step can be repeated, and may arrive late.
 *
 * @module
 */
import { CodedError } from "../../../storage/env/mod.ts";
import type { SwitchoverState, SwitchoverTarget } from "../../../sharding/backup/mod.ts";

/** A step on the primary. */
export type PrimaryStep =
  /** Checks that a switchover could begin, and archives all writes so far. */
  | { readonly step: "check"; readonly timeline: string }
  /** Makes all shards refuse writes, and archives the last commit. */
  | { readonly step: "fence"; readonly id: number } & SwitchoverTarget
  /** Records that the promotion is about to be requested, or has completed. */
  | { readonly step: "commit" | "finish"; readonly id: number }
  /** Makes a demoted primary a standby now, instead of at its next poll. */
  | { readonly step: "rejoin" }
  /** Makes all shards accept writes again. */
  | { readonly step: "abort"; readonly id: number; readonly force: boolean };

/** A step on the standby. */
export type StandbyStep =
  /** Checks that the standby still replays, and makes sure that it can record a decision. */
  | { readonly step: "prepare" }
  /** Waits until a version is replayed. */
  | { readonly step: "wait"; readonly version: number }
  /** Starts the promotion, if the version is replayed and the switchover is not cancelled. */
  | {
    readonly step: "promote";
    readonly version: number;
    readonly id: number;
    /** The primary's timeline, and its response to `commit`. */
    readonly timeline?: string;
    readonly versionCeiling?: number;
  }
  /** Rules out the promotion by this switchover, unless the cluster is promoted already. */
  | { readonly step: "cancel"; readonly id: number };

/** Tests the permissions for the next role. */
export interface ProbeStep {
  readonly step: "probe";
  /** Set for the primary: the URL of the archive that it will follow. */
  readonly archive?: string;
}

/** A step on either cluster. It names the cluster, because a list of URLs may lead to another, which then refuses it. */
export type SwitchoverStep = (PrimaryStep | StandbyStep | ProbeStep) & {
  readonly clusterId: string;
};

/** A cluster, as a switchover sees it. Plain data, sent as JSON. */
export interface SwitchoverStatus {
  readonly clusterId: string;
  /** The ID for a new switchover. */
  readonly nextId: number;
  /** The last switchover away from this cluster. */
  readonly switchover: SwitchoverState | null;
  /** Set if the cluster is or was a standby. */
  readonly standby: {
    readonly timeline: string;
    readonly state: "following" | "promoting" | "promoted";
    /** Empty until the standby is promoted. */
    readonly warnings: readonly string[];
    readonly notRestored: readonly string[];
  } | null;
  /** Requests need a token. */
  readonly requiresToken: boolean;
  /** As a primary, the node would archive. */
  readonly hasArchive: boolean;
  readonly indexCount: number;
  /** False only on release 0.6.0, while a member that may be older is unreachable. */
  readonly keepsHistory: boolean;
  readonly hasLinks: boolean;
  /** The response to `check`: the archive has all writes up to this version. */
  readonly archivedVersion: number | null;
  /** URLs of the archives that the cluster would write. */
  readonly archives: readonly string[];
  /** The highest ID of a switchover in which the cluster has taken part. */
  readonly lastId: number;
  /** Always true. The command of release 0.6.0 reads it. */
  readonly followsTimelines: boolean;
  /** The response to `commit`: the primary has issued no higher version. */
  readonly versionCeiling: number | null;
  /** The response to `probe`, and otherwise null. */
  readonly readiness:
    | Readonly<Record<"failures" | "warnings", readonly string[]>> & {
      /** A sentence for each related cluster that the switchover would not fence. Absent before release 0.7.0. */
      readonly unfenced?: readonly string[];
    }
    | null;
  readonly isRehearsal: boolean;
}

/** One of the two clusters. Failures have a `code`; a refusal is a {@linkcode SwitchoverError}. */
export interface SwitchoverPeer {
  /** Returns the current state. All methods give up at a deadline on the caller's monotonic clock. */
  status(options: { readonly deadlineMs: number }): Promise<SwitchoverStatus>;
  /** Returns the state after the step. */
  run(step: SwitchoverStep, options: { readonly deadlineMs: number }): Promise<SwitchoverStatus>;
  /** Returns the lowest peer protocol among its reachable members. Absent for a cluster in this process. */
  protocol?(options: { readonly deadlineMs: number }): Promise<number>;
}

/** A refusal of a step, or the failure of a switchover. */
export class SwitchoverError extends CodedError {
  override readonly name = "SwitchoverError";
}

/** A cluster's role at the start of a switchover. */
export type Side = "primary" | "standby";

/** The lowest peer protocol that either cluster may use: that of release 0.6.0. */
export const switchoverProtocolMin = 19;

/** Returns the refusal of a cluster below that protocol, with its remedy. */
export function olderSideError(side: Side): SwitchoverError {
  const message =
    `A switchover needs release 0.6.0 or later, with peer protocol ${switchoverProtocolMin}, ` +
    `on all nodes of the ${side}: upgrade and start them, and run \`ankylo upgrade finalize\` there`;
  return new SwitchoverError("older_version", message);
}
