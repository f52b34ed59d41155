/**
 * `/v1/status` and `/metrics`: the state and the statistics of the node.
 *
 * @module
 */
import { ignore } from "../../../../storage/env/mod.ts";
import {
  type ArchiveAdmin,
  backgroundJobs,
  type ClusterView,
  type JobTrouble,
  memberRoles,
  ShardError,
} from "../../../node/mod.ts";
import type { AppContext, NodeView } from "../../../requests/context/context.ts";
import { archiverOf } from "../../../requests/forwarding/archivers.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import type { QueueGauges } from "../queues/queue_gauges.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import { SharedBody } from "../../../requests/exchange/shared_body.ts";
import { metricsContentType, metricsText } from "../../../telemetry/metrics.ts";
import { problemCodes } from "../../../telemetry/problem_table.ts";
import { ProcessSampler } from "../../../telemetry/process_sampler.ts";
import { machineAdvice, machineLoad, machineState } from "../../../requests/context/machine.ts";
import { described, listSchema, nullable, objectSchema } from "../../../formats/schemas.ts";
import { isSecondary, secondaryRoles } from "../../../formats/roles.ts";
import { productVersion } from "../../../formats/version.ts";
import { linksInTime, linkStatistics } from "../admin/links.ts";
import type { ClusterSurvey } from "./overview.ts";
import { verdictStates } from "./overview_verdict.ts";
import {
  certificateEndTimes,
  credentialsInUse,
  credentialStatistics,
} from "./overview_credentials.ts";
import { fencingFigures, standbyFigures } from "./overview_figures.ts";

/** Time for which `/metrics` waits for the state of the cluster. */
const viewMsMax = 500;
/** Time for which strangers get the same metrics: answers that they do not read stay in memory. */
const sharedMs = 1_000;

export const statusSchema = objectSchema("Status", {
  node: "string",
  version: "string",
  role: { type: "string", enum: memberRoles },
  "clusterRole?": described({ type: "string", enum: secondaryRoles }, "Absent on the primary"),
  leader: described("boolean", "True if the node leads the meta group"),
  dataLeader: described("boolean", "True if the node leads all shards"),
  lagMs: described("number|null", "Replication lag; null on a node without data"),
  standby: described(
    nullable(objectSchema("StandbyLag", { from: "string", lagMs: "number" })),
    "The archive that the cluster follows, and how far it is behind",
  ),
  archives: described(
    listSchema(objectSchema("ArchiveReach", {
      target: "string",
      node: described("string|null", "Archiver node"),
      protected: described("boolean|null", "True once the cluster can be restored from it"),
      rpoMs: described(
        "number|null",
        "Age of the latest recovery point; null if there is none",
      ),
    })),
    "Backup archives",
  ),
  encryption: objectSchema("Encryption", {
    keyId: described("string|null", "Key that encrypts the data of this node"),
    "fingerprint?": described(
      "string",
      "Key fingerprint of 8 hex digits, identical on all nodes",
    ),
    bytesByKeyId: described(
      "object",
      "Log and SSTable bytes by key ID; none means unencrypted",
    ),
  }),
  threads: listSchema(objectSchema("Thread", {
    name: "string",
    kind: { type: "string", enum: ["data", "front"] },
    cpuSeconds: "number",
    requestCount: described(
      "integer",
      "Requests served, including operations for HTTP workers",
    ),
    busyRatio: described(
      "number",
      "CPU usage over the last 5 to 10 s, as a fraction of one core",
    ),
    "waitRatio?": described(
      "number",
      "Fraction of that time in which the thread had work but did not run",
    ),
    delayMs: described("number", "Maximum event loop delay over the last 5 to 10 s"),
    "ledShardCount?": described("integer", "Set on a data thread"),
    "sizeBytes?": described("integer", "Tables and memtables of a data thread with a shard"),
    "restartCount?": described("integer", "Set on an HTTP worker thread"),
    "isStopped?": described("boolean", "Set on an HTTP worker thread, which runs only under load"),
  })),
  cores: objectSchema("Cores", {
    count: described("integer", "Cores that the process may use"),
    busy: described("number", "Cores used over the last 5 to 10 s"),
  }),
  admission: objectSchema("Admission", {
    queuedCount: described("integer", "Requests that wait for admission"),
    queueDelayMs: described("integer", "Time that the oldest of them has waited"),
    waitCount: described("integer", "Waits that have ended since the start"),
    waitMs: described("number", "Their total time"),
    shedCount: described("integer", "Requests shed since the start"),
    abandonedCount: described("integer", "Queued requests whose client disconnected"),
    memoryLimitBytes: "number|null",
    memoryPressure: described("boolean", "True while the process is near that limit"),
  }),
  advice: described("string|null", "Which thread is saturated, and the suggested remedy"),
  "etcdDefaultToken?": described("string|null", "That setting; null if it names no valid token"),
  stopping: "boolean",
  removed: described("string|null", "Why the responding node was removed from the cluster"),
  startedAt: "string",
  uptimeMs: "number",
  statistics: "object",
});

/** Routes that show the node. */
export function statusRoutes(server: RequestServer, queues: QueueGauges, survey: ClusterSurvey) {
  const { clock, closing } = server.context;
  const startedAt = new Date(clock.wallMicros() / 1_000).toISOString();
  const startedAtMs = clock.monotonicMs();
  const sampler = new ProcessSampler(clock);
  if (closing.aborted) sampler.close();
  else closing.addEventListener("abort", () => sampler.close(), { once: true });
  let shared: { readonly madeAtMs: number; readonly body: Promise<SharedBody> } | undefined;
  return tagged("Monitoring", [
    route({
      method: "GET",
      path: "/v1/status",
      operation: "getStatus",
      traits: traits.localRead,
      access: "token",
      summary: "Get the status and statistics of this node",
      isAboutNode: true,
      answer: statusSchema,
      async handle(exchange) {
        const { config: { nodeName, etcdDefaultToken }, node, cluster } = exchange.context;
        // An unknown name could be a secret that was given by mistake.
        const tokenName = server.authenticator.selected(etcdDefaultToken) ? etcdDefaultToken : null;
        const [{ lagMs, encryption }, load] = await Promise.all([
          machineState(exchange.context),
          machineLoad(server),
        ]);
        return exchange.answerObject({
          node: nodeName,
          version: productVersion,
          role: cluster.members().find(({ name }) => name === nodeName)?.role ?? "data",
          clusterRole: isSecondary(exchange.role) ? exchange.role.name : undefined,
          leader: cluster.isMetaLeader,
          dataLeader: cluster.isDataLeader,
          lagMs: lagMs === undefined ? null : Math.round(lagMs),
          standby: standbyLag(node),
          archives: node.archives.states().map((archive) => {
            const status = node.archives.status(archive.target);
            return {
              target: archive.target,
              node: archiverOf(exchange.context, archive) ?? null,
              protected: status?.isProtected ?? null,
              rpoMs: status?.rpoMs ?? null,
            };
          }),
          encryption,
          threads: load.threads,
          cores: load.cores,
          admission: server.admissionStatus(),
          advice: await machineAdvice(server, load) ?? null,
          etcdDefaultToken: etcdDefaultToken === "" ? undefined : tokenName,
          stopping: closing.aborted,
          removed: cluster.removal ?? null,
          startedAt,
          uptimeMs: Math.round(clock.monotonicMs() - startedAtMs),
          statistics: load.statistics[0][1],
        });
      },
    }),
    route({
      method: "GET",
      path: "/metrics",
      operation: "getMetrics",
      traits: traits.localUnaudited,
      summary: "Get metrics in the Prometheus text format",
      access: "metrics",
      isAboutNode: true,
      forms: ["text"],
      async handle(exchange) {
        const { tokens, isMetricsOpen } = exchange.context.config;
        if (tokens.length === 0 || !isMetricsOpen) {
          return exchange.answer(
            200,
            metricsContentType,
            await readMetrics(server, { sampler, survey }, queues.statistics(exchange)),
          );
        }
        const nowMs = clock.monotonicMs();
        if (shared === undefined || nowMs - shared.madeAtMs >= sharedMs) {
          const body = readMetrics(server, { sampler, survey }, queues.statistics(exchange))
            .then((text) => new SharedBody("metrics", { contentType: metricsContentType, text }));
          shared = { madeAtMs: nowMs, body };
        }
        return exchange.response.shared(await shared.body);
      },
    }),
  ]);
}

/** The parts of the server that cover the whole node. Any other part knows only the requests of the main thread. */
type NodeTotals =
  & Parameters<typeof machineLoad>[0]
  & Parameters<typeof credentialsInUse>[0]
  & Pick<
    RequestServer,
    "counts" | "statistics" | "admissionStatus" | "audit" | "quotas" | "proxy" | "memory"
  >;

async function readMetrics(
  server: NodeTotals,
  { sampler, survey }: { readonly sampler: ProcessSampler; readonly survey: ClusterSurvey },
  queues: Promise<object>,
): Promise<string> {
  const { node, config, clock } = server.context;
  const deadlineMs = clock.monotonicMs() + viewMsMax;
  const linksView = linksInTime(server.context, deadlineMs);
  const [{ encryption, lagMs, jobs }, cluster, links, load, gauges, overview] = await Promise.all([
    machineState(server.context),
    clusterStatistics(server.context),
    linksView,
    machineLoad(server),
    queues,
    survey.overview(deadlineMs, { isOperator: true, links: linksView }).catch(ignore(ShardError)),
  ]);
  const [[, statistics], ...further] = load.statistics;
  const { delayMs, excessLagMs } = standbyFigures(node) ?? {};
  const { fencedBy, otherPrimaries } = fencingFigures(node);
  return metricsText({
    ...statistics,
    ...treeStatistics(statistics),
    ...cluster,
    ...healthStatistics(overview),
    ...credentialStatistics(credentialsInUse(server)),
    certificateEndTime: certificateEndTimes(statistics, links?.links),
    ...linkStatistics(links),
    buildInfo: { [productVersion]: { [Deno.version.deno]: 1 } },
    valueSizeBytesMax: config.valueSizeBytesMax,
    standby: { lagMs: standbyLag(node)?.lagMs, delayMs, excessLagMs },
    switchover: { unfinished: Number(server.context.cluster.switchover?.isDone === false) },
    fenced: Number(fencedBy !== undefined),
    splitBrain: Number(otherPrimaries !== undefined),
    replicaLagMs: lagMs,
    job: jobStatistics(jobs),
    encryptionBytes: encryption.bytesByKeyId,
    role: server.counts.role,
    http: server.statistics(),
    memoryPool: Object.fromEntries(
      Object.entries(server.memory).map((
        [name, pool],
      ) => [name, { bytes: pool.usedBytes, bytesMax: pool.capacityBytes }]),
    ),
    admission: server.admissionStatus(),
    audit: server.audit.counts,
    ...server.quotas.statistics(),
    queue: { ...server.counts.queue, ...gauges },
    forwarding: server.proxy.counts,
    archive: archiveStatistics(node.archives),
    process: { ...sampler.statistics(), coreCount: load.cores.count },
    thread: Object.fromEntries(load.threads.map((thread) => [thread.name, thread])),
  }, further.map(([name, figures]) => [name, ownStatistics(figures)]));
}

/** Returns the verdict and the state of every problem, as the overview reports them. */
function healthStatistics(overview?: Awaited<ReturnType<ClusterSurvey["overview"]>>): object {
  const state = overview?.verdict.state ?? "unknown";
  const found = new Set(overview?.problems.map(({ code }) => code));
  return {
    health: Object.fromEntries(verdictStates.map((one) => [one, one === state])),
    problem: overview && Object.fromEntries(problemCodes.map((code) => [code, found.has(code)])),
  };
}

/** Returns the state of every job, so that each series exists before its first failure. */
function jobStatistics(troubles: readonly JobTrouble[]): object {
  const has = (name: string, wanted: JobTrouble["state"]) =>
    troubles.some(({ job, state }) => job === name && state === wanted);
  return Object.fromEntries(
    Object.entries(backgroundJobs).map(([name, { stallMs }]) => [name, {
      failing: has(name, "failing"),
      stalled: stallMs === undefined ? undefined : has(name, "stalled"),
    }]),
  );
}

/** Returns the statistics of a further data thread, without those that all threads share. */
function ownStatistics(statistics: TreeStatistics & { readonly disk?: object }): object {
  const disk = { ...statistics.disk, freeBytes: null, totalBytes: null };
  return { ...statistics, ...treeStatistics(statistics), disk, certificateEndTime: null };
}

/** Returns the archive that the cluster follows, and the lag behind the present; null if it follows none. */
function standbyLag({ standby }: Pick<NodeView, "standby">) {
  const here = standby?.here;
  if (here === undefined || here.end !== undefined) return null;
  return { from: here.from, lagMs: Math.round(here.lagMs) };
}

/** Kinds of holders that can keep old versions readable. */
const holderKinds = [
  "retention",
  "rule",
  "cursor",
  "stream",
  "read",
  "export",
  "backup",
  "watch",
  "link",
  "other",
];

/** Used part of a node's statistics. A node without data has none of it. */
interface TreeStatistics {
  readonly tree?: {
    readonly levels: readonly {
      readonly tableCount: number;
      readonly sizeBytes: number;
      readonly entryCount: number;
      readonly tombstoneCount: number;
    }[];
    readonly memtableEntryCount: number;
    readonly deadEntryCount: number;
  };
  readonly time?: { readonly watermarkHolderKind: string };
}

/** Returns the statistics of the cluster; none if no view of it comes in time. */
async function clusterStatistics(context: AppContext): Promise<object> {
  const { cluster, clock } = context;
  const deadlineMs = clock.monotonicMs() + viewMsMax;
  const view = await cluster.view({ deadlineMs }).catch(ignore(ShardError));
  return view === undefined ? {} : viewStatistics(context, view);
}

/** Returns the statistics of the archives for which this node works, by target. */
function archiveStatistics(archives: Pick<ArchiveAdmin, "states" | "status">): object {
  const found: Record<string, object> = {};
  for (const { target } of archives.states()) {
    const figures = archives.status(target);
    if (figures === undefined) continue;
    const { lastFullAtMs, lastBackupAtMs, lastDrill, ...others } = figures;
    found[target] = {
      isProtected: others.isProtected,
      rpoMs: others.rpoMs,
      backlogBytes: others.backlogBytes,
      shippedCount: others.shippedCount,
      shippedBytes: others.shippedBytes,
      failedCount: others.failedCount,
      gapCount: others.gapCount,
      fullOverdueMs: others.fullOverdueMs,
      // Moments in seconds since 1970, as Prometheus counts them.
      lastFullTime: secondsOf(lastFullAtMs),
      lastBackupTime: secondsOf(lastBackupAtMs),
      lastDrillTime: secondsOf(lastDrill?.atMs),
      isDrillFailed: lastDrill === undefined ? undefined : !lastDrill.isPassed,
      drillRtoMs: lastDrill?.rtoMs,
      jobs: others.jobs,
    };
  }
  return found;
}

function secondsOf(atMs: number | undefined): number | undefined {
  return atMs === undefined ? undefined : atMs / 1_000;
}

/** Returns the statistics of a tree that `/metrics` shows with labels. */
function treeStatistics({ tree, time }: TreeStatistics): object {
  if (tree === undefined || time === undefined) return {};
  const { levels, memtableEntryCount, deadEntryCount: dead } = tree;
  const entryCount = levels.reduce((sum, level) => sum + level.entryCount, memtableEntryCount);
  const holderKind = holderKinds.includes(time.watermarkHolderKind)
    ? time.watermarkHolderKind
    : "other";
  return {
    treeLevel: {
      ...levels.map(({ tableCount, sizeBytes, entryCount, tombstoneCount }) => ({
        tableCount,
        sizeBytes,
        entryCount,
        tombstoneCount,
      })),
    },
    versions: { live: Math.max(0, entryCount - dead), dead },
    watermarkHolder: Object.fromEntries(holderKinds.map((kind) => [kind, kind === holderKind])),
  };
}

/** Returns the statistics of a cluster that `/metrics` shows with labels. */
function viewStatistics(
  { cluster, peers }: Pick<AppContext, "cluster" | "peers">,
  { role, metaTerm, dataTerm, metaLeader, shards, members }: ClusterView,
): object {
  return {
    raftTerm: { meta: metaTerm, data: dataTerm },
    raftLeader: { meta: cluster.isMetaLeader, data: cluster.isDataLeader },
    raftLeaderKnown: {
      meta: metaLeader !== undefined,
      // A router only hears of the meta group.
      ...(role !== "router" && { data: shards.every(({ leader }) => leader !== undefined) }),
    },
    memberAlive: Object.fromEntries(members.map(({ name, isAlive }) => [name, isAlive])),
    memberRelayed: Object.fromEntries(
      members.map(({ name, nodeId }) => [name, peers.relaysTo(nodeId).length > 0]),
    ),
    memberLagEntries: Object.fromEntries(members.map(({ name, lagEntries }) => [name, lagEntries])),
  };
}
