/**
 * The transport of the etcd port. The first bytes of a connection select its protocol.
 *
 * ```
 * Acceptor (TCP, TLS) ─▶ Http2Connection or Http1Connection ─▶ ServedStream ─▶ handler
 * ```
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import { type LogFields, type Logger, mayConnect } from "../../../storage/env/mod.ts";
import type { Credentials } from "../../config/credentials.ts";
import type { HostPort } from "../../config/values.ts";
import { Http2Connection, type Http2Options } from "../../transport/etcd_http2/connection.ts";
import { ConnectionError, preface } from "../../transport/etcd_http2/frames.ts";
import { MemoryAccount, MemoryBudget } from "../../transport/etcd_http2/memory.ts";
import type { Connection } from "../../requests/exchange/exchange.ts";
import type { Handler } from "../../requests/exchange/page_access.ts";
import { Acceptor, type AcceptorOptions, clientName } from "./acceptor.ts";
import { Http1Connection } from "./http1.ts";
import { type CallHost, ServedStream } from "./served_stream.ts";

const timeoutsDefault = { tickMs: 1_000, handshakeMs: 10_000, headersMs: 10_000, idleMs: 300_000 };
const probeMs = 2_000;
/** The minimum time between two log lines of one event. */
const warnMsMin = 10_000;
/** No request of HTTP/1.1 has this method. */
const http2Start = preface.slice(0, "PRI ".length);
/** The memory budget until the node has started, and its minimum. */
const initialBudgetBytes = 16 * 1_048_576;

/** Options of an {@linkcode EtcdListener}. */
export interface ListenerOptions extends Pick<AcceptorOptions, "reserve" | "onCertificate"> {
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
  /** While set, connections wait without a response, except those of probes. gRPC clients then use other nodes. */
  isHolding = false;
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
    if (!mayConnect(address.host, address.port)) throw new Error("--allow-net does not cover it");
    await this.#acceptor.listen(address);
    this.#timer = setInterval(() => this.#tick(), this.#timeouts.tickMs);
  }

  /** Ends `isHolding`, and serves the connections that wait. */
  release(): void {
    this.isHolding = false;
    for (const socket of this.#clients.keys()) socket.resume();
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
    if (this.#stopped !== undefined) clearInterval(this.#timer);
  }

  async #shutdown(): Promise<void> {
    this.#acceptor.close();
    for (const client of this.#clients.values()) client.shutdown();
    if (this.#clients.size > 0) await (this.#drained = Promise.withResolvers()).promise;
    clearInterval(this.#timer);
  }

  #accept(socket: Socket, certifiedName: string | undefined): void {
    const destroy = (): void => void socket.destroy();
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
      if (this.isHolding && start !== "GET " && start !== "HEAD") {
        return socket.pause().once("data", detect).unshift(first);
      }
      const isHttp2 = http2Start.startsWith(start);
      if (isHttp2 && start !== http2Start) {
        return void socket.once("data", (next: Buffer) => detect(Buffer.concat([first, next])));
      }
      const connection = this.#serve(socket, { certifiedName, isHttp2 });
      this.#clients.set(socket, connection);
      socket.on("data", (chunk: Buffer) => connection.receive(chunk));
      connection.receive(first);
    };
    socket.once("data", detect);
  }

  #serve(
    socket: Socket,
    { certifiedName, isHttp2 }: Pick<Connection, "certifiedName" | "isHttp2">,
  ): Http1Connection | Http2Connection {
    const { handle, streamCountMax } = this.#options;
    const client = clientName(socket);
    const memory = new MemoryAccount(
      this.memory,
      () => this.#warn("etcd_buffers_full", { client }),
    );
    const remoteAddr = { hostname: socket.remoteAddress ?? "" };
    const host: CallHost = {
      connection: { remoteAddr, certifiedName, memory, isHttp2 },
      handle,
      onError: (error) => {
        if (error instanceof ConnectionError) {
          this.#warn("etcd_protocol_error", { client, reason: error.message });
        } else this.#options.logger()?.log("error", "handler_failed", { error: String(error) });
      },
    };
    const options: Http2Options = {
      ...this.#timeouts,
      streamCountMax,
      memory,
      onStream: (stream) => new ServedStream(stream).serve(host),
      onStreamLimit: (limit) => {
        const advice = "use fewer streams, or raise --watches-max and --memory-limit";
        this.#warn("etcd_stream_limit", { client, limit, advice });
      },
      onError: host.onError,
    };
    return isHttp2 ? new Http2Connection(socket, options) : new Http1Connection(socket, options);
  }

  #tick(): void {
    const { tickMs } = this.#timeouts;
    for (const client of this.#clients.values()) client.tick(tickMs);
    if (this.#stopped !== undefined) return;
    this.memory.tick();
    this.#acceptor.tick(tickMs);
    const overload = this.#options.whyOverloaded?.();
    if (overload !== undefined) return this.dropConnections(overload);
    if ((this.#unprobedMs += tickMs) < probeMs) return;
    this.#unprobedMs = 0;
    this.#acceptor.checkAccepting();
  }

  #warn(event: string, fields: LogFields): void {
    const nowMs = performance.now();
    if (nowMs - (this.#warnedAtMs.get(event) ?? -Infinity) < warnMsMin) return;
    this.#warnedAtMs.set(event, nowMs);
    this.#options.logger()?.log("warn", event, fields);
  }
}
