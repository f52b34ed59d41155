/**
 * The CPU load and request rates of nodes, from which `layout_planner.ts` places the leaders.
 *
 * @module
 */
import type { Member } from "../cluster/state/member.ts";

/** Counters of a node's work, from any starting point. Sent between nodes as JSON. */
export interface NodeUsage {
  /** CPU time of the node's thread, and of its process. */
  readonly threadSeconds: number;
  readonly processSeconds: number;
  /** Time in which the thread had work but did not run. Absent before release 0.4.0. */
  readonly waitSeconds?: number;
  /** Cores that the process may use. */
  readonly coreCount: number;
  /** Idle time of all cores of the machine; absent if the node may not read it. */
  readonly idleSeconds?: number;
  /** Requests that clients have sent to this node. */
  readonly requestCount: number;
}

/** A node's counters at a time of its own monotonic clock. */
export interface UsageReport extends NodeUsage {
  readonly atMs: number;
}

/** The averages of a node between two reports. */
export interface NodeLoad {
  readonly member: Pick<Member, "nodeId" | "name" | "peerAddress">;
  /** The part of the time in which its thread ran. */
  readonly busyRatio: number;
  /** The part in which it had work but did not run, as under a CPU limit. */
  readonly waitRatio: number;
  /** Cores that its process used. */
  readonly busyCores: number;
  readonly coreCount: number;
  /** Idle cores of its machine; undefined if the node may not read them. */
  readonly idleCores: number | undefined;
  readonly requestsPerSecond: number;
  /** The shortest round trip from the oracle's node so far. */
  readonly roundTripMs: number;
}

/** A thread is saturated if it runs or waits for this part of the time. `ankylo status` reports it from the same. */
const saturatedRatio = 0.8;
/** From this ratio, waiting counts as the cause of a saturation. */
const throttledRatio = 0.2;
/** A node can take over work if its thread is this much less busy. */
const reliefRatioMin = 0.15;
/** A machine has idle CPU if this part of its cores is idle, or this many. */
const idlePartMin = 0.3;
const idleCoresMin = 0.75;
/** Leaders gather only below this sum of all threads, which bounds the load of the thread that gets them. */
const gatheredRatioMax = 0.7;
/** A stall can record a share so small that even idle nodes would exceed it, and never gather. */
const cpuPercentMin = 10;
/** Round trip from which a node counts as distant. */
const distantMs = 5;
/** Request rate that health checks and monitoring do not reach. */
const requestsPerSecondMin = 10;
/** The leaders move to a node that receives this many times the requests of their own. */
const nearerFactor = 2;

/** Returns the averages between two reports; undefined if the node has restarted in between. */
export function loadBetween(
  [before, after]: readonly [UsageReport, UsageReport],
  known: Pick<NodeLoad, "member" | "roundTripMs">,
): NodeLoad | undefined {
  const seconds = (after.atMs - before.atMs) / 1_000;
  if (seconds <= 0 || after.processSeconds < before.processSeconds) return undefined;
  const rate = (from: number, to: number): number => Math.max(0, to - from) / seconds;
  return {
    ...known,
    busyRatio: rate(before.threadSeconds, after.threadSeconds),
    waitRatio: rate(before.waitSeconds ?? 0, after.waitSeconds ?? 0),
    busyCores: rate(before.processSeconds, after.processSeconds),
    coreCount: after.coreCount,
    idleCores: before.idleSeconds === undefined || after.idleSeconds === undefined
      ? undefined
      : rate(before.idleSeconds, after.idleSeconds),
    requestsPerSecond: rate(before.requestCount, after.requestCount),
  };
}

/** Tells whether the oracle's thread is saturated, and another node has the CPU to take over some of its work. */
export function wouldSpreadingHelp(oracle: NodeLoad, others: readonly NodeLoad[]): boolean {
  return others.some((other) => {
    // Nodes on one host that both wait probably share the cause: its cores, its disk or one CPU limit.
    const isShared = hostOf(other) === hostOf(oracle) && other.waitRatio >= oracle.waitRatio / 2;
    const ratioOf = (load: NodeLoad): number => isShared ? load.busyRatio : occupancyOf(load);
    return ratioOf(oracle) >= saturatedRatio &&
      ratioOf(other) <= ratioOf(oracle) - reliefRatioMin &&
      hasIdleCpu(other, [oracle, ...others]);
  });
}

/** Returns the percentage of a core that a saturated thread gets; undefined if it rarely waits for one. */
export function throttledPercent({ busyRatio, waitRatio }: NodeLoad): number | undefined {
  if (waitRatio < throttledRatio) return undefined;
  return Math.max(1, Math.round(100 * busyRatio / (busyRatio + waitRatio)));
}

/** Tells whether one thread with that share of a core could do the work of all these nodes without being saturated. */
export function fitsOneThread(loads: readonly NodeLoad[], cpuPercent = 100): boolean {
  return loads.reduce((sum, { busyRatio }) => sum + busyRatio, 0) <=
      gatheredRatioMax * Math.max(cpuPercent, cpuPercentMin) / 100 &&
    loads.every((load) => occupancyOf(load) < saturatedRatio);
}

/** Returns a distant node that receives far more requests than the oracle's node. */
export function nearerToClients(
  oracle: NodeLoad,
  others: readonly NodeLoad[],
): NodeLoad | undefined {
  const rateMin = Math.max(requestsPerSecondMin, nearerFactor * oracle.requestsPerSecond);
  return others
    .filter((other) => other.roundTripMs >= distantMs && other.requestsPerSecond >= rateMin)
    .sort((left, right) => right.requestsPerSecond - left.requestsPerSecond).at(0);
}

function occupancyOf({ busyRatio, waitRatio }: NodeLoad): number {
  return Math.min(1, busyRatio + waitRatio);
}

/** The processes of the members count as well: `idleCores` may be unknown, and ignores a container's CPU quota. */
function hasIdleCpu(node: NodeLoad, all: readonly NodeLoad[]): boolean {
  const usedCores = all.filter((other) => hostOf(other) === hostOf(node))
    .reduce((sum, { busyCores }) => sum + busyCores, 0);
  const idleCores = Math.min(node.idleCores ?? Infinity, node.coreCount - usedCores);
  return idleCores >= Math.min(idleCoresMin, idlePartMin * node.coreCount);
}

function hostOf({ member: { peerAddress } }: NodeLoad): string {
  const host = peerAddress.replace(/:\d+$/, "");
  return /^(127\.[\d.]+|\[::1\])$/.test(host) ? "localhost" : host;
}
