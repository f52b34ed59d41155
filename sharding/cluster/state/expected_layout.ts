/**
 * The numbers of voters, replicas and zones that a cluster is expected to have, as pure functions.
 *
 * A cluster is expected to keep what it has had, up to what its replication factor asks for. One that was created
 * small, or is still growing, therefore lacks nothing. Only a removal takes members away, so each removal records the
 * layout before it. An operator who accepts the current layout replaces that record.
 *
 * Before version 20 nothing is recorded, and the layout is derived from the events.
 *
 * @module
 */
import { detailsOf } from "./event_details.ts";
import { machineCount, votingMembers } from "./machines.ts";
import type { AcceptedPoint, ClusterEvent, ExpectedLayout, Member } from "./member.ts";
import { dataMembers } from "./placement_state.ts";
import { replicaCountDefault, type ShardsState } from "./shards_state.ts";

/** The size of a layout, in machines. */
export interface LayoutSize {
  readonly voterCount: number;
  readonly dataNodeCount: number;
  /** 0 if no node has a zone. Otherwise a node without one counts as a zone. */
  readonly zoneCount: number;
}

/** The largest layout since the cluster was created, or since an operator accepted one. Replicated. */
export interface LayoutRecord extends LayoutSize {
  readonly acceptedReplicaCount?: number;
  /** They apply to the members of that time, so the next removal of a voter drops them. */
  readonly acceptedPoints?: readonly AcceptedPoint[];
}

/** The part of the meta group's state that is used. */
export interface LayoutState {
  readonly members: readonly Member[];
  readonly leaving: readonly Member[];
  readonly events: readonly ClusterEvent[];
  readonly replicaCount?: number;
  readonly shards?: ShardsState;
  readonly layoutRecord?: LayoutRecord;
}

/** The fewest voters that survive a failure. */
const tolerantCount = 3;
const nothing: LayoutSize = { voterCount: 0, dataNodeCount: 0, zoneCount: 0 };

/** Returns what the cluster must have to be healthy. */
export function expectedLayoutOf(state: LayoutState): ExpectedLayout {
  const record: LayoutRecord = layoutRecordOf(state) ?? nothing;
  const factor = replicationFactorOf(state);
  const { voterCount, dataNodeCount } = sizeOf(state.members);
  const isPlaced = state.shards?.replicaCount !== undefined;
  const isChosen =
    factor >= (record.acceptedReplicaCount ?? state.replicaCount ?? replicaCountDefault);
  const isIntolerant = factor === 1 || factor + voterCount - dataNodeCount < tolerantCount;
  return {
    // An even number of voters tolerates no more failures than the odd number below it.
    voterCount: Math.min(record.voterCount, Math.max(tolerantCount, factor - 1 + factor % 2)),
    replicaCount: Math.min(factor, Math.max(record.dataNodeCount, isPlaced ? dataNodeCount : 0)),
    zoneCount: Math.min(record.zoneCount, tolerantCount),
    areShardsTolerant: !(isPlaced && isChosen && isIntolerant),
    acceptedPoints: record.acceptedPoints ?? [],
  };
}

/** Returns the configured number of replicas. */
export function replicationFactorOf({ shards, replicaCount }: LayoutState): number {
  return shards?.replicaCount ?? replicaCount ?? replicaCountDefault;
}

/** Returns the size of the layout that some members form. */
export function sizeOf(members: readonly Member[]): LayoutSize {
  const voting = votingMembers(members);
  const zones = new Set(voting.map(({ zone, nodeId }) => zone || nodeId));
  return {
    voterCount: voting.length,
    dataNodeCount: machineCount(dataMembers(members)),
    zoneCount: voting.some(({ zone }) => zone !== "") ? zones.size : 0,
  };
}

/** Returns the record, or what the events show of one. Undefined if no member was removed. */
export function layoutRecordOf(state: LayoutState): LayoutRecord | undefined {
  if (state.layoutRecord !== undefined) return state.layoutRecord;
  const { events } = state;
  let { members } = state;
  let largest: LayoutSize | undefined;
  for (let at = events.length - 1; at >= 0; at--) {
    const { node } = events[at];
    if (isArrival(events[at])) members = members.filter(({ name }) => name !== node);
    const removed = removedBy(state, at);
    if (removed.length === 0) continue;
    members = [...members, ...removed];
    largest = largerOf(largest ?? nothing, workingSizeOf(members, events.slice(0, at)));
  }
  return largest;
}

/** Returns the record for a command that removes members. @param state The state before the command. */
export function recordOfRemoval(state: LayoutState, remaining: readonly Member[]): LayoutRecord {
  const record: LayoutRecord = layoutRecordOf(state) ?? nothing;
  const { acceptedReplicaCount, acceptedPoints } = record;
  const keepsVoters = votingMembers(state.members)
    .every(({ name }) => remaining.some((member) => member.name === name));
  return {
    ...largerOf(record, workingSizeOf(state.members, state.events)),
    ...acceptedReplicaCount !== undefined && { acceptedReplicaCount },
    ...keepsVoters && acceptedPoints && { acceptedPoints },
  };
}

/** Returns the record after an operator has raised the replication factor, perhaps above the number of nodes. */
export function recordOfRaise(state: LayoutState): LayoutRecord {
  const record = layoutRecordOf(state) ?? nothing;
  return { ...record, dataNodeCount: Math.max(record.dataNodeCount, replicationFactorOf(state)) };
}

/** Returns the record after an operator has accepted the current layout. */
export function recordOfAcceptance(
  state: LayoutState,
  acceptedPoints: readonly AcceptedPoint[],
): LayoutRecord {
  const acceptedReplicaCount = replicationFactorOf(state);
  return { ...sizeOf(state.members), acceptedReplicaCount, acceptedPoints };
}

/**
 * Returns the members that an event has removed. A forced recovery keeps only their names, so their roles come from
 * earlier events, a founder counts as a data node, and none adds a zone.
 */
function removedBy({ events, leaving, members }: LayoutState, at: number): Member[] {
  const { kind, node } = events[at];
  const known = kind === "remove" && leaving.findLast(({ name }) => name === node);
  if (known) return [known];
  if (kind !== "remove" && kind !== "recovered") return [];
  const names = kind === "remove" ? [node] : detailsOf(events[at]).removedNames ?? [];
  const [model] = votingMembers(members);
  return names.flatMap((name): Member[] => {
    const arrival = events.slice(0, at).findLast((one) =>
      one.node === name && ["add", "join", "promote"].includes(one.kind)
    );
    const role = arrival?.kind === "join" ? detailsOf(arrival).role : "data";
    const [, machine] = /^(.+)\.\d+$/.exec(name) ?? [];
    const isThread = names.includes(machine) || events.some((one) => one.node === machine) ||
      members.some((one) => one.name === machine);
    if (model === undefined || arrival?.kind === "add" || isThread) return [];
    return role === "data" || role === "witness" ? [{ ...model, name, role }] : [];
  });
}

/** Returns the size of a layout, without counting both a lost member and the node that has joined to replace it. */
function workingSizeOf(members: readonly Member[], events: readonly ClusterEvent[]): LayoutSize {
  const lost = new Set<string>();
  const replacements = new Set<string>();
  for (const event of events) {
    const { kind, node } = event;
    if (!members.some(({ name }) => name === node)) continue;
    if (kind === "member_lost") lost.add(node);
    if (kind === "member_found" || kind === "join" || kind === "remove") lost.delete(node);
    if (lost.size === 0) replacements.clear();
    else if (isArrival(event)) replacements.add(node);
  }
  const sizeWithout = (names: ReadonlySet<string>): LayoutSize =>
    sizeOf(members.filter(({ name, machine = name }) => !names.has(machine)));
  return largerOf(sizeWithout(lost), sizeWithout(replacements));
}

/** Tells whether an event adds a node. One that has lost its data joins in its own place. */
function isArrival(event: ClusterEvent): boolean {
  return event.kind === "promote" || (event.kind === "join" && !detailsOf(event).isRejoin);
}

function largerOf(left: LayoutSize, right: LayoutSize): LayoutSize {
  return {
    voterCount: Math.max(left.voterCount, right.voterCount),
    dataNodeCount: Math.max(left.dataNodeCount, right.dataNodeCount),
    zoneCount: Math.max(left.zoneCount, right.zoneCount),
  };
}
