/**
 * One request and its answer.
 *
 * @module
 */
import { parseUserJson } from "../../storage/env/mod.ts";
import {
  type Command,
  footprint,
  type Freshness,
  isAbandoned,
  type KeyRange,
} from "../node/mod.ts";
import type { Subject, Touched } from "../access/audit_notes.ts";
import { type Caller, stranger, tokenEnded } from "../access/caller.ts";
import type { Quotas } from "../access/quotas.ts";
import type { Rates } from "../access/rates.ts";
import {
  type AdmissionController,
  type Slot,
  smallBodyBytes,
  type Workload,
} from "../admission/controller.ts";
import type { AppContext } from "../http/context.ts";
import { parseBoolean } from "../wire/booleans.ts";
import {
  type ProblemBody,
  problemBody,
  type ProblemCode,
  type ProblemDetails,
  RequestError,
} from "../wire/errors.ts";
import {
  type Field,
  ruleBroken,
  textField,
  time,
  unreadable,
  type ValuesOf,
} from "../wire/fields.ts";
import type { HotKeys } from "../telemetry/hot_keys.ts";
import { type BodyForm, formOfBody, mediaTypes } from "../wire/forms.ts";
import {
  batchOperationCountMax,
  orderSizeBytesMax,
  stalenessMsDefault,
  timeoutMsDefault,
  timeoutMsMax,
} from "../wire/limits.ts";
import { packMessage, unpackMessage } from "../wire/message_pack.ts";
import type { freshnessQuery } from "../wire/parameters.ts";
import { RequestHeaders } from "../wire/fast_request.ts";
import { appendGenerated, okResponse } from "../wire/fast_response.ts";
import { parseVersionstamp, versionstampText } from "../wire/times.ts";
import { needsNormalizing, normalizeQuery } from "../wire/query_encoding.ts";
import { splitUrl } from "../wire/url.ts";
import { type AnswerMemory, answerSizeBytesSmall, pieceSizeBytes } from "./answer_memory.ts";
import {
  type BodyLimits,
  type BodyReader,
  type BodyResult,
  discardBody,
  parseLength,
} from "./body.ts";
import { GzipPieces, isCompressible, plainSizeBytesMax, takesGzip } from "./compression.ts";
import type { ReadTurns } from "./read_turns.ts";
import type { SharedBody } from "./shared_body.ts";
import type { Shares } from "./shares.ts";
import type { Timeouts } from "./timeouts.ts";

/** Parts of the application that its exchanges share. */
export interface ExchangeHost {
  readonly context: AppContext;
  readonly admission: AdmissionController;
  /** Requests in progress, queued ones included. */
  readonly inWorkCount: number;
  readonly bodies: BodyReader;
  readonly answers: AnswerMemory;
  readonly reads: ReadTurns;
  readonly authenticator: { readonly isShared: boolean; look(): void };
  readonly streams: Shares;
  readonly watches: Shares;
  /** Bytes for the results of queries under way. */
  readonly queries: Shares;
  readonly rates: Rates;
  readonly quotas: Quotas;
  readonly hotKeys: HotKeys;
  /** Reads and writes that were answered, each operation of a batch for itself. */
  readonly dataCounts: { readCount: number; writeCount: number };
  readonly timeouts: Timeouts;
  /** Gives the place of a request back before it is answered. @param status Set if its work is done. */
  giveBack(exchange: Exchange, status?: number): void;
  /** Returns a name for a request that has none. */
  nextRequestId(): string;
}

/** The runtime's word on the client of a request. Each look at the address is a call into it. */
export interface Connection {
  readonly remoteAddr: { readonly hostname: string };
}

/** A body in JSON or MessagePack. */
export interface Message {
  readonly form: "json" | "msgpack";
  readonly bytes: Uint8Array;
  /** The value that the bytes state. */
  readonly value: unknown;
}

type AnswerBody = string | Uint8Array<ArrayBuffer> | ReadableStream<Uint8Array> | null;

const requestIdPattern = /^[\x21-\x7e]{1,128}$/;
const sessionHeader = textField("the Ankylo-Session of an earlier response", parseVersionstamp);
const timeoutHeader = time(1, timeoutMsMax);
/** Only a longer query looks for its client: the runtime makes a signal when it is first asked for. */
const longQueryMs = 500;
/** Assumed size of a body without a declared length. */
const chunkedSizeBytes = 65_536;
/** Requests in progress above which uploads are read so as to keep connection buffers small. */
const crowdedCount = 32;
const weakTagAdvice =
  "a weak ETag never satisfies If-Match, so remove the W/ that a compressing proxy may have added";
const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** One request and its answer. */
export class Exchange {
  readonly context: AppContext;
  readonly request: Request;
  readonly headers: RequestHeaders;
  /** Scheme, host and port of the URL. */
  readonly origin: string;
  /** Path as the client sent it. */
  readonly path: string;
  /** Query without the question mark, normalized so that `+` is a plus. */
  readonly query: string;
  /** Text for the `Ankylo-Warning` header. */
  warning: string | undefined;
  /** True if the client wants no body. */
  readonly isHead: boolean;
  /** Time of arrival, on the monotonic clock. */
  readonly startedAtMs: number;
  /** End of the request's time, on the monotonic clock. */
  deadlineMs: number;
  /** False if the client has sent `Ankylo-Timeout`. */
  hasDefaultTimeout = true;
  /** Set once the request is let in. */
  caller: Caller = stranger;
  /** Form of the answer. */
  form: BodyForm = "json";
  /** Set if a cache must tell responses apart by `Accept`. */
  isNegotiated = false;
  /** Memory reserved for the request body. */
  reservedSizeBytes = 0;
  /** Set if the request has taken a place among those in work. */
  hasPlace = false;
  /** Set if the token has a rate, and the client has called this node. */
  hasRate = false;
  /** Set for a `POST` that changes nothing. */
  isPostedRead = false;
  /** Set if the answer leaves out keys of its range, which the token may not read. */
  isCut = false;
  /** Time that it has only waited for a change. */
  waitedMs = 0;
  /** The admission queue of its route. The next three are described at `Applicant`. */
  workload: Workload | undefined;
  isUnsheddable = false;
  queuedMs = 0;
  slot: Slot | undefined;

  readonly connection: Connection | undefined;
  /** The rank of the audit on the node that the client has called. What follows is noted for it. */
  auditRank = 0;
  /** That of the client, if the audit has asked for it early. */
  address: string | undefined;
  touched: Touched | undefined;
  /** The bodies of request and answer, where they are objects. */
  asked: unknown;
  answered: unknown;
  /** Set if a part of the request may be refused, though its status is 200. */
  isPartlyRefused = false;
  /** The true status of a request whose answer begins before its work. Never rejects. */
  lateStatus: Promise<number> | undefined;
  /** From the node that the request was passed on to. */
  subject: Subject | undefined;

  readonly #host: ExchangeHost;
  /** No cache may store the response to a `PUT`, so it saves a header. */
  readonly #isPut: boolean;
  readonly #isExplained: boolean;
  /** Highest version that the client has seen, this answer included. */
  #sessionVersion = 0;
  /** Set once the client's session has been read. An earlier response must not reset it. */
  #hasSession = false;
  /** Numbers of the shards that have answered. Noted only if the client asks for them. */
  #shards: Set<number> | undefined;
  #consistency: Freshness["kind"] = "linearizable";
  #requestId: string | undefined;
  /** Operations that were taken from the buckets of the token. */
  #takenCount = 0;

  constructor(host: ExchangeHost, request: Request, connection?: Connection) {
    const { origin, path, query } = splitUrl(request.url);
    this.context = host.context;
    this.request = request;
    this.connection = connection;
    this.origin = origin;
    this.path = path;
    this.query = query;
    const { method } = request;
    this.isHead = method === "HEAD";
    this.#isPut = method === "PUT";
    this.startedAtMs = host.context.clock.monotonicMs();
    this.deadlineMs = this.startedAtMs + timeoutMsDefault;
    this.#host = host;
    this.headers = new RequestHeaders(request);
    const explain = this.header("ankylo-explain");
    this.#isExplained = (explain !== null && parseBoolean(explain)) ||
      host.context.config.hasDiagnosticHeaders;
    if (needsNormalizing(query)) {
      // The forwarding node has already chosen the meaning, and audits the request by it.
      const isForwarded = this.header("ankylo-forwarded") !== null;
      const normalized = normalizeQuery(
        query,
        isForwarded ? "plus" : host.context.config.queryPlus,
      );
      this.query = normalized.query;
      this.warning = normalized.warning;
    }
  }

  /** Name of the request: the client's own, or a new one. */
  get requestId(): string {
    if (this.#requestId === undefined) {
      const given = this.header("x-request-id");
      const isUsable = given !== null && requestIdPattern.test(given);
      this.#requestId = isUsable ? given : this.#host.nextRequestId();
    }
    return this.#requestId;
  }

  /** True if a successful response carries `X-Request-Id` too. */
  get sendsRequestId(): boolean {
    return this.context.config.hasDiagnosticHeaders || this.header("x-request-id") !== null;
  }

  /** Name that operators see for what this request holds: the token, or the request without one. */
  get owner(): string {
    return this.caller.id === "" ? this.requestId : this.caller.id;
  }

  /** Returns a header by its name in lower case; `null` if there is none. */
  header(name: string): string | null {
    return this.headers.get(name);
  }

  /** Reads session and timeout. @throws {RequestError} `invalid_request`, `version_abandoned`. */
  readCommonHeaders(): void {
    const session = this.header("ankylo-session");
    if (session !== null) {
      const version = readHeader("Ankylo-Session", sessionHeader, session);
      if (isAbandoned(this.context.database.abandoned, version)) throw sessionAbandoned();
      this.#sessionVersion = version;
    }
    this.#hasSession = true;
    const timeout = this.header("ankylo-timeout");
    if (timeout !== null) {
      this.hasDefaultTimeout = false;
      this.deadlineMs = this.startedAtMs + readHeader("Ankylo-Timeout", timeoutHeader, timeout);
    }
  }

  /**
   * Returns how fresh the reads of this request must be, and notes it for the answer. `undefined`
   * means linearizable: a node without other members serves all reads that way.
   *
   * @throws {RequestError} `invalid_request` for `max_staleness` without `consistency=bounded`.
   */
  freshness(query: ValuesOf<typeof freshnessQuery>): Freshness | undefined {
    const { consistency: kind = "linearizable", max_staleness: stalenessMs } = query;
    if (stalenessMs !== undefined && kind !== "bounded") {
      throw unreadable({ parameter: "max_staleness" }, "it needs consistency=bounded");
    }
    if (kind === "linearizable") return undefined;
    const { cluster } = this.context;
    if (cluster.isDataLeader && cluster.members().length <= 1) return undefined;
    this.#consistency = kind;
    const sessionVersion = this.#sessionVersion;
    return kind === "eventual" ? { kind, sessionVersion } : {
      kind,
      maxStalenessMicros: (stalenessMs ?? stalenessMsDefault) * 1_000,
      sessionVersion,
    };
  }

  /**
   * Notes a version that the client will see.
   *
   * @param subject The key, the range or the command that it answers.
   */
  sawVersion(version: number, subject: string | KeyRange | Command): void {
    if (typeof subject === "string" || !("kind" in subject)) this.#host.dataCounts.readCount++;
    else this.#host.dataCounts.writeCount++;
    this.#noteVersion(version, subject);
  }

  /** Notes the version of a write in a batch. */
  wroteKey(version: number, key: string): void {
    this.#host.dataCounts.writeCount++;
    this.#noteVersion(version, key);
  }

  #noteVersion(version: number, subject: string | KeyRange | Command): void {
    if (version > this.#sessionVersion) this.#sessionVersion = version;
    if (typeof subject === "string" || "kind" in subject) {
      this.#host.hotKeys.saw(subject, this.startedAtMs);
    } else this.touched ??= subject;
    if (!this.#isExplained) return;
    const touched = typeof subject === "string"
      ? { writes: [subject] }
      : "kind" in subject
      ? footprint(subject)
      : { range: subject };
    this.#shards ??= new Set();
    const { shardMap } = this.context.cluster;
    for (const shard of shardMap.shardsOf(touched)) this.#shards.add(shardMap.idOf(shard));
  }

  /** Reads the body, and waits for admission. @throws {RequestError} as {@linkcode BodyReader.read} does. */
  readBody(limits: BodyLimits): BodyResult {
    const { workload } = this;
    const { bodies } = this.#host;
    if (workload === undefined) return bodies.read(this, limits);
    const length = this.header("content-length");
    const sizeBytes = length === null ? chunkedSizeBytes : parseLength(length);
    const isLarge = sizeBytes > smallBodyBytes && sizeBytes <= limits.sizeBytesMax;
    return isLarge && !this.isUnsheddable
      ? this.#upload(workload, sizeBytes, limits)
      : bodies.read(this, limits, length);
  }

  /** Waits for admission, now that the cost is known. */
  bodyReceived(bytes: Uint8Array<ArrayBuffer>): BodyResult {
    return this.admit(bytes.length, this.context.clock.monotonicMs())?.then(() => bytes) ?? bytes;
  }

  /** Receives a large body once there is memory for it. */
  #upload(workload: Workload, sizeBytes: number, limits: BodyLimits): BodyResult {
    const { admission, bodies } = this.#host;
    // HTTP/2 has no `Host`, and a request from another node has no connection.
    if (this.connection !== undefined && this.header("host") === null) {
      const shedding = admission.admitMultiplexedUpload(this, workload, sizeBytes);
      if (shedding === undefined) return bodies.read(this, limits);
      return shedding.finally(discardBody(this.request));
    }
    // Not only after a wait: the queue is empty whenever its requests have been shed together.
    const read = (): BodyResult =>
      bodies.read(this, { ...limits, isCrowded: this.#host.inWorkCount > crowdedCount });
    return admission.admitUpload(this, workload, sizeBytes)?.then(read) ?? read();
  }

  /**
   * Waits for admission. Returns undefined if the request may start at once.
   *
   * @throws {RequestError} `overloaded`, `request_timeout`, `unauthorized` (rejected).
   */
  admit(bodySizeBytes: number, nowMs: number): Promise<void> | undefined {
    if (this.workload === undefined) return undefined;
    return this.#host.admission.admit(this, this.workload, bodySizeBytes, nowMs)?.then(() =>
      this.#checkToken()
    );
  }

  /** Produces one chunk of a streamed response under admission control. */
  admitChunk(work: () => Promise<void>): Promise<void> {
    return this.#host.admission.runChunk(this.caller, work);
  }

  /** Checks the token after a wait. On a quiet node nobody else sees it expire. */
  #checkToken(): void {
    this.#host.authenticator.look();
    if (this.caller.isEnded === true) throw tokenEnded();
  }

  /**
   * Reads a body in JSON or MessagePack.
   *
   * @param options.isOptional An empty body is an empty object.
   * @throws {RequestError} as `readBody` does; `invalid_request` if it cannot be parsed.
   */
  async readMessage(
    { sizeBytesMax = orderSizeBytesMax, isOptional = false } = {},
  ): Promise<Message> {
    const bytes = await this.readBody({ sizeBytesMax, code: "request_too_large" });
    if (isOptional && bytes.length === 0) return { form: "json", bytes, value: {} };
    return this.messageOf(bytes);
  }

  /** Parses the body. @throws {RequestError} `invalid_request`, `unsupported_media_type`. */
  messageOf(bytes: Uint8Array, parse: (text: string) => unknown = parseUserJson): Message {
    const form = formOfBody(this.header("content-type"));
    this.asked = form === "json" ? parseJson(bytes, parse) : unpackMessage(bytes);
    return { form, bytes, value: this.asked };
  }

  /**
   * Counts the request as so many operations against the rate of its token, those counted before included.
   *
   * @throws {RequestError} `overloaded`.
   */
  countOperations(givenCount: number): void {
    const { made } = this.caller;
    const count = Math.min(givenCount, batchOperationCountMax);
    if (!this.hasRate || made === undefined || count <= this.#takenCount) return;
    this.#host.rates.take(made, { count, takenCount: this.#takenCount });
    this.#takenCount = count;
  }

  /** The quotas of all requests. */
  get quotas(): Quotas {
    return this.#host.quotas;
  }

  /**
   * Checks that there is memory for a large answer. Called before the work for it.
   *
   * @throws {RequestError} `overloaded`.
   */
  admitAnswer(): void {
    this.#host.answers.admit(this.caller.tenant);
  }

  /**
   * Does work that reads up to `count` values, and `sizeBytesMax` of them. Among several tenants it needs a turn.
   *
   * @throws {RequestError} `overloaded`, `unauthorized`: then the work has not begun.
   */
  inTurn<Result>(
    { count, sizeBytesMax }: { readonly count: number; readonly sizeBytesMax: number },
    work: () => Promise<Result>,
  ): Promise<Result> {
    const { reads, authenticator } = this.#host;
    if (count <= 1 || !authenticator.isShared) return work();
    const { caller, deadlineMs, context: { config } } = this;
    const sizeBytes = Math.min(count * config.valueSizeBytesMax, sizeBytesMax);
    return reads.run({ tenant: caller.tenant, sizeBytes, deadlineMs }, () => {
      // Both may have changed while it has waited.
      this.#checkToken();
      this.admitAnswer();
      return work();
    });
  }

  /**
   * Checks that this client may open another stream.
   *
   * @throws {RequestError} `overloaded`.
   */
  admitStream(kind: "streams" | "watches", count = 1): void {
    if (this.#host[kind].hasRoom(this.caller.tenant, count)) return;
    throw new RequestError("overloaded", `Cannot serve the request: too many ${kind} are open`);
  }

  /** Counts a stream of this client until the returned function is called. */
  countStream(kind: "streams" | "watches", count = 1): () => void {
    const { tenant } = this.caller;
    const shares = this.#host[kind];
    shares.take(tenant, count);
    return () => shares.give(tenant, count);
  }

  /**
   * Counts the memory of a query until `end` is called.
   *
   * `need` names all that it needs now. That throws a {@linkcode RequestError} if there is no room, and once nobody
   * waits for the answer any more.
   */
  queryMemory(): { readonly need: (sizeBytes: number) => void; end(): void } {
    const { caller: { tenant }, request, startedAtMs, context: { clock, closing } } = this;
    const { queries } = this.#host;
    let takenBytes = 0;
    let isEnded = false;
    const giveBack = () => {
      queries.give(tenant, takenBytes);
      takenBytes = 0;
    };
    return {
      need(sizeBytes) {
        giveBack();
        const isLong = clock.monotonicMs() - startedAtMs > longQueryMs;
        if (isEnded || (isLong && request.signal.aborted)) {
          throw new RequestError("request_timeout", "Query cancelled: the client disconnected");
        }
        if (closing.aborted) {
          throw new RequestError("stopping", "Query cancelled: the server is stopping");
        }
        if (!queries.hasRoom(tenant, sizeBytes)) {
          throw new RequestError("overloaded", "Query cancelled: too many queries are running");
        }
        queries.take(tenant, takenBytes = sizeBytes);
      },
      end() {
        isEnded = true;
        giveBack();
      },
    };
  }

  /** Keeps the place of a request whose work goes on after its answer began, until the returned function is called. */
  keepPlace(): (status: number) => void {
    const { hasPlace } = this;
    this.hasPlace = false;
    return (status) => {
      this.hasPlace = hasPlace;
      this.#host.giveBack(this, status);
    };
  }

  /**
   * Waits for a change. Meanwhile the request counts as a watch, and not among those in work.
   *
   * @throws {RequestError} `overloaded`.
   */
  async wait<Result>(waiting: () => Promise<Result>): Promise<Result> {
    const { clock } = this.context;
    this.admitStream("watches");
    const onEnd = this.countStream("watches");
    this.#host.giveBack(this);
    const fromMs = clock.monotonicMs();
    try {
      return await waiting();
    } finally {
      this.waitedMs += clock.monotonicMs() - fromMs;
      onEnd();
    }
  }

  /** Time limits of all requests. */
  get timeouts(): Timeouts {
    return this.#host.timeouts;
  }

  /** Returns an answer with the headers that the client has asked for. */
  answer(status: number, contentType: string, body: AnswerBody): Response {
    if (this.isHead) return this.#completed(new Response(null, initOf(status, contentType)));
    const isWhole = typeof body === "string" || body instanceof Uint8Array;
    if (isWhole) this.#host.admission.memory.count(body.length);
    if (isWhole && body.length > plainSizeBytesMax && isCompressible(contentType)) {
      const answer = this.#answerCompressed(initOf(status, contentType), body);
      if (answer !== undefined) return answer;
    }
    if (isWhole && body.length > answerSizeBytesSmall) {
      const bytes = typeof body === "string" ? encoder.encode(body) : body;
      return this.#answerLarge(initOf(status, contentType), bytes);
    }
    if (status !== 200) return this.#completed(new Response(body, initOf(status, contentType)));
    if (isWhole) {
      // A program that embeds the node passes no connection.
      const isForSocket = this.connection !== undefined && this.headers.isServed;
      return this.#completed(okResponse(body, contentType, isForSocket), status);
    }
    const response = new Response(body);
    response.headers.append("content-type", contentType);
    return this.#completed(response);
  }

  /** Returns an answer with status 200 whose body takes no memory of its own. */
  answerShared(body: SharedBody): Response {
    return this.#completed(body.answer({ isHead: this.isHead, takesGzip: this.#takesGzip() }));
  }

  /** Returns an answer without a body. */
  answerEmpty(status: number): Response {
    return this.#completed(new Response(null, { status }));
  }

  /** Returns an answer whose body is the JSON text. */
  answerJson(json: string): Response {
    return this.answer(200, "application/json", json);
  }

  /** Returns an answer in the form that the client prefers. */
  answerObject(body: object, status = 200): Response {
    this.answered = body;
    return this.form === "msgpack"
      ? this.answer(status, mediaTypes.msgpack[0], packMessage(body))
      : this.answer(status, mediaTypes.json[0], JSON.stringify(body));
  }

  /** Returns a problem as the answer. */
  problem(code: ProblemCode, detail: string, details?: ProblemDetails): Response {
    return this.answerProblem(problemBody(code, detail, details));
  }

  /** Returns a problem as the answer. */
  answerProblem(problem: ProblemBody): Response {
    const { status } = problem;
    if (status === 412 && this.header("if-match")?.includes('W/"')) {
      problem = { ...problem, detail: `${problem.detail}; ${weakTagAdvice}` };
    }
    this.answered = problem;
    const response = this.answer(status, "application/problem+json", JSON.stringify(problem));
    if (status === 429 || status === 503) {
      response.headers.append("retry-after", String(problem.retryAfter ?? 1));
    }
    // Somebody has to make room, or VACUUM.
    if (status === 507) response.headers.append("retry-after", "10");
    if (status === 401) response.headers.append("www-authenticate", "Bearer");
    return response;
  }

  #answerLarge(init: ResponseInit, bytes: Uint8Array): Response {
    const response = this.#completed(new Response(this.held(bytes), init));
    response.headers.append("content-length", String(bytes.length));
    return response;
  }

  #takesGzip(): boolean {
    // A node that passes requests on counts the bytes of their answers.
    const isPassed = this.header("ankylo-forwarded") !== null;
    return !isPassed && takesGzip(this.header("accept-encoding"));
  }

  /** Returns an answer in gzip; undefined if the client takes none. */
  #answerCompressed(init: ResponseInit, body: string | Uint8Array): Response | undefined {
    if (!this.#takesGzip()) return undefined;
    const bytes = typeof body === "string" ? encoder.encode(body) : body;
    const gzip = new GzipPieces();
    const response = this.#completed(
      new Response(
        bytes.length > pieceSizeBytes ? this.held(bytes, gzip) : gzip.next(bytes, true),
        init,
      ),
    );
    response.headers.append("content-encoding", "gzip");
    response.headers.append("vary", "accept-encoding");
    return response;
  }

  /** Returns a large body as a stream that counts until the client has read it. @throws {RequestError} */
  held(bytes: Uint8Array, gzip?: GzipPieces): ReadableStream<Uint8Array<ArrayBuffer>> {
    const { answers } = this.#host;
    // The answer to a write cannot be refused any more.
    const isRead = this.isPostedRead || this.request.method === "GET";
    if (isRead) answers.admit(this.caller.tenant, bytes.length);
    return answers.hold(this.caller.tenant, bytes, gzip);
  }

  /** Appends the session and the optional headers. Each takes as long as a look into the memtable. */
  #completed(response: Response, status: number = response.status): Response {
    // Without it, caches derive a lifetime from Last-Modified or Expires, and keep 404s too.
    if (!this.#isPut) appendGenerated(response, "cache-control", "no-cache");
    if (this.isNegotiated) appendGenerated(response, "vary", "accept");
    if (this.#hasSession) {
      appendGenerated(response, "ankylo-session", versionstampText(this.#sessionVersion));
    }
    if (status >= 400 || this.sendsRequestId) {
      response.headers.append("x-request-id", this.requestId);
    }
    if (this.isCut) response.headers.append("ankylo-cut", "true");
    if (this.#isExplained) {
      const { headers } = response;
      headers.append("ankylo-node", this.context.config.nodeName);
      if (this.#shards !== undefined) headers.append("ankylo-shard", shardNames(this.#shards));
      headers.append("ankylo-consistency", this.#consistency);
    }
    return response;
  }
}

function initOf(status: number, contentType: string): ResponseInit {
  return { status, headers: { "content-type": contentType } };
}

function sessionAbandoned(): RequestError {
  const message = "The session is no longer valid: a restore has undone writes that it observed; " +
    "start a new one with 20 zeros";
  return new RequestError("version_abandoned", message, { header: "Ankylo-Session" });
}

/** Returns the numbers of shards, in order. */
function shardNames(shards: ReadonlySet<number>): string {
  return [...shards].sort((left, right) => left - right).join(", ");
}

function readHeader<Value>(name: string, field: Field<Value>, text: string): Value {
  const value = field.parse(text);
  if (value === undefined) throw ruleBroken({ header: name }, field);
  return value;
}

function parseJson(bytes: Uint8Array, parse: (text: string) => unknown): unknown {
  let text: string;
  try {
    text = decoder.decode(bytes);
  } catch {
    throw new RequestError("invalid_request", "Cannot read the body: it is not UTF-8");
  }
  try {
    return parse(text);
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new RequestError("invalid_request", `Cannot read the body as JSON: ${reason}`);
  }
}
