/**
 * The listener of a node that may use HTTP workers ("fronts"), which share the port of the API with the main thread.
 *
 * The main thread serves until `worker_demand.ts` wants workers. On each beat, this class then moves towards that
 * decision: it starts the workers and drains the main thread, or the reverse (`transport/http_listener/shared_listener.ts`). A thread
 * drains only while another accepts, so the port is never closed, nor left to another program.
 *
 * A worker that fails is started again, after a pause if it has not lived long. The runtime cannot end a thread that
 * hangs in a loop, and its socket would go on taking clients. So a worker that stays silent ends the process.
 *
 * File descriptors belong to the process. The main thread alone holds the reserve, and tells when it cannot.
 *
 * @module
 */
import { hasRoomForThread, type JobState, mayConnect } from "../../storage/env/mod.ts";
import type { PortEnd } from "../transport/thread_channels/port.ts";
import { workerBytes } from "../config/memory_plan.ts";
import type { ApiListenerOptions, ListenerTls } from "../transport/http_listener/api_listener.ts";
import { SharedListener } from "../transport/http_listener/shared_listener.ts";
import type { RequestServer } from "../requests/pipeline/request_server.ts";
import type { FrontHost } from "./front_host.ts";
import { FrontThread } from "./front_thread.ts";
import { demandLimits, type ThreadSample, threadSampler, WorkerDemand } from "./worker_demand.ts";

/** The parts of an open node that its workers need. */
export interface FrontsConfig {
  /** The most workers that may run. */
  readonly count: number;
  /** If true, they serve all requests whatever the load. */
  readonly isAlways: boolean;
  readonly host: FrontHost;
  readonly server: Pick<RequestServer, "context" | "bodies" | "admission" | "timeouts">;
  /** Returns the ends of new ports to the further data threads. */
  moreEnds?(): readonly PortEnd[];
}

/** The place of one worker. */
interface Slot {
  readonly number: number;
  thread?: FrontThread;
  /** Set from a failure until the worker listens again. */
  failure?: { readonly reason: string; readonly pauseMs: number; readonly retryAtMs: number };
}

const lookMs = 100;
/** Longer than the largest batch takes on a busy machine. */
const silentMsMax = 30_000;
const pauseMsMin = 100;
/** Also the time after which a worker has lived long. */
const pauseMsMax = 10_000;
/** How long a start waits for the main thread's socket to close. */
const closeMsMax = 1_000;

/** Listens until it is shut down, as an `ApiListener` does. */
export class Fronts {
  readonly address: Deno.NetAddr;
  readonly #options: ApiListenerOptions;
  readonly #demand: WorkerDemand = new WorkerDemand();
  readonly #main: SharedListener;
  readonly #closings: Int32Array = new Int32Array(
    new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT),
  );
  readonly #timers: ReturnType<typeof setInterval>[] = [];
  #slots: readonly Slot[] = [];
  #config: FrontsConfig | undefined;
  #tls: ListenerTls;
  #hasDescriptors = true;
  #isStopping = false;

  /** @throws if it cannot listen. */
  constructor(options: ApiListenerOptions) {
    // A socket that shares its port would not notice another node with workers.
    const sole = Deno.listen({ hostname: options.hostname, port: options.port });
    const { hostname, port } = this.address = sole.addr;
    sole.close();
    this.#options = options;
    this.#tls = options.tls;
    this.#main = new SharedListener({
      ...options,
      // Listening on a name blocks the thread for a DNS lookup.
      hostname: mayConnect(hostname, port) ? hostname : options.hostname,
      port,
      reserve: { fill: () => this.#hasDescriptors, release: () => false },
      clock: { monotonicMs: () => performance.now() },
      limits: demandLimits,
      closings: this.#closings,
      hasDownloads: () => this.#config?.server.timeouts.hasDownloads === true,
      onClosed: () => {
        const server = this.#config?.server;
        if (server) server.bodies.listenerClosedAtMs = server.context.clock.monotonicMs();
      },
    });
    this.#main.accept();
    this.#timers.push(setInterval(() => this.#look(), lookMs));
  }

  /** Fails while a worker that is wanted has failed, and is not listening again. */
  get job(): JobState {
    const failure = this.#slots.find(({ failure }) => failure !== undefined)?.failure;
    return this.#isWanted && failure !== undefined ? { failure: failure.reason } : {};
  }

  /** Begins to use workers. With `isAlways`, it resolves once they all listen. @throws if one of those cannot. */
  async start(config: FrontsConfig): Promise<void> {
    const { count, isAlways, host, server: { context: { clock, meter } } } = config;
    this.#config = config;
    if (count === 0 || meter === undefined) return;
    this.#slots = Array.from({ length: count }, (_, at) => ({ number: at + 1 }));
    for (const { number } of this.#slots) host.showStopped(number);
    const sample = threadSampler(this.#main, meter, clock);
    this.#timers.push(setInterval(() => this.#beat(config, sample()), demandLimits.beatMs));
    if (!isAlways) return;
    await Promise.all(this.#slots.map(async (slot) => {
      const reason = await this.#startThread(config, slot).started;
      if (reason) throw new Error(`Cannot start HTTP worker ${slot.number}: ${reason}`);
    }));
    // The socket closes a moment later, and would reset a client that comes at once. Its requests may last.
    const late = Promise.withResolvers<void>();
    const timer = setTimeout(late.resolve, closeMsMax);
    await Promise.race([this.#main.shutdown(), late.promise]);
    clearTimeout(timer);
  }

  /** As `ApiListener.renew`. */
  async renew(tls: ListenerTls): Promise<void> {
    const before = this.#tls;
    const renewAll = (to: ListenerTls): Promise<PromiseSettledResult<void>[]> => {
      this.#tls = to;
      const asked = this.#threads.map((thread) => thread.ask("renew", to));
      return Promise.allSettled([this.#main.renew(to), ...asked]);
    };
    const refusal = (await renewAll(tls)).find((result) => result.status === "rejected");
    if (refusal === undefined) return;
    // A thread that is not listening has not tried the certificate.
    await renewAll(before);
    throw refusal.reason;
  }

  /** Accepts no more connections. Resolves once the requests in progress are answered. */
  async shutdown(): Promise<void> {
    this.#isStopping = true;
    this.#timers.forEach(clearInterval);
    this.#options.reserve.release();
    await Promise.allSettled([this.#main.shutdown(), this.#askAll("shutdown")]);
  }

  /** Resolves once no request is in progress in a worker. */
  async idle(): Promise<void> {
    await this.#askAll("idle");
  }

  /** Ends the threads. */
  close(): void {
    for (const thread of this.#threads) thread.stop();
  }

  get #threads(): readonly FrontThread[] {
    return this.#slots.flatMap(({ thread }) => thread ?? []);
  }

  get #isWanted(): boolean {
    return this.#config?.isAlways === true || this.#demand.isWanted;
  }

  #beat(config: FrontsConfig, sample: ThreadSample): void {
    const { logger, onFatal } = config.server.context;
    const wasWanted = this.#isWanted;
    this.#demand.update(sample, this.#threads.flatMap(({ sample }) => sample ?? []));
    if (this.#isWanted !== wasWanted) {
      logger.log("info", wasWanted ? "http_workers_stopping" : "http_workers_starting");
    }
    this.#reconcile(config);
    config.host.tell();
    for (const thread of this.#threads) {
      if (thread.silentCount * demandLimits.beatMs > silentMsMax) {
        onFatal(new Error(`An HTTP worker has been unresponsive for ${silentMsMax / 1e3} seconds`));
      }
      thread.beat(this.#isWanted || !this.#main.isAccepting);
    }
  }

  /** Starts the next worker that is missing, and lets the main thread accept or drain. */
  #reconcile(config: FrontsConfig): void {
    if (this.#isStopping) return;
    const isStarting = (): boolean => this.#threads.some((thread) => thread.isStarting);
    // One at a time, so that the memory of each is known before the next.
    const slot = this.#isWanted && !isStarting() ? this.#slotToStart(config) : undefined;
    if (slot !== undefined) this.#startThread(config, slot);
    if (!this.#isWanted || !this.#threads.some(({ isAccepting }) => isAccepting)) {
      this.#acceptOnMain();
    } else if (isStarting()) {
      // Connections that moved now would all go to the first worker.
    } else if (config.isAlways) this.#main.close();
    else this.#main.drain(false);
  }

  #slotToStart({ isAlways, server: { admission, context } }: FrontsConfig): Slot | undefined {
    const nowMs = context.clock.monotonicMs();
    const slot = this.#slots.find(({ thread, failure }) =>
      thread === undefined && nowMs >= (failure?.retryAtMs ?? 0)
    );
    if (slot === undefined) return undefined;
    // Loading a worker's modules takes more memory than serving does.
    const peakBytes = admission.memory.residentBytes(nowMs) + 2 * workerBytes;
    if (!isAlways && peakBytes > admission.memory.plan.resident.throttle) return undefined;
    // The runtime ends the process if a thread finds no file descriptor at its start.
    return this.#hasDescriptors && hasRoomForThread(this.#options.directory) ? slot : undefined;
  }

  #startThread(config: FrontsConfig, slot: Slot): FrontThread {
    const { clock, logger, onFatal } = config.server.context;
    const { number, failure: lastFailure } = slot;
    const startMs = clock.monotonicMs();
    const onEnded = (reason: string | undefined): void => {
      slot.thread = undefined;
      if (this.#isStopping) return;
      if (reason === undefined) return logger.log("info", "front_stopped", { front: number });
      const nowMs = clock.monotonicMs();
      const pauseMs = nowMs - startMs >= pauseMsMax
        ? 0
        : Math.min(pauseMsMax, 2 * (lastFailure?.pauseMs ?? 0) || pauseMsMin);
      slot.failure = { reason, pauseMs, retryAtMs: nowMs + pauseMs };
      config.host.countFailure(number);
      logger.log("error", "front_ended", { front: number, reason, pauseMs });
      if (!this.#threads.some(({ isAccepting }) => isAccepting)) this.#acceptOnMain();
    };
    const thread = slot.thread = new FrontThread({
      number,
      host: config.host,
      address: this.address,
      tls: this.#tls,
      limits: demandLimits,
      closings: this.#closings,
      moreEnds: config.moreEnds?.() ?? [],
      onFatal,
      onEnded,
    });
    thread.started.then(() => {
      if (thread.isStarting) return;
      slot.failure = undefined;
      const isExpected = config.isAlways && lastFailure === undefined;
      if (!isExpected) logger.log("info", "front_started", { front: number });
      this.#reconcile(config);
    }).catch(onFatal);
    return thread;
  }

  #acceptOnMain(): void {
    try {
      this.#main.accept();
    } catch {
      // The next beat tries again.
    }
  }

  #look(): void {
    const { reserve, directory } = this.#options;
    const had = this.#hasDescriptors;
    this.#hasDescriptors = reserve.fill(directory);
    if (!this.#hasDescriptors) reserve.release();
    if (had === this.#hasDescriptors) return;
    for (const thread of this.#threads) thread.tellDescriptors(this.#hasDescriptors);
  }

  async #askAll(name: "shutdown" | "idle"): Promise<void> {
    await Promise.all(this.#threads.map((thread) => thread.ask(name)));
  }
}
