/**
 * Serves a stream of either HTTP version with a handler of `Request` and `Response`, and adds gRPC's trailers.
 *
 * A gRPC body that ends gets the status OK, and one that fails gets the status of its error. A response without a body
 * has its status among the headers.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { ErrorCode } from "../../transport/etcd_http2/frames.ts";
import type { HttpStream } from "../../transport/etcd_http2/stream.ts";
import type { Connection } from "../../requests/exchange/exchange.ts";
import type { Handler } from "../../requests/exchange/page_access.ts";
import type { HeaderList } from "../../formats/direct_headers.ts";
import { DirectRequest, DirectResponse } from "../../formats/direct_request.ts";
import { problemOf } from "../../formats/errors.ts";
import { grpcType, statusFields } from "./call.ts";
import { statusOf } from "./errors.ts";

/** What the calls of a connection share. */
export interface CallHost {
  readonly connection: Connection;
  readonly handle: Handler;
  /** Called if the handler throws or rejects. */
  onError(error: unknown): void;
}

const okTrailers: HeaderList = [["grpc-status", "0"]];
/** Most calls repeat the previous URL, which the pipeline then need not split again. */
let latest = { authority: "", path: "", url: "" };

/** One call. */
export class ServedStream {
  readonly #stream: HttpStream;
  readonly #request: DirectRequest;
  #input: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>> | undefined;
  #output: ReadableStreamDefaultReader<Uint8Array> | undefined;

  constructor(stream: HttpStream) {
    this.#stream = stream;
    const body = stream.isInputOver ? stream.read() : this.#openInput();
    this.#request = new DirectRequest(stream.head, urlOf(stream.head), body);
    stream.onAbort = this.#abort.bind(this);
  }

  /** Runs the handler, and sends its response. */
  serve(host: CallHost): void {
    try {
      const response = host.handle(this.#request as unknown as Request, host.connection);
      if (!(response instanceof Promise)) return this.#respond(response);
      response.then((ready) => this.#respond(ready)).catch((error) => this.#fail(host, error));
    } catch (error) {
      this.#fail(host, error);
    }
  }

  #fail(host: CallHost, error: unknown): void {
    host.onError(error);
    this.#stream.reset(ErrorCode.internal);
    // This sends nothing, but ends the handler's claim on the stream.
    this.#stream.respond(500, [], true);
  }

  #abort(): void {
    this.#request.abort();
    this.#input?.error(new Error("The stream was reset"));
    this.#output?.cancel().catch(() => {});
    this.#stream.onDrain?.();
  }

  #openInput(): ReadableStream<Uint8Array<ArrayBuffer>> {
    const stream = this.#stream;
    const pull = (): void => {
      // Closing has dropped the unread input, so the body must not seem complete.
      if (stream.isClosed) return this.#input?.error(new Error("The stream is closed"));
      const bytes = stream.read();
      stream.onInput = bytes.length === 0 && !stream.isInputOver ? pull : undefined;
      if (bytes.length > 0) this.#input?.enqueue(bytes);
      else if (stream.isInputOver) this.#input?.close();
    };
    return new ReadableStream(
      {
        start: (controller) => void (this.#input = controller),
        pull,
        cancel: () => this.#input = stream.onInput = undefined,
      },
      { highWaterMark: 0 },
    );
  }

  #respond(response: Response): void {
    const stream = this.#stream;
    const headers = response instanceof DirectResponse
      ? response.headers.list
      : [...response.headers];
    const isGrpc = response.headers.get("content-type") === grpcType;
    if (response instanceof DirectResponse) {
      const { content } = response;
      const bytes = typeof content === "string" ? Buffer.from(content) : content;
      if (!isGrpc) headers.push(["content-length", String(bytes.length)]);
      stream.respond(response.status, headers, false);
      stream.write(bytes);
      return stream.end(isGrpc ? okTrailers : []);
    }
    const { body } = response;
    stream.respond(response.status, headers, body === null);
    if (body !== null) {
      this.#pipe(body, isGrpc).catch((error) => {
        if (!isGrpc) return stream.reset(ErrorCode.internal);
        const { problem } = problemOf(error);
        stream.end(statusFields(statusOf(problem), problem.detail));
      });
    }
  }

  async #pipe(body: ReadableStream<Uint8Array>, isGrpc: boolean): Promise<void> {
    const stream = this.#stream;
    const reader = this.#output = body.getReader();
    // The chunk is no variable of this loop, which would keep it alive while the stream is quiet.
    const send = (read: ReadableStreamReadResult<Uint8Array>): Promise<void> | void => {
      if (read.done) return stream.end(isGrpc ? okTrailers : []);
      if (!stream.write(read.value)) return new Promise((resolve) => stream.onDrain = resolve);
    };
    while (!stream.isClosed) await reader.read().then(send);
    await reader.cancel();
  }
}

/** gRPC clients send URLs and lists of addresses as the authority. It must not run on into the path. */
function urlOf({ authority, path }: HttpStream["head"]): string {
  if (authority !== latest.authority || path !== latest.path) {
    const url = `http://${authority.replace(/[/?#]/g, encodeURIComponent)}${path}`;
    latest = { authority, path, url };
  }
  return latest.url;
}
