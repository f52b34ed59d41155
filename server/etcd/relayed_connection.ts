/**
 * One HTTP/1.1 client of the etcd port, piped to the loopback listener with backpressure in both directions.
 *
 * @module
 */
import { randomInt } from "node:crypto";
import { connect, type Socket } from "node:net";
import { mayConnect } from "../../storage/env/mod.ts";
import type { Holder, MemoryAccount } from "../http2/memory.ts";
import type { Connection } from "../middleware/exchange.ts";

/** The address of the inner listener. */
export const innerHost = "127.0.0.1";

/** Time limits of a connection. */
export interface ConnectionTimeouts {
  /** For the first request headers, and for any later headers once they have begun. */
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
}

/** What the listener knows about a client. */
export interface RelayedOptions {
  /** The bytes that it has already read. */
  readonly first: Uint8Array;
  readonly certifiedName: string | undefined;
  readonly memory: Pick<MemoryAccount, "hold">;
}

/** Relays a connection, and describes its client to the handler. */
export class RelayedConnection implements Connection {
  readonly remoteAddr: { readonly hostname: string };
  readonly certifiedName: string | undefined;
  readonly memory: Pick<MemoryAccount, "hold">;
  readonly #host: ConnectionHost;
  readonly #client: Socket;
  #inner: Socket | undefined;
  #isClosed = false;
  /** These three follow HTTP/1.1 through the handler, so that the relay need not parse it. */
  #requestCount = 0;
  #openRequestCount = 0;
  #isRequestPending = true;
  #quietMs = 0;
  #incompleteMs = 0;
  #lastProgress = 0;

  constructor(
    client: Socket,
    host: ConnectionHost,
    { first, certifiedName, memory }: RelayedOptions,
  ) {
    this.remoteAddr = { hostname: client.remoteAddress ?? "" };
    this.certifiedName = certifiedName;
    this.#host = host;
    this.#client = client;
    client.on("error", () => this.destroy());
    client.on("close", () => this.destroy());
    // There is one request at a time, and only closing frees what the runtime has taken of its response.
    let current: Holder | undefined;
    const shed = (): void => {
      current?.shed();
      this.destroy();
    };
    const own: Holder = { shed };
    this.memory = {
      hold(holder, sizeBytes) {
        current = holder;
        memory.hold(own, sizeBytes);
      },
    };
    client.pause();
    this.#dial(first);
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
    this.#isRequestPending = false;
    this.#requestCount++;
    this.#openRequestCount++;
    const ended = (): void => void this.#openRequestCount--;
    info.completed.then(ended, ended);
  }

  /** Applies the time limits. It counts ticks, so that a stalled event loop is not held against the client. */
  tick(elapsedMs: number): void {
    const { headersMs, idleMs } = this.#host.timeouts;
    const client = this.#client;
    const progress = this.#requestCount;
    const isStuck = this.#isRequestPending && progress === this.#lastProgress && !client.isPaused();
    this.#lastProgress = progress;
    this.#incompleteMs = isStuck ? this.#incompleteMs + elapsedMs : 0;
    this.#quietMs += elapsedMs;
    if (this.#incompleteMs > headersMs) return this.destroy();
    if (this.#quietMs <= idleMs) return;
    if (this.#isClosed || client.writableLength > 0) return this.destroy();
    if (this.#openRequestCount === 0) this.#end();
  }

  /** Closes the connection unless it has reached the inner listener, which then ends it. */
  shutdown(): void {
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
    const client = this.#client;
    const forward = (chunk: Uint8Array): void => {
      if (this.#isClosed) return;
      this.#quietMs = 0;
      if (this.#openRequestCount === 0) this.#isRequestPending = true;
      if (!inner.write(chunk)) client.pause();
    };
    inner.setNoDelay(true);
    inner.on("data", (chunk: Uint8Array) => {
      if (this.#isClosed) return;
      this.#quietMs = 0;
      if (!client.write(chunk)) inner.pause();
    });
    inner.on("drain", () => client.resume());
    client.on("drain", () => inner.resume());
    client.on("data", forward).resume();
    forward(first);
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
