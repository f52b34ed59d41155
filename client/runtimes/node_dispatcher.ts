/**
 * The interface beneath Node's `fetch`: undici's global dispatcher, which owns the connections, TLS options and proxies.
 *
 * @module
 */
import { withConnections } from "./pool.ts";

/** Sends requests, and reports their progress to the callbacks in `handler`. */
export interface Dispatcher {
  /** Present on undici's `MockAgent`. */
  readonly isMockActive?: boolean;
  dispatch(request: object, handler: Handler): unknown;
}

type Handler = Record<string, CallableFunction>;
type Controller = { readonly rawHeaders: unknown; abort(reason: unknown): void };
type Fields = Record<string, string | string[]>;

/** The status and headers of a response. */
export interface Head {
  readonly status: number;
  /** By lowercase name. The values of a repeated header are joined. */
  readonly headers: ReadonlyMap<string, string>;
  /** Delivers this response to another handler. */
  replay(handler: Handler, chunks: readonly Uint8Array[]): void;
}

/** Receives the events of one request. */
export interface Receiver {
  /** Called when there is a connection, before anything is sent. */
  start(abort: (reason: unknown) => void): void;
  head(head: Head): void;
  data(chunk: Uint8Array): void;
  end(): void;
  error(cause: unknown): void;
}

const globals = globalThis as unknown as Record<symbol, Dispatcher | undefined> & {
  readonly process?: { readonly versions?: { readonly undici?: string } };
};
const undiciMajor = parseInt(globals.process?.versions?.undici ?? "");
const dispatcherKey = Symbol.for("undici.globalDispatcher.2");
/** Node's adapter for the callbacks of the npm package `undici` before version 8. */
const legacyKey = Symbol.for("undici.globalDispatcher.1");

/**
 * Returns the dispatcher that the global `fetch` would use now. Returns undefined if a program has replaced `fetch`, on
 * other runtimes, with an untested version of undici, and until Node has loaded undici for the first `fetch`.
 */
export function globalDispatcher(): Dispatcher | undefined {
  if (undiciMajor !== 8) return undefined;
  // Only the source reveals a replacement from before this module was loaded. A function from another realm, as under
  // Jest, uses the dispatcher of that realm.
  const isBuiltIn = fetch instanceof Function &&
    Function.prototype.toString.call(fetch).includes("internal/deps/undici");
  return isBuiltIn ? globals[dispatcherKey] : undefined;
}

/**
 * Returns a dispatcher that opts out of HTTP/2, where aborting a request leaves a silent connection in use. Returns
 * undefined if there is no need.
 */
export function http1Dispatcher(url: string, inner: Dispatcher): Dispatcher | undefined {
  // A mock would not find its interceptors for such a request.
  if (!url.startsWith("https:") || inner.isMockActive !== undefined) return undefined;
  return {
    // The program may have installed the `fetch` of an older undici.
    dispatch: (request, handler) =>
      ("onRequestStart" in handler ? inner : globals[legacyKey] ?? inner)
        .dispatch({ ...request, allowH2: false }, handler),
  };
}

/** Returns the options with which `fetch` uses HTTP/1.1 through the global dispatcher. */
export function overHttp1(url: string, init: RequestInit): RequestInit {
  // Node loads undici at the first use of one of its classes.
  const inner = undiciMajor >= 8 && typeof Headers === "function" && globals[dispatcherKey];
  const dispatcher = inner && http1Dispatcher(url, inner);
  return dispatcher ? withConnections(init, "dispatcher", dispatcher) : init;
}

/** Returns the callbacks that a dispatcher expects. */
export function handlerOf(receiver: Receiver): Handler {
  return {
    onRequestStart: (request: Controller) => receiver.start((reason) => request.abort(reason)),
    onResponseStart({ rawHeaders }: Controller, status: number, fields: Fields) {
      const headers = new Map<string, string>();
      for (const name in fields) {
        const value = fields[name];
        headers.set(name.toLowerCase(), Array.isArray(value) ? value.join(", ") : value);
      }
      const replay: Head["replay"] = (handler, chunks) => {
        const controller = { rawHeaders, abort() {}, pause() {}, resume() {} };
        handler.onRequestStart(controller);
        handler.onResponseStart(controller, status, fields, "");
        for (const chunk of chunks) handler.onResponseData(controller, chunk);
        handler.onResponseEnd(controller, {});
      };
      receiver.head({ status, headers, replay });
    },
    onResponseData: (_: Controller, chunk: Uint8Array) => receiver.data(chunk),
    onResponseEnd: receiver.end,
    onResponseError: (_: Controller, cause: unknown) => receiver.error(cause),
  };
}
