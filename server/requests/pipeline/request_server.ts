/**
 * The request pipeline of a thread that has a node. Unlike that of an HTTP worker, it forwards requests to other nodes,
 * writes the audit log, and sums the statistics of all workers.
 *
 * @module
 */
import { durationBoundsMs } from "../../../storage/env/mod.ts";
import { ClientCertificates } from "../access/client_certificates.ts";
import { Quotas } from "../access/quotas.ts";
import type { AdmissionStatus } from "../admission/controller.ts";
import { PassedRequests } from "../forwarding/passed_requests.ts";
import { Proxy } from "../forwarding/proxy.ts";
import type { AppContext } from "../context/context.ts";
import type { MainExchange } from "../exchange/exchange.ts";
import type { Route } from "../exchange/route.ts";
import type { LatencySeries } from "../exchange/route_traits.ts";
import type { ThreadView } from "../../telemetry/advice.ts";
import type { HotNames } from "../../telemetry/hot_keys.ts";
import { moveCounts } from "../../telemetry/request_counts.ts";
import { RouteMeter } from "../../telemetry/route_meter.ts";
import { RequestError } from "../../formats/errors.ts";
import { Audit } from "./audit.ts";
import { ClusterRequests, type RunningWorkers } from "./cluster_requests.ts";
import { type Figures, RequestPipeline } from "./serve.ts";

/** The statistics of the HTTP workers, for the monitoring routes. */
export interface FrontsView extends RunningWorkers {
  /** The gauges that each worker has last reported. */
  readonly gauges: readonly Figures["gauges"][];
  /** Resolves once the workers have reported their statistics. It does not wait for a busy one. */
  gather(): Promise<void>;
  /** Has the workers forget the hot keys under a prefix, and report their other statistics. */
  forget(prefix: string): Promise<void>;
  hot(): Promise<readonly HotNames[]>;
  hotRatios(): Promise<readonly number[]>;
  /** One entry per worker. The counts of a restarted worker include those of its predecessors. */
  readonly threads: readonly ThreadView[];
}

/** Serves the requests of the main thread, or of another data thread. */
export class RequestServer extends RequestPipeline<AppContext> {
  readonly audit: Audit;
  readonly quotas: Quotas;
  readonly clientCertificates: ClientCertificates = new ClientCertificates();
  /** The routes of the application. Set by `buildApp`. */
  routes: readonly Route[] = [];
  /** Set in the main thread of a node with HTTP workers. */
  fronts: FrontsView | undefined;
  /** Forwards requests to other nodes. */
  readonly proxy: Proxy;
  /** The running requests of all nodes. */
  readonly allRunning: ClusterRequests = new ClusterRequests(this);
  /** False if this node handles every request itself. */
  readonly #mayForward: boolean;

  constructor(context: AppContext) {
    super(context);
    this.audit = new Audit(context);
    this.quotas = new Quotas(context);
    const requests = new PassedRequests({
      context,
      timeouts: this.timeouts,
      answer: (request) => this.answer(request),
    });
    this.proxy = new Proxy({ context, requests });
    this.#mayForward = this.proxy.isNeeded;
  }

  /** Serves a request that another node has forwarded. Set by `buildApp`. */
  answer: (request: Request) => Response | Promise<Response> = () => {
    throw new RequestError("no_leader", "Cannot serve the request: the node is starting");
  };

  get isSole(): boolean {
    const { cluster } = this.context;
    return cluster.isDataLeader && cluster.members().length <= 1;
  }

  protected override forward(route: Route, exchange: MainExchange): Promise<Response> | undefined {
    if (!this.#mayForward || !this.proxy.takes(route.traits, exchange)) return undefined;
    return this.#forwardOrHandle(route, exchange);
  }

  /** The proxy returns no response if this node turns out to be the right one. */
  async #forwardOrHandle(route: Route, exchange: MainExchange): Promise<Response> {
    const response = await this.proxy.forward(route.traits, exchange);
    exchange.isAnsweredElsewhere = response !== undefined;
    return response ?? await this.handleLocally(route, exchange);
  }

  /** Returns the histogram of a latency series: the number of requests in each bucket. */
  timesOf(series: LatencySeries): readonly number[] {
    const routes = this.routes.filter(({ traits }) => traits.latencySeries.includes(series));
    const operations = new Set(routes.map(({ operation }) => operation));
    const sums = new Array<number>(durationBoundsMs.length + 1).fill(0);
    for (const operation of operations) {
      const counts = this.recorder.meters.get(operation)?.durations.statistics().bucketCounts ?? [];
      for (const [bucket, count] of counts.entries()) sums[bucket] += count;
    }
    return sums;
  }

  /** Returns statistics for `/metrics`. */
  statistics(): object {
    const requests: Record<string, object> = {};
    const requestDuration: Record<string, object> = {};
    for (const [operation, meter] of this.recorder.meters) {
      requests[operation] = meter.countsByClass();
      requestDuration[operation] = meter.durations.statistics();
    }
    const { queuedCount: _count, queueDelayMs: _delayMs, ...gauges } = this.#allGauges();
    return {
      requests,
      requestDuration,
      ...gauges,
      bodySizeBytesInFlight: this.memory.uploads.usedBytes,
      answerSizeBytesInFlight: this.memory.responses.usedBytes,
      querySizeBytesInFlight: this.memory.queries.usedBytes,
      ...this.counts.http,
    };
  }

  /** Returns the state of admission control in this thread and its HTTP workers. */
  admissionStatus(): AdmissionStatus {
    const { queuedCount, queueDelayMs } = this.#allGauges();
    const { counts, memory } = this.admission;
    return {
      ...counts,
      queuedCount,
      queueDelayMs: Math.round(queueDelayMs),
      ...memory.status(this.context.clock.monotonicMs()),
    };
  }

  /** Adds the statistics of an HTTP worker to those of this thread. */
  addFigures({ meters, counts, requests, secretUses, statistics, addresses }: Figures): void {
    this.requestLog.add(requests);
    this.authenticator.expiries.add(secretUses);
    const nowMs = this.context.clock.monotonicMs();
    for (const [id, totals] of statistics) this.recorder.usage.statistics.add(id, totals, nowMs);
    for (const [id, totals] of addresses) this.recorder.usage.addresses.add(id, totals, nowMs);
    moveCounts(counts, this.counts);
    for (const [operation, figures] of meters) {
      const meter = this.recorder.meters.get(operation) ?? new RouteMeter(figures.auditRank);
      this.recorder.meters.set(operation, meter);
      meter.add(figures);
    }
  }

  #allGauges(): Record<string, number> {
    const gauges = this.gauges();
    for (const [name, value] of this.fronts?.gauges.flatMap(Object.entries) ?? []) {
      gauges[name] = name === "queueDelayMs" ? Math.max(gauges[name], value) : gauges[name] + value;
    }
    return gauges;
  }
}
