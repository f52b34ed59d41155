/**
 * Watches the other nodes for the groups here.
 *
 * A leader that is awake sends heartbeats. In a quiet group there are no messages: so its leader's node and
 * the others ping each other. If a node is not heard for an election time-out, or its connection is lost
 * or made anew, the group wakes. A lost connection is news for awake groups too: a process that is gone leads
 * nothing. And a leader whose connections change may have been suspended with its machine, so it doubts its
 * lease.
 *
 * @module
 */
import type { PeerChannel } from "../peers/channel.ts";
import type { Membership, NodeId } from "../raft/types.ts";
import { raftGroupOptions } from "./options.ts";
import type { GroupHostConfig } from "./state.ts";
import type { GroupTicker, Ticked } from "./ticker.ts";

/** Number of pings that a node may miss. */
const pingCountPerTimeout = 4;

/** A group with members on other nodes. */
export interface WatchedGroup {
  readonly isQuiet: boolean;
  readonly leaderId: NodeId | undefined;
  readonly membership: Membership;
  wake(): void;
  leaderLost(): void;
  doubtLease(): void;
  unreachable(nodeId: NodeId): void;
}

/** Parts of a host that the watch uses. */
export interface Watch {
  readonly channel: Pick<PeerChannel, "onPeer" | "ping" | "heardAtMs" | "isConnected">;
  readonly ticker: GroupTicker;
  readonly groups: ReadonlyMap<number, WatchedGroup>;
}

export class NodeLiveness implements Ticked {
  readonly #host: GroupHostConfig;
  readonly #watch: Watch;
  readonly #timeoutMs: number;
  /** Begin of the watch over each node. */
  readonly #watchedSinceMs = new Map<NodeId, number>();
  #nodes = new Set<NodeId>();
  /** The number of awake groups when `#nodes` was collected; -1 once another group has fallen asleep. */
  #awakeCount = -1;
  #isClosed = false;
  nextTickMs = Infinity;

  constructor(host: GroupHostConfig, watch: Watch) {
    this.#host = host;
    this.#watch = watch;
    this.#timeoutMs = raftGroupOptions(host.options).electionTimeoutMs;
    watch.channel.onPeer({
      up: (nodeId) => this.#changed(nodeId, false),
      down: (nodeId) => this.#changed(nodeId, true),
    });
  }

  /** Begins the watch, as a group has fallen asleep. */
  fellAsleep(): void {
    this.#awakeCount = -1;
    if (this.#isClosed || this.nextTickMs < Infinity) return;
    this.nextTickMs = this.#host.clock.monotonicMs() + this.#timeoutMs / pingCountPerTimeout;
    this.#watch.ticker.changed(this);
  }

  tick(nowMs: number): void {
    const nodes = this.#watchedNodes();
    this.nextTickMs = nodes.size === 0 ? Infinity : nowMs + this.#timeoutMs / pingCountPerTimeout;
    for (const nodeId of this.#watchedSinceMs.keys()) {
      if (!nodes.has(nodeId)) this.#watchedSinceMs.delete(nodeId);
    }
    for (const nodeId of nodes) this.#review(nodeId, nowMs);
  }

  /** Responses may be waiting unread, so a local stall does not count as silence. */
  stalled(stallMs: number, nowMs: number): void {
    for (const [nodeId, sinceMs] of this.#watchedSinceMs) {
      const silentSinceMs = Math.max(this.#watch.channel.heardAtMs(nodeId), sinceMs);
      this.#watchedSinceMs.set(nodeId, Math.min(nowMs, silentSinceMs + stallMs));
    }
  }

  /** Pings the watched nodes, so that their quiet groups do not suspect this one. */
  keepAlive(): void {
    for (const nodeId of this.#watchedSinceMs.keys()) this.#watch.channel.ping(nodeId);
  }

  close(): void {
    this.#isClosed = true;
    this.nextTickMs = Infinity;
    this.#watch.ticker.remove(this);
  }

  #watchedNodes(): ReadonlySet<NodeId> {
    const { groups, ticker } = this.#watch;
    if (ticker.awakeCount === this.#awakeCount) return this.#nodes;
    this.#awakeCount = ticker.awakeCount;
    this.#nodes = new Set();
    for (const group of groups.values()) {
      if (group.isQuiet) { for (const nodeId of this.#watchedBy(group)) this.#nodes.add(nodeId); }
    }
    return this.#nodes;
  }

  /** Pings a node, and wakes its groups if it was silent for too long. */
  #review(nodeId: NodeId, nowMs: number): void {
    const { channel } = this.#watch;
    const sinceMs = this.#watchedSinceMs.getOrInsert(nodeId, nowMs);
    // A node that is heard needs no ping. If it does not hear this one, it sends its own.
    const periodMs = this.#timeoutMs / pingCountPerTimeout;
    if (nowMs - channel.heardAtMs(nodeId) >= periodMs / 2) channel.ping(nodeId);
    if (nowMs - Math.max(channel.heardAtMs(nodeId), sinceMs) <= this.#timeoutMs) return;
    this.#watchedSinceMs.set(nodeId, nowMs);
    // Leaders were woken by the loss of the connection, and may sleep without that follower.
    this.#wakeGroupsOf(nodeId, { isLeaderOnly: !channel.isConnected(nodeId) });
  }

  /** Takes note of a connection that was made or lost. */
  #changed(nodeId: NodeId, isLost: boolean): void {
    if (this.#isClosed) return;
    for (const group of this.#watch.groups.values()) group.doubtLease();
    this.#wakeGroupsOf(nodeId);
    if (!isLost) return;
    for (const group of this.#watch.groups.values()) {
      if (group.leaderId === nodeId) group.leaderLost();
      else if (group.leaderId === this.#host.nodeId) group.unreachable(nodeId);
    }
  }

  #wakeGroupsOf(nodeId: NodeId, { isLeaderOnly = false } = {}): void {
    for (const group of this.#watch.groups.values()) {
      if (isLeaderOnly && group.leaderId !== nodeId) continue;
      if (!group.isQuiet || !this.#watchedBy(group).includes(nodeId)) continue;
      this.#awakeCount = -1;
      group.wake();
    }
  }

  /** Returns the nodes that this one watches for a group: the leader's, or on the leader all others. */
  #watchedBy({ leaderId, membership }: WatchedGroup): readonly NodeId[] {
    const { nodeId } = this.#host;
    if (leaderId === undefined) return [];
    if (leaderId !== nodeId) return [leaderId];
    const { voters, votersOutgoing, learners } = membership;
    return [...voters, ...votersOutgoing, ...learners].filter((other) => other !== nodeId);
  }
}
