/**
 * The last stage of the request pipeline: records a finished request in the metrics, the audit log, the server log,
 * the request statistics and the list of slow and failed requests.
 *
 * @module
 */
import { PassedRequest } from "../forwarding/passed_requests.ts";
import type { WorkerContext } from "../context/context.ts";
import type { Exchange } from "../exchange/exchange.ts";
import type { RouteDescription } from "../exchange/route.ts";
import type { HotKeys } from "../../telemetry/hot_keys.ts";
import type { RequestCounts } from "../../telemetry/request_counts.ts";
import { isFailure, type RequestLog } from "../../telemetry/request_log.ts";
import { RouteMeter } from "../../telemetry/route_meter.ts";
import type { ProblemBody } from "../../formats/errors.ts";
import { isRoleRefusal } from "../../formats/roles.ts";
import { type AuditFilter, rankOf } from "./audit.ts";
import { loggedShape } from "./request_shape.ts";
import { UsageRecorder } from "./usage_recorder.ts";

/** The parts of the pipeline that a {@linkcode RequestRecorder} writes to. */
export interface RecorderSinks {
  readonly context: WorkerContext;
  readonly counts: RequestCounts;
  readonly requestLog: RequestLog;
  readonly hotKeys: HotKeys;
  readonly audit: AuditFilter;
}

/** Records the finished requests of one thread. */
export class RequestRecorder {
  /** Statuses and latencies, by operation. */
  readonly meters: Map<string, RouteMeter> = new Map();
  readonly usage: UsageRecorder;
  readonly #sinks: RecorderSinks;

  constructor(sinks: RecorderSinks) {
    this.#sinks = sinks;
    this.usage = new UsageRecorder(sinks.hotKeys);
  }

  record(route: RouteDescription, exchange: Exchange, status: number, nowMs: number): void {
    const { config } = this.#sinks.context;
    if (exchange.trace !== undefined) endTrace(exchange, status);
    // The write that has asked for the retry scope counts when it is sent again.
    if (status === 428) return;
    this.usage.ended(route, exchange, status, nowMs);
    const durationMs = nowMs - exchange.startedAtMs - exchange.resources.waitedMs;
    let meter = this.meters.get(route.operation);
    if (meter === undefined) {
      this.meters.set(route.operation, meter = new RouteMeter(rankOf(route)));
    }
    // Clients that list several clusters cause these refusals routinely, and are then served by the primary.
    const isRedirect = status === 503 &&
      (exchange.isRefusedElsewhere || isRoleRefusal(problemCodeOf(exchange)));
    if (isRedirect) this.#sinks.counts.role.refusalCount++;
    else meter.observe(status, durationMs);
    if (meter.auditRank <= exchange.auditRank || status > 400 || exchange.isPartlyRefused) {
      this.#sinks.audit.saw({ route, exchange, rank: meter.auditRank, status });
    }
    // Under overload every request waits, and a line for each would add to the load.
    const isSlow = durationMs - exchange.resources.queuedMs >= config.slowRequestMs;
    if (isSlow || config.isAccessLogged) {
      this.#log(route, exchange, { operation: route.operation, status, durationMs });
    }
    if (!isRedirect && (isSlow || isFailure(status))) {
      this.#recordSlowOrFailed(route, exchange, { status, durationMs, isSlow });
    }
    if (exchange.failedOperations !== undefined) this.#recordOperations(route, exchange);
  }

  /** Counts the failed operations of a batch. A node that has forwarded it does not look into the response. */
  #recordOperations({ operation }: RouteDescription, { failedOperations = [] }: Exchange): void {
    const atMs = Math.floor(this.#sinks.context.clock.wallMicros() / 1_000);
    for (const [code, all] of Map.groupBy(failedOperations, ({ code }) => code)) {
      if (isRoleRefusal(code)) {
        this.#sinks.counts.role.refusalCount++;
        continue;
      }
      this.#sinks.requestLog.addFailure({
        operation,
        status: all[0].status,
        code,
        count: all.length,
        atMs,
      });
    }
  }

  /** Adds a failed or slow request to the request log. */
  #recordSlowOrFailed(
    route: RouteDescription,
    exchange: Exchange,
    seen: { readonly status: number; readonly durationMs: number; readonly isSlow: boolean },
  ): void {
    const { access, operation, traits } = route;
    // Health checks report with 503, and a forwarded request counts on the node that received it.
    if (access === "open" || exchange.request instanceof PassedRequest) return;
    const { status, durationMs, isSlow } = seen;
    const atMs = Math.floor(this.#sinks.context.clock.wallMicros() / 1_000);
    if (isFailure(status)) {
      const code = problemCodeOf(exchange) ?? null;
      this.#sinks.requestLog.addFailure({ operation, status, code, count: 1, atMs });
    }
    const { method, query, resources } = exchange;
    // The duration of a forwarded long poll includes its wait on the other node.
    const hasWaitedElsewhere = traits.isLongPoll && resources.waitedMs === 0 &&
      /(?:^|&)wait=/.test(query);
    if (!isSlow || hasWaitedElsewhere) return;
    this.#sinks.requestLog.addSlow({
      atMs,
      requestId: exchange.requestId,
      method,
      path: route.path,
      status,
      durationMs: Math.round(durationMs * 10) / 10,
      token: exchange.caller.id || null,
      tokenName: exchange.caller.made?.name ?? (exchange.caller.id || null),
      operation,
      shape: loggedShape(route, exchange),
      traceparent: exchange.traceparent ?? null,
    });
  }

  #log(
    route: RouteDescription,
    exchange: Exchange,
    seen: { readonly operation: string; readonly status: number; readonly durationMs: number },
  ): void {
    const { logger, config } = this.#sinks.context;
    const fields = {
      requestId: exchange.requestId,
      method: exchange.request.method,
      path: route.path,
      ...seen,
      durationMs: Math.round(seen.durationMs * 1_000) / 1_000,
      token: exchange.caller.id,
    };
    if (seen.durationMs - exchange.resources.queuedMs >= config.slowRequestMs) {
      const shape = loggedShape(route, exchange);
      logger.log("warn", "slow_request", { ...fields, shape, traceparent: exchange.traceparent });
    }
    if (config.isAccessLogged) logger.log("debug", "request", { ...fields, path: exchange.path });
  }
}

function endTrace(exchange: Exchange, status: number): void {
  const end = (status: number): void => exchange.trace?.end(status, problemCodeOf(exchange));
  if (exchange.lateStatus === undefined) end(status);
  else exchange.lateStatus.then(end, exchange.context.onFatal);
}

function problemCodeOf({ answered }: Exchange): ProblemBody["code"] | undefined {
  return (answered as Partial<ProblemBody> | undefined)?.code;
}
