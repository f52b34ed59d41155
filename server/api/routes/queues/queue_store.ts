/**
 * Gives the queue engine the database as one request may use it.
 *
 * @module
 */
import { submit } from "../../../requests/access/gate.ts";
import type { RequestView } from "../../../requests/access/request_view.ts";
import { Rights } from "../../../requests/access/rights.ts";
import type { WorkerContext } from "../../../requests/context/context.ts";
import type { Exchange } from "../../../requests/exchange/exchange.ts";
import { LeaseGrace, type QueueStore } from "../../../queues/mod.ts";
import { timeoutMsDefault } from "../../../formats/limits.ts";
import { electionWaitMs } from "../../../node/defaults.ts";
import { refusalOf } from "../keys/commands.ts";

const graces = new WeakMap<WorkerContext, LeaseGrace>();

/** Returns the store of a request. */
export function storeOf(exchange: Exchange): QueueStore {
  const { context, caller } = exchange;
  const { database, clock, cluster, config: { valueSizeBytesMax } } = context;
  const grace = graces.getOrInsertComputed(context, () => new LeaseGrace(context));
  const stepMs = electionWaitMs(context.config, timeoutMsDefault);
  return {
    stepMs,
    grace,
    database,
    clock,
    shardMap: cluster.shardMap,
    valueSizeBytesMax,
    pageSizeBytesMax: exchange.resources.pageSizeBytesMax,
    movedSizeBytesMax: exchange.resources.movedSizeBytesMax,
    deadlineMs: exchange.deadlineMs,
    caller,
    owner: exchange.owner,
    usage: exchange.usage,
    moveMemory: (deadlineMs) => exchange.resources.separateMemory(deadlineMs),
    mayWrite: (key) => caller.rights.has("write", key),
    submit(command, { purpose, request, label, callerKeys, isVerbatim }) {
      if (purpose === "write") {
        return submit(exchange, command, {
          request,
          label,
          roleOf: (key) => callerKeys?.has(key) ? undefined : "job",
        });
      }
      const deadlineMs = clock.monotonicMs() + stepMs;
      const view = purpose === "move" ? exchange : unrestricted(exchange);
      return submit(view, command, { deadlineMs, request, isMove: true, isVerbatim });
    },
    errorOf: (result, key) => refusalOf(result, { key }),
    onFatal: (error) => context.onFatal(error),
  };
}

/** The store of a request that only reads. */
export interface InspectionStore extends QueueStore {
  /** True if its reads may return stale data. */
  readonly isStale: boolean;
}

/** Returns a store that reads at the consistency level of a query, and advances the session to what it reads. */
export function inspectionStoreOf(
  exchange: Exchange,
  query: Parameters<Exchange["freshness"]>[0],
): InspectionStore {
  const freshness = exchange.freshness(query);
  const store = storeOf(exchange);
  const { database } = store;
  const seen = <Result extends { readonly version: number }>(result: Result): Result => {
    exchange.advanceSession(result.version);
    return result;
  };
  return {
    ...store,
    isStale: freshness !== undefined,
    database: {
      get: (key, options) => database.get(key, { freshness, ...options }).then(seen),
      scan: (range, options) => database.scan(range, { freshness, ...options }).then(seen),
      count: (range, options) => database.count(range, { freshness, ...options }).then(seen),
      fresh: async (options) =>
        seen({ version: await database.fresh({ freshness, ...options }) }).version,
      getNow: (key) => database.getNow(key),
      reach: (version, options) => database.reach(version, options),
      hold: (holder, options) => database.hold(holder, options),
      watch: (request) => database.watch(request),
      get versionNow(): number {
        return database.versionNow;
      },
    },
  };
}

/** Returns a view that has every permission, and leaves nothing in the request's audit record. */
function unrestricted(
  { context, caller, quotas, usage, trace, deadlineMs }: Exchange,
): RequestView {
  return {
    context,
    caller: { ...caller, rights: Rights.all },
    quotas,
    usage,
    trace,
    deadlineMs,
    response: { isCut: false },
    touched: undefined,
    header: () => null,
    checkInterrupted() {},
    failedChecks() {},
  };
}
