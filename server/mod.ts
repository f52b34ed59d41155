/**
 * The public entry point of the server: a node with its HTTP API, which a program starts and stops.
 *
 * Startup:
 *
 *  1. Read the credentials, and open the client ports (`listeners.ts`). Requests get 503 until step 4.
 *  2. Open the data directory, and create or join the cluster (`assemble.ts`).
 *  3. Make the HTTP workers available.
 *  4. Serve requests, and reload the credentials whenever their files change.
 *
 * Shutdown, which also cancels a startup in progress:
 *
 *  1. Wait up to `stopQuorumWait` until no quorum depends on this node.
 *  2. Fail `/readyz`, end streams, stop accepting connections, and finish the requests in flight.
 *  3. Upload the last writes to the archives, transfer leaderships, and close the node.
 *
 * @module
 */
import { DescriptorReserve, onBrokenInvariant } from "../storage/env/mod.ts";
import { preloadChain } from "./object_stores/credential_chain.ts";
import { assemble, type Assembly } from "./assemble.ts";
import type { AssembleOptions, HostParts } from "./assembly/options.ts";
import { withAbsolutePaths } from "./config/absolute_paths.ts";
import { readArchives } from "./config/archive_settings.ts";
import { followCertificateFiles } from "./config/certificate_files.ts";
import { logDrainMs, stderrBuffer } from "./telemetry/log_buffer.ts";
import { CertificateHealth } from "./config/certificate_health.ts";
import { readClusterSetup } from "./config/cluster_settings.ts";
import type { ServerConfig } from "./config/config.ts";
import { type Credentials, readCredentials } from "./config/credentials.ts";
import { readRuntimeCa } from "./config/runtime_ca.ts";
import { followTokenFile } from "./config/token_file.ts";
import { CredentialReloader } from "./credential_reloader.ts";
import { failedResponse, startingResponse } from "./transport/http_listener/unavailable.ts";
import { Listeners } from "./listeners.ts";
import { keepEventSources } from "./requests/exchange/event_source.ts";
import { allowPages, type Handler } from "./requests/exchange/page_access.ts";
import { frontCountOf, type WorkerPlan } from "./threads/front_count.ts";

export { ConfigError, type ConfigErrorCode, readConfig } from "./config/config.ts";
export type { ConfigSources, ServerConfig, Setting } from "./config/config.ts";
export { proxyAwareFetch } from "./formats/proxy.ts";
export type { HostParts } from "./assembly/options.ts";

/** The part of `stopTimeout` that is reserved for the archives, up to half of it. */
const archiveReserveMs = 3_000;

/** Options of {@linkcode createServer}. */
export interface ServerOptions {
  /** From {@linkcode readConfig}. */
  readonly config: ServerConfig;
  /** Adapters that replace those of the host, for tests. */
  readonly parts?: HostParts;
  /** Opens no ports, neither for clients nor for other nodes. Requests come through `fetch`. */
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
   * Listens and opens the data directory.
   *
   * @throws {Error} with a message of one line if that fails.
   */
  start(): Promise<void>;
  /**
   * Reloads tokens and certificates. New requests and connections use them, and open connections go on.
   * The log says what has changed, and why a part has not. Never rejects.
   */
  reload(): Promise<void>;
  /**
   * Finishes the requests in flight, completes the archives and closes the node. If an archive cannot be completed
   * within `stopTimeout`, it logs the error `archive_incomplete` and still resolves. Does nothing on a node that does
   * not run.
   */
  stop(): Promise<void>;
  /** True if `stop` could not confirm that the archives have every acknowledged write. Keep the data directory then. */
  readonly isArchiveInDoubt: boolean;
  /** Answers a request to the API without a socket. Never rejects. */
  fetch(request: Request): Promise<Response>;
  /** URL of the API, with the port that was chosen. @throws {TypeError} before the start, and with `isAlone`. */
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
  readonly #listeners: Listeners;
  /** Receives every request, from a socket or from `fetch`. */
  readonly #receive: Handler = keepEventSources((request, connection) =>
    (this.#handle ?? this.#notReady)(request, connection)
  );
  /** Responds during startup. */
  readonly #notReady: Handler;
  #whyNotReady = "opening the data directory";
  /** Responds after startup, or after a fatal error. */
  #handle: Handler | undefined;
  #assembly: Assembly | undefined;
  #reloader: CredentialReloader | undefined;
  #invariantListener: Disposable | undefined;
  #hasFailed = false;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;
  #closed: Promise<void> | undefined;

  constructor(options: ServerOptions) {
    const { config } = options;
    this.#options = options;
    this.#listeners = new Listeners({
      config,
      reserve: this.#reserve,
      handle: this.#receive,
      assembly: () => this.#assembly,
    });
    this.#notReady = allowPages(
      config.text("corsOrigin"),
      (request) => startingResponse(request, this.#whyNotReady),
    );
  }

  get url(): string {
    const { url } = this.#listeners;
    if (url === undefined) throw new TypeError("Cannot get the URL: the server is not listening");
    return url;
  }

  get isArchiveInDoubt(): boolean {
    return this.#assembly?.isArchiveInDoubt() ?? false;
  }

  get etcdUrl(): string {
    return this.#listeners.etcdUrl ?? "";
  }

  start(): Promise<void> {
    this.#invariantListener ??= onBrokenInvariant((error) => {
      // `onFatal` need not end the process. If this stop fails, the program's own call of `stop` reports it.
      queueMicrotask(() => this.stop().catch(() => {}));
      this.#fail(error);
    });
    this.#starting = this.#start().catch(async (error) => {
      this.#invariantListener?.[Symbol.dispose]();
      await stderrBuffer.drain(logDrainMs);
      throw error;
    });
    return this.#starting;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop().finally(() => {
      this.#invariantListener?.[Symbol.dispose]();
      return stderrBuffer.drain(logDrainMs);
    });
    return this.#stopping;
  }

  async fetch(request: Request): Promise<Response> {
    return await this.#receive(request);
  }

  async reload(): Promise<void> {
    // `start` reports its own failure.
    await this.#starting?.catch(() => {});
    await this.#reloader?.reloadAll();
  }

  async #start(): Promise<void> {
    const { config, parts, isAlone } = this.#options;
    const credentials = readCredentials(config);
    const certificates = new CertificateHealth(
      credentials,
      config.number("certWarning"),
      readRuntimeCa(),
    );
    const setup = readClusterSetup(config);
    const archives = readArchives(config);
    // Substitute adapters cannot be passed to another thread.
    const plan = isAlone === true || parts !== undefined ? { count: 0 } : frontCountOf(config);

    const assembly = await this.#open({ credentials, certificates, setup, archives }, plan);
    const workerCount = await this.#prepareListeners(assembly, plan);
    // `onFatal` has reported the failure, and requests must keep getting 503.
    if (this.#hasFailed) return;
    this.#handle = assembly.handle;
    this.#listeners.beginServing(assembly);
    this.#watchCredentials(assembly, { credentials, health: certificates });

    const { url, etcdUrl, workers } = this.#listeners;
    assembly.requests.context.node.jobs?.add(() => [["http_workers", workers?.job]]);
    assembly.logger.log("info", "server_started", {
      url,
      node: config.word("name"),
      ...workerCount > 0 && { fronts: workerCount },
      ...etcdUrl !== undefined && { etcdUrl },
    });
  }

  /** Opens the ports and then the node, which tells its peers the port numbers that the system has chosen. */
  async #open(
    inputs: Pick<AssembleOptions, "credentials" | "certificates" | "setup" | "archives">,
    plan: WorkerPlan,
  ): Promise<Assembly> {
    const { config, parts, isAlone } = this.#options;
    const { credentials, certificates, setup, archives } = inputs;
    if (isAlone !== true) this.#listeners.listenForHttp(credentials.tls, plan.count);
    try {
      if (isAlone !== true) await this.#listeners.listenForEtcd(credentials.tls);
      // Loads the cloud credential providers that the archives need.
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
        frontCount: plan.count,
        closing: this.#closing.signal,
        advertisedUrl: () => config.text("advertise") ?? this.url,
        etcdUrl: this.#listeners.etcdUrl,
        onWaiting: (why) => {
          this.#whyNotReady = why;
          this.#options.onWaiting?.(why);
        },
        onFatal: (error) => this.#fail(error),
      });
      return this.#assembly;
    } catch (error) {
      await this.#listeners.shutdown();
      throw error;
    }
  }

  /** Returns the number of HTTP workers. Closes the node if it cannot serve its ports as configured. */
  async #prepareListeners(assembly: Assembly, plan: WorkerPlan): Promise<number> {
    const listeners = this.#listeners;
    try {
      // The member's stored role overrides --role, so this is known only now.
      if (listeners.etcdUrl !== undefined && !assembly.requests.context.cluster.holdsData) {
        throw new Error("Cannot use --etcd-listen: this member is a witness or a router");
      }
      listeners.disableTlsDelay(assembly.logger);
      if (plan.count > 0) this.#whyNotReady = "starting the HTTP worker threads";
      return await listeners.startWorkers(assembly, { plan, notReady: this.#notReady });
    } catch (error) {
      this.#closing.abort();
      await this.#close();
      throw error;
    }
  }

  /** Reloads tokens and certificates when their files change. An invalid file changes nothing. */
  #watchCredentials(
    assembly: Assembly,
    { credentials, health }: { credentials: Credentials; health: CertificateHealth },
  ): void {
    const { config } = this.#options;
    const { clock, logger, renew, requests: { context } } = assembly;
    const closing = this.#closing.signal;
    const reloader = new CredentialReloader(credentials, {
      config,
      clock,
      logger,
      health,
      closing,
      renew,
      renewListener: (tls) => this.#listeners.renewCertificate(assembly, tls),
    });
    this.#reloader = reloader;
    const tokenJob = followTokenFile(config, {
      clock,
      logger,
      closing,
      inUse: () => reloader.tokens,
      onRead: (tokens) => reloader.useTokens(tokens),
    });
    context.node.jobs?.add(() => [
      ["token_reload", tokenJob()],
      ["secret_reload", reloader.secretJob],
      ["certificate_reload", { failure: health.rejections.values().next().value }],
    ]);
    followCertificateFiles(config, {
      clock,
      logger,
      health,
      closing,
      reload: (part) => reloader.reloadCertificates(part),
    });
  }

  async #stop(): Promise<void> {
    if (this.#handle !== undefined && !this.#hasFailed) {
      // Even a node that does not wait announces its shutdown to its peers.
      const safe = this.#assembly?.untilSafeToStop();
      if (this.#options.config.number("stopQuorumWait") > 0) await safe;
    }
    this.#closing.abort();
    // `start` reports its own failure.
    await this.#starting?.catch(() => {});
    await this.#close();
  }

  /** Closes the node once, although both a failed startup and `stop` ask for it. */
  #close(): Promise<void> | undefined {
    return this.#assembly && (this.#closed ??= this.#closeAssembly(this.#assembly));
  }

  async #closeAssembly(assembly: Assembly): Promise<void> {
    const { logger, clock, close } = assembly;
    logger.log("info", "server_stopping");
    // A node that has failed must not go on serving while it waits for a slow request.
    const timeoutMs = this.#hasFailed ? 0 : this.#options.config.number("stopTimeout");
    const deadlineMs = clock.monotonicMs() + timeoutMs;
    const reserveMs = assembly.hasArchives() ? Math.min(archiveReserveMs, timeoutMs / 2) : 0;
    await this.#listeners.drain(assembly, timeoutMs - reserveMs);
    // A node that has failed can commit nothing, so waiting would not help.
    await close(this.#hasFailed ? 0 : Math.max(0, deadlineMs - clock.monotonicMs()));
    logger.log("info", "server_stopped");
  }

  #fail(error: unknown): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    this.#handle = failedResponse;
    const message = error instanceof Error ? `${error.name}: ${error.message}` : String(error);
    const stack = error instanceof Error ? error.stack : undefined;
    this.#assembly?.logger.log("error", "fatal", { error: message, stack });
    this.#options.onFatal?.(error);
  }
}
