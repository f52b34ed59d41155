/**
 * The two forms of a response from undici: buffered, which creates no web streams, and streamed.
 *
 * @module
 */
import type { Reply } from "../transport.ts";
import type { Controller, Fields } from "./library.ts";

/** Receives the body of a reply. */
export interface BodySink {
  write(chunk: Uint8Array): void;
  end(): void;
  fail(reason: unknown): void;
}

const decoder = new TextDecoder();
const streamBufferBytes = 65_536;
const formats: ReadonlyMap<string, string> = new Map([
  ["gzip", "gzip"],
  ["x-gzip", "gzip"],
  ["deflate", "deflate"],
  ["br", "brotli"],
]);

/** A reply whose body is read as a whole. */
export class BufferedReply implements Reply, BodySink {
  readonly status: number;
  readonly ok: boolean;
  readonly headers: ReplyHeaders;
  readonly #chunks: Uint8Array[] = [];
  #isComplete = false;
  #failure: { readonly reason: unknown } | undefined;
  #reader: PromiseWithResolvers<string> | undefined;

  constructor(status: number, fields: Fields) {
    this.status = status;
    this.ok = status < 300;
    this.headers = new ReplyHeaders(fields);
  }

  text(): Promise<string> {
    if (this.#failure) return Promise.reject(this.#failure.reason);
    if (this.#isComplete) return Promise.try(() => this.#decoded());
    return (this.#reader ??= Promise.withResolvers()).promise;
  }

  json(): ReturnType<Reply["json"]> {
    return this.text().then(JSON.parse);
  }

  write(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
  }

  end(): void {
    this.#isComplete = true;
    this.#reader?.resolve(this.text());
  }

  fail(reason: unknown): void {
    this.#failure = { reason };
    this.#reader?.reject(reason);
  }

  #decoded(): string {
    const chunks = this.#chunks;
    return decoder.decode(chunks.length === 1 ? chunks[0] : Buffer.concat(chunks));
  }
}

/** Returns a `Response` that decompresses its body, and stops reading from the connection while nobody consumes it. */
export function streamedReply(
  status: number,
  fields: Fields,
  { flow, cancel }: {
    readonly flow: Controller;
    readonly cancel: (reason: unknown) => void;
  },
): { readonly response: Response; readonly sink: BodySink } {
  let queue: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>;
  let body = new ReadableStream<Uint8Array<ArrayBuffer>>({
    start: (controller) => void (queue = controller),
    pull: () => flow.resume(),
    cancel,
  }, new ByteLengthQueuingStrategy({ highWaterMark: streamBufferBytes }));
  const headers = new Headers();
  for (const [name, values = []] of Object.entries(fields)) {
    for (const value of [values].flat()) headers.append(name, value);
  }
  // A proxy may compress a response unasked.
  for (const coding of headers.get("content-encoding")?.split(",").reverse() ?? []) {
    const format = formats.get(coding.trim().toLowerCase()) as CompressionFormat | undefined;
    if (format) body = body.pipeThrough(new DecompressionStream(format));
  }
  let missingBytes = Number(headers.get("content-length") ?? Infinity);
  const sink: BodySink = {
    write(chunk) {
      queue.enqueue(new Uint8Array(chunk));
      missingBytes -= chunk.length;
      // If it is paused after the last byte, undici takes a closed connection for a truncated response.
      if (missingBytes > 0 && (queue.desiredSize ?? 0) <= 0) flow.pause();
    },
    end: () => queue.close(),
    fail: (reason) => queue.error(reason),
  };
  const hasBody = ![204, 205, 304].includes(status);
  return { response: new Response(hasBody ? body : null, { status, headers }), sink };
}

class ReplyHeaders {
  readonly #fields: Fields;

  constructor(fields: Fields) {
    this.#fields = fields;
  }

  get(name: string): string | null {
    const value = this.#fields[name];
    return Array.isArray(value) ? value.join(", ") : value ?? null;
  }

  has(name: string): boolean {
    return this.#fields[name] !== undefined;
  }
}
