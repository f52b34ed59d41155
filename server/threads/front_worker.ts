/**
 * The thread of a front: its application (`front.ts`) behind a listener on the shared port.
 *
 * A front has no data. After a broken invariant or a lost error it closes its ports, and is started anew.
 *
 * @module
 */
import { garbageChecks, onBrokenInvariant, ServingClock } from "../../storage/env/mod.ts";
import { garbageBound, garbageLimits, withReserved } from "../admission/garbage_bound.ts";
import { heapRelease } from "../admission/heap_release.ts";
import { memoryPlan } from "../config/memory_plan.ts";
import { ApiListener, type ListenerTls } from "../http/api_listener.ts";
import { keepEventSources } from "../middleware/event_source.ts";
import { ThreadMeter } from "../telemetry/thread_meter.ts";
import { Front } from "./front.ts";
import type { FrontSetup } from "./front_host.ts";
import { Port, type PortEnd } from "../channels/port.ts";

/** The one message to the thread. */
export interface FrontStart {
  readonly setup: FrontSetup;
  /** One for each data thread. */
  readonly ends: readonly PortEnd[];
  readonly address: { readonly hostname: string; readonly port: number };
}

const figuresMs = 100;

function run({ setup, ends, address }: FrontStart): void {
  const clock = new ServingClock();
  const onFatal = (error: unknown) => {
    front.tellFigures();
    port.note("failed", error instanceof Error ? error.stack ?? error.message : String(error));
    for (const port of ports) port.close();
  };
  const ports = ends.map((end) => new Port(end, onFatal));
  const [port] = ports;
  const front = new Front({ setup, ports, clock, meter: new ThreadMeter(clock), onFatal });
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
  let listener: Promise<ApiListener>;
  port.handle("descriptors", (has: boolean) => hasDescriptors = has);
  port.handle("listen", async (tls: ListenerTls) => {
    const reserve = { fill: () => hasDescriptors, release: () => false };
    const isOutOfMemory = (): boolean => memory.mustDropConnections(clock.monotonicMs());
    const options = { ...address, tls, reserve, isOutOfMemory, directory: "", isShared: true };
    const handle = keepEventSources(front.handle);
    const setNoDelay = (): void => port.note("set_no_delay", address.port);
    listener = front.ready
      .then(() => new ApiListener({ ...options, handle, setNoDelay, logger: () => logger }));
    await listener;
  });
  port.handle("renew", async (tls: ListenerTls) => {
    bodies.listenerClosedAtMs = Infinity;
    await (await listener).renew(tls).finally(() =>
      bodies.listenerClosedAtMs = clock.monotonicMs()
    );
  });
  port.handle("shutdown", async () => await (await listener).shutdown());
  port.handle("idle", () => front.idle());
}

globalThis.addEventListener("message", (event) => run((event as MessageEvent<FrontStart>).data));
