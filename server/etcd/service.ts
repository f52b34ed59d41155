/**
 * Routes the requests of the etcd port.
 *
 * Each method is an ordinary route of the request pipeline, so tokens, quotas, admission control, the audit log and
 * metrics apply to it.
 *
 * @module
 */
import type { Exchange } from "../middleware/exchange.ts";
import type { Handler } from "../middleware/page_access.ts";
import type { Route } from "../middleware/route.ts";
import { traits } from "../middleware/route_traits.ts";
import type { RequestServer } from "../pipeline/serve.ts";
import { splitUrl } from "../wire/url.ts";
import {
  answerProblem,
  authorizationOf,
  Call,
  HeaderSource,
  type Method,
  toWireError,
  unimplemented,
} from "./call.ts";
import { clusterMethods, etcdVersion, probe } from "./cluster.ts";
import { kvMethods } from "./kv.ts";
import { leaseMethods } from "./leases.ts";
import { watchMethod } from "./watch.ts";

const gatewayPrefixes = ["/v3/", "/v3beta/", "/v3alpha/"];

/** What to use instead of the methods that are missing, by a pattern of their paths. */
const equivalents: readonly (readonly [RegExp, string])[] = [
  [/snapshot/i, "use `ankylo backup`"],
  [/defragment/i, "use `ankylo vacuum`"],
  [/hash/i, "use `ankylo check`"],
  [/moveleader|transfer-leadership/i, "use `ankylo transfer`"],
  [/member/i, "use `ankylo members`"],
  [/auth/i, "use `ankylo token`"],
  [/lock/i, "use the locks of etcd's client libraries, or `ankylo lock`"],
  [/election/i, "use the elections of etcd's client libraries, or `ankylo elect`"],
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
  answerProblem,
} as const;

/** Returns the handler of the etcd port. */
export function etcdHandler(server: RequestServer): Handler {
  const headers = new HeaderSource(server.context);
  const methods = [...kvMethods, watchMethod, ...leaseMethods, ...clusterMethods(server)];
  const byPath = new Map<string, { readonly route: Route; readonly open?: Route }>();
  for (const method of methods) {
    const route = routeOf(method, headers);
    const entry = {
      route,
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
    const response = server.serve(route, request, connection);
    return response instanceof Promise
      ? response.then((ready) => toWireError(ready, path))
      : toWireError(response, path);
  };
}

function routeOf(method: Method, headers: HeaderSource): Route {
  const { name, workload, isNeverShed } = method;
  return {
    ...plain,
    path: `/etcdserverpb.${name}`,
    operation: `etcd${name.split("/")[1]}`,
    traits: method.traits,
    workload,
    isNeverShed,
    body: "bytes",
    handle: (exchange) => method.handle(new Call(exchange, headers)),
  };
}

const probing = { ...plain, method: "GET", access: "open", traits: traits.localUnaudited } as const;

const healthRoute: Route = {
  ...probing,
  operation: "etcdHealth",
  async handle(exchange) {
    const { failure } = await probe(exchange);
    const body = JSON.stringify({ health: String(failure === undefined), reason: failure ?? "" });
    return exchange.answer(failure === undefined ? 200 : 503, "application/json", body);
  },
};

const versionRoute: Route = {
  ...probing,
  operation: "etcdVersion",
  handle: (exchange) => exchange.answerObject({ etcdserver: etcdVersion, etcdcluster: "3.5.0" }),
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
  handle({ method, path }: Exchange): never {
    const [, advice = "see docs/etcd.md for what this port serves"] =
      equivalents.find(([pattern]) => pattern.test(path)) ?? [];
    throw unimplemented(`${method} ${path.slice(0, 200)}`, advice);
  },
};
