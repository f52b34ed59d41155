/**
 * Names the features of a simulated run, and finds the pairs of features that no run of a sweep had together.
 *
 * A feature is a workload, a property of the cluster, or a group of faults of which one has struck.
 *
 * @module
 */
import { faultGroups } from "./cluster_nemesis.ts";
import { workloadNames, workloads } from "./workloads.ts";

/** Properties of a cluster, and phases of its run. */
const clusterFeatures = [
  "one shard",
  "several shards",
  "splits and merges",
  "placed shards",
  "indexes and drops",
  "five voters",
  "witness",
  "router",
  "zones",
  "archive",
  "previous release",
  "finalizing",
  "clock drift",
  "earlier data",
  "overload",
  "leaderless shard",
  "forced recovery",
] as const;

/** Tells which of them a run had. */
export type ClusterFeatures = Readonly<Record<typeof clusterFeatures[number], boolean>>;

const groupFeature = (group: string): string => `${group} faults`;

/** All features. */
export const featureNames: readonly string[] = [
  ...clusterFeatures,
  ...workloadNames,
  ...Object.keys(faultGroups).map(groupFeature),
];

/** Pairs that no run can have. */
const impossiblePairs: ReadonlySet<string> = new Set([
  ...[
    "several shards",
    "splits and merges",
    "placed shards",
    "leaderless shard",
    "forced recovery",
    ...workloadNames.filter((name) => workloads[name].needsShards === true),
  ].map((name) => pairOf("one shard", name)),
  // An overloaded cluster may reject any request.
  pairOf("leaderless shard", "overload"),
  // These are different kinds of run.
  pairOf("earlier data", "overload"),
  // A witness replaces the third of three founders.
  pairOf("five voters", "witness"),
]);

/** Returns the features of a run. */
export function featuresOf(
  cluster: ClusterFeatures,
  ran: { readonly workloads: readonly string[]; readonly faults: ReadonlyMap<string, number> },
): string[] {
  const groups = Object.entries(faultGroups)
    .filter(([, faults]) => Object.keys(faults).some((name) => ran.faults.has(name)));
  return [
    ...clusterFeatures.filter((name) => cluster[name]),
    ...ran.workloads,
    ...groups.map(([group]) => groupFeature(group)),
  ];
}

/** Returns every pair of the given features, as reports print it. */
export function pairsOf(features: readonly string[]): string[] {
  return features.flatMap((left, index) =>
    features.slice(index + 1).map((right) => pairOf(left, right))
  );
}

/** Returns the possible pairs that are not among the given ones. */
export function missingPairs(seen: ReadonlySet<string>): string[] {
  return pairsOf(featureNames).filter((pair) => !seen.has(pair) && !impossiblePairs.has(pair));
}

function pairOf(left: string, right: string): string {
  return [left, right].sort().join(" + ");
}
