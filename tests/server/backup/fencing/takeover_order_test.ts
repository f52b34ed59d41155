import { deepEqual, equal, ok } from "node:assert/strict";
import { ArchiveError, takeoversOf } from "../../../../storage/mod.ts";
import {
  onlyRecords,
  recover,
  restore,
  settledTimeline,
  stop,
} from "../../../sim/switchover/offline_tools.ts";
import type { Site, Sites } from "../../../sim/switchover/sites.ts";
import { scenario, write } from "../switchover/pair.ts";
import {
  assertFencedOnReturn,
  assertServesAfterRestart,
  isFenced,
  openStandby,
  promote,
  reportsRival,
} from "./failover.ts";

/** Returns a hook that lets a successor write only its records, and that for one timeline only after a promise. */
function delaying(timeline: string, until: Promise<unknown>): Site["beforeArchiveCall"] {
  return async (method, name) => {
    await onlyRecords(method, name);
    if (name.startsWith(`promoted/${timeline}`) && name.endsWith("-2.json")) await until;
  };
}

async function assertSplitBrain(sites: Sites, successors: readonly Site[]): Promise<void> {
  await sites.clock.sleep(10_000);
  for (const site of successors) site.beforeArchiveCall = undefined;
  deepEqual(successors.map(isFenced), [false, false]);
  await sites.until(() => successors.every(reportsRival), 120_000);
}

scenario(
  "promotions whose records have opposite orders do not fence each other",
  {},
  async (pair) => {
    const { sites, east } = pair;
    const earlier = await settledTimeline(sites, east);
    const primary = await recover(sites, east);
    const followed = await settledTimeline(sites, primary);
    const [first, second] = [await openStandby(sites, primary), await openStandby(sites, primary)];
    stop(primary);
    const { promise, resolve } = Promise.withResolvers<void>();
    first.beforeArchiveCall = delaying(earlier, promise);
    second.beforeArchiveCall = onlyRecords;
    const promoted = promote(first, { force: true });
    await sites.until(async () => (await takeoversOf(sites.store, followed)).length > 0);
    await promote(second, { force: true });
    resolve();
    await promoted;
    const lastOf = async (timeline: string): Promise<string | undefined> =>
      (await takeoversOf(sites.store, timeline)).at(-1)?.successor;
    deepEqual([await lastOf(earlier), await lastOf(followed)], [first.names[0], second.names[0]]);
    await assertSplitBrain(sites, [first, second]);
  },
);

scenario(
  "a late record does not fence the successor that has addressed its writer",
  {},
  async (pair) => {
    const { sites, east, west } = pair;
    const followed = await settledTimeline(sites, east);
    const spare = await openStandby(sites, east);
    stop(east);
    spare.archiveFault = "failing";
    west.beforeArchiveCall = (method, name) =>
      method === "put" && name.startsWith("promoted/")
        ? Promise.reject(new ArchiveError("store_unavailable", "Cut"))
        : Promise.resolve();
    await promote(west, { force: true });
    const first = await settledTimeline(sites, west);
    await sites.clock.sleep(10_000);
    spare.beforeArchiveCall = onlyRecords;
    await promote(spare, { force: true });
    spare.archiveFault = undefined;
    await sites.until(async () => (await takeoversOf(sites.store, first)).length > 0);
    west.beforeArchiveCall = undefined;
    stop(spare);
    await sites.until(async () => (await takeoversOf(sites.store, followed)).length === 2);
    await assertServesAfterRestart(sites, spare);
  },
);

for (const clockAheadMs of [-600_000, 0, 600_000]) {
  for (const kind of ["promoted", "restored"]) {
    // Guarantee: BAK-11
    scenario(`a promotion without the archive fences a ${kind} cluster ${clockAheadMs} ms ahead`, {
      west: { clockAheadMs },
    }, async ({ sites, east, west }) => {
      const first = await settledTimeline(sites, east);
      const spare = await openStandby(sites, east);
      stop(east);
      // It neither follows the first successor, nor learns its time.
      spare.archiveFault = "failing";
      if (kind === "promoted") await promote(west, { force: true });
      const earlier = kind === "promoted" ? west : await restore(sites, first, { clockAheadMs });
      await settledTimeline(sites, earlier);
      stop(earlier);
      await promote(spare, { force: true });
      spare.archiveFault = undefined;
      await settledTimeline(sites, spare);
      await sites.clock.sleep(20_000);
      await assertFencedOnReturn(sites, earlier);
      equal(await write(spare), "committed");
      await assertServesAfterRestart(sites, spare);
    });
  }

  scenario(`a promotion without the archive fences a primary ${clockAheadMs} ms ahead`, {
    east: { clockAheadMs },
  }, async ({ sites, east, west }) => {
    await settledTimeline(sites, east);
    west.archiveFault = "failing";
    await sites.clock.sleep(125_000);
    equal(await write(east), "committed");
    await sites.clock.sleep(3_000);
    stop(east);
    await promote(west, { force: true });
    west.archiveFault = undefined;
    await sites.clock.sleep(20_000);
    await assertFencedOnReturn(sites, east);
  });

  for (const outageMs of [0, 400_000]) {
    scenario(
      `a recovery that is ${outageMs} ms late fences a copy ${clockAheadMs} ms ahead`,
      {},
      async (pair) => {
        const { sites, east } = pair;
        const first = await settledTimeline(sites, east);
        stop(east);
        const restored = await restore(sites, first, { clockAheadMs });
        await settledTimeline(sites, restored);
        stop(restored);
        const survivor = await recover(
          sites,
          east,
          outageMs > 0 ? { archiveFault: "failing" } : {},
        );
        await sites.clock.sleep(outageMs);
        survivor.archiveFault = undefined;
        await sites.clock.sleep(40_000);
        await assertFencedOnReturn(sites, restored);
      },
    );
  }

  scenario(`both sides report a running successor ${clockAheadMs} ms ahead`, {
    west: { clockAheadMs },
  }, async ({ sites, east, west }) => {
    const spare = await openStandby(sites, east);
    stop(east);
    spare.archiveFault = "failing";
    await promote(west, { force: true });
    await settledTimeline(sites, west);
    await promote(spare, { force: true });
    await sites.clock.sleep(30_000);
    spare.archiveFault = undefined;
    await assertSplitBrain(sites, [west, spare]);
    // Neither has more than the archive to go by after a restart.
    await sites.clock.sleep(200_000);
    for (const site of [west, spare]) await site.restart(0);
    await sites.clock.sleep(80_000);
    await assertSplitBrain(sites, [west, spare]);
  });

  scenario(
    `both sides report a trial copy ${clockAheadMs} ms ahead`,
    {},
    async ({ sites, east }) => {
      const trial = await restore(sites, await settledTimeline(sites, east), { clockAheadMs });
      await assertSplitBrain(sites, [east, trial]);
    },
  );
}

for (const isUncounted of [false, true]) {
  scenario(
    `a new second archive exposes no copy to an earlier takeover (${isUncounted})`,
    {},
    async (pair) => {
      const { sites, east, west } = pair;
      const first = await settledTimeline(sites, east);
      stop(east);
      await promote(west, { force: true });
      await settledTimeline(sites, west);
      stop(west);
      const limits = { everyMs: 1_000, backlogBytesMax: 2 ** 30, flags: {} };
      const secondArchive = { target: "s3://new", store: sites.storeOf("s3://new"), ...limits };
      const restored = await restore(sites, first, {
        isUncounted,
        secondArchive,
        archiveFault: "failing",
      });
      await sites.clock.sleep(8_000);
      restored.archiveFault = undefined;
      await assertServesAfterRestart(sites, restored);
    },
  );
}

for (const clockAheadMs of [0, 600_000]) {
  // Guarantee: BAK-11
  scenario(
    `the successor of a copy ${clockAheadMs} ms ahead fences a primary that is down`,
    {},
    async ({ sites, east }) => {
      const original = await settledTimeline(sites, east);
      stop(east);
      const copy = await restore(sites, original, { clockAheadMs });
      await settledTimeline(sites, copy);
      await settledTimeline(sites, await recover(sites, copy, { clockAheadMs }));
      await assertFencedOnReturn(sites, east);
    },
  );
}

for (const outageMs of [0, 100]) {
  // Guarantee: BAK-11
  scenario(
    `a primary writes nothing between two records, if the second is unreadable for ${outageMs} ms`,
    { east: { nodeCount: 3 } },
    async ({ sites, east, west }) => {
      const followed = await settledTimeline(sites, east);
      const spare = await openStandby(sites, east);
      spare.archiveFault = "failing";
      east.beforeArchiveCall = (method, name) =>
        method !== "put" && name.includes("promoted/")
          ? Promise.reject(new ArchiveError("store_refused", "Denied"))
          : Promise.resolve();
      west.beforeArchiveCall = onlyRecords;
      await promote(west, { force: true });
      await sites.clock.sleep(2_000);
      equal(await write(east), "committed");
      await sites.clock.sleep(5_000);
      stop(east);
      stop(west);
      [spare.archiveFault, east.beforeArchiveCall] = [undefined, undefined];
      await sites.clock.sleep(5_000);
      await promote(spare, { force: true });
      equal((await takeoversOf(sites.store, followed)).length, 2);
      let firstMs: number | undefined;
      east.beforeArchiveCall = (_, name) => {
        if (!name.endsWith("-2.json")) return Promise.resolve();
        firstMs ??= sites.clock.monotonicMs();
        return sites.clock.monotonicMs() < firstMs + outageMs
          ? Promise.reject(new ArchiveError("store_unavailable", "Cut"))
          : Promise.resolve();
      };
      // Without the former archiver, the first decision takes longer.
      await assertFencedOnReturn(sites, east, east.names.slice(1));
      ok(firstMs !== undefined);
    },
  );
}
