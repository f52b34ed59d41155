/**
 * The ports on which a server accepts clients: the HTTP API, with or without worker threads, and etcd's API.
 *
 * @module
 */
import {
  type DescriptorReserve,
  type Logger,
  PeriodicTask,
  type Timer,
} from "../storage/env/mod.ts";
import type { Assembly } from "./assemble.ts";
import type { ServerConfig } from "./config/config.ts";
import type { Credentials } from "./config/credentials.ts";
import { formatHostPort, parseHostPort } from "./config/values.ts";
import type { EtcdPort } from "./api/etcd/port.ts";
import { ApiListener, type ListenerTls } from "./transport/http_listener/api_listener.ts";
import {
  IdleConnections,
  openDescriptorCount,
} from "./transport/http_listener/idle_connections.ts";
import { setNoDelay } from "./transport/http_listener/no_delay.ts";
import type { Handler } from "./requests/exchange/page_access.ts";
import type { WorkerPlan } from "./threads/front_count.ts";
import { Fronts } from "./threads/fronts.ts";
import { splitUrl } from "./formats/url.ts";

/** How long a shutdown lets clients read their last responses. */
const readMsMax = 2_000;
const idleCheckMs = 100;
/** Health checks by which load balancers choose a node. */
const healthPaths: readonly string[] = ["/readyz", "/readyz/replicas", "/leader", "/replica"];

/** Dependencies of {@linkcode Listeners}. */
export interface ListenersOptions {
  readonly config: ServerConfig;
  readonly reserve: DescriptorReserve;
  /** Serves the HTTP requests that this thread accepts. */
  readonly handle: Handler;
  /** Returns undefined until the node is open. */
  assembly(): Assembly | undefined;
}

/** The client ports of one server. With `isAlone`, none is opened. */
export class Listeners {
  readonly #options: ListenersOptions;
  #api: ApiListener | Fronts | undefined;
  #etcd: EtcdPort | undefined;
  #tls: ListenerTls = {};
  #idleConnections: IdleConnections | undefined;
  /** The last reopening of the API's port. */
  #reopened: Promise<unknown> = Promise.resolve();

  constructor(options: ListenersOptions) {
    this.#options = options;
  }

  /** The URL of the HTTP API, once its port is open. */
  get url(): string | undefined {
    if (this.#api === undefined) return undefined;
    const { hostname, port } = this.#api.address;
    return `${this.#isHttps ? "https" : "http"}://${formatHostPort({ host: hostname, port })}`;
  }

  get etcdUrl(): string | undefined {
    return this.#etcd?.url;
  }

  /** The HTTP worker threads, if the port was opened for them. */
  get workers(): Fronts | undefined {
    return this.#api instanceof Fronts ? this.#api : undefined;
  }

  get #isHttps(): boolean {
    return this.#options.config.text("tlsCert") !== undefined;
  }

  /** Opens the port of the HTTP API. */
  listenForHttp(tls: Credentials["tls"], workerCount: number): void {
    const { config, reserve, assembly } = this.#options;
    const listen = config.word("listen");
    const address = parseHostPort(listen);
    if (address === undefined) throw new TypeError(`Invalid listen address ${listen}`);
    const Listener = workerCount === 0 ? ApiListener : Fronts;
    this.#tls = tls ?? {};
    try {
      this.#api = new Listener({
        hostname: address.host,
        port: address.port,
        tls: this.#tls,
        // Connections that have used up the memory are treated like those that have used up the descriptors.
        reserve: {
          fill: (path) => this.#idleConnections?.isFull !== true && reserve.fill(path),
          release: () => reserve.release(),
        },
        directory: config.word("dataDir"),
        handle: this.#options.handle,
        isOutOfMemory: () => isOutOfMemory(assembly()),
        logger: () => assembly()?.logger,
      });
    } catch (error) {
      const message = error instanceof Error ? error.message : String(error);
      const reason = error instanceof Deno.errors.AddrInUse ? "the port is in use" : message;
      throw new Error(`Cannot listen on ${listen}: ${reason}`, { cause: error });
    }
  }

  /** Opens the etcd port, if one is configured. */
  async listenForEtcd(tls: Credentials["tls"]): Promise<void> {
    const { config, reserve, assembly } = this.#options;
    if (config.text("etcdListen") === undefined) return;
    const { listenForEtcd } = await import("./api/etcd/port.ts");
    this.#etcd = await listenForEtcd(config, {
      tls,
      logger: () => assembly()?.logger,
      // The port bounds its own buffers, so dropping its connections would free little memory.
      whyOverloaded: () =>
        reserve.fill(config.word("dataDir"))
          ? undefined
          : "connections had exhausted the file descriptors",
    });
  }

  /** Disables Nagle's algorithm on a TLS port, or warns that it cannot. */
  disableTlsDelay(logger: Logger): void {
    if (!this.#isHttps || this.#api === undefined || setNoDelay(this.#api.address.port)) return;
    const reason = "Setting TCP_NODELAY requires Deno's --allow-ffi, and Linux or macOS";
    logger.log("warn", "tls_responses_delayed", { reason });
  }

  /**
   * Makes the HTTP workers available, and returns the most that may run.
   *
   * @param options.plan What the settings and the machine allow.
   * @param options.notReady Responds to health checks meanwhile.
   */
  async startWorkers(
    { logger, requests: server, frontHost: host, threads }: Assembly,
    { plan, notReady }: { readonly plan: WorkerPlan; readonly notReady: Handler },
  ): Promise<number> {
    const isAuto = this.#options.config.word("httpWorkers") === "auto";
    // The workers of a router or a witness would pass every request to the main thread.
    const isWanted = !isAuto || server.context.cluster.holdsData;
    if (isWanted && plan.lack !== undefined) {
      // Only on Linux can the operator do anything about it.
      const level = Deno.build.os === "linux" ? "warn" : "info";
      logger.log(level, "http_workers_unavailable", { reason: plan.lack });
    }
    if (this.workers === undefined || host === undefined) return 0;
    const count = isWanted ? plan.count : 0;
    // The first worker serves while this thread, on the same port, still refuses requests.
    host.whileStarting = (request) =>
      healthPaths.includes(splitUrl(request.url).path) ? notReady(request) : undefined;
    const isAlways = this.#options.config.isOn("httpWorkersAlways");
    await this.workers.start({ count, isAlways, host, server, moreEnds: () => threads.connect() });
    host.whileStarting = undefined;
    return count;
  }

  /** Prepares the ports for the clients of a node that is ready. */
  beginServing(assembly: Assembly): void {
    const { config, reserve } = this.#options;
    // The listener fills the reserve periodically, but the clients of a restarted node all connect at once.
    if (this.#api !== undefined) reserve.fill(config.word("dataDir"));
    this.#etcd?.open(assembly.requests);
    if (this.#api !== undefined) this.#boundIdleConnections(assembly);
  }

  /** Uses another certificate for new connections. */
  async renewCertificate(
    assembly: Assembly,
    tls: NonNullable<Credentials["tls"]>,
  ): Promise<void> {
    await this.#reopen(assembly, tls);
    this.#etcd?.listener.renew(tls);
  }

  /** Reopens the API's port, which closes its idle connections. */
  #reopen({ clock, requests: { bodies } }: Assembly, tls?: ListenerTls): Promise<void> {
    const reopened = this.#reopened.then(async () => {
      // The body reader must know which uploads began on the old listener.
      bodies.listenerClosedAtMs = Infinity;
      try {
        await this.#api?.renew(tls ?? this.#tls);
        this.#tls = tls ?? this.#tls;
      } finally {
        bodies.listenerClosedAtMs = clock.monotonicMs();
      }
    });
    this.#reopened = reopened.catch(() => {});
    return reopened;
  }

  #boundIdleConnections(assembly: Assembly): void {
    const { clock, logger, requests: { admission, context, places, streams, watches } } = assembly;
    const directory = this.#options.config.word("dataDir");
    const idle = this.#idleConnections = new IdleConnections({
      guard: admission.memory,
      isTls: this.#isHttps,
      unusedCount: () => openDescriptorCount(directory) - places.used - streams.used - watches.used,
      closeIdle: (count) =>
        this.#reopen(assembly).then(
          () => logger.log("warn", "idle_connections_closed", { count }),
          // The listener has tried until it succeeded.
          () => {},
        ),
    });
    const run = (): Promise<void> | undefined => idle.check(clock.monotonicMs());
    new PeriodicTask({ clock, periodMs: idleCheckMs, run, signal: context.closing }).start();
  }

  /** Stops accepting connections, and resolves once the open ones have closed. */
  async shutdown(): Promise<void> {
    await Promise.all([this.#api?.shutdown(), this.#etcd?.listener.shutdown()]);
  }

  /** Shuts down, but waits at most `limitMs`. HTTP connections that remain open end with the process. */
  async drain(assembly: Assembly, limitMs: number): Promise<void> {
    const { logger, requests, frontHost } = assembly;
    const outcome = await this.#waitForClients(assembly, limitMs);
    await frontHost?.gather();
    const inWork = (frontHost?.gauges ?? [])
      .reduce((sum, { requestsInWork }) => sum + requestsInWork, requests.inWorkCount);
    this.workers?.close();
    this.#etcd?.listener.dropConnections();
    if (outcome === "timeout") logger.log("warn", "requests_cut_off", { inWork });
  }

  /** Waits for the requests in flight, and then briefly for the clients that still read their responses. */
  async #waitForClients(
    { clock, requests }: Assembly,
    limitMs: number,
  ): Promise<"closed" | "timeout"> {
    const timers: Timer[] = [];
    let isOver = false;
    const timeout = (delayMs: number): Promise<"timeout"> =>
      new Promise((resolve) => {
        if (!isOver) timers.push(clock.setTimer(delayMs, () => resolve("timeout")));
      });
    const closed = this.#api === undefined ? requests.idle() : this.shutdown();
    const outcome = await Promise.race([
      closed.then(() => "closed" as const),
      timeout(limitMs),
      Promise.all([requests.idle(), this.workers?.idle()]).then(() => timeout(readMsMax)),
    ]);
    isOver = true;
    for (const timer of timers) timer.cancel();
    return outcome;
  }
}

function isOutOfMemory(assembly: Assembly | undefined): boolean {
  if (assembly === undefined) return false;
  return assembly.requests.admission.memory.mustDropConnections(assembly.clock.monotonicMs());
}
