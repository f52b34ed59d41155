/**
 * `/v1/admin/requests`: the failed and slow requests of the last hour, on all nodes.
 *
 * It requires `admin` on all keys, because slow requests name the keys and tokens of every client.
 *
 * @module
 */
import { NodeQuestion } from "../../../requests/context/node_question.ts";
import { route } from "../../../requests/exchange/route.ts";
import { traits } from "../../../requests/exchange/route_traits.ts";
import type { RequestServer } from "../../../requests/pipeline/request_server.ts";
import {
  type Failure,
  type LoggedRequests,
  mergedFailures,
  slowRequestCountMax,
} from "../../../telemetry/request_log.ts";
import { described, listSchema, objectSchema } from "../../../formats/schemas.ts";

const askMsMax = 1_000;
const names = listSchema({ type: "string" });

export const missingNodesSchema = described(
  names,
  "Members that did not report in time",
);

export const slowRequestSchema = objectSchema("SlowRequest", {
  time: described("string", "When it ended"),
  node: "string",
  requestId: "string",
  method: "string",
  path: described("string", "The route's path template, such as /v1/kv/{key}"),
  status: "integer",
  durationMs: "number",
  token: described("string|null", "ID of the token"),
  "tokenName?": "string|null",
  "operation?": "string",
  "shape?": described("string", "The query without its values, and * for the keys"),
  "traceparent?": described("string|null", "The request's W3C Trace Context header"),
});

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
    listSchema(slowRequestSchema),
    "The latest 100, latest first",
  ),
  slowRequestMs: described("number", "The responding node's threshold for slow requests"),
  missingNodes: missingNodesSchema,
});

/** The route of failed and slow requests. */
export function requestRoutes(server: RequestServer) {
  const { context } = server;
  const { clock, config } = context;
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
      return exchange.answerObject({
        failures: failureObjects(logs),
        slow: latestSlow(logs, slowRequestCountMax),
        slowRequestMs: config.slowRequestMs,
        missingNodes: question.missingFrom(logs),
      });
    },
  })];
}

/** Returns the latest slow requests in the reports of some nodes, latest first. */
export function latestSlow(logs: ReadonlyMap<string, Pick<LoggedRequests, "slow">>, limit: number) {
  return [...logs].flatMap(([node, { slow }]) => slow.map((one) => ({ node, ...one })))
    .sort((left, right) => right.atMs - left.atMs).slice(0, limit)
    .map(({ atMs, ...request }) => ({ time: new Date(atMs).toISOString(), ...request }));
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
