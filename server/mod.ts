/**
 * The door of the server: a node with its HTTP API, as an object that starts and stops.
 *
 * To start, it reads the secrets, listens, opens the data folder and joins its cluster. Until that is
 * done it answers 503, and 200 to `/livez`: a new node may wait long for the others, and a restart
 * would not help.
 *
 * To stop, it says 503 on `/readyz`, ends streams, takes no new connections, finishes the requests in
 * work, completes the archives, hands its leaderships over and closes the node. A stop during the start breaks
 * the start off.
 * Requests that take longer than `stopTimeout`, and answers that nobody reads, end with the process.
 *
 * A reload reads the files with secrets again. One that cannot be used changes nothing.
 *
 * @module
 */
import { DescriptorReserve, onBrokenInvariant, type Timer } from "../storage/env/mod.ts";
import { ApiListener } from "./http/api_listener.ts";
import { setNoDelay } from "./http/no_delay.ts";
import { assemble, type Assembly, type HostParts } from "./assemble.ts";
import { withAbsolutePaths } from "./config/absolute_paths.ts";
import { readArchives } from "./config/archive_settings.ts";
import { readClusterSetup } from "./config/cluster_settings.ts";
import type { ServerConfig } from "./config/config.ts";
import { followCertificateFiles } from "./config/certificate_files.ts";
import { CertificateHealth } from "./config/certificate_health.ts";
import { type Credentials, readCredentials } from "./config/credentials.ts";
import { CredentialReloader } from "./credential_reloader.ts";
import type { EtcdPort } from "./etcd/port.ts";
import { followTokenFile } from "./config/token_file.ts";
import { formatHostPort, parseHostPort } from "./config/values.ts";
import { problemBody } from "./wire/errors.ts";
import { keepEventSources } from "./middleware/event_source.ts";
import { allowPages, type Handler } from "./middleware/page_access.ts";
import { frontCountOf } from "./threads/front_count.ts";
import { Fronts } from "./threads/fronts.ts";
import { splitUrl } from "./wire/url.ts";
import { preloadChain } from "./archive/credential_chain.ts";

export { ConfigError, type ConfigErrorCode, readConfig } from "./config/config.ts";
export type { ConfigSources, ServerConfig, Setting } from "./config/config.ts";
export { proxyAwareFetch } from "./wire/proxy.ts";
export type { HostParts } from "./assemble.ts";

// Time that a stop leaves clients to read their last answers.
const readMsMax = 2_000;
/** The end of `stopTimeout` that requests leave to the archives, but at most half of it. */
const archiveReserveMs = 3_000;
/** Health checks by which load balancers choose a node. */
const healthPaths: readonly string[] = ["/readyz", "/readyz/replicas", "/leader", "/replica"];

/** Options of {@linkcode createServer}. */
export interface ServerOptions {
  /** From {@linkcode readConfig}. */
  readonly config: ServerConfig;
  /** Adapters that replace those of the host, for tests. */
  readonly parts?: HostParts;
  /** Listens nowhere, neither for clients nor for other nodes. Requests come through `fetch`. */
  readonly isAlone?: boolean;
  /**
   * Called once when it is not safe to go on, for example after a failed sync. Nothing is acknowledged
   * any more. The process should end: the next start recovers everything that is durable.
   *
   * A broken invariant is reported to all running servers of the thread, and they stop.
   */
  onFatal?(error: unknown): void;
  /** Called, perhaps repeatedly, while the start waits for other nodes. */
  onWaiting?(reason: string): void;
}

/** A node that can be started once and stopped once. */
export interface Server {
  /**
   * Listens and opens the data folder.
   *
   * @throws {Error} with a message of one line if that fails.
   */
  start(): Promise<void>;
  /**
   * Reads tokens and certificates anew. New requests and connections use them, and open connections go on.
   * The log says what has changed, and why a part has not. Never rejects.
   */
  reload(): Promise<void>;
  /**
   * Finishes the requests in work, completes the archives and closes the node. If an archive cannot be completed
   * within `stopTimeout`, it logs the error `archive_incomplete` and still resolves. Does nothing on a node that does
   * not run.
   */
  stop(): Promise<void>;
  /** Answers a request to the API without a socket. Never rejects. */
  fetch(request: Request): Promise<Response>;
  /** URL of the API, with the port that was chosen. @throws {TypeError} before the start, and if it listens nowhere. */
  readonly url: string;
  /** Advertised URL of the etcd port. Empty before the start, and if the node has no such port. */
  readonly etcdUrl: string;
}

/**
 * Returns a node that does not run yet. Relative paths are resolved now, in the current working directory.
 *
 * @example
 * ```ts
 * const dataDir = await Deno.makeTempDir();
 * const server = createServer({
 *   config: readConfig({ flags: { dataDir, listen: "127.0.0.1:0", logLevel: "error" } }),
 * });
 * await server.start();
 * const put = await fetch(`${server.url}/v1/kv/greeting`, { method: "PUT", body: "hello" });
 * console.log(await put.json());
 * await server.stop();
 * await Deno.remove(dataDir, { recursive: true });
 * ```
 */
export function createServer(options: ServerOptions): Server {
  return new NodeServer({ ...options, config: withAbsolutePaths(options.config) });
}

class NodeServer implements Server {
  readonly #options: ServerOptions;
  readonly #closing = new AbortController();
  readonly #reserve = new DescriptorReserve();
  readonly #answerStarting: Handler;
  readonly #answer: Handler = keepEventSources((request, connection) =>
    (this.#handle ?? this.#answerStarting)(request, connection)
  );
  #assembly: Assembly | undefined;
  #listener: ApiListener | Fronts | undefined;
  #etcd: EtcdPort | undefined;
  /** Reason why the node does not answer yet. */
  #waiting = "opening the data directory";
  /** Set once the listeners are those that stay. */
  #handle: Assembly["handle"] | undefined;
  #isFatal = false;
  #invariants: Disposable | undefined;
  #reloader: CredentialReloader | undefined;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;
  #closed: Promise<void> | undefined;

  constructor(options: ServerOptions) {
    this.#options = options;
    this.#answerStarting = allowPages(
      options.config.text("corsOrigin"),
      (request) => answerStarting(request, this.#waiting),
    );
  }

  get url(): string {
    if (this.#listener === undefined) {
      throw new TypeError("Cannot get the URL: the server is not listening");
    }
    const { hostname, port } = this.#listener.address;
    const scheme = this.#options.config.text("tlsCert") === undefined ? "http" : "https";
    return `${scheme}://${formatHostPort({ host: hostname, port })}`;
  }

  get etcdUrl(): string {
    return this.#etcd?.url ?? "";
  }

  start(): Promise<void> {
    this.#invariants ??= onBrokenInvariant((error) => {
      // The handler of an embedding program may return. Its own call of `stop` receives any failure.
      queueMicrotask(() => this.stop().catch(() => {}));
      this.#fail(error);
    });
    this.#starting = this.#start().catch((error) => {
      this.#invariants?.[Symbol.dispose]();
      throw error;
    });
    return this.#starting;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop().finally(() => this.#invariants?.[Symbol.dispose]());
    return this.#stopping;
  }

  async fetch(request: Request): Promise<Response> {
    return await this.#answer(request);
  }

  async reload(): Promise<void> {
    // Whoever has called `start` is told why it failed.
    await this.#starting?.catch(() => {});
    await this.#reloader?.reloadAll();
  }

  async #start(): Promise<void> {
    const { config, parts, isAlone } = this.#options;
    const credentials = readCredentials(config);
    const certificates = new CertificateHealth(credentials, config.number("certWarning"));
    const setup = readClusterSetup(config);
    const archives = readArchives(config);
    // Adapters cannot be handed to another thread.
    const { count: frontCount, lack } = isAlone === true || parts !== undefined
      ? { count: 0, lack: undefined }
      : frontCountOf(config);
    // Before the folder is opened: the system may choose the port, and other nodes need it.
    const listener = isAlone === true ? undefined : this.#listen(credentials.tls ?? {}, frontCount);
    this.#listener = listener;
    try {
      if (listener !== undefined && config.text("etcdListen") !== undefined) {
        this.#etcd = await this.#listenForEtcd(credentials);
      }
      await preloadChain([...archives.map(({ url }) => url), config.text("follow") ?? ""]);
      this.#assembly = await assemble({
        config,
        setup,
        archives,
        reserve: this.#reserve,
        credentials,
        certificates,
        parts,
        isAlone,
        frontCount,
        closing: this.#closing.signal,
        advertisedUrl: () => config.text("advertise") ?? this.url,
        etcdUrl: this.#etcd?.url,
        onWaiting: (why) => {
          this.#waiting = why;
          this.#options.onWaiting?.(why);
        },
        onFatal: (error) => this.#fail(error),
      });
    } catch (error) {
      await Promise.all([listener?.shutdown(), this.#etcd?.listener.shutdown()]);
      throw error;
    }
    const { logger, requests: server, frontHost: host, threads } = this.#assembly;
    // The stored role applies, whatever --role says.
    if (this.#etcd !== undefined && !server.context.cluster.holdsData) {
      this.#closing.abort();
      await this.#close();
      throw new Error("Cannot use --etcd-listen: this member is a witness or a router");
    }
    const isAuto = config.word("httpWorkers") === "auto";
    // A router or a witness would pass all requests to its main thread.
    const isUseless = isAuto && !server.context.cluster.holdsData;
    const fronts = isUseless ? 0 : frontCount;
    if (lack !== undefined && !isUseless) {
      // Other systems have no remedy.
      const level = Deno.build.os === "linux" ? "warn" : "info";
      logger.log(level, "http_workers_unavailable", { reason: lack });
    }
    const isHttps = config.text("tlsCert") !== undefined;
    if (isHttps && listener !== undefined && !setNoDelay(listener.address.port)) {
      const reason = "Setting TCP_NODELAY requires Deno's --allow-ffi, and Linux or macOS";
      logger.log("warn", "tls_responses_delayed", { reason });
    }
    if (listener instanceof Fronts && host !== undefined) {
      this.#waiting = "starting the HTTP worker threads";
      // The first worker serves while this thread, on the same port, still refuses requests.
      host.whileStarting = (request) =>
        healthPaths.includes(splitUrl(request.url).path)
          ? this.#answerStarting(request)
          : undefined;
      const moreEnds = () => threads.connect();
      await listener.start({ count: fronts, host, server, moreEnds }).catch(async (error) => {
        // Nobody has asked for them. The log has the reason, and the main thread stands in.
        if (isAuto) return;
        this.#closing.abort();
        await this.#close();
        throw error;
      });
      host.whileStarting = undefined;
    }
    // The listener's first look may be a tenth of a second away, and the clients of a restarted node come at once.
    if (listener !== undefined) this.#reserve.fill(config.word("dataDir"));
    this.#handle = this.#assembly.handle;
    this.#etcd?.open(server);
    this.#followCredentials(this.#assembly, { credentials, health: certificates });
    logger.log("info", "server_started", {
      url: listener && this.url,
      node: config.word("name"),
      ...fronts > 0 && { fronts },
      ...this.#etcd && { etcdUrl: this.#etcd.url },
    });
  }

  /** Reloads tokens and certificates when their files change. */
  #followCredentials(
    { clock, logger, renew, requests: { bodies, context } }: Assembly,
    { credentials, health }: { credentials: Credentials; health: CertificateHealth },
  ): void {
    const { config } = this.#options;
    const parts = { clock, logger, health, closing: this.#closing.signal };
    const reloader = this.#reloader = new CredentialReloader(credentials, {
      ...parts,
      config,
      renew,
      renewListener: async (tls) => {
        bodies.listenerClosedAtMs = Infinity;
        try {
          await this.#listener?.renew(tls);
          this.#etcd?.listener.renew(tls);
        } finally {
          bodies.listenerClosedAtMs = clock.monotonicMs();
        }
      },
    });
    const tokenJob = followTokenFile(config, {
      ...parts,
      onRead: (tokens) => reloader.useTokens(tokens),
    });
    context.node.jobs?.add(() => [
      ["token_reload", tokenJob()],
      ["secret_reload", reloader.secretJob],
      ["certificate_reload", { failure: health.rejections.values().next().value }],
      ["http_workers", this.#listener instanceof Fronts ? this.#listener.job : undefined],
    ]);
    followCertificateFiles(config, {
      ...parts,
      reload: (part) => reloader.reloadCertificates(part),
    });
  }

  #listen(tls: { cert?: string; key?: string }, frontCount: number): ApiListener | Fronts {
    const { config } = this.#options;
    const listen = config.word("listen");
    const address = parseHostPort(listen);
    if (address === undefined) throw new TypeError(`Invalid listen address ${listen}`);
    try {
      return new (frontCount === 0 ? ApiListener : Fronts)({
        hostname: address.host,
        port: address.port,
        tls,
        reserve: this.#reserve,
        directory: config.word("dataDir"),
        handle: (request, info) => this.#answer(request, info),
        isOutOfMemory: () =>
          this.#assembly?.requests.admission.memory.mustDropConnections(
            this.#assembly.clock.monotonicMs(),
          ) === true,
        logger: () => this.#assembly?.logger,
      });
    } catch (error) {
      const message = error instanceof Error ? error.message : String(error);
      const found = error instanceof Deno.errors.AddrInUse ? "the port is in use" : message;
      throw new Error(`Cannot listen on ${listen}: ${found}`, { cause: error });
    }
  }

  async #listenForEtcd({ tls }: Credentials): Promise<EtcdPort> {
    const { config } = this.#options;
    const { listenForEtcd } = await import("./etcd/port.ts");
    return await listenForEtcd(config, {
      tls,
      logger: () => this.#assembly?.logger,
      // The port bounds its own buffers, so dropping its connections would free little memory.
      whyOverloaded: () =>
        this.#reserve.fill(config.word("dataDir"))
          ? undefined
          : "connections had exhausted the file descriptors",
    });
  }

  async #stop(): Promise<void> {
    if (this.#handle !== undefined && !this.#isFatal) {
      // Even a node that does not wait tells the others that it stops.
      const safe = this.#assembly?.untilSafeToStop();
      if (this.#options.config.number("stopQuorumWait") > 0) await safe;
    }
    this.#closing.abort();
    // The caller of `start` is told why it failed.
    await this.#starting?.catch(() => {});
    await this.#close();
  }

  #close(): Promise<void> | undefined {
    return this.#assembly && (this.#closed ??= this.#closeAssembly(this.#assembly));
  }

  async #closeAssembly(assembly: Assembly): Promise<void> {
    const { logger, clock, close } = assembly;
    logger.log("info", "server_stopping");
    // A node that has failed must not go on serving while it waits for a slow request.
    const timeoutMs = this.#isFatal ? 0 : this.#options.config.number("stopTimeout");
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const reserveMs = assembly.hasArchives() ? Math.min(archiveReserveMs, timeoutMs / 2) : 0;
    await this.#drain(assembly, timeoutMs - reserveMs);
    // A node that has failed can commit nothing, so waiting would not help.
    await close(this.#isFatal ? 0 : Math.max(0, deadlineMs - clock.monotonicMs()));
    logger.log("info", "server_stopped");
  }

  /**
   * Waits for the requests in work, at most for `limitMs`, and then a moment for clients that still
   * read their answers. Connections left over need not be cut: nothing is written any more.
   */
  async #drain(
    { clock, logger, requests, frontHost }: Assembly,
    limitMs: number,
  ): Promise<void> {
    const listener = this.#listener;
    const fronts = listener instanceof Fronts ? listener : undefined;
    const timers = new Set<Timer>();
    let isOver = false;
    const cutAfter = (delayMs: number) =>
      new Promise<boolean>((resolve) => {
        if (!isOver) timers.add(clock.setTimer(delayMs, () => resolve(true)));
      });
    const isCut = await Promise.race([
      Promise.all([listener?.shutdown() ?? requests.idle(), this.#etcd?.listener.shutdown()])
        .then(() => false),
      cutAfter(limitMs),
      Promise.all([requests.idle(), fronts?.idle()]).then(() => cutAfter(readMsMax)),
    ]);
    isOver = true;
    for (const timer of timers) timer.cancel();
    await frontHost?.gather();
    const inWork = (frontHost?.gauges ?? [])
      .reduce((sum, { requestsInWork }) => sum + requestsInWork, requests.inWorkCount);
    fronts?.close();
    this.#etcd?.listener.dropConnections();
    if (isCut) logger.log("warn", "requests_cut_off", { inWork });
  }

  #fail(error: unknown): void {
    if (this.#isFatal) return;
    this.#isFatal = true;
    this.#handle = () => unavailable("stopping", "Cannot serve the request: the node has failed");
    const message = error instanceof Error ? `${error.name}: ${error.message}` : String(error);
    const stack = error instanceof Error ? error.stack : undefined;
    this.#assembly?.logger.log("error", "fatal", { error: message, stack });
    this.#options.onFatal?.(error);
  }
}

/** Answers for a node whose data is not open yet, or whose cluster does not exist yet. */
function answerStarting({ method, url }: Request, why: string): Response {
  const isProbe = method === "GET" || method === "HEAD";
  if (isProbe && splitUrl(url).path === "/livez") return Response.json({ live: true });
  return unavailable("no_leader", `Not ready: the node is starting: ${why}`);
}

function unavailable(code: "no_leader" | "stopping", detail: string): Response {
  const headers = {
    "content-type": "application/problem+json",
    "retry-after": "1",
    "cache-control": "no-cache",
  };
  return new Response(JSON.stringify(problemBody(code, detail)), { status: 503, headers });
}
