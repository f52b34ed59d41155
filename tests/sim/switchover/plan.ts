/**
 * What a seed of the switchover simulation draws before it starts.
 *
 * @module
 */
import type { Random } from "../../../storage/env/mod.ts";
import { drawClusters } from "../configuration/cluster_shapes.ts";
import {
  type Configuration,
  drawConfiguration,
  drawOne,
  drawSubset,
} from "../configuration/configuration.ts";
import type { SiteOptions } from "./sites.ts";

/** The programs of `switchover_clients.ts`. Every run also has one writer of batches and one of documents. */
export const workloadNames = [
  "more batches",
  "transactions",
  "jobs",
  "reads",
  "sessions",
  "standby reads",
  "lock",
  "watch",
] as const;

/** The faults of `faults.ts`, which begin and end at random times. */
export const strikeNames = [
  "crash of a node",
  "crash of a cluster",
  "restart of a node",
  "pause of a node",
  "isolation",
  "one-way cut",
  "archive outage",
  "archive cut",
  "unreliable archive",
  "changed --follow",
  "split or merge",
  "leadership transfer",
  "index change",
  "vacuum",
  "backup",
] as const;

/** The faults that last for the whole run. */
const conditionNames = ["interrupted commands", "lost responses", "rare paths"] as const;

export type WorkloadName = typeof workloadNames[number];
export type StrikeName = typeof strikeNames[number];

/** The plan of one run. */
export interface Plan {
  readonly east: SiteOptions;
  readonly west: SiteOptions;
  /** The sizes of the workloads, and the retention of both clusters. */
  readonly load: Configuration;
  readonly workloads: readonly WorkloadName[];
  /** If false, `strikes` and `conditions` are empty, and no call may fail before a failover. */
  readonly hasFaults: boolean;
  readonly strikes: readonly StrikeName[];
  readonly conditions: readonly typeof conditionNames[number][];
  readonly changes: readonly ("switchover" | "failover")[];
}

/** Draws a plan. */
export function drawPlan(random: Random): Plan {
  const hasFaults = random.below(3) > 0;
  const workloads = drawSubset(random.fork("workloads"), workloadNames, { countMin: 3 });
  // A watch must find its history after the longest outage.
  const retentionMsMin = !workloads.includes("watch") ? 500 : hasFaults ? 120_000 : 15_000;
  const load = drawConfiguration(random.fork("load"), {
    retentionMs: { min: retentionMsMin },
    keyCount: { max: 90 },
  });
  const [east, west] = drawClusters(random.fork("sites"), 2).map((cluster) =>
    drawSite(random, { ...cluster, retentionMs: load.retentionMs })
  );
  const changeCount = drawOne(random, [1, 2, 2, 3]);
  return {
    // A new standby cannot start with placed shards.
    east: {
      ...east,
      replicaCount: (east.nodeCount ?? 1) > 3 && random.below(3) > 0 ? 3 : undefined,
    },
    west,
    load,
    workloads,
    hasFaults,
    strikes: hasFaults ? drawSubset(random.fork("strikes"), strikeNames, { countMin: 2 }) : [],
    conditions: conditionNames.filter((name) => hasFaults && random.fork(name).below(3) > 0),
    changes: Array.from(
      { length: changeCount },
      () => drawOne(random, ["switchover", "failover"] as const),
    ),
  };
}

function drawSite(random: Random, cluster: Configuration): SiteOptions {
  const { nodeCount, shardCount, retentionMs, memoryLimitBytes, knobs } = cluster;
  const isTiny = random.below(4) > 0;
  return {
    nodeCount,
    shardCount,
    drawn: { retentionMs, memoryLimitBytes, knobs, isTiny, isRoomy: true },
    clockAheadMs: drawOne(random, [0, 0, -200, 200]),
    archiveEveryMs: drawOne(random, [200, 1_000, 1_000, 5_000]),
  };
}
