/**
 * The load of one node, from the reports of its data threads. An unknown figure is null, never 0.
 *
 * @module
 */
import { sumBy } from "../../../../storage/env/mod.ts";
import { described, listSchema, nullable, objectSchema } from "../../../formats/schemas.ts";
import type { TypeOf } from "../../../formats/schema_types.ts";
import { sumOf } from "../../../node/mod.ts";
import { rounded } from "../../../telemetry/load_series.ts";
import { latencyOf } from "../../../telemetry/recent_counts.ts";
import type { ActivityReport, PoolUse, RateName } from "./node_activity.ts";
import type { NodeFigures } from "./overview_figures.ts";

const latencyProperties = {
  perSecond: "number",
  count: described("integer", "Durations that the percentiles are estimated from"),
  p50Ms: "number|null",
  p99Ms: "number|null",
} as const;
const requestsSchema = objectSchema("NodeRequests", latencyProperties);

/** The fields of a node that are null while it does not report them. */
export const loadProperties = {
  version: "string|null",
  uptimeMs: "integer|null",
  lagMs: described("number|null", "Replication lag"),
  cpu: nullable(objectSchema("NodeCpu", {
    coreCount: described("integer|null", "Cores that the process may use"),
    busyCores: "number|null",
    threads: listSchema(objectSchema("NodeThread", {
      name: "string",
      kind: { type: "string", enum: ["data", "front"] },
      busyRatio: described("number", "CPU usage as a fraction of one core"),
      waitRatio: described("number", "Fraction of the time in which it had work but did not run"),
      delayMs: described("number", "Maximum event loop delay"),
      stopped: described("boolean", "True for an HTTP worker that the load does not need"),
    })),
  })),
  memory: nullable(objectSchema("NodeMemory", {
    residentBytes: "integer",
    limitBytes: "number|null",
    pressure: described("boolean", "True while requests are throttled near the limit"),
    pools: described(
      listSchema(objectSchema("NodePool", {
        name: "string",
        usedBytes: "number",
        capacityBytes: "number|null",
      })),
      "The storage caches, and then the pools of requests",
    ),
  })),
  disk: nullable(objectSchema("NodeDisk", {
    readBytesPerSecond: described("number", "Includes compactions, and hits of the page cache"),
    writtenBytesPerSecond: "number",
    syncs: described(
      objectSchema("NodeSyncs", { ...latencyProperties, meanMs: "number|null" }),
      "If syncs are rare, their latency covers up to a minute",
    ),
  })),
  reads: nullable(requestsSchema),
  writes: nullable(requestsSchema),
  admission: nullable(
    objectSchema("NodeAdmission", { queuedCount: "integer", shedPerSecond: "number" }),
  ),
  locks: nullable(objectSchema("NodeLocks", {
    waitsPerSecond: described("number", "Waits of writes for locked keys, over 30 s"),
    lockedKeyCount: described("integer", "Keys locked by undecided cross-shard transactions"),
    abortsPerSecond: described("number", "Aborted attempts of cross-shard transactions"),
    failedChecksPerSecond: described("number", "Failed conditions, in all replicas on the node"),
  })),
} as const;

const loadSchema = objectSchema("NodeLoad", loadProperties);
export type NodeLoad = TypeOf<typeof loadSchema>;

const unknownLoad: NodeLoad = {
  version: null,
  uptimeMs: null,
  lagMs: null,
  cpu: null,
  memory: null,
  disk: null,
  reads: null,
  writes: null,
  admission: null,
  locks: null,
};

/** @param threads The names and figures of the data threads that have responded, the main thread first. */
export function nodeLoad(threads: readonly (readonly [string, NodeFigures])[]): NodeLoad {
  if (threads.length === 0) return unknownLoad;
  const figures = threads.map(([, one]) => one);
  const lags = figures.flatMap(({ lagMs }) => lagMs ?? []);
  const common = {
    ...unknownLoad,
    version: figures[0].version,
    lagMs: lags.length === 0 ? null : Math.max(...lags),
  };
  const reports = figures.flatMap(({ activity }) => activity ?? []);
  if (reports.length === 0) return { ...common, ...chartLoad(figures) };
  const { uptimeMs, coreCount, busyCores, residentBytes, limitBytes, isUnderPressure, pools } =
    reports[0].process;
  return {
    ...common,
    uptimeMs,
    cpu: {
      coreCount,
      busyCores,
      threads: threads.flatMap(([member, { activity }], at) =>
        (activity?.threads ?? []).map((thread) => ({
          name: at > 0 && thread.kind === "data" ? member : thread.name,
          kind: thread.kind,
          busyRatio: thread.busyRatio,
          waitRatio: thread.waitRatio ?? 0,
          delayMs: thread.delayMs,
          stopped: thread.isStopped === true,
        }))
      ),
    },
    memory: {
      residentBytes,
      limitBytes,
      pressure: isUnderPressure,
      pools: [...sumOf<readonly PoolUse[]>(reports.map(({ caches }) => caches)), ...pools],
    },
    ...recentLoad(reports),
  };
}

function recentLoad(reports: readonly ActivityReport[]): Partial<NodeLoad> {
  const known = reports.flatMap(({ recent }) => recent ?? []);
  if (known.length === 0) return {};
  const { perSecond, readTimes, writeTimes, syncTimes, syncSumMs } = sumOf(known);
  const { queuedCount, lockedKeyCount } = sumOf(reports.map(({ gauges }) => gauges));
  const rate = (name: RateName): number => rounded(perSecond[name]);
  const syncs = latencyOf(syncTimes);
  const meanMs = syncs.count === 0 ? null : Math.round(100 * syncSumMs / syncs.count) / 100;
  return {
    disk: {
      readBytesPerSecond: rate("readBytes"),
      writtenBytesPerSecond: rate("writtenBytes"),
      syncs: { perSecond: rate("syncs"), ...syncs, meanMs },
    },
    reads: { perSecond: rate("reads"), ...latencyOf(readTimes) },
    writes: { perSecond: rate("writes"), ...latencyOf(writeTimes) },
    admission: { queuedCount, shedPerSecond: rate("shed") },
    locks: {
      waitsPerSecond: rate("lockWaits"),
      lockedKeyCount,
      abortsPerSecond: rate("aborts"),
      failedChecksPerSecond: rate("failedChecks"),
    },
  };
}

/** Release 0.6.0 reports only the last step of its load chart. */
function chartLoad(figures: readonly NodeFigures[]): Partial<NodeLoad> {
  const loads = figures.flatMap(({ load }) => load ?? []);
  if (loads.length === 0) return {};
  const requests = (kind: "get" | "put") => {
    const times = loads.flatMap((load) => load[`${kind}P99Ms`] ?? []);
    return {
      perSecond: rounded(sumBy(loads, (load) => load[`${kind}sPerSecond`])),
      count: 0,
      p50Ms: null,
      p99Ms: times.length === 0 ? null : Math.max(...times),
    };
  };
  return {
    cpu: { coreCount: null, busyCores: loads[0].cpuRatio, threads: [] },
    reads: requests("get"),
    writes: requests("put"),
  };
}
