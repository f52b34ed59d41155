/**
 * One request, as its route sees it: who sent what, and what the audit should record. `RequestResources` accounts for
 * what it uses, and `ResponseBuilder` builds its response.
 *
 * @module
 */
import { finishSteps, ignoring, parseUserJson } from "../../../storage/env/mod.ts";
import {
  type Command,
  footprint,
  type Freshness,
  isAbandoned,
  type KeyRange,
  primaryRole,
  type ServingRole,
} from "../../node/mod.ts";
import { type Activity, cancelledError } from "../access/activity.ts";
import type { Subject, Touched } from "../access/audit_notes.ts";
import { type Caller, stranger } from "../access/caller.ts";
import { staleSessionOf } from "../access/history_bounds.ts";
import type { CallerQuotas, QuotaLimits } from "../access/quota_limits.ts";
import type { RequestView } from "../access/request_view.ts";
import type { AppContext, WorkerContext } from "../context/context.ts";
import type { MemoryAccount } from "../../transport/etcd_http2/memory.ts";
import { canonicalAddress } from "../../formats/addresses.ts";
import { parseBoolean } from "../../formats/booleans.ts";
import {
  type ProblemBody,
  problemBody,
  type ProblemCode,
  type ProblemDetails,
  RequestError,
} from "../../formats/errors.ts";
import { unreadable, type ValuesOf } from "../../formats/fields.ts";
import type { HotKeys } from "../../telemetry/hot_keys.ts";
import { type BodyForm, mediaTypes } from "../../formats/forms.ts";
import { orderSizeBytesMax, stalenessMsDefault, timeoutMsDefault } from "../../formats/limits.ts";
import { packMessage } from "../../formats/message_pack.ts";
import type { freshnessQuery } from "../../formats/parameters.ts";
import { needsNormalizing, normalizeQuery } from "../../formats/query_encoding.ts";
import { refuseRepeatedFields } from "../../formats/repeated_fields.ts";
import { splitUrl } from "../../formats/url.ts";
import { wellFormedJson } from "../../formats/portable_json.ts";
import { type WarningCode, Warnings } from "../../formats/warnings.ts";
import {
  type Message,
  parseMessage,
  parseSession,
  parseTimeout,
  sessionAbandoned,
} from "./request_parsing.ts";
import type { Delivery } from "./request_memory.ts";
import { RequestResources, type ResourcePools } from "./request_resources.ts";
import { type AnswerBody, ResponseBuilder } from "./response_builder.ts";
import type { Timeouts } from "./timeouts.ts";
import type { RequestCounts } from "../../telemetry/request_counts.ts";
import { RequestUsage } from "../../telemetry/request_usage.ts";
import type { RequestTrace } from "../../telemetry/tracing.ts";
import type { CursorToken } from "../../formats/cursor_token.ts";
import type { Exact, Json } from "../../formats/schema_types.ts";
import { electionWaitMs } from "../../node/defaults.ts";

/** Parts of the application that its exchanges share. */
export interface ExchangeHost<Context extends WorkerContext = WorkerContext> extends ResourcePools {
  readonly context: Context;
  /** True if the node leads all data, and has no other member. */
  readonly isSole: boolean;
  readonly quotas: QuotaLimits;
  readonly hotKeys: HotKeys;
  readonly counts: RequestCounts;
  readonly timeouts: Timeouts;
  /** Returns a name for a request that has none. */
  nextRequestId(): string;
}

/** The runtime's word on the client of a request. Each look at the address is a call into it. */
export interface Connection extends Delivery {
  /** The common name of a verified client certificate. It names the token of a request without a secret. */
  readonly certifiedName?: string;
  /** Known only on the etcd port. */
  readonly isHttp2?: boolean;
  /** Counts the buffers of a stream. Only the etcd port has it. */
  readonly memory?: Pick<MemoryAccount, "hold" | "heldBytes">;
}

/** The part of its route's declaration that a request knows. */
export interface ServedRoute {
  readonly operation: string;
  readonly path: string;
  readonly headers?: readonly string[];
  readonly isNeverShed?: boolean;
}

/** Reads data that the request was authorized to read, and calls `warn` with what it finds. */
export type Adviser = (budget: AdviceBudget) => Promise<void>;

/** What an adviser may use. It starts no read once no bytes are left. */
export interface AdviceBudget {
  readonly deadlineMs: number;
  leftBytes(): number;
  /** Counts data that was examined. */
  spend(sizeBytes: number): void;
}

const requestIdPattern = /^[\x21-\x7e]{1,128}$/;
/** W3C Trace Context. Version ff and IDs of only zeros are invalid, and only versions after 00 may append fields. */
const traceparentPattern =
  /^(?!ff|00.{54})[\da-f]{2}-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}(?=-|$)/;
const weakTagAdvice =
  "a weak ETag never satisfies If-Match, so remove the W/ that a compressing proxy may have added";

/** A request that an HTTP worker never serves. Its context has the whole node. */
export type MainExchange<Answer = never> = Exchange<Answer, AppContext>;

/** One request and its answer. `Answer` is the type of the bodies that its holder may respond with. */
export class Exchange<in Answer = never, out Context extends WorkerContext = WorkerContext>
  implements Activity, RequestView {
  /** Exists only for the compiler. */
  declare readonly accepts: (body: Answer) => void;
  readonly context: Context;
  readonly request: Request;
  readonly method: string;
  readonly headers: Headers;
  readonly resources: RequestResources;
  readonly response: ResponseBuilder;
  readonly usage: RequestUsage = new RequestUsage();
  /** Scheme, host and port of the URL. */
  readonly origin: string;
  /** Path as the client sent it. */
  readonly path: string;
  /** Query without the question mark, normalized so that `+` is a plus. */
  readonly query: string;
  /** A parameter in which `+` could be a plus or a space. */
  readonly ambiguousParameter: string | undefined;
  /** Searches for advice, which the pipeline runs after the handler. Set by `adviseLater`. */
  advisers: Adviser[] | undefined;
  /** The data that was examined for warnings. */
  adviceBytes = 0;
  /** Set by `warn`. */
  warnings: Warnings | undefined;
  /** Time of arrival, on the monotonic clock. */
  readonly startedAtMs: number;
  /** End of the request's time, on the monotonic clock. */
  deadlineMs: number;
  /** False if the client has sent `Ankylo-Timeout`. */
  hasDefaultTimeout = true;
  /** Set if the request has no effects, so that it can still be refused after it has run. */
  isRead = false;
  /** Set by a route that can write, if this request has not. */
  hasOnlyRead = false;
  /** Set if the route takes no body, and the pipeline has consumed the one that was sent. */
  isBodyDiscarded = false;
  /** The age of the data that the client accepts: 0 for a linearizable read, `Infinity` for an eventual one. */
  stalenessMsMax = 0;
  /** On a standby, the age of the replayed data when the request began; `Infinity` if that is unknown. */
  replayLagMs = Infinity;
  /** The snapshot that a later page of a list continues. */
  cursor: CursorToken | undefined;
  /** The role of the cluster when this node began to serve the request. */
  role: ServingRole = primaryRole;
  /** Set if the response is that of another node. */
  isAnsweredElsewhere = false;
  /** Set if that node has refused the request for the cluster's role. */
  isRefusedElsewhere = false;
  /** Set once the request is let in. */
  caller: Caller = stranger;
  /** Form of the answer. */
  form: BodyForm = "json";

  readonly connection: Connection | undefined;
  /** The rank of the audit on the node that the client has called. What follows is noted for it. */
  auditRank = 0;
  /** That of the client, once `clientAddress` has been called, or the forwarding node has told it. */
  address: string | undefined;
  touched: Touched | undefined;
  /** The bodies of request and answer, where they are objects. */
  asked: unknown;
  answered: unknown;
  /** Set if a part of the request may be refused, though its status is 200. */
  isPartlyRefused = false;
  /** The failed operations of a batch, whose own status is 200. */
  failedOperations: { readonly status: number; readonly code: string }[] | undefined;
  /** The true status of a request whose answer begins before its work. Never rejects. */
  lateStatus: Promise<number> | undefined;
  /** From the node that the request was passed on to. */
  subject: Subject | undefined;
  /** Set if the process exports traces. */
  trace: RequestTrace | undefined;

  /** Set by the pipeline. */
  route: ServedRoute | undefined;
  isCancelled = false;
  runningId: string | undefined;
  /** Its shape as text, once `touched` has been dropped. */
  shapeText: string | undefined;
  /** Its index in `RunningRequests`, or -1. */
  runningIndex = -1;
  /** The version that its snapshot keeps readable. */
  pinnedVersion: number | undefined;
  /** Set while the proxy looks for a node to serve it, or waits for that. */
  isForwarding = false;
  /** Set while another node has it, and once that has answered. */
  isAtOtherNode = false;

  readonly #host: ExchangeHost;
  #requestId: string | undefined;
  /** The session that the client has sent. */
  #session = 0;

  constructor(host: ExchangeHost<Context>, request: Request, connection?: Connection) {
    const { origin, path, query } = splitUrl(request.url);
    this.context = host.context;
    this.request = request;
    this.connection = connection;
    this.origin = origin;
    this.path = path;
    this.query = query;
    this.method = request.method;
    this.startedAtMs = host.context.clock.monotonicMs();
    this.deadlineMs = this.startedAtMs + electionWaitMs(host.context.config, timeoutMsDefault);
    this.#host = host;
    this.headers = request.headers;
    // This loads all headers together. Otherwise each `get` calls into the runtime, and fails after the response.
    this.headers.has("a");
    this.resources = new RequestResources(host, this);
    this.response = new ResponseBuilder(this, host.admission.memory);
    const { config } = host.context;
    const explain = this.header("ankylo-explain");
    if ((explain !== null && parseBoolean(explain)) || config.hasDiagnosticHeaders) {
      this.response.explanation = { nodeName: config.nodeName, consistency: "linearizable" };
    }
    if (needsNormalizing(query)) {
      // The forwarding node has already chosen the meaning, and audits the request by it.
      const isForwarded = this.header("ankylo-forwarded") !== null;
      const normalized = normalizeQuery(query, isForwarded ? "plus" : config.queryPlus);
      this.query = normalized.query;
      this.ambiguousParameter = normalized.ambiguous;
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

  /** The client's `traceparent` header, if it is well-formed. */
  get traceparent(): string | undefined {
    return traceparentPattern.exec(this.header("traceparent") ?? "")?.[0];
  }

  /** The session that the client has sent; 0 for none. */
  get givenSession(): number {
    return this.#session;
  }

  /** True if a successful response carries `X-Request-Id` too. */
  get sendsRequestId(): boolean {
    return this.context.config.hasDiagnosticHeaders || this.header("x-request-id") !== null;
  }

  /** Name that operators see for what this request holds: the token, or the request without one. */
  get owner(): string {
    return this.caller.id === "" ? this.requestId : this.caller.id;
  }

  clientAddress(): string {
    // Reading the address throws once the client has disconnected.
    return this.address ??= canonicalAddress(
      ignoring(Error, () => this.connection?.remoteAddr.hostname) ?? "",
    );
  }

  /**
   * True if it was cancelled, and can stop at any point because it changes nothing. A lease renewal counts as a read,
   * but it has an effect, and its client would give up the lease.
   */
  get isInterrupted(): boolean {
    return this.isCancelled && this.isRead && this.route?.isNeverShed !== true;
  }

  /** @throws {RequestError} `cancelled` if it is interrupted. */
  checkInterrupted(): void {
    if (this.isInterrupted) throw cancelledError();
  }

  /** Marks it as cancelled. A read loses its admission slot and its time, and stops at its next step. */
  cancel(): void {
    this.isCancelled = true;
    if (!this.isInterrupted) return;
    this.resources.leaveAdmission();
    this.deadlineMs = Math.min(this.deadlineMs, this.context.clock.monotonicMs());
  }

  /**
   * Returns the error for a cancellation before its work began. A write may be the retry of an attempt that was
   * applied, unless its route takes an `Idempotency-Key` and it has none.
   */
  cancellation(): RequestError {
    const isFirstAttempt = this.route?.headers?.includes("Idempotency-Key") === true &&
      this.header("idempotency-key") === null;
    if (this.isRead || isFirstAttempt) return cancelledError();
    const message =
      "The outcome is unknown: an administrator has cancelled this attempt of the write";
    return new RequestError("outcome_unknown", message);
  }

  /** Returns a header by its name in lower case; `null` if there is none. */
  header(name: string): string | null {
    return this.headers.get(name);
  }

  /** Adds an `Ankylo-Warning` to the response, even to an error. The text may quote the user. */
  warn(code: WarningCode, text: string): void {
    (this.warnings ??= new Warnings()).add(code, text);
  }

  /** Leaves a search for advice that needs reads to `requests/pipeline/advice.ts`, which may skip it. */
  adviseLater(adviser: Adviser): void {
    (this.advisers ??= []).push(adviser);
  }

  /** Reads session and timeout. @throws {RequestError} `invalid_request`, `version_abandoned`. */
  readCommonHeaders(): void {
    const session = this.header("ankylo-session");
    if (session !== null) this.#session = parseSession(session, this.context.database);
    this.response.advanceSession(this.#session);
    const timeout = this.header("ankylo-timeout");
    if (timeout !== null) {
      this.hasDefaultTimeout = false;
      this.deadlineMs = this.startedAtMs + parseTimeout(timeout);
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
    this.stalenessMsMax = kind === "eventual" ? Infinity : stalenessMs ?? stalenessMsDefault;
    if (this.#host.isSole) return undefined;
    const { explanation } = this.response;
    const sessionVersion = Math.max(this.response.sessionVersion, staleSessionOf(this));
    if (explanation !== undefined) explanation.consistency = kind;
    return kind === "eventual" ? { kind, sessionVersion } : {
      kind,
      maxStalenessMicros: (stalenessMs ?? stalenessMsDefault) * 1_000,
      sessionVersion,
    };
  }

  /**
   * Advances the session, unless a promotion has discarded it since the request began. Then a read is refused. A write
   * has taken effect, so its response keeps the old session for the next request to be refused.
   *
   * @throws {RequestError} `version_abandoned`; `outcome_unknown` for a write on a node that lags behind a promotion.
   */
  advanceSession(version: number): void {
    const { database } = this.context;
    if (this.#session !== 0 && !this.isRead && database.isRestoreUnknown === true) {
      // Advancing may hide lost writes, and keeping the session may hide this one. A retry waits for the data.
      const message = "The outcome is unknown: the cluster was promoted during the request, and " +
        "this node cannot check the session yet";
      throw new RequestError("outcome_unknown", message);
    }
    if (this.#session === 0 || !isAbandoned(database.abandoned, this.#session)) {
      this.response.advanceSession(version);
    } else if (this.isRead) throw sessionAbandoned();
  }

  /**
   * Notes a version that the client will see.
   *
   * @param subject The key, the range or the command that it answers.
   */
  sawVersion(version: number, subject: string | KeyRange | Command): void {
    if (typeof subject === "string" || !("kind" in subject)) this.counts.data.readCount++;
    else this.counts.data.writeCount++;
    if (typeof subject === "string") this.usage.readKeys(1);
    this.#noteVersion(version, subject);
  }

  /** Notes the version of a write in a batch. */
  wroteKey(version: number, key: string): void {
    this.counts.data.writeCount++;
    this.usage.wroteKeys(1);
    this.#noteVersion(version, key);
  }

  /** Records the keys on which a check or a condition has failed. */
  failedChecks(keys: readonly string[]): void {
    this.#host.hotKeys.failedChecks.record(keys, this.startedAtMs);
  }

  #noteVersion(version: number, subject: string | KeyRange | Command): void {
    this.advanceSession(version);
    const isSampled = this.#host.hotKeys.saw(subject, this.startedAtMs);
    this.usage.isSampled ??= isSampled;
    if (typeof subject !== "string" && !("kind" in subject)) this.touched ??= subject;
    const { explanation } = this.response;
    if (explanation === undefined) return;
    const touched = typeof subject === "string"
      ? { writes: [subject] }
      : "kind" in subject
      ? footprint(subject)
      : { range: subject };
    const shards = explanation.shards ??= new Set();
    const { shardMap } = this.context.cluster;
    for (const shard of shardMap.shardsOf(touched)) shards.add(shardMap.idOf(shard));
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
    const bytes = await this.resources.readBody({ sizeBytesMax, code: "request_too_large" });
    if (isOptional && bytes.length === 0) return { form: "json", bytes, value: {} };
    const message = this.messageOf(bytes);
    if (message.form === "json") finishSteps(refuseRepeatedFields(bytes));
    return message;
  }

  /** Parses the body. @throws {RequestError} `invalid_request`, `unsupported_media_type`. */
  messageOf(bytes: Uint8Array, parse: (text: string) => unknown = parseUserJson): Message {
    const message = parseMessage(bytes, this.header("content-type"), parse);
    this.asked = message.value;
    return message;
  }

  /** True if the cluster has several tenants. */
  get isShared(): boolean {
    return this.#host.authenticator.isShared;
  }

  get memoryPools(): ResourcePools["memory"] {
    return this.#host.memory;
  }

  get quotas(): CallerQuotas {
    return this.#host.quotas.forCaller(this.caller.rights);
  }

  /** The counters of this thread. */
  get counts(): RequestCounts {
    return this.#host.counts;
  }

  /** Time limits of all requests. */
  get timeouts(): Timeouts {
    return this.#host.timeouts;
  }

  /** Returns an answer with the headers that the client has asked for. It is for bodies without a schema. */
  answer<Type extends string>(
    status: number,
    contentType: Exclude<Type, "application/json">,
    body: AnswerBody,
  ): Response {
    return this.response.build(status, contentType, body);
  }

  /** Returns an answer whose body is the JSON text. */
  answerJson(json: Json<Answer>): Response {
    return this.response.build(200, "application/json", json);
  }

  /** Returns an answer in the form that the client prefers. */
  answerObject<const Given extends Answer & object>(
    body: Exact<Given, Answer>,
    status = 200,
  ): Response {
    this.answered = body;
    return this.form === "msgpack"
      ? this.response.build(status, mediaTypes.msgpack[0], packMessage(body))
      : this.response.build(status, mediaTypes.json[0], wellFormedJson(body));
  }

  /** Returns a problem as the answer. */
  problem(code: ProblemCode, detail: string, details?: ProblemDetails): Response {
    return this.answerProblem(problemBody(code, detail, details));
  }

  /** Returns a problem as the answer. */
  answerProblem(problem: ProblemBody): Response {
    if (problem.status === 412 && this.header("if-match")?.includes('W/"')) {
      problem = { ...problem, detail: `${problem.detail}; ${weakTagAdvice}` };
    }
    this.answered = problem;
    return this.response.problem(problem);
  }
}
