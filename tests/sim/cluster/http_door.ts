/**
 * The HTTP application of a simulated node, and connections to it that break: before the request, within
 * its body, before the answer or within it.
 *
 * A body comes in two pieces, some time apart. So a node may die, pause or lose its leadership in between.
 *
 * @module
 */
import { buildApp } from "../../../server/app.ts";
import { type AppConfig, appConfig } from "../../../server/requests/context/context.ts";
import type { Node } from "../../../server/node/mod.ts";
import { RequestServer } from "../../../server/requests/pipeline/request_server.ts";
import type { Clock, Logger, Random } from "../../../storage/env/mod.ts";
import { openScratch } from "../../../storage/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import type { Scheduler } from "../time/scheduler.ts";
import { withEtcdPort } from "./etcd/port.ts";
import type { AccessToken } from "../../../server/config/credentials.ts";
import { followedConfig } from "../../../server/assembly/stored_settings.ts";

/** Dependencies of an application. */
export interface DoorParts {
  readonly node: Node;
  readonly nodeName: string;
  readonly clock: Clock;
  readonly random?: Random;
  readonly logger: Logger;
  readonly readPolicy: AppConfig["readPolicy"];
  readonly electionTimeoutMs?: number;
  readonly tokens?: readonly AccessToken[];
  /** The drawn limit. It sizes the pool for work. */
  readonly memoryLimitBytes?: number;
  /** Gets the function that replaces the tokens. */
  followTokens?(renew: (tokens: readonly AccessToken[]) => void): void;
  /** Lets go what the application has of the real process. */
  readonly closing: AbortSignal;
  onFatal(error: unknown): void;
}

/** Answers a request, as the server's `handle` does. */
export type HttpDoor = (request: Request) => Response | Promise<Response>;

/** The memory pools of each node that has an application. */
export const poolsOfNodes: WeakMap<Node, RequestServer["memory"]> = new WeakMap();

/** The running requests of the cluster, as each node with an application reaches them. */
export const runningOfNodes: WeakMap<Node, RequestServer["allRunning"]> = new WeakMap();

/** Builds the application over an open node. */
export function openDoor(
  { node, nodeName, readPolicy, tokens = [], followTokens, memoryLimitBytes = Infinity, ...parts }:
    DoorParts,
): HttpDoor {
  const server = new RequestServer({
    ...parts,
    database: node.database,
    cluster: node.cluster,
    peers: node.peers,
    node: {
      archives: node.archives,
      links: node.links,
      standby: node.standby,
      switchover: node.switchover,
      fencing: node.fencing,
      jobs: node.jobs,
      upgrade: node.upgrade,
      scratch: () => openScratch({ disk: new MemoryDisk(), directory: "/scratch" }),
      agreedMicros: () => node.agreedMicros(),
      get shortage() {
        return node.shortage;
      },
      statistics: () => node.statistics(),
      check: (onProgress) => node.check(onProgress),
      checkIndexes: () => node.checkIndexes(),
      lockWaits: () => node.lockWaits(),
      indexFigures: (versions) => node.indexFigures(versions),
      settings: node.settings,
      reclaimableBytes: (versions) => node.reclaimableBytes(versions),
      erase: (erasure) => node.erase(erasure),
      purgeLog: (options) => node.purgeLog(options),
      checkVacuum: () => node.checkVacuum(),
      vacuum: (request) => node.vacuum(request),
      encryption: () => node.encryption(),
      reencrypt: (request) => node.reencrypt(request),
      vacuumReport: (request) => node.vacuumReport(request),
      analyze: (prefix) => node.analyze(prefix),
      protocol: () => node.protocol(),
      quotaUsage: (question) => node.quotaUsage(question),
      prefixBytes: (prefixes) => node.prefixBytes(prefixes),
      prefixStatistics: (prefix, options) => node.prefixStatistics(prefix, options),
    },
    config: followedConfig(
      appConfig({
        nodeName,
        readPolicy,
        tokens,
        ...parts.electionTimeoutMs && { electionTimeoutMs: parts.electionTimeoutMs },
        slowRequestMs: Infinity,
        workSizeBytesInFlightMax: memoryLimitBytes,
      }),
      node,
    ),
  });
  poolsOfNodes.set(node, server.memory);
  runningOfNodes.set(node, server.allRunning);
  followTokens?.((renewed) => server.authenticator.renew(renewed));
  const app = buildApp(server.context, server);
  return withEtcdPort(server, (request) => app.fetch(request));
}

/** A request of a client. */
export interface HttpRequest {
  readonly method: string;
  /** Path and query. */
  readonly target: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string;
}

/** An answer that came whole. */
export interface HttpAnswer {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
}

/** Reason for which there is no answer: the request was not sent whole, or nobody knows. */
export type Broken = "unsent" | "unknown";

/** Places where a connection may break. */
const breaks = ["before", "within the body", "before the answer", "within the answer"] as const;
const pieceMsMax = 30;
const waitMsMax = 9_000;
const encoder = new TextEncoder();

/** Sends requests to applications over connections of their own. */
export class HttpConnections {
  readonly #scheduler: Scheduler;
  readonly #random: Random;
  /** Of so many connections one breaks; 0 for none. */
  readonly #breakShare: number;
  #count = 0;

  constructor(scheduler: Scheduler, random: Random, breakShare = 5) {
    this.#scheduler = scheduler;
    this.#random = random;
    this.#breakShare = breakShare;
  }

  /** Sends a request once. Never rejects for a connection that breaks. */
  async send(door: HttpDoor, request: HttpRequest): Promise<HttpAnswer | Broken> {
    const broken = this.#breakShare > 0 && this.#random.below(this.#breakShare) === 0
      ? breaks[this.#random.below(breaks.length)]
      : undefined;
    await this.#pause();
    if (broken === "before") return "unsent";
    const connection = new AbortController();
    const { method, target, body } = request;
    const headers = new Headers(request.headers);
    headers.set("x-request-id", `r${++this.#count}`);
    if (body !== undefined && this.#random.below(2) === 0) {
      headers.set("content-length", String(encoder.encode(body).length));
    }
    const sent = new Request("http://localhost/", {
      method,
      headers,
      body: body === undefined ? null : this.#pieces(body, broken === "within the body"),
      signal: connection.signal,
    });
    Object.defineProperty(sent, "url", { value: `http://localhost${target}` });
    const answering = this.#read(Promise.resolve(door(sent)), broken === "within the answer");
    const isLeft = broken === "within the body" || broken === "before the answer";
    const leaving = this.#after(isLeft ? this.#random.below(2 * pieceMsMax) : waitMsMax);
    const answer = await Promise.race([answering, leaving]);
    // The host aborts the signal of a request whose connection is gone.
    if (answer === "unknown") connection.abort();
    return broken === "within the body" && body !== undefined ? "unsent" : answer;
  }

  async #read(coming: Promise<Response>, isBroken: boolean): Promise<HttpAnswer | Broken> {
    try {
      const response = await coming;
      if (isBroken) {
        await response.body?.cancel();
        return "unknown";
      }
      const { status, headers } = response;
      return { status, headers, text: await response.text() };
    } catch {
      return "unknown";
    }
  }

  #pieces(text: string, isBroken: boolean): ReadableStream<Uint8Array> {
    const bytes = encoder.encode(text);
    const middle = this.#random.below(bytes.length + 1);
    let count = 0;
    return new ReadableStream(
      {
        pull: async (controller) => {
          await this.#pause();
          if (++count === 1 && middle > 0) return controller.enqueue(bytes.slice(0, middle));
          if (isBroken) return controller.error(new Error("The connection is gone"));
          if (middle < bytes.length) controller.enqueue(bytes.slice(middle));
          controller.close();
        },
      },
      { highWaterMark: 0 },
    );
  }

  #pause(): Promise<unknown> {
    return this.#after(this.#random.below(4) === 0 ? this.#random.below(pieceMsMax) : 0);
  }

  #after(delayMs: number): Promise<"unknown"> {
    return new Promise((resolve) => this.#scheduler.after(delayMs, () => resolve("unknown")));
  }
}
