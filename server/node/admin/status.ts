/**
 * What a node knows about the cluster and its own replicas.
 *
 * @module
 */
import { type NodeId, slowSyncMs } from "../../../consensus/mod.ts";
import type { LeaderView } from "../../../sharding/shard/rpc/group_calls.ts";
import type { ShardMap } from "../../../sharding/shard/model/shard_map.ts";
import { whyLeaderless } from "../../../sharding/cluster/journal.ts";
import { roleOf } from "../../../sharding/cluster/state/cluster_role.ts";
import { expectedLayoutOf } from "../../../sharding/cluster/state/expected_layout.ts";
import { JoinProgress } from "./join_progress.ts";
import type {
  ClusterAdmin,
  ClusterEvent,
  ExpectedLayout,
  Member,
  NonVoters,
  ShardView,
  Standings,
} from "../../../sharding/cluster/state/member.ts";
import {
  type AdminGroup,
  type ClusterParts,
  groupsOf,
  shardGroupsOf,
  shardsOf,
} from "../../../sharding/cluster/parts.ts";
import {
  mapOf,
  shardIdOf,
  type ShardsState,
} from "../../../sharding/cluster/state/shards_state.ts";
import { type CopyReport, shardsView } from "../../../sharding/placement/shards_view.ts";
import type {
  OwnSettings,
  OwnSettingsSource,
} from "../../../sharding/cluster/state/member_settings.ts";
import type { RootTokenState } from "../../../sharding/cluster/state/retired_tokens.ts";
import { LagMeter } from "./view.ts";
import { votingMembers } from "../../../sharding/cluster/state/machines.ts";

/** What a {@linkcode ClusterStatus} uses. */
export type StatusParts = ClusterParts & {
  readonly ownSettings?: OwnSettingsSource;
  readonly replicas: {
    loadOf(groupId: number): { readonly sizeBytes: number; readonly writesPerSecond: number };
  };
};

/** The read-only part of a {@linkcode ClusterAdmin}. */
export class ClusterStatus {
  /** Of each replica, by its group. */
  protected readonly lags = new Map<AdminGroup, LagMeter>();
  readonly #parts: StatusParts;
  readonly #joining: JoinProgress;
  #moves: { readonly of: ShardsState; readonly isMoving: boolean } | undefined;
  #map: { readonly of: ShardsState | undefined; readonly map: ShardMap } | undefined;
  #leadership = { sum: 0, role: "", changedAtMs: -Infinity };

  constructor(parts: StatusParts) {
    this.#parts = parts;
    this.#joining = new JoinProgress(parts, (group) => this.lags.get(group)?.lagMs);
  }

  get shardMap(): ShardMap {
    const { machine: { state: { shards } }, identity } = this.#parts;
    if (this.#map === undefined || this.#map.of !== shards) {
      this.#map = { of: shards, map: mapOf(shardsOf(this.#parts).current, identity) };
    }
    return this.#map.map;
  }

  get resharding(): ClusterAdmin["resharding"] {
    const { shards } = this.#parts.machine.state;
    if (shards === undefined) return undefined;
    if (shards.job !== undefined) return "split_or_merge";
    if (this.#moves?.of !== shards) {
      const isMoving = shards.current.some(({ placement }) => placement?.before !== undefined);
      this.#moves = { of: shards, isMoving };
    }
    return this.#moves.isMoving ? "move" : undefined;
  }

  /** Returns the part of this node in each shard. It asks nobody. */
  standings(): Standings {
    const { dataGroups, holdsData, identity: { nodeId } } = this.#parts;
    const map = this.shardMap;
    const held = dataGroups.filter(({ membership: { voters, learners } }) =>
      holdsData && (voters.includes(nodeId) || learners.includes(nodeId))
    );
    return {
      shards: Array.from(
        { length: map.count },
        (_, shard) => ({ id: map.idOf(shard), start: map.hashesOf(shard).start }),
      ),
      rule: map.rule,
      led: held.filter(({ isLeader }) => isLeader).map(({ groupId }) => shardIdOf(groupId)),
      held: held.map(({ groupId }) => shardIdOf(groupId)),
    };
  }

  /** The members' reports and the retired root tokens. `onAccess` reports a change. */
  get reports(): RootTokenState {
    return this.#parts.machine.state;
  }

  /** Returns the values that this node reports. */
  ownSettings(): OwnSettings | undefined {
    return this.#parts.ownSettings?.(this.reports.fingerprintKey);
  }

  get identity(): ClusterAdmin["identity"] {
    return this.#parts.identity;
  }

  shardLeaders(): readonly (NodeId | undefined)[] {
    const leaders = new Map(shardGroupsOf(this.#parts).map((one) => [one.groupId, one.leaderId]));
    if (leaders.size === 0) return [];
    return shardsOf(this.#parts).current.map(({ groupId }) => leaders.get(groupId));
  }

  leadershipChangedAtMs(): number {
    const { clock, machine } = this.#parts;
    const { role } = roleOf(machine.state);
    // It changes with each new term, and again when that term has a leader.
    let sum = 0;
    for (const { term, leaderId } of shardGroupsOf(this.#parts)) {
      sum += 2 * term + Number(leaderId !== undefined);
    }
    if (sum !== this.#leadership.sum || role !== this.#leadership.role) {
      this.#leadership = { sum, role, changedAtMs: clock.monotonicMs() };
    }
    return this.#leadership.changedAtMs;
  }

  get leader(): LeaderView {
    return shardGroupsOf(this.#parts).at(0) ?? this.#parts.metaGroup;
  }

  nowMicros(): number {
    return this.#parts.time.wallMicros();
  }

  get isMetaLeader(): boolean {
    return this.#parts.metaGroup.isLeader;
  }

  get reachesMetaLeader(): boolean {
    const { metaGroup: { isLeader, leaderId }, channel } = this.#parts;
    return isLeader || (leaderId !== undefined && channel.isConnected(leaderId));
  }

  get isDataLeader(): boolean {
    const groups = shardGroupsOf(this.#parts);
    return groups.length > 0 && groups.every(({ isLeader }) => isLeader);
  }

  get holdsData(): boolean {
    return this.#parts.holdsData;
  }

  get lagMs(): number | undefined {
    const { dataGroups, placedGroups, identity: { nodeId } } = this.#parts;
    // Nobody reads a replica that is still on its way here.
    const read = dataGroups.filter(({ membership: { voters, learners } }) =>
      placedGroups === undefined || voters.includes(nodeId) || learners.includes(nodeId)
    );
    if (placedGroups !== undefined && read.length === 0) {
      return this.#parts.metaGroup.leaderId === undefined ? undefined : 0;
    }
    const lags = read.map((group) => this.lags.get(group)?.lagMs);
    const known = lags.filter((lagMs) => lagMs !== undefined);
    return known.length === 0 || known.length < lags.length ? undefined : Math.max(...known);
  }

  get whyJoining(): string | undefined {
    return this.#joining.check();
  }

  get leaderless(): string | undefined {
    return whyLeaderless(this.#parts);
  }

  members(): readonly Member[] {
    return this.#parts.machine.state.members;
  }

  expectedLayout(): ExpectedLayout {
    return expectedLayoutOf(this.#parts.machine.state);
  }

  nonVoters(): NonVoters {
    const { metaGroup, dataGroups } = this.#parts;
    const voting = votingMembers(this.members());
    const namesOutside = ({ membership: { voters, votersOutgoing } }: AdminGroup) => {
      // A group needs a majority of its old voters until the change is complete.
      const needed = votersOutgoing.length > 0 ? votersOutgoing : voters;
      return voting.filter(({ nodeId }) => !needed.includes(nodeId)).map(({ name }) => name);
    };
    const groups = new Map(dataGroups.map((group) => [group.groupId, group]));
    const unplaced = shardsOf(this.#parts).current.filter(({ placement }) => !placement);
    return {
      meta: namesOutside(metaGroup),
      byShard: new Map(unplaced.map(({ groupId }) => {
        // A router or a new node does not know the shard's voters, which follow those of the meta group.
        const own = groups.get(groupId);
        return [shardIdOf(groupId), namesOutside(own?.membership.voters.length ? own : metaGroup)];
      })),
    };
  }

  shards({ deadlineMs }: { readonly deadlineMs: number }): Promise<readonly ShardView[]> {
    return shardsView(this.#parts, { copies: this.copies(), deadlineMs });
  }

  /** Returns what this node knows of its copies; nothing without data. */
  protected copies(): readonly CopyReport[] {
    const { holdsData, replicas } = this.#parts;
    return (holdsData ? groupsOf(this.#parts).slice(1) : []).map((group) => {
      const { groupId, leaderId, term } = group;
      const lagMs = this.lags.get(group)?.lagMs;
      return { groupId, leaderId, term, lagMs, ...replicas.loadOf(groupId) };
    });
  }

  events({ limit, after = 0 }: { limit: number; after?: number }): readonly ClusterEvent[] {
    const { events } = this.#parts.machine.state;
    const later = events.filter(({ sequence }) => sequence > after);
    return after > 0 ? later.slice(0, limit) : later.slice(-limit);
  }

  get slowSyncMs(): number | undefined {
    const { syncMs } = this.#parts.metaGroup;
    return syncMs >= slowSyncMs ? syncMs : undefined;
  }

  get clockProblem(): string | undefined {
    return this.#parts.time.view().problem;
  }
}
