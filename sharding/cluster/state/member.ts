/**
 * The members of a cluster, and the operators' view of them.
 *
 * @module
 */
import type { NodeId } from "../../../consensus/mod.ts";
import type { LeaderView } from "../../shard/rpc/group_calls.ts";
import type {
  HashRange,
  MappedShard,
  PartitionKeyRule,
  ShardMap,
} from "../../shard/model/shard_map.ts";
import type { AccessChange, AccessState } from "./access_state.ts";
import type { ReconciliationView } from "./reconciliation_state.ts";
import type { StoredSettings } from "./stored_settings.ts";

/**
 * The roles of a node. `data` holds data and votes, `learner` holds data and does not vote, `witness`
 * votes and holds no data, `router` only passes requests on.
 */
export const memberRoles = ["data", "learner", "witness", "router"] as const;

/** One of {@linkcode memberRoles}. */
export type MemberRole = typeof memberRoles[number];

/** Matches the valid names of members and zones. */
export const memberNamePattern: RegExp = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;

/** The data with which a node joins. */
export interface MemberIntroduction {
  readonly name: string;
  readonly role: MemberRole;
  /** Its failure domain; empty for none. */
  readonly zone: string;
  /** `host:port` of its peer port, as other nodes reach it. */
  readonly peerAddress: string;
  /** The URL of its API, as clients reach it. */
  readonly apiUrl: string;
  /** The URL of its etcd port, if it has one. Only an announcement writes it to the table: see `announcer.ts`. */
  readonly etcdUrl?: string;
  /** A random number of its data folder. A node with another nonce has lost its data. */
  readonly nonce: string;
  /** Set on a further data thread: the name of the member that is the first thread. See `machines.ts`. */
  readonly machine?: string;
}

/** Returns a member or an introduction without its etcd URL. */
export function withoutEtcdUrl<T extends Pick<MemberIntroduction, "etcdUrl">>(
  { etcdUrl: _, ...rest }: T,
): Omit<T, "etcdUrl"> {
  return rest;
}

/** A member in the state of the meta group. */
export interface Member extends MemberIntroduction {
  readonly nodeId: NodeId;
  /** Set while an announced node has not joined. */
  readonly isExpected: boolean;
  /** Set while the node must not lead any group. */
  readonly isDraining: boolean;
  /** Set while a node that drains is to give up its placed shards, too. */
  readonly isEmptying?: boolean;
  /** Set while the meta leader is to remove the node once it is empty. Known since version 20. */
  readonly isRemoving?: true;
  /** The end of its log at its last start: see `log_ends.ts`. Absent until the node has taken part. */
  readonly logEnd?: number;
}

/** The current part of a member in the data group. */
export type MemberState =
  | "voter"
  | "learner"
  | "witness"
  | "router"
  | "joining"
  | "expected"
  /** Only of the answering node itself. */
  | "removed";

/** The operators' view of a member. */
export interface MemberView
  extends Omit<Member, "nonce" | "isExpected" | "isEmptying" | "isRemoving" | "logEnd"> {
  readonly state: MemberState;
  /** Set if it has no vote in the meta group or in unplaced shards, until another node gives one up. */
  readonly isReserve?: boolean;
  /** Set while the answering node hears from it. */
  readonly isAlive: boolean;
  /** Entries of the data group that it still lacks, if known. */
  readonly lagEntries: number | undefined;
  /** Shards of which it has a copy. */
  readonly shardCount: number;
  /** Shards that are on their way to it. */
  readonly comingCount: number;
}

/** The operators' view of a cluster. */
export interface ClusterView {
  readonly clusterId: string;
  readonly nodeId: NodeId;
  readonly nodeName: string;
  readonly role: MemberRole;
  /** The reason if this node was removed. The members are then the last ones that it knew. */
  readonly removal: string | undefined;
  /** The name of the leader, if known. */
  readonly metaLeader: string | undefined;
  /** The node that leads all shards, if there is one. */
  readonly dataLeader: string | undefined;
  readonly metaTerm: number;
  /** The largest term of a shard. */
  readonly dataTerm: number;
  /** Each shard, in order. None on a router, which does not know. */
  readonly shards: readonly ShardLeadership[];
  /** Absent while the cluster has one shard. */
  readonly leaderLayout?: LeaderLayoutView;
  /** Set while a membership changes. */
  readonly isChanging: boolean;
  readonly settings: ClusterSettings;
  /** Set if no operator has chosen the split size in `settings`. */
  readonly isSplitSizeDefault?: boolean;
  /** Set once a member was removed, or an operator has accepted the layout. */
  readonly expectedLayout?: ExpectedLayout;
  /** Replicas of each shard; undefined while all nodes with data hold all shards. */
  readonly replicaCount?: number;
  readonly members: readonly MemberView[];
}

/** Values of the setting `leaderLayout`. Stored: never change. */
export const leaderLayouts = ["auto", "together", "spread"] as const;

/** Why the leaders have their layout. */
export const layoutCauses = [
  "default",
  "load",
  "clients",
  "operator",
  "setting",
  "placement",
] as const;

/** The last automatic choice of a layout (`layout_planner.ts`). Only `load` spreads the leaders. */
export interface LeaderChoice {
  readonly cause: "default" | "load" | "clients" | "operator";
  /** The name of the saturated node, or of the one that is to lead. */
  readonly node?: string;
  /** The share of a core that the saturated node got, if it had to wait for CPU. Since protocol 17. */
  readonly cpuPercent?: number;
}

/** Whether one node is to lead all shards, and why. */
export interface LeaderLayoutView {
  readonly layout: "together" | "spread";
  readonly cause: typeof layoutCauses[number];
  /** The cause, as text. */
  readonly reason: string;
}

/** The leader of one shard. */
export interface ShardLeadership {
  /** Its name, if known. */
  readonly leader: string | undefined;
  readonly term: number;
}

/** The shards as plain data, and the part that one node has in them. */
export interface Standings {
  readonly shards: readonly MappedShard[];
  readonly rule: PartitionKeyRule;
  /** The numbers of the shards that it leads, and of those that it has a replica of. */
  readonly led: readonly number[];
  readonly held: readonly number[];
}

/** States of a shard, the worst first. `short`: a copy is away, or missing. `lagging`: a copy is late. */
export const shardStates = ["leaderless", "lagging", "short", "ok"] as const;

/** One of {@linkcode shardStates}. */
export type ShardState = typeof shardStates[number];

/** The operators' view of a shard. */
export interface ShardView {
  /** Its number, from 1. No other shard ever has it. */
  readonly id: number;
  readonly hashes: HashRange;
  /** The name of its leader, if known. */
  readonly leader: string | undefined;
  readonly state: ShardState;
  /** Size of one copy with all its versions; undefined if no node with data has answered. */
  readonly sizeBytes: number | undefined;
  readonly writesPerSecond: number | undefined;
  readonly replicas: readonly CopyView[];
  /** Set while it is being split or merged. */
  readonly job?: {
    readonly kind: "split" | "merge";
    /** The numbers of the new shards; none before the work has begun. */
    readonly into: readonly number[];
    /** Their size by now, on the node that has most. */
    readonly copiedBytes: number;
  };
}

/** A change of the nodes that hold a shard. */
export interface MoveView {
  readonly shard: number;
  /** The names of the nodes that give it up, and of those that get it. */
  readonly from: readonly string[];
  readonly to: readonly string[];
}

/** A shard that has lost its majority, and the copy that it goes on from. */
export interface RecoveryView {
  readonly shard: number;
  /** The name of its node. */
  readonly from: string;
  /** The copy has all writes up to it, and perhaps later ones; 0 if it has applied none. */
  readonly lastVersion: number;
}

/** A copy of a shard. */
export interface CopyView {
  /** The name of its node. */
  readonly node: string;
  /** Set if that is a further thread. */
  readonly machine?: string;
  readonly zone: string;
  /** Set while the answering node hears from it. */
  readonly isAlive: boolean;
  /** Largest possible lag; undefined if its node has not told, or has no entry yet. */
  readonly lagMs: number | undefined;
  /** Set while the shard moves to this node, or away from it. */
  readonly move?: "coming" | "leaving";
}

/** Settings of the whole cluster. */
export interface ClusterSettings extends StoredSettings {
  /** Time after which a learner replaces a dead member; 0 for never. */
  readonly autoReplaceAfterMs: number;
  /** Size from which a shard is split; 0 for never. See `split_size.ts` for the default. */
  readonly splitSizeBytes?: number;
  /** Load from which a shard is split; 0 or absent for never. */
  readonly splitWritesPerSecond?: number;
  /** Whether the leaders of the shards are on one node; absent for `auto`. */
  readonly leaderLayout?: typeof leaderLayouts[number];
  /** Internal: the `PolicyHandover` for a new timeline. It is JSON text, because imports compare settings with `===`. */
  readonly policyHandover?: string;
  /** Internal: the `ArchiveLocation` that nodes without `--archive` write to, as JSON text; "" or absent for none. */
  readonly adoptedArchive?: string;
}

/** The cluster settings that an operator can change. */
export type OperatorSettings = Partial<Omit<ClusterSettings, "policyHandover" | "adoptedArchive">>;

/** A change of cluster settings. All fields but `settings` are known since version 20. */
export interface SettingsChange<Settings = OperatorSettings> {
  readonly settings: Settings;
  /** The settings whose stored values are removed. */
  readonly reset?: readonly (keyof OperatorSettings)[];
  /** The name and ID of the operator's access token; empty without authentication. */
  readonly author?: string;
  /** The values that apply to the changed settings while none is stored. Only the event records them. */
  readonly unstored?: OperatorSettings;
}

/** What an event records about a change, besides the new values. */
export interface ChangeRecord extends Omit<SettingsChange, "settings"> {
  /** The values that were stored before. */
  readonly previous?: OperatorSettings;
}

/** A node or zone that the cluster cannot lose, with an operator's consent. */
export interface AcceptedPoint {
  readonly kind: "node" | "zone";
  readonly name: string;
  /** True if the consent includes the meta group. */
  readonly metaGroup: boolean;
}

/** What a cluster must have to be healthy (`expected_layout.ts`). A count of 0 demands nothing. */
export interface ExpectedLayout {
  /** Of the meta group, and of each shard that is not placed. */
  readonly voterCount: number;
  readonly replicaCount: number;
  readonly zoneCount: number;
  /** False if the replication factor is deliberately too low to survive a failure. */
  readonly areShardsTolerant: boolean;
  readonly acceptedPoints: readonly AcceptedPoint[];
}

/** The settings of a new cluster. Part of the initial replicated state, so every version must agree on them. */
export const clusterSettingsDefault: ClusterSettings = { autoReplaceAfterMs: 0 };

/** An event in the life of the cluster. */
export interface ClusterEvent {
  /** Rises from event to event. */
  readonly sequence: number;
  readonly atMicros: number;
  readonly kind:
    | "created"
    | "election"
    | "transfer"
    | "failover"
    | "join"
    | "add"
    | "remove"
    | "promote"
    | "drain"
    | "undrain"
    | "replace"
    | "membership"
    | "settings"
    | "member_lost"
    | "member_found"
    | "damage"
    | "clock"
    | "recovered"
    | "restored"
    /** A repair after a forced recovery, or its result. */
    | "reconciled"
    /** An archive cannot be reached, and takes the log again. */
    | "archive_late"
    | "archive_back"
    /** A part of the log will never be in an archive. */
    | "archive_gap"
    /** An archive has commits that the cluster lacks: another past begins. */
    | "commits_lost"
    /** Another cluster, on copies of these disks, ships to the same archive: another past begins. */
    | "archive_cloned"
    /** Nobody ships to an archive any more, and it no longer keeps old versions. */
    | "archive_forgotten"
    /** A job on an archive has failed, or has found damage there. */
    | "backup_failed"
    /** An operator has deleted backups that the policy keeps. */
    | "backups_deleted"
    /** An archive was asked for the state of the cluster, and gave it back or did not. */
    | "drill"
    | "drill_failed"
    /** A link was added or removed, has another state, or has dropped a message. */
    | "link"
    /** The clock of a linked cluster is off, or writes rank by another one. */
    | "clock_skew"
    /** Lost writes of linked keys had to make room for others. */
    | "conflicts_dropped"
    /** `ankylo undo` has started or ended. */
    | "undo"
    /** The cluster follows an archive, or does not any more. */
    | "standby"
    /** A split or a merge of shards begins, is done or is given up. */
    | "split"
    | "merge"
    /** Shards begin to move to other nodes, or one has arrived, or has another place for its leader. */
    | "move";
  /** The name of the node concerned; empty for none. */
  readonly node: string;
  /** The id of the group concerned; 0 for none. */
  readonly groupId: number;
  readonly term: number;
  /** The reason, as text for operators. */
  readonly reason: string;
  /** Read it with `detailsOf`. May be absent if the event was stored before cluster version 20. */
  readonly details?: EventDetails;
}

/** The facts of an event on which decisions depend. Each field names the kinds of event that have it. */
export interface EventDetails extends ChangeRecord {
  /** `join`: the member's role. */
  readonly role?: Member["role"];
  /** `join`: the node had lost its data, and replaces the member of the same name. */
  readonly isRejoin?: true;
  /** `recovered`: the members that a forced recovery of the meta group has removed. */
  readonly removedNames?: readonly string[];
  /** `settings`: the new values. */
  readonly settings?: Partial<ClusterSettings>;
  /** `settings`: an operator has accepted the layout. */
  readonly acceptsLayout?: true;
  /** `split`, `merge`: set in the last event of a job. */
  readonly outcome?: "completed" | "aborted";
  /** `split`, `merge`: an operator has aborted the job. */
  readonly isByOperator?: true;
  /** `member_lost`: the outage was recorded after its end, because the cluster had no quorum. */
  readonly hadNoQuorum?: true;
  /** `archive_gap`: the archive's target. */
  readonly archive?: string;
}

/** Removes a member. The replicas of a live one are copied first, unless the removal is forced. */
export interface RemoveCommand {
  readonly kind: "remove";
  readonly name: string;
  readonly isForced: boolean;
  /** Set to continue the removal of the member with this id. */
  readonly nodeId?: NodeId;
}

/** An order of an operator. */
export type AdminCommand =
  /** Announces a node that will join under this name. */
  | {
    readonly kind: "add";
    readonly name: string;
    readonly peerAddress: string;
    readonly role: MemberRole;
    readonly zone: string;
  }
  | RemoveCommand
  /** Removes members that are lost for good. Placed shards that had their majority there go on from a copy. */
  | { readonly kind: "give_up"; readonly names: readonly string[]; readonly isDry?: boolean }
  /** Makes a learner a voter. */
  | { readonly kind: "promote"; readonly name: string }
  /** Hands the leadership over without a gap, to the best voter if no name is given. */
  | { readonly kind: "transfer"; readonly to?: string }
  /** Makes a node take the leadership without the leader's consent. */
  | { readonly kind: "failover"; readonly to: string }
  | { readonly kind: "drain" | "undrain"; readonly name: string; readonly isEmptying?: boolean }
  | SettingsChange & {
    readonly kind: "set";
    /** Makes the current layout the expected one. Needs version 20. */
    readonly acceptsLayout?: true;
    /** Only checks the change. Needs version 20. */
    readonly isDry?: true;
  }
  /** Changes tokens or quotas, or keeps a seal of the audit. */
  | { readonly kind: "access"; readonly change: AccessChange }
  /** Begins to cut a shard in two, at a hash or in the middle. */
  | {
    readonly kind: "split";
    readonly shard: number;
    readonly at?: number;
    readonly isDry?: boolean;
  }
  /** Begins to make one shard of two neighbours. */
  | { readonly kind: "merge"; readonly shards: readonly [number, number]; readonly isDry?: boolean }
  /** Begins to move the replica of a shard from one node to another. */
  | {
    readonly kind: "move";
    readonly shard: number;
    readonly from: string;
    readonly to: string;
    readonly isDry?: boolean;
  }
  /** Begins to even the shards out over nodes and zones, with another number of replicas if one is given. */
  | { readonly kind: "rebalance"; readonly replicaCount?: number; readonly isDry?: boolean }
  /** Gives up the split or the merge that is under way, or else all moves. */
  | { readonly kind: "cancel"; readonly only?: "split" | "moves" };

/** A command whose effect on fault tolerance can be predicted. */
export type PreviewedCommand =
  | RemoveCommand
  /** The plan of a `move` or a `rebalance`. */
  | { readonly kind: "moves"; readonly moves: readonly MoveView[]; readonly replicaCount?: number }
  | { readonly kind: "drain"; readonly name: string; readonly isEmptying?: boolean };

/** The names of the data nodes and witnesses that do not vote: reserves, and nodes that are still joining. */
export interface NonVoters {
  readonly meta: readonly string[];
  /** By shard number. Placed shards are absent: their voters follow from their replicas. */
  readonly byShard: ReadonlyMap<number, readonly string[]>;
}

/** The result of an {@linkcode AdminCommand}. */
export type AdminOutcome =
  | {
    readonly isDone: true;
    readonly nodeId?: NodeId;
    /** Set if the groups still change. Until then a removed member must keep running. */
    readonly isChanging?: true;
    /** The hashes of the shards that a split or a merge makes. */
    readonly ranges?: readonly HashRange[];
    /** The moves that an order makes. */
    readonly moves?: readonly MoveView[];
    /** The shards that an order recovers. */
    readonly recoveries?: readonly RecoveryView[];
    /** The repairs after the last forced recovery. */
    readonly reconciliation?: ReconciliationView;
    /** Of a restore: the later writes that its target is known to lack. */
    readonly notRestored?: readonly string[];
    /** Of a preview: the failure points that the command creates. */
    readonly warnings?: readonly string[];
  }
  /**
   * Nothing was changed. Codes: `unknown_member`, `already_there`, `last_voter`, `unsafe`, `changing`… Only after
   * `copying`, a removal has begun: its member is drained, and must keep running.
   */
  | { readonly isDone: false; readonly code: string; readonly reason: string };

/** The time limit of a command. */
export interface RunOptions {
  readonly deadlineMs: number;
  /** While it returns true, a removal waits beyond the deadline. */
  readonly patience?: () => boolean;
}

/** The server's access to the cluster. */
export interface ClusterAdmin {
  readonly identity: { readonly clusterId: string; readonly nodeId: NodeId };
  /** Tells the shard of each key. */
  readonly shardMap: ShardMap;
  /** The change of shards that is in progress. A split or merge hides concurrent moves. */
  readonly resharding: "split_or_merge" | "move" | undefined;
  /**
   * The leader of the only shard. On a router that of the meta group, which follows it. With several shards no
   * node leads the data: any one that holds it answers as well as the others.
   */
  readonly leader: LeaderView;
  /** Tokens, quotas and seals as this node knows them. Each change makes another object. */
  readonly access: AccessState;
  /** True while `access` may lack what happened before this node started. */
  readonly isAccessBehind: boolean;
  /** Calls `changed` whenever one of these two may have changed. */
  onAccess(changed: () => void): void;
  /** Resolves once `access` has all changes that were answered. @throws {ShardError} `no_leader`. */
  refreshAccess(options: { readonly deadlineMs: number }): Promise<void>;
  /** Returns the time of the cluster, which no single wrong clock moves. */
  nowMicros(): number;
  readonly isMetaLeader: boolean;
  /** True if this node is the meta leader, or is connected to the one that it knows. */
  readonly reachesMetaLeader: boolean;
  /** True if this node leads all shards. */
  readonly isDataLeader: boolean;
  readonly holdsData: boolean;
  /** The reason if this node was removed from the cluster. */
  readonly removal: string | undefined;
  /** URL of the standby, once a switchover has made this cluster read-only. */
  readonly successor?: string;
  /** Set while a switchover keeps some shard from accepting writes. */
  readonly switchover?: { readonly successor: string; readonly isDone: boolean };
  /** The voters that are there, while this node knows no leader of a group. */
  readonly leaderless: string | undefined;
  /** The damage of this node's data; undefined while none is known. */
  readonly damage: string | undefined;
  /** True once this node has lost files. It stores no entry and no vote until a restart. */
  readonly cannotStore?: boolean;
  /** What this node's replicas lack to count in their quorums; undefined for good once they all have counted. */
  readonly whyJoining?: string;
  /** The problem of the clocks, as this node sees them; undefined if there is none. */
  readonly clockProblem: string | undefined;
  /** Sync latency of the log on this node, if it is slow enough to delay writes and elections. */
  readonly slowSyncMs?: number;
  /** Largest possible lag of this node's data, in milliseconds; undefined while it holds none. */
  readonly lagMs: number | undefined;
  /** Returns the view of this node, with the lag of each member from the data leader. */
  view(options: { readonly deadlineMs: number }): Promise<ClusterView>;
  /** Returns all shards, in order, with what the nodes that hold them tell in time. */
  shards(options: { readonly deadlineMs: number }): Promise<readonly ShardView[]>;
  /** Returns the known leader of each shard of `shardMap`, without asking other nodes. Empty on a router. */
  shardLeaders(): readonly (NodeId | undefined)[];
  /** Returns when this node last saw a shard's leader or the cluster's role change, on the monotonic clock. */
  leadershipChangedAtMs?(): number;
  /** Returns the members as this node knows them. */
  members(): readonly Member[];
  /** Returns events after a sequence number, oldest first. */
  events(options: { readonly limit: number; readonly after?: number }): readonly ClusterEvent[];
  /**
   * Adds an `undo` event. Returns false if it is limited, and the daily limit is reached.
   *
   * @throws {ShardError} `no_leader`, `outcome_unknown`.
   */
  recordUndo(
    reason: string,
    options: { readonly deadlineMs: number; readonly isLimited: boolean },
  ): Promise<boolean>;
  /** Returns the members that lack a vote, without asking other nodes. */
  nonVoters(): NonVoters;
  expectedLayout(): ExpectedLayout;
  /** Predicts the outcome of a command from what this node knows. Changes nothing. */
  preview(command: PreviewedCommand): AdminOutcome;
  /** Runs an order at the meta leader. @throws {ShardError} `no_leader`, `outcome_unknown`. */
  run(command: AdminCommand, options: RunOptions): Promise<AdminOutcome>;
}

/** Returns the outcome of a rejected admin operation. */
export function refused(code: string, reason: string): AdminOutcome {
  return { isDone: false, code, reason };
}

/** Tells whether a peer address leads to the caller's own machine: it is a loopback or a wildcard address. */
export function isLocalAddress(peerAddress: string): boolean {
  return /^(localhost|127\.[\d.]+|0\.0\.0\.0|\[::1?\]):\d+$/.test(peerAddress);
}
