/**
 * The requests and responses of a server that the node runs itself, without `Deno.serve`.
 *
 * @module
 */

/** Headers in the order of the message. Names keep their case. */
export type HeaderList = [name: string, value: string][];

type UsedMembers = "method" | "url" | "headers" | "signal" | "body" | "bytes";

/** The parts of `Request` that the pipeline uses. The costly ones are created on demand. */
export class DirectRequest implements Pick<Request, UsedMembers> {
  readonly method: string;
  readonly url: string;
  readonly headers: Headers;
  /** The body: bytes if it had arrived when the request was dispatched. */
  source: Uint8Array<ArrayBuffer> | ReadableStream<Uint8Array<ArrayBuffer>>;
  #controller: AbortController | undefined;
  #isAborted = false;

  constructor(
    head: { readonly method: string; readonly headers: HeaderList },
    url: string,
    source: DirectRequest["source"],
  ) {
    this.method = head.method;
    this.url = url;
    this.headers = new Headers(head.headers);
    this.source = source;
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

/** A response whose body can be sent at once. `Response` yields even a short body only asynchronously. */
export class DirectResponse extends Response {
  readonly content: string | Uint8Array;

  constructor(body: string | Uint8Array<ArrayBuffer>, init?: ResponseInit) {
    super(body, init);
    this.content = typeof body === "string" ? body : new Uint8Array(body);
  }
}
