/**
 * KV Connect, versions 1 to 3: the protocol by which `Deno.openKv(url)` and `@deno/kv` use a server.
 *
 * ```
 * POST /  or /db/NAME               the versions of both, and a path for what follows
 * POST /v2/snapshot_read            read keys and ranges at one version      snapshot_read.ts
 * POST /v2/atomic_write             check and change keys, all or nothing    atomic_write.ts
 * POST /v2/watch                    a frame for each change of some keys     watch_frames.ts
 * ```
 *
 * A database with a name has the same calls below `/db/NAME/v2`.
 *
 * Deno sends everything again, without end, if the answer is 5xx, and never again after any 4xx: it then throws the
 * text of the answer. So only mistakes of the program are 4xx here. Some answers begin early (early_answer.ts).
 *
 * Source: `proto/kv-connect.md` of denoland/denokv.
 *
 * @module
 */
import { prefixRange } from "../../node/mod.ts";
import type { AppContext, WorkerContext } from "../../requests/context/context.ts";
import { type ProblemBody, RequestError } from "../../formats/errors.ts";
import type { Exchange, MainExchange } from "../../requests/exchange/exchange.ts";
import type { Route, WorkerRoute } from "../../requests/exchange/route.ts";
import { writeSizeBytesMax } from "../../formats/kv_messages.ts";
import { itemCountOf, traits } from "../../requests/exchange/route_traits.ts";
import { StreamPacer } from "../../requests/exchange/stream_pacer.ts";
import type { Timeouts } from "../../requests/exchange/timeouts.ts";
import { orderSizeBytesMax } from "../../formats/limits.ts";
import { splitUrl } from "../../formats/url.ts";
import { writeCall } from "./atomic_write.ts";
import { databasePathPrefix, KvDatabase } from "./database.ts";
import { answerCall, isTrouble } from "./early_answer.ts";
import { loadCodec, refuse } from "./message_body.ts";
import { readCall } from "./snapshot_read.ts";
import { answerWatch } from "./watch_frames.ts";

const versions: readonly number[] = [3, 2, 1];
const dayMs = 86_400_000;
const bearer = /^bearer +(\S+) *$/i;

/** Returns the routes of KV Connect. No document describes them. */
export function kvConnectRoutes(context: AppContext, timeouts: Timeouts): readonly Route[] {
  const open = { operation: "openKv", traits: traits.localRead, path: "", handle: answerMetadata };
  return [...routesOf([open]), ...kvDataRoutes(context, timeouts)];
}

/** Returns the routes of KV Connect that HTTP workers serve. */
export function kvDataRoutes(context: WorkerContext, timeouts: Timeouts): readonly WorkerRoute[] {
  const pacer = new StreamPacer(context.clock, context.closing);
  return routesOf([
    {
      operation: "readKv",
      traits: {
        ...traits.dataRead,
        // The data node rejects a larger body without parsing it.
        countOperations: async (body) =>
          body.length <= orderSizeBytesMax ? (await loadCodec()).readRanges(body).length : 1,
        latencySeries: ["read"],
      },
      workload: "kvRead",
      path: "/v2/snapshot_read",
      handle: (exchange) => answerCall(exchange, readCall),
    },
    {
      operation: "writeKv",
      traits: {
        ...traits.dataWrite,
        // KV Connect has no request IDs, and its clients retry writes with an unknown outcome.
        retry: "generated_key",
        countOperations: async (body) =>
          body.length <= writeSizeBytesMax
            ? itemCountOf((await loadCodec()).readWrite(body), ["mutations", "enqueues"])
            : 1,
        latencySeries: ["write"],
      },
      workload: "transaction",
      path: "/v2/atomic_write",
      handle: (exchange) => answerCall(exchange, writeCall),
    },
    {
      operation: "watchKv",
      traits: traits.dataRead,
      path: "/v2/watch",
      handle: async (exchange) => {
        const frames = await answerWatch(exchange, { pacer, timeouts });
        const response = exchange.answer(200, "application/octet-stream", frames);
        response.headers.set("cache-control", "no-store");
        // Proxies that collect answers would hold frames back.
        response.headers.append("x-accel-buffering", "no");
        return response;
      },
    },
  ]);
}

/** Returns each call's routes, for the default database and for named ones. */
function routesOf<Context extends WorkerContext>(
  calls: readonly Pick<Route<Context>, "operation" | "traits" | "path" | "workload" | "handle">[],
): readonly Route<Context>[] {
  const plain = {
    method: "POST",
    access: "token",
    summary: "",
    query: "any",
    body: "bytes",
    forms: ["bytes"],
  } as const;
  return ["", `${databasePathPrefix}{name}`].flatMap((base) =>
    calls.map((call): Route<Context> => ({
      ...plain,
      ...call,
      path: base + call.path || "/",
      answerProblem,
    }))
  );
}

/** Answers a problem as text. One that may be over soon must be 5xx. */
function answerProblem(exchange: Exchange, problem: ProblemBody): Response {
  const { status, detail } = problem;
  const isHidden = status < 500 && isTrouble(problem);
  const response = exchange.answer(isHidden ? 503 : status, "text/plain", detail);
  // The client has one URL. A TCP load balancer can only choose another node for a new connection.
  if (problem.code === "no_leader") response.headers.set("connection", "close");
  return response;
}

async function answerMetadata(exchange: MainExchange): Promise<Response> {
  const { context: { cluster, clock }, deadlineMs, path } = exchange;
  const kv = new KvDatabase(path);
  if (path.replace(/\/$/, "") !== kv.path) {
    throw new RequestError("not_found", "No such path");
  }
  const { rights } = exchange.caller;
  const ranges = [kv.storedRange("", "\xff"), prefixRange(kv.queuePrefix)];
  // A right on a part of the database opens it. Each call checks its own keys.
  if (ranges.every((range) => rights.cut(range).length === 0)) {
    rights.checkPrefix("read", kv.storedKey(""));
  }
  const version = await negotiate(exchange);
  const { clusterId } = await cluster.view({ deadlineMs });
  const [, token = "none"] = bearer.exec(exchange.header("authorization") ?? "") ?? [];
  const expiresAt = new Date(clock.wallMicros() / 1_000 + dayMs).toISOString();
  const response = exchange.response.build(
    200,
    "application/json",
    JSON.stringify({
      version,
      databaseId: kv.idIn(clusterId),
      endpoints: [{ url: endpointOf(exchange, kv, version), consistency: "strong" }],
      // Clients have to name the same one that they have named here.
      token,
      expiresAt: expiresAt.replace(/\.\d+/, ""),
    }),
  );
  response.headers.set("cache-control", "no-store");
  return response;
}

/** Returns the newest version that client and server know. @throws {RequestError} */
async function negotiate(exchange: Exchange): Promise<number> {
  const limits = { sizeBytesMax: orderSizeBytesMax, code: "request_too_large" } as const;
  const body = await exchange.resources.readBody(limits);
  // A client without a body knows the first version only.
  if (body.length === 0) return 1;
  let supported: unknown;
  try {
    ({ supportedVersions: supported = [1] } = JSON.parse(new TextDecoder().decode(body)) ?? {});
  } catch {
    refuse('Cannot read the body: it must be JSON such as {"supportedVersions":[1,2,3]}');
  }
  const common = Array.isArray(supported)
    ? versions.find((version) => supported.includes(version))
    : undefined;
  return common ?? refuse("Unsupported KV Connect version: this server supports 1, 2 and 3");
}

/** Returns the URL for data requests. It leads through the same proxy, which may serve the node below a path. */
function endpointOf(exchange: Exchange, kv: KvDatabase, version: number): string {
  const prefix = /^((?:\/[\w.~%@:+=-]+)+)\/?$/.exec(exchange.header("x-forwarded-prefix") ?? "")
    ?.[1];
  const path = `${prefix ?? ""}${kv.path}/v2`;
  // Version 1 has no relative URLs.
  if (version === 1) return originOf(exchange, exchange.request.url) + path;
  if (prefix !== undefined) return path;
  const name = exchange.path.slice(exchange.path.lastIndexOf("/") + 1);
  return name === "" ? "./v2" : `./${name}/v2`;
}

function originOf(exchange: Exchange, url: string): string {
  const { origin } = splitUrl(url);
  const isSecure = exchange.header("x-forwarded-proto") === "https";
  return isSecure ? origin.replace(/^http:/, "https:") : origin;
}
