/**
 * The operators' view of the shards: their leaders, and the state of their copies.
 *
 * Each node knows its own copies. Whoever is asked asks all nodes with data at once, and answers without those
 * that do not tell in time. So this works on a witness and a router too.
 *
 * @module
 */
import { ignoreCallFailure, type NodeId } from "../../consensus/mod.ts";
import { jsonKind } from "../shard/rpc/group_calls.ts";
import { isThread, machineCount } from "../cluster/state/machines.ts";
import type { CopyView, Member, ShardState, ShardView } from "../cluster/state/member.ts";
import { memberOfId } from "../cluster/state/meta_state.ts";
import { type ClusterParts, shardsOf } from "../cluster/parts.ts";
import { keeps } from "../cluster/state/placement_state.ts";
import { idsOf, kindOf, shardIdOf, type ShardRecord } from "../cluster/state/shards_state.ts";

/** The copy of one shard, as its node knows it. */
export interface CopyReport {
  readonly groupId: number;
  /** The leader of the shard, if known, and its term. */
  readonly leaderId?: NodeId;
  readonly term: number;
  /** Absent before the first entry. */
  readonly lagMs?: number;
  /** Size of all versions, in files and in memory. */
  readonly sizeBytes: number;
  readonly writesPerSecond: number;
}

/** A node with data, and its copies; none if it has not told. */
interface DataNode extends Pick<Member, "nodeId" | "name" | "role" | "zone" | "machine"> {
  readonly isAlive: boolean;
  /** By group. */
  readonly copies: ReadonlyMap<number, CopyReport>;
}

const copiesKind = jsonKind<null, readonly CopyReport[]>("copies", { isForMembers: true });

/** Time for the answers of others. A node that is slower is worth a look. */
const askMsMax = 500;
/** Lag from which a copy is late. */
const lagMsMax = 1_000;

/** Tells other nodes of the copies here. */
export function serveCopies(
  { calls, metaGroup }: Pick<ClusterParts, "calls" | "metaGroup">,
  copies: () => readonly CopyReport[],
): void {
  calls.handle(copiesKind, metaGroup, () => Promise.resolve(copies()));
}

/** Returns all shards, in order. @param options.copies Those of this node. */
export async function shardsView(
  parts: Pick<ClusterParts, "identity" | "machine" | "metaGroup" | "calls" | "channel" | "clock">,
  { copies, deadlineMs }: {
    readonly copies: readonly CopyReport[];
    readonly deadlineMs: number;
  },
): Promise<readonly ShardView[]> {
  const { identity, machine: { state }, metaGroup: group, calls, channel, clock } = parts;
  const soonMs = Math.min(deadlineMs, clock.monotonicMs() + askMsMax);
  const copiesAt = async (nodeId: NodeId) => {
    if (nodeId === identity.nodeId) return copies;
    const call = { kind: copiesKind, group, question: null };
    return await calls.atNode(nodeId, call, { deadlineMs: soonMs }).catch(ignoreCallFailure) ?? [];
  };
  const members = state.members.filter(({ role, isExpected }) =>
    !isExpected && (role === "data" || role === "learner")
  );
  const nodes = await Promise.all(members.map(async ({ nodeId, name, role, zone, machine }) => ({
    machine,
    nodeId,
    name,
    role,
    zone,
    isAlive: nodeId === identity.nodeId || channel.isConnected(nodeId),
    copies: new Map(
      (await copiesAt(nodeId)).map((copy) => [copy.groupId, copy]),
    ),
  })));
  const { current, job, replicaCount = 0 } = shardsOf(parts);
  const nameOf = (nodeId: NodeId) => memberOfId(state, nodeId)?.name;
  return current.map((shard) => {
    const view = shardView(shard, { nodes, nameOf, replicaCount });
    if (job?.sources.includes(shard.groupId) !== true) return view;
    const targets = idsOf(job.targets);
    const copiedAt = (node: DataNode) =>
      targets.reduce((sum, groupId) => sum + (copyOf(node, groupId)?.sizeBytes ?? 0), 0);
    const copiedBytes = Math.max(0, ...nodes.map(copiedAt));
    return { ...view, job: { kind: kindOf(job), into: targets.map(shardIdOf), copiedBytes } };
  });
}

function copyOf({ copies }: DataNode, wanted: number): CopyReport | undefined {
  return copies.get(wanted);
}

function shardView(
  record: ShardRecord,
  { nodes: all, nameOf, replicaCount }: {
    readonly nodes: readonly DataNode[];
    readonly replicaCount: number;
    nameOf(nodeId: NodeId): string | undefined;
  },
): ShardView {
  const { groupId, start, end } = record;
  const nodes = all.filter((node) => keeps(record, node));
  const reports = nodes.flatMap((node) => copyOf(node, groupId) ?? []);
  const [newest] = reports.filter(({ leaderId }) => leaderId !== undefined)
    .sort((left, right) => right.term - left.term);
  const leader = newest?.leaderId === undefined ? undefined : nameOf(newest.leaderId);
  const replicas = nodes.map((node): CopyView => ({
    node: node.name,
    ...isThread(node) && { machine: node.machine },
    zone: node.zone,
    isAlive: node.isAlive,
    lagMs: copyOf(node, groupId)?.lagMs,
    ...moveOf(record, node),
  }));
  const voterCount = (some: readonly DataNode[]) =>
    machineCount(some.filter(({ role }) => role === "data"));
  const there = nodes.filter((node) => moveOf(record, node).move !== "coming");
  const isFew = voterCount(there) < Math.min(replicaCount, voterCount(all));
  // The leader's copy has everything.
  const leading = nodes.find(({ name }) => name === leader);
  const whole = (leading && copyOf(leading, groupId)) ?? reports.at(0);
  return {
    id: shardIdOf(groupId),
    hashes: { start, end },
    leader,
    state: leader === undefined ? "leaderless" : stateOf(replicas, isFew),
    sizeBytes: whole?.sizeBytes,
    writesPerSecond: whole?.writesPerSecond,
    replicas,
  };
}

function moveOf({ placement }: ShardRecord, { nodeId, role }: DataNode): Pick<CopyView, "move"> {
  if (placement?.before === undefined || role !== "data") return {};
  if (!placement.nodes.includes(nodeId)) return { move: "leaving" };
  return placement.before.includes(nodeId) ? {} : { move: "coming" };
}

function stateOf(copies: readonly CopyView[], isFew: boolean): ShardState {
  const replicas = copies.filter(({ move }) => move === undefined);
  // A copy whose node is there and does not tell is late, too.
  const isLate = replicas.some(({ isAlive, lagMs = Infinity }) => isAlive && lagMs > lagMsMax);
  if (isLate) return "lagging";
  return !isFew && replicas.every(({ isAlive }) => isAlive) ? "ok" : "short";
}
