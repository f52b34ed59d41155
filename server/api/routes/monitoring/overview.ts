/**
 * `/v1/overview` and `/v1/series`: the state of the cluster in one small answer, and its load over time.
 *
 * Any node answers from its memory and from what the others tell at once, so it works without a majority. What
 * is not known is null, never 0.
 *
 * @module
 */
import process from "node:process";
import { type ClusterAdmin, type ShardView, sumOf } from "../../../node/mod.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { archiverOf } from "../../../requests/forwarding/archivers.ts";
import { NodeQuestion } from "../../../requests/context/node_question.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import { type Load, loadColumns, LoadSeries } from "../../../telemetry/load_series.ts";
import { problemCodes } from "../../../telemetry/problem_table.ts";
import { word } from "../../../formats/fields.ts";
import { described, listSchema, nullable, objectSchema } from "../../../formats/schemas.ts";
import { linksInTime } from "../admin/links.ts";
import { memberVersion, memberVersionProperties } from "../admin/member_versions.ts";
import { ActivityMeter } from "./node_activity.ts";
import { credentialFigures, credentialsInUse } from "./overview_credentials.ts";
import {
  type DiskFigures,
  diskFigures,
  diskSchema,
  figuresOf,
  type NodeFigures,
} from "./overview_figures.ts";
import { shardsWithoutOracle } from "./overview_peers.ts";
import { type ClusterFacts, findProblems } from "./overview_problems.ts";
import { listStandbys, registeredStandbySchema } from "./overview_standbys.ts";
import { failurePointsSchema, toleranceOf } from "./overview_tolerance.ts";
import { backupVerdict, clusterVerdict, verdictSchema } from "./overview_verdict.ts";

type Member = ReturnType<ClusterAdmin["members"]>[number];

/** Time for the answers of others. A page asks again soon. */
const askMsMax = 250;
/** The same for a caller that sets a timeout, and so prefers a complete answer. */
const patientAskMsMax = 3_000;
/** Sizes change slowly, and to measure them takes longer than all the rest of an overview. */
const diskMs = 10_000;
/** The meta group, in events. */
const metaGroupId = 1;
const leadKinds: readonly string[] = ["election", "transfer", "failover"];
const windows = {
  "5m": { stepMs: 2_000, stepCount: 150 },
  "1h": { stepMs: 15_000, stepCount: 240 },
} as const;
type WindowName = keyof typeof windows;

const nodeSchema = objectSchema("NodeOverview", {
  name: "string",
  role: "string",
  zone: "string",
  url: "string",
  peerAddress: "string",
  ...memberVersionProperties,
  alive: described("boolean", "True if the responding node is connected to it"),
  "reported?": described(
    "boolean",
    "True if it responded in time; otherwise its problems are missing",
  ),
  seenAt: described("string|null", "Last contact with the responding node"),
  draining: "boolean",
  leadsCount: described("integer", "Shards that it leads"),
  shardCount: described("integer", "Shard replicas on the node"),
  lagMs: "number|null",
  getsPerSecond: "number|null",
  putsPerSecond: "number|null",
  cpuRatio: described("number|null", "CPU usage as a fraction of one core"),
  disk: nullable(diskSchema),
  "threadCount?": described(
    "integer",
    "Number of data threads, if several; the statistics cover all of them",
  ),
});
const archiveSchema = objectSchema("ArchiveOverview", {
  target: "string",
  node: described("string|null", "Archiver node"),
  phase: {
    type: "string",
    enum: ["watching", "comparing", "shipping", "waiting", "silent"],
  },
  protected: described("boolean|null", "True once the cluster can be restored from it"),
  rpoMs: described("number|null", "Age of the latest recovery point; null if there is none"),
  waiting: described("string|null", "Why archiving is paused"),
  lastDrill: nullable(objectSchema("DrillOverview", { time: "string", passed: "boolean" })),
  "windowState?": described(
    { type: "string", enum: ["restorable", "threatened", "none", "unknown"] },
    "The archiver's verdict on the recovery window",
  ),
});
const standbySchema = objectSchema("StandbyOverview", {
  from: "string",
  isRestore: described("boolean", "True for a point-in-time restore, false for a standby"),
  lagMs: described("number|null", "Age of the data; null while there is none"),
  delayMs: described("number", "Configured apply delay"),
});
const membersWaitMsMax = 3_000;
const membersPollMs = 10;
const column = listSchema({ type: ["number", "null"] });

/** Collects the state of the whole cluster, for the overview and the metrics. */
export type ClusterSurvey = ReturnType<typeof clusterSurvey>;

/** Starts the time series of this node, and answers the surveys of the others. */
export function clusterSurvey(server: RequestServer) {
  const { context } = server;
  const { closing } = context;
  const activity = new ActivityMeter(server);
  const series = seriesOf(server, () => activity.sample());
  const closeAll = () => Object.values(series).forEach((one) => one.close());
  if (closing.aborted) closeAll();
  else closing.addEventListener("abort", closeAll, { once: true });

  const disk = diskMeter(context);
  const figures = new NodeQuestion<{ readonly wantsActivity: true } | null, NodeFigures>(context, {
    kind: "figures",
    async answer(question) {
      const report = question?.wantsActivity ? await activity.report() : undefined;
      const last = series["5m"].steps.at(-1);
      const own = figuresOf(context, {
        // Only the charts need the failures.
        load: last === undefined ? null : { ...last, failures: undefined },
        disk: disk(),
        quotas: server.quotas.exceeded,
      });
      return { ...own, activity: report, credentials: credentialFigures(credentialsInUse(server)) };
    },
  });
  const loads = new NodeQuestion<WindowName, readonly Load[]>(context, {
    kind: "load",
    answer: (window) => series[window]?.steps ?? [],
  });
  async function overview(
    deadlineMs: number,
    { isOperator, links = linksInTime(context, deadlineMs) }: {
      readonly isOperator: boolean;
      readonly links?: ReturnType<typeof linksInTime>;
    },
  ) {
    const [shards, told, view] = await Promise.all([
      context.cluster.shards({ deadlineMs }),
      figures.ask(null, deadlineMs),
      links,
    ]);
    const found = overviewOf(context, { shards, told, links: view?.links, isOperator });
    const whyIncomplete = whySurveyIncomplete(context, { hasLinks: view !== undefined });
    const awaitedBackup = told.values().find((one) => one.awaitedBackup)?.awaitedBackup;
    return {
      ...found,
      verdict: clusterVerdict({ ...found, whyIncomplete, awaitedBackup }),
      backupVerdict: backupVerdict({ ...found, awaitedBackup }),
    };
  }
  return { overview, figures, loads };
}

/** Routes of the state of the whole cluster. */
export function overviewRoutes(context: AppContext, survey: ClusterSurvey) {
  const { clock } = context;
  return tagged("Monitoring", [
    route({
      method: "GET",
      path: "/v1/overview",
      operation: "getOverview",
      traits: traits.localRead,
      access: "token",
      summary: "Get a health summary of nodes, shards and archives",
      isAboutNode: true,
      answer: objectSchema("Overview", {
        node: described("string", "Responding node"),
        "verdict?": verdictSchema,
        "backupVerdict?": described(nullable(verdictSchema), "Null without an archive"),
        metaLeader: "string|null",
        metaLeaderSince: described(
          "string|null",
          "Null if the event has expired or the caller lacks admin on all keys",
        ),
        canWrite: described(
          "boolean",
          "True if every shard can store writes and has a leader that reaches the oracle",
        ),
        canLoseCount: described(
          "integer",
          "Number of additional node failures that the cluster can tolerate",
        ),
        cannotLose: failurePointsSchema,
        nonVoters: described(
          listSchema({ type: "string" }),
          "Data nodes and witnesses without a vote in the meta group: reserves and new members",
        ),
        standby: described(
          nullable(standbySchema),
          "Set while the cluster is a read-only standby",
        ),
        "standbys?": described(
          nullable(listSchema(registeredStandbySchema)),
          "Read from the archives for an admin that sets Ankylo-Timeout; null if that fails",
        ),
        "unlistedClusters?": described(
          listSchema({ type: "string" }),
          "Related clusters for which a takeover would need `force`. Read like `standbys`; absent if that fails",
        ),
        nodes: listSchema(nodeSchema),
        shards: objectSchema("ShardsOverview", {
          count: "integer",
          copies: described("integer", "Replicas per shard"),
          latest: described(
            nullable(objectSchema("LatestCopy", {
              shard: "integer",
              node: "string",
              lagMs: "number",
            })),
            "Replica with the highest lag",
          ),
        }),
        archives: listSchema(archiveSchema),
        problems: described(
          listSchema(objectSchema("ClusterProblem", {
            code: { type: "string", enum: problemCodes },
            severity: { type: "string", enum: ["critical", "warning"] },
            nodes: listSchema({ type: "string" }),
            detail: "string",
            "job?": described("string", "The background job that fails or stalls"),
            "nextStep?": "string",
            "runbook?": described("string", "Path from the root of the repository"),
          })),
          "Worst first",
        ),
      }),
      async handle(exchange) {
        await waitForMembers(exchange);
        const isPatient = exchange.header("ankylo-timeout") !== null;
        const askMs = isPatient ? patientAskMsMax : askMsMax;
        const deadlineMs = Math.min(exchange.deadlineMs, clock.monotonicMs() + askMs);
        const isOperator = exchange.caller.rights.isAll;
        const [overview, standbys, unlistedClusters] = await Promise.all([
          survey.overview(deadlineMs, { isOperator }),
          // The dashboard's polls must not list a bucket.
          isPatient && isOperator ? listStandbys(context, deadlineMs) : undefined,
          isPatient && isOperator ? context.node.fencing?.unlisted({ deadlineMs }) : undefined,
        ]);
        return exchange.answerObject({ ...overview, standbys, unlistedClusters });
      },
    }),
    route({
      method: "GET",
      path: "/v1/series",
      operation: "getSeries",
      traits: traits.localRead,
      access: "token",
      summary: "Get cluster-wide throughput, latency and failures as time series",
      parameters: { window: "Time span; 5m by default" },
      isAboutNode: true,
      query: { window: word("5m", "1h") },
      answer: objectSchema("Series", {
        start: described("string", "End of the first step"),
        stepMs: "integer",
        "missing?": described(
          listSchema({ type: "string" }),
          "Members that did not respond, and are not counted",
        ),
        columns: described(
          objectSchema("SeriesColumns", {
            getsPerSecond: column,
            putsPerSecond: column,
            getP99Ms: column,
            putP99Ms: column,
            "serverErrors?": described(column, "Responses with status 500 or above in the step"),
            "rejections?": described(column, "Responses with status 429"),
            "clientErrors?": described(column, "Other 4xx responses, except 404, 409 and 412"),
          }),
          "One value for each step; null where nothing is known",
        ),
      }),
      async handle(exchange, { window = "5m" }) {
        const name = window as WindowName;
        const { stepMs, stepCount } = windows[name];
        const deadlineMs = Math.min(exchange.deadlineMs, clock.monotonicMs() + askMsMax);
        const answers = await survey.loads.ask(name, deadlineMs);
        const [own, ...others] = answers.values();
        const { lastStep, columns } = loadColumns(own, others, {
          stepCount,
          stepNow: Math.floor(clock.wallMicros() / 1_000 / stepMs),
        });
        const start = new Date((lastStep - stepCount + 1) * stepMs).toISOString();
        const missing = survey.loads.missingFrom(answers);
        return exchange.answerObject({ start, stepMs, missing, columns });
      },
    }),
  ]);
}

function whySurveyIncomplete(
  { cluster }: AppContext,
  { hasLinks }: { readonly hasLinks: boolean },
): string | undefined {
  if (cluster.removal !== undefined) return cluster.removal;
  if (cluster.members().length === 0) return "The node does not know the cluster's members yet";
  return hasLinks ? undefined : "The state of the links was not read in time";
}

/** Returns a function with the sizes on the disk, which are measured now and then. */
function diskMeter({ clock, cluster, node }: AppContext): () => DiskFigures | null {
  let found: DiskFigures | null = null;
  let nextMs = -Infinity;
  return () => {
    if (cluster.holdsData && clock.monotonicMs() >= nextMs) {
      found = diskFigures(node.statistics());
      nextMs = clock.monotonicMs() + diskMs;
    }
    return found;
  };
}

function seriesOf(
  server: RequestServer,
  onStep: () => void,
): Readonly<Record<WindowName, LoadSeries>> {
  const counts = () => {
    const { user, system } = process.cpuUsage();
    return {
      ...server.counts.data,
      readTimes: server.timesOf("read"),
      writeTimes: server.timesOf("write"),
      cpuMs: (user + system) / 1_000,
      failures: server.requestLog.counts,
    };
  };
  const { clock } = server.context;
  return {
    "5m": new LoadSeries({ clock, counts, onStep, ...windows["5m"] }),
    "1h": new LoadSeries({ clock, counts, ...windows["1h"] }),
  };
}

/** Only an operator is told the time of an event, and the texts of errors: they may name prefixes. */
function overviewOf(
  context: AppContext,
  { shards, told, links, isOperator }: Pick<
    ClusterFacts,
    "shards" | "told" | "links" | "isOperator"
  >,
) {
  const { cluster, config, node } = context;
  const members = cluster.members().filter(({ isExpected }) => !isExpected);
  const threads = members.map((member) => nodeObject(context, member, { shards, told }));
  const threadsOf = (name: string) => threads.filter((_, at) => members[at].machine === name);
  const nodes = threads.filter((_, at) => members[at].machine === undefined)
    .map((first) => machineObject(first, threadsOf(first.name)));
  const figures = [...told.values()];
  const archives = node.archives.states().map((state) => ({
    target: state.target,
    node: archiverOf(context, state) ?? null,
    ...(figures.flatMap(({ archives }) => archives).find(({ target }) => target === state.target) ??
      { phase: "silent" as const, protected: null, rpoMs: null, waiting: null, lastDrill: null }),
    ...!isOperator && { waiting: null },
  }));
  const nonVoters = cluster.nonVoters();
  const tolerance = toleranceOf({
    nodes,
    shards,
    told,
    nonVoters,
    expected: cluster.expectedLayout(),
  });
  const isBlocked = figures.some((one) => one.cannotStore) && tolerance.spareCount < 0;
  const canWrite = !isBlocked && shards.every(({ leader }) => leader !== undefined) &&
    shardsWithoutOracle({ shards, told }).length === 0;
  const leads = cluster.events({ limit: 1_000 })
    .filter(({ groupId, kind }) => groupId === metaGroupId && leadKinds.includes(kind));
  // A leader that is too busy to tell is known by the last event.
  const last = canWrite
    ? nodes.find(({ name, alive }) => alive && name === leads.at(-1)?.node)
    : undefined;
  const metaLeader = [...told].find(([, { isMetaLeader }]) => isMetaLeader)?.[0] ?? last?.name ??
    null;
  const led = isOperator ? leads.findLast(({ node }) => node === metaLeader) : undefined;
  const latest = shards.flatMap(({ id: shard, leader, replicas }) =>
    replicas.filter(({ node }) => node !== leader)
      .map(({ node, lagMs }) => ({ shard, node, lagMs }))
  )
    .filter((copy): copy is { shard: number; node: string; lagMs: number } =>
      copy.lagMs !== undefined
    )
    .reduce<{ shard: number; node: string; lagMs: number } | undefined>(
      (worst, copy) => worst === undefined || copy.lagMs > worst.lagMs ? copy : worst,
      undefined,
    );
  const shownLinks = isOperator ? links : links?.map((link) => ({ ...link, detail: undefined }));
  // A further thread is silent by itself only beside a first one that answers, and has the disk and the clock of that.
  const judged = nodes.flatMap((first) => [first, ...first.alive ? threadsOf(first.name) : []]);
  const own = [...told].map(([name, one]) => {
    const isFirst = nodes.some((first) => first.name === name);
    return [
      name,
      isFirst ? one : { ...one, disk: null, clockProblem: null },
    ] as const;
  });
  const reports = cluster.reports && { state: cluster.reports, nowMicros: cluster.nowMicros() };
  const facts = { nodes: judged, shards, archives, told: new Map(own), links: shownLinks };
  return {
    node: config.nodeName,
    metaLeader,
    metaLeaderSince: led === undefined ? null : new Date(led.atMicros / 1_000).toISOString(),
    canWrite,
    canLoseCount: Math.max(0, tolerance.spareCount),
    cannotLose: tolerance.cannotLose,
    nonVoters: nonVoters.meta,
    standby: standbyObject(context),
    nodes,
    shards: {
      count: shards.length,
      copies: Math.max(
        0,
        ...shards.map(({ replicas }) => replicas.filter(({ move }) => move !== "leaving").length),
      ),
      latest: latest === undefined ? null : { ...latest, lagMs: Math.round(latest.lagMs) },
    },
    archives,
    problems: findProblems({
      ...facts,
      tolerance,
      isOperator,
      reports,
      ...certificateFacts(context),
    }),
  };
}

function certificateFacts(
  { clock, cluster, node }: AppContext,
): Pick<ClusterFacts, "invalidCertificates" | "expiry"> {
  const invalidCertificates = new Map<string, string>();
  for (const { name, nodeId, machine } of cluster.members()) {
    const why = machine === undefined ? node.whyCertificateInvalid?.(nodeId) : undefined;
    if (why !== undefined) invalidCertificates.set(name, why);
  }
  const warningMs = node.certificates?.warningMs ?? 0;
  return { invalidCertificates, expiry: { nowMs: clock.wallMicros() / 1_000, warningMs } };
}

function standbyObject({ node }: AppContext) {
  const here = node.standby?.here;
  if (here === undefined || here.end !== undefined) return null;
  const { from, until, position, lagMs, delayMs } = here;
  return {
    from,
    isRestore: until !== undefined,
    lagMs: position === 0 ? null : Math.round(lagMs),
    delayMs,
  };
}

type NodeObject = ReturnType<typeof nodeObject>;

function machineObject(first: NodeObject, further: readonly NodeObject[]): NodeObject {
  if (further.length === 0) return first;
  const all = [first, ...further];
  const sum = <Name extends keyof NodeObject>(name: Name) => {
    const known = all.map((thread) => thread[name]).filter((value) => value !== null);
    return (known.length === 0 ? null : sumOf(known)) as NodeObject[Name];
  };
  const { totalBytes = null, freeBytes = null } = first.disk ?? {};
  const disk = sum("disk");
  return {
    ...first,
    ...{ threadCount: all.length, leadsCount: sum("leadsCount"), shardCount: sum("shardCount") },
    ...{ getsPerSecond: sum("getsPerSecond"), putsPerSecond: sum("putsPerSecond") },
    reported: all.every(({ alive, reported }) => reported || !alive) && first.reported,
    lagMs: first.lagMs === null ? null : Math.max(...all.map(({ lagMs }) => lagMs ?? 0)),
    disk: disk && { ...disk, totalBytes, freeBytes },
  };
}

function nodeObject(
  { clock, config, peers }: AppContext,
  member: Member,
  { shards, told }: {
    readonly shards: readonly ShardView[];
    readonly told: ReadonlyMap<string, NodeFigures>;
  },
) {
  const { name, nodeId, role, zone, apiUrl: url, peerAddress, isDraining: draining } = member;
  const isOwn = name === config.nodeName;
  const figures = told.get(name);
  const agoMs = isOwn ? 0 : clock.monotonicMs() - peers.heardAtMs(nodeId);
  return {
    name,
    role,
    zone,
    url,
    peerAddress,
    ...memberVersion(figures),
    alive: isOwn || peers.isConnected(nodeId),
    reported: figures !== undefined,
    seenAt: agoMs === Infinity ? null : new Date(clock.wallMicros() / 1_000 - agoMs).toISOString(),
    draining,
    leadsCount: shards.filter(({ leader }) => leader === name).length,
    shardCount: shards.filter(({ replicas }) => replicas.some(({ node }) => node === name)).length,
    lagMs: figures?.lagMs ?? null,
    getsPerSecond: figures?.load?.getsPerSecond ?? null,
    putsPerSecond: figures?.load?.putsPerSecond ?? null,
    cpuRatio: figures?.load?.cpuRatio ?? null,
    disk: figures?.disk ?? null,
  };
}

/** Waits until the node knows its members: a new cluster can accept writes before it has recorded them. */
async function waitForMembers({ context, deadlineMs }: MainExchange): Promise<void> {
  const { cluster, clock, closing } = context;
  const endMs = Math.min(deadlineMs - askMsMax, clock.monotonicMs() + membersWaitMsMax);
  while (cluster.members().length === 0 && !closing.aborted && clock.monotonicMs() < endMs) {
    await clock.sleep(membersPollMs);
  }
}
