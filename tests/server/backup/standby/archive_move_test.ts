import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { getPromotion, registeredStandbys } from "../../../../storage/mod.ts";
import { archiveUrl, type Site } from "../../../sim/switchover/sites.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { promote, standbyOf } from "../fencing/failover.ts";
import { commit } from "../switchover/continuity_fixture.ts";
import { assertFollow, scenario } from "../switchover/pair.ts";

const movedUrl = "s3://moved";

function stateOf(site: Site): Promise<{ from: string; past: string } | undefined> {
  return site.insist((node) => Promise.resolve(standbyOf(node).here));
}

for (const isOldGone of [false, true]) {
  scenario(
    `a standby follows a moved archive whose old copy ${isOldGone ? "is gone" : "remains"}`,
    {
      west: { isArchiving: false },
      isLong: true,
    },
    async ({ sites, east, west }) => {
      west.kill("west0");
      await commit(east, putText("k", "last"));
      await sites.clock.sleep(2_000);
      east.kill("east0");
      const moved = await sites.copyArchive(movedUrl);
      sites.store.isAway = isOldGone;
      await west.start("west0", { follow: movedUrl });
      await sites.clock.sleep(5_000);
      const { from, past: timeline = "" } = await stateOf(west) ?? {};
      deepEqual([from, (await west.contents()).get("k")], [movedUrl, "last"]);
      await promote(west, { force: isOldGone });
      equal((await getPromotion(moved, { timeline, number: 1 }))?.timeline, timeline);
      deepEqual(await registeredStandbys(moved, sites.clock.wallMicros()), []);
      const states = await west.insist(({ archives }) => Promise.resolve(archives.states()));
      deepEqual(states.map(({ target }) => target), [movedUrl]);
    },
  );
}

scenario("a standby takes neither a stale copy of its archive nor another archive", {
  isLong: true,
}, async ({ sites, east, west }) => {
  await sites.copyArchive(movedUrl);
  await assertFollow(sites, [east, west]);
  const warnings: string[] = [];
  sites.trace = (line) => void (line.includes("setting_ignored") && warnings.push(line));
  for (const follow of [movedUrl, "s3://empty"]) {
    west.configure({ follow });
    sites.store.isAway = true;
    await west.restart(0);
    await sites.clock.sleep(2_000);
    sites.store.isAway = false;
    await assertFollow(sites, [east, west], 15_000);
    equal((await stateOf(west))?.from, archiveUrl);
  }
  deepEqual(warnings.map((line) => /older copy|lacks/.exec(line)?.[0]), ["older copy", "lacks"]);
});

for (const kind of ["paused", "delayed"]) {
  scenario(
    `a ${kind} standby returns from a stale copy after an outage, and avoids it afterwards`,
    {
      east: { options: {} },
      west: { options: {} },
      isLong: true,
    },
    async ({ sites, east, west }) => {
      await west.insist((node, given) =>
        kind === "paused"
          ? standbyOf(node).pause(given)
          : standbyOf(node).resume({ ...given, delayMs: 3_600_000 })
      );
      await sites.copyArchive(movedUrl);
      await commit(east, putText("k", "2"));
      await sites.clock.sleep(2_000);
      west.configure({ follow: movedUrl });
      for (const urlInOutage of [movedUrl, archiveUrl]) {
        sites.store.isAway = true;
        await west.restart(0);
        await sites.clock.sleep(10_000);
        equal((await stateOf(west))?.from, urlInOutage);
        sites.store.isAway = false;
        await west.restart(0);
        await sites.until(async () => (await stateOf(west))?.from === archiveUrl, 180_000);
      }
      await west.insist((node, given) => standbyOf(node).resume({ ...given, delayMs: 0 }));
      await assertFollow(sites, [east, west], 45_000);
    },
  );
}

// Guarantee: BAK-7
scenario("a promotion from a stale copy needs force, and names the previous archive", {
  east: { options: {} },
  west: { options: {} },
}, async ({ sites, east, west }) => {
  west.kill("west0");
  await sites.copyArchive(movedUrl);
  await commit(east, putText("k", "last"));
  await sites.clock.sleep(2_000);
  east.kill("east0");
  sites.store.isAway = true;
  await west.start("west0", { follow: movedUrl });
  await sites.until(async () => (await stateOf(west))?.from === movedUrl);
  await rejects(promote(west), /archive_unreadable.*s3:..backup/);
  sites.store.isAway = false;
  await rejects(promote(west), /writes_left_behind.*s3:..backup/);
  match(String((await promote(west, { force: true })).notRestored), /left behind.*s3:..backup/);
});

scenario("a promotion needs no previous archive once the primary has written to the new one", {
  east: { options: {} },
  west: { options: {}, isArchiving: false },
}, async ({ sites, east, west }) => {
  east.kill("east0");
  west.kill("west0");
  await sites.copyArchive(movedUrl);
  sites.store.isAway = true;
  await west.start("west0", { follow: movedUrl });
  await east.start("east0", { archive: movedUrl });
  await assertFollow(sites, [east, west], 120_000);
  east.kill("east0");
  await promote(west);
});
