import { equal, ok, rejects } from "node:assert/strict";
import { ArchiveError } from "../../../../storage/mod.ts";
import { archiveUrl, type Site } from "../../../sim/switchover/sites.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { isFenced, promote } from "../fencing/failover.ts";
import { commit } from "../switchover/continuity_fixture.ts";
import { assertFollow, scenario } from "../switchover/pair.ts";

/** Leaves the cluster's timeline without a base backup. */
function failBackups(site: Site): void {
  site.beforeArchiveCall = (method, name) =>
    method === "put" && name.includes("/backup/")
      ? Promise.reject(new ArchiveError("store_unavailable", "Cut"))
      : Promise.resolve();
}

function timelineUrlOf(primary: Site): Promise<string> {
  return primary.insist((node) => Promise.resolve(`${archiveUrl}/${node.clusterRole.timeline}`));
}

scenario("a new standby loads across a failover, and keeps no history from before it", {
  isLong: true,
}, async (pair) => {
  const { sites, east, west } = pair;
  const before = await commit(east, putText("k", "east"));
  await assertFollow(sites, [east, west]);
  east.kill("east0");
  failBackups(west);
  await promote(west, {});
  const after = await commit(west, putText("k", "west"));
  await sites.clock.sleep(3_000);
  const north = await sites.open("north", { delayMs: 0, follow: await timelineUrlOf(west) });
  await assertFollow(sites, [west, north]);
  await pair.switchOver(west.peer, north.peer);
  const readAt = (at: number) =>
    north.call(({ database }, options) => database.get("k", { ...options, at }));
  ok(await readAt(after));
  await rejects(readAt(before), { code: "version_vacuumed" });
});

scenario("a standby that is promoted before its timeline's branch fences the current primary", {
  isLong: true,
}, async (pair) => {
  const { sites, east, west } = pair;
  const micros = await commit(east, putText("k", "wanted"));
  await commit(east, putText("k", "mistake"));
  await pair.switchOver();
  await assertFollow(sites, [west, east]);
  east.kill("east0");
  const north = await sites.open("north", {
    delayMs: 3_600_000,
    follow: await timelineUrlOf(west),
  });
  await sites.clock.sleep(2_000);
  west.kill("west0");
  failBackups(north);
  await promote(north, { to: { micros } });
  equal((await north.contents()).get("k"), "wanted");
  await west.start("west0");
  await sites.until(() => isFenced(west), 20_000);
  // The new timeline's history ends its grandparent at the same version.
  await sites.clock.sleep(3_000);
  const south = await sites.open("south", { delayMs: 0, follow: await timelineUrlOf(north) });
  await assertFollow(sites, [north, south]);
});
