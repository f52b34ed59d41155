/**
 * Passes whole requests on to a node with data: all of them on a witness or a router, and bounded
 * and eventual reads on any node whose `readPolicy` spreads them.
 *
 * ```
 * request ─▶ here, if this node can answer it
 *        └─▶ the leader (writes, linearizable reads), or a replica by the read policy ─▶ its answer
 * ```
 *
 * The body is read whole, so that it can be sent again. A 503 says that nothing was done, and
 * another node is asked. Otherwise `retry` decides what may be repeated: a write without an
 * `Idempotency-Key` only if no node has received it.
 *
 * Invariants:
 *
 *  1. A request is passed on once: the node that gets it answers it or refuses it.
 *  2. A request is answered once, and a write without an `Idempotency-Key` reaches one node.
 *  3. Once an attempt may have been applied, no refusal of a later one reaches the client.
 *  4. A long poll is cancelled on the other node as soon as this node stops waiting for it.
 *
 * @module
 */
import { type CallEffect, isUncertain, retry, ShardError, untilReplaced } from "../../node/mod.ts";
import { cancelledError } from "../access/activity.ts";
import { tokenEnded } from "../access/caller.ts";
import type { AppContext } from "../context/context.ts";
import { RequestError } from "../../formats/errors.ts";
import type { Exchange } from "../exchange/exchange.ts";
import { parseLargeMessage } from "../exchange/large_messages.ts";
import { operationCountOf, type RouteTraits } from "../exchange/route_traits.ts";
import type { TimeLimited } from "../exchange/timeouts.ts";
import { batchSizeBytesMax, timeoutMsMax } from "../../formats/limits.ts";
import { waitMsIn } from "../../formats/parameters.ts";
import { isRoleRefusal, roleHeader } from "../../formats/roles.ts";
import { percentDecode } from "../../formats/url.ts";
import { DataNodes } from "./data_nodes.ts";
import { forwardedHeader, type PassedRequests } from "./passed_requests.ts";
import { errorText } from "../../../storage/env/mod.ts";
import { electionWaitMs } from "../../node/defaults.ts";

/** Dependencies of a {@linkcode Proxy}. */
export interface ProxyConfig {
  readonly context: AppContext;
  readonly requests: PassedRequests;
}

/** Counts of passed requests. They only rise. */
export interface ProxyCounts {
  readonly forwardedCount: number;
  /** Attempts after the first. */
  readonly retriedCount: number;
  readonly failedCount: number;
}

/** Time for which a long poll is retried. No more than a data node takes to report a missing leader. */
const longPollRetryMsMin = 4_000;
const spreadPattern = /(?:^|&)consistency=(?:bounded|eventual)(?:&|$)/;

interface Passed {
  readonly traits: RouteTraits;
  readonly exchange: Exchange;
  readonly body: Uint8Array<ArrayBuffer> | null;
  /** The name under which a write is remembered. */
  readonly name: string | undefined;
  readonly effect: CallEffect;
  /** Nodes that did not answer, with the reason. */
  readonly troubles: Set<string>;
  /** Set once an attempt may have had an effect. */
  isInDoubt: boolean;
  /** Start of the time in which no node could serve a long poll. */
  failingSinceMs?: number;
  /** Set if the last node to answer could not confirm that it is current. */
  isLeaderless?: boolean;
}

/** Passes requests on. */
export class Proxy {
  readonly #config: ProxyConfig;
  readonly #nodes: DataNodes;
  readonly #holdsData: boolean;
  readonly #isSpreading: boolean;
  #counts = { forwardedCount: 0, retriedCount: 0, failedCount: 0 };

  constructor(config: ProxyConfig) {
    const { context } = config;
    this.#config = config;
    this.#nodes = new DataNodes(context);
    this.#holdsData = context.cluster.holdsData;
    this.#isSpreading = context.config.readPolicy !== "local";
  }

  /** True if some requests may have to be passed on. */
  get isNeeded(): boolean {
    return !this.#holdsData || this.#isSpreading;
  }

  get counts(): ProxyCounts {
    return this.#counts;
  }

  /** Tells whether a request is for another node. */
  takes(traits: RouteTraits, exchange: Exchange): boolean {
    if (!this.#holdsData) return traits.servedBy !== "receiver";
    return this.#isSpreading && isSpreadable(traits, exchange) &&
      exchange.header(forwardedHeader) === null;
  }

  /**
   * Passes a request on.
   *
   * @returns The answer, with its body as it comes; `undefined` if this node is to answer.
   * @throws {RequestError} `no_leader`, `outcome_unknown`, and those of the body.
   */
  async forward(traits: RouteTraits, exchange: Exchange): Promise<Response | undefined> {
    if (exchange.header(forwardedHeader) !== null) {
      throw new RequestError(
        "no_leader",
        "Cannot serve the request: this node holds no data, and the request was already forwarded",
      );
    }
    const limits = {
      sizeBytesMax: batchSizeBytesMax,
      code: "request_too_large",
      isPassed: true,
    } as const;
    const waitMs = traits.isLongPoll ? waitMsIn(exchange.query) : 0;
    if (waitMs > 0) {
      const endMs = exchange.startedAtMs + timeoutMsMax;
      exchange.deadlineMs = Math.min(exchange.deadlineMs + waitMs, endMs);
    }
    const { request, deadlineMs } = exchange;
    const { clock, closing } = this.#config.context;
    const isRead = request.method === "GET" || exchange.method === "HEAD";
    const body = isRead || exchange.isBodyDiscarded || exchange.resources.lacksBody
      ? null
      : await exchange.resources.readBody(limits);
    if (body !== null && exchange.resources.hasRate) {
      const parsed = async () => (await parseLargeMessage(exchange, body)).value;
      exchange.resources.countOperations(await operationCountOf(traits, body, parsed));
    }
    const name = exchange.header("idempotency-key") ??
      (traits.retry === "generated_key" ? crypto.randomUUID() : undefined);
    const isReadOnly = traits.retry === "always";
    const effect = isReadOnly ? "read" : name === undefined ? "once" : "idempotent";
    const troubles = new Set<string>();
    const passed: Passed = { traits, exchange, body, name, effect, troubles, isInDoubt: false };
    // This node can cancel a request only between its attempts.
    const isCancelled = () => exchange.isInterrupted || (exchange.isCancelled && waitMs > 0);
    const isClosing = () => closing.aborted || request.signal.aborted || isCancelled();
    this.#counts.forwardedCount++;
    let attemptCount = 0;
    const run = () =>
      retry(() => {
        if (attemptCount++ > 0) this.#counts.retriedCount++;
        return waitMs > 0 ? this.#attemptLongPoll(passed) : this.#attempt(passed);
      }, { effect, deadlineMs, clock, isClosing });
    exchange.isForwarding = true;
    try {
      return await (waitMs > 0
        ? exchange.resources.wait(() => untilRevoked(exchange, run()))
        : run());
    } catch (error) {
      this.#counts.failedCount++;
      throw isCancelled() && !passed.isInDoubt ? cancelledError() : problemOf(error, passed);
    } finally {
      exchange.isForwarding = false;
    }
  }

  /**
   * Passes a request without a body on to the one node that can answer it.
   *
   * @returns `undefined` if it is no member, or its process has ended.
   * @throws {RequestError} `no_leader` if it does not answer.
   */
  async forwardTo(name: string, exchange: Exchange): Promise<Response | undefined> {
    if (exchange.header(forwardedHeader) !== null) return undefined;
    const { context: { cluster, peers }, requests } = this.#config;
    const member = cluster.members().find((other) => other.name === name);
    if (member === undefined || !peers.isConnected(member.nodeId)) return undefined;
    this.#counts.forwardedCount++;
    exchange.isAtOtherNode = true;
    try {
      return await requests.send(member.nodeId, exchange);
    } catch (error) {
      exchange.isAtOtherNode = false;
      this.#counts.failedCount++;
      throw new RequestError(
        "no_leader",
        `Cannot forward the request to ${name}: ${errorText(error)}`,
      );
    }
  }

  /** Asks one node, unless none has served the long poll for a while: its deadline may be minutes away. */
  async #attemptLongPoll(passed: Passed): Promise<Response | undefined> {
    const { clock } = this.#config.context;
    const startMs = clock.monotonicMs();
    const retryMs = electionWaitMs(this.#config.context.config, longPollRetryMsMin);
    if (startMs - (passed.failingSinceMs ?? startMs) >= retryMs) {
      const found = [...passed.troubles].join("; ") || "none is reachable";
      throw new RequestError("no_leader", `Cannot wait: no node has current data (${found})`);
    }
    passed.isLeaderless = false;
    try {
      return await this.#attemptCancellable(passed);
    } catch (error) {
      const nowMs = clock.monotonicMs();
      // A node that held the request until it stopped or was lost has served it until now.
      const wasServed = !passed.isLeaderless && nowMs - startMs >= longPollRetryMsMin / 2;
      passed.failingSinceMs = wasServed ? nowMs : passed.failingSinceMs ?? startMs;
      throw error;
    }
  }

  /** Asks one node, and cancels the poll if the attempt fails, the client or its token goes, or this node stops. */
  async #attemptCancellable(passed: Passed): Promise<Response | undefined> {
    const { timeouts, caller, request: { signal } } = passed.exchange;
    const { closing } = this.#config.context;
    const cancellation = new AbortController();
    const cancel = (): void => cancellation.abort();
    const waiting: TimeLimited = { kind: "passed stream", endsAtMs: Infinity, onTimeout: cancel };
    timeouts.add(waiting, caller);
    signal.addEventListener("abort", cancel);
    if (signal.aborted) cancel();
    try {
      // A job that was leased before the cancellation arrived still reaches its worker.
      const response = await this.#attempt(passed, cancellation.signal);
      const isEmpty = response?.status === 204 || response?.status === 304;
      if (!isEmpty || !closing.aborted) return response;
      throw new RequestError("stopping", "Cannot wait for a change: the server is stopping");
    } finally {
      cancel();
      timeouts.remove(waiting);
      signal.removeEventListener("abort", cancel);
    }
  }

  /** Asks one node. @returns `undefined` if that is this node. */
  async #attempt(passed: Passed, signal?: AbortSignal): Promise<Response | undefined> {
    const { traits, exchange, body, name, effect, troubles, isInDoubt } = passed;
    const { context: { cluster, clock, config: { nodeName } }, requests } = this.#config;
    const shard = traits.hasKeyInPath && cluster.shardMap.count > 1
      ? this.#nodes.shardOf(keyOf(exchange))
      : undefined;
    const leader = isSpreadable(traits, exchange) ? undefined : this.#nodes.leader(shard);
    const chosen = leader ?? await this.#nodes.spread(exchange, shard);
    // The first thread speaks for its machine.
    const node = chosen?.machine !== undefined && exchange.path.startsWith("/v1/admin/")
      ? cluster.members().find(({ name }) => name === chosen.machine)
      : chosen;
    if (node === undefined) {
      throw new ShardError("no_leader", "Cannot serve the request: no node has data");
    }
    if (node.name === nodeName) return undefined;
    // Data nodes forward to each other, so requests that kept their slots could wait in a circle.
    if (this.#holdsData) exchange.resources.leaveAdmission();
    const onEnd = this.#nodes.begin(node);
    const sentAtMs = clock.monotonicMs();
    const options = { body, name, isInDoubt, signal, onEnd };
    exchange.isAtOtherNode = true;
    const answering = requests.send(node.nodeId, exchange, options);
    try {
      const isReplaceable = leader !== undefined && shard === undefined && effect !== "once";
      const answer =
        await (isReplaceable ? untilReplaced(cluster.leader, node.nodeId, answering) : answering);
      // Other requests differ too much in their work, and a refusal is no sign of speed.
      const isTimed = traits.isLatencyProbe && (answer.ok || answer.status === 404);
      if (isTimed && waitMsIn(exchange.query) === 0) this.#nodes.answered(node, sentAtMs);
      const isLate = clock.monotonicMs() >= exchange.deadlineMs;
      exchange.isRefusedElsewhere = !isInDoubt && answer.status === 503 &&
        await isClusterRefusal(answer);
      const isFinal = isInDoubt
        ? answer.status < 500 && answer.status !== 429 && answer.status !== 401
        : answer.status !== 503 || isLate || exchange.isRefusedElsewhere;
      if (isFinal) return answer;
      if (traits.isLongPoll) {
        passed.isLeaderless = (await answer.json().catch(() => undefined))?.code === "no_leader";
      }
      throw new ShardError("no_leader", "it is temporarily unavailable");
    } catch (error) {
      exchange.isAtOtherNode = false;
      onEnd();
      passed.isInDoubt ||= effect !== "read" && isUncertain(error);
      // Nobody reads an answer that comes too late.
      answering.then(({ body }) => body?.cancel()).catch(() => undefined);
      troubles.add(`${node.name}: ${errorText(error)}`);
      this.#nodes.suspect(node);
      throw error;
    }
  }
}

/** Tells whether the other nodes would refuse too. The client then needs its time to find the primary. */
async function isClusterRefusal(response: Response): Promise<boolean> {
  const code = (await response.clone().json().catch(() => undefined))?.code;
  // The errors of the etcd port have no such code.
  return typeof code === "string" ? isRoleRefusal(code) : response.headers.has(roleHeader);
}

/** Waits for an answer, but no longer than the secret of its caller counts on this node. */
function untilRevoked(
  { timeouts, caller }: Exchange,
  answering: Promise<Response | undefined>,
): Promise<Response | undefined> {
  return new Promise((resolve, reject) => {
    const waiting: TimeLimited = {
      kind: "passed body",
      endsAtMs: Infinity,
      onTimeout() {
        answering.then((answer) => answer?.body?.cancel()).catch(() => undefined);
        reject(tokenEnded());
      },
    };
    timeouts.add(waiting, caller);
    answering.finally(() => timeouts.remove(waiting)).then(resolve, reject);
  });
}

/** @throws {RequestError} As the node with data would. */
function keyOf({ path }: Exchange): string {
  return percentDecode(path.slice(path.indexOf("/", "/v1/".length) + 1), "the key");
}

/** Tells whether any replica may answer a request. */
export function isSpreadable(traits: RouteTraits, { query }: Pick<Exchange, "query">): boolean {
  return query !== "" && traits.servedBy === "replica" && spreadPattern.test(query);
}

function problemOf(error: unknown, { troubles }: Passed): unknown {
  if (!(error instanceof ShardError)) return error;
  const found = troubles.size === 0 ? "" : ` (${[...troubles].join("; ")})`;
  if (error.code === "outcome_unknown") {
    const message = "The outcome is unknown: no response to the forwarded request";
    return new RequestError("outcome_unknown", message + found);
  }
  if (error.code !== "no_leader") return error;
  const message = "Cannot serve the request: no data node responded before the deadline";
  return new RequestError("no_leader", message + found);
}
