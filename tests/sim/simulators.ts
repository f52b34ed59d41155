/**
 * The simulators that `deno task sim`, the gate and the sweep run.
 *
 * @module
 */
import { sweepPercentages } from "./budget.ts";
import { simulateClaims } from "./claims/simulate_claims.ts";
import { simulateLinkClaims } from "./claims/simulate_link_claims.ts";
import type { ClusterReport } from "./cluster/cluster_report.ts";
import { denseKinds } from "./cluster/dense/dense_kinds.ts";
import { simulateDense } from "./cluster/dense/simulate_dense.ts";
import { simulateCluster } from "./cluster/simulate_cluster.ts";
import { simulateMembership } from "./cluster/simulate_membership.ts";
import { simulateWorkload } from "./cluster/simulate_workload.ts";
import { simulateTokens } from "./cluster/tokens/simulate_tokens.ts";
import { addCounts, noCounts } from "./checkers/judge.ts";
import { simulateLinks } from "./links/simulate_links.ts";
import { faultNames } from "./node/nemesis.ts";
import { pluralKinds, simulatePlural } from "./plural/plural_kinds.ts";
import { simulate } from "./node/simulate.ts";
import { simulateEngine } from "./node/simulate_engine.ts";
import { simulateSwitchover } from "./switchover/simulate_switchover.ts";
import { simulateTenants } from "./tenants/simulate_tenants.ts";

/** What one seed has done. */
export interface SeedReport {
  /** Faults and other events. One that is 0 in every run is reported as never reached. */
  readonly counts: ReadonlyMap<string, number>;
  readonly cluster?: ClusterReport;
}

/** One simulator, or one kind of dense or plural run. */
export interface Simulator {
  readonly name: string;
  /** The options of `deno task sim` that select it. */
  readonly flags: readonly string[];
  /** Its part of a sweep's time, relative to the other simulators. */
  readonly weight: number;
  /** Rejects if a check fails. @param tell Receives the lines of a trace. */
  run(seed: number, tell?: (line: string) => void): Promise<SeedReport>;
}

/** All simulators. */
export const simulators: readonly Simulator[] = [
  {
    name: "cluster",
    flags: [],
    weight: sweepPercentages.cluster,
    async run(seed, tell) {
      return { counts: new Map(), cluster: await simulateCluster(seed, { tell }) };
    },
  },
  {
    name: "switchover",
    flags: ["--switchover"],
    weight: sweepPercentages.switchover,
    run: async (seed, tell) => ({ counts: await simulateSwitchover(seed, tell) }),
  },
  {
    name: "lone",
    flags: ["--lone"],
    weight: sweepPercentages.lone,
    async run(seed) {
      const report = await simulate(seed);
      const checked = noCounts();
      addCounts(checked, report);
      const possible = faultNames.map((name): [string, number] => [name, 0]);
      return { counts: new Map([...possible, ...report.faults, ...Object.entries(checked)]) };
    },
  },
  {
    name: "engine",
    flags: ["--engine"],
    weight: sweepPercentages.engine,
    run: async (seed) => ({ counts: await simulateEngine(seed) }),
  },
  {
    name: "workload",
    flags: ["--workload"],
    weight: sweepPercentages.workload,
    async run(seed) {
      const counts = Object.entries(await simulateWorkload(seed));
      return { counts: new Map(counts.filter(([, count]) => count > 0)) };
    },
  },
  {
    name: "membership",
    flags: ["--membership"],
    weight: sweepPercentages.membership,
    run: async (seed, tell) => ({ counts: await simulateMembership(seed, tell) }),
  },
  {
    name: "claims",
    flags: ["--claims"],
    weight: sweepPercentages.claims,
    run: async (seed, tell) => ({ counts: await simulateClaims(seed, tell) }),
  },
  {
    name: "link claims",
    flags: ["--link-claims"],
    weight: sweepPercentages.linkClaims,
    run: (seed, tell) => simulateLinkClaims(seed, { tell }),
  },
  {
    name: "links",
    flags: ["--links"],
    weight: sweepPercentages.links,
    run: (seed, tell) => simulateLinks(seed, { tell }),
  },
  {
    name: "tokens",
    flags: ["--tokens"],
    weight: sweepPercentages.tokens,
    run: async (seed, tell) => ({ counts: await simulateTokens(seed, tell) }),
  },
  {
    name: "tenants",
    flags: ["--tenants"],
    weight: sweepPercentages.tenants,
    run: async (seed, tell) => ({ counts: await simulateTenants(seed, tell) }),
  },
  ...Object.entries(denseKinds).map(([name, kind], _, kinds): Simulator => ({
    name: `dense: ${name}`,
    flags: ["--dense", name],
    weight: sweepPercentages.dense / kinds.length,
    async run(seed, tell) {
      const { outcomes, reshardedCount } = await simulateDense(seed, { kind, tell });
      const counts = new Map(outcomes);
      if (reshardedCount > 0) counts.set("splits and merges", reshardedCount);
      return { counts };
    },
  })),
  ...Object.entries(pluralKinds).map(([name, kind], _, kinds): Simulator => ({
    name: `plural: ${name}`,
    flags: ["--plural", name],
    weight: sweepPercentages.plural / kinds.length,
    run: async (seed) => ({ counts: await simulatePlural(seed, kind) }),
  })),
];

/** @throws if no simulator has the name. */
export function simulatorNamed(name: string): Simulator {
  const found = simulators.find((simulator) => simulator.name === name);
  if (found === undefined) throw new Error(`No simulator is named ${name}`);
  return found;
}
