/**
 * One request over undici's `Pool.dispatch`, with the results that `fetch` would have.
 *
 * @module
 */
import type { Exchange, HttpRequest, Reply } from "../transport.ts";
import { type Controller, type Fields, type Handler, loadUndici, undici } from "./library.ts";
import type { OriginPool, Pools } from "./pools.ts";
import { isRedirect, redirectCountMax, redirected } from "./redirects.ts";
import { type BodySink, BufferedReply, streamedReply } from "./replies.ts";

/** The URL of the last request. Most go to the same one. */
let parsed: ReturnType<typeof parse> | undefined;

/** The exchange is its own handler, so that a request allocates few objects. */
export class PoolExchange implements Exchange, Handler {
  readonly reply: Promise<Reply>;
  readonly #settle = Promise.withResolvers<Reply>();
  readonly #pools: Pools;
  #request: HttpRequest;
  #pool: OriginPool | undefined;
  /** Set while the request waits for a connection. */
  #isWaiting = false;
  #controller: Controller | undefined;
  /** Undefined until the final response begins. */
  #sink: BodySink | undefined;
  #redirectCount = 0;
  #isOver = false;

  constructor(pools: Pools, request: HttpRequest) {
    this.reply = this.#settle.promise;
    this.#pools = pools;
    this.#request = request;
    this.#dispatch();
  }

  abort(reason: unknown): void {
    if (this.#isOver) return;
    // In a pool that takes new requests, some may always be waiting, and the connection would never be given up.
    if (this.#isWaiting) this.#pool?.retire();
    this.#fail(reason);
    this.#controller?.abort(new Error("The request was aborted"));
  }

  abandon(reason: unknown): void {
    if (!this.#isOver) this.#pool?.retire();
    this.abort(reason);
  }

  onRequestStart(controller: Controller): void {
    this.#endWait();
    this.#controller = controller;
    if (this.#isOver) controller.abort(new Error("The request was aborted"));
  }

  /** undici reports what this method throws to `onResponseError`. */
  onResponseStart(flow: Controller, status: number, fields: Fields): void {
    if (status < 200 || this.#isOver) return;
    const request = this.#request;
    if (isRedirect(status) && fields.location !== undefined && request.redirect !== "manual") {
      if (++this.#redirectCount > redirectCountMax) throw new Error("redirect count exceeded");
      this.#request = redirected(request, status, `${fields.location}`);
    } else if (request.isStream || fields["content-encoding"] !== undefined) {
      const cancel = (reason: unknown): void => this.abort(reason);
      const { response, sink } = streamedReply(status, fields, { flow, cancel });
      this.#sink = sink;
      this.#settle.resolve(response);
    } else this.#settle.resolve(this.#sink = new BufferedReply(status, fields));
  }

  onResponseData(_: Controller, chunk: Uint8Array): void {
    if (!this.#isOver) this.#sink?.write(chunk);
  }

  onResponseEnd(): void {
    this.#controller = undefined;
    if (this.#isOver) return;
    if (!this.#sink) return this.#dispatch();
    this.#isOver = true;
    this.#sink.end();
  }

  onResponseError(_: Controller | undefined, cause: unknown): void {
    this.#fail(new TypeError(this.#sink ? "terminated" : "fetch failed", { cause }));
  }

  #dispatch(): void {
    if (this.#isOver) return;
    if (!undici) {
      loadUndici().then(() => this.#dispatch(), (error) => this.#fail(error));
      return;
    }
    try {
      const { url, path, method, headers, body } = this.#request;
      if (url !== parsed?.url || path !== parsed.path) parsed = parse(url, path);
      const { origin, target } = parsed;
      const options = {
        path: target,
        method: method?.toUpperCase() ?? "GET",
        headers: headerListOf(headers),
        body,
      };
      this.#pool = this.#pools.at(origin, undici);
      this.#isWaiting = true;
      this.#pool.dispatch(options, this);
    } catch (cause) {
      this.onResponseError(undefined, cause);
    }
  }

  #fail(reason: unknown): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#endWait();
    if (this.#sink) this.#sink.fail(reason);
    else this.#settle.reject(reason);
  }

  #endWait(): void {
    if (!this.#isWaiting) return;
    this.#isWaiting = false;
    this.#pool?.endWait();
  }
}

function parse(url: string, path: string): Record<"url" | "path" | "origin" | "target", string> {
  const { origin, pathname, search } = new URL(url + path);
  return { url, path, origin, target: pathname + search };
}

/** Gateways may require `Accept` and `User-Agent`. Values are trimmed, because a token may come from a file. */
function headerListOf(headers: HttpRequest["headers"]): string[] {
  const list = headers["user-agent"] === undefined ? ["user-agent", "ankylo"] : [];
  if (headers.accept === undefined) list.push("accept", "*/*");
  for (const name in headers) list.push(name, `${headers[name]}`.trim());
  return list;
}
