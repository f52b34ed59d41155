/**
 * Builds the responses to one request: compression, the accounting of large bodies, and the common headers.
 *
 * @module
 */
import type { Database } from "../../node/mod.ts";
import type { MemoryGuard } from "../admission/memory_guard.ts";
import type { Freshness } from "../../node/mod.ts";
import type { RequestUsage } from "../../telemetry/request_usage.ts";
import { responseTo } from "../../formats/direct_request.ts";
import type { ProblemBody } from "../../formats/errors.ts";
import { wellFormedJson } from "../../formats/portable_json.ts";
import { sessionTagOf, sessionText } from "../../formats/sessions.ts";
import {
  GzipPieces,
  isCompressible,
  pieceSizeBytes,
  plainSizeBytesMax,
  takesGzip,
} from "./compression.ts";
import type { RequestResources } from "./request_resources.ts";
import type { SharedBody } from "./shared_body.ts";

/** The request that is answered. */
export interface Recipient {
  readonly context: { readonly database: Pick<Database, "site"> };
  readonly method: string;
  readonly request: Request;
  readonly headers: Headers;
  readonly requestId: string;
  readonly sendsRequestId: boolean;
  readonly usage: RequestUsage;
  readonly resources: Pick<RequestResources, "held" | "mustHold">;
}

/** The diagnostics that `Ankylo-Explain` asks for. */
export interface Explanation {
  readonly nodeName: string;
  /** Numbers of the shards that have answered. */
  shards?: Set<number>;
  consistency: Freshness["kind"];
}

export type AnswerBody = string | Uint8Array<ArrayBuffer> | ReadableStream<Uint8Array> | null;

const encoder = new TextEncoder();

/** The responses to one request. */
export class ResponseBuilder {
  /** Set if a cache must tell responses apart by `Accept`. */
  isNegotiated = false;
  /** Set if the response leaves out keys of its range, which the token may not read. */
  isCut = false;
  /** Set only if the client asks for it. */
  explanation: Explanation | undefined;
  readonly #to: Recipient;
  readonly #memory: Pick<MemoryGuard, "count">;
  #sessionVersion: number | undefined;

  constructor(to: Recipient, memory: Pick<MemoryGuard, "count">) {
    this.#to = to;
    this.#memory = memory;
  }

  /** Highest version that the client has seen, this response included. */
  get sessionVersion(): number {
    return this.#sessionVersion ?? 0;
  }

  /** Advances the session. Until the first call responses have none, so an early error cannot reset the client's. */
  advanceSession(version: number): void {
    this.#sessionVersion = Math.max(this.sessionVersion, version);
  }

  /** Takes back the versions of a response that is not sent. */
  resetSession(version: number): void {
    this.#sessionVersion = version;
  }

  /** Returns an answer with the headers that the client has asked for. */
  build(status: number, contentType: string, body: AnswerBody): Response {
    const { method, request, usage } = this.#to;
    if (method === "HEAD") return this.#completed(new Response(null, initOf(status, contentType)));
    const isWhole = typeof body === "string" || body instanceof Uint8Array;
    if (isWhole) this.#memory.count(body.length);
    if (isWhole) usage.sizeBytes += body.length;
    else usage.isStreamed = body !== null;
    if (isWhole && body.length > plainSizeBytesMax && isCompressible(contentType)) {
      const answer = this.#answerCompressed(initOf(status, contentType), body);
      if (answer !== undefined) return answer;
    }
    if (isWhole && this.#to.resources.mustHold(body.length)) {
      const bytes = typeof body === "string" ? encoder.encode(body) : body;
      return this.#answerLarge(initOf(status, contentType), bytes);
    }
    const response = isWhole ? responseTo(request, body, status) : new Response(body, { status });
    response.headers.set("content-type", contentType);
    return this.#completed(response, status);
  }

  /** Returns an answer with status 200 whose body takes no memory of its own. */
  shared(body: SharedBody): Response {
    const isHead = this.#to.method === "HEAD";
    return this.#completed(body.answer({ isHead, takesGzip: this.#takesGzip() }));
  }

  /** Returns an answer without a body. */
  empty(status: number): Response {
    return this.#completed(new Response(null, { status }));
  }

  /** Returns a problem, with the headers that its status needs. */
  problem(problem: ProblemBody): Response {
    const { status } = problem;
    const response = this.build(status, "application/problem+json", wellFormedJson(problem));
    if (status === 429 || status === 503) {
      response.headers.append("retry-after", String(problem.retryAfter ?? 1));
    }
    // Somebody has to make room, or VACUUM.
    if (status === 507) response.headers.append("retry-after", "10");
    if (status === 401) response.headers.append("www-authenticate", "Bearer");
    return response;
  }

  #answerLarge(init: ResponseInit, bytes: Uint8Array): Response {
    const response = this.#completed(new Response(this.#to.resources.held(bytes), init));
    response.headers.append("content-length", String(bytes.length));
    return response;
  }

  #takesGzip(): boolean {
    // A node that passes requests on counts the bytes of their answers.
    const isPassed = this.#to.headers.get("ankylo-forwarded") !== null;
    return !isPassed && takesGzip(this.#to.headers.get("accept-encoding"));
  }

  /** Returns an answer in gzip; undefined if the client takes none. */
  #answerCompressed(init: ResponseInit, body: string | Uint8Array): Response | undefined {
    if (!this.#takesGzip()) return undefined;
    const bytes = typeof body === "string" ? encoder.encode(body) : body;
    const gzip = new GzipPieces();
    const response = this.#completed(
      new Response(
        bytes.length > pieceSizeBytes || this.#to.resources.mustHold(bytes.length)
          ? this.#to.resources.held(bytes, gzip)
          : gzip.next(bytes, true),
        init,
      ),
    );
    response.headers.append("content-encoding", "gzip");
    response.headers.append("vary", "accept-encoding");
    return response;
  }

  /** Appends the session and the optional headers. Each takes as long as a look into the memtable. */
  #completed(response: Response, status: number = response.status): Response {
    // Without it, caches derive a lifetime from Last-Modified or Expires, and keep 404s too.
    // No cache may store the response to a `PUT`, so that saves a header.
    if (this.#to.method !== "PUT") response.headers.append("cache-control", "no-cache");
    if (this.isNegotiated) response.headers.append("vary", "accept");
    if (this.#sessionVersion !== undefined) {
      const tag = sessionTagOf(this.#to.context.database.site);
      response.headers.append("ankylo-session", sessionText(this.#sessionVersion, tag));
    }
    if (status >= 400 || this.#to.sendsRequestId) {
      response.headers.append("x-request-id", this.#to.requestId);
    }
    if (this.isCut) response.headers.append("ankylo-cut", "true");
    if (this.explanation !== undefined) {
      const { nodeName, shards, consistency } = this.explanation;
      const { headers } = response;
      headers.append("ankylo-node", nodeName);
      if (shards !== undefined) headers.append("ankylo-shard", shardNames(shards));
      headers.append("ankylo-consistency", consistency);
    }
    return response;
  }
}

function initOf(status: number, contentType: string): ResponseInit {
  return { status, headers: { "content-type": contentType } };
}

/** Returns the numbers of shards, in order. */
function shardNames(shards: ReadonlySet<number>): string {
  return [...shards].sort((left, right) => left - right).join(", ");
}
