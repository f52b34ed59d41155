/**
 * Routes the requests of the etcd port.
 *
 * Each method is an ordinary route of the request pipeline, so tokens, quotas, admission control, the audit log and
 * metrics apply to it.
 *
 * @module
 */
import type { Exchange, MainExchange } from "../../requests/exchange/exchange.ts";
import type { Handler } from "../../requests/exchange/page_access.ts";
import type { Route } from "../../requests/exchange/route.ts";
import { traits } from "../../requests/exchange/route_traits.ts";
import type { RequestServer } from "../../requests/pipeline/request_server.ts";
import { splitUrl } from "../../formats/url.ts";
import {
  answerProblem,
  authorizationOf,
  Call,
  HeaderSource,
  isGatewayPath,
  type Method,
  requiresLeader,
  toWireError,
  unimplemented,
} from "./call.ts";
import { clusterMethods, probe, versions } from "./cluster.ts";
import { asRetryable, noLeaderError, notSent } from "./errors.ts";
import { healthMethods } from "./health.ts";
import { kvMethods } from "./kv.ts";
import { LeaderMonitor } from "./leader_monitor.ts";
import { keepAliveMethod, leaseMethods } from "./leases.ts";
import { lockMethods } from "./locks.ts";
import { checkRole } from "../../formats/roles.ts";
import { StreamLimits } from "./stream_limits.ts";
import { watchMethod } from "./watch.ts";

const gatewayPrefixes = ["/v3/", "/v3beta/", "/v3alpha/"];
/** Go's client repeats a refused stream or write almost without a pause, and gives up a write after 100 attempts. */
const refusalDelayMs = 100;
/** Each guarantees that nothing was applied. A failure after a commit is `outcome_unknown`. */
const redirectedCodes: readonly string[] = ["standby", "read_only", "stopping", "removed"];

/** What to use instead of the methods that are missing, by a pattern of their paths. */
const equivalents: readonly (readonly [RegExp, string])[] = [
  [/snapshot/i, "use `ankylo backup`"],
  [/hash/i, "use `ankylo check`"],
  [/moveleader|transfer-leadership/i, "use `ankylo transfer`"],
  [/member/i, "use `ankylo members`"],
  [/auth/i, "use `ankylo token`"],
  [/^\/v2\//, "use etcd's v3 API"],
  [/metrics/, "read /metrics on the port of --listen"],
];

const plain = {
  method: "POST",
  path: "",
  access: "token",
  summary: "",
  query: "any",
  forms: ["bytes"],
  traits: traits.localRead,
  authorizationOf,
  hasDefaultToken: true,
  answerProblem,
} as const;

/** Returns the handler of the etcd port. */
export function etcdHandler(server: RequestServer): Handler {
  const headers = new HeaderSource(server.context);
  const monitor = new LeaderMonitor(server.context);
  const limits = new StreamLimits(server);
  const methods = [
    ...kvMethods,
    watchMethod(monitor, limits),
    ...leaseMethods,
    keepAliveMethod(monitor, limits),
    ...lockMethods(monitor, limits),
    ...clusterMethods(server),
    ...healthMethods(monitor, limits),
  ];
  const byPath = new Map<
    string,
    { readonly route: Route; readonly open?: Route; readonly isStream: boolean }
  >();
  for (const method of methods) {
    const route = routeOf(method, { headers, monitor });
    const entry = {
      route,
      isStream: method.lifetime === "stream",
      open: method.isOpen ? { ...route, access: "open" } as const : undefined,
    };
    byPath.set(route.path, entry);
    for (const prefix of gatewayPrefixes) {
      for (const path of method.paths) byPath.set(prefix + path, entry);
    }
    // The latency charts find their operations there.
    server.routes = [...server.routes, route];
  }
  return (request, connection) => {
    const { path } = splitUrl(request.url);
    const found = request.method === "POST" ? byPath.get(path) : undefined;
    // Without tokens the ordinary route is open too, and has the guard against other sites' pages.
    const route = (server.authenticator.isOpen ? undefined : found?.open) ?? found?.route ??
      probeRoutes.get(path) ?? unknownRoute;
    // Without a leader, the current tokens will not arrive either.
    const isImpatient = monitor.lacks("some") && requiresLeader(request.headers);
    let response = server.serve(route, request, connection, isImpatient);
    const isRepeated = found?.isStream === true || (monitor.lacks("some") && !isImpatient);
    if (isRepeated) response = delayRefusal(response, server);
    return response instanceof Promise
      ? response.then((ready) => toWireError(ready, request, path))
      : toWireError(response, request, path);
  };
}

function routeOf(
  method: Method,
  { headers, monitor }: { readonly headers: HeaderSource; readonly monitor: LeaderMonitor },
): Route {
  const { name, workload, isNeverShed, lifetime, needs = "some" } = method;
  const isLocal = method.traits.servedBy === "receiver";
  const opensStream = lifetime === "stream" || name === "Auth/Authenticate";
  const mayBeSerializable = name === "KV/Range" || name === "KV/Txn";
  // Clients repeat none of these, and etcd's own error tells them that nothing was applied.
  const isKvWrite = name.startsWith("KV/") && method.traits.retry !== "always";
  return {
    ...plain,
    path: name.includes(".") ? `/${name}` : `/etcdserverpb.${name}`,
    operation: method.operation ?? `etcd${name.split("/")[1]}`,
    traits: method.traits,
    workload,
    isNeverShed,
    body: "bytes",
    hidesRole: true,
    handle(exchange) {
      const call = new Call(exchange, headers);
      if (!isLocal) checkRole(exchange, mayBeSerializable ? "etcdStaleRead" : "etcdCall");
      monitor.admit(call, needs);
      call.refusesWrites = isKvWrite && monitor.lacks("some") && redirects(exchange, "no_leader");
      if (call.refusesWrites && !mayBeSerializable) throw noLeaderError();
      const response = method.handle(call);
      return response instanceof Promise && lifetime === undefined && !isLocal
        ? monitor.limit(call, needs, response)
        : response;
    },
    answerProblem(exchange, problem) {
      // HTTP clients know 429 as transient.
      if (isKvWrite || (problem.code === "overloaded" && isGatewayPath(exchange.path))) {
        const grpcStatus = redirects(exchange, problem.code) ? notSent : problem.grpcStatus;
        return answerProblem(exchange, { ...problem, grpcStatus });
      }
      const isResumed = opensStream && !requiresLeader(exchange.headers);
      return answerProblem(exchange, asRetryable(problem, isResumed));
    },
  };
}

/** Tells whether a write that fails with a code goes to another node. A call with `hasleader` expects etcd's error. */
function redirects({ headers }: Exchange, code: string): boolean {
  const applies = code === "no_leader" ? !requiresLeader(headers) : redirectedCodes.includes(code);
  // Only Go's client sends this header.
  return applies && headers.get("client-api-version") !== null;
}

async function delayRefusal(
  pending: Response | Promise<Response>,
  { context }: RequestServer,
): Promise<Response> {
  const response = await pending;
  if (response.status === 429 || response.status === 503) await context.clock.sleep(refusalDelayMs);
  return response;
}

const probing = { ...plain, method: "GET", access: "open", traits: traits.localUnaudited } as const;

const healthRoute: Route = {
  ...probing,
  operation: "etcdHealth",
  async handle(exchange) {
    const { failure } = await probe(exchange);
    const body = JSON.stringify({ health: String(failure === undefined), reason: failure ?? "" });
    return exchange.response.build(failure === undefined ? 200 : 503, "application/json", body);
  },
};

const versionRoute: Route = {
  ...probing,
  operation: "etcdVersion",
  handle: ({ response }) => response.build(200, "application/json", JSON.stringify(versions)),
};

const probeRoutes: ReadonlyMap<string, Route> = new Map([
  ["/health", healthRoute],
  ["/readyz", healthRoute],
  ["/livez", versionRoute],
  ["/version", versionRoute],
]);

const unknownRoute: Route = {
  ...plain,
  operation: "etcdUnknown",
  handle({ method, path }: MainExchange): never {
    const [, advice = "see docs/etcd.md for what this port serves"] =
      equivalents.find(([pattern]) => pattern.test(path)) ?? [];
    throw unimplemented(`${method} ${path.slice(0, 200)}`, advice);
  },
};
