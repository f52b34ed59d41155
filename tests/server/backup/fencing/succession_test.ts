import { deepEqual, equal, ok } from "node:assert/strict";
import { expireTimelines, listTimelineRecords, type ObjectStore } from "../../../../storage/mod.ts";
import { promotionsOf } from "../../../../storage/archive/promotion_records.ts";
import { recover, restore, settledTimeline, stop } from "../../../sim/switchover/offline_tools.ts";
import { onArchiver, policyOf, setPolicy } from "../../../sim/switchover/policy.ts";
import { archiveUrl, type Site, type Sites } from "../../../sim/switchover/sites.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { TestStore } from "../archive_fixture.ts";
import { scenario, write } from "../switchover/pair.ts";
import { exported, isFenced, override, promote, reportsRival, whileDown } from "./failover.ts";

const yearMs = 365 * 86_400_000;

function otherClusters({ members }: Site): string[] {
  return [...members.values()].flatMap(({ node }) => node.fencing.succession.otherClusters)
    .map(({ timeline }) => timeline);
}

async function assertQuiet({ clock }: Sites, site: Site): Promise<void> {
  for (let count = 0; count < 20; count++) {
    await clock.sleep(5_000);
    deepEqual([reportsRival(site), otherClusters(site)], [false, []]);
  }
  equal(await write(site), "committed");
}

/** Checks that both report the split brain, and that the original goes on. */
async function assertBothReport(sites: Sites, original: Site, copy: Site): Promise<void> {
  await sites.until(() => reportsRival(original) && reportsRival(copy), 120_000);
  await sites.clock.sleep(60_000);
  equal(await write(original), "committed");
}

/** Returns the timelines that the newest one expires with the shortest window, once they have been silent. */
async function expired({ clock }: Sites, store: ObjectStore): Promise<readonly string[]> {
  await clock.sleep(700_000);
  return (await expireTimelines({ store, clock, keepMs: 1_000, keepFullCount: 1 }))
    .expiredTimelines;
}

for (const shardCount of [1, 3]) {
  // Guarantee: BAK-11
  scenario(`a survivor with ${shardCount} shards is fenced, and keeps its lost writes`, {
    east: { nodeCount: 3, shardCount },
  }, async ({ sites, east, west }) => {
    east.archiveFault = "failing";
    await write(east, putText("lost", "1"));
    await sites.clock.sleep(500);
    stop(east);
    await promote(west);
    const options = { options: { retentionMs: 1_000 } };
    let survivor = east;
    for (let count = 0; count < 2; count++) {
      survivor = await recover(sites, survivor, options);
      equal(await write(survivor), "read_only");
      await assertQuiet(sites, west);
      deepEqual(await exported(survivor), ["lost=1"]);
    }
    await override(survivor);
    await sites.until(async () => await write(survivor) === "committed", 30_000);
    await sites.until(() => reportsRival(survivor) && reportsRival(west));
  });
}

scenario(
  "a survivor that reaches the archive late is fenced, and exports all its writes",
  {},
  async ({ sites, east, west }) => {
    await write(east, putText("lost", "1"));
    stop(east);
    await promote(west);
    const survivor = await recover(sites, east, {
      isArchiving: false,
      options: { retentionMs: 1_000 },
    });
    survivor.archiveFault = "failing";
    survivor.configure({ isArchiving: true });
    await survivor.restart(0);
    equal(await write(survivor), "committed");
    await sites.clock.sleep(120_000);
    survivor.archiveFault = undefined;
    await sites.until(() => isFenced(survivor), 15_000);
    deepEqual(await exported(survivor), ["lost=1", "k=2"]);
  },
);

scenario(
  "repeated recoveries keep the window, and a standby of the first timeline fences",
  { east: { backupFlags: { keepMs: yearMs } } },
  async ({ sites, east, west }) => {
    let site = east;
    for (let count = 0; count < 3; count++) {
      site = await recover(sites, site);
      await settledTimeline(sites, site);
      equal((await policyOf(site)).values.keepMs, yearMs);
    }
    await assertQuiet(sites, site);
    await whileDown(site, () => promote(west, { force: true }));
    equal(await write(site), "read_only");
    deepEqual(await exported(site), ["k=2"]);
  },
);

scenario("a survivor takes a longer window that it has missed, and expires its past", {
  east: { nodeCount: 3, backupFlags: {} },
}, async ({ sites, east, west }) => {
  stop(west);
  const past = await settledTimeline(sites, east);
  await setPolicy(east, { keepMs: 60_000 });
  east.kill("east0");
  await setPolicy(east, { keepMs: yearMs });
  const survivor = await recover(sites, east);
  await settledTimeline(sites, survivor);
  equal((await policyOf(survivor)).values.keepMs, yearMs);
  for (const { name } of await sites.store.list("standby/")) await sites.store.delete(name);
  deepEqual(await expired(sites, sites.store), [past]);
});

scenario(
  "a recovered successor neither reports its own past nor records its promotion again",
  {},
  async ({ sites, east, west }) => {
    const past = await settledTimeline(sites, east);
    stop(east);
    await promote(west);
    await settledTimeline(sites, west);
    await write(west);
    await sites.clock.sleep(2_000);
    await assertQuiet(sites, await recover(sites, west));
    equal((await promotionsOf(sites.store, past)).length, 1);
  },
);

scenario(
  "a cluster that returns to a forgotten archive is fenced",
  {},
  async ({ sites, east, west }) => {
    east.configure({ isArchiving: false });
    await east.restart(0);
    await write(east);
    ok(
      (await onArchiver(east, (archives, options) => archives.forget(archiveUrl, options))).isDone,
    );
    await whileDown(east, () => promote(west));
    east.configure({ isArchiving: true });
    // Checks of the new timeline succeed before the previous one is found.
    east.beforeArchiveCall = (method) => sites.clock.sleep(method === "list" ? 2_500 : 0);
    await east.restart(10_000);
    await sites.until(() => isFenced(east), 60_000);
  },
);

// Guarantee: BAK-12
scenario(
  "a restored cluster leaves its source alone, and both report it when that returns",
  {},
  async ({ sites, east, west }) => {
    const past = await settledTimeline(sites, east);
    stop(east);
    stop(west);
    for (const { name } of await sites.store.list("standby/")) await sites.store.delete(name);
    const restored = await restore(sites, past);
    await assertQuiet(sites, restored);
    deepEqual(await expired(sites, sites.store), []);
    await east.restart(0);
    await assertBothReport(sites, east, restored);
    ok((await restored.call(({ fencing }, options) => fencing.dismiss(options))).isDone);
    equal(reportsRival(restored), false);
  },
);

scenario(
  "a trial copy and a production cluster that was restored too report each other",
  {},
  async ({ sites, east }) => {
    const past = await settledTimeline(sites, east);
    stop(east);
    const production = await restore(sites, past);
    await settledTimeline(sites, production);
    await sites.clock.sleep(5_000);
    const trial = await restore(sites, past);
    const unarchived = await restore(sites, past, { isArchiving: false });
    await assertBothReport(sites, production, trial);
    equal(reportsRival(unarchived), false);
    stop(trial);
    await sites.until(() => !reportsRival(production), 240_000);
  },
);

scenario(
  "a clone and the cluster whose disk it has report each other",
  {},
  async ({ sites, east }) => {
    stop(east);
    const lone = { name: "east0", image: east.diskOf("east0") };
    await east.restart(0);
    await settledTimeline(sites, east);
    const clone = await sites.open("clone", { lone });
    await sites.until(() => reportsRival(clone), 300_000);
    await assertBothReport(sites, east, clone);
  },
);

scenario(
  "an empty node reports the cluster in its archive until that is dismissed",
  {},
  async ({ sites, east }) => {
    const empty = await sites.open("empty");
    await assertQuiet(sites, east);
    await empty.restart(0);
    equal(await write(empty), "committed");
    deepEqual(otherClusters(empty), [east.archiveStatus?.state.past]);
    ok((await empty.call(({ fencing }, options) => fencing.dismiss(options))).isDone);
    await assertQuiet(sites, empty);
  },
);

const secondArchive = {
  target: "file:///second",
  store: new TestStore(),
  everyMs: 1_000,
  backlogBytesMax: 2 ** 30,
  flags: {},
};

scenario("a successor expires its predecessor in an archive that it did not follow", {
  east: { secondArchive },
  west: { secondArchive },
}, async ({ sites, east, west }) => {
  const [{ name }] = await listTimelineRecords(secondArchive.store);
  stop(east);
  await promote(west);
  await assertQuiet(sites, west);
  deepEqual(await expired(sites, secondArchive.store), [name]);
});

const productionOnly = { ...secondArchive, store: new TestStore() };

// Guarantee: BAK-12
scenario(
  "the successor of a trial copy leaves production alone in an archive that the copy lacked",
  {
    east: { secondArchive: productionOnly },
  },
  async ({ sites, east, west }) => {
    stop(west);
    const trial = await restore(sites, await settledTimeline(sites, east));
    const follow = `${archiveUrl}/${await settledTimeline(sites, trial)}`;
    const successor = await sites.open("next", {
      delayMs: 0,
      follow,
      secondArchive: productionOnly,
    });
    await sites.until(() => successor.hasReplayed());
    await sites.clock.sleep(5_000);
    stop(trial);
    await promote(successor, { force: true });
    await assertBothReport(sites, east, successor);
    equal((await listTimelineRecords(productionOnly.store)).length, 2);
  },
);

scenario("a recovered copy of a disk expires nothing of the running original", {}, async (pair) => {
  const { sites, east, west } = pair;
  stop(west);
  for (const { name } of await sites.store.list("standby/")) await sites.store.delete(name);
  const trial = await recover(sites, east);
  equal(await write(trial), "committed");
  await east.restart(2_000);
  await sites.until(() => isFenced(east));
  await override(east);
  const follow = `${archiveUrl}/${await settledTimeline(sites, trial)}`;
  const successor = await sites.open("next", { delayMs: 0, follow });
  await sites.until(() => successor.hasReplayed());
  const past = await settledTimeline(sites, east);
  stop(trial);
  await whileDown(east, () => promote(successor, { force: true }));
  equal((await expired(sites, sites.store)).includes(past), false);
  equal(await write(east), "committed");
});
