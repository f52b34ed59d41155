/**
 * The request pipeline. Every request to the HTTP API, etcd's API and KV Connect passes these stages:
 *
 *  1. Check the URL, the caller and the caller's limits (`entry_checks.ts`).
 *  2. Read the common headers, and set the deadline.
 *  3. Wait for admission control.
 *  4. Forward the request to another node, or call the route's handler once this node may serve.
 *  5. Convert an error into a response (`error_response.ts`).
 *  6. Add the advice that needs further reads (`advice.ts`).
 *  7. Check that the cluster's role, its first copy and the session permit the response (`*_guard.ts`).
 *  8. Release the request's resources, and record it (`request_recorder.ts`).
 *
 * Every promise on this path costs measurable throughput. So a stage returns a promise only if it has to wait, and
 * `waiting?.then(next) ?? next()` takes the place of `await`.
 *
 * @module
 */
import { noteRequest, Slots } from "../../../storage/env/mod.ts";
import { cancelledError } from "../access/activity.ts";
import { Authenticator } from "../access/authenticator.ts";
import { PendingLoginError } from "../access/jwt/logins.ts";
import type { QuotaLimits } from "../access/quota_limits.ts";
import { Rates } from "../access/rates.ts";
import { AdmissionController } from "../admission/controller.ts";
import { MemoryGuard } from "../admission/memory_guard.ts";
import { PassedRequest } from "../forwarding/passed_requests.ts";
import type { WorkerContext } from "../context/context.ts";
import { BodyReader } from "../exchange/body.ts";
import { bodyKindOf } from "../exchange/body_end.ts";
import type { SecretUses } from "../access/token_expiries.ts";
import { ConnectionUses } from "../exchange/connection_uses.ts";
import { type Connection, Exchange, type ExchangeHost } from "../exchange/exchange.ts";
import { type MemoryPools, memoryPools } from "../exchange/memory_pools.ts";
import { OpenMemory } from "../exchange/open_memory.ts";
import type { Handler } from "../exchange/page_access.ts";
import { ShortageError } from "../exchange/request_memory.ts";
import { whenRestoreKnown } from "../exchange/restore_wait.ts";
import { answerDiscovery, isScopeDiscovery, stateRetryScope } from "../exchange/retry_scope.ts";
import type { Route, RouteDescription } from "../exchange/route.ts";
import { Timeouts } from "../exchange/timeouts.ts";
import { admitWithUnreadBody, mayHaveUnreadBody } from "../exchange/unread_body.ts";
import { checkReadHeaders, checkWriteHeaders } from "../exchange/write_headers.ts";
import { HotKeys } from "../../telemetry/hot_keys.ts";
import { moveCounts, RequestCounts } from "../../telemetry/request_counts.ts";
import { type LoggedRequests, RequestLog } from "../../telemetry/request_log.ts";
import type { Rows } from "../../telemetry/request_statistics.ts";
import type { RouteFigures } from "../../telemetry/route_meter.ts";
import type { ThreadLoad } from "../../telemetry/thread_meter.ts";
import { tracing } from "../../telemetry/tracing.ts";
import { readQuery, unreadable } from "../../formats/fields.ts";
import { negotiate } from "../../formats/forms.ts";
import { timeoutMsPerShard } from "../../formats/limits.ts";
import { isSecondary } from "../../formats/roles.ts";
import { AdviceStep } from "./advice.ts";
import type { AuditFilter } from "./audit.ts";
import { EntryChecks } from "./entry_checks.ts";
import { errorResponse } from "./error_response.ts";
import {
  firstCopyError,
  needsFirstCopy,
  showsIncompleteData,
  whenFirstCopyEnds,
} from "./first_copy_guard.ts";
import { RequestRecorder } from "./request_recorder.ts";
import { shapeTextOf } from "./request_shape.ts";
import { admitOnSecondary, roleRefusalOf, showsData, stateRole } from "./role_guard.ts";
import { RunningRequests } from "./running_requests.ts";
import { foreignSessionOf } from "./session_guard.ts";

type Reply = Response | Promise<Response>;

const noQuery = {};

/** An HTTP worker's counters since its last report, and its current gauges. */
export interface Figures {
  readonly meters: readonly (readonly [operation: string, figures: RouteFigures])[];
  readonly counts: RequestCounts;
  readonly requests: LoggedRequests;
  readonly secretUses: SecretUses;
  readonly statistics: Rows;
  readonly addresses: Rows;
  readonly gauges: Readonly<Record<string, number>>;
  /** Since the start of the worker. */
  readonly load: ThreadLoad | undefined;
}

/** Serves the requests of one thread, and owns the limits and statistics that they share. */
export abstract class RequestPipeline<Context extends WorkerContext>
  implements ExchangeHost<Context> {
  readonly context: Context;
  /** True if the node is the cluster's only member, and leads all shards. */
  abstract readonly isSole: boolean;
  readonly timeouts: Timeouts;
  readonly admission: AdmissionController;
  readonly bodies: BodyReader;
  readonly connections: ConnectionUses = new ConnectionUses();
  readonly memory: MemoryPools;
  readonly open: OpenMemory;
  readonly streams: Slots;
  readonly watches: Slots;
  readonly cursors: Slots;
  readonly rates: Rates;
  abstract readonly quotas: QuotaLimits;
  readonly hotKeys = new HotKeys();
  readonly requestLog = new RequestLog();
  readonly counts: RequestCounts = new RequestCounts();
  /** Limits the requests in flight. */
  readonly places: Slots;
  readonly authenticator: Authenticator;
  abstract readonly audit: AuditFilter;
  readonly recorder: RequestRecorder = new RequestRecorder(this);
  readonly running: RunningRequests = new RunningRequests(this);
  readonly #entryChecks: EntryChecks;
  readonly #advice = new AdviceStep();
  #inWorkCount = 0;
  #idle: PromiseWithResolvers<void> | undefined;

  constructor(context: Context) {
    const { clock, closing, config, commons } = context;
    this.context = context;
    this.timeouts = new Timeouts(clock, closing, () => {
      this.authenticator.look();
      // Nothing announces the expiry of a JWT.
      if (context.jwtVerifier !== undefined) this.timeouts.endRevoked();
      this.authenticator.noteOpen(this.timeouts.streamingCallers());
      this.open.relieve();
    });
    this.authenticator = new Authenticator(context, () => this.timeouts.endRevoked());
    this.admission = new AdmissionController(
      clock,
      new MemoryGuard(config.memoryLimitBytes),
      { closing, cluster: context.cluster, counts: this.counts.admission },
    );
    const isShared = () => this.authenticator.isShared;
    // These limits apply to the whole process, through memory that its threads share.
    const processSlots = (max: number) => new Slots(max, isShared, commons?.supply());
    this.places = processSlots(config.requestCountMax);
    this.streams = processSlots(config.streamCountMax);
    this.watches = processSlots(config.watchCountMax);
    this.cursors = new Slots(config.cursorCountMax, isShared);
    this.rates = new Rates(clock, commons, this.counts);
    this.memory = memoryPools(context, this.admission.memory, isShared);
    this.open = new OpenMemory({
      clock,
      guard: this.admission.memory,
      pools: this.memory,
      timeouts: this.timeouts,
    });
    this.bodies = new BodyReader(this.timeouts, clock);
    this.#entryChecks = new EntryChecks({
      context,
      authenticator: this.authenticator,
      requestSlots: this.places,
      counts: this.counts,
    });
  }

  /** Number of requests in flight. */
  get inWorkCount(): number {
    return this.#inWorkCount;
  }

  /** Resolves once no request is in flight. */
  idle(): Promise<void> {
    this.#idle ??= Promise.withResolvers();
    if (this.#inWorkCount === 0) this.#idle.resolve();
    return this.#idle.promise;
  }

  /** It is random, because a counter would tell a tenant how many requests of others have failed. */
  nextRequestId(): string {
    return crypto.randomUUID().slice(-17);
  }

  /** Returns the handler of a route. */
  handlerOf(route: Route<Context>): Handler {
    return (request, connection) => this.serve(route, request, connection);
  }

  /**
   * Runs a request through all stages. Never throws or rejects.
   *
   * @param skipsTokenWait Authenticates with the tokens that the node has now, even if they are outdated.
   */
  serve(
    route: Route<Context>,
    request: Request,
    connection?: Connection,
    skipsTokenWait = false,
  ): Reply {
    if (this.authenticator.isBehind && !skipsTokenWait) {
      const waiting = this.#entryChecks.waitForToken(route, request, connection);
      if (waiting !== undefined) {
        return waiting.then(() => this.serve(route, request, connection, true));
      }
    }
    return this.#enter(route, this.#begin(route, request, connection));
  }

  #enter(route: Route<Context>, exchange: Exchange<never, Context>): Reply {
    let reply: Reply;
    try {
      this.#entryChecks.check(route, exchange);
      readHeaders(route, exchange);
      const waiting = waitForTurn(route, exchange)?.then(() => waitForAdmission(route, exchange)) ??
        waitForAdmission(route, exchange);
      reply = waiting?.then(() => this.#dispatch(route, exchange)) ??
        this.#dispatch(route, exchange);
    } catch (error) {
      if (error instanceof PendingLoginError) return this.#enterAfter(error, route, exchange);
      return this.#handleError(route, exchange, error);
    }
    // A request that is admitted later, after its upload, must not count the upload as latency.
    exchange.resources.arrivalMs = undefined;
    if (!(reply instanceof Promise)) return this.#respond(route, exchange, reply);
    this.running.add(exchange);
    return reply.then(
      (response) => this.#respond(route, exchange, response),
      (error) => this.#handleError(route, exchange, error),
    );
  }

  #enterAfter(
    { verified }: PendingLoginError,
    route: Route<Context>,
    exchange: Exchange<never, Context>,
  ): Reply {
    // Admission control must not take a slow issuer for an overloaded node.
    exchange.resources.arrivalMs = undefined;
    return verified.then(
      () => this.#enter(route, exchange),
      (error) => this.#handleError(route, exchange, error),
    );
  }

  /** Creates the state of a request. Every call is followed by one of `#finish`. */
  #begin(
    route: Route<Context>,
    request: Request,
    connection?: Connection,
  ): Exchange<never, Context> {
    const exchange = new Exchange<never, Context>(this, request, connection);
    exchange.auditRank = request instanceof PassedRequest ? request.auditRank : this.audit.rank;
    exchange.trace = tracing?.startRequest(route, request, this.context.config.nodeName);
    if (request instanceof PassedRequest) exchange.address = request.address;
    exchange.route = route;
    exchange.isRead = route.traits.retry === "always";
    // The client of a costly request often disconnects before the response, and its address is then lost.
    if (!route.traits.hasKeyInPath) exchange.clientAddress();
    this.audit.began(route, exchange);
    this.#inWorkCount++;
    noteRequest(this.context.clock);
    return exchange;
  }

  #dispatch(route: Route<Context>, exchange: Exchange<never, Context>): Reply {
    if (isScopeDiscovery(route, exchange)) return answerDiscovery(exchange);
    return this.forward(route, exchange) ?? this.handleLocally(route, exchange);
  }

  /** Returns undefined if this node is to handle the request. Only `RequestServer` forwards. */
  protected forward(
    _route: Route<Context>,
    _exchange: Exchange<never, Context>,
  ): Promise<Response> | undefined {
    return undefined;
  }

  protected handleLocally(route: Route<Context>, exchange: Exchange<never, Context>): Reply {
    const waiting = waitUntilServing(route, exchange);
    return waiting?.then(() => callHandler(route, exchange)) ?? callHandler(route, exchange);
  }

  /** Responds with an error, except that a `GET` without memory for its response waits and runs again. */
  #handleError(route: Route<Context>, exchange: Exchange<never, Context>, error: unknown): Reply {
    const canRetry = error instanceof ShortageError && exchange.method === "GET" &&
      error.reservation.pool !== this.memory.queries;
    if (!canRetry) return this.#respond(route, exchange, errorResponse(route, exchange, error));
    this.running.add(exchange);
    return exchange.resources.memory.waitAfter(error)
      .then(() => this.#dispatch(route, exchange))
      .then(
        (response) => this.#respond(route, exchange, response),
        (nextError) => this.#handleError(route, exchange, nextError),
      );
  }

  /** Finishes a request with its response, or with an error if the cluster's role does not permit that response. */
  #respond(route: RouteDescription, exchange: Exchange, response: Response): Reply {
    if (exchange.advisers !== undefined) {
      return this.#advice.run(exchange).then(() => this.#respond(route, exchange, response));
    }
    if (exchange.isCancelled) response = responseAfterCancellation(route, exchange, response);
    if (showsIncompleteData(route, exchange, response)) {
      response.body?.cancel().catch(() => {});
      exchange.response.resetSession(exchange.givenSession);
      response = errorResponse(route, exchange, firstCopyError());
    }
    const foreign = foreignSessionOf(exchange);
    if (foreign !== undefined) {
      if (showsData(exchange, response)) {
        response.body?.cancel().catch(() => {});
        response = errorResponse(route, exchange, foreign.error);
      }
      // A write has taken effect. It keeps the session, so that the next request is refused.
      response.headers.set("ankylo-session", foreign.text);
    }
    const hasStayedPrimary = exchange.role.name === "primary" &&
      this.context.database.role.name === "primary";
    if (hasStayedPrimary || exchange.isAnsweredElsewhere) {
      return this.#finish(route, exchange, response);
    }
    const finish = (refusal: unknown): Response => {
      if (refusal !== undefined) {
        response.body?.cancel().catch(() => {});
        exchange.response.resetSession(exchange.givenSession);
        response = errorResponse(route, exchange, refusal);
      }
      stateRole(exchange, response);
      return this.#finish(route, exchange, response);
    };
    return roleRefusalOf(route, exchange, response).then(finish, finish);
  }

  /** Adds the last headers, releases the request's resources, and records it. */
  #finish(route: RouteDescription, exchange: Exchange, response: Response): Response {
    const { clock, meter: thread } = this.context;
    if (thread !== undefined) thread.requestCount++;
    exchange.warnings?.appendTo(response.headers);
    if (route.method !== "GET") stateRetryScope(exchange, response);
    const { status } = response;
    const nowMs = clock.monotonicMs();
    exchange.resources.release(status, nowMs);
    if (exchange.lateStatus === undefined) this.running.remove(exchange);
    else this.#listUntil(exchange, exchange.lateStatus);
    if (--this.#inWorkCount === 0) this.#idle?.resolve();
    this.recorder.record(route, exchange, status, nowMs);
    if (exchange.resources.hasHeldResponse) dropMessages(exchange);
    return response;
  }

  /** Lists a request whose work goes on after its response has begun. */
  #listUntil(exchange: Exchange, ended: Promise<unknown>): void {
    exchange.clientAddress();
    this.running.add(exchange);
    ended.then(() => this.running.remove(exchange), this.context.onFatal);
  }

  /** True if a request was answered since `takeFigures`. */
  get hasNewFigures(): boolean {
    return this.recorder.meters.size > 0 || !this.recorder.usage.statistics.isEmpty;
  }

  /** Returns and resets a worker's counters. The main thread keeps the totals, so they survive the worker. */
  takeFigures(): Figures {
    const meters = [...this.recorder.meters].map(([name, meter]) =>
      [name, meter.figures()] as const
    );
    this.recorder.meters.clear();
    return {
      meters,
      counts: moveCounts(this.counts, new RequestCounts()),
      requests: this.requestLog.take(),
      secretUses: this.authenticator.expiries.take(),
      statistics: this.recorder.usage.statistics.take(),
      addresses: this.recorder.usage.addresses.take(),
      gauges: this.gauges(),
      load: this.context.meter?.load(),
    };
  }

  protected gauges(): Record<string, number> {
    const { timeouts } = this;
    return {
      ...this.admission.queued(),
      requestsInWork: this.#inWorkCount,
      cursorsHeld: timeouts.countOf("cursor"),
      streamsOpen: timeouts.countOf("stream"),
      watchesOpen: timeouts.countOf("watch"),
    };
  }
}

/** A cancelled read fails as such however it has ended. After any other error, its client would try again. */
function responseAfterCancellation(
  route: RouteDescription,
  exchange: Exchange,
  response: Response,
): Response {
  if (!exchange.isInterrupted || exchange.lateStatus !== undefined) return response;
  response.body?.cancel().catch(() => {});
  return errorResponse(route, exchange, cancelledError());
}

/** An unread response stays listed with its request. No pool counts the values that it was made of. */
function dropMessages(exchange: Exchange): void {
  exchange.shapeText = shapeTextOf(exchange);
  exchange.asked = exchange.answered = exchange.touched = undefined;
}

function readHeaders(route: RouteDescription, exchange: Exchange): void {
  exchange.readCommonHeaders();
  if (exchange.ambiguousParameter !== undefined && route.query !== "any") {
    throw unreadable(
      { parameter: exchange.ambiguousParameter },
      "its + could be a plus or a space; send %2B for a plus or %20 for a space, or set --query-plus",
    );
  }
  if (route.method !== "GET") checkWriteHeaders(route, exchange);
  else checkReadHeaders(route, exchange);
  if (route.traits.spansAllShards && exchange.hasDefaultTimeout) {
    exchange.deadlineMs += timeoutMsPerShard * (exchange.context.cluster.shardMap.count - 1);
  }
}

/** Paces the routes that admission control does not, such as `/metrics`. Probes and lease renewals never wait. */
function waitForTurn(
  { workload, access, isNeverShed }: RouteDescription,
  { context: { clock }, startedAtMs }: Exchange,
): Promise<void> | undefined {
  if (workload !== undefined || access === "open" || isNeverShed === true) return undefined;
  return clock.isTurnSpent?.(startedAtMs) === true ? clock.yield() : undefined;
}

function waitForAdmission(
  route: RouteDescription,
  exchange: Exchange,
): Promise<unknown> | undefined {
  const { workload, body } = route;
  const { resources, query } = exchange;
  resources.workload = typeof workload === "function" ? workload(query) : workload;
  resources.needsNoLeader = query.includes("consistency=eventual");
  resources.bodyKind = bodyKindOf(route);
  // Such a request is admitted when its handler has read the body.
  if (body !== undefined) return undefined;
  if (mayHaveUnreadBody(route, exchange)) return admitWithUnreadBody(route, exchange);
  return resources.admit(0, exchange.startedAtMs);
}

/** Records the role in which the request starts. On a standby, it first waits for the replay of its session. */
function waitUntilServing(
  route: RouteDescription,
  exchange: Exchange,
): Promise<unknown> | undefined {
  if (needsFirstCopy(route, exchange)) {
    return whenFirstCopyEnds(exchange).then(() => waitUntilServing(route, exchange));
  }
  const role = exchange.role = exchange.context.database.role;
  const waiting = isSecondary(role) ? admitOnSecondary(route, exchange, role) : undefined;
  return waiting?.then(() => waitForRestore(route, exchange)) ?? waitForRestore(route, exchange);
}

/** A request for data waits until the node knows which versions a restore has discarded. */
function waitForRestore(route: RouteDescription, exchange: Exchange): Promise<unknown> | undefined {
  if (route.traits.servedBy === "receiver") return undefined;
  return exchange.context.database.isRestoreUnknown === true
    ? whenRestoreKnown(exchange)
    : undefined;
}

/** Negotiates the response format, parses the query, and calls the route. */
function callHandler<Context extends WorkerContext>(
  route: Route<Context>,
  exchange: Exchange<never, Context>,
): Reply {
  const { forms, query } = route;
  if (forms.length > 1) {
    exchange.response.isNegotiated = route.method === "GET";
    exchange.form = negotiate(exchange.header("accept"), forms);
  }
  // The routes of one key, which are the hot path, have no required parameter.
  if (query === "any" || (exchange.query === "" && route.traits.hasKeyInPath)) {
    return route.handle(exchange, noQuery);
  }
  const context = { times: exchange.context.node, isWrite: route.method !== "GET" };
  return route.handle(exchange, readQuery(query ?? noQuery, exchange.query, context));
}
