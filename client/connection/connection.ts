/**
 * Sends a request to node after node, until one answers or the time is over.
 *
 * A write keeps its `Idempotency-Key` and its bytes over all tries. Each request carries the session.
 *
 * @module
 */
import { settingsOf, timeoutMsOf, tokenOf } from "./connection_settings.ts";
import {
  type AnkyloError,
  attemptError,
  errorOf,
  isClusterProblem,
  timedOut,
  withField,
} from "../core/errors.ts";
import { classified, type Endpoints, type FailureKind, failureOf } from "../core/failures.ts";
import { host, isWorkerd } from "../core/host.ts";
import { Liveness, SilenceError, type SilenceWatch } from "./liveness.ts";
import {
  alarm,
  type Instant,
  instant,
  now,
  overloadDelayMs,
  pauseBefore,
  retryAfterSeconds,
  sleep,
} from "../core/time.ts";
import type { Call, ConnectOptions } from "../types.ts";
import { JsonCodec } from "../core/numbers.ts";
import { needsPrimary, PrimarySearch } from "./primary_search.ts";
import { type Lane, type Permit, RequestLanes } from "./request_lanes.ts";
import { RetryScopes } from "./retry_scope.ts";
import { retryMsLeft, retryWindowMs } from "./retry_window.ts";
import { Routing } from "./routing.ts";
import { SearchLeader } from "./search_leader.ts";
import type { HttpRequest, Transport } from "../http/transport.ts";
import { areOfTwoSites, onIgnored } from "./lost_session.ts";
import { LateResponses } from "./late_responses.ts";
import { WarningReporter } from "../core/warning_reporter.ts";
import { warningsOf } from "../core/warnings.ts";

/** The options of a call, and those that only the client sets. */
export type Timed = Call & {
  readonly endsAt?: number;
  /** A limit for attempts that doubles whenever one reaches it. */
  readonly attemptMsMax?: number;
  readonly lane?: Lane;
  /** Set for watches and renewals, which continue if an earlier request has ended the session. */
  readonly isBackground?: boolean;
};

/** A request for a route of the HTTP API, with all its tries. */
export interface RouteRequest<Answer> {
  /** Path and query. */
  readonly path: string;
  /** POST with a body and GET without, if left out. */
  readonly method?: string;
  /** Headers in lower case, in place of those for JSON. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Returns the `Prefer` header of each attempt. */
  readonly prefer?: () => string;
  readonly body?: string | Uint8Array<ArrayBuffer>;
  /** Gives the request an `Idempotency-Key`, unless it has one. */
  readonly isWrite?: boolean;
  /** Asks this node and no other. */
  readonly url?: string;
  /** Sends the first attempt to the leader of this key, if that is known. */
  readonly key?: string;
  /** Further time for each attempt, for a request that the server may hold. */
  readonly waitMs?: number;
  readonly options: Timed;
  /**
   * Reads the answer; the JSON in it by default. If that fails, there is another try. `doubt` is the failure of an
   * earlier try that may have been applied.
   */
  readonly read?: (answer: Response, doubt: unknown) => Answer | Promise<Answer>;
  /** Set if `read` uses only `status` and `text()`, which allows a faster transport. */
  readonly readsText?: boolean;
  /** Without `read`, a field of the response. An attempt whose response lacks it has failed. */
  readonly expects?: string;
  /** Returns whether an attempt has applied a part of the write, which a retry must not repeat. */
  readonly isPartlyApplied?: () => boolean;
  /** Hears of each try that has failed, and is worth another. It may throw to end them. */
  readonly failed?: (failure: AnkyloError, isInDoubt?: boolean) => void;
  /**
   * Ends the tries, in place of `timeout`. Such a request goes as it is to the URLs that were given:
   * without a time limit, a lane, a session or a search for the leader.
   */
  readonly isLast?: (failure: AnkyloError, tryCount: number) => boolean;
}

const jsonHeaders = {
  "content-type": "application/json",
  // Programs are near: to compress takes longer than to send. Browsers do not let this through.
  "accept-encoding": "identity",
};

/** An attempt without a response by then is abandoned if its node does not answer a probe. */
const probeAfterMs = 500;
const probeMsMin = 1_500;
/** A program that aborts every call after such a time would otherwise never leave a silent connection. */
const abortedSilenceMsMin = 200;
/** A watch reports progress every 5 s. */
const streamLimits = { probeAfterMs: 6_000, probeMs: 2_000 };

/** The session of a client that has seen nothing. */
const noSession = "0".repeat(20);

/** What a connection shares with its forks. It holds no promise and no timer. */
interface SharedState {
  session: string;
  /** Set if a session has ended, and no call has reported that yet. */
  isLossUnreported?: boolean;
  /** Number of failures: each moves on to the next URL. */
  failureCount: number;
  readonly json: JsonCodec;
  readonly warnings: WarningReporter;
  readonly endpoints: Endpoints;
  readonly scopes: RetryScopes;
}

/** The nodes, and all that a client knows of them. Tools call any route through it. */
export class Connection {
  /** Aborted when the client is closed. */
  readonly closing = new AbortController();
  /** The cached shard map. */
  readonly routing: Routing;
  /** Number of calls that run in `during`. */
  callCount = 0;
  /** The latest deadline of all calls so far. */
  lastEndsAt = 0;
  #shared: SharedState;
  readonly #options: ConnectOptions;
  readonly #given: readonly string[];
  readonly #urls: readonly string[];
  readonly #transport: Transport;
  /** Beginning of the idempotency keys. In workerd, the global scope cannot draw it. */
  #name = isWorkerd ? undefined : randomName();
  #writeCount = 0;
  /** The node that has sent each stream. */
  readonly #senders = new WeakMap<Response, string>();
  /** Undefined with a single URL: there is no other node to turn to. */
  readonly #liveness: Liveness | undefined;
  /** Undefined with a single URL, too. */
  readonly #primary: PrimarySearch | undefined;
  /** Set from a refusal by a cluster that is not the primary until the primary responds. */
  #hasLostPrimary = false;
  readonly #searchLeader = new SearchLeader();
  readonly #lanes = new RequestLanes();

  /** Without `reportsEveryWarning`, only the first response with each warning code is reported. */
  constructor(given: readonly string[], givenOptions: ConnectOptions, reportsEveryWarning = false) {
    const { urls, transport } = settingsOf(given, givenOptions);
    const options = { ...givenOptions, fetch: fetchOver(transport, false) };
    this.#given = given;
    this.#transport = transport;
    this.#urls = urls;
    this.#options = givenOptions;
    const warnings = new WarningReporter(options.onWarning, !reportsEveryWarning);
    this.#shared = {
      session: options.session ?? noSession,
      failureCount: 0,
      json: new JsonCodec(options),
      warnings,
      endpoints: { urls, fetch: givenOptions.fetch },
      scopes: new RetryScopes(urls.length, warnings),
    };
    this.closing.signal.addEventListener("abort", () => transport.close());
    this.routing = new Routing(this.#urls, options, this.closing.signal);
    this.#primary = urls.length > 1
      ? new PrimarySearch(this.#urls, options, this.closing.signal)
      : undefined;
    this.#liveness = urls.length > 1 ? new Liveness(fetchOver(transport, true)) : undefined;
  }

  /** Highest version seen. */
  get session(): string {
    return this.#shared.session;
  }

  set session(version: string) {
    this.#shared.session = version;
  }

  /** Reads and writes values without rounding them silently. */
  get json(): JsonCodec {
    return this.#shared.json;
  }

  get warnings(): WarningReporter {
    return this.#shared.warnings;
  }

  /** Identifies the cluster in the classification of this client's failures. */
  get endpoints(): Endpoints {
    return this.#shared.endpoints;
  }

  /** The refresh of the shard map in progress. Only closing the client waits for it. */
  get search(): Promise<void> | undefined {
    return this.routing.refreshing ?? this.#primary?.running;
  }

  get #nextUrl(): string {
    return this.#urls[this.#shared.failureCount % this.#urls.length];
  }

  /** Returns a connection with the same session and current node, whose requests never wait for those of this one. */
  fork(): Connection {
    const fork = new Connection(this.#given, this.#options);
    fork.#shared = this.#shared;
    if (this.closing.signal.aborted) fork.closing.abort(this.closing.signal.reason);
    return fork;
  }

  /** Returns the time at which a call ends. */
  endOf(options: Timed): number {
    const endsAt = options.endsAt ?? now() + this.timeoutMsOf(options);
    this.lastEndsAt = Math.max(this.lastEndsAt, endsAt);
    return endsAt;
  }

  /** Returns the timeout of a call, or that of the client. */
  timeoutMsOf({ timeout = this.#options.timeout }: Call = {}): number {
    return timeoutMsOf(timeout);
  }

  /** Runs a call for which the end of the client waits. */
  during<Result>(call: () => Promise<Result>): Promise<Result> {
    this.callCount++;
    return call().finally(() => this.callCount--);
  }

  /** Notes a version that the client has seen. */
  saw(version: string | null): void {
    if (!version) return;
    // No site is known to have all that the client has seen.
    if (areOfTwoSites(version, this.session)) {
      this.session = version;
      this.#shared.isLossUnreported = true;
    } else if (version > this.session) this.session = version;
  }

  /** Moves on to the next URL after the stream of a watch has ended: its node may be partitioned. */
  failOver(stream: Response): void {
    if (this.#senders.get(stream) === this.#nextUrl) this.#shared.failureCount++;
  }

  /** Calls `onSilent` if the node that sends a watch stops responding, until the result is cleared. */
  watchSender(stream: Response, onSilent: () => void): SilenceWatch | undefined {
    return this.#liveness?.watch(this.#senders.get(stream) ?? "", streamLimits, onSilent);
  }

  /** Sends a request to node after node, until one answers or the time is over. */
  async send<Answer>(request: RouteRequest<Answer>): Promise<Answer> {
    const { options, isLast } = request;
    const { lane = "calls", signal } = options;
    if (this.#shared.isLossUnreported && !isLast && !options.isBackground) {
      this.#shared.isLossUnreported = false;
      const detail = "The session has ended: the client has reached another site or a restored " +
        "cluster, which may lack its writes";
      const problem = { status: 410, code: "version_abandoned", detail, header: "Ankylo-Session" };
      throw this.#endingSession(errorOf(problem));
    }
    const endsAt = isLast ? Infinity : this.endOf(options);
    if (isLast || lane === "none") return await this.#retry(request, { endsAt });
    const entered = this.#lanes.enter(lane, { endsAt, signal, endpoints: this.endpoints });
    const permit = entered instanceof Promise ? await entered : entered;
    try {
      return await this.#retry(request, { endsAt, permit });
    } finally {
      permit.release();
    }
  }

  #endingSession(refusal: AnkyloError): AnkyloError {
    this.session = noSession;
    onIgnored(refusal, () => this.#shared.isLossUnreported = true);
    return refusal;
  }

  async #retry<Answer>(
    request: RouteRequest<Answer>,
    { endsAt, permit }: { endsAt: number; readonly permit?: Permit },
  ): Promise<Answer> {
    const { path, body, method = body && "POST", isWrite, read, options, isLast } = request;
    // Any node can answer these as well as the leader.
    const isStale = isLast || /consistency|watch|cluster/.test(path);
    const { waitMs = 0 } = request;
    const { signal } = options;
    let { attemptMsMax = isWrite ? retryWindowMs : 6e5 } = options;
    /** When the first attempt that may have had an effect was sent. */
    let appliedSince: Instant | undefined;
    /** Attempts whose connection was refused or reset. They are no reason to give the next one more time. */
    let refusedCount = 0;
    const isText = !request.headers && (!read || request.readsText);
    const fetch = fetchOver(this.#transport, !isText);
    const { endpoints } = this;
    const headers: Record<string, string> = { ...request.headers ?? jsonHeaders };
    // One for all tries: the cluster knows a write again by its key and its token.
    const token = tokenOf(this.#options, { endsAt, signal });
    const secret = token instanceof Promise ? await token : token;
    if (secret) headers.authorization = `Bearer ${secret}`;
    const write = isWrite
      ? this.#shared.scopes.begin(secret, isLast && headers["idempotency-key"])
      : undefined;
    if (isWrite) {
      headers["idempotency-key"] ??= `${this.#name ??= randomName()}-${this.#writeCount++}`;
    }
    const leader = isStale || request.url ? undefined : this.routing.routes()?.urlOf(request.key);
    let doubt: AnkyloError | undefined;
    /** The time that each kind of failure has cost. */
    let lostMs: Map<FailureKind, number> | undefined;
    /** The longest `Retry-After` of this round over the URLs; undefined without a 429. */
    let retryAfterMs: number | undefined;
    let shedRoundCount = 0;
    let silentCount = 0;
    const primary = request.url || !this.#primary || !needsPrimary(path)
      ? undefined
      : this.#primary;
    /** Attempts that a cluster has refused for its role. They do not lengthen the backoff. */
    let skippedCount = 0;
    let reported: string | undefined;
    const acceptsLate = !isWrite && !isLast && waitMs === 0 && !options.attemptMsMax;
    /** Set after the first overdue attempt. That one is aborted, so that its connection is replaced. */
    let lateResponses: LateResponses | undefined;
    for (let tryCount = 0;; tryCount++) {
      this.closing.signal.throwIfAborted();
      let url = request.url || (!tryCount && leader) || this.#nextUrl;
      // A node that is gone must not take all the time, nor a slow line end each try.
      const tryMs = Math.max(
        1,
        Math.min(
          endsAt - now(),
          1_000 * 2 ** (tryCount - skippedCount - refusedCount) + waitMs,
          attemptMsMax,
        ),
      );
      const tried = instant();
      const triedAt = tried.monotonicMs;
      const late = alarm(isLast ? Infinity : tryMs, signal);
      // On a congested link probes are slow too, so each round of silence doubles their time.
      const probeMs = probeMsMin * 2 ** Math.floor(silentCount / this.#urls.length);
      const silence = isLast || tryMs <= probeAfterMs + probeMs
        ? undefined
        : this.#liveness?.watch(url, { probeAfterMs, probeMs }, (error) => {
          silentCount++;
          late.abort(error);
        });
      if (!isLast) {
        headers["ankylo-session"] = this.session;
        // The node gives up first, and can tell that nothing was applied.
        headers["ankylo-timeout"] = `${Math.ceil(tryMs * 0.9)}ms`;
      }
      if (request.prefer) headers.prefer = request.prefer();
      // A standby would otherwise wait for the session, or apply an admin request to itself.
      const insists = primary?.isAbsent === false && !isWrite &&
        (isLast !== undefined || tryCount > 0 || primary.secondaries.has(url));
      let isRetried = false;
      try {
        const init = {
          method,
          headers: insists ? preferringPrimary(headers) : write?.attempt(headers) ?? headers,
          body,
          signal: late.signal,
        };
        const arrival = lateResponses &&
          await lateResponses.race(
            url,
            (signal) => fetch(url + path, { ...init, signal }),
            late.signal,
          );
        const answer = arrival?.answer ?? await fetch(url + path, init);
        if (arrival && arrival.url !== url) {
          silence?.clear();
          url = arrival.url;
        }
        const role = this.#primary && answer.headers.get("ankylo-role");
        // The data of a rehearsal is not merely stale, so it must not serve bounded or eventual reads either.
        if (primary ? role : role === "rehearsal" && !request.url && /consistency=/.test(path)) {
          await this.#checkSecondary(answer, { url, request, signal: late.signal });
        } else if (primary && answer.ok) {
          this.#foundPrimary(url);
        } else if (
          role === "former-primary" && /consistency=/.test(path) && url === this.#nextUrl
        ) {
          // Its data no longer changes.
          this.#shared.failureCount++;
        }
        write?.received(answer);
        this.saw(answer.headers.get("ankylo-session"));
        if (isStale) this.#senders.set(answer, url);
        // An error in it is the program's, and no reason for another try.
        if (options.onCut && answer.headers.has("ankylo-cut")) queueMicrotask(options.onCut);
        const warnings = answer.headers.get("ankylo-warning");
        if (warnings && warnings !== reported) {
          reported = warnings;
          this.warnings.report(...warningsOf(warnings));
        }
        if (answer.ok) {
          return read
            ? await read(answer, doubt)
            : withField(await this.json.read<Answer>(answer), request.expects);
        }
        const retryAfter = answer.status === 429 &&
          retryAfterSeconds(answer.headers.get("retry-after"));
        const problem = await answer.json().catch(() => {});
        const refusal = errorOf(
          { ...problem, ...retryAfter && { retryAfter }, status: answer.status },
          isWrite,
          { isFromCluster: isClusterProblem(answer, problem) },
        );
        // The cluster was restored to before what this client has seen, or is another site. The program hears of it once.
        const endsSession = problem?.header === "Ankylo-Session" && !write?.isStranded;
        throw endsSession ? this.#endingSession(refusal) : refusal;
      } catch (cause) {
        silence?.clear();
        const isOverdue = signal?.aborted
          ? now() - triedAt >= waitMs + abortedSilenceMsMin
          : late.signal.aborted;
        signal?.throwIfAborted();
        if (isOverdue && acceptsLate) lateResponses ??= new LateResponses();
        const isLate = late.signal.aborted && !(late.signal.reason instanceof SilenceError);
        let error = attemptError(cause, { url, isWrite, isLate, endpoints });
        if (write?.failed(error)) {
          if (now() < endsAt) {
            request.failed?.(error, write.isInDoubt);
            tryCount--;
            continue;
          }
          // The response only asks the client for another attempt, so the call fails for lack of time.
          error = timedOut(`The write timed out before ${url} could accept it`, endpoints);
        }
        const { kind, scope, remedy, isInDoubt } = failureOf(error);
        const isRouted = !tryCount && url === leader;
        // One address may refuse what another accepts, for example if it expects a proxy's headers.
        const isAddressRefused = remedy === "access" && !error.problem?.needs;
        if (remedy !== "retry" && !(isAddressRefused && isRouted && url !== this.#nextUrl)) {
          if (kind === "blocked" && url === this.#nextUrl) this.#shared.failureCount++;
          // A node that checks the token or a quota, or a proxy, refuses without a look at earlier tries.
          throw remedy !== "none" && doubt || error;
        }
        if (scope === "shard") permit?.stepAside();
        if (isInDoubt) doubt ??= error;
        doubt = write?.outcome ?? doubt;
        if (isWrite && (doubt || request.isPartlyApplied?.())) appliedSince ??= tried;
        if (!error.problem && !late.signal.aborted) refusedCount++;
        // A write that the deadline cuts short would turn a definite failure into an unknown outcome.
        // Only contention predicts the next try: after other failures, another node may respond at once.
        const isContended = isWrite && !doubt && kind === "contended";
        const nextTryMs = isContended ? Math.min(1_000, 2 * (now() - triedAt)) : 0;
        // The line may be slow, and the node gives up a little before the client does.
        if (options.attemptMsMax && now() - triedAt >= attemptMsMax * 0.8) attemptMsMax *= 2;
        // Several requests may have failed at the same node.
        if (url === this.#nextUrl) this.#shared.failureCount++;
        // Forwarding through another node would not relieve an overloaded leader.
        if (isRouted && kind !== "overloaded") this.routing.suspend(url);
        // What it sends goes to the next node.
        request.failed?.(error, doubt !== undefined);
        const isSkipped = kind === "notPrimary";
        this.#hasLostPrimary ||= isSkipped;
        const isFollower = isSkipped && primary !== undefined && !isLast && !primary.isAbsent &&
          !this.#searchLeader.claim(request, { mayLead: waitMs === 0 });
        if (isFollower) await this.#searchLeader.follow(endsAt - now(), signal);
        // The holder of a lock must hear of the failure when its lease ends, not later.
        if (isFollower || (isSkipped && (tryCount + 1) % this.#urls.length !== 0)) skippedCount++;
        else await pauseBefore(tryCount - skippedCount, endsAt - now());
        // The 429 may be that of one operation in a batch.
        if (kind === "overloaded" && !isLast) {
          retryAfterMs = Math.max(
            retryAfterMs ?? 0,
            1_000 * Number(error.problem?.retryAfter) || 0,
          );
        }
        // Each node has limits of its own, so all are asked before the wait.
        if (retryAfterMs !== undefined && (tryCount + 1) % this.#urls.length === 0) {
          const leftMs = endsAt - now();
          const delayMs = overloadDelayMs(retryAfterMs, { roundCount: shedRoundCount++, leftMs });
          await sleep(delayMs, signal);
          if (delayMs > leftMs) throw classified(doubt ?? error, kind);
          retryAfterMs = undefined;
        }
        lostMs ??= new Map();
        lostMs.set(kind, (lostMs.get(kind) ?? 0) + now() - triedAt);
        if (appliedSince) {
          endsAt = Math.min(
            endsAt,
            now() + retryMsLeft(appliedSince, doubt ?? error),
          );
        }
        // No primary is listed after all, so the standby is asked again without the preference.
        const isWithdrawn = insists && isSkipped && this.#primary?.isAbsent;
        if (now() + nextTryMs >= endsAt || (!isWithdrawn && isLast?.(error, tryCount + 1))) {
          // The deadline cuts the last attempt short even in an outage, and a slow call may meet one dead node.
          const [[costliest]] = [...lostMs].sort(([, left], [, right]) => right - left);
          throw classified(doubt ?? error, isLast ? kind : costliest);
        }
        isRetried = !this.closing.signal.aborted;
      } finally {
        if (!isRetried) {
          this.#searchLeader.release(request);
          lateResponses?.close();
        }
        silence?.clear();
        late.clear();
      }
    }
  }

  #foundPrimary(url: string): void {
    this.#primary?.foundAt(url);
    if (!this.#hasLostPrimary || url !== this.#nextUrl) return;
    this.#hasLostPrimary = false;
    this.routing.moveTo(url);
  }

  /** Discards the response of a cluster that states a role, if another URL may be the primary. @throws {AnkyloError} */
  async #checkSecondary(
    response: Response,
    { url, request, signal }: {
      readonly url: string;
      readonly request: RouteRequest<unknown>;
      readonly signal: AbortSignal;
    },
  ): Promise<void> {
    const primary = this.#primary;
    if (!primary) return;
    primary.secondaries.add(url);
    const { ok, status } = response;
    // The outcome of a write holds whatever the role: it may have been applied just before the change.
    if (request.isWrite && (ok || status >= 500)) return;
    const refreshing = primary.refresh(signal);
    const mustWait = primary.isAbsent
      ? primary.isOutdated
      : request.isLast || !primary.hasSeenPrimary;
    if (mustWait) await refreshing;
    if (primary.isAbsent || status >= 500) return;
    // So does that of an admin request, which would have been refused unless it had begun on a primary.
    if (ok && request.path.startsWith("/v1/admin/") && (request.method ?? "GET") !== "GET") return;
    response.body?.cancel().catch(() => {});
    const role = response.headers.get("ankylo-role");
    throw errorOf({
      status: 503,
      code: role === "former-primary" ? "read_only" : "standby",
      detail: `Cannot reach the primary: ${url} is a ${role?.replace("-", " ")}`,
      retryable: true,
    });
  }
}

function fetchOver(transport: Transport, isStream: boolean): typeof fetch {
  return (url, { signal, headers = {}, ...init } = {}) => {
    const request = { ...init, url: "", path: `${url}`, headers, isStream } as HttpRequest;
    const exchange = transport.send(request);
    if (signal?.aborted) exchange.abort(signal.reason);
    else signal?.addEventListener("abort", () => exchange.abandon(signal.reason));
    return exchange.reply as Promise<Response>;
  };
}

function randomName(): string {
  return host.randomWords(4).join("-");
}

function preferringPrimary(headers: Record<string, string>): Record<string, string> {
  return {
    ...headers,
    prefer: headers.prefer ? `${headers.prefer}, role=primary` : "role=primary",
  };
}
