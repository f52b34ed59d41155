/**
 * The refusal that promotions and switchovers share. HTTP workers load this file, so it imports only types.
 *
 * @module
 */
import type { Refusal } from "../../../sharding/backup/mod.ts";

/** Returns the refusal of a takeover that leaves clusters unfenced. @param details One sentence for each. */
export function unfencedRefusal(details: readonly string[]): Refusal {
  const reason = `Two clusters could accept writes: ${details.join(", and ")}. Stop what should ` +
    "not serve, and use --force";
  return { code: "unfenced", reason };
}
