/**
 * Whole requests on their way from a front to the main thread.
 *
 * The front does not look at such a request. The main thread gets it as the client sent it, with the client's
 * address, and lets it in, rates, counts and audits it as one of its own. A request that a node passes on is
 * different: that node has let it in.
 *
 * Bodies are read piece by piece, at the pace of their reader. A small answer comes with its head.
 *
 * @module
 */
import { isWholeAnswer } from "../requests/forwarding/passed_requests.ts";
import type { Connection } from "../requests/exchange/exchange.ts";
import type { Handler } from "../requests/exchange/page_access.ts";
import { type Original, originals } from "../requests/exchange/shared_body.ts";
import { asUrgent, type Port } from "../transport/thread_channels/port.ts";
import { type UnframedBody, unframedBodyOf } from "../formats/unframed_body.ts";
import { splitUrl } from "../formats/url.ts";

type Bytes = Uint8Array<ArrayBuffer>;

interface Question {
  readonly id: number;
  readonly method: string;
  readonly url: string;
  readonly headers: [string, string][];
  readonly address: string;
  /** The client's port, if it has a connection. The note `response_sent` then follows the answer. */
  readonly clientPort: number | undefined;
  readonly hasBody: boolean;
  readonly isUnframed: boolean;
}

interface Answer {
  readonly status: number;
  readonly headers: [string, string][];
  /** Left out, it comes in pieces. */
  readonly body?: Bytes;
  /** Names a body that many answers share (`shared_body.ts`). That is sent only if it has changed. */
  readonly sharedAs?: string;
}

/** An operator needs these to relieve a main thread whose port is full. */
const urgentPaths: readonly string[] = ["/v1/running", "/v1/admin/running/cancel"];

/**
 * Returns the function by which a front passes requests on. It rejects if the port is full or closed.
 *
 * @param onDownload Called for each response that comes in pieces, with a promise of its end.
 */
export function passRequests(
  port: Port,
  requestCount: () => number = () => 0,
  onDownload?: (sent: Promise<void>) => void,
): (request: Request, connection?: Connection) => Promise<Response> {
  const bodies = new PortBodies(port);
  const shared = new Map<string, Response>();
  const unframedBodies = new Map<number, UnframedBody>();
  port.handle(
    "unframed",
    ([id, question]: [number, keyof UnframedBody]) =>
      unframedBodies.get(id)?.[question]() ?? Promise.reject(new Error("The body was interrupted")),
  );
  let lastId = 0;
  return async (request, connection) => {
    const { method, url, signal } = request;
    const id = ++lastId;
    const canHaveBody = method !== "GET" && method !== "HEAD";
    const unframed = canHaveBody
      ? unframedBodyOf(request, { connection, requestCount })
      : undefined;
    if (unframed !== undefined) unframedBodies.set(id, unframed);
    // The main thread may have to make the first access to such a body.
    const hasBody = canHaveBody && (unframed !== undefined || request.body !== null);
    if (hasBody) bodies.offer(id, request);
    const sent = connection?.completed?.catch(() => {});
    const onLeft = () => port.note("request_left", id);
    signal.addEventListener("abort", onLeft);
    try {
      const address = connection?.remoteAddr.hostname ?? "";
      const clientPort = sent && connection?.remoteAddr.port;
      const head = {
        id,
        method,
        url,
        headers: [...request.headers],
        address,
        clientPort,
        hasBody,
        isUnframed: unframed !== undefined,
      };
      const isUrgent = urgentPaths.includes(splitUrl(url).path);
      const answering = port.call<Answer>("request", head satisfies Question, { isUrgent });
      if (signal.aborted) onLeft();
      const { body, sharedAs, ...init } = await answering;
      if (sharedAs === undefined) {
        if (body === undefined && sent !== undefined) onDownload?.(sent);
        return new Response(
          body === undefined ? bodies.take(id) : body.length > 0 ? body : null,
          init,
        );
      }
      if (body !== undefined) shared.set(sharedAs, new Response(body));
      const response = shared.get(sharedAs)?.clone() ?? Response.error();
      for (const [name, value] of init.headers) response.headers.set(name, value);
      return response;
    } finally {
      signal.removeEventListener("abort", onLeft);
      bodies.forget(id);
      unframedBodies.delete(id);
      sent?.then(() => port.note("response_sent", id));
    }
  };
}

/** Answers the requests that a front passes on. They end with the port, as if their clients had left. */
export function answerRequests(port: Port, handle: Handler): void {
  const bodies = new PortBodies(port);
  const sent = new Map<string, Original>();
  const inWork = new Map<number, AbortController>();
  port.handle("request_left", (id: number) => inWork.get(id)?.abort());
  port.onClose(() => inWork.forEach((left) => left.abort()));
  const unsent = new Map<number, () => void>();
  port.handle("response_sent", (id: number) => {
    unsent.get(id)?.();
    unsent.delete(id);
  });
  port.onClose(() => unsent.forEach((onSent) => onSent()));
  port.handle("request", async (question: Question): Promise<Answer> => {
    const { id, method, url, headers, address, clientPort, hasBody, isUnframed } = question;
    const left = new AbortController();
    inWork.set(id, left);
    try {
      const init = { method: "POST", headers, signal: left.signal };
      const request = new Request("http://front/", {
        ...init,
        body: hasBody ? bodies.take(id) : null,
      });
      // The runtime would fold `..` in the one, and refuse some of the other.
      Object.defineProperties(request, { url: { value: url }, method: { value: method } });
      const response = await handle(request, {
        remoteAddr: { hostname: address, port: clientPort },
        unframed: isUnframed
          ? {
            hasEnded: () => port.call("unframed", [id, "hasEnded"], asUrgent),
            wasReset: () => port.call("unframed", [id, "wasReset"], asUrgent),
          }
          : undefined,
        ...clientPort !== undefined &&
          { completed: new Promise<void>((onSent) => unsent.set(id, onSent)) },
      });
      const head = { status: response.status, headers: [...response.headers] };
      const original = originals.get(response);
      if (original !== undefined) {
        // No await from here on: all requests that waited for a new body would each send a copy of it.
        const { name: sharedAs, bytes } = original;
        if (sent.get(sharedAs) === original) return { ...head, sharedAs };
        sent.set(sharedAs, original);
        return { ...head, sharedAs, body: bytes };
      }
      // An answer in gzip may be large though it names no length.
      const isWhole = isWholeAnswer(response) && !response.headers.has("content-encoding");
      if (isWhole || response.body === null) return { ...head, body: await response.bytes() };
      bodies.offer(id, response);
      return head;
    } finally {
      inWork.delete(id);
    }
  });
}

interface OfferedBody {
  readonly source: Pick<Body, "body">;
  reader?: ReadableStreamDefaultReader<Bytes>;
}

/** The bodies that one side of a port offers and takes, by the ids of their requests. */
class PortBodies {
  readonly #port: Port;
  readonly #offered = new Map<number, OfferedBody>();

  constructor(port: Port) {
    this.#port = port;
    port.handle("body_read", (id: number) => this.#read(id));
    port.handle("body_cancel", (id: number) => this.#cancel(id));
    port.onClose(() => [...this.#offered.keys()].forEach((id) => this.#cancel(id)));
  }

  offer(id: number, source: OfferedBody["source"]): void {
    this.#offered.set(id, { source });
    if (this.#port.isClosed) this.#cancel(id);
  }

  forget(id: number): void {
    this.#offered.delete(id);
  }

  take(id: number): ReadableStream<Bytes> {
    return new ReadableStream(
      {
        pull: async (controller) => {
          const piece = await this.#port.call<Bytes | undefined>("body_read", id, asUrgent);
          if (piece === undefined) controller.close();
          // A copy: the host takes over the buffer of each piece.
          else controller.enqueue(piece.slice());
        },
        cancel: () => this.#port.note("body_cancel", id),
      },
      { highWaterMark: 0 },
    );
  }

  async #read(id: number): Promise<Bytes | undefined> {
    const body = this.#offered.get(id);
    if (body === undefined) throw new Error("The body was interrupted");
    let piece: Bytes | undefined;
    try {
      piece = (await (body.reader ??= body.source.body?.getReader())?.read())?.value;
      return piece;
    } finally {
      if (piece === undefined) this.forget(id);
    }
  }

  #cancel(id: number): void {
    const body = this.#offered.get(id);
    this.forget(id);
    (body?.reader ?? body?.source.body)?.cancel().catch(() => undefined);
  }
}
