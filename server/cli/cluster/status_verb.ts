/**
 * `ankylo status`: one line for each node of the cluster, for each thread of the node that is asked, and for each
 * problem.
 *
 * The node that is asked knows who is there and who leads. Version, age and size come from each node
 * itself, if its URL can be reached from here.
 *
 * @module
 */
import { type Command, Option } from "commander";
import type { EncryptionView, FailurePoint } from "../../node/mod.ts";
import { failurePointText } from "../../node/definitions.ts";
import type { AdmissionStatus } from "../../requests/admission/controller.ts";
import type { ThreadView } from "../../telemetry/advice.ts";
import { CliError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { heldShards, ledShards, threadsOf } from "./members_verb.ts";
import { findingLine, showComparison, showNode } from "./node_comparison.ts";
import type { ClusterStatus, MemberRow, Nodes, Status } from "../support/responses.ts";
import {
  ageText,
  flatten,
  grouped,
  printJson,
  printPairs,
  printTable,
  sizeText,
  visible,
} from "../support/output.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { clientOf, type ServerVerbOptions, withServer } from "../support/verb_options.ts";
import type { ListedStandby } from "../../api/routes/monitoring/overview_standbys.ts";
import type { Verdict } from "../../api/routes/monitoring/overview_verdict.ts";
import { keysText } from "../admin/vacuum_verb.ts";
import { ignore, ignoring } from "../../../storage/env/mod.ts";

interface StatusOptions extends ServerVerbOptions {
  readonly all?: boolean;
  readonly compare?: boolean;
  readonly node?: string;
  readonly strict?: boolean;
}

/** Adds the object whose contents the schema leaves open. */
type NodeStatus = Status & {
  readonly encryption?: EncryptionView;
};

/** The used part of `/v1/overview`. */
interface Overview {
  readonly verdict?: Verdict;
  readonly backupVerdict?: Verdict | null;
  readonly problems?: readonly { readonly severity: string; readonly detail: string }[];
  readonly cannotLose?: readonly FailurePoint[];
  readonly nodes?: readonly { readonly name: string; readonly reported: boolean }[];
  readonly standby?: { readonly from: string } | null;
  readonly standbys?: readonly ListedStandby[] | null;
  readonly unlistedClusters?: readonly string[];
}

/** Time in which another node has to answer. */
const answerMsMax = 2_000;
/** `--strict` waits for up to 10 s for a first backup, which takes a new cluster only a moment. */
const backupPollMs = 250;
const backupPollCountMax = 40;

export function defineStatus(command: Command, io: CliIo): void {
  command
    .option("-a, --all", "also show detailed statistics of the contacted node")
    .option("--strict", "exit with 1 if there is any problem or warning, or the state is unknown")
    .addOption(
      new Option("--compare", "show the recent load and latency of all nodes side by side")
        .conflicts(["all", "strict", "node"]),
    )
    .addOption(
      new Option("--node <name>", "show the threads, memory, disk, latency and locks of one node")
        .conflicts(["all", "strict"]),
    );
  withServer(command, [
    "status",
    "status --all --url https://10.0.0.1:4512",
    "status --compare",
    "status --node node2",
    "status --strict || echo unhealthy",
    "status --output json | jq .nodes",
  ]);
  command.action((options: StatusOptions) => {
    if (options.node !== undefined) return showNode(io, { ...options, node: options.node });
    return options.compare === true ? showComparison(io, options) : runStatus(io, options);
  });
}

async function runStatus(io: CliIo, options: StatusOptions): Promise<void> {
  const client = clientOf(io, options);
  const status = await client.json<NodeStatus>("/v1/status");
  const cluster = await client.json<ClusterStatus>("/v1/cluster");
  // A node that has just begun to start does not know of itself yet.
  const members = cluster.members.length > 0 ? cluster.members : [startingMember(status)];
  const nodes = await Promise.all(members.map(async (member) => {
    const { name, url, role, state, alive, draining, lagEntries, shardCount, comingCount } = member;
    const found = name === status.node
      ? status
      : alive
      ? await statusAt(io, options, url)
      : undefined;
    return {
      name,
      url,
      role,
      state,
      reserve: member.reserve,
      alive,
      draining,
      shardCount,
      comingCount,
      leads: [
        ledShards(threadsOf(member), cluster.shardLeaders),
        name === cluster.metaLeader ? "meta" : "",
      ].filter((text) => text !== ""),
      lagEntries,
      version: found?.version ?? member.version ?? null,
      protocol: member.protocol ?? null,
      uptimeMs: found?.uptimeMs ?? null,
      encryption: found?.encryption ?? null,
      admission: found?.admission ?? null,
      advice: found?.advice ?? null,
      etcdDefaultToken: found?.etcdDefaultToken,
      sizeBytes: found === undefined ? null : dataSizeBytes(found),
    };
  }));
  const [overview, comparison] = await Promise.all([
    overviewOf(client, options),
    // A node of release 0.6.0 lacks the route.
    client.json<Partial<Nodes>>("/v1/nodes").catch(ignore(CliError)),
  ]);
  // The table and the problems already name the nodes that are down.
  const findings = comparison?.nodes?.filter(({ state }) => state !== "down")
    .flatMap(({ name, findings = [] }) => findings.map((finding) => ({ node: name, ...finding })));
  const { verdict, problems, standby, standbys, unlistedClusters, cannotLose } = overview;
  const { leaders } = cluster;
  const checkStrictly = async (): Promise<void> => {
    checkHealthy(overview, cluster);
    if (client.urls.length > 1 && (status.clusterRole ?? standby)) {
      await checkPrimaryResponds(client);
    }
  };
  if (options.output === "json") {
    const health = { verdict, problems: problems ?? null, cannotLose, standbys, findings };
    await printJson(io, { ...status, nodes, leaders, ...health });
    if (options.strict === true) await checkStrictly();
    return;
  }
  const shown = <Value>(value: Value | null, text: (value: Value) => string) =>
    value === null ? "" : text(value);
  const isPlaced = typeof cluster.replicas === "number";
  const hasKeys = nodes.some(({ encryption }) => typeof encryption?.keyId === "string");
  await printTable(
    io,
    [
      "node",
      "state",
      ...isPlaced ? ["shards"] : [],
      "leads",
      "version",
      "protocol",
      "uptime",
      "data",
      ...hasKeys ? ["encryption keys"] : [],
      "lag",
      "API",
    ],
    nodes.map((node) => [
      node.name,
      [
        node.state,
        node.reserve ? "reserve" : "",
        node.draining ? "draining" : "",
        node.alive ? "" : "unreachable",
      ]
        .filter((text) => text !== "").join(", "),
      ...isPlaced ? [heldShards(node)] : [],
      node.leads.join(", "),
      node.version ?? "",
      shown(node.protocol, String),
      shown(node.uptimeMs, ageText),
      shown(node.sizeBytes, sizeText),
      ...hasKeys ? [shown(node.encryption, keysText)] : [],
      shown(node.lagEntries, String),
      node.url,
    ]),
  );
  if (leaders) await io.write(`${visible(`leaders are ${leaders.layout}: ${leaders.reason}`)}\n`);
  for (const thread of status.threads) await io.write(`${threadText(thread)}\n`);
  for (const { name, advice, admission, etcdDefaultToken } of nodes) {
    if (admission !== null && (name === status.node || hasMetOverload(admission))) {
      await io.write(`admission on ${name}: ${admissionText(admission)}\n`);
    }
    if (advice !== null) await io.write(`${name}: ${visible(advice)}\n`);
    if (etcdDefaultToken === undefined) continue;
    const access = etcdDefaultToken === null
      ? "are refused, because --etcd-default-token names no valid token"
      : `use the token ${visible(etcdDefaultToken)} (--etcd-default-token)`;
    await io.write(`${name}: etcd clients without credentials ${access}\n`);
  }
  for (const finding of findings ?? []) await io.write(findingLine(finding.node, finding));
  if (standbys === null) await io.write("standbys: unknown, because no node could list them\n");
  for (const one of standbys ?? []) await io.write(`${visible(standbyText(one))}\n`);
  for (const detail of unlistedClusters ?? []) {
    await io.write(`note: a takeover would need --force: ${visible(detail)}\n`);
  }
  for (const point of cannotLose ?? []) await io.write(`${visible(failurePointText(point))}\n`);
  for (const { severity, detail } of problems ?? []) {
    await io.write(`${severity}: ${visible(detail)}\n`);
  }
  if (verdict?.state === "unknown") await io.write(`unknown: ${visible(verdict.detail)}\n`);
  if (standby) await io.write(`the cluster is a read-only standby of ${standby.from}\n`);
  if (status.clusterRole === "rehearsal") {
    await io.write(
      "the cluster is a failover rehearsal: it accepts writes, but is not the primary\n",
    );
  }
  if (typeof cluster.removed === "string") {
    await io.write(`${cluster.removed}: connect to another node\n`);
  }
  if (options.all === true) await printPairs(io, flatten(status));
  if (options.strict === true) await checkStrictly();
}

async function overviewOf(client: ServerCalls, { strict }: StatusOptions): Promise<Overview> {
  // With a timeout, the node waits longer for the reports of busy members.
  const headers = { "ankylo-timeout": "5s" };
  for (let count = 0;; count++) {
    // A node that starts, or was removed, has no overview.
    const overview: Overview =
      await client.json("/v1/overview", { headers }).catch(ignore(CliError)) ?? {};
    const isPending = overview.verdict?.state === "unknown" &&
      overview.backupVerdict?.state === "unknown" &&
      overview.nodes?.every(({ reported }) => reported);
    if (!strict || !isPending || count === backupPollCountMax) return overview;
    await new Promise((resolve) => setTimeout(resolve, backupPollMs));
  }
}

function standbyText({ clusterId, url, replayedUpTo, lastSeen, held }: ListedStandby): string {
  const name = url === null ? clusterId : `${url} (${clusterId})`;
  const progress = replayedUpTo === null ? "no data yet" : `replayed up to ${replayedUpTo}`;
  const age = ageText(Math.max(0, Date.now() - Date.parse(lastSeen)));
  return `standby ${name}: ${progress}${held ? ", delayed or paused" : ""}, last seen ${age} ago`;
}

/** @throws {CliError} `unhealthy` if there is a problem; `health_unknown` if one could have been missed. */
function checkHealthy(overview: Overview, cluster: ClusterStatus): void {
  const { verdict, problems = [] } = overview;
  if (problems.length > 0) {
    const count = problems.length === 1 ? "1 problem" : `${problems.length} problems`;
    throw new CliError("unhealthy", `The cluster has ${count}`);
  }
  if (verdict?.state === "healthy") return;
  const reason = verdict?.detail ?? whyUnknown(overview, cluster);
  if (reason === undefined) return;
  throw new CliError("health_unknown", `Cannot confirm that the cluster is healthy: ${reason}`);
}

/** Explains a response without a verdict: the node starts, was removed, or runs 0.6.0. */
function whyUnknown(
  { problems, nodes = [] }: Overview,
  { removed, members }: ClusterStatus,
): string | undefined {
  if (typeof removed === "string") return removed;
  if (problems === undefined || members.length === 0) {
    return "the node has no overview of the cluster";
  }
  const silent = nodes.filter(({ reported }) => !reported).map(({ name }) => name);
  return silent.length > 0 ? `${silent.join(", ")} did not report in time` : undefined;
}

/** Keeps a healthy standby from hiding that the primary among the URLs is down. @throws {CliError} `health_unknown`. */
async function checkPrimaryResponds(client: ServerCalls): Promise<void> {
  try {
    // The client takes this route to the primary, unless all URLs are known to lead elsewhere.
    await client.send("/v1/admin/archive", { accepted: [401, 403] });
  } catch (cause) {
    if (!(cause instanceof CliError)) throw cause;
    const message = "Cannot confirm that the primary is healthy: it has not responded at any URL";
    throw new CliError("health_unknown", message, { cause });
  }
}

/** Returns the size of the data of all threads; null without data. */
function dataSizeBytes({ threads }: NodeStatus): number | null {
  const sizes = threads.flatMap(({ sizeBytes }) => sizeBytes ?? []);
  return sizes.length > 0 ? sizes.reduce((sum, size) => sum + size) : null;
}

function threadText(thread: ThreadView): string {
  const { name, busyRatio, delayMs, cpuSeconds, requestCount, restartCount } = thread;
  const load = thread.isStopped === true
    ? "stopped until needed"
    : `${Math.round(busyRatio * 100)} % busy, delay ${delayMs} ms`;
  return `thread ${visible(name)}: ${load}, ` +
    `${grouped(cpuSeconds, 1)} s of CPU, requests ${grouped(requestCount)}` +
    (restartCount ? `, restarts ${restartCount}` : "");
}

function hasMetOverload({ queuedCount, shedCount, memoryPressure }: AdmissionStatus): boolean {
  return queuedCount > 0 || shedCount > 0 || memoryPressure;
}

function admissionText(admission: AdmissionStatus): string {
  const { queuedCount, queueDelayMs, shedCount, memoryPressure, memoryLimitBytes } = admission;
  return `${grouped(queuedCount)} queued, queue delay ${grouped(queueDelayMs)} ms, ` +
    `${grouped(shedCount)} shed since startup` +
    (memoryPressure
      ? `, throttled near the memory limit of ${sizeText(memoryLimitBytes ?? 0)}`
      : "");
}

function startingMember({ node: name, role }: NodeStatus): MemberRow {
  const unknown = {
    nodeId: 0,
    zone: "",
    draining: false,
    lagEntries: null,
    version: null,
    protocol: null,
    shardCount: 0,
    comingCount: 0,
    peerAddress: "",
    url: "",
  };
  return { ...unknown, name, role, state: "starting", alive: true };
}

/** Asks another node; undefined if it does not answer in time. */
async function statusAt(
  io: CliIo,
  options: StatusOptions,
  url: string,
): Promise<NodeStatus | undefined> {
  const signal = AbortSignal.timeout(answerMsMax);
  const client = ignoring(CliError, () => clientOf(io, { ...options, url }));
  return await client?.json<NodeStatus>("/v1/status", { signal }).catch(ignore(CliError));
}
