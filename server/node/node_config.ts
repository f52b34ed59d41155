/**
 * What a node is opened with.
 *
 * @module
 */
import type { JoinParts } from "./admin/joins.ts";
import type { Transport } from "../../consensus/mod.ts";
import type { ArchiveSettings, ArchiveTarget } from "../backup/archiving/archive_context.ts";
import type { Founder } from "../../sharding/cluster/bootstrap/founding.ts";
import type { NodeUsage } from "../../sharding/placement/node_loads.ts";
import type { MemberIntroduction } from "../../sharding/cluster/state/member.ts";
import type { LinksConfig } from "../links/links.ts";
import type { ShardLayout } from "../../sharding/cluster/state/shard_layout.ts";
import type { NodeOptions } from "./options.ts";
import type { OwnSettingsSource } from "../../sharding/cluster/state/member_settings.ts";
import type { StoresConfig } from "./stores.ts";
import type { BootstrapChecks } from "../../sharding/cluster/bootstrap/earlier_cluster.ts";
import type { StateDifference } from "../../sharding/shard/maintenance/state_comparison.ts";
import type { FollowedArchive } from "../backup/standby/standby_node.ts";
import type { OpenArchive } from "../backup/abortable_store.ts";

/** A node's way into its cluster. */
export interface NodeClusterConfig {
  /** Not started yet. The node closes it. */
  readonly transport: Transport;
  /** Returns the data with which the node joins. Called once the transport has started. */
  introduction(): Omit<MemberIntroduction, "name" | "nonce">;
  /** Set to found a cluster: all founders, with this node. */
  readonly founders?: readonly Founder[];
  /** What a founder checks first. */
  readonly bootstrap?: BootstrapChecks;
  /** Set to join a cluster: the peer address of a member. */
  readonly join?: string;
  readonly whyJoinRefused?: JoinParts["whyJoinRefused"];
  /** Aborted when the node must stop before it is open. */
  readonly closing?: AbortSignal;
  /** Called now and then with the reason why a new node waits. */
  onWaiting?(why: string): void;
}

/** Dependencies and options of a node. */
export interface NodeConfig extends StoresConfig {
  /** Archives that this node may work for. */
  readonly archives?: readonly ArchiveTarget[];
  /** Clusters whose timelines in those archives are no problem; `any` stands for all. */
  readonly replacedIds?: readonly string[];
  /** The settings for an archive that the cluster adopts when it is promoted. */
  readonly archiveSettings?: ArchiveSettings;
  /** Without it the node calls no other cluster, and has the default limits. */
  readonly links?: LinksConfig;
  readonly options?: Partial<NodeOptions>;
  /** The node's name, unique in its cluster. */
  readonly nodeName: string;
  /** The shards of a new cluster, as far as they are given. One that exists keeps its own. */
  readonly layout?: Partial<ShardLayout>;
  /** Replicas of each shard of a new cluster; by default all nodes with data hold all. */
  readonly replicaCount?: number;
  /** Set if this node has an etcd port. The other members learn that from its announcement. */
  readonly hasEtcdPort?: boolean;
  /** Absent for a lone node that no other node can join. */
  readonly cluster?: NodeClusterConfig;
  /** How a node without `cluster` checks for an earlier cluster. */
  readonly standalone?: Pick<NodeClusterConfig, "bootstrap" | "closing" | "onWaiting">;
  /** The protocol to which a node without `cluster` is pinned. Otherwise its transport has the pin. */
  readonly peerProtocol?: number;
  /** Reads the CPU and request counters. Without them, load does not change the layout of the leaders. */
  readonly usage?: () => NodeUsage;
  /** Opens the archive that the cluster takes its data from. */
  readonly openArchive?: OpenArchive;
  /** Set if the server has a token from a flag or a file. Only then does a standby take API tokens. */
  readonly hasRootToken?: boolean;
  /** The values that this node reports to its cluster. An additional data thread reports nothing. */
  readonly ownSettings?: OwnSettingsSource;
  /** The stored settings that take the largest of the members' own values. */
  readonly safestSettings?: readonly string[];
  /** The archive that a new cluster is to follow. */
  readonly follow?: FollowedArchive;
  /** Tells whether the operator has set a setting, as opposed to its default. */
  isExplicit?(setting: "role" | "replicas" | "follow" | "delay"): boolean;
  /** Called on the leader if another member has a different state. */
  onDifference?(difference: StateDifference): void;
}
