/**
 * The thread of a front: its application (`front.ts`) behind a listener on the shared port.
 *
 * A front has no data. After a broken invariant or a lost error it closes its ports, and is started anew.
 *
 * @module
 */
import { garbageChecks, onBrokenInvariant, ServingClock } from "../../storage/env/mod.ts";
import { garbageBound, garbageLimits, withReserved } from "../requests/admission/garbage_bound.ts";
import { heapRelease } from "../requests/admission/heap_release.ts";
import { memoryPlan } from "../config/memory_plan.ts";
import type { ListenerTls } from "../transport/http_listener/api_listener.ts";
import { type DrainLimits, SharedListener } from "../transport/http_listener/shared_listener.ts";
import { keepEventSources } from "../requests/exchange/event_source.ts";
import { protocolVersionMax } from "../node/mod.ts";
import { ThreadMeter } from "../telemetry/thread_meter.ts";
import { tracing } from "../telemetry/tracing.ts";
import { Front } from "./front.ts";
import type { FrontSetup } from "./front_host.ts";
import { type ThreadSample, threadSampler } from "./worker_demand.ts";
import { Port, type PortEnd } from "../transport/thread_channels/port.ts";

/** The one message to the thread. */
export interface FrontStart {
  /** Identifies the release that the main thread runs. */
  readonly protocol: number;
  readonly setup: FrontSetup;
  /** One for each data thread. */
  readonly ends: readonly PortEnd[];
  readonly address: { readonly hostname: string; readonly port: number };
  readonly tls: ListenerTls;
  readonly limits: DrainLimits;
  /** As in the options of a `SharedListener`. */
  readonly closings: Int32Array;
}

/** The answer to a beat of the main thread. */
export interface FrontReport {
  readonly sample: ThreadSample;
  readonly isAccepting: boolean;
  /** True if ending the thread would affect no client. */
  readonly isUnused: boolean;
}

const figuresMs = 100;

tracing?.restrictRuntimeSpans();

function run({ protocol, setup, ends, address, tls, limits, closings }: FrontStart): void {
  // A worker may start long after the main thread, and after an upgrade has been installed.
  if (protocol !== protocolVersionMax) {
    throw new Error("Another release has replaced the program's files: restart the node");
  }
  const clock = new ServingClock();
  const onFatal = (error: unknown) => {
    front.tellFigures();
    port.note("failed", error instanceof Error ? error.stack ?? error.message : String(error));
    for (const port of ports) port.close();
  };
  const ports = ends.map((end) => new Port(end, onFatal));
  const [port] = ports;
  const meter = new ThreadMeter(clock);
  const front = new Front({ setup, ports, clock, meter, onFatal });
  const { bodies, admission: { memory }, context: { logger, commons } } = front.server;
  // A port may be in the middle of a message.
  onBrokenInvariant((error) => queueMicrotask(() => onFatal(error)));
  for (const kind of ["error", "unhandledrejection"] as const) {
    globalThis.addEventListener(kind, (event) => {
      event.preventDefault();
      onFatal("reason" in event ? event.reason : event.error);
    });
  }
  const heap = withReserved(front.server.memory.work);
  const boundGarbage = garbageBound(clock, { ...garbageLimits.http, memory }, heap);
  garbageChecks.add(boundGarbage);
  // Parsing the documents of one response can fill the memory before any request ends or transfers a byte.
  setInterval(boundGarbage, memory.plan.garbageCheckMs);
  // Loading the modules has grown the heap, and no request is waiting yet.
  const releaseHeap = heapRelease(clock, { memory, work: front.server.memory.work });
  setInterval(() => {
    const limitBytes = commons?.memoryLimit[0] || memory.plan.limitBytes;
    if (limitBytes !== memory.plan.limitBytes) memory.plan = memoryPlan(limitBytes);
    const { hasNewFigures } = front.server;
    releaseHeap(hasNewFigures);
    if (hasNewFigures || !front.server.authenticator.expiries.isEmpty) front.tellFigures();
  }, figuresMs);

  let hasDescriptors = true;
  const listener = new SharedListener({
    ...address,
    tls,
    clock,
    limits,
    closings,
    directory: "",
    reserve: { fill: () => hasDescriptors, release: () => false },
    handle: keepEventSources(front.handle),
    isOutOfMemory: () => memory.mustDropConnections(clock.monotonicMs()),
    setNoDelay: () => port.note("set_no_delay", address.port),
    logger: () => logger,
    hasDownloads: () => front.hasDownloads,
    onClosed: () => bodies.listenerClosedAtMs = clock.monotonicMs(),
  });
  const sample = threadSampler(listener, meter, clock);
  let listening: Promise<void> | undefined;
  port.handle("descriptors", (has: boolean) => hasDescriptors = has);
  port.handle("listen", () => listening = front.ready.then(() => listener.accept()));
  port.handle("beat", (isWanted: boolean): FrontReport => {
    try {
      if (isWanted) listener.accept();
      else listener.drain(true);
    } catch {
      // The main thread accepts meanwhile, and the next beat tries again.
    }
    front.tellFigures();
    const isUnused = listener.isClosed && front.isUnused;
    return { sample: sample(), isAccepting: listener.isAccepting, isUnused };
  });
  port.handle("renew", async (tls: ListenerTls) => {
    await listening;
    bodies.listenerClosedAtMs = Infinity;
    await listener.renew(tls).finally(() => bodies.listenerClosedAtMs = clock.monotonicMs());
  });
  port.handle("shutdown", async () => {
    await listening;
    await listener.shutdown();
  });
  port.handle("idle", () => front.idle());
}

globalThis.addEventListener("message", (event) => run((event as MessageEvent<FrontStart>).data));
