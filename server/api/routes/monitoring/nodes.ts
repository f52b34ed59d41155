/**
 * `/v1/nodes`: the recent load of all nodes, and those that stand out.
 *
 * It names no key and no token, so like `/v1/status` it is open to every token.
 *
 * @module
 */
import { RequestError } from "../../../formats/errors.ts";
import { text } from "../../../formats/fields.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";
import { memberRoles, type ShardView } from "../../../node/mod.ts";
import type { AppContext } from "../../../requests/context/context.ts";
import { route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import { activityWindowMs } from "./node_activity.ts";
import { compareNodes, comparisonSummary, findingCodes } from "./node_findings.ts";
import { loadProperties, nodeLoad } from "./node_load.ts";
import type { ClusterSurvey } from "./overview.ts";
import type { NodeFigures } from "./overview_figures.ts";

/** The nodes of interest are the busy ones. */
const askMsMax = 2_000;
/** Leaders change rarely, so a node that is late with them is not waited for. */
const shardsMsMax = 500;

export const nodesSchema = objectSchema("Nodes", {
  node: described("string", "Responding node"),
  windowMs: described("integer", "Period that rates and latencies cover"),
  summary: described("string", "Names the nodes that stand out"),
  nodes: described(
    listSchema(objectSchema("ComparedNode", {
      name: "string",
      role: { type: "string", enum: memberRoles },
      state: described(
        { type: "string", enum: ["up", "down", "unresponsive"] },
        "unresponsive: connected to the responding node, but it did not report in time",
      ),
      leadsCount: described("integer", "Shards that it leads"),
      shardCount: described("integer", "Shard replicas on the node"),
      findings: listSchema(objectSchema("NodeFinding", {
        code: { type: "string", enum: findingCodes },
        detail: "string",
        nextStep: "string",
      })),
      ...loadProperties,
    })),
    "Nodes with findings first",
  ),
});

/** The route that compares the nodes. */
export function nodeRoutes(survey: ClusterSurvey) {
  return [route({
    method: "GET",
    path: "/v1/nodes",
    operation: "getNodes",
    traits: traits.localRead,
    access: "token",
    tag: "Monitoring",
    summary: "Compare the recent CPU, memory, disk, latency and lock contention of all nodes",
    parameters: { name: "Return only this node. It is still compared with all others" },
    isAboutNode: true,
    query: { name: text },
    answer: nodesSchema,
    problems: ["not_found"],
    async handle(exchange, { name }) {
      const { context } = exchange;
      const deadlineIn = (timeMs: number): number =>
        Math.min(exchange.deadlineMs, context.clock.monotonicMs() + timeMs);
      const [told, shards] = await Promise.all([
        survey.figures.ask({ wantsActivity: true }, deadlineIn(askMsMax)),
        context.cluster.shards({ deadlineMs: deadlineIn(shardsMsMax) }),
      ]);
      const compared = comparedNodes(context, { told, shards });
      const findings = compareNodes(compared);
      const nodes = compared
        .map(({ slowSyncMs: _, silentThreads: __, ...node }, at) => (
          { ...node, findings: findings[at] }
        ))
        .sort((left, right) => Math.sign(right.findings.length) - Math.sign(left.findings.length));
      const shown = nodes.filter((node) => name === undefined || node.name === name);
      if (name !== undefined && shown.length === 0) {
        throw new RequestError("not_found", "The cluster has no node of that name");
      }
      return exchange.answerObject({
        node: context.config.nodeName,
        windowMs: activityWindowMs,
        summary: comparisonSummary(nodes.flatMap((one) => one.findings.length ? one.name : [])),
        nodes: shown,
      });
    },
  })];
}

/** Each data thread is a member, and reports by itself. */
function comparedNodes(
  { cluster, config, peers }: AppContext,
  { told, shards }: {
    readonly told: ReadonlyMap<string, NodeFigures>;
    readonly shards: readonly ShardView[];
  },
) {
  const members = cluster.members().filter(({ isExpected }) => !isExpected);
  return members.filter(({ machine }) => machine === undefined).map(({ name, nodeId, role }) => {
    const names = [name, ...members.flatMap((one) => one.machine === name ? one.name : [])];
    const isConnected = name === config.nodeName || peers.isConnected(nodeId);
    const state = told.has(name)
      ? "up" as const
      : isConnected
      ? "unresponsive" as const
      : "down" as const;
    const threads = (state === "up" ? names : []).flatMap((thread) => {
      const figures = told.get(thread);
      return figures === undefined ? [] : [[thread, figures] as const];
    });
    return {
      name,
      role,
      state,
      leadsCount: shards.filter(({ leader }) => names.includes(leader ?? "")).length,
      shardCount:
        shards.filter(({ replicas }) => replicas.some(({ node }) => names.includes(node))).length,
      ...nodeLoad(threads),
      slowSyncMs: threads.find(([, { slowSyncMs }]) => slowSyncMs !== undefined)?.[1].slowSyncMs,
      silentThreads: names.filter((thread) => !told.has(thread)),
    };
  });
}
