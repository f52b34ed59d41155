/**
 * The transport of the etcd port. The first bytes of a connection select its protocol.
 *
 * ```
 * Acceptor (TCP, TLS) ─┬─ HTTP/2 ───▶ Http2Connection ─▶ Http2Call ────┬─▶ handler
 *                      └─ HTTP/1.1 ─▶ Relay ─▶ Deno.serve on loopback ─┘
 * ```
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import { type LogFields, type Logger, mayConnect } from "../../storage/env/mod.ts";
import type { Credentials } from "../config/credentials.ts";
import type { HostPort } from "../config/values.ts";
import { Http2Connection } from "../http2/connection.ts";
import { ConnectionError, preface } from "../http2/frames.ts";
import { MemoryAccount, MemoryBudget } from "../http2/memory.ts";
import type { Handler } from "../middleware/page_access.ts";
import { problemOf } from "../wire/errors.ts";
import { Acceptor, clientName } from "./acceptor.ts";
import { type CallHost, Http2Call } from "./http2_call.ts";
import { Relay } from "./relay.ts";
import { RelayedConnection } from "./relayed_connection.ts";

const timeoutsDefault = { tickMs: 1_000, handshakeMs: 10_000, headersMs: 10_000, idleMs: 300_000 };
const probeMs = 2_000;
/** The minimum time between two log lines of one event. */
const warnMsMin = 10_000;
/** No request of HTTP/1.1 has this method. */
const http2Start = preface.slice(0, "PRI ".length);
/** The memory budget until the node has started. */
const initialBudgetBytes = 16 * 1_048_576;

/** Options of an {@linkcode EtcdListener}. */
export interface ListenerOptions {
  readonly tls: Credentials["tls"];
  readonly connectionCountMax: number;
  /** For each HTTP/2 connection. */
  readonly streamCountMax: number;
  /** Replaces time limits, for tests. */
  readonly timeouts?: Partial<typeof timeoutsDefault>;
  readonly handle: Handler;
  /** Asked once per tick. If it returns a reason, all connections are dropped. */
  whyOverloaded?(): string | undefined;
  /** Returns the log, once there is one. */
  logger(): Logger | undefined;
}

/** A connection of either protocol, or of one that is not known yet. */
type Client = Pick<Http2Connection, "tick" | "shutdown" | "destroy">;

/** Serves a handler on a port until it is shut down. */
export class EtcdListener {
  readonly memory: MemoryBudget = new MemoryBudget(initialBudgetBytes);
  readonly relay: Relay;
  readonly #options: ListenerOptions;
  readonly #timeouts: typeof timeoutsDefault;
  readonly #acceptor: Acceptor;
  readonly #clients = new Map<Socket, Client>();
  readonly #warnedAtMs = new Map<string, number>();
  #timer: ReturnType<typeof setInterval> | undefined;
  #unprobedMs = 0;
  #stopped: Promise<void> | undefined;
  #drained: PromiseWithResolvers<void> | undefined;

  constructor(options: ListenerOptions) {
    const timeouts = this.#timeouts = { ...timeoutsDefault, ...options.timeouts };
    this.#options = options;
    this.relay = new Relay({
      timeouts,
      handle: options.handle,
      onError: (error) => this.#logFailure(error),
      onExhausted: () => this.dropConnections("connections had exhausted the file descriptors"),
    });
    this.#acceptor = new Acceptor({
      ...options,
      handshakeMs: timeouts.handshakeMs,
      warn: (event, fields) => this.#warn(event, fields),
      onClient: (socket, certifiedName) => this.#accept(socket, certifiedName),
    });
  }

  /** The address that clients connect to. */
  get address(): HostPort {
    return this.#acceptor.address;
  }

  /** @throws if it cannot listen. */
  async listen(address: HostPort): Promise<void> {
    this.relay.listen();
    this.#timer = setInterval(() => this.#tick(), this.#timeouts.tickMs);
    try {
      if (!mayConnect(address.host, address.port)) throw new Error("--allow-net does not cover it");
      await this.#acceptor.listen(address);
    } catch (error) {
      await this.shutdown();
      throw error;
    }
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
    for (const client of this.#clients.values()) client.destroy();
    // The next tick listens again.
    if (this.#stopped === undefined) this.relay.abort();
    else clearInterval(this.#timer);
  }

  async #shutdown(): Promise<void> {
    this.#acceptor.close();
    for (const client of this.#clients.values()) client.shutdown();
    await this.relay.shutdown();
    if (this.#clients.size > 0) await (this.#drained = Promise.withResolvers()).promise;
    clearInterval(this.#timer);
  }

  #accept(socket: Socket, certifiedName: string | undefined): void {
    const destroy = (): void => void socket.destroy();
    if (this.relay.innerPort() === 0) return destroy();
    let waitedMs = 0;
    const tick = (elapsedMs: number): void => {
      if ((waitedMs += elapsedMs) > this.#timeouts.headersMs) destroy();
    };
    this.#clients.set(socket, { tick, destroy, shutdown: destroy });
    socket.on("error", destroy).on("close", () => {
      this.#clients.delete(socket);
      if (this.#clients.size === 0) this.#drained?.resolve();
    });
    const detect = (first: Buffer): void => {
      const start = first.toString("latin1", 0, http2Start.length);
      if (socket.destroyed) return;
      if (start === http2Start) this.#serveHttp2(socket, certifiedName).receive(first);
      else if (http2Start.startsWith(start)) {
        socket.once("data", (next: Buffer) => detect(Buffer.concat([first, next])));
      } else {
        const options = { first, certifiedName, memory: this.#accountOf(socket) };
        this.#clients.set(socket, new RelayedConnection(socket, this.relay, options));
      }
    };
    socket.once("data", detect);
  }

  #serveHttp2(socket: Socket, certifiedName: string | undefined): Http2Connection {
    const { handle, streamCountMax } = this.#options;
    const client = clientName(socket);
    const memory = this.#accountOf(socket);
    const remoteAddr = { hostname: socket.remoteAddress ?? "" };
    const host: CallHost = {
      connection: { remoteAddr, certifiedName, memory, isHttp2: true },
      handle,
      onError: (error) => {
        if (!(error instanceof ConnectionError)) return this.#logFailure(error);
        this.#warn("etcd_protocol_error", { client, reason: error.message });
      },
    };
    const connection = new Http2Connection(socket, {
      ...this.#timeouts,
      streamCountMax,
      memory,
      onStream: (stream) => new Http2Call(stream).serve(host),
      onStreamLimit: (limit) => {
        const advice = "use fewer streams, or raise --watches-max and --memory-limit";
        this.#warn("etcd_stream_limit", { client, limit, advice });
      },
      onError: host.onError,
    });
    this.#clients.set(socket, connection);
    socket.on("data", (chunk: Buffer) => connection.receive(chunk));
    return connection;
  }

  #accountOf(socket: Socket): MemoryAccount {
    const client = clientName(socket);
    return new MemoryAccount(this.memory, () => this.#warn("etcd_buffers_full", { client }));
  }

  #tick(): void {
    const { tickMs } = this.#timeouts;
    for (const client of this.#clients.values()) client.tick(tickMs);
    if (this.#stopped !== undefined) return;
    this.memory.tick();
    this.relay.tick();
    this.#acceptor.tick(tickMs);
    const overload = this.#options.whyOverloaded?.();
    if (overload !== undefined) return this.dropConnections(overload);
    try {
      if (this.relay.innerPort() === 0) this.relay.listen();
    } catch (error) {
      this.#warn("etcd_listen_failed", { reason: String(error) });
    }
    if ((this.#unprobedMs += tickMs) < probeMs) return;
    this.#unprobedMs = 0;
    this.#acceptor.checkAccepting();
  }

  #logFailure(error: unknown): void {
    if (!problemOf(error).isOurs) return;
    this.#options.logger()?.log("error", "handler_failed", { error: String(error) });
  }

  #warn(event: string, fields: LogFields): void {
    const nowMs = performance.now();
    if (nowMs - (this.#warnedAtMs.get(event) ?? -Infinity) < warnMsMin) return;
    this.#warnedAtMs.set(event, nowMs);
    this.#options.logger()?.log("warn", event, fields);
  }
}
