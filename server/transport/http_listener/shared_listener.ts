/**
 * One thread's part of a port that several threads share. The thread can leave the port without interrupting a request.
 *
 * The runtime cannot pass a connection to another thread. Closing a listener interrupts HTTP/1.1 uploads, and drops the
 * connections whose next request it has not read yet. So a thread that leaves first _drains_:
 *
 *  1. Its responses carry `Connection: close`. Each HTTP/1.1 client reconnects, until the kernel picks another thread.
 *  2. It closes its listener once no such request is in progress, and neither one nor a new connection has arrived for
 *     a while. That closes the connections that were idle all the time, and sends `GOAWAY` over HTTP/2.
 *  3. Watches continue until they end.
 *
 * Threads take step 2 one at a time. The clients of one reconnect at once, and a second listener that closed then would
 * reset those in its backlog. So each closing begins the quiet time of the other threads again. The runtime also sends
 * `GOAWAY` before it closes the socket, so the quickest clients can still be reset in this listener's own backlog.
 *
 * Step 2 also waits for downloads. After a `GOAWAY`, the runtime closes the socket as soon as the kernel has the last
 * byte. The client's next flow control frame then resets the connection, which discards the bytes that are unsent. The
 * runtime does not tell when they have left, so the minimum time of a drain begins again after a download.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { ApiListener, type ApiListenerOptions, type ListenerTls } from "./api_listener.ts";

/** When a draining listener may close. */
export interface DrainLimits {
  /** A connection that is used within this time is told to close, and so is never closed under its client. */
  readonly drainMsMin: number;
  /** The time without HTTP/1.1 requests and new connections. */
  readonly quietMs: number;
}

/** The requests since the last call of `takeTraffic`. */
export interface Traffic {
  readonly requestCount: number;
  /** The connections of the first few requests. */
  readonly connectionCount: number;
}

/** Options of a {@linkcode SharedListener}. */
export interface SharedListenerOptions extends ApiListenerOptions {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly limits: DrainLimits;
  /** One number that all threads of the port share: how often a drain has closed a listener. */
  readonly closings: Int32Array;
  /** Tells whether this thread is sending a response in pieces that will end by itself. */
  hasDownloads(): boolean;
  /** Called when the listener closes. */
  onClosed(): void;
}

interface Drain {
  /** The start of the drain, or the last check that found a download. */
  startMs: number;
  checkedAtMs: number;
  /** The time without activity that the checks have observed. */
  quietMs: number;
  /** The shared count of closings at the last check. */
  closingCount: number;
  /** The HTTP/2 connections that have sent a request. */
  readonly known: Set<string>;
  /** Set once one of them has sent another. Only closing moves such a connection. */
  hasHttp2: boolean;
}

type Connection = Deno.ServeHandlerInfo<Deno.NetAddr>;

const sampledCountMax = 64;
const quietCheckCountMin = 4;
/** Far fewer than a client has ports, so that a reused port counts as a new connection. */
const knownCountMax = 1_024;

/** Listens from the first call of `accept`. */
export class SharedListener {
  readonly #options: SharedListenerOptions;
  /** Closed listeners that still have connections. */
  readonly #closing = new Set<Promise<void>>();
  readonly #sampled = new Set<string>();
  #listener: ApiListener | undefined;
  #tls: ListenerTls;
  #drain: Drain | undefined;
  #requestCount = 0;
  /** HTTP/1.1 requests without a response. */
  #pendingCount = 0;

  constructor(options: SharedListenerOptions) {
    this.#options = options;
    this.#tls = options.tls;
  }

  /** True while it listens and keeps its connections. */
  get isAccepting(): boolean {
    return this.#listener !== undefined && this.#drain === undefined;
  }

  /** True while it neither listens nor has a connection. */
  get isClosed(): boolean {
    return this.#listener === undefined && this.#closing.size === 0;
  }

  /** Listens, and ends a drain. @throws if it cannot listen. */
  accept(): void {
    this.#listener ??= new ApiListener({
      ...this.#options,
      tls: this.#tls,
      isShared: true,
      handle: this.#handle,
    });
    this.#drain = undefined;
  }

  /**
   * Begins or continues a drain. Call it periodically, and only while another thread accepts.
   *
   * @param mustClose If false, it closes only to move HTTP/2 connections, and otherwise keeps its idle ones.
   */
  drain(mustClose: boolean): void {
    if (this.#listener === undefined) return;
    const { clock, closings, limits: { drainMsMin, quietMs } } = this.#options;
    const nowMs = clock.monotonicMs();
    const closingCount = Atomics.load(closings, 0);
    const drain = this.#drain ??= {
      startMs: nowMs,
      checkedAtMs: nowMs,
      quietMs: 0,
      closingCount,
      known: new Set(),
      hasHttp2: false,
    };
    // After a pause of this thread, requests may be waiting unread.
    drain.quietMs += Math.min(nowMs - drain.checkedAtMs, quietMs / quietCheckCountMin);
    drain.checkedAtMs = nowMs;
    if (drain.closingCount !== closingCount) drain.quietMs = 0;
    drain.closingCount = closingCount;
    if (this.#options.hasDownloads()) drain.startMs = nowMs;
    const isQuiet = this.#pendingCount === 0 && drain.quietMs > quietMs;
    const isDue = nowMs - drain.startMs >= drainMsMin && (mustClose || drain.hasHttp2);
    if (!isQuiet || !isDue) return;
    const isFirst =
      Atomics.compareExchange(closings, 0, closingCount, closingCount + 1) === closingCount;
    if (isFirst) this.close();
  }

  /** Closes the listener at once. */
  close(): void {
    if (this.#listener === undefined) return;
    const closing: Promise<void> = this.#listener.shutdown().catch(() => {})
      .finally(() => this.#closing.delete(closing));
    this.#closing.add(closing);
    this.#listener = undefined;
    this.#options.onClosed();
  }

  /** Closes the listener at once. Resolves when its connections have ended. */
  async shutdown(): Promise<void> {
    this.close();
    await Promise.all(this.#closing);
  }

  /** Uses another certificate, now or when it listens again. @throws as `ApiListener.renew` does. */
  async renew(tls: ListenerTls): Promise<void> {
    this.#tls = tls;
    await this.#listener?.renew(tls);
  }

  takeTraffic(): Traffic {
    const traffic = { requestCount: this.#requestCount, connectionCount: this.#sampled.size };
    this.#requestCount = 0;
    this.#sampled.clear();
    return traffic;
  }

  readonly #handle = (request: Request, connection: Connection): Response | Promise<Response> => {
    if (this.#requestCount++ < sampledCountMax) this.#sampled.add(nameOf(connection));
    if (this.#drain !== undefined) noteActivity(this.#drain, request, connection);
    const response = this.#options.handle(request, connection);
    if (!(response instanceof Promise)) {
      if (this.#drain !== undefined) askToClose(response);
    } else if (mayBeHttp1(request)) {
      this.#pendingCount++;
      // This runs before the runtime takes the response, and adds no step to its path.
      response.then(this.#finish, this.#finish);
    }
    return response;
  };

  readonly #finish = (result: unknown): void => {
    this.#pendingCount--;
    if (this.#drain === undefined) return;
    this.#drain.quietMs = 0;
    if (result instanceof Response) askToClose(result);
  };
}

function noteActivity(drain: Drain, request: Request, connection: Connection): void {
  if (!mayBeHttp1(request)) {
    const name = nameOf(connection);
    if (drain.known.has(name)) return void (drain.hasHttp2 = true);
    if (drain.known.size === knownCountMax) drain.known.clear();
    drain.known.add(name);
  }
  drain.quietMs = 0;
}

/** The runtime does not tell the protocol. HTTP/1.1 requires this header, and only some proxies send it over HTTP/2. */
function mayBeHttp1(request: Request): boolean {
  return request.headers.has("host");
}

function nameOf({ remoteAddr: { hostname, port } }: Connection): string {
  return `${hostname} ${port}`;
}

/** Over HTTP/2, the runtime omits the header. */
function askToClose(response: Response): void {
  response.headers.set("connection", "close");
}
