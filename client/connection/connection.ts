/**
 * A client's connection to its cluster: the state that its requests share. `retry_loop.ts` sends each of them.
 *
 * @module
 */
import type { Endpoints } from "../core/failures.ts";
import { host, isWorkerd } from "../core/host.ts";
import { JsonCodec } from "../core/numbers.ts";
import { now } from "../core/time.ts";
import { WarningReporter } from "../core/warning_reporter.ts";
import type { Call, ConnectOptions } from "../types.ts";
import { type ConnectionSettings, settingsOf, timeoutMsOf } from "./connection_settings.ts";
import type { SilenceWatch } from "./liveness.ts";
import { type Cursor, Nodes } from "./nodes.ts";
import {
  createsToken,
  type RouteRequest,
  type StatedRequest,
  type Timed,
  traitsOfRoute,
} from "./request.ts";
import { RequestLanes } from "./request_lanes.ts";
import { type RequestContext, RetryLoop } from "./retry_loop.ts";
import { untilLast, untilTimeout } from "./retry_decision.ts";
import { RetryScopes } from "./retry_scope.ts";
import type { Routing } from "./routing.ts";
import { Session } from "./session.ts";

export type { Timed };

/** A watch reports progress every 5 s. */
const streamLimits = { probeAfterMs: 6_000, probeMs: 2_000 };

/** What a connection shares with its forks. It holds no promise and no timer. */
class SharedState {
  readonly settings: ConnectionSettings;
  readonly timeoutMs: number;
  readonly endpoints: Endpoints;
  readonly session: Session;
  readonly scopes: RetryScopes;
  readonly json: JsonCodec;
  readonly warnings: WarningReporter;
  readonly cursor: Cursor = { index: 0 };

  constructor(given: readonly string[], options: ConnectOptions, reportsEveryWarning: boolean) {
    const { urls } = this.settings = settingsOf(given, options);
    this.timeoutMs = timeoutMsOf(options.timeout);
    this.endpoints = { urls, fetch: options.fetch };
    this.session = new Session(options.session ?? undefined);
    this.json = new JsonCodec(options);
    this.warnings = new WarningReporter(options.onWarning, !reportsEveryWarning);
    this.scopes = new RetryScopes(urls.length, this.warnings);
  }
}

/** The nodes, and all that a client knows of them. Tools call any route through it. */
export class Connection {
  /** Aborted when the client is closed. */
  readonly closing: AbortController = new AbortController();
  /** The cached shard map. */
  readonly routing: Routing;
  /** Number of calls that run in `during`. */
  callCount = 0;
  /** The latest deadline of all calls so far. */
  lastEndsAt = 0;
  readonly #shared: SharedState;
  readonly #context: RequestContext;
  /** Beginning of the idempotency keys. In workerd, the global scope cannot draw it. */
  #name = isWorkerd ? undefined : randomName();
  #writeCount = 0;

  /** Without `reportsEveryWarning`, only the first response with each warning code is reported. */
  constructor(
    urls: readonly string[] | SharedState,
    options: ConnectOptions,
    reportsEveryWarning = false,
  ) {
    const shared = this.#shared = urls instanceof SharedState
      ? urls
      : new SharedState(urls, options, reportsEveryWarning);
    const closing = this.closing.signal;
    const nodes = new Nodes(shared.settings, shared.cursor, closing);
    closing.addEventListener("abort", () => shared.settings.transport.close());
    this.routing = nodes.routing;
    this.#context = {
      ...shared,
      nodes,
      closing,
      lanes: new RequestLanes(),
      endOf: (options) => this.endOf(options),
      nextIdempotencyKey: () => `${this.#name ??= randomName()}-${this.#writeCount++}`,
    };
  }

  /** Highest version seen. */
  get session(): string {
    return this.#shared.session.version;
  }

  set session(version: string) {
    this.#shared.session.version = version;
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

  /** The background requests in progress, such as a refresh of the shard map. Only closing the client waits for them. */
  get search(): Promise<void> | undefined {
    return this.#context.nodes.search;
  }

  /** Returns a connection with the same session and current node, whose requests never wait for those of this one. */
  fork(): Connection {
    const fork = new Connection(this.#shared, this.#shared.settings.options);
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
  timeoutMsOf({ timeout }: Call = {}): number {
    return timeout === undefined ? this.#shared.timeoutMs : timeoutMsOf(timeout);
  }

  /** Runs a call for which the end of the client waits. */
  during<Result>(call: () => Promise<Result>): Promise<Result> {
    this.callCount++;
    return call().finally(() => this.callCount--);
  }

  /** Notes a version that the client has seen. */
  saw(version: string | null): void {
    this.#shared.session.saw(version);
  }

  /** Moves on to the next URL after the stream of a watch has ended: its node may be partitioned. */
  failOver(stream: Response): void {
    const { nodes } = this.#context;
    nodes.leave(nodes.senderOf(stream));
  }

  /** Calls `onSilent` if the node that sends a watch stops responding, until the result is cleared. */
  watchSender(stream: Response, onSilent: () => void): SilenceWatch | undefined {
    const { nodes } = this.#context;
    return nodes.liveness?.watch(nodes.senderOf(stream) ?? "", streamLimits, onSilent);
  }

  /** Sends a request of the client to node after node, until one responds or the time is over. */
  call<Answer>(request: StatedRequest<Answer>): Promise<Answer> {
    return new RetryLoop(this.#context, request, untilTimeout).run();
  }

  /** As `call`, for any route of the HTTP API. The route determines which nodes may serve the request. */
  async send<Answer>(request: RouteRequest<Answer>): Promise<Answer> {
    const policy = request.isLast ? untilLast(request.isLast) : untilTimeout;
    const stated = { isWrite: createsToken(request), ...request, ...traitsOfRoute(request.path) };
    return await new RetryLoop(this.#context, stated, policy).run();
  }
}

function randomName(): string {
  return host.randomWords(4).join("-");
}
