/**
 * The transport of the etcd port: gRPC and HTTP/1.1 on top of `Deno.serve`.
 *
 * ```
 * client ─▶ Acceptor (TCP, TLS) ─▶ RelayedConnection (frames.ts) ─▶ Deno.serve on loopback ─▶ handler
 * ```
 *
 * Every HTTP/2 response with a body gets the trailer `grpc-status: 0`. So a gRPC error must be a response without a
 * body that has its status among the headers, and an open stream can only fail by erroring its body. Only
 * unexpected errors are logged then.
 *
 * Any local process can reach the inner listener, so it serves a request only if its source address is that of an
 * open connection of the relay. An address is registered before anything is sent from it, and is not used again while
 * requests of its previous connection may be queued.
 *
 * @module
 */
import { type LogFields, type Logger, mayConnect } from "../../storage/env/mod.ts";
import type { Credentials } from "../config/credentials.ts";
import type { HostPort } from "../config/values.ts";
import { ResponseBatcher } from "../http/response_batcher.ts";
import type { Handler } from "../middleware/page_access.ts";
import { problemOf } from "../wire/errors.ts";
import { Acceptor } from "./acceptor.ts";
import {
  type ConnectionHost,
  innerHost,
  RelayedConnection,
  streamCountMax,
} from "./relayed_connection.ts";

const timeoutsDefault = { tickMs: 1_000, handshakeMs: 10_000, headersMs: 10_000, idleMs: 300_000 };
const probeMs = 2_000;
/** The minimum time between two log lines of one event. */
const warnMsMin = 10_000;

/** Options of a {@linkcode Relay}. */
export interface RelayOptions {
  readonly tls: Credentials["tls"];
  readonly connectionCountMax: number;
  /** Replaces time limits, for tests. */
  readonly timeouts?: Partial<typeof timeoutsDefault>;
  readonly handle: Handler;
  /** Asked once per tick. If it returns a reason, all connections are dropped. */
  whyOverloaded?(): string | undefined;
  /** Returns the log, once there is one. */
  logger(): Logger | undefined;
}

/** Serves a handler on a port until it is shut down. */
export class Relay {
  readonly #options: RelayOptions;
  readonly #acceptor: Acceptor;
  readonly #host: ConnectionHost;
  readonly #responses = new ResponseBatcher((run) => setImmediate(run));
  readonly #connections = new Set<RelayedConnection>();
  /** By the local address of the inner socket. A closed connection stays for at least one tick. */
  readonly #byAddress = new Map<string, RelayedConnection>();
  readonly #warnedAtMs = new Map<string, number>();
  readonly #tickMs: number;
  #expiring: string[] = [];
  #inner: { readonly server: Deno.HttpServer<Deno.NetAddr>; abort(): void } | undefined;
  #timer: ReturnType<typeof setInterval> | undefined;
  #unprobedMs = 0;
  #stopped: Promise<void> | undefined;
  #drained: PromiseWithResolvers<void> | undefined;

  constructor(options: RelayOptions) {
    const timeouts = { ...timeoutsDefault, ...options.timeouts };
    this.#options = options;
    this.#tickMs = timeouts.tickMs;
    this.#host = {
      timeouts,
      innerPort: () => this.innerPort,
      claim: (address, connection) => {
        if (this.#byAddress.has(address)) return false;
        this.#byAddress.set(address, connection);
        return true;
      },
      onStreamLimit: (client) =>
        this.#warn("etcd_stream_limit", {
          client,
          limit: streamCountMax,
          advice: "further calls on this connection wait; use more connections or fewer streams",
        }),
    };
    this.#acceptor = new Acceptor({
      ...options,
      handshakeMs: timeouts.handshakeMs,
      warn: (event, fields) => this.#warn(event, fields),
      onClient: (socket, certifiedName) => {
        if (this.#inner === undefined) return void socket.destroy();
        const connection = new RelayedConnection(socket, this.#host, certifiedName);
        this.#connections.add(connection);
        socket.on("close", () => {
          this.#connections.delete(connection);
          if (this.#connections.size === 0) this.#drained?.resolve();
        });
      },
    });
  }

  /** The address that clients connect to. */
  get address(): HostPort {
    return this.#acceptor.address;
  }

  /** The port of the inner listener; 0 while there is none. */
  get innerPort(): number {
    return this.#inner?.server.addr.port ?? 0;
  }

  /** @throws if it cannot listen. */
  async listen(address: HostPort): Promise<void> {
    if (!mayConnect(innerHost)) throw new Error(`the port needs --allow-net=${innerHost}`);
    if (!mayConnect(address.host, address.port)) throw new Error("--allow-net does not cover it");
    this.#serveInner();
    this.#timer = setInterval(() => this.#tick(), this.#tickMs);
    await this.#acceptor.listen(address).catch(async (error) => {
      await this.shutdown();
      throw error;
    });
  }

  /** Uses other certificates for new connections. Open connections continue. */
  renew(tls: NonNullable<Credentials["tls"]>): void {
    this.#acceptor.renew(tls);
  }

  /** Accepts no more connections. Resolves once the open requests have been answered and all sockets are closed. */
  shutdown(): Promise<void> {
    return this.#stopped ??= this.#shutdown();
  }

  /** Closes all connections at once, and logs the reason if there is one. */
  dropConnections(reason?: string): void {
    if (reason !== undefined) this.#warn("connections_dropped", { listener: "etcd", reason });
    for (const connection of this.#connections) connection.destroy();
    if (this.#stopped !== undefined) return;
    // This also closes connections that the relay did not make. The next tick listens again.
    this.#inner?.abort();
    this.#inner = undefined;
  }

  async #shutdown(): Promise<void> {
    clearInterval(this.#timer);
    this.#acceptor.close();
    for (const connection of this.#connections) connection.closeIfUnused();
    await this.#inner?.server.shutdown();
    if (this.#connections.size > 0) await (this.#drained = Promise.withResolvers()).promise;
  }

  /** Always takes a new port: another process may have bound the previous one. */
  #serveInner(): void {
    const connections = new AbortController();
    const server = Deno.serve({
      hostname: innerHost,
      port: 0,
      signal: connections.signal,
      onListen: () => {},
      onError: (error) => {
        // The runtime also reports a body that has errored, which is how a handler fails a stream.
        if (problemOf(error).isOurs) {
          this.#options.logger()?.log("error", "handler_failed", { error: String(error) });
        }
        return new Response(null, { status: 500 });
      },
    }, (request, info) => this.#handle(request, info));
    this.#inner = { server, abort: () => connections.abort() };
    server.finished.catch(() => {
      if (this.#inner?.server !== server) return;
      this.dropConnections("connections had exhausted the file descriptors");
    });
  }

  #handle(request: Request, info: Deno.ServeHandlerInfo<Deno.NetAddr>): ReturnType<Handler> {
    const connection = this.#byAddress.get(sourceOf(info));
    if (connection?.ownsAddress !== true) {
      return new Response(null, { status: 403, headers: { connection: "close" } });
    }
    connection.began(info);
    return this.#responses.add(this.#options.handle(request, connection));
  }

  #tick(): void {
    for (const address of this.#expiring) this.#byAddress.delete(address);
    this.#expiring = [];
    for (const [address, { isClosed }] of this.#byAddress) {
      if (isClosed) this.#expiring.push(address);
    }
    for (const connection of this.#connections) connection.tick(this.#tickMs);
    this.#acceptor.tick(this.#tickMs);
    const overload = this.#options.whyOverloaded?.();
    if (overload !== undefined) return this.dropConnections(overload);
    try {
      if (this.#inner === undefined) this.#serveInner();
    } catch (error) {
      this.#warn("etcd_listen_failed", { reason: String(error) });
    }
    if ((this.#unprobedMs += this.#tickMs) < probeMs) return;
    this.#unprobedMs = 0;
    this.#acceptor.checkAccepting();
  }

  /** @returns False if the line was suppressed. */
  #warn(event: string, fields: LogFields): boolean {
    const nowMs = performance.now();
    if (nowMs - (this.#warnedAtMs.get(event) ?? -Infinity) < warnMsMin) return false;
    this.#warnedAtMs.set(event, nowMs);
    this.#options.logger()?.log("warn", event, fields);
    return true;
  }
}

function sourceOf(info: Deno.ServeHandlerInfo<Deno.NetAddr>): string {
  try {
    const { hostname, port } = info.remoteAddr;
    return `${hostname} ${port}`;
  } catch {
    // The client has already left.
    return "";
  }
}
