/**
 * Writes to each cluster directly, and renews a lease there, to catch two clusters acting as the primary.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import type { Site, Sites } from "./sites.ts";

/** Probes both clusters during a change of roles. Returns true if the standby has accepted a write. */
export async function probeRoles(
  { clock, random }: Sites,
  { primary, standby, lease, until }: Readonly<
    Record<"primary" | "standby", Site> & { lease: string; until: AbortSignal }
  >,
): Promise<boolean> {
  const accepts = async (site: Site): Promise<boolean> => {
    const command = putText(`probe/${random.below(8)}`, site.name);
    const result = await site.call(({ database }, options) => database.run(command, options))
      .catch(unlessShardError);
    return result?.outcome === "committed";
  };
  let wasPromoted = false;
  while (!until.aborted) {
    wasPromoted ||= await accepts(standby);
    const renewal = await primary
      .call(({ database }, options) => database.lease({ op: "renew", lease, token: "" }, options))
      .catch(unlessShardError);
    if (wasPromoted) {
      ok(renewal?.outcome !== "done", "The old primary has renewed a lease after the promotion");
      ok(!await accepts(primary), "The old primary has accepted a write after the promotion");
    }
    await clock.sleep(1 + random.below(1_500));
  }
  return wasPromoted;
}

function unlessShardError(error: unknown): undefined {
  if (error instanceof ShardError) return undefined;
  throw error;
}
