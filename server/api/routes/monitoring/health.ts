/**
 * Questions of load balancers, supervisors and virtual-IP managers: is the node alive, ready, leading,
 * close enough behind.
 *
 * @module
 */
import { ignore } from "../../../../storage/env/mod.ts";
import { firstCopyError } from "../../../requests/pipeline/first_copy_guard.ts";
import type { ProblemCode, ProblemDetails } from "../../../formats/errors.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import { route, tagged } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { machineState, machineVotes } from "../../../requests/context/machine.ts";
import { duration } from "../../../formats/fields.ts";
import {
  type ClusterAdmin,
  isFilesReport,
  outcomeOf,
  roleRefusal,
  ShardError,
} from "../../../node/mod.ts";
import { objectSchema } from "../../../formats/schemas.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";

// Most nodes have no such key: all that counts is that the read is answered.
const probeKey = "\0";
const probeTimeoutMs = 1_000;

const open = { method: "GET", access: "open", forms: ["json"] } as const;
const yes = { const: true } as const;
const problems: readonly ProblemCode[] = ["no_leader", "stopping", "removed"];

const readySchema = objectSchema("Ready", { ready: yes, "warning?": "string" });
type Ready = TypeOf<typeof readySchema>;

const primarySchema = objectSchema("Primary", { primary: yes });

/** The machines whose threads have all joined. A thread that is busy later must not fail the probe. */
const joined = new WeakSet<ClusterAdmin>();

/** Routes of a node's health. */
export const healthRoutes = tagged("Monitoring", [
  route({
    ...open,
    path: "/livez",
    operation: "getLive",
    traits: traits.localUnaudited,
    summary: "Check that the process is responding",
    answer: objectSchema("Live", { live: yes }),
    handle: (exchange) => exchange.answerObject({ live: true }),
  }),
  route({
    ...open,
    path: "/readyz",
    operation: "getReady",
    traits: traits.localUnaudited,
    summary: "Check that the node can serve reads",
    answer: readySchema,
    problems,
    async handle(exchange) {
      const ready = await checkServing(exchange);
      return ready instanceof Response ? ready : exchange.answerObject(ready);
    },
  }),
  route({
    ...open,
    path: "/readyz/replicas",
    operation: "getReplicasReady",
    traits: traits.localUnaudited,
    summary: "Check that the node is ready and that its replicas have begun to vote",
    answer: readySchema,
    problems,
    handle: answerReplicasReady,
  }),
  route({
    ...open,
    path: "/leader",
    operation: "getLeader",
    traits: traits.localUnaudited,
    summary: "Check that the node is the meta group leader",
    answer: objectSchema("Leader", { leader: yes }),
    problems,
    handle(exchange) {
      const { closing, cluster } = exchange.context;
      if (closing.aborted) {
        return exchange.problem("stopping", "Not the leader: the server is stopping");
      }
      return cluster.isMetaLeader
        ? exchange.answerObject({ leader: true })
        : exchange.problem("no_leader", "This node is not the meta group leader", {
          leader: false,
        });
    },
  }),
  route({
    ...open,
    path: "/primary",
    operation: "getPrimary",
    traits: traits.localUnaudited,
    summary: "Check that the node is ready, and that its cluster is the primary",
    answer: primarySchema,
    problems: [...problems, "standby", "read_only"],
    handle: answerPrimary,
  }),
  route({
    ...open,
    path: "/replica",
    operation: "getReplica",
    traits: traits.localUnaudited,
    summary: "Check that the node's replication lag is within max_lag",
    parameters: {
      max_lag:
        "Maximum acceptable replication lag, on a standby behind its primary; unlimited by default",
    },
    query: { max_lag: duration() },
    answer: objectSchema("Replica", { replica: yes, lagMs: "integer" }),
    problems: [...problems, "standby", "read_only"],
    async handle(exchange, { max_lag: lagMsMax = Infinity }) {
      const { lagMs: replicaLagMs = Infinity, absence } = await machineState(exchange.context);
      const { closing, cluster: { removal }, database, node } = exchange.context;
      // A standby's replicas can be in step with each other and far behind the primary.
      const standby = node.standby?.here;
      const isFollowing = standby !== undefined && standby.end === undefined;
      const lagMs = isFollowing ? Math.max(replicaLagMs, standby.lagMs) : replicaLagMs;
      const refuse = (code: ProblemCode, reason: string, details?: ProblemDetails) =>
        exchange.problem(code, `Replica unavailable: ${reason}`, { replica: false, ...details });
      if (closing.aborted) return refuse("stopping", "the server is stopping");
      if (removal !== undefined) return refuse("removed", removal);
      const refusal = roleRefusal(database.role, "replicaCheck");
      if (refusal !== undefined) return refuse(refusal.code as ProblemCode, refusal.message);
      if (database.site?.firstCopyFrom !== undefined) {
        return refuse("no_leader", "the site's first copy is incomplete", { reason: "first_copy" });
      }
      if (lagMs === Infinity) {
        return refuse("no_leader", absence || "this node holds no data, or none yet");
      }
      if (isFollowing && standby.position === 0) {
        return refuse("no_leader", "the standby has no data of its primary yet");
      }
      const wholeMs = Math.round(lagMs);
      return lagMs > lagMsMax
        ? refuse("no_leader", `the data is ${wholeMs} ms behind`, { lagMs: wholeMs })
        : exchange.answerObject({ replica: true, lagMs: wholeMs });
    },
  }),
]);

/** The read of `/readyz` comes first, because it makes a lagging node notice a switchover. */
async function answerPrimary(
  exchange: MainExchange<TypeOf<typeof primarySchema>>,
): Promise<Response> {
  const { cluster, database } = exchange.context;
  let { role } = exchange;
  if (outcomeOf(role, "forPrimary") === "serve") {
    const ready = await checkServing(exchange);
    if (ready instanceof Response) return ready;
    const deadlineMs = exchange.startedAtMs + probeTimeoutMs;
    role = outcomeOf(database.role, "read") === "confirm" || !cluster.holdsData
      ? await database.confirmRole({ deadlineMs })
      : database.role;
  }
  const refusal = roleRefusal(role, "primaryCheck");
  return refusal === undefined
    ? exchange.answerObject({ primary: true })
    : exchange.problem(refusal.code as ProblemCode, refusal.message, { primary: false });
}

/**
 * Answers whether another node may be stopped as far as this one is concerned, and then as `/readyz` does.
 *
 * It passes during a first copy. Kubernetes routes by it, and the copy needs the peer's requests to arrive.
 */
async function answerReplicasReady(
  exchange: MainExchange<Ready>,
): Promise<Response> {
  const { closing, cluster } = exchange.context;
  if (closing.aborted || cluster.removal !== undefined) return await answerReady(exchange);
  const { whyJoining, loss } = await machineVotes(exchange.context);
  // A single node stays in service, so that its data can be exported.
  const hasPeers = cluster.members().filter(({ machine }) => machine === undefined).length > 1;
  if (loss !== undefined && hasPeers) return exchange.problem("no_leader", `Not ready: ${loss}`);
  if (whyJoining === undefined) joined.add(cluster);
  if (!joined.has(cluster)) return exchange.problem("no_leader", `Not ready: ${whyJoining}`);
  return await answerReady(exchange);
}

/** Answers whether a linearizable read succeeds and the server is not stopping. */
async function answerReady(exchange: MainExchange<Ready>): Promise<Response> {
  const ready = await checkReady(exchange);
  return ready instanceof Response ? ready : exchange.answerObject(ready);
}

/** As {@linkcode checkReady}, but fails during the first copy of a linked site. */
async function checkServing(exchange: MainExchange): Promise<Ready | Response> {
  const ready = await checkReady(exchange);
  if (ready instanceof Response) return ready;
  const { cluster, database, node } = exchange.context;
  const deadlineMs = exchange.startedAtMs + probeTimeoutMs;
  const awaited = cluster.holdsData
    ? database.site?.firstCopyFrom
    : await node.links.firstCopyFrom({ deadlineMs }).catch(ignore(ShardError));
  if (awaited === undefined) return ready;
  const { code, message, details } = firstCopyError();
  return exchange.problem(code, message, details);
}

/** Returns the body for a node that is ready, or else the error response. */
async function checkReady(exchange: MainExchange): Promise<Ready | Response> {
  const { closing, cluster, database } = exchange.context;
  if (closing.aborted) return exchange.problem("stopping", "Not ready: the server is stopping");
  if (cluster.removal !== undefined) {
    return exchange.problem("removed", `Not ready: ${cluster.removal}`);
  }
  const deadlineMs = Math.min(exchange.deadlineMs, exchange.startedAtMs + probeTimeoutMs);
  if (cluster.leaderless !== undefined && cluster.shardMap.count > 1) {
    // The loss of one placed shard must not take all nodes from a load balancer.
    const { replicaCount, metaLeader, shards } = await cluster.view({ deadlineMs });
    const lostCount = shards.filter(({ leader }) => leader === undefined).length;
    if (replicaCount !== undefined && metaLeader !== undefined && lostCount < shards.length) {
      return withWarnings(
        exchange,
        `Shards without a leader: ${lostCount} of ${shards.length}${voters(cluster)}`,
      );
    }
  }
  if (!cluster.holdsData) {
    const { role, shards, metaLeader } = await cluster.view({ deadlineMs });
    // A router only hears of the meta group.
    const leaders = role === "router" ? [metaLeader] : shards.map(({ leader }) => leader);
    return leaders.includes(undefined)
      ? exchange.problem("no_leader", `Not ready: the data has no leader${causes(cluster)}`)
      : withWarnings(exchange);
  }
  try {
    await database.get(probeKey, { deadlineMs });
  } catch (error) {
    if (!(error instanceof ShardError)) throw error;
    return exchange.problem("no_leader", `Not ready: ${error.message}${causes(cluster)}`);
  }
  return withWarnings(exchange);
}

/** Reports that the node is ready, and what an operator should know nevertheless. */
async function withWarnings(exchange: MainExchange, lack?: string): Promise<Ready | Response> {
  if (exchange.context.cluster.members().length === 0) {
    return exchange.problem(
      "no_leader",
      "Not ready: the node does not know the cluster's members yet",
    );
  }
  const { damage, shortage, absence, slowSyncMs } = await machineState(exchange.context);
  const { clockProblem, successor } = exchange.context.cluster;
  const warnings = [
    lack,
    successor && `The cluster is read-only after a failover or switchover to ${successor}`,
    absence && `A data thread is unavailable: ${absence}`,
    damage && `${isFilesReport(damage) ? "Data files were lost" : "Data is corrupt"}: ${damage}`,
    shortage && `The disk is full: ${shortage}`,
    slowSyncMs && slowSyncs(slowSyncMs),
    clockProblem,
  ].filter((text) => text);
  const warning = warnings.length === 0 ? undefined : warnings.join("; ");
  return { ready: true, warning };
}

function voters({ leaderless }: Pick<ClusterAdmin, "leaderless">): string {
  return leaderless === undefined ? "" : `; ${leaderless}`;
}

/** Returns the known causes of a failed probe, to be appended to its message. */
function causes(cluster: Pick<ClusterAdmin, "leaderless" | "slowSyncMs">): string {
  const { slowSyncMs } = cluster;
  return voters(cluster) + (slowSyncMs === undefined ? "" : `; ${slowSyncs(slowSyncMs)}`);
}

function slowSyncs(syncMs: number): string {
  return `Disk syncs are slow (${syncMs} ms), which delays writes and elections`;
}
