/**
 * Serves HTTP/1.1 on the etcd port through a `Deno.serve` on loopback, which cannot be given an accepted socket.
 *
 * Any local process can reach the inner listener, so it serves a request only if its source address is that of an
 * open connection of the relay. An address is registered before anything is sent from it, and is not used again while
 * requests of its previous connection may be queued.
 *
 * @module
 */
import { mayConnect } from "../../storage/env/mod.ts";
import { ResponseBatcher } from "../http/response_batcher.ts";
import type { Handler } from "../middleware/page_access.ts";
import {
  type ConnectionHost,
  type ConnectionTimeouts,
  innerHost,
  type RelayedConnection,
} from "./relayed_connection.ts";

/** Options of a {@linkcode Relay}. */
export interface RelayOptions {
  readonly timeouts: ConnectionTimeouts;
  readonly handle: Handler;
  /** Called if a handler or the body of its response fails. */
  onError(error: unknown): void;
  /** Called if the inner listener has stopped for lack of file descriptors. */
  onExhausted(): void;
}

/** The inner listener, and the connections that may use it. */
export class Relay implements ConnectionHost {
  readonly timeouts: ConnectionTimeouts;
  readonly #options: RelayOptions;
  readonly #responses = new ResponseBatcher((run) => setImmediate(run));
  /** By the local address of the inner socket. A closed connection stays for at least one tick. */
  readonly #byAddress = new Map<string, RelayedConnection>();
  #expiring: string[] = [];
  #inner: { readonly server: Deno.HttpServer<Deno.NetAddr>; abort(): void } | undefined;

  constructor(options: RelayOptions) {
    this.timeouts = options.timeouts;
    this.#options = options;
  }

  /** Returns the port of the inner listener; 0 while there is none. */
  innerPort(): number {
    return this.#inner?.server.addr.port ?? 0;
  }

  claim(address: string, connection: RelayedConnection): boolean {
    if (this.#byAddress.has(address)) return false;
    this.#byAddress.set(address, connection);
    return true;
  }

  /** Stops listening, and resolves once the open requests have been answered. */
  async shutdown(): Promise<void> {
    await this.#inner?.server.shutdown();
  }

  /** Stops listening, and closes all inner connections, including those of other processes. */
  abort(): void {
    this.#inner?.abort();
    this.#inner = undefined;
  }

  /** Forgets the addresses of closed connections. */
  tick(): void {
    for (const address of this.#expiring) this.#byAddress.delete(address);
    this.#expiring = [];
    for (const [address, { isClosed }] of this.#byAddress) {
      if (isClosed) this.#expiring.push(address);
    }
  }

  /** Always takes a new port: another process may have bound the previous one. @throws if it cannot listen. */
  listen(): void {
    if (!mayConnect(innerHost)) throw new Error(`the port needs --allow-net=${innerHost}`);
    const connections = new AbortController();
    const server = Deno.serve({
      hostname: innerHost,
      port: 0,
      signal: connections.signal,
      onListen: () => {},
      onError: (error) => {
        this.#options.onError(error);
        return new Response(null, { status: 500 });
      },
    }, (request, info) => this.#handle(request, info));
    this.#inner = { server, abort: () => connections.abort() };
    server.finished.catch(() => {
      if (this.#inner?.server === server) this.#options.onExhausted();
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
