/**
 * One HTTP worker thread (`front_worker.ts`), as the main thread controls it.
 *
 * @module
 */
import {
  asUrgent,
  closePort,
  Port,
  type PortEnd,
  portEnds,
} from "../transport/thread_channels/port.ts";
import type { ListenerTls } from "../transport/http_listener/api_listener.ts";
import { setNoDelay } from "../transport/http_listener/no_delay.ts";
import type { DrainLimits } from "../transport/http_listener/shared_listener.ts";
import { protocolVersionMax } from "../node/mod.ts";
import type { FrontHost } from "./front_host.ts";
import type { FrontReport, FrontStart } from "./front_worker.ts";
import type { ThreadSample } from "./worker_demand.ts";

/** The module of a worker's thread. */
export const frontModule: URL = new URL("./front_worker.ts", import.meta.url);

/** Options of a {@linkcode FrontThread}. */
export interface FrontThreadOptions {
  /** From 1. */
  readonly number: number;
  readonly host: FrontHost;
  readonly address: Pick<Deno.NetAddr, "hostname" | "port">;
  readonly tls: ListenerTls;
  readonly limits: DrainLimits;
  /** As in the options of a `SharedListener`. */
  readonly closings: Int32Array;
  /** The ends of its ports to the additional data threads. */
  readonly moreEnds: readonly PortEnd[];
  onFatal(error: unknown): void;
  /** Called once. @param failure Undefined if the worker has stopped on request. */
  onEnded(failure: string | undefined): void;
}

/** Starts the thread, which then listens. */
export class FrontThread {
  /** Resolves once the worker listens, or with the reason why it cannot. */
  readonly started: Promise<string | undefined>;
  isStarting = true;
  /** True while it listens and keeps its connections. */
  isAccepting = false;
  /** Its load in the last period that it has reported. */
  sample: ThreadSample | undefined;
  /** The beats since its last report. They are counted, because the whole process may have been paused. */
  silentCount = 0;
  readonly #port: Port;
  #isWanted = true;
  #failure: string | undefined = "its channel was closed";

  constructor(options: FrontThreadOptions) {
    const { number, host, address: { hostname, port: portNumber }, tls, limits, closings } =
      options;
    const [own, other] = portEnds();
    const port = this.#port = new Port(own, options.onFatal);
    const ends = [other, ...options.moreEnds];
    const { setup } = host.add(port, number);
    const worker = new Worker(frontModule, { type: "module", name: `front ${number}` });
    port.handle("failed", (reason: string) => this.#failure = reason);
    port.handle("set_no_delay", setNoDelay);
    worker.onerror = (event) => {
      // Otherwise it would end the process as an unhandled error.
      event.preventDefault();
      this.#failure = event.message;
      closePort(own);
    };
    port.onClose(() => {
      options.onEnded(this.#failure);
      worker.terminate();
      ends.forEach(closePort);
    });
    const address = { hostname, port: portNumber };
    const start: FrontStart = {
      protocol: protocolVersionMax,
      setup,
      ends,
      address,
      tls,
      limits,
      closings,
    };
    worker.postMessage(start);
    this.started = port.call("listen").then(() => {
      this.isStarting = false;
      this.isAccepting = true;
      host.tell();
      return undefined;
    }, (error) => {
      if (!port.isClosed) this.#failure = error instanceof Error ? error.message : String(error);
      port.close();
      return this.#failure;
    });
  }

  /** Tells the worker to accept connections or to drain. One that has drained completely is stopped. */
  beat(isWanted: boolean): void {
    if (this.isStarting) return;
    this.#isWanted = isWanted;
    this.isAccepting &&= isWanted;
    this.silentCount++;
    this.#port.call<FrontReport>("beat", isWanted, asUrgent).then((report) => {
      this.silentCount--;
      this.sample = report.sample;
      this.isAccepting = report.isAccepting && this.#isWanted;
      // After a later beat, it may be listening again.
      if (report.isUnused && this.silentCount === 0) this.stop();
    }, () => {});
  }

  /** Calls the worker. It is no failure if that ends meanwhile. */
  async ask(name: "renew" | "shutdown" | "idle", data?: unknown): Promise<void> {
    await this.#port.call(name, data, asUrgent).catch((error) => {
      if (!this.#port.isClosed) throw error;
    });
  }

  tellDescriptors(hasDescriptors: boolean): void {
    this.#port.note("descriptors", hasDescriptors);
  }

  /** Ends the thread. */
  stop(): void {
    this.#failure = undefined;
    this.#port.close();
  }
}
