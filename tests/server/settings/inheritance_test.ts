/**
 * What restores, standbys, switchovers and forced recoveries inherit of the settings.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { readConfiguration } from "../../../server/backup/restore/archived_configuration.ts";
import { recover, restore, settledTimeline } from "../../sim/switchover/offline_tools.ts";
import { archiveUrl, type Site, Sites } from "../../sim/switchover/sites.ts";
import { putText } from "../../support/sharding/entry_building.ts";
import { commit, switchOver } from "../backup/switchover/continuity_fixture.ts";
import { hourMs, keepsHistory, nodeOf, store } from "./simulated_sites.ts";

const short = { nodeOptionsOf: () => ({ ownRetentionMs: 2_000 }) };
const stored = { value: hourMs, source: "cluster", isKnown: true };

/** Runs a test on a primary that has stored a retention of an hour. */
function test(
  name: string,
  check: (sites: Sites, primary: Site) => Promise<void>,
  nodeCount = 1,
): void {
  Deno.test(name, async () => {
    const sites = new Sites(1);
    await sites.run(async () => {
      const nodeOptionsOf = (node: string) => ({
        ownRetentionMs: node === "east2" ? 600_000 : 2_000,
      });
      const primary = await sites.open("east", { nodeCount, nodeOptionsOf });
      await primary.backedUp();
      await store(primary, { retention: hourMs, valueSizeMax: 5_000, autovacuum: false });
      await archived(sites, primary);
      await check(sites, primary);
    });
  });
}

/** Waits until the archive has the cluster's settings. Returns the version of a write after their last change. */
async function archived({ clock }: Sites, site: Site): Promise<number> {
  await clock.sleep(3_000);
  const version = await commit(site, putText("mark", ""));
  await clock.sleep(3_000);
  return version;
}

function untilStored(sites: Sites, site: Site, retentionMs: number | undefined): Promise<void> {
  return sites.until(() => nodeOf(site).settings.stored.retention === retentionMs);
}

test("a restore has the settings that were stored at its target", async (sites, primary) => {
  const timeline = await settledTimeline(sites, primary);
  const to = await archived(sites, primary);
  await store(primary, { retention: 2 * hourMs }, ["valueSizeMax"]);
  await archived(sites, primary);
  const target = { store: sites.storeOf(archiveUrl), folder: `${timeline}/`, to, nowMicros: to };
  const { settings } = await readConfiguration(target);
  deepEqual([settings.retention, settings.valueSizeMax], [hourMs, 5_000]);

  primary.kill("east0");
  const restored = await restore(sites, timeline, short);
  ok(await keepsHistory(sites, restored));
  const { retention, valueSizeMax, autovacuum } = nodeOf(restored).settings.stored;
  deepEqual([retention, valueSizeMax, autovacuum], [2 * hourMs, undefined, false]);
});

test(
  "a standby follows the stored settings, except those that it changes itself",
  async (sites, primary) => {
    const old = await commit(primary, putText("k", "1"));
    await keepsHistory(sites, primary);
    // The data arrives long before the settings.
    let isLate = true;
    const standby = await sites.open("west", {
      ...short,
      delayMs: 0,
      beforeArchiveCall: (method, name) =>
        sites.clock.sleep(isLate && method === "get" && /config/.test(name) ? 4_000 : 0),
    });
    await sites.until(() => standby.hasReplayed());
    equal(nodeOf(standby).settings.options.isHistoryLimitKnown, false);
    await untilStored(sites, standby, hourMs);
    isLate = false;
    deepEqual(nodeOf(standby).settings.effective("retention"), stored);
    ok(nodeOf(standby).database.retention().oldestVersion <= old);

    await store(standby, { valueSizeMax: 9_000 });
    await store(primary, { valueSizeMax: 7_000 }, ["retention"]);
    await archived(sites, primary);
    await untilStored(sites, standby, undefined);
    equal(nodeOf(standby).settings.options.valueSizeBytesMax, 9_000);
  },
);

test("the stored settings survive a switchover, a change and the way back", async (sites, east) => {
  const west = await sites.open("west", { ...short, delayMs: 0 });
  await sites.until(() => west.hasReplayed());
  // The standby has had no time to import this one.
  await store(east, { retention: 2 * hourMs });
  await switchOver(sites, east, west);
  equal(nodeOf(west).settings.options.retentionMs, 2 * hourMs);
  await store(west, { retention: 3 * hourMs }, ["autovacuum"]);
  await archived(sites, west);
  await untilStored(sites, east, 3 * hourMs);
  await west.backedUp();
  await switchOver(sites, west, east);
  const { retentionMs, isAutovacuumOn, valueSizeBytesMax } = nodeOf(east).settings.options;
  deepEqual([retentionMs, isAutovacuumOn, valueSizeBytesMax], [3 * hourMs, true, 5_000]);
  ok(await keepsHistory(sites, east));
});

test(
  "a forced recovery keeps the stored settings, but not the flags of lost members",
  async (sites, primary) => {
    const recovered = await recover(sites, primary, { ...short, survivor: "east0" });
    ok(await keepsHistory(sites, recovered));
    deepEqual(nodeOf(recovered).settings.effective("retention"), stored);
    await store(recovered, {}, ["retention"]);
    const own = { value: 2_000, source: "members", isKnown: true };
    deepEqual(nodeOf(recovered).settings.effective("retention"), own);
  },
  3,
);
