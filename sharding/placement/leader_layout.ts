/**
 * Tells whether the shards are led together, from the timestamp oracle's node, or spread over the nodes.
 *
 * Leaders on one node share their frames and syncs, and draw versions without a round trip. Spread leaders can use the
 * threads of several nodes. `layout_planner.ts` chooses between the two, unless a cluster setting does.
 *
 * Every node derives the layout from the replicated state. Two nodes that disagreed would
 * pass leaderships back and forth.
 *
 * @module
 */
import { type ClusterParts, shardsOf } from "../cluster/parts.ts";
import { detailsOf } from "../cluster/state/event_details.ts";
import { isThread } from "../cluster/state/machines.ts";
import type { ClusterEvent, LeaderChoice, LeaderLayoutView } from "../cluster/state/member.ts";
import { isLeaderOrder, type MetaState } from "../cluster/state/meta_state.ts";
import { dataMembers } from "../cluster/state/placement_state.ts";

/** Time for which no leader moves to its place after an operator has moved all of them. */
const orderedMicros = 60_000_000;
/** Results by the immutable list of events. The keeper asks several times a second for each group. */
const lastOrders = new WeakMap<readonly ClusterEvent[], ClusterEvent | undefined>();

/** Returns the layout in effect, and its cause; undefined while the cluster has one shard. */
export function leaderLayoutOf(parts: ClusterParts): LeaderLayoutView | undefined {
  if (shardsOf(parts).current.length === 1) return undefined;
  const { state } = parts.machine;
  const { leaderLayout = "auto" } = state.settings;
  const bySetting = { cause: "setting", reason: "the cluster setting requires it" } as const;
  if (leaderLayout === "spread") return { layout: "spread", ...bySetting };
  if (!isFullyReplicated(state)) {
    return { layout: "spread", cause: "placement", reason: partlyReplicated };
  }
  if (leaderLayout === "together") return { layout: "together", ...bySetting };
  return viewOfChoice(state.leaderChoice ?? { cause: "default" });
}

/** Describes a choice of the planner. */
export function viewOfChoice({ cause, node, cpuPercent }: LeaderChoice): LeaderLayoutView {
  const throttling = cpuPercent === undefined
    ? ""
    : `; it got only ${cpuPercent}% of a core, so check its CPU limit and other programs there`;
  const reason = {
    default: "spreading them would not help at this load",
    load: `the thread of ${node} was saturated while another node had idle CPU${throttling}`,
    clients: `clients are nearest to ${node}`,
    operator: `an operator moved them to ${node}`,
  }[cause];
  return { layout: cause === "load" ? "spread" : "together", cause, reason };
}

/** Why the leaders cannot be together if {@linkcode isFullyReplicated} is false. */
export const partlyReplicated = "the shards are placed on different nodes or data threads";

/** Tells whether every data node is to hold every shard, in a single thread. */
export function isFullyReplicated({ members, shards }: MetaState): boolean {
  if (members.some(isThread)) return false;
  if (shards?.replicaCount === undefined) return true;
  const holders = dataMembers(members);
  return holders.length <= shards.replicaCount &&
    shards.current.every(({ placement }) =>
      holders.every(({ nodeId }) => placement?.nodes.includes(nodeId) ?? true)
    );
}

/** Returns the event of an operator who has just moved all leaders, unless a layout was set afterwards. */
export function recentOrder({ events }: MetaState, nowMicros: number): ClusterEvent | undefined {
  const order = lastOrders.getOrInsertComputed(events, lastOrderIn);
  if (order === undefined) return undefined;
  return Math.abs(nowMicros - order.atMicros) < orderedMicros ? order : undefined;
}

function lastOrderIn(events: readonly ClusterEvent[]): ClusterEvent | undefined {
  const last = events.findLast((event) => isLeaderOrder(event) || setsLayout(event));
  return last !== undefined && isLeaderOrder(last) ? last : undefined;
}

function setsLayout(event: ClusterEvent): boolean {
  if (event.kind !== "settings") return false;
  const { settings, reset = [] } = detailsOf(event);
  return settings?.leaderLayout !== undefined || reset.includes("leaderLayout");
}
