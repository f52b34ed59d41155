/**
 * The parts of a running node, as its operations and background tasks use them.
 *
 * @module
 */
import type { MetaMachine } from "../../sharding/cluster/directory/meta_machine.ts";
import type { ClusterRole } from "../../sharding/cluster/state/cluster_role.ts";
import type { VersionMark } from "../../sharding/cluster/version_mark.ts";
import type { Sampler } from "../../sharding/shard/maintenance/sampler.ts";
import type { KeptHistory } from "../../sharding/shard/replica/horizon_drawing.ts";
import type { GroupCalls, GroupView } from "../../sharding/shard/rpc/group_calls.ts";
import type { Engine, Trash } from "../../storage/mod.ts";
import type { Archives } from "../backup/archiving/archives.ts";
import type { Fencing } from "../backup/fencing/fencing.ts";
import type { PromotionReadiness } from "../backup/readiness.ts";
import type { Standby } from "../backup/standby/standby.ts";
import type { ClusterControl } from "./admin/control.ts";
import type { EffectiveSettings } from "./effective_settings.ts";
import type { OffsetRecorder } from "./offset_recorder.ts";
import type { NodeServingGate } from "./serving_gate.ts";
import type { ShardParts } from "./shard.ts";
import type { StatisticsSources } from "./statistics.ts";
import type { ShardSet } from "./shard_set.ts";

/** Everything below the database of a node. `startup/start_node.ts` collects it. */
export interface NodeParts extends StatisticsSources {
  readonly settings: EffectiveSettings;
  readonly history: KeptHistory;
  readonly trash: Trash;
  readonly control: ClusterControl;
  readonly offsets: OffsetRecorder;
  readonly mark: Pick<VersionMark, "version">;
  /** The state of the meta group on this node. */
  readonly machine: MetaMachine;
  readonly metaGroup:
    & Pick<ShardParts["group"], "statistics" | "membership" | "snapshotFailure">
    & GroupView;
  readonly shardSet: Pick<ShardSet, "failure" | "serving" | "isSettled">;
  /** The trees of all local shards, including those that do not serve yet. */
  readonly trees: readonly Engine[];
  readonly archives: Archives;
  readonly serving: NodeServingGate;
  readonly fencing: Fencing;
  readonly readiness: PromotionReadiness;
  readonly calls: GroupCalls;
  readonly sampler: Sampler;
  /** Undefined on a node without data. */
  readonly standby: Standby | undefined;
  /** Returns the role of the cluster, as this node knows it. */
  role(): ClusterRole;
}
