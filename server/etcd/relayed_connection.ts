/**
 * One client of the etcd port, piped to the loopback listener with backpressure in both directions.
 *
 * @module
 */
import { randomInt } from "node:crypto";
import { connect, type Socket } from "node:net";
import { mayConnect } from "../../storage/env/mod.ts";
import type { Connection } from "../middleware/exchange.ts";
import { clientName } from "./acceptor.ts";
import { FrameRewriter } from "./frames.ts";

/** The address of the inner listener. */
export const innerHost = "127.0.0.1";
/** The limit of concurrent HTTP/2 streams that `Deno.serve` announces. It cannot be configured. */
export const streamCountMax = 200;

/** Time limits of a connection. */
export interface ConnectionTimeouts {
  /** For the first request headers or the HTTP/2 preface, and for any later headers once they have begun. */
  readonly headersMs: number;
  /** Without traffic, if no request is open or the client does not read. */
  readonly idleMs: number;
}

/** What a connection needs from its relay. */
export interface ConnectionHost {
  readonly timeouts: ConnectionTimeouts;
  innerPort(): number;
  /** Registers the local address of an inner socket. Returns false if it was in use too recently. */
  claim(address: string, connection: RelayedConnection): boolean;
  /** Reports a client with `streamCountMax` streams. Returns false to be called again later. */
  onStreamLimit(client: string): boolean;
}

/** Relays a connection, and describes its client to the handler. */
export class RelayedConnection implements Connection {
  readonly remoteAddr: { readonly hostname: string };
  readonly certifiedName: string | undefined;
  readonly #host: ConnectionHost;
  readonly #client: Socket;
  readonly #frames = new FrameRewriter();
  #inner: Socket | undefined;
  #isClosed = false;
  #streamLimit: "below" | "reached" | "reported" = "below";
  /** These three follow HTTP/1.1 through the handler, so that the relay need not parse it. */
  #requestCount = 0;
  #openRequestCount = 0;
  #isRequestPending = true;
  #quietMs = 0;
  #incompleteMs = 0;
  #lastProgress = 0;

  constructor(client: Socket, host: ConnectionHost, certifiedName?: string) {
    this.remoteAddr = { hostname: client.remoteAddress ?? "" };
    this.certifiedName = certifiedName;
    this.#host = host;
    this.#client = client;
    client.on("error", () => this.destroy());
    client.on("close", () => this.destroy());
    // A silent client, such as a TCP health check, needs no inner connection.
    client.once("data", (first: Uint8Array) => {
      client.pause();
      this.#dial(first);
    });
  }

  get isHttp2(): boolean {
    return this.#frames.protocol === "http2";
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Tells whether a request from the inner socket's address can be attributed to this client. */
  get ownsAddress(): boolean {
    if (this.#isClosed) return false;
    if (this.certifiedName === undefined) return true;
    // A reset frees the port at once, and a paused socket does not notice it. `remotePort` is cached.
    const inner = this.#inner as { _handle?: { getpeername?(out: object): number } } | undefined;
    return (inner?._handle?.getpeername?.({}) ?? 0) === 0;
  }

  /** Notes a request that has reached the handler. */
  began(info: { readonly completed: Promise<void> }): void {
    if (this.isHttp2) return;
    this.#isRequestPending = false;
    this.#requestCount++;
    this.#openRequestCount++;
    const ended = (): void => void this.#openRequestCount--;
    info.completed.then(ended, ended);
  }

  /** Applies the time limits. It counts ticks, so that a stalled event loop is not held against the client. */
  tick(elapsedMs: number): void {
    const { headersMs, idleMs } = this.#host.timeouts;
    const [client, frames] = [this.#client, this.#frames];
    const progress = frames.progress + this.#requestCount;
    const isIncomplete = this.isHttp2 ? frames.isIncomplete : this.#isRequestPending;
    const isStuck = isIncomplete && progress === this.#lastProgress && !client.isPaused();
    this.#lastProgress = progress;
    this.#incompleteMs = isStuck ? this.#incompleteMs + elapsedMs : 0;
    this.#quietMs += elapsedMs;
    this.#reportStreamLimit();
    if (this.#incompleteMs > headersMs) return this.destroy();
    if (this.#quietMs <= idleMs) return;
    if (this.#isClosed || client.writableLength > 0) return this.destroy();
    if (frames.streamCount + this.#openRequestCount > 0) return;
    if (this.isHttp2) client.write(frames.goAway());
    this.#end();
  }

  /** Closes the connection unless it has reached the inner listener, which then ends it. */
  closeIfUnused(): void {
    if (this.#inner === undefined || this.#inner.connecting) this.destroy();
  }

  /** Closes both sockets at once. */
  destroy(): void {
    this.#isClosed = true;
    this.#inner?.destroy();
    this.#client.destroy();
  }

  /** Closes the connection once the client has been sent what is buffered. */
  #end(): void {
    this.#isClosed = true;
    this.#inner?.destroy();
    if (!this.#client.destroyed) this.#client.destroySoon();
  }

  #dial(first: Uint8Array): void {
    if (this.#isClosed) return;
    const localAddress = this.certifiedName === undefined ? undefined : randomLoopbackAddress();
    const inner = connect({ host: innerHost, port: this.#host.innerPort(), localAddress });
    this.#inner = inner;
    const end = (): void => void (this.#inner === inner && this.#end());
    inner.on("error", end).on("end", end).on("close", end);
    // Nothing is written before the address is registered, so no request can arrive before that.
    inner.once("connect", () => {
      if (this.#host.claim(`${inner.localAddress} ${inner.localPort}`, this)) {
        return this.#pipe(inner, first);
      }
      inner.destroy();
      this.#dial(first);
    });
  }

  #pipe(inner: Socket, first: Uint8Array): void {
    const [client, frames] = [this.#client, this.#frames];
    const forward = (chunk: Uint8Array): void => {
      if (this.#isClosed) return;
      this.#quietMs = 0;
      if (this.#openRequestCount === 0) this.#isRequestPending = true;
      frames.fromClient(chunk);
      if (!inner.write(chunk)) client.pause();
      if (frames.streamCount < streamCountMax || this.#streamLimit !== "below") return;
      this.#streamLimit = "reached";
      this.#reportStreamLimit();
    };
    inner.setNoDelay(true);
    inner.on("data", (chunk: Uint8Array) => {
      if (this.#isClosed) return;
      this.#quietMs = 0;
      if (!client.write(frames.fromServer(chunk))) inner.pause();
    });
    inner.on("drain", () => client.resume());
    client.on("drain", () => inner.resume());
    client.on("data", forward).resume();
    forward(first);
  }

  #reportStreamLimit(): void {
    if (this.#streamLimit !== "reached") return;
    if (this.#host.onStreamLimit(clientName(this.#client))) this.#streamLimit = "reported";
  }
}

/**
 * Returns a source address that other local processes cannot predict, where the system and the permissions allow it.
 * With a fixed one, they could leave a request behind on a port that the relay is about to be given.
 */
function randomLoopbackAddress(): string | undefined {
  const address = `127.${randomInt(1, 255)}.${randomInt(256)}.${randomInt(1, 255)}`;
  return Deno.build.os === "linux" && mayConnect(address) ? address : undefined;
}
