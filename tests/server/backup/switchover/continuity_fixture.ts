/**
 * Two simulated clusters, and the observations that must agree across a switchover between them.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { SwitchoverProcedure } from "../../../../server/backup/switchover_procedure.ts";
import type { Command, CommandResult } from "../../../../sharding/shard/api/database.ts";
import type { Site, SiteOptions, Sites } from "../../../sim/switchover/sites.ts";
import { putJson } from "../../../support/sharding/entry_building.ts";

/** Opens a primary and a standby that has loaded its backup. `start` is the version of a later write. */
export async function openPair(
  sites: Sites,
  options: { readonly east?: SiteOptions; readonly west?: SiteOptions } = {},
): Promise<{ east: Site; west: Site; start: number }> {
  const segmentSizeBytes = 1_048_576;
  const east = await sites.open("east", { segmentSizeBytes, ...options.east });
  await commit(east, putJson("first", 1));
  await east.backedUp();
  const west = await sites.open("west", { segmentSizeBytes, delayMs: 0, ...options.west });
  await sites.clock.sleep(3_000);
  return { east, west, start: await commit(east, putJson("start", 1)) };
}

export function run(site: Site, command: Command): Promise<CommandResult> {
  return site.insist(({ database }, options) => database.run(command, options));
}

/** Runs a command that must succeed, and returns its version. */
export async function commit(site: Site, command: Command): Promise<number> {
  const result = await run(site, command);
  ok(result.outcome === "committed", result.outcome);
  return result.version;
}

export async function switchOver({ clock }: Sites, from: Site, to: Site): Promise<void> {
  const procedure = new SwitchoverProcedure({ primary: from.peer, clock, timeoutMs: 120_000 });
  await procedure.switchOver(await procedure.plan(to.peer, `http://${to.names[0]}`));
}

/** Returns the events of all keys in (from, through] as sorted texts, or the reason for which the watch is reset. */
export function eventsOf(site: Site, from: number, through: number): Promise<string[]> {
  return site.insist(async ({ database }, options) => {
    await database.reach(through, options);
    const watch = await database.watch({
      range: {},
      from,
      withPrevious: true,
      withConflicts: true,
      owner: "test",
    });
    const texts: string[] = [];
    while (watch.version < through) {
      const batch = await watch.next();
      ok(batch !== undefined);
      if (batch.kind === "reset") return [batch.reason];
      for (
        const { version, kind, key, value, previous } of batch.kind === "events" ? batch.events : []
      ) {
        const text = new TextDecoder().decode(value?.bytes);
        if (version <= through) {
          texts.push(`${version} ${kind} ${key} ${text} ${previous?.version}`);
        }
      }
    }
    watch.close();
    return texts.sort();
  });
}

/** Waits until a cluster has exactly these indexes, all built, and compares their entries and claims with the keys. */
export async function checkIndexes(
  sites: Sites,
  site: Site,
  fields: readonly string[],
): Promise<void> {
  await sites.until(async () => {
    const { indexes } = await site.insist(({ database }, options) => database.catalog(options));
    return `${indexes.map((one) => one.wholeVersion > 0 && one.fields).sort()}` ===
      `${fields.toSorted()}`;
  });
  const { faults, faultCount } = await site.insist((node) => node.checkIndexes());
  deepEqual(faults, []);
  equal(faultCount, 0);
}
