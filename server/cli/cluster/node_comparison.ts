/**
 * `ankylo status --compare` and `--node`: the recent load of the nodes, with the server's findings.
 *
 * @module
 */
import type { CliIo } from "../cli_io.ts";
import { withQuery } from "../support/key_argument.ts";
import {
  ageText,
  grouped,
  printJson,
  printPairs,
  printTable,
  sizeText,
  visible,
} from "../support/output.ts";
import type { Nodes } from "../support/responses.ts";
import { clientOf, type ServerVerbOptions } from "../support/verb_options.ts";

type Node = Nodes["nodes"][number];
type Latency = Pick<NonNullable<Node["reads"]>, "perSecond" | "p50Ms" | "p99Ms">;

const unknown = "-";

/** Prints one row for each node, and then the findings. */
export async function showComparison(io: CliIo, options: ServerVerbOptions): Promise<void> {
  const comparison = await clientOf(io, options).json<Nodes>("/v1/nodes");
  if (options.output === "json") return await printJson(io, comparison);
  const { nodes, summary, windowMs } = comparison;
  await io.write(`Load in the last ${ageText(windowMs)}:\n`);
  await printTable(
    io,
    [
      ...["node", "leads", "busiest thread", "memory", "disk read, written", "sync"],
      ...["reads/s", "p99", "writes/s", "p99", "lock waits/s", "failed checks/s"],
    ],
    nodes.map((node) => [
      `${node.name}${node.findings.length > 0 ? " (!)" : ""}`,
      node.state === "up" ? leadsText(node) : node.state,
      busiestText(node),
      memoryText(node),
      shown(
        node.disk,
        (disk) =>
          `${sizeText(disk.readBytesPerSecond)}/s, ${sizeText(disk.writtenBytesPerSecond)}/s`,
      ),
      shown(node.disk?.syncs.meanMs, msText),
      ...[node.reads, node.writes]
        .flatMap((one) => [shown(one?.perSecond, rateText), shown(one?.p99Ms, msText)]),
      shown(node.locks?.waitsPerSecond, rateText),
      shown(node.locks?.failedChecksPerSecond, rateText),
    ]),
  );
  if (nodes.every(({ findings }) => findings.length === 0)) await io.write(`${visible(summary)}\n`);
  for (const node of nodes) await printFindings(io, node);
}

/** Prints all figures of one node. */
export async function showNode(
  io: CliIo,
  options: ServerVerbOptions & { readonly node: string },
): Promise<void> {
  const path = withQuery("/v1/nodes", { name: options.node });
  const { nodes: [node], windowMs } = await clientOf(io, options).json<Nodes>(path);
  if (options.output === "json") return await printJson(io, node);
  await io.write(`Load of ${visible(node.name)} in the last ${ageText(windowMs)}:\n`);
  await printPairs(io, summaryOf(node));
  const threads = node.cpu?.threads ?? [];
  if (threads.length > 0) {
    await printTable(
      io,
      ["thread", "busy", "waiting to run", "longest delay"],
      threads.map(({ name, stopped, busyRatio, waitRatio, delayMs }) =>
        stopped
          ? [name, "stopped until needed"]
          : [name, percentText(busyRatio), percentText(waitRatio), msText(delayMs)]
      ),
    );
  }
  if (node.memory !== null) {
    await printTable(
      io,
      ["memory pool", "used", "capacity"],
      node.memory.pools.map((one) => [
        one.name,
        sizeText(one.usedBytes),
        shown(one.capacityBytes, sizeText),
      ]),
    );
  }
  await printFindings(io, node);
}

/** Returns the line that says why a node stands out. */
export function findingLine(name: string, { detail, nextStep }: Node["findings"][number]): string {
  return `${visible(`${name} stands out: ${detail}. ${nextStep}`)}\n`;
}

async function printFindings(io: CliIo, { name, findings }: Node): Promise<void> {
  for (const finding of findings) await io.write(findingLine(name, finding));
}

function summaryOf(node: Node): [string, string][] {
  const { cpu, disk, admission, locks } = node;
  return [
    ["state", node.state],
    ["version", node.version ?? unknown],
    ["uptime", shown(node.uptimeMs, ageText)],
    ["leads", leadsText(node)],
    ["replication lag", shown(node.lagMs, msText)],
    ["cores in use", ofText(cpu?.busyCores?.toFixed(2), cpu?.coreCount?.toString())],
    ["memory", memoryText(node)],
    ["disk read/s", shown(disk?.readBytesPerSecond, sizeText)],
    ["disk written/s", shown(disk?.writtenBytesPerSecond, sizeText)],
    ["syncs", shown(disk?.syncs, latencyText)],
    ["mean sync", shown(disk?.syncs.meanMs, msText)],
    ["reads", shown(node.reads, latencyText)],
    ["writes", shown(node.writes, latencyText)],
    ["queued for admission", shown(admission?.queuedCount, grouped)],
    ["shed/s", shown(admission?.shedPerSecond, rateText)],
    ["lock waits/s", shown(locks?.waitsPerSecond, rateText)],
    ["locked keys", shown(locks?.lockedKeyCount, grouped)],
    ["aborted attempts/s", shown(locks?.abortsPerSecond, rateText)],
    ["failed checks/s", shown(locks?.failedChecksPerSecond, rateText)],
  ];
}

function leadsText({ role, leadsCount, shardCount }: Node): string {
  return role === "data" ? `${leadsCount} of ${shardCount}` : `none (${role})`;
}

function busiestText({ cpu }: Node): string {
  const busiest = cpu?.threads.toSorted((left, right) => right.busyRatio - left.busyRatio)[0];
  return shown(busiest, ({ name, busyRatio }) => `${percentText(busyRatio)} ${name}`);
}

function memoryText({ memory }: Node): string {
  return shown(
    memory,
    ({ residentBytes, limitBytes }) =>
      ofText(sizeText(residentBytes), limitBytes === null ? undefined : sizeText(limitBytes)),
  );
}

function latencyText({ perSecond, p50Ms, p99Ms }: Latency): string {
  return `${rateText(perSecond)}/s, p50 ${shown(p50Ms, msText)}, p99 ${shown(p99Ms, msText)}`;
}

function ofText(part: string | undefined, whole: string | undefined): string {
  return `${part ?? unknown}${whole === undefined ? "" : ` of ${whole}`}`;
}

function shown<Value>(value: Value | null | undefined, textOf: (value: Value) => string): string {
  return value === null || value === undefined ? unknown : textOf(value);
}

function msText(durationMs: number): string {
  return durationMs < 10 ? `${grouped(durationMs, 1)}ms` : ageText(durationMs);
}

function rateText(perSecond: number): string {
  return grouped(perSecond, perSecond > 0 && perSecond < 10 ? 1 : 0);
}

function percentText(ratio: number): string {
  return `${Math.round(100 * ratio)}%`;
}
