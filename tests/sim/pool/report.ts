/**
 * Formats the results of many seeds.
 *
 * @module
 */
import { missingPairs } from "../cluster/feature_pairs.ts";
import type { SeedRuns } from "./seed_runs.ts";

/** A short run misses hundreds of pairs, so only the first are listed. */
const listedPairCountMax = 50;

/** Returns a table of the runs and the time of each simulator. */
export function runTable(runs: SeedRuns): string[] {
  const row = (name: string, cells: readonly (string | number)[]): string =>
    name.padEnd(36) + cells.map((cell) => String(cell).padStart(11)).join("");
  const rows = [...runs.totals].sort(([, a], [, b]) => b.seconds - a.seconds);
  return [
    row("Simulator", ["Runs", "Failed", "Time", "CPU s/run"]),
    ...rows.map(([{ name }, { runCount, failedCount, seconds, cpuSeconds }]) =>
      row(name, [
        runCount,
        failedCount,
        `${Math.round(100 * seconds / runs.sum("seconds"))}%`,
        runCount > failedCount ? (cpuSeconds / (runCount - failedCount)).toFixed(2) : "-",
      ])
    ),
    // The gate reads this line.
    `${runs.sum("runCount")} simulated runs in ${runs.sum("cpuSeconds").toFixed(0)} CPU seconds`,
  ];
}

/** Lists the rare states that no passing seed has reached. */
export function unreachedStates({ cluster, totals }: SeedRuns): string[] {
  const unreached = (counts: ReadonlyMap<string, number>): string[] =>
    [...counts].filter(([, count]) => count === 0).map(([name]) => name);
  // Marks and buggify points are in the product, so any simulator may reach them.
  const isMissedByAll = (name: string): boolean =>
    totals.values().every(({ counts }) => !counts.get(name));
  const groups: [string, string[]][] = [
    ["coverage marks", unreached(cluster.marks).filter(isMissedByAll)],
    ["buggify points", unreached(cluster.rarities).filter(isMissedByAll)],
  ];
  if (cluster.seedCount > 0) groups.push(["faults of cluster", unreached(cluster.faults)]);
  for (const [{ name }, { counts }] of totals) {
    const events = unreached(counts);
    if (events.length > 0) groups.push([`faults and events of ${name}`, events]);
  }
  return groups.map(([title, names]) => `Never reached, ${title}: ${names.join(", ") || "none"}`);
}

/** Lists every count of the runs of one simulator. */
export function countTable(runs: SeedRuns): string[] {
  const format = (counts: Iterable<readonly [string, number]>): string[] =>
    [...counts].map(([name, count]) => `${String(count).padStart(9)} ${name}`);
  const { kinds, features, faults, rarities, marks, outcomes, seedCount, counts } = runs.cluster;
  if (seedCount === 0) {
    return format([...runs.totals.values().flatMap(({ counts }) => counts)].sort());
  }
  const perSecond = (count = 0): string => (count / runs.sum("cpuSeconds")).toFixed(2);
  return [
    ...[kinds, features, faults, rarities, marks, outcomes, Object.entries(counts)].flatMap(format),
    `${(runs.cluster.simulatedMs / 3_600_000).toFixed(1)} h simulated`,
    `${perSecond(faults.values().reduce((sum, count) => sum + count, 0))} faults per CPU second`,
    // Faults that stop all clients leave nothing to check.
    `${perSecond(outcomes.get("committed"))} commits per CPU second`,
  ];
}

/** Lists the pairs of features that no run of the cluster simulator has combined. */
export function uncombinedFeatures({ cluster }: SeedRuns): string[] {
  if (cluster.seedCount < 2) return [];
  const pairs = missingPairs(cluster.pairs);
  const listed = pairs.slice(0, listedPairCountMax);
  if (pairs.length > listed.length) listed.push(`and ${pairs.length - listed.length} more`);
  return [`Features that never ran together: ${listed.join(", ") || "none"}`];
}
