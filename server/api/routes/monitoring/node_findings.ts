/**
 * Decides which nodes stand out. The dashboard and the CLI only display the result.
 *
 * A figure stands out if it is high enough to matter, and several times that of comparable nodes. Throughput never
 * does, because a node is not slow for doing more work.
 *
 * @module
 */
import { sumBy } from "../../../../storage/env/mod.ts";
import { fullRatio, occupancyOf } from "../../../telemetry/advice.ts";
import { syncCountMin } from "./node_activity.ts";
import type { NodeLoad } from "./node_load.ts";

const nextSteps = {
  down: "Check its process and its network",
  unresponsive: "Check whether its process is stopped, swapping or saturated",
  slow_disk: "Drain the node, and check its disk for other workloads, throttling or errors",
  saturated: "Look for the cause in its running requests and in ankylo top",
  memory_pressure: "Look for the requests that hold its memory, or raise its limit",
  slow_reads: "Look at its running requests, its disk reads and its network",
  slow_writes: "Look at its running requests, its lock waits and its network",
  lagging: "Check its disk and its network",
} as const;

export type FindingCode = keyof typeof nextSteps;
export const findingCodes = Object.keys(nextSteps) as readonly FindingCode[];

/** A reason why a node stands out. */
export interface Finding {
  readonly code: FindingCode;
  readonly detail: string;
  readonly nextStep: string;
}

/** The facts that are judged. */
export interface ComparedNode extends NodeLoad {
  readonly name: string;
  readonly role: string;
  readonly state: "up" | "down" | "unresponsive";
  readonly leadsCount: number;
  /** Set while the node reports the problem `disk_slow`, which also covers a sync that hangs. */
  readonly slowSyncMs?: number;
  /** Data threads that did not respond, although the main thread did. */
  readonly silentThreads?: readonly string[];
}

/** The nodes that one is compared with, and the writes of the whole cluster. */
interface Comparison {
  readonly peers: readonly ComparedNode[];
  readonly writesPerSecond: number;
}

type Thread = NonNullable<NodeLoad["cpu"]>["threads"][number];
type Check = (node: ComparedNode, context: Comparison) => Finding | undefined;

const latencyFactor = 4;
const cpuFactor = 2;
/** For the same writes, a leader needs several times the CPU of its followers. */
const writingLeaderCpuFactor = 6;
/** A generous bound on the CPU time of a small write. Followers pay for large ones too. */
const writeCpuMsMax = 1;
const scanMsMin = 100;
/** A scanner leaves gaps between its pages, but other requests already wait for each page. */
const scanningRatio = 0.6;
const syncMsMin = 10;
const requestMsMin = 25;
const requestCountMin = 10;
const lagMsMin = 1_000;
/** A thread that is this occupied notices the end of a sync late. */
const delayingRatio = 0.5;
const nameCountMax = 3;

const causes: readonly Check[] = [absence, slowDisk, saturation, memoryPressure];
const symptoms: readonly Check[] = [slowRequests("reads"), slowRequests("writes"), lag];

/** Returns the findings of each node, in the same order. */
export function compareNodes(nodes: readonly ComparedNode[]): Finding[][] {
  const writesPerSecond = sumBy(nodes, ({ writes }) => writes?.perSecond ?? 0);
  const run = (checks: readonly Check[], node: ComparedNode): Finding[] => {
    const peers = peersOf(node, nodes);
    return checks.flatMap((check) => check(node, { peers, writesPerSecond }) ?? []);
  };
  const found = nodes.map((node) => run(causes, node));
  // A slow leader delays the requests of healthy nodes too.
  const isLeaderSlow = nodes.some(({ leadsCount }, at) => leadsCount > 0 && found[at].length > 0);
  return nodes.map((node, at) =>
    found[at].length > 0 || isLeaderSlow ? found[at] : run(symptoms, node)
  );
}

/** Returns one sentence about the nodes that have findings. */
export function comparisonSummary(names: readonly string[]): string {
  if (names.length <= 1) return `${names[0] ?? "No node"} stands out`;
  const shown = names.slice(0, nameCountMax);
  if (names.length > shown.length) shown.push(`${names.length - shown.length} more`);
  return `${shown.slice(0, -1).join(", ")} and ${shown.at(-1)} stand out`;
}

/** Witnesses and routers do less work, so they are no measure for a data node. */
function peersOf(node: ComparedNode, nodes: readonly ComparedNode[]): ComparedNode[] {
  const others = nodes.filter((other) => other !== node && other.state === "up");
  const alike = others.filter(({ role }) => role === node.role);
  return alike.length > 0 ? alike : others.filter(({ role }) => role === "data");
}

/** Returns the lower median of the known values, so that two slow nodes of three do not hide each other. */
function usualValue(
  peers: readonly ComparedNode[],
  valueOf: (node: ComparedNode) => number | undefined,
): number | undefined {
  const values = peers.flatMap((peer) => valueOf(peer) ?? []).sort((left, right) => left - right);
  return values[(values.length - 1) >> 1];
}

function absence({ state, silentThreads = [] }: ComparedNode): Finding | undefined {
  if (state === "down") return finding("down", "The node is unreachable");
  if (state === "unresponsive") {
    return finding("unresponsive", "The node is connected, but did not report in time");
  }
  if (silentThreads.length === 0) return undefined;
  return finding("unresponsive", `Thread ${silentThreads.join(", ")} did not report in time`);
}

function slowDisk(node: ComparedNode, { peers }: Comparison): Finding | undefined {
  const usualMs = usualValue(peers, typicalSyncMs);
  const found = (syncMs: number): Finding =>
    finding("slow_disk", `Disk syncs take ${msText(syncMs)}${against(usualMs, msText)}`);
  if (node.slowSyncMs !== undefined) return found(node.slowSyncMs);
  const ownMs = typicalSyncMs(node);
  if (ownMs === undefined || usualMs === undefined) return undefined;
  const delays = (node.cpu?.threads ?? [])
    .filter((thread) => thread.kind === "data" && occupancyOf(thread) >= delayingRatio)
    .map(({ delayMs }) => delayMs);
  const diskMs = ownMs - Math.max(0, ...delays);
  return diskMs >= Math.max(syncMsMin, latencyFactor * usualMs) ? found(ownMs) : undefined;
}

/** One long sync raises the mean, and a wide bucket the median, so the lower one counts. */
function typicalSyncMs({ disk }: ComparedNode): number | undefined {
  if (disk === null || disk.syncs.count < syncCountMin) return undefined;
  return Math.min(disk.syncs.meanMs ?? 0, disk.syncs.p50Ms ?? 0);
}

function saturation(
  node: ComparedNode,
  { peers, writesPerSecond }: Comparison,
): Finding | undefined {
  const thread = busiestThread(node);
  if (thread === undefined) return undefined;
  const isFull = occupancyOf(thread) >= fullRatio;
  if (!isFull && !(servesScans(node) && occupancyOf(thread) >= scanningRatio)) return undefined;
  const { name, busyRatio, waitRatio } = thread;
  const usualOf = (valueOf: (thread: Thread) => number): number | undefined =>
    usualValue(peers, (peer) => {
      const busiest = busiestThread(peer);
      return busiest && valueOf(busiest);
    });
  const usualBusy = usualOf((busiest) => busiest.busyRatio);
  const factor = isWritingLeader(node, { busyRatio, writesPerSecond })
    ? writingLeaderCpuFactor
    : cpuFactor;
  // On a crowded machine all nodes wait. Under a CPU limit, a node waits without using more.
  const standsOut = busyRatio >= factor * (usualBusy ?? 0) ||
    waitRatio >= Math.max(busyRatio, factor * (usualOf(occupancyOf) ?? 0));
  if (!standsOut) return undefined;
  const waiting = waitRatio >= 0.1 ? `. It waits to run ${percentText(waitRatio)} of the time` : "";
  return finding(
    "saturated",
    `Thread ${name} is ${isFull ? "" : "nearly "}saturated: ${percentText(busyRatio)} busy` +
      `${against(usualBusy, percentText)}${waiting}`,
  );
}

/** Returns true if writes explain the load of a leader, which also commits those that other nodes receive. */
function isWritingLeader(
  node: ComparedNode,
  { busyRatio, writesPerSecond }: { busyRatio: number; writesPerSecond: number },
): boolean {
  return node.leadsCount > 0 && !servesScans(node) &&
    writesPerSecond * writeCpuMsMax >= busyRatio * 1_000 &&
    writesPerSecond > (node.reads?.perSecond ?? 0);
}

function servesScans({ reads }: ComparedNode): boolean {
  return (reads?.p99Ms ?? 0) >= scanMsMin;
}

function busiestThread({ cpu }: ComparedNode): Thread | undefined {
  return cpu?.threads.toSorted((left, right) => occupancyOf(right) - occupancyOf(left))[0];
}

function memoryPressure({ memory }: ComparedNode): Finding | undefined {
  if (memory?.pressure !== true || memory.limitBytes === null) return undefined;
  const used = percentText(memory.residentBytes / memory.limitBytes);
  return finding("memory_pressure", `Requests are throttled at ${used} of the memory limit`);
}

function slowRequests(kind: "reads" | "writes"): Check {
  const medianMs = ({ [kind]: requests }: ComparedNode): number | undefined =>
    requests !== null && requests.count >= requestCountMin
      ? requests.p50Ms ?? undefined
      : undefined;
  return (node, { peers }) => {
    const [ownMs = 0, usualMs] = [medianMs(node), usualValue(peers, medianMs)];
    if (ownMs < Math.max(requestMsMin, latencyFactor * (usualMs ?? Infinity))) return undefined;
    const detail = `The median of ${kind} is ${msText(ownMs)}${against(usualMs, msText)}`;
    return finding(`slow_${kind}`, detail);
  };
}

function lag({ lagMs }: ComparedNode, { peers }: Comparison): Finding | undefined {
  const usualMs = usualValue(peers, (peer) => peer.lagMs ?? undefined) ?? Infinity;
  if (lagMs === null || lagMs < Math.max(lagMsMin, latencyFactor * usualMs)) return undefined;
  return finding("lagging", `Replication is ${msText(lagMs)} behind${against(usualMs, msText)}`);
}

function finding(code: FindingCode, detail: string): Finding {
  return { code, detail, nextStep: nextSteps[code] };
}

function against(usual: number | undefined, textOf: (value: number) => string): string {
  return usual === undefined ? "" : `, against ${textOf(usual)} on other nodes`;
}

function msText(durationMs: number): string {
  if (durationMs >= 1_000) return `${(durationMs / 1_000).toFixed(1)} s`;
  return `${durationMs.toFixed(durationMs < 10 ? 1 : 0)} ms`;
}

function percentText(ratio: number): string {
  return `${Math.round(100 * ratio)}%`;
}
