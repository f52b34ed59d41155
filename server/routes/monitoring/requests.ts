/**
 * `/v1/admin/requests`: the failed and slow requests of the last hour, on all nodes.
 *
 * It requires `admin` on all keys, because slow requests name the keys and tokens of every client.
 *
 * @module
 */
import { NodeQuestion } from "../../http/node_question.ts";
import { route } from "../../middleware/route.ts";
import { traits } from "../../middleware/route_traits.ts";
import type { RequestServer } from "../../pipeline/request_server.ts";
import {
  type Failure,
  type LoggedRequests,
  mergedFailures,
  slowRequestCountMax,
} from "../../telemetry/request_log.ts";
import { described, listSchema, objectSchema } from "../../wire/schemas.ts";

const askMsMax = 1_000;
const names = listSchema({ type: "string" });

const requestsSchema = objectSchema("Requests", {
  failures: described(
    listSchema(objectSchema("FailedRequests", {
      operation: described("string", "Operation ID in this document"),
      status: "integer",
      code: described("string|null", "Error code; null for some forwarded requests"),
      count: "integer",
      lastAt: "string",
      nodes: described(names, "Nodes that received the requests"),
    })),
    "Latest first; without health checks and the statuses 404, 409 and 412",
  ),
  slow: described(
    listSchema(objectSchema("SlowRequest", {
      time: described("string", "When it ended"),
      node: "string",
      requestId: "string",
      method: "string",
      path: described("string", "Percent-encoded; includes the parameters of a query on /v1/kv"),
      status: "integer",
      durationMs: "number",
      token: described("string|null", "Name of the token"),
    })),
    "The latest 100, latest first",
  ),
  slowRequestMs: described("number", "The responding node's threshold for slow requests"),
  missingNodes: described(names, "Members that did not report in time, or run an older release"),
});

/** The route of failed and slow requests. */
export function requestRoutes(server: RequestServer) {
  const { context } = server;
  const { clock, cluster, config } = context;
  const question = new NodeQuestion<null, LoggedRequests>(context, {
    kind: "requests",
    async answer() {
      await server.fronts?.gather();
      return server.requestLog.recent(clock.wallMicros() / 1_000);
    },
  });
  return [route({
    method: "GET",
    path: "/v1/admin/requests",
    operation: "getRequests",
    traits: traits.localRead,
    tag: "Monitoring",
    summary: "List the failed and slow requests of the last hour, on all nodes",
    isAboutNode: true,
    answer: requestsSchema,
    async handle(exchange) {
      const deadlineMs = Math.min(exchange.deadlineMs, clock.monotonicMs() + askMsMax);
      const logs = await question.ask(null, deadlineMs);
      const slow = [...logs].flatMap(([node, { slow }]) => slow.map((one) => ({ node, ...one })));
      return exchange.answerObject({
        failures: failureObjects(logs),
        slow: slow.sort((left, right) => right.atMs - left.atMs).slice(0, slowRequestCountMax)
          .map(({ atMs, ...request }) => ({ time: new Date(atMs).toISOString(), ...request })),
        slowRequestMs: config.slowRequestMs,
        missingNodes: cluster.members()
          .filter(({ name, isExpected }) => !isExpected && !logs.has(name)).map(({ name }) => name),
      });
    },
  })];
}

function failureObjects(logs: ReadonlyMap<string, LoggedRequests>) {
  const nodesOf = ({ operation, status, code }: Failure): string[] =>
    [...logs].filter(([, { failures }]) =>
      failures.some((one) =>
        one.operation === operation && one.status === status && one.code === code
      )
    ).map(([node]) => node).sort();
  return mergedFailures([...logs.values()].flatMap(({ failures }) => failures)).map((failure) => {
    const { atMs, ...rest } = failure;
    return { ...rest, lastAt: new Date(atMs).toISOString(), nodes: nodesOf(failure) };
  });
}
