/**
 * Small simulations that draw none, one or several of each thing. They find code that considers only the first of a
 * list, or only the members that it can reach.
 *
 * @module
 */
import { simulateChecks } from "./checks.ts";
import { Draws } from "./draws.ts";
import { simulateExpiry } from "./expiry.ts";
import { simulateLinkCounts } from "./links.ts";
import { simulatePrefixes } from "./prefixes.ts";
import { simulateStandbys } from "./standbys.ts";
import { simulateTimeouts } from "./timeouts.ts";
import { simulateUpgrade } from "./upgrade.ts";

/** One simulation. */
export interface PluralKind {
  /** The gate runs the seeds from 1 to this one. Together they must reach every case. */
  readonly gateSeedCount: number;
  run(draws: Draws): Promise<void>;
}

/** The simulations, by their name for `deno task sim --plural`. */
export const pluralKinds: Readonly<Record<string, PluralKind>> = {
  expiry: { gateSeedCount: 300, run: simulateExpiry },
  standbys: { gateSeedCount: 9, run: simulateStandbys },
  upgrade: { gateSeedCount: 28, run: simulateUpgrade },
  timeouts: { gateSeedCount: 6, run: simulateTimeouts },
  checks: { gateSeedCount: 5, run: simulateChecks },
  prefixes: { gateSeedCount: 3, run: simulatePrefixes },
  links: { gateSeedCount: 3, run: simulateLinkCounts },
};

/** Runs one seed, and returns how often it has reached each case. */
export async function simulatePlural(
  seed: number,
  kind: PluralKind,
): Promise<ReadonlyMap<string, number>> {
  const draws = new Draws(seed);
  await kind.run(draws);
  return draws.counts;
}
