import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { SwitchoverProcedure } from "../../../../server/backup/switchover_procedure.ts";
import {
  dropTimeline,
  expireTimelines,
  namedKeys,
  putNamedMarker,
  putRestoreTrace,
  restoreTraces,
  silenceMicrosMax,
} from "../../../../storage/mod.ts";
import {
  onlyRecords,
  recover,
  restore,
  settledTimeline,
  stop,
} from "../../../sim/switchover/offline_tools.ts";
import { archiveUrl, type Site, type Sites } from "../../../sim/switchover/sites.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { scenario, write } from "../switchover/pair.ts";
import {
  assertFencedOnReturn,
  assertServesAfterRestart,
  exported,
  openStandby,
  override,
  planOf,
  promote,
  reportsRival,
  unfencedIn,
} from "./failover.ts";

async function accept(sites: Sites, site: Site, key = "lost"): Promise<void> {
  await sites.until(async () => await write(site, putText(key, "1")) === "committed", 30_000);
}

for (const clockAheadMs of [0, 600_000]) {
  // Guarantee: BAK-11
  scenario(`a promotion fences an unlisted successor whose clock is ${clockAheadMs} ms ahead`, {
    west: { clockAheadMs },
  }, async ({ sites, east, west }) => {
    const first = await settledTimeline(sites, east);
    const spare = await openStandby(sites, east);
    stop(east);
    west.beforeArchiveCall = onlyRecords;
    await promote(west, { force: true });
    await accept(sites, west);
    stop(west);
    deepEqual(unfencedIn(await planOf(spare, { force: true })), [`${first} unlisted`]);
    await promote(spare, { force: true });
    west.beforeArchiveCall = undefined;
    await assertFencedOnReturn(sites, west);
    deepEqual(await exported(west), ["lost=1"]);
    await override(west);
    await settledTimeline(sites, west);
    await assertServesAfterRestart(sites, west);
  });

  scenario(`an earlier successor whose clock is ${clockAheadMs} ms ahead fences no later one`, {
    west: { clockAheadMs },
  }, async ({ sites, east, west }) => {
    const spare = await openStandby(sites, east);
    stop(east);
    west.beforeArchiveCall = spare.beforeArchiveCall = onlyRecords;
    await promote(west, { force: true });
    await promote(spare, { force: true });
    await assertServesAfterRestart(sites, spare);
  });

  for (const archiveFault of [undefined, "failing"] as const) {
    // Guarantee: BAK-11
    scenario(
      `a promotion fences a copy before its first start (${clockAheadMs} ms, ${archiveFault})`,
      { west: { clockAheadMs } },
      async ({ sites, east, west }) => {
        const first = await settledTimeline(sites, east);
        stop(east);
        const beforeStart = (): Promise<unknown> => promote(west, { force: true });
        const restored = await restore(sites, first, { beforeStart, archiveFault });
        await sites.clock.sleep(5_000);
        restored.archiveFault = undefined;
        await assertFencedOnReturn(sites, restored);
      },
    );
  }
}

scenario("a former primary that is promoted again is named and fenced", {}, async (pair) => {
  const { sites, east, west } = pair;
  await pair.switchOver();
  const spare = await openStandby(sites, west);
  const second = await settledTimeline(sites, west);
  await sites.clock.sleep(20_000);
  stop(west);
  east.beforeArchiveCall = onlyRecords;
  await promote(east, { force: true });
  await accept(sites, east);
  stop(east);
  deepEqual(unfencedIn(await planOf(spare, { force: true })), [`${second} unlisted`]);
  await promote(spare, { force: true });
  east.beforeArchiveCall = undefined;
  await assertFencedOnReturn(sites, east);
});

// Guarantee: BAK-11
scenario("a forced recovery fences an earlier one that is unlisted", {
  east: { nodeCount: 3 },
}, async ({ sites, east }) => {
  const first = await recover(sites, east, { beforeArchiveCall: onlyRecords });
  await accept(sites, first);
  stop(first);
  const second = await recover(sites, east, { survivor: "east1", beforeArchiveCall: onlyRecords });
  await accept(sites, second);
  first.beforeArchiveCall = undefined;
  await assertFencedOnReturn(sites, first);
  await assertServesAfterRestart(sites, second);
  await override(first);
  await assertServesAfterRestart(sites, first);
});

// Guarantee: BAK-11
scenario("a promotion fences a clone that is unlisted", {}, async ({ sites, east, west }) => {
  const first = await settledTimeline(sites, east);
  stop(east);
  const lone = { name: "east0", image: east.diskOf("east0") };
  await east.restart(0);
  await settledTimeline(sites, east);
  const clone = await sites.open("clone", {
    lone,
    beforeArchiveCall: (method, name) =>
      name.startsWith("past/") ? onlyRecords(method, name) : Promise.resolve(),
  });
  await sites.until(() => (clone.archiveStatus?.state.past ?? first) !== first, 300_000);
  await accept(sites, clone);
  stop(clone);
  stop(east);
  await sites.clock.sleep(1_000);
  await promote(west, { force: true });
  clone.beforeArchiveCall = undefined;
  await assertFencedOnReturn(sites, clone);
});

scenario("a promotion names a copy in another archive, and needs force", {}, async (pair) => {
  const { sites, east, west } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  await accept(sites, await restore(sites, first, { archive: "s3://other" }));
  const plan = await planOf(west);
  deepEqual([plan.refusal?.code, unfencedIn(plan)], ["unfenced", [`${first} unlisted`]]);
  const [{ clusterId }] = await restoreTraces(sites.store);
  match((await promote(west, { force: true })).end ?? "", new RegExp(clusterId));
  // It is named once.
  const next = await openStandby(sites, west);
  deepEqual(unfencedIn(await planOf(next, { force: true })), []);
});

scenario("a promotion names a successor in another archive", {
  west: { archive: "s3://other" },
}, async ({ sites, east, west }) => {
  const first = await settledTimeline(sites, east);
  const spare = await openStandby(sites, east);
  stop(east);
  await promote(west);
  const plan = await planOf(spare);
  ok(plan.refusal !== undefined);
  deepEqual(unfencedIn(plan), [`${first} unlisted`]);
});

/** Returns what the status of a cluster says of the clusters without a timeline. */
async function notesOf(site: Site): Promise<string> {
  const notes = await site.insist(({ fencing }, options) => fencing.unlisted(options));
  ok(notes !== undefined);
  return notes.join();
}

async function dismiss(site: Site, clusterId: string): Promise<boolean> {
  return (await site.insist(({ fencing }) => fencing.dismissCluster(clusterId))).isDone;
}

scenario(
  "a takeover needs force for a copy of any age, until it is dismissed",
  {},
  async (pair) => {
    const { sites, east, west } = pair;
    const timeline = await settledTimeline(sites, east);
    const [clusterId, at] = ["a".repeat(32), sites.clock.wallMicros() - 2 * silenceMicrosMax];
    await putRestoreTrace(sites.store, { timeline, clusterId, at });
    const command = new RegExp(`ankylo fencing dismiss --cluster ${clusterId}`);
    for (const site of [east, west]) match(await notesOf(site), command);
    await rejects(pair.procedure().plan(west.peer, "http://west"), command);
    stop(east);
    const { refusal } = await planOf(west);
    equal(refusal?.code, "unfenced");
    match(refusal.reason, command);
    deepEqual([await dismiss(west, "b".repeat(32)), await dismiss(west, clusterId)], [false, true]);
    deepEqual([await restoreTraces(sites.store), await notesOf(west)], [[], ""]);
    await promote(west);
  },
);

scenario("a forced switchover names a copy for the last time", {}, async (pair) => {
  const { sites, east, west } = pair;
  await restore(sites, await settledTimeline(sites, east), { archive: "s3://other" });
  const procedure = new SwitchoverProcedure({
    primary: east.peer,
    clock: sites.clock,
    timeoutMs: 10_000,
    force: true,
  });
  await procedure.switchOver(await procedure.plan(west.peer, "http://west"));
  await settledTimeline(sites, west);
  equal(await notesOf(west), "");
});

scenario("a promotion without the archive leaves a copy to the next takeover", {}, async (pair) => {
  const { sites, east, west } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  await restore(sites, first, { archive: "s3://other" });
  west.archiveFault = "failing";
  await promote(west, { force: true });
  west.archiveFault = undefined;
  const next = await openStandby(sites, west);
  deepEqual(unfencedIn(await planOf(next, { force: true })), [`${first} unlisted`]);
});

for (const isCorrupt of [false, true]) {
  scenario(`a successor is named until it is dismissed (corrupt: ${isCorrupt})`, {
    west: { archive: "s3://other" },
  }, async ({ sites, east, west }) => {
    const first = await settledTimeline(sites, east);
    const spare = await openStandby(sites, east);
    stop(east);
    await promote(west);
    if (isCorrupt) await sites.store.put(`promoted/${first}-1.json`, new Uint8Array(3));
    const [, id] = /--cluster ([\w-]+)/.exec(await notesOf(spare)) ?? [];
    ok(await dismiss(spare, id));
    deepEqual(unfencedIn(await planOf(spare, { force: true })), []);
    await assertFencedOnReturn(sites, east);
  });
}

scenario("switchovers between two archives leave nothing to name", {
  west: { archive: "s3://other" },
}, async (pair) => {
  const { sites, east, west } = pair;
  await pair.switchOver();
  await sites.clock.sleep(20_000);
  await pair.switchOver(west.peer, east.peer);
  await settledTimeline(sites, east);
  equal(await notesOf(east), "");
});

scenario("traces are deleted with the history that they belong to", {}, async (pair) => {
  const { sites, sites: { store, clock }, east } = pair;
  const timeline = await settledTimeline(sites, east);
  const ids = async (): Promise<string[]> =>
    (await restoreTraces(store)).map(({ clusterId }) => clusterId);
  await putRestoreTrace(store, { timeline, clusterId: "old", at: 1_000_000 });
  await clock.sleep(5_000);
  await putRestoreTrace(store, { timeline, clusterId: "new", at: clock.wallMicros() });
  await putNamedMarker(store, "old");
  const request = { store, clock, timeline, keepMs: 0, keepFullCount: 1 };
  await expireTimelines({ ...request, keepMs: Infinity });
  await expireTimelines({ ...request, isDryRun: true });
  deepEqual(await ids(), ["old", "new"]);
  await expireTimelines(request);
  deepEqual([await ids(), await namedKeys(store)], [["new"], new Set()]);
  const trial = await restore(sites, timeline);
  const trialTimeline = await settledTimeline(sites, trial);
  for (const site of sites.all) stop(site);
  await clock.sleep(700_000);
  await dropTimeline({ store, clock, timeline: trialTimeline });
  deepEqual(await ids(), ["new"]);
  await dropTimeline({ store, clock, timeline });
  deepEqual(await ids(), []);
});

scenario("a standby of an earlier timeline fences an unlisted successor", {}, async (pair) => {
  const { sites, east } = pair;
  const early = await openStandby(sites, east);
  const survivor = await recover(sites, east);
  const late = await openStandby(sites, survivor);
  stop(survivor);
  late.beforeArchiveCall = onlyRecords;
  await promote(late, { force: true });
  await accept(sites, late);
  stop(late);
  await promote(early, { force: true });
  late.beforeArchiveCall = undefined;
  await assertFencedOnReturn(sites, late);
});

scenario("a copy that gets the archive late obeys only later takeovers", {}, async (pair) => {
  const { sites, east, west } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  const restored = await restore(sites, first, { archive: "s3://other" });
  await promote(west, { force: true });
  await sites.clock.sleep(70_000);
  const limits = { everyMs: 1_000, backlogBytesMax: 2 ** 30, flags: {} };
  restored.configure({ secondArchive: { target: archiveUrl, store: sites.store, ...limits } });
  await assertServesAfterRestart(sites, restored);
  await sites.until(() => reportsRival(west) && reportsRival(restored));
});

for (const nodeCount of [1, 3]) {
  scenario(`a practice recovery does not stop ${nodeCount} nodes that are cut off`, {
    east: { nodeCount },
  }, async ({ sites, east }) => {
    const practice = await recover(sites, east, {
      beforeStart: async () => {
        await east.restart(0);
        await settledTimeline(sites, east);
        east.archiveFault = "failing";
        await sites.clock.sleep(5_000);
      },
    });
    await settledTimeline(sites, practice);
    east.archiveFault = undefined;
    await sites.until(() => reportsRival(east) && reportsRival(practice));
    equal(await write(east), "committed");
    await assertServesAfterRestart(sites, east);
  });
}

scenario("a forced recovery fences a running majority that is cut off", {
  east: { nodeCount: 3 },
}, async ({ sites, east }) => {
  const survivor = await recover(sites, east, {
    beforeStart: async () => {
      east.retire("east0");
      east.archiveFault = "failing";
      await east.restart(0);
      await accept(sites, east);
      await sites.clock.sleep(5_000);
    },
  });
  await settledTimeline(sites, survivor);
  east.archiveFault = undefined;
  await sites.until(async () => await write(east) === "read_only", 30_000);
});

scenario("a recovery needs force only if its lost members could write unfenced", {
  east: { nodeCount: 3 },
  west: { nodeCount: 3 },
}, async ({ sites, east, west }) => {
  const unarchived = await sites.open("bare", { nodeCount: 3, isArchiving: false });
  await accept(sites, unarchived);
  const options = { mustFence: true, isArchiving: false };
  await rejects(recover(sites, unarchived, options), /to fence bare\d, bare\d.*--force/);
  await recover(sites, west, { ...options, delayMs: 0 });
  await accept(sites, await recover(sites, east, { mustFence: true }));
});
