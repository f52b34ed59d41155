import { deepEqual, equal, fail, ok } from "node:assert/strict";
import { findMoment } from "../../../../server/cli/backup/archive_moment.ts";
import {
  ArchiveError,
  deleteRestoreTraces,
  listTimelineRecords,
  putTimelineRecord,
  type TimelineRecord,
  versionMax,
} from "../../../../storage/mod.ts";
import { archiveUrl, type Site, type Sites } from "../../../sim/switchover/sites.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { promote, standbyOf } from "../fencing/failover.ts";
import { commit } from "./continuity_fixture.ts";
import { assertFollow, scenario } from "./pair.ts";

/** Fails some uploads, until the result is called. */
function failUploads({ store }: Sites, names: RegExp): () => void {
  const put = store.put.bind(store);
  store.put = (name, bytes) =>
    names.test(name)
      ? Promise.reject(new ArchiveError("store_unavailable", "Cut"))
      : put(name, bytes);
  return () => store.put = put;
}

function quotasOf(site: Site): Promise<unknown> {
  return site.insist(({ cluster }) => Promise.resolve(cluster.access.quotas));
}

for (const clockAheadMs of [-40_000, 40_000]) {
  scenario(`standbys follow a successor whose clock differs by ${clockAheadMs} ms`, {
    west: { clockAheadMs },
    isLong: true,
  }, async (pair) => {
    const { sites, east, west } = pair;
    const north = await sites.open("north", { delayMs: 0 });
    await assertFollow(sites, [east, west, north]);
    await pair.switchOver();
    await commit(west, putText("there", ""));
    await pair.switchOver(west.peer, east.peer);
    await assertFollow(sites, [east, west, north], 20_000);
    // Only north replays the next empty segment, which ends beyond the branch.
    await west.insist(async ({ standby }, options) => await standby?.pause(options));
    await sites.clock.sleep(65_000);
    east.kill("east0");
    await promote(west, { force: true });
    await assertFollow(sites, [west, north], 25_000);
  });
}

const outliving = {
  "whose clock is behind": { west: { clockAheadMs: 40_000 } },
  "of two nodes": { east: { nodeCount: 2 } },
};
for (const [title, options] of Object.entries(outliving)) {
  scenario(`a standby stays with a running primary ${title}`, {
    ...options,
    isLong: true,
  }, async ({ sites, east, west }) => {
    const north = await sites.open("north", { delayMs: 0 });
    await assertFollow(sites, [east, west, north]);
    await promote(west, { force: true });
    await sites.clock.sleep(90_000);
    await assertFollow(sites, [east, north]);
  });
}

scenario("standbys keep their quotas until the new timeline has recorded its own", {
  isLong: true,
}, async (pair) => {
  const { sites, east, west } = pair;
  const north = await sites.open("north", { delayMs: 0 });
  const quota = { prefix: "q/", sizeBytesMax: 1_000_000 };
  const change = { step: "quota", ...quota } as const;
  ok(
    (await east.insist(({ cluster }, given) => cluster.run({ kind: "access", change }, given)))
      .isDone,
  );
  const step = await pair.stopBefore("promote");
  await sites.clock.sleep(5_000);
  failUploads(sites, /\/config/);
  await pair.send(west, step);
  await sites.clock.sleep(10_000);
  deepEqual([await quotasOf(east), await quotasOf(north)], [[quota], [quota]]);
  west.kill("west0");
  await promote(east, { force: true });
  deepEqual(await quotasOf(east), [quota]);
});

scenario(
  "a restore to the latest time omits no write of a new timeline",
  { isLong: true },
  async (pair) => {
    const { sites, east, west } = pair;
    const archive = { store: sites.store, target: archiveUrl };
    const restored = async (until: number): Promise<string | undefined> => {
      const site = await sites.open(`copy${sites.all.length}-`, { isArchiving: false });
      const outcome = await site.insist((node, options) =>
        standbyOf(node).follow({ from: archiveUrl, until }, options)
      );
      if (!outcome.isDone) return outcome.code;
      await site.insist((node) => standbyOf(node).ended(() => {}));
      // The copy is a trial, which would otherwise hold up the next switchover.
      await deleteRestoreTraces(sites.store, () => true);
      return (await site.contents()).get("k");
    };
    const before = await commit(east, putText("k", "east"));
    const resume = failUploads(sites, /\/backup\//);
    await pair.switchOver();
    await commit(west, putText("k", "west"));
    await sites.clock.sleep(3_000);
    deepEqual([await restored(before), await restored(versionMax)], ["east", "west"]);
    const { name: parent } = (await listTimelineRecords(sites.store)).at(-1) ?? fail();
    deepEqual((await findMoment(archive, "latest")).missing, []);
    const named = await findMoment({ ...archive, past: parent }, "latest");
    ok(named.version >= before && named.missing.length === 1);
    const third = await sites.open("third", { isArchiving: false, delayMs: 0 });
    await assertFollow(sites, [west, third]);
    resume();
    await west.backedUp();
    const after = await commit(west, putText("k", "later"));
    await pair.switchOver(west.peer, east.peer);
    await commit(east, putText("k", "back"));
    await east.backedUp();
    await sites.clock.sleep(3_000);
    deepEqual(
      [await restored(before), await restored(after), await restored(versionMax)],
      ["east", "later", "back"],
    );
    ok((await findMoment(archive, "latest")).version > after);
  },
);

for (const [release, waitMs] of [["0.4.0", 15_000], ["0.3.0", 75_000]] as const) {
  scenario(`a standby waits ${waitMs} ms for a primary of release ${release}`, {
    isLong: true,
  }, async ({ sites, east, west }) => {
    const [past] = await listTimelineRecords(sites.store) as readonly TimelineRecord[];
    if (release === "0.3.0") {
      await putTimelineRecord(sites.store, { ...past, answersPromotions: undefined });
    }
    const north = await sites.open("north", { delayMs: 0 });
    await assertFollow(sites, [east, west, north]);
    for (const name of east.names) east.kill(name);
    await promote(west, { force: true });
    await commit(west, putText("k", "west"));
    await sites.clock.sleep(waitMs - 2_000);
    equal((await north.contents()).get("k"), "1");
    await assertFollow(sites, [west, north], 10_000);
  });
}
