/**
 * Chooses the layout of the leaders (`leader_layout.ts`) from the load of the nodes. It works on the leader of the meta
 * group, which records each choice, so that the choice survives a failover.
 *
 * | when                                                      | for       | what                             |
 * | --------------------------------------------------------- | --------- | -------------------------------- |
 * | an operator has moved the leaders to this node            |           | keep them here while it leads    |
 * | this thread is saturated, and another node has idle CPU   | 10 s      | spread them                      |
 * | they are spread, and one thread could do the work of all  | 5 minutes | gather them                      |
 * | a distant node receives twice as many requests            | 30 s      | move them and the oracle there   |
 *
 * Spreading would not bring distant clients closer: a leader beside them would still need a round trip to the oracle.
 *
 * @module
 */
import { isCallFailure, type NodeId, slowSyncMs } from "../../consensus/mod.ts";
import { PeriodicTask } from "../../storage/env/mod.ts";
import { jsonKind } from "../shard/rpc/group_calls.ts";
import { type ClusterParts, proposeMeta } from "../cluster/parts.ts";
import type { LeaderChoice, Member } from "../cluster/state/member.ts";
import { dataMembers } from "../cluster/state/placement_state.ts";
import { leaderLayoutOf, recentOrder, viewOfChoice } from "./leader_layout.ts";
import {
  fitsOneThread,
  loadBetween,
  nearerToClients,
  type NodeLoad,
  type NodeUsage,
  throttledPercent,
  type UsageReport,
  wouldSpreadingHelp,
} from "./node_loads.ts";

/** What the choice of a leader layout uses. */
export type PlannerParts = ClusterParts & {
  /** Reads the CPU and request counters. Absent if the host does not measure them. */
  readonly usage?: () => NodeUsage;
};

const usageKind = jsonKind<null, UsageReport | null>("usage", { isForMembers: true });

const sampleMs = 5_000;
const answerMsMax = 2_000;
const workMsMax = 10_000;
/** Consecutive samples that must call for a change, by its cause. */
const sampleCounts = { load: 2, clients: 6, default: 60 } as const;

/** A change that the load calls for. */
type Change = LeaderChoice & { readonly cause: keyof typeof sampleCounts };

/** Samples the nodes, and changes the layout when that has been due for long enough. */
export class LayoutPlanner {
  readonly #parts: PlannerParts;
  readonly #task: PeriodicTask;
  /** The last report of each node, and the shortest round trip to it. */
  #samples = new Map<NodeId, { readonly report: UsageReport; readonly roundTripMs: number }>();
  /** The change that the last samples have called for, and their number. */
  #due: (Change & { readonly count: number }) | undefined;

  constructor(parts: PlannerParts) {
    this.#parts = parts;
    this.#task = new PeriodicTask({
      clock: parts.clock,
      periodMs: sampleMs,
      run: () => this.#look(),
    });
  }

  /** Starts, and reports this node's usage to other nodes from now on. */
  start(): void {
    const { calls, metaGroup } = this.#parts;
    calls.handle(usageKind, metaGroup, () => Promise.resolve(this.#ownReport()));
    this.#task.start();
  }

  /** Stops. Resolves once no work is running. */
  async stop(): Promise<void> {
    this.#task.stop();
    await this.#task.running;
  }

  async #look(): Promise<void> {
    try {
      await this.#plan();
    } catch (error) {
      // Later samples call for the change again.
      if (this.#task.isStopped) return;
      this.#parts.logger.log("info", "balance_waits", { reason: String(error) });
    }
  }

  async #plan(): Promise<void> {
    const { machine: { state }, identity: { nodeName }, clock } = this.#parts;
    const choice = this.#revisableChoice();
    if (choice === undefined) return this.#reset();
    const isOrdered = recentOrder(state, clock.wallMicros())?.node === nodeName;
    const isHere = choice.node === nodeName;
    if (choice.cause === "operator" && isHere) return this.#reset();
    if (isOrdered) return await this.#choose({ cause: "operator", node: nodeName });
    // The node that an operator or the clients called for has lost the leadership.
    if (!isHere && (choice.cause === "operator" || choice.cause === "clients")) {
      return await this.#choose({ cause: "default" });
    }
    const change = this.#changeFor(choice, await this.#sample());
    const isSame = change?.cause === this.#due?.cause && change?.node === this.#due?.node;
    const count = isSame ? (this.#due?.count ?? 0) + 1 : 1;
    this.#due = change && { ...change, count };
    if (change === undefined || count < sampleCounts[change.cause]) return;
    // An operator may have stepped in while the nodes were sampled.
    const order = recentOrder(this.#parts.machine.state, clock.wallMicros());
    if (order === undefined && this.#revisableChoice() !== undefined) await this.#choose(change);
  }

  /** Returns the current choice if this node may change it, and the layout depends on it. */
  #revisableChoice(): LeaderChoice | undefined {
    const parts = this.#parts;
    if (!parts.metaGroup.isLeader || this.#task.isStopped) return undefined;
    const choice = parts.machine.state.leaderChoice ?? { cause: "default" };
    const isInEffect = leaderLayoutOf(parts)?.cause === choice.cause;
    return isInEffect ? choice : undefined;
  }

  #changeFor({ cause, cpuPercent }: LeaderChoice, loads: readonly NodeLoad[]): Change | undefined {
    const { nodeId, nodeName } = this.#parts.identity;
    const own = loads.find(({ member }) => member.nodeId === nodeId);
    if (own === undefined) return undefined;
    if (cause === "load") {
      // A node that does not report may be too busy to.
      const isComplete = loads.length >= this.#candidates().length;
      return isComplete && fitsOneThread(loads, cpuPercent) ? { cause: "default" } : undefined;
    }
    const others = loads.filter((load) => load !== own);
    if (wouldSpreadingHelp(own, others)) {
      const percent = throttledPercent(own);
      return { cause: "load", node: nodeName, ...percent !== undefined && { cpuPercent: percent } };
    }
    const nearer = nearerToClients(own, others.filter(({ member }) => this.#isFit(member.nodeId)));
    return nearer && { cause: "clients", node: nearer.member.name };
  }

  async #choose(choice: LeaderChoice): Promise<void> {
    const { metaGroup, clock } = this.#parts;
    this.#reset();
    const options = { deadlineMs: clock.monotonicMs() + workMsMax };
    const { layout, reason: why } = viewOfChoice(choice);
    const reason = `leaders are ${layout}: ${why}`;
    const { isDone } = await proposeMeta(this.#parts, { kind: "leaders", choice, reason }, options);
    const target = this.#candidates().find(({ name }) => name === choice.node);
    // The shards follow the oracle.
    if (isDone && choice.cause === "clients" && target !== undefined) {
      await metaGroup.transfer(target.nodeId, options);
    }
  }

  /** Returns the reachable nodes that may lead. */
  #candidates(): readonly Member[] {
    const { machine, metaGroup, identity, channel } = this.#parts;
    return dataMembers(machine.state.members).filter(({ nodeId, isDraining }) =>
      !isDraining && metaGroup.membership.voters.includes(nodeId) &&
      (nodeId === identity.nodeId || channel.isConnected(nodeId))
    );
  }

  /** Tells whether another node has a sound clock and disk. */
  #isFit(target: NodeId): boolean {
    const { metaGroup, time } = this.#parts;
    return time.isSound(target) &&
      metaGroup.followers().some(({ nodeId, isFull, syncMs = 0 }) =>
        nodeId === target && !isFull && syncMs < slowSyncMs
      );
  }

  /** Returns the loads of the nodes that have reported both now and the last time. */
  async #sample(): Promise<readonly NodeLoad[]> {
    const { clock, usage } = this.#parts;
    const members = this.#candidates();
    const previous = this.#samples;
    this.#samples = new Map();
    if (usage === undefined) return [];
    const loads = await Promise.all(members.map(async (member) => {
      const startMs = clock.monotonicMs();
      const report = await this.#reportOf(member.nodeId, startMs + answerMsMax);
      if (report === null) return undefined;
      const before = previous.get(member.nodeId);
      const roundTripMs = Math.min(before?.roundTripMs ?? Infinity, clock.monotonicMs() - startMs);
      this.#samples.set(member.nodeId, { report, roundTripMs });
      return before && loadBetween([before.report, report], { member, roundTripMs });
    }));
    return loads.filter((load) => load !== undefined);
  }

  async #reportOf(nodeId: NodeId, deadlineMs: number): Promise<UsageReport | null> {
    const { calls, metaGroup: group, identity } = this.#parts;
    if (nodeId === identity.nodeId) return this.#ownReport();
    try {
      return await calls.atNode(nodeId, { kind: usageKind, group, question: null }, { deadlineMs });
    } catch (error) {
      if (isCallFailure(error)) return null;
      throw error;
    }
  }

  #ownReport(): UsageReport | null {
    const { usage, clock } = this.#parts;
    return usage === undefined ? null : { ...usage(), atMs: clock.monotonicMs() };
  }

  #reset(): void {
    this.#samples.clear();
    this.#due = undefined;
  }
}
