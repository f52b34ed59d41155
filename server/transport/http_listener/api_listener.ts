/**
 * The listener of the API, which comes back when file descriptors run out.
 *
 * Each connection takes a descriptor of the process. If none is left, the runtime's server cannot accept
 * and gives up. Its connections are then dropped, which frees their descriptors, and another server
 * listens on the same port. Clients connect again. Files and the connections between nodes stay.
 *
 * Connections that leave exactly none make no server fail, but files and other nodes need some. So the
 * listener looks ten times a second if the reserve can be held, and drops its connections if not.
 *
 * Over TLS the runtime keeps a connection whose client never says hello, until the client closes it. So
 * the port stays closed until enough descriptors are free, and leaves these to files and other nodes.
 *
 * It also drops its connections if refusing requests has not freed enough memory (`requests/admission/memory_guard.ts`).
 *
 * New certificates need another server as well. The old one accepts nothing more and finishes its
 * requests. For some milliseconds nobody can connect.
 *
 * @module
 */
import { type DescriptorReserve, type Logger, mayConnect } from "../../../storage/env/mod.ts";
import { tracing } from "../../telemetry/tracing.ts";
import { RequestError } from "../../formats/errors.ts";
import { setNoDelay } from "./no_delay.ts";
import { ResponseBatcher } from "./response_batcher.ts";

/** Certificate and key, as PEM; neither for plain HTTP. */
export interface ListenerTls {
  readonly cert?: string;
  readonly key?: string;
}

/** Options of an {@linkcode ApiListener}. */
export interface ApiListenerOptions {
  readonly hostname: string;
  /** 0 lets the system choose. */
  readonly port: number;
  readonly tls: ListenerTls;
  /** Set if other threads listen on the same port. */
  readonly isShared?: boolean;
  readonly reserve: Pick<DescriptorReserve, "fill" | "release">;
  /** Folder that the reserve opens. It may not exist yet. */
  readonly directory: string;
  handle(request: Request, info: Deno.ServeHandlerInfo<Deno.NetAddr>): Response | Promise<Response>;
  /** Asked ten times a second. If it returns true, all connections are dropped. */
  isOutOfMemory?(): boolean;
  /** Replaces {@linkcode setNoDelay} in a worker, which has to ask the main thread. */
  setNoDelay?(port: number): void;
  /** Returns the log, once there is one. */
  logger(): Logger | undefined;
}

const lookMs = 100;
const againMs = 20;
/** Time between two log lines. */
const tellMsMin = 10_000;

/** Listens until it is shut down. */
export class ApiListener {
  readonly #options: ApiListenerOptions;
  readonly #look: ReturnType<typeof setInterval>;
  readonly #responses = new ResponseBatcher((run) => setImmediate(run));
  #server: Deno.HttpServer<Deno.NetAddr>;
  /** Aborted to drop the connections of the current server. The runtime throws if that has begun to shut down. */
  #connections = new AbortController();
  #isStopping = false;
  #isRenewing = false;
  #tls: ListenerTls;
  /** The bound address once it is known, because listening on a name blocks the thread for a DNS lookup. */
  #hostname: string;
  /** Earlier servers that still answer requests. */
  readonly #retired = new Set<Promise<void>>();
  /** Set from the start of a server until the next check. */
  #isNew = false;
  #toldMs = -Infinity;

  /** @throws if it cannot listen. */
  constructor(options: ApiListenerOptions) {
    this.#options = options;
    this.#tls = options.tls;
    this.#hostname = options.hostname;
    this.#server = this.#serve(options.port);
    const { hostname, port } = this.#server.addr;
    if (mayConnect(hostname, port)) this.#hostname = hostname;
    this.#look = setInterval(() => {
      // A connection that was already in the backlog did not inherit the option.
      if (this.#isNew) this.#setNoDelay(port);
      this.#isNew = false;
      if (!options.reserve.fill(options.directory)) this.#drop();
      else if (options.isOutOfMemory?.() === true) {
        this.#tell("the process is near its memory limit");
        this.#drop();
      }
    }, lookMs);
  }

  get address(): Deno.NetAddr {
    return this.#server.addr;
  }

  /** Accepts no more connections. Resolves once the requests in work are answered. */
  async shutdown(): Promise<void> {
    this.#isStopping = true;
    clearInterval(this.#look);
    this.#options.reserve.release();
    await Promise.all([this.#server.shutdown(), ...this.#retired]);
  }

  /**
   * Uses another certificate for new connections. Resolves once it listens again.
   *
   * @throws if the runtime does not take the certificate. The old one is used again then.
   */
  async renew(tls: ListenerTls): Promise<void> {
    const [old, before] = [this.#server, this.#tls];
    const { port } = old.addr;
    this.#isRenewing = true;
    this.#connections = new AbortController();
    const ended: Promise<void> = old.shutdown().finally(() => this.#retired.delete(ended));
    this.#retired.add(ended);
    this.#tls = tls;
    let failure: unknown;
    while (this.#server === old && !this.#isStopping) {
      try {
        this.#server = this.#serve(port);
      } catch (error) {
        if (!(error instanceof Deno.errors.AddrInUse)) {
          failure = error;
          this.#tls = before;
        }
        // The port is free in a moment.
        await new Promise((resolve) => setTimeout(resolve, 1));
      }
    }
    this.#isRenewing = false;
    if (failure !== undefined) throw failure;
  }

  #serve(port: number): Deno.HttpServer<Deno.NetAddr> {
    const connections = new AbortController();
    const { logger } = this.#options;
    const handle = tracing?.withoutRuntimeSpan(this.#options.handle) ?? this.#options.handle;
    const server = Deno.serve({
      hostname: this.#hostname,
      port,
      reusePort: this.#options.isShared === true,
      ...this.#tls,
      signal: connections.signal,
      // The command line prints the one line on stdout.
      onListen: () => {},
      onError: (error) => {
        // The body of a cancelled response fails on purpose.
        const isCancelled = error instanceof RequestError && error.code === "cancelled";
        if (!isCancelled) logger()?.log("error", "handler_failed", { error: String(error) });
        return new Response(null, { status: 500 });
      },
    }, (request, info) => this.#responses.add(handle(request, info)));
    this.#connections = connections;
    this.#isNew = true;
    this.#setNoDelay(server.addr.port);
    const again = () => {
      if (this.#server !== server || this.#isRenewing || this.#isStopping) return;
      this.#drop();
      this.#tell("connections had exhausted the file descriptors");
      this.#replace(server);
    };
    server.finished.then(again, again);
    return server;
  }

  #setNoDelay(port: number): void {
    if (this.#tls.cert !== undefined) (this.#options.setNoDelay ?? setNoDelay)(port);
  }

  /** Drops all connections. The server ends by that. */
  #drop(): void {
    this.#options.reserve.release();
    this.#connections.abort();
  }

  /** Logs the loss, unless that was just done: a crowd that comes back is dropped again and again. */
  #tell(reason: string): void {
    const nowMs = performance.now();
    if (nowMs - this.#toldMs < tellMsMin) return;
    this.#toldMs = nowMs;
    this.#options.logger()?.log("warn", "connections_dropped", { reason });
  }

  /** Takes the place of a server that has ended, once enough descriptors are free. */
  #replace(lost: Deno.HttpServer<Deno.NetAddr>): void {
    // New certificates may have replaced it already.
    if (this.#server !== lost || this.#isStopping) return;
    const { reserve, directory } = this.#options;
    try {
      if (reserve.fill(directory)) {
        this.#server = this.#serve(lost.addr.port);
        return;
      }
    } catch {
      // The port of the old server is free in a moment.
    }
    reserve.release();
    setTimeout(() => this.#replace(lost), againMs);
  }
}
