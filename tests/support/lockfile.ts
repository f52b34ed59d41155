/**
 * The lockfile for Deno processes that tests start.
 *
 * @module
 */
import { fileURLToPath } from "node:url";

/** Flags that enforce the lockfile. An entry point in `server/` gets it from `server/deno.jsonc` instead. */
export const locked: readonly string[] = [
  `--lock=${fileURLToPath(new URL("../../deno.lock", import.meta.url))}`,
  "--frozen",
];

/**
 * Flags for a program that uses large third-party test suites or schemas. Their packages have a separate lockfile,
 * because Deno downloads everything in a lockfile.
 */
export const lockedSeparately: readonly string[] = [
  "--no-config",
  `--lock=${fileURLToPath(new URL("../packages.lock", import.meta.url))}`,
  "--frozen",
];
