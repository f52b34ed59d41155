/**
 * Default limits of links.
 *
 * @module
 */

/** How much is retained for an unreachable cluster, and for how long. */
export const linkLimitsDefault = {
  logSizeBytesMax: 10 * 1_073_741_824,
  awayMs: 7 * 86_400_000,
} as const;
