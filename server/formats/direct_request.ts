/**
 * The requests and responses of a server that the node runs itself, without `Deno.serve`.
 *
 * @module
 */
import { DirectHeaders, type HeaderList } from "./direct_headers.ts";

type UsedMembers = "method" | "url" | "signal" | "body" | "bytes";

/** The parts of `Request` that the pipeline uses. The costly ones are created on demand. */
export class DirectRequest implements Pick<Request, UsedMembers> {
  readonly method: string;
  readonly url: string;
  readonly headers: DirectHeaders;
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
    this.headers = new DirectHeaders(head.headers);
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

/** The parts of `Response` that the pipeline uses, with a body that can be sent at once. */
export class DirectResponse implements Pick<Response, "status" | "body"> {
  readonly status: number;
  readonly headers: DirectHeaders = new DirectHeaders([]);
  readonly content: string | Uint8Array<ArrayBuffer>;

  constructor(content: DirectResponse["content"], status: number) {
    this.status = status;
    this.content = content;
  }

  get body(): Response["body"] {
    return new Response(this.content).body;
  }
}

/** Returns a response of the kind that the server of a request sends fastest. The caller must not change the body. */
export function responseTo(
  request: Request,
  body: DirectResponse["content"],
  status: number,
): Response {
  if (request instanceof DirectRequest) {
    return new DirectResponse(body, status) as unknown as Response;
  }
  // The runtime takes longer to convert options than to apply its defaults.
  return new Response(body, status === 200 ? undefined : { status });
}
