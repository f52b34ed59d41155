/**
 * A request that the node has parsed itself, without `Deno.serve`.
 *
 * @module
 */
import type { HeaderList } from "./deno_internals.ts";

type UsedMembers = "method" | "url" | "headers" | "signal" | "body" | "bytes";

/** The parts of `Request` that the pipeline uses. The costly ones are created on demand. */
export class DirectRequest implements Pick<Request, UsedMembers> {
  readonly method: string;
  readonly url: string;
  readonly headerList: HeaderList;
  /** The body: bytes if it had arrived when the request was dispatched. */
  source: Uint8Array<ArrayBuffer> | ReadableStream<Uint8Array<ArrayBuffer>>;
  #headers: Headers | undefined;
  #controller: AbortController | undefined;
  #isAborted = false;

  constructor(
    head: { readonly method: string; readonly headers: HeaderList },
    url: string,
    source: DirectRequest["source"],
  ) {
    this.method = head.method;
    this.url = url;
    this.headerList = head.headers;
    this.source = source;
  }

  get headers(): Headers {
    return this.#headers ??= new Headers(this.headerList);
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#isAborted) this.#controller.abort();
    return this.#controller.signal;
  }

  get body(): ReadableStream<Uint8Array<ArrayBuffer>> {
    const { source } = this;
    return source instanceof Uint8Array ? this.source = ReadableStream.from([source]) : source;
  }

  bytes(): Promise<Uint8Array<ArrayBuffer>> {
    return new Response(this.body).bytes();
  }

  /** Aborts `signal`. */
  abort(): void {
    this.#isAborted = true;
    this.#controller?.abort();
  }
}
