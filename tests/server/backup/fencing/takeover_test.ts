import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { SwitchoverProcedure } from "../../../../server/backup/switchover_procedure.ts";
import { ArchiveError, timelineNames } from "../../../../storage/mod.ts";
import { recover, restore, settledTimeline, stop } from "../../../sim/switchover/offline_tools.ts";
import { archiveUrl, type Site, type Sites } from "../../../sim/switchover/sites.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { scenario, write } from "../switchover/pair.ts";
import {
  assertFencedOnReturn,
  assertServesAfterRestart,
  exported,
  isFenced,
  openStandby,
  override,
  planOf,
  promote,
  reportsRival,
  unfencedIn,
  whileDown,
} from "./failover.ts";

// Guarantee: BAK-11
scenario("a promotion fences a restored primary", {}, async ({ sites, east, west }) => {
  const first = await settledTimeline(sites, east);
  stop(east);
  const restored = await restore(sites, first);
  const second = await settledTimeline(sites, restored);
  await write(restored, putText("lost", "1"));
  await sites.clock.sleep(2_000);
  stop(restored);
  const plan = await planOf(west);
  deepEqual([plan.fencing.fenced.toSorted(), unfencedIn(plan)], [[first, second], []]);
  await promote(west, { force: true });
  await assertFencedOnReturn(sites, restored);
  deepEqual(await exported(restored), ["lost=1"]);
  await assertFencedOnReturn(sites, east);
});

/** Restores a timeline. The copy is cut off from the archive. */
async function restoreUnlisted(sites: Sites, timeline: string): Promise<Site> {
  const restored = await restore(sites, timeline, { archiveFault: "failing" });
  await sites.until(
    async () => await write(restored, putText("lost", "1")) === "committed",
    30_000,
  );
  await sites.clock.sleep(5_000);
  return restored;
}

// Guarantee: BAK-11
scenario("a promotion fences a copy that has archived nothing", {}, async (pair) => {
  const { sites, east, west } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  const restored = await restoreUnlisted(sites, first);
  stop(restored);
  const plan = await planOf(west, { force: true });
  deepEqual([plan.fencing.fenced, unfencedIn(plan)], [[first], [`${first} unlisted`]]);
  match(plan.effects.join(), /does not know of a copy that has left no trace/);
  await promote(west, { force: true });
  const successor = await settledTimeline(sites, west);
  restored.archiveFault = undefined;
  await assertFencedOnReturn(sites, restored);
  deepEqual(await timelineNames(sites.store), [first, successor]);
  deepEqual(await exported(restored), ["lost=1"]);
  await override(restored);
  await settledTimeline(sites, restored);
  await assertServesAfterRestart(sites, restored);
  await sites.until(() => reportsRival(west) && reportsRival(restored), 120_000);
});

scenario("an unlisted copy serves while it is cut off, and is then fenced", {}, async (pair) => {
  const { sites, east, west } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  const restored = await restoreUnlisted(sites, first);
  await promote(west, { force: true });
  await assertServesAfterRestart(sites, restored);
  restored.archiveFault = undefined;
  await sites.until(() => isFenced(restored), 10_000);
});

scenario(
  "a takeover that does not address its source fences an unlisted copy",
  {},
  async (pair) => {
    const { sites, east, west } = pair;
    const first = await settledTimeline(sites, east);
    await pair.switchOver();
    await settledTimeline(sites, west);
    const restored = await restoreUnlisted(sites, first);
    stop(restored);
    await settledTimeline(sites, await recover(sites, west));
    await sites.clock.sleep(5_000);
    equal(
      (await sites.store.list("promoted/")).filter(({ name }) => name.includes(first)).length,
      1,
    );
    restored.archiveFault = undefined;
    await assertFencedOnReturn(sites, restored);
  },
);

scenario("an unlisted copy needs one override for each takeover", {}, async ({ sites, east }) => {
  const first = await settledTimeline(sites, east);
  const restored = await restoreUnlisted(sites, first);
  stop(restored);
  const survivor = await recover(sites, east);
  await settledTimeline(sites, survivor);
  await sites.clock.sleep(5_000);
  await settledTimeline(sites, await recover(sites, survivor));
  restored.archiveFault = undefined;
  await assertFencedOnReturn(sites, restored);
  await override(restored);
  await assertFencedOnReturn(sites, restored);
  await override(restored);
  await assertServesAfterRestart(sites, restored);
});

const successorAhead = { west: { clockAheadMs: 600_000 } };

for (const [title, options] of [["agree", {}], ["differ", successorAhead]] as const) {
  scenario(
    `a promotion before a restore fences nothing if clocks ${title}`,
    options,
    async (pair) => {
      const { sites, east, west } = pair;
      const first = await settledTimeline(sites, east);
      stop(east);
      await promote(west, { force: true });
      const restored = await restoreUnlisted(sites, first);
      restored.archiveFault = undefined;
      await assertServesAfterRestart(sites, restored);
    },
  );
}

scenario("a trial copy's takeover does not stop a running unlisted copy", {}, async (pair) => {
  const { sites, east } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  const production = await restoreUnlisted(sites, first);
  const trial = await restore(sites, first);
  const standby = await openStandby(sites, trial);
  stop(trial);
  await promote(standby, { force: true });
  production.archiveFault = undefined;
  await sites.until(() => reportsRival(production), 60_000);
  await settledTimeline(sites, production);
  await assertServesAfterRestart(sites, production);
});

scenario("a promotion names a restored primary that runs, and both report it", {}, async (pair) => {
  const { sites, east, west } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  const restored = await restore(sites, first);
  const second = await settledTimeline(sites, restored);
  await sites.clock.sleep(5_000);
  equal((await planOf(west)).refusal?.code, "primary_alive");
  deepEqual(unfencedIn(await planOf(west, { force: true })), [`${second} running`]);
  match((await promote(west, { force: true })).end ?? "", /is not fenced/);
  await sites.until(() => reportsRival(west) && reportsRival(restored), 120_000);
  equal(await write(restored), "committed");
});

scenario(
  "a promotion keeps to the clock although the archive is slightly ahead",
  {},
  async ({ sites, east, west }) => {
    const first = await settledTimeline(sites, east);
    stop(east);
    // The standby does not replay this cluster, and so does not adopt its time.
    const restored = await restore(sites, first, { clockAheadMs: 1_500 });
    await settledTimeline(sites, restored);
    let isPromoted = false;
    const writing = (async (): Promise<void> => {
      for (; !isPromoted; await sites.clock.sleep(100)) await write(restored);
    })();
    await sites.clock.sleep(5_000);
    await promote(west, { force: true });
    isPromoted = true;
    await writing;
    equal(await write(west), "committed");
    const { entries } = await west.scan();
    const newest = Math.max(...entries.map(({ version }) => version));
    const aheadMs = (newest - sites.clock.wallMicros()) / 1_000;
    ok(Math.abs(aheadMs) < 500, `Commit times are ${aheadMs} ms ahead`);
  },
);

scenario("a promotion fences a standby that was promoted earlier", {}, async (pair) => {
  const { sites, east, west } = pair;
  const spare = await openStandby(sites, east);
  stop(east);
  await whileDown(spare, async () => {
    await promote(west);
    await write(west);
    await settledTimeline(sites, west);
    await sites.clock.sleep(2_000);
    stop(west);
  });
  await promote(spare, { force: true });
  await assertFencedOnReturn(sites, west);
});

// Guarantee: BAK-11
scenario("a forced recovery fences the old majority", {
  east: { nodeCount: 3 },
}, async ({ sites, east }) => {
  const survivor = await recover(sites, east);
  equal(await write(survivor), "committed");
  // Its first write is enough.
  stop(survivor);
  await assertFencedOnReturn(sites, east, ["east1", "east2"]);
  await assertServesAfterRestart(sites, survivor);
  await override(east);
  await sites.until(() => reportsRival(survivor) && reportsRival(east));
});

scenario("a forced recovery fences a majority whose clock was ahead", {
  east: { clockAheadMs: 60_000 },
}, async ({ sites, east }) => {
  await sites.clock.sleep(65_000);
  equal(await write(await recover(sites, east)), "committed");
  await assertFencedOnReturn(sites, east);
});

scenario("a second forced recovery replaces the first", {
  east: { nodeCount: 3 },
}, async ({ sites, east }) => {
  const first = await recover(sites, east);
  await settledTimeline(sites, first);
  stop(first);
  const second = await recover(sites, east, { survivor: "east1" });
  equal(await write(second), "committed");
  await assertFencedOnReturn(sites, first);
  // The first has two timelines with a record, and needs one override.
  await override(first);
  await assertServesAfterRestart(sites, first);
  await assertServesAfterRestart(sites, second);
});

scenario(
  "a recovered cluster is not fenced by its own record if that is corrupt",
  {},
  async (pair) => {
    const { sites, east } = pair;
    const survivor = await recover(sites, east);
    await settledTimeline(sites, survivor);
    await sites.clock.sleep(5_000);
    const records = await sites.store.list("promoted/");
    equal(records.length, 1);
    await sites.store.put(records[0].name, new Uint8Array(3));
    await assertServesAfterRestart(sites, survivor);
  },
);

scenario("a recovery that cannot be recorded is a failing job", {}, async ({ sites, east }) => {
  const survivor = await recover(sites, east, { isArchiving: false });
  survivor.beforeArchiveCall = (method, name) =>
    method === "put" && name.startsWith("promoted/")
      ? Promise.reject(new ArchiveError("store_refused", "Denied"))
      : Promise.resolve();
  survivor.configure({ isArchiving: true });
  await survivor.restart(0);
  const failure = (): string | undefined => survivor.members.get("east0")?.node.fencing.job.failure;
  await sites.until(() => /cannot be fenced.*Denied/.test(failure() ?? ""), 30_000);
  survivor.beforeArchiveCall = undefined;
  await sites.until(() => failure() === undefined, 60_000);
  await assertFencedOnReturn(sites, east);
});

scenario(
  "a forced recovery of a copied disk does not stop the running original",
  {},
  async (pair) => {
    const { sites, east } = pair;
    stop(east);
    const copy = await recover(sites, east, { isArchiving: false });
    stop(copy);
    await east.restart(0);
    await settledTimeline(sites, east);
    copy.configure({ isArchiving: true });
    await copy.restart(0);
    await sites.until(() => reportsRival(east) && reportsRival(copy));
    stop(east);
    await settledTimeline(sites, await recover(sites, copy));
    await assertServesAfterRestart(sites, east);
  },
);

for (const takeover of ["promotion", "recovery"]) {
  scenario(`a ${takeover} of a trial copy does not stop the idle original`, {}, async (pair) => {
    const { sites, east } = pair;
    const original = await settledTimeline(sites, east);
    const trial = await restore(sites, original);
    const standby = await openStandby(sites, trial);
    await sites.clock.sleep(6_000);
    stop(trial);
    stop(east);
    if (takeover === "promotion") {
      const plan = await planOf(standby);
      deepEqual([plan.refusal?.code, unfencedIn(plan)], ["unfenced", [`${original} ran_beside`]]);
      await promote(standby, { force: true });
    } else await settledTimeline(sites, await recover(sites, trial));
    await assertServesAfterRestart(sites, east);
  });
}

scenario("a trial copy's takeover does not stop an original that is cut off", {}, async (pair) => {
  const { sites, east } = pair;
  const original = await settledTimeline(sites, east);
  east.archiveFault = "failing";
  await sites.clock.sleep(2_000);
  const trial = await restore(sites, original);
  await settledTimeline(sites, trial);
  await settledTimeline(sites, await recover(sites, trial));
  east.archiveFault = undefined;
  await sites.until(() => reportsRival(east), 60_000);
  await assertServesAfterRestart(sites, east);
});

scenario("a switchover fences the original that a restore has replaced", {}, async (pair) => {
  const { sites, east } = pair;
  const original = await settledTimeline(sites, east);
  stop(east);
  await sites.clock.sleep(1_000);
  const restored = await restore(sites, original);
  await pair.switchOver(restored.peer, (await openStandby(sites, restored)).peer);
  await sites.clock.sleep(5_000);
  await assertFencedOnReturn(sites, east);
});

scenario("a switchover names a running copy, and then needs force", {}, async (pair) => {
  const { sites, east, west } = pair;
  const trial = await restore(sites, await settledTimeline(sites, east));
  const timeline = await settledTimeline(sites, trial);
  await sites.clock.sleep(5_000);
  await rejects(pair.switchOver(), { code: "unfenced", message: new RegExp(timeline) });
  const config = { primary: east.peer, clock: sites.clock, timeoutMs: 10_000, force: true };
  const procedure = new SwitchoverProcedure(config);
  const plan = await procedure.plan(west.peer, "http://west");
  match(plan.warnings.join(), new RegExp(`${timeline} is not fenced`));
  await procedure.switchOver(plan);
  await sites.until(() => reportsRival(west) && reportsRival(trial), 90_000);
});

scenario(
  "a standby that cannot write its record needs force",
  {},
  async ({ sites, east, west }) => {
    const timeline = await settledTimeline(sites, east);
    stop(east);
    west.beforeArchiveCall = (method, name) =>
      method === "put" && name.startsWith("promoted/")
        ? Promise.reject(new ArchiveError("store_refused", "Denied"))
        : Promise.resolve();
    const plan = await planOf(west);
    deepEqual(
      [plan.refusal?.code, plan.fencing.fenced, unfencedIn(plan)],
      ["unfenced", [], [`${timeline} unrecordable`]],
    );
    await rejects(promote(west), /unfenced/);
    match((await promote(west, { force: true })).end ?? "", /is not fenced/);
  },
);

scenario("a new parameter in the archive's URL is no other archive", {}, async (pair) => {
  const { sites, west } = pair;
  const moved = `${archiveUrl}?region=eu`;
  const storeOf = sites.storeOf.bind(sites);
  sites.storeOf = (url) => storeOf(url === moved ? archiveUrl : url);
  west.configure({ follow: moved });
  await west.restart(0);
  await sites.until(() => west.members.get("west0")?.node.standby?.here?.from === moved);
  const { effects, warnings } = await planOf(west, { force: true });
  deepEqual([...effects, ...warnings].filter((text) => text.includes("is not fenced")), []);
});

/** Keeps a cluster from writing the promotion records of a timeline, as release 0.6.0 omits indirect ones. */
function denyRecords(site: Site, timeline: string): void {
  site.beforeArchiveCall = (method, name) =>
    method === "put" && name.startsWith(`promoted/${timeline}`)
      ? Promise.reject(new ArchiveError("store_refused", "Denied"))
      : Promise.resolve();
}

for (const hasReturned of [false, true]) {
  const outcome = hasReturned ? "spares one that serves again" : "fences one that is still down";
  scenario(`a late record for a relative ${outcome}`, {}, async ({ sites, east, west }) => {
    const first = await settledTimeline(sites, east);
    stop(east);
    const restored = await restore(sites, first);
    denyRecords(west, await settledTimeline(sites, restored));
    stop(restored);
    await sites.clock.sleep(2_000);
    await promote(west, { force: true });
    await settledTimeline(sites, west);
    // A promotion's version may be two minutes ahead of the clock.
    await sites.clock.sleep(125_000);
    const survivor = hasReturned ? await recover(sites, restored) : undefined;
    if (survivor) await settledTimeline(sites, survivor);
    west.beforeArchiveCall = undefined;
    await sites.until(() => west.members.get("west0")?.node.fencing.job.failure === undefined);
    await sites.clock.sleep(5_000);
    if (survivor === undefined) return await assertFencedOnReturn(sites, restored);
    equal(await write(survivor), "committed");
    await sites.until(() => reportsRival(west) && reportsRival(survivor));
  });

  scenario(`a late record in a previous archive ${outcome}`, {}, async ({ sites, east, west }) => {
    await settledTimeline(sites, east);
    stop(east);
    const moved = "s3://moved";
    await sites.copyArchive(moved);
    west.configure({ follow: moved, archive: moved });
    await west.restart(0);
    await sites.until(() => west.members.get("west0")?.node.standby?.here?.from === moved);
    const storeOf = sites.storeOf.bind(sites);
    sites.storeOf = (url) => storeOf(url === archiveUrl ? "s3://unmounted" : url);
    await promote(west, { force: true });
    await sites.clock.sleep(5_000);
    stop(west);
    sites.storeOf = storeOf;
    const survivor = hasReturned ? await recover(sites, east) : undefined;
    if (survivor) await settledTimeline(sites, survivor);
    await west.restart(10_000);
    await sites.clock.sleep(15_000);
    if (survivor === undefined) await assertFencedOnReturn(sites, east);
    else equal(await write(survivor), "committed");
  });
}
