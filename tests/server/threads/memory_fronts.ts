/**
 * Fronts in the thread of a test, over real ports. Requests go to them in turns.
 *
 * @module
 */
import type { Handler } from "../../../server/requests/exchange/page_access.ts";
import type { RequestServer } from "../../../server/requests/pipeline/request_server.ts";
import type { Commons } from "../../../server/requests/context/commons.ts";
import { Front } from "../../../server/threads/front.ts";
import { FrontHost } from "../../../server/threads/front_host.ts";
import { Port, portEnds } from "../../../server/transport/thread_channels/port.ts";
import { serveDatabase } from "../../../server/threads/served_database.ts";
import type { Database } from "../../../server/node/mod.ts";
import type { Clock } from "../../../storage/env/mod.ts";

const openFronts: MemoryFronts[] = [];

/** Ends all fronts of this isolate. An open port keeps its application and all its data in memory. */
export function closeMemoryFronts(): void {
  for (const fronts of openFronts.splice(0)) {
    for (const { port } of fronts.all) port.close();
    fronts.deliver();
  }
}

/** The fronts of an application. */
export class MemoryFronts {
  readonly host: FrontHost;
  readonly all: { readonly front: Front; readonly port: Port }[] = [];
  /** While it is set, nothing crosses a port. */
  isHeld = false;
  readonly #server: RequestServer;
  readonly #due: (() => void)[] = [];
  readonly #fatal = new Set<string>();
  #isDelivering = false;
  #turn = 0;

  constructor(server: RequestServer, commons: Commons, handle: Handler) {
    const { database, clock, closing, cluster } = server.context;
    // Tests jump over days, and count timers. The state is told before each request instead.
    const quiet: Clock = Object.assign(Object.create(clock), {
      monotonicMs: () => clock.monotonicMs(),
      setTimer: () => ({ cancel() {} }),
    });
    const serve = (port: Port) =>
      serveDatabase(port, { database: database as Database, clock: quiet });
    this.#server = server;
    openFronts.push(this);
    this.host = new FrontHost({ server, commons, handle, serve });
    for (let number = 1; number <= commons.frontCount; number++) this.start(number);
    closing.addEventListener("abort", () => this.deliver());
    cluster.onAccess(() => this.deliver());
    const renew = server.authenticator.renew.bind(server.authenticator);
    server.authenticator.renew = (tokens) => {
      renew(tokens);
      this.host.renew(tokens);
      this.deliver();
    };
    const statistics = server.statistics.bind(server);
    server.statistics = () => {
      this.#gather();
      return statistics();
    };
  }

  /** Starts a front, also in the place of one that has ended. */
  start(number: number, clock: Clock = this.#server.context.clock): void {
    // The data thread has told of a broken invariant before its front hears of it.
    const onFatal = (error: unknown) => {
      if (!this.#fatal.has(String(error))) this.#server.context.onFatal(error);
      this.#fatal.add(String(error));
    };
    const defer = (run: () => void) => {
      this.#due.push(run);
      queueMicrotask(() => this.deliver());
    };
    const [near, port] = portEnds().map((end) => new Port(end, onFatal, defer));
    const { setup } = this.host.add(near, number);
    this.all[number - 1] = { front: new Front({ setup, ports: [port], clock, onFatal }), port };
    this.deliver();
  }

  /** Delivers all messages that wait. */
  deliver(): void {
    if (this.isHeld || this.#isDelivering) return;
    this.#isDelivering = true;
    try {
      while (this.#due.length > 0) this.#due.shift()?.();
    } finally {
      this.#isDelivering = false;
    }
  }

  /** Sends the state to all fronts, as a real node does on a timer. */
  tell(): void {
    this.host.tell();
    for (const { database } of this.host.fronts.values()) database?.tell();
    this.deliver();
  }

  readonly handle: Handler = async (request, connection) => {
    // A test changes cluster and database by hand.
    this.tell();
    const answering = this.all[this.#turn++ % this.all.length].front.handle(request, connection);
    this.deliver();
    const response = await answering;
    this.#gather();
    return response;
  };

  #gather(): void {
    for (const { front } of this.all) front.tellFigures();
    this.deliver();
  }
}
