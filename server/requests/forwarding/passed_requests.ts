/**
 * Whole requests on their way to another node, as calls between peers.
 *
 * ```
 * http      varint length, head as JSON | body
 *   answer  varint length, head as JSON | body
 * head      [method, path and query, headers, id of the body, rank of the audit, id of the request,
 *            address of the client]
 *   answer  [status, headers, id of the body, subject for the audit]
 * http_cancel  the id of a request whose response nobody awaits any more, as decimal digits
 * ```
 *
 * A small body follows its head. A large one, and one without an end, has an id by which the other
 * side reads it piece by piece (`passed_bodies.ts`).
 *
 * A request is aborted when its sender cancels it or disconnects. Otherwise a long poll would lease a job to nobody.
 *
 * The same application answers a passed request as one of its own clients: the path is the bytes that
 * the client sent, never a parsed URL, and the query is normalized (`query_encoding.ts`).
 *
 * @module
 */
import type { NodeId, PeerChannel } from "../../node/mod.ts";
import { ByteReader, ByteWriter } from "../../../storage/env/mod.ts";
import type { Subject } from "../access/audit_notes.ts";
import { tokenEnded } from "../access/caller.ts";
import type { AppContext } from "../context/context.ts";
import { problemOf } from "../../formats/errors.ts";
import type { Exchange } from "../exchange/exchange.ts";
import type { TimeLimited, Timeouts } from "../exchange/timeouts.ts";
import { PassedBodies } from "./passed_bodies.ts";

/** Names the node that passed a request on. Its receiver answers it, or refuses it. */
export const forwardedHeader = "ankylo-forwarded";
/** Says that an earlier attempt of a request may have been applied. */
export const inDoubtHeader = "ankylo-in-doubt";

/** Dependencies of {@linkcode PassedRequests}. */
export interface PassedRequestsConfig {
  readonly context: Pick<AppContext, "peers" | "clock" | "config">;
  readonly timeouts: Timeouts;
  /** Answers the requests of other nodes. */
  answer(request: Request): Response | Promise<Response>;
}

/** A request that another node has passed on. That node has let it in. */
export class PassedRequest extends Request {
  /** The bytes that the client sent: a parsed URL would fold `..` and escape what the client did not. */
  override readonly url: string;
  /** The rank of that node's audit. An older one sends none. */
  auditRank = 0;
  /** That of the client. An older node sends none. */
  address = "";
  /** Set once it is answered, if that node may write a line. */
  subject: Subject | undefined;

  constructor(target: string, init: RequestInit) {
    super("http://peer/", init);
    this.url = `http://peer${target}`;
  }
}

type Head = readonly [string | number, ...unknown[]];

const kind = "http";
const cancelKind = "http_cancel";
/** A larger body is sent in pieces. */
const wholeSizeBytesMax = 262_144;
/** The receiver may take this much longer than its deadline to say that it has passed. */
const graceMs = 500;
const endlessTypes = /^(?:text\/event-stream|application\/x-ndjson)/;
/** Headers of one connection. */
const connectionHeaders: readonly string[] = [
  "connection",
  "keep-alive",
  "proxy-authenticate",
  "proxy-authorization",
  "te",
  "trailer",
  "transfer-encoding",
  "upgrade",
  "host",
  "expect",
  "content-length",
];
const revokedLine = `${JSON.stringify(problemOf(tokenEnded()).problem)}\n`;
const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Sends requests to other nodes, and answers theirs. */
export class PassedRequests {
  readonly #config: PassedRequestsConfig;
  readonly #peers: PeerChannel;
  readonly #bodies: PassedBodies;
  /** Requests of other nodes that are being answered, by source and id. */
  readonly #running = new Map<NodeId, Map<unknown, AbortController>>();
  #lastId = 0;

  constructor(config: PassedRequestsConfig) {
    const { context: { peers, clock, config: options }, timeouts } = config;
    this.#config = config;
    this.#peers = peers;
    // Streams end by themselves after the idle time, and their last words are still to be read.
    this.#bodies = new PassedBodies({
      peers,
      clock,
      timeouts,
      get idleMs() {
        return 2 * options.streamIdleMs;
      },
    });
    peers.handle(kind, (source, message) => this.#answer(source, message));
    peers.handle(cancelKind, (source, id) => {
      this.#running.get(source)?.get(Number(decoder.decode(id)))?.abort();
      return Promise.resolve(new Uint8Array(0));
    });
    peers.onPeer({
      down: (source) => {
        const lost = this.#running.get(source);
        // The next process of that node uses the same ids again.
        this.#running.delete(source);
        lost?.forEach((request) => request.abort());
      },
    });
  }

  /**
   * Sends a request once. Resolves as soon as the answer begins.
   *
   * @param options.name That under which a write is remembered.
   * @param options.signal Cancels the request, in place of the client's signal. The response is still returned.
   * @param options.onEnd Called once the answer has ended.
   * @throws As `PeerChannel.call` does. `onEnd` is not called then.
   */
  async send(
    nodeId: NodeId,
    exchange: Exchange,
    options: {
      readonly body?: Uint8Array<ArrayBuffer> | null;
      readonly name?: string;
      readonly isInDoubt?: boolean;
      readonly signal?: AbortSignal;
      onEnd?(): void;
    } = {},
  ): Promise<Response> {
    const { body = null, name, onEnd } = options;
    const { clock, config: { nodeName, hasDiagnosticHeaders } } = this.#config.context;
    const { request, path, query } = exchange;
    const leftMs = Math.max(1, Math.ceil(exchange.deadlineMs - clock.monotonicMs()));
    const headers = passedHeaders(request.headers);
    headers.set("ankylo-timeout", `${leftMs}ms`);
    headers.set("x-request-id", exchange.requestId);
    headers.set(forwardedHeader, nodeName);
    exchange.trace?.propagate(headers);
    if (hasDiagnosticHeaders) headers.set("ankylo-explain", "1");
    if (name !== undefined) headers.set("idempotency-key", name);
    if (options.isInDoubt === true) headers.set(inDoubtHeader, "1");
    if (body !== null) headers.set("content-length", String(body.length));
    const isWhole = body === null || body.length <= wholeSizeBytesMax;
    const bodyId = isWhole ? 0 : this.#bodies.send(nodeId, ReadableStream.from(piecesOf(body)));
    const target = query === "" ? path : `${path}?${query}`;
    const id = ++this.#lastId;
    const [rank, address] = [exchange.auditRank, exchange.clientAddress()];
    const head = [request.method, target, [...headers], bodyId, rank, id, address] as const;
    const message = encode(head, isWhole ? body : null);
    const unwatch = options.signal === undefined
      ? this.#cancelOnDisconnect(nodeId, id, request)
      : this.#cancelOnAbort(nodeId, id, options.signal);
    try {
      const deadlineMs = clock.monotonicMs() + leftMs + graceMs;
      const answer = await this.#peers.call(nodeId, kind, message, { deadlineMs });
      return this.#response(nodeId, answer, { exchange, onEnd });
    } catch (error) {
      // The loss of the bulk connection fails a call without disconnecting the nodes.
      if (this.#peers.isConnected(nodeId)) this.#cancel(nodeId, id);
      throw error;
    } finally {
      unwatch();
      if (bodyId !== 0) this.#bodies.end(bodyId);
    }
  }

  #cancel(nodeId: NodeId, id: number): void {
    const deadlineMs = this.#config.context.clock.monotonicMs() + graceMs;
    this.#peers.call(nodeId, cancelKind, encoder.encode(`${id}`), { deadlineMs })
      .catch(() => undefined);
  }

  /** Cancels a request when a signal aborts, until the returned function is called. */
  #cancelOnAbort(nodeId: NodeId, id: number, signal: AbortSignal): () => void {
    const cancel = (): void => this.#cancel(nodeId, id);
    // The cancellation must follow the request.
    if (signal.aborted) queueMicrotask(cancel);
    else signal.addEventListener("abort", cancel);
    return () => signal.removeEventListener("abort", cancel);
  }

  /** Tells the other node if the client disconnects, until the returned function is called. */
  #cancelOnDisconnect(nodeId: NodeId, id: number, request: Request): () => void {
    const { timeouts } = this.#config;
    const cancel = (): void => this.#cancel(nodeId, id);
    let signal: AbortSignal | undefined;
    // A signal is costly, so only a request that lasts until the next tick is watched.
    const watching: TimeLimited = {
      kind: "passed body",
      endsAtMs: 0,
      onTimeout() {
        ({ signal } = request);
        if (signal.aborted) cancel();
        else signal.addEventListener("abort", cancel);
      },
    };
    timeouts.add(watching);
    return () => {
      timeouts.remove(watching);
      signal?.removeEventListener("abort", cancel);
    };
  }

  #response(
    nodeId: NodeId,
    answer: Uint8Array,
    { exchange, onEnd }: { readonly exchange: Exchange; onEnd?(): void },
  ): Response {
    const { requestId } = exchange;
    const isNamed = exchange.sendsRequestId;
    const { head: [status, given, bodyId, told], body } = decode(answer);
    // An attempt that was refused at the door knows less than one before it.
    const subject = (told ?? undefined) as Subject | undefined;
    if (exchange.subject === undefined || status as number < 429) exchange.subject = subject;
    exchange.isPartlyRefused = subject?.refusal !== undefined;
    const headers = new Headers(given as [string, string][]);
    // The other node was sent a name, and names the request in each answer.
    if (isNamed || status as number >= 400) headers.set("x-request-id", requestId);
    else headers.delete("x-request-id");
    const init = { status: status as number, headers };
    if (bodyId !== 0) {
      const endsAtClosing = !headers.has("content-length");
      // The other node may still know a token that this one does not. Without a last line a list would look whole.
      const caller = endsAtClosing ? exchange.caller : undefined;
      const lastText = headers.get("content-type") === "application/x-ndjson"
        ? revokedLine
        : undefined;
      const options = { endsAtClosing, caller, lastText, onEnd };
      const stream = this.#bodies.receive(nodeId, bodyId as number, options);
      return new Response(stream, init);
    }
    onEnd?.();
    return new Response(body.length === 0 ? null : body, init);
  }

  async #answer(source: NodeId, message: Uint8Array): Promise<Uint8Array> {
    const { head, body } = decode(message);
    const [method, target, given, bodyId, auditRank = 0, requestId, address = ""] = head;
    const headers = new Headers(given as [string, string][]);
    const cancelled = new AbortController();
    const request = new PassedRequest(target as string, {
      signal: cancelled.signal,
      method: method as string,
      headers,
      body: bodyId === 0
        ? body.length === 0 ? null : body
        : this.#bodies.receive(source, bodyId as number, { endsAtClosing: false }),
    });
    request.auditRank = auditRank as number;
    request.address = address as string;
    const running = this.#running.getOrInsertComputed(source, () => new Map());
    running.set(requestId, cancelled);
    if (!this.#peers.isConnected(source)) cancelled.abort();
    const response = await Promise.try(() => this.#config.answer(request))
      .finally(() => running.delete(requestId));
    // A request that is refused for its size leaves its body unread.
    if (bodyId !== 0 && request.body?.locked === false) request.body.cancel().catch(() => {});
    const { status } = response;
    const answerHeaders = passedHeaders(response.headers);
    const sizeBytes = response.headers.get("content-length");
    if (sizeBytes !== null) answerHeaders.set("content-length", sizeBytes);
    if (isWholeAnswer(response) || response.body === null) {
      return encode([status, [...answerHeaders], 0, request.subject], await response.bytes());
    }
    const id = this.#bodies.send(source, response.body);
    return encode([status, [...answerHeaders], id, request.subject], null);
  }
}

/** Tells whether an answer is small, and has an end. */
export function isWholeAnswer({ headers }: Response): boolean {
  const isEndless = endlessTypes.test(headers.get("content-type") ?? "") ||
    headers.has("x-accel-buffering");
  return !isEndless && Number(headers.get("content-length") ?? 0) <= wholeSizeBytesMax;
}

function passedHeaders(given: Headers): Headers {
  const headers = new Headers(given);
  for (const name of connectionHeaders) headers.delete(name);
  return headers;
}

function* piecesOf(body: Uint8Array<ArrayBuffer>): Generator<Uint8Array<ArrayBuffer>> {
  for (let start = 0; start < body.length; start += wholeSizeBytesMax) {
    yield body.subarray(start, start + wholeSizeBytesMax);
  }
}

function encode(head: Head, body: Uint8Array | null): Uint8Array {
  const out = new ByteWriter(1_024 + (body?.length ?? 0));
  out.bytesPrefixed(encoder.encode(JSON.stringify(head)));
  if (body !== null) out.bytes(body);
  return out.view();
}

function decode(message: Uint8Array): { head: Head; body: Uint8Array<ArrayBuffer> } {
  const reader = new ByteReader(message);
  const head = JSON.parse(decoder.decode(reader.bytesPrefixed()));
  return { head, body: reader.bytes(reader.remaining) as Uint8Array<ArrayBuffer> };
}
