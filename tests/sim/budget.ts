/**
 * How much the gate and the sweep run of each simulator.
 *
 * @module
 */

/**
 * The gate runs the seeds from 1 to these counts. They fill what the other tests leave of its time limit on slow
 * cores; its summary prints their share.
 */
export const gateSeedCounts = { cluster: 24, switchover: 16 } as const;

/** The percentage of a sweep's simulation time for each simulator. The kinds of dense and plural run divide theirs equally. */
export const sweepPercentages = {
  cluster: 38,
  switchover: 13,
  claims: 5,
  dense: 14,
  plural: 3,
  workload: 5,
  engine: 4,
  membership: 2,
  lone: 4,
  links: 4,
  linkClaims: 2,
  tokens: 3,
  tenants: 3,
} as const;

/** A seed that takes longer counts as hung. Time spent waiting for a core is not counted. */
export const seedSecondsMax = 600;
