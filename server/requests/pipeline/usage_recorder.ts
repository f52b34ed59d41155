/**
 * Adds finished requests to the statistics of their thread.
 *
 * A forwarded request counts on the node that ran it, which knows its work.
 *
 * @module
 */
import { mapTests } from "../../node/mod.ts";
import type { TouchedBatch } from "../access/audit_notes.ts";
import { PassedRequest } from "../forwarding/passed_requests.ts";
import type { Exchange } from "../exchange/exchange.ts";
import type { RouteDescription } from "../exchange/route.ts";
import type { HotKeys } from "../../telemetry/hot_keys.ts";
import { patternOfKey } from "../../telemetry/key_patterns.ts";
import { isFailure } from "../../telemetry/request_log.ts";
import {
  RequestStatistics,
  type RowId,
  rowId,
  type Totals,
} from "../../telemetry/request_statistics.ts";
import type { RequestUsage, WastefulQuery } from "../../telemetry/request_usage.ts";
import { EditCosts } from "./edit_costs.ts";
import { type Shape, shapeOf } from "./request_shape.ts";

/** The shapes of a larger batch are estimated from this many of its operations. */
const operationCountMax = 32;
const wastefulLengthMax = 1_000;

export class UsageRecorder {
  readonly statistics: RequestStatistics = new RequestStatistics();
  /** The same totals by token and address. */
  readonly addresses: RequestStatistics = new RequestStatistics();
  readonly #sampler: HotKeys;
  readonly #edits = new EditCosts();

  constructor(sampler: HotKeys) {
    this.#sampler = sampler;
  }

  /** Called when the response to a request begins. A hot path. */
  ended(route: RouteDescription, exchange: Exchange, status: number, nowMs: number): void {
    if (route.access === "open" || (exchange.isAnsweredElsewhere && status !== 503)) return;
    if (exchange.lateStatus !== undefined) return this.#recordLater(route, exchange);
    const weight = this.#sampler.weightOf(exchange.usage, nowMs);
    if (weight > 0) this.#record(route, exchange, { status, nowMs, weight });
  }

  #add(ids: RowIds, totals: Totals, nowMs: number): void {
    this.statistics.add(ids.shape, totals, nowMs);
    this.addresses.add(ids.address, totals, nowMs);
  }

  #recordLater(route: RouteDescription, exchange: Exchange): void {
    exchange.lateStatus?.then((status) => {
      const nowMs = exchange.context.clock.monotonicMs();
      this.#record(route, exchange, { status, nowMs, weight: 1 });
    });
  }

  #record(
    route: RouteDescription,
    exchange: Exchange,
    { status, nowMs, weight }: Readonly<Record<"status" | "nowMs" | "weight", number>>,
  ): void {
    const { usage, resources, touched, startedAtMs } = exchange;
    // After a 503 the forwarding node tries another one, or else counts the call itself.
    const calls = status === 503 && exchange.request instanceof PassedRequest ? 0 : weight;
    const timeMs = calls *
      Math.max(0, nowMs - startedAtMs - resources.waitedMs - resources.queuedMs);
    if (status < 300) this.#recordEdits(route, exchange, weight);
    if (touched !== undefined && "asked" in touched && touched.asked.length > 0) {
      for (const { shape, count, failedCount } of partsOf(touched)) {
        const share = count / touched.asked.length;
        const totals = totalsOf(usage, weight * share, timeMs * share);
        totals.calls = calls * count;
        totals.refusals = calls * (isFailure(status) ? count : failedCount);
        this.#add(idsOf(route, exchange, shape), totals, nowMs);
      }
      return;
    }
    const ids = idsOf(route, exchange, shapeOf(route, exchange));
    const totals = totalsOf(usage, weight, timeMs);
    totals.calls = calls;
    totals.refusals = isFailure(status) ? calls : 0;
    this.#add(ids, totals, nowMs);
    if (usage.isStreamed) this.#follow(ids, exchange);
  }

  #recordEdits(route: RouteDescription, exchange: Exchange, weight: number): void {
    const { touched, context: { clock } } = exchange;
    this.#edits.estimate(exchange, ({ op, key }, cost) => {
      const shape = touched !== undefined && "asked" in touched
        ? { pattern: patternOfKey(key), detail: op }
        : shapeOf(route, exchange);
      const totals = {
        cost: weight * cost,
        calls: 0,
        timeMs: 0,
        examined: 0,
        bytes: 0,
        refusals: 0,
      };
      this.#add(idsOf(route, exchange, shape), totals, clock.monotonicMs());
    });
  }

  /** Records the work of a stream as it happens. */
  #follow(ids: RowIds, { usage, context: { clock } }: Exchange): void {
    usage.reset();
    usage.onLateWork = (): void => {
      this.#add(ids, totalsOf(usage, 1, usage.readMs), clock.monotonicMs());
      usage.reset();
    };
  }
}

/** The rows to which a request adds. */
interface RowIds {
  readonly shape: RowId;
  readonly address: RowId;
}

/** Only the sampled requests get here, so the others never ask the runtime for their address. */
function idsOf({ operation }: RouteDescription, exchange: Exchange, shape: Shape): RowIds {
  const { id, made } = exchange.caller;
  const name = made?.name ?? id;
  return {
    shape: rowId([id, name, operation, shape.pattern, shape.detail]),
    address: rowId([id, name, exchange.clientAddress(), "", ""]),
  };
}

function totalsOf(usage: RequestUsage, weight: number, timeMs: number): Totals {
  return {
    cost: weight * usage.cost,
    calls: 0,
    timeMs,
    examined: weight * usage.examinedCount,
    bytes: weight * usage.sizeBytes,
    refusals: 0,
    wasteful: usage.wasteful && wastefulJson(usage.wasteful),
  };
}

/** The operations of a batch that have one shape. */
interface BatchPart {
  readonly shape: Shape;
  count: number;
  failedCount: number;
}

function partsOf({ asked, shown }: TouchedBatch): BatchPart[] {
  const parts: BatchPart[] = [];
  const stride = Math.ceil(asked.length / operationCountMax);
  for (let start = 0; start < asked.length; start += stride) {
    const count = Math.min(stride, asked.length - start);
    // At fixed distances, alternating operations would hide each other.
    const at = count === 1 ? start : start + Math.floor(Math.random() * count);
    const operation = asked[at];
    const pattern = operation instanceof Error ? "" : patternOfKey(operation.key);
    const detail = operation instanceof Error ? "" : operation.op;
    let part = parts.find(({ shape }) => shape.pattern === pattern && shape.detail === detail);
    if (part === undefined) {
      parts.push(part = { shape: { pattern, detail }, count: 0, failedCount: 0 });
    }
    part.count += count;
    const result = shown?.[at] as { readonly status?: number } | undefined;
    if (isFailure(result?.status ?? 200)) part.failedCount += count;
  }
  return parts;
}

/** The choice of an index depends on whether a condition has several operands, but not on their values. */
function wastefulJson({ query, range, index }: WastefulQuery): string | undefined {
  const where = mapTests(query.where, (condition) => ({
    ...condition,
    operands: ["a", "b"].slice(0, condition.operands.length),
  }));
  const json = JSON.stringify({ query: { where, order: query.order }, range, index });
  return json.length <= wastefulLengthMax ? json : undefined;
}
