/**
 * Writes to each cluster directly, and renews a lease there, to catch two clusters acting as the primary.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { ShardError } from "../../../sharding/shard/model/errors.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import type { Site, Sites } from "./sites.ts";

/** Probes both clusters until `changing` tells whether the standby has taken over, and once more afterwards. */
export async function probeRoles(
  sites: Sites,
  { primary, standby, lease, changing }: Readonly<
    Record<"primary" | "standby", Site> & { lease: string; changing: Promise<boolean> }
  >,
): Promise<void> {
  const { clock, random } = sites;
  const accepts = async (site: Site): Promise<boolean> => {
    const command = putText(`probe/${random.below(8)}`, site.name);
    const result = await site.call(({ database }, options) => database.run(command, options))
      .catch(unlessShardError);
    return result?.outcome === "committed";
  };
  let wasPromoted = false;
  const probe = async (): Promise<void> => {
    wasPromoted ||= await accepts(standby);
    const mustRefuse = wasPromoted && !primary.mayAcceptWrites;
    const renewal = await primary
      .call(({ database }, options) => database.lease({ op: "renew", lease, token: "" }, options))
      .catch(unlessShardError);
    if (mustRefuse) {
      ok(renewal?.outcome !== "done", "The old primary has renewed a lease after the promotion");
      ok(!await accepts(primary), "The old primary has accepted a write after the promotion");
    }
  };
  let isSwitched: boolean | void = undefined;
  while (isSwitched === undefined) {
    await probe();
    isSwitched = await Promise.race([changing, clock.sleep(1 + random.below(1_500))]);
  }
  if (isSwitched) await sites.until(async () => wasPromoted ||= await accepts(standby), 10_000);
  await probe();
  equal(wasPromoted, isSwitched, "Exactly a promoted standby accepts writes");
}

function unlessShardError(error: unknown): undefined {
  if (error instanceof ShardError) return undefined;
  throw error;
}
