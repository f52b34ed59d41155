/**
 * The listener of a node with fronts: Workers that share the port of the API.
 *
 * The main thread stands in while no front listens: during the start, and when the last one has ended. So the port
 * is never left to another program.
 *
 * A front that ends is started anew, after a pause if it has not lived long. The runtime cannot end a thread that
 * hangs in a loop, and its socket would go on taking clients. So a front that stays silent ends the process.
 *
 * File descriptors belong to the process. The main thread alone holds the reserve, and tells when it cannot.
 *
 * @module
 */
import { hasRoomForThread, type JobState, mayConnect } from "../../storage/env/mod.ts";
import { ApiListener, type ApiListenerOptions, type ListenerTls } from "../http/api_listener.ts";
import { setNoDelay } from "../http/no_delay.ts";
import type { RequestServer } from "../pipeline/request_server.ts";
import type { FrontHost } from "./front_host.ts";
import type { FrontStart } from "./front_worker.ts";
import { asUrgent, closePort, Port, type PortEnd, portEnds } from "../channels/port.ts";

/** The module of a front's thread. */
export const frontModule: URL = new URL("./front_worker.ts", import.meta.url);

/** The parts of an open node that its fronts need. */
export interface FrontsConfig {
  readonly count: number;
  readonly host: FrontHost;
  readonly server: Pick<RequestServer, "context" | "bodies">;
  /** Returns the ends of new ports to the further data threads. */
  moreEnds?(): readonly PortEnd[];
}

interface Running {
  readonly port: Port;
  isListening: boolean;
  /** Beats since its last answer. Counted, because the whole process may have stood still. */
  silentCount: number;
}

const lookMs = 100;
const beatMs = 1_000;
/** Longer than the largest batch takes on a busy machine. */
const silentCountMax = 30;
const pauseMsMin = 100;
/** Also the time after which a front has lived long. */
const pauseMsMax = 10_000;

/** Listens until it is shut down, as an `ApiListener` does. */
export class Fronts {
  readonly address: Deno.NetAddr;
  readonly #options: ApiListenerOptions;
  readonly #running = new Set<Running>();
  readonly #timers = new Set<ReturnType<typeof setTimeout>>();
  /** Listeners of the main thread that still answer requests. */
  readonly #retired = new Set<Promise<void>>();
  #config: FrontsConfig | undefined;
  #standIn: ApiListener | undefined;
  #tls: ListenerTls;
  #hasDescriptors = true;
  #isStopping = false;
  #endReason: string | undefined;

  /** @throws if it cannot listen. */
  constructor(options: ApiListenerOptions) {
    const { hostname, port, tls } = options;
    // A socket that shares its port would not notice another node with fronts.
    const sole = Deno.listen({ hostname, port });
    this.address = sole.addr;
    sole.close();
    this.#options = options;
    this.#tls = tls;
    this.#standIn = this.#listen();
    this.#timers.add(setInterval(() => this.#look(), lookMs));
  }

  /** Fails while a front that has ended is not listening again. */
  get job(): JobState {
    const listeningCount = [...this.#running].filter(({ isListening }) => isListening).length;
    return listeningCount < (this.#config?.count ?? 0) ? { failure: this.#endReason } : {};
  }

  /** Starts the fronts. Resolves once all listen. @throws if one cannot. */
  async start(config: FrontsConfig): Promise<void> {
    this.#config = config;
    if (config.count === 0) return;
    this.#timers.add(setInterval(() => this.#beat(config), beatMs));
    await Promise.all(
      Array.from({ length: config.count }, (_, at) => this.#start(config, at + 1, 0)),
    );
    this.#retire();
    // Its socket closes a moment later, and would reset a client that comes at once. Its requests may last.
    const late = Promise.withResolvers<void>();
    const timer = setTimeout(late.resolve, beatMs);
    await Promise.race([Promise.allSettled(this.#retired), late.promise]);
    clearTimeout(timer);
  }

  /** As `ApiListener.renew`. */
  async renew(tls: ListenerTls): Promise<void> {
    const before = this.#tls;
    this.#tls = tls;
    try {
      await Promise.all([this.#standIn?.renew(tls), this.#askAll("renew", tls)]);
    } catch (error) {
      this.#tls = before;
      throw error;
    }
  }

  /** Accepts no more connections. Resolves once the requests in work are answered. */
  async shutdown(): Promise<void> {
    this.#isStopping = true;
    for (const timer of this.#timers) clearTimeout(timer);
    this.#options.reserve.release();
    await Promise.allSettled([
      this.#standIn?.shutdown(),
      ...this.#retired,
      this.#askAll("shutdown"),
    ]);
  }

  /** Resolves once no request is in work in a front. */
  async idle(): Promise<void> {
    await this.#askAll("idle");
  }

  /** Ends the threads. */
  close(): void {
    for (const { port } of this.#running) port.close();
  }

  /** Starts one front. @param pauseMs The pause that was made before it. */
  async #start(config: FrontsConfig, number: number, pauseMs: number): Promise<void> {
    const { clock, logger, onFatal } = config.server.context;
    const [own, other] = portEnds();
    const port = new Port(own, onFatal);
    const running: Running = { port, isListening: false, silentCount: 0 };
    const ends = [other, ...config.moreEnds?.() ?? []];
    const { setup } = config.host.add(port, number);
    const startMs = clock.monotonicMs();
    const worker = new Worker(frontModule, { type: "module", name: `front ${number}` });
    let reason = "its channel was closed";
    this.#running.add(running);
    port.handle("failed", (told: string) => reason = told);
    port.handle("set_no_delay", setNoDelay);
    worker.onerror = (event) => {
      // Otherwise it would end the process as an unhandled error.
      event.preventDefault();
      reason = event.message;
      closePort(own);
    };
    port.onClose(() => {
      this.#running.delete(running);
      if (!this.#isStopping) {
        const isShort = clock.monotonicMs() - startMs < pauseMsMax;
        const nextMs = Math.min(pauseMsMax, isShort ? 2 * pauseMs || pauseMsMin : 0);
        this.#endReason = reason;
        logger.log("error", "front_ended", { front: number, reason, pauseMs: nextMs });
        this.#standInIfNeeded();
        this.#startAfter(config, number, nextMs);
      }
      worker.terminate();
      ends.forEach(closePort);
    });
    const { hostname, port: portNumber } = this.address;
    worker.postMessage(
      { setup, ends, address: { hostname, port: portNumber } } satisfies FrontStart,
    );
    try {
      await port.call("listen", this.#tls);
    } catch (error) {
      if (!port.isClosed) reason = error instanceof Error ? error.message : String(error);
      port.close();
      throw new Error(`Cannot start HTTP worker ${number}: ${reason}`);
    }
    running.isListening = true;
    config.host.tell();
  }

  #startAfter(config: FrontsConfig, number: number, pauseMs: number): void {
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      // The runtime ends the process if a thread finds no file descriptor at its start.
      if (!this.#hasDescriptors || !hasRoomForThread(this.#options.directory)) {
        return this.#startAfter(config, number, pauseMs || pauseMsMin);
      }
      this.#start(config, number, pauseMs).then(() => {
        config.server.context.logger.log("info", "front_started", { front: number });
        this.#retire();
      }, () => {});
    }, pauseMs);
    this.#timers.add(timer);
  }

  #listen(): ApiListener {
    const reserve = { fill: () => this.#hasDescriptors, release: () => false };
    const { hostname: bound, port } = this.address;
    // Listening on a name blocks the thread for a DNS lookup.
    const hostname = mayConnect(bound, port) ? bound : this.#options.hostname;
    const options = { ...this.#options, hostname, port };
    return new ApiListener({ ...options, tls: this.#tls, reserve, isShared: true });
  }

  get #isServed(): boolean {
    return [...this.#running].some(({ isListening }) => isListening);
  }

  #standInIfNeeded(): void {
    try {
      if (!this.#isServed) this.#standIn ??= this.#listen();
    } catch {
      // The next look tries again.
    }
  }

  /** Leaves the port to the fronts. */
  #retire(): void {
    if (this.#standIn === undefined || this.#config === undefined) return;
    if (!this.#isServed || this.#isStopping) return;
    const { bodies, context: { clock } } = this.#config.server;
    const ended: Promise<void> = this.#standIn.shutdown().finally(() =>
      this.#retired.delete(ended)
    );
    this.#retired.add(ended);
    this.#standIn = undefined;
    bodies.listenerClosedAtMs = clock.monotonicMs();
  }

  #look(): void {
    const { reserve, directory } = this.#options;
    const had = this.#hasDescriptors;
    this.#hasDescriptors = reserve.fill(directory);
    if (this.#hasDescriptors) this.#standInIfNeeded();
    else reserve.release();
    if (had === this.#hasDescriptors) return;
    for (const { port } of this.#running) port.note("descriptors", this.#hasDescriptors);
  }

  #beat({ host, server }: FrontsConfig): void {
    host.tell();
    for (const running of this.#running) {
      if (!running.isListening) continue;
      running.port.call("tell_figures", undefined, asUrgent).then(
        () => running.silentCount = 0,
        () => {},
      );
      if (++running.silentCount <= silentCountMax) continue;
      server.context.onFatal(
        new Error(`An HTTP worker has been unresponsive for ${silentCountMax} seconds`),
      );
    }
  }

  /** Calls all fronts. One that ends meanwhile is no failure. */
  async #askAll(name: string, data?: unknown): Promise<void> {
    await Promise.all(
      [...this.#running].map(({ port }) =>
        port.call(name, data, asUrgent).catch((error) => {
          if (!port.isClosed) throw error;
        })
      ),
    );
  }
}
