/**
 * Sends one request to node after node, until it has a result or `decide` ends it.
 *
 * A write keeps its token, its `Idempotency-Key` and its bytes over all attempts.
 *
 * @module
 */
import {
  type AnkyloError,
  attemptError,
  errorOf,
  isClusterProblem,
  timedOut,
  withField,
} from "../core/errors.ts";
import { classified, type Endpoints, type FailureKind, failureOf } from "../core/failures.ts";
import { host } from "../core/host.ts";
import type { JsonCodec } from "../core/numbers.ts";
import { type Instant, instant, now, retryAfterSeconds, sleep } from "../core/time.ts";
import type { WarningReporter } from "../core/warning_reporter.ts";
import { warningsOf } from "../core/warnings.ts";
import { unsentReasonOf } from "../http/send_failures.ts";
import type { Reply } from "../http/transport.ts";
import { Attempt } from "./attempt.ts";
import { type ConnectionSettings, tokenOf } from "./connection_settings.ts";
import { LateResponses } from "./late_responses.ts";
import type { Nodes } from "./nodes.ts";
import { methodOf, type StatedRequest, type Timed } from "./request.ts";
import type { Permit, RequestLanes } from "./request_lanes.ts";
import {
  afterResponse,
  attemptMsOf,
  decide,
  type Decision,
  type FailedAttempt,
  noProgress,
  type Progress,
  type RetryPolicy,
} from "./retry_decision.ts";
import type { RetryScopes, ScopedWrite } from "./retry_scope.ts";
import { retryMsLeft, retryWindowMs } from "./retry_window.ts";
import type { Session } from "./session.ts";

/** The parts of a connection that its requests use. */
export interface RequestContext {
  readonly settings: ConnectionSettings;
  readonly endpoints: Endpoints;
  readonly session: Session;
  readonly scopes: RetryScopes;
  readonly json: JsonCodec;
  readonly warnings: WarningReporter;
  readonly nodes: Nodes;
  readonly lanes: RequestLanes;
  readonly closing: AbortSignal;
  /** Returns the time at which a call ends. @throws {AnkyloError} `invalid`. */
  endOf(options: Timed): number;
  nextIdempotencyKey(): string;
}

/** An attempt without a response by then is abandoned if its node does not answer a probe. */
const probeAfterMs = 500;
const probeMsMin = 1_500;
const readAttemptMsMax = 600_000;

/** The attempts of one request. */
export class RetryLoop<Answer> {
  readonly #context: RequestContext;
  readonly #request: StatedRequest<Answer>;
  readonly #policy: RetryPolicy;
  #progress: Progress = noProgress;
  #endsAt = Infinity;
  #attemptMsMax: number;
  #permit: Permit | undefined;
  #token: string | undefined;
  #write: ScopedWrite | undefined;
  #idempotencyKey = "";
  /** The best node for the first attempt. */
  #route: string | undefined;
  /** Set if the current attempt asks for the primary. */
  #insists = false;
  /** When the current attempt of a write was sent. */
  #sentAt: Instant | undefined;
  /** When the first attempt that may have had an effect was sent. */
  #appliedSince: Instant | undefined;
  /** The time that each kind of failure has cost. */
  #lostMs: Map<FailureKind, number> | undefined;
  /** Set after the first overdue attempt of a read. That one is aborted, so that its connection is replaced. */
  #lateResponses: LateResponses | undefined;
  #reportedWarnings: string | undefined;

  constructor(context: RequestContext, request: StatedRequest<Answer>, policy: RetryPolicy) {
    this.#context = context;
    this.#request = request;
    this.#policy = policy;
    this.#attemptMsMax = request.options.attemptMsMax ??
      (request.isWrite ? retryWindowMs : readAttemptMsMax);
  }

  /** Returns the result of the request. It awaits nothing before its first attempt unless it has to. */
  async run(): Promise<Answer> {
    const { settings, nodes, closing } = this.#context;
    const { options: { signal }, waitMs = 0 } = this.#request;
    const entered = this.#enter();
    this.#permit = entered instanceof Promise ? await entered : entered;
    try {
      const token = tokenOf(settings.options, { endsAt: this.#endsAt, signal });
      this.#begin(token instanceof Promise ? await token : token);
      for (let url = this.#route;;) {
        closing.throwIfAborted();
        signal?.throwIfAborted();
        const attempt = new Attempt(this.#request.url ?? url ?? nodes.current, signal, waitMs);
        let thrown: unknown;
        try {
          return await this.#attempt(attempt);
        } catch (cause) {
          thrown = cause;
        } finally {
          attempt.clear();
        }
        signal?.throwIfAborted();
        const failed = this.#failureOf(attempt, thrown);
        // A write that has only learned its retry scope is sent again at once, and has not failed.
        if (failed) url = await this.#recover(attempt, failed);
      }
    } finally {
      nodes.searchLeader.release(this);
      this.#lateResponses?.close();
      this.#permit?.release();
    }
  }

  /** Sets the deadline, and takes a place in the request's lane. */
  #enter(): Permit | Promise<Permit> | undefined {
    const { session, lanes, endpoints } = this.#context;
    const { options } = this.#request;
    if (this.#policy.usesSession && !options.isBackground) session.reportLoss();
    if (!this.#policy.isTimed) return undefined;
    const endsAt = this.#endsAt = this.#context.endOf(options);
    const { lane = "calls", signal } = options;
    return lane === "none" ? undefined : lanes.enter(lane, { endsAt, signal, endpoints });
  }

  /** Fixes what all attempts share. The cluster recognizes a write by its key and its token. */
  #begin(token: string | undefined): void {
    const request = this.#request;
    this.#token = token;
    if (request.isWrite) {
      const given = request.headers?.["idempotency-key"];
      // A command may send the write again in a request of its own.
      this.#write = this.#context.scopes.begin(token, this.#policy.isTimed ? undefined : given);
      this.#idempotencyKey = given ?? this.#context.nextIdempotencyKey();
    }
    if (this.#policy.isRouted && !request.url) this.#route = this.#context.nodes.routeOf(request);
  }

  /** Makes one attempt, and returns the result of the request. @throws whatever has made it fail. */
  async #attempt(attempt: Attempt): Promise<Answer> {
    const { settings: { transport }, nodes, json } = this.#context;
    const request = this.#request;
    const { path, body, read } = request;
    const { url } = attempt;
    const headers = this.#headersOf(url, this.#policy.isTimed ? this.#limit(attempt) : undefined);
    const isStream = read !== undefined && !request.readsText;
    const sent = { url, path, method: methodOf(request), headers, body, isStream };
    const reply =
      await (this.#lateResponses
        ? attempt.race(transport, sent, this.#lateResponses)
        : attempt.send(transport, sent));
    if (this.#progress.distrust) this.#progress = afterResponse(this.#progress);
    if (!nodes.acceptsRole(reply, request, attempt.url)) {
      await nodes.checkSecondary(reply, { attempt, request, policy: this.#policy });
    }
    if (isStream) nodes.noteSender(reply, attempt.url);
    this.#noteHeaders(reply);
    if (!reply.ok) throw await this.#refusalOf(reply);
    if (read) return await read(reply as Response, this.#progress.doubt);
    return withField(await json.read<Answer>(reply), request.expects);
  }

  /** Gives an attempt its time limit, and returns that. */
  #limit(attempt: Attempt): number {
    const { liveness, urls } = this.#context.nodes;
    const wantedMs = attemptMsOf(this.#progress) + (this.#request.waitMs ?? 0);
    const leftMs = this.#endsAt - attempt.startedAt;
    const limitMs = Math.max(1, Math.min(leftMs, wantedMs, this.#attemptMsMax));
    // On a congested link probes are slow too, so each round of silence doubles their time.
    const probeMs = probeMsMin * 2 ** Math.floor(this.#progress.silentCount / urls.length);
    const isProbed = liveness && limitMs > probeAfterMs + probeMs;
    attempt.limit(limitMs, isProbed ? { liveness, probeAfterMs, probeMs } : undefined);
    return limitMs;
  }

  #headersOf(url: string, limitMs: number | undefined): Record<string, string> {
    const { session, nodes } = this.#context;
    const request = this.#request;
    const headers: Record<string, string> = request.headers
      ? { ...request.headers }
      // Programs are near: compression takes longer than it saves. Browsers drop that header.
      : { "content-type": "application/json", "accept-encoding": "identity" };
    if (this.#token) headers.authorization = `Bearer ${this.#token}`;
    if (this.#policy.usesSession) headers["ankylo-session"] = session.version;
    // The node gives up first, and can tell that nothing was applied.
    if (limitMs !== undefined) headers["ankylo-timeout"] = `${Math.ceil(limitMs * 0.9)}ms`;
    if (request.prefer) headers.prefer = request.prefer();
    if (this.#write) {
      headers["idempotency-key"] = this.#idempotencyKey;
      this.#write.attempt(headers);
      this.#sentAt = instant();
      return headers;
    }
    // A standby would otherwise wait for the session, or apply an admin request to itself.
    const primary = nodes.primaryFor(request);
    this.#insists = primary?.isAbsent === false &&
      (this.#policy.insistsOnPrimary || this.#progress.attemptCount > 0 ||
        primary.secondaries.has(url));
    if (this.#insists) {
      headers.prefer = headers.prefer ? `${headers.prefer}, role=primary` : "role=primary";
    }
    return headers;
  }

  #noteHeaders(reply: Reply): void {
    const { headers } = reply;
    const { onCut } = this.#request.options;
    this.#write?.received(reply);
    this.#context.session.saw(headers.get("ankylo-session"));
    // An error in it is the program's, and no reason for another attempt.
    if (onCut && headers.has("ankylo-cut")) queueMicrotask(onCut);
    const warnings = headers.get("ankylo-warning");
    if (!warnings || warnings === this.#reportedWarnings) return;
    this.#reportedWarnings = warnings;
    this.#context.warnings.report(...warningsOf(warnings));
  }

  /** Returns the error that an error response stands for. */
  async #refusalOf(reply: Reply): Promise<AnkyloError> {
    const { status, headers } = reply;
    const retryAfter = status === 429 && retryAfterSeconds(headers.get("retry-after"));
    const problem = await reply.json().catch(() => {});
    const refusal = errorOf(
      { ...problem, ...retryAfter && { retryAfter }, status },
      this.#request.isWrite,
      { isFromCluster: isClusterProblem(reply, problem) },
    );
    // The cluster was restored to before what this client has seen, or is another site.
    const endsSession = problem?.header === "Ankylo-Session" && !this.#write?.isStranded;
    return endsSession ? this.#context.session.end(refusal) : refusal;
  }

  /** Returns the facts about a failure, or undefined if the write has moved to another retry scope. */
  #failureOf(attempt: Attempt, thrown: unknown): FailedAttempt | undefined {
    const { nodes, endpoints } = this.#context;
    const request = this.#request;
    const write = this.#write;
    const { url, overdue } = attempt;
    const unsent = overdue ? undefined : unsentReasonOf(thrown);
    // A refused connection proves less than a refused certificate: `fetch` may have resent a request to a dying node.
    const isWrite = request.isWrite && unsent !== "certificate";
    let error = attemptError(thrown, { url, isWrite, isLate: overdue === "late", endpoints });
    if (write?.failed(error)) {
      this.#progress = afterResponse(this.#progress);
      if (now() < this.#endsAt) return void request.failed?.(error, write.isInDoubt);
      // The response only asks the client for another attempt, so the call fails for lack of time.
      error = timedOut(`The write timed out before ${url} could accept it`, endpoints);
    }
    const primary = failureOf(error).kind === "notPrimary" ? nodes.primaryFor(request) : undefined;
    return {
      error,
      url,
      overdue,
      elapsedMs: now() - attempt.startedAt,
      unsent: unsent === "unconnected" && write?.isInDoubt ? undefined : unsent,
      isDetour: this.#isRouted(url) && url !== nodes.current,
      outcome: write?.outcome,
      isWithdrawn: this.#insists && primary?.isAbsent,
      isFollower: primary?.isAbsent === false && !this.#policy.insistsOnPrimary &&
        !nodes.searchLeader.claim(this, { mayLead: !request.waitMs }),
    };
  }

  /** Carries out the decision about a failure. Returns the next URL, unless that is the current one. @throws */
  async #recover(attempt: Attempt, failed: FailedAttempt): Promise<string | undefined> {
    const { nodes } = this.#context;
    const { url, isWrite = false, options: { signal } } = this.#request;
    const { kind } = failureOf(failed.error);
    const leftMs = this.#endsAt - now();
    const urls = url ? [url] : nodes.urls;
    const situation = { policy: this.#policy, isWrite, urls, leftMs, random: host.random() };
    const decision = decide(this.#progress, failed, situation);
    if (decision.action === "throw") {
      if (kind === "blocked") nodes.failedAt(failed.url, this.#request, kind, false);
      throw decision.error;
    }
    this.#learn(failed, decision.progress);
    if (decision.action === "follow") await nodes.searchLeader.follow(leftMs, signal);
    else if (decision.delayMs !== undefined) await sleep(decision.delayMs, signal);
    if (decision.action === "giveUp") throw this.#ending(decision.error, decision.kind);
    this.#checkTimeLeft(attempt, failed, decision);
    return decision.action === "retry" ? decision.url : undefined;
  }

  /** Records a failure that is worth another attempt. @throws if the request's `failed` does. */
  #learn({ error, url, overdue, elapsedMs }: FailedAttempt, progress: Progress): void {
    const request = this.#request;
    const { kind, scope } = failureOf(error);
    this.#context.nodes.failedAt(url, request, kind, this.#isRouted(url));
    this.#progress = progress;
    if (scope === "shard") this.#permit?.stepAside();
    if (progress.doubt || request.isPartlyApplied?.()) this.#appliedSince ??= this.#sentAt;
    if (request.options.attemptMsMax) {
      // The link may be slow, and the node gives up a little before the client does.
      if (elapsedMs >= this.#attemptMsMax * 0.8) this.#attemptMsMax *= 2;
    } else if (overdue && !request.isWrite && !request.waitMs) {
      this.#lateResponses ??= new LateResponses();
    }
    // What it sends goes to the next node.
    request.failed?.(error, progress.doubt !== undefined);
  }

  /** Runs after the wait, which may have taken longer than planned. @throws if there is no time for another attempt. */
  #checkTimeLeft(attempt: Attempt, { error }: FailedAttempt, decision: Decision): void {
    const { kind } = failureOf(error);
    const lostMs = this.#lostMs ??= new Map();
    lostMs.set(kind, (lostMs.get(kind) ?? 0) + now() - attempt.startedAt);
    const last = this.#progress.doubt ?? error;
    if (this.#appliedSince) {
      this.#endsAt = Math.min(this.#endsAt, now() + retryMsLeft(this.#appliedSince, last));
    }
    if (now() + (decision.action === "retry" ? decision.reserveMs : 0) < this.#endsAt) return;
    // The deadline cuts the last attempt short even in an outage, and a slow call may meet one dead node.
    const [[costliest]] = [...lostMs].sort(([, left], [, right]) => right - left);
    throw this.#ending(last, costliest);
  }

  #ending(error: AnkyloError, kind: FailureKind): AnkyloError {
    const { endpoints } = this.#context;
    return classified(error, kind, { isInDoubt: error.code === "unknown", endpoints });
  }

  #isRouted(url: string): boolean {
    return this.#progress.attemptCount === 0 && url === this.#route;
  }
}
