import { deepEqual, equal, ok } from "node:assert/strict";
import { ArchiveError } from "../../../../storage/mod.ts";
import {
  copyArchive,
  recover,
  restore,
  settledTimeline,
  stop,
} from "../../../sim/switchover/offline_tools.ts";
import type { Site, Sites } from "../../../sim/switchover/sites.ts";
import { scenario, write } from "../switchover/pair.ts";
import { isFenced, openStandby, override, promote } from "./failover.ts";

async function assertServes(sites: Sites, site: Site): Promise<void> {
  await sites.until(() => isFenced(site) || site.archiveStatus?.phase === "shipping");
  await sites.clock.sleep(15_000);
  ok(!isFenced(site), `${site.name} is fenced`);
  equal(await write(site), "committed");
}

async function assertFenced(sites: Sites, site: Site): Promise<void> {
  await sites.until(() => isFenced(site), 30_000);
  equal(await write(site), "read_only");
}

/** Refuses uploads, as read-only credentials do. */
function denyUploads(method: string): Promise<void> {
  return method === "put"
    ? Promise.reject(new ArchiveError("store_refused", "Denied"))
    : Promise.resolve();
}

/** Leaves it to the first check to count the takeovers that precede a copy. */
const isUncounted = true;

for (const [clocks, clockAheadMs] of [["agree", 0], ["differ", 60_000]] as const) {
  const options = { west: { clockAheadMs } };

  scenario(
    `a repeated promotion spares a later copy if clocks ${clocks}`,
    options,
    async (pair) => {
      const { sites, east, west } = pair;
      const first = await settledTimeline(sites, east);
      stop(east);
      const beforeStart = (): Promise<unknown> => promote(west, { force: true });
      await assertServes(sites, await restore(sites, first, { beforeStart, isUncounted }));
    },
  );

  scenario(
    `a successor's restart spares a later copy if clocks ${clocks}`,
    options,
    async (pair) => {
      const { sites, east, west } = pair;
      const first = await settledTimeline(sites, east);
      stop(east);
      const restored = await restore(sites, first, {
        isUncounted,
        beforeStart: () => promote(west, { force: true }).then(() => sites.clock.sleep(20_000)),
      });
      await assertServes(sites, restored);
      await west.restart(0);
      await assertServes(sites, restored);
      // A new takeover still counts.
      stop(restored);
      await sites.clock.sleep(60_000);
      await settledTimeline(sites, await recover(sites, west));
      await restored.restart(0);
      await assertFenced(sites, restored);
    },
  );

  scenario(
    `a record for a later copy spares an unlisted one if clocks ${clocks}`,
    options,
    async (pair) => {
      const { sites, east, west } = pair;
      const first = await settledTimeline(sites, east);
      stop(east);
      const beforeStart = async (): Promise<void> => {
        await restore(sites, first, {
          isUncounted,
          beforeStart: () => promote(west, { force: true }).then(() => sites.clock.sleep(5_000)),
        });
      };
      const unlisted = await restore(sites, first, {
        beforeStart,
        isUncounted,
        beforeArchiveCall: denyUploads,
      });
      await west.restart(5_000);
      await sites.clock.sleep(10_000);
      unlisted.beforeArchiveCall = undefined;
      await assertServes(sites, unlisted);
    },
  );

  scenario(
    `a slow archive at the first start fences nothing if clocks ${clocks}`,
    options,
    async (pair) => {
      const { sites, east, west } = pair;
      const first = await settledTimeline(sites, east);
      stop(east);
      const restored = await restore(sites, first, {
        isUncounted,
        beforeStart: () => promote(west, { force: true }).then(() => sites.clock.sleep(5_000)),
        beforeArchiveCall: () => sites.clock.sleep(2_000),
      });
      await assertServes(sites, restored);
    },
  );

  scenario(
    `a crash after the first start fences nothing if clocks ${clocks}`,
    options,
    async (pair) => {
      const { sites, east, west } = pair;
      const first = await settledTimeline(sites, east);
      stop(east);
      const restored = await restore(sites, first, {
        isUncounted,
        beforeStart: () => promote(west, { force: true }).then(() => sites.clock.sleep(5_000)),
        beforeArchiveCall: denyUploads,
      });
      equal(await write(restored), "committed");
      await sites.clock.sleep(100);
      stop(restored);
      restored.beforeArchiveCall = undefined;
      await restored.restart(5_000);
      await assertServes(sites, restored);
    },
  );
}

for (const clockAheadMs of [-600_000, 0, 600_000]) {
  // The successor is idle, so the copy must probe it.
  for (const order of ["earlier", "later", "earlier but lost"]) {
    scenario(`a takeover that an outdated archive lacks is ${order} (${clockAheadMs} ms)`, {
      west: { clockAheadMs },
    }, async ({ sites, east, west }) => {
      const first = await settledTimeline(sites, east);
      stop(east);
      const from = await copyArchive(sites);
      const takeOver = async (): Promise<void> => {
        await promote(west, { force: true });
        await settledTimeline(sites, west);
        if (order === "earlier but lost") stop(west);
        await sites.clock.sleep(5_000);
      };
      if (order !== "later") await takeOver();
      const beforeStart = order === "later" ? takeOver : () => sites.clock.sleep(20_000);
      const restored = await restore(sites, first, { from, beforeStart });
      if (order === "earlier") {
        await assertServes(sites, restored);
        await west.restart(0);
        await restored.restart(0);
        return await assertServes(sites, restored);
      }
      await sites.until(async () => {
        ok(await write(restored) !== "committed");
        return isFenced(restored);
      }, 30_000);
      const { failover } = restored.members.get(restored.name)?.node.fencing.view ?? {};
      deepEqual([failover?.outcome, failover?.isOrderUnknown], ["fenced", true]);
    });
  }
}

scenario("a copy passes over an earlier takeover, and obeys a later one", {}, async (pair) => {
  const { sites, east, west } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  const from = await copyArchive(sites);
  await promote(west, { force: true });
  await settledTimeline(sites, west);
  await sites.clock.sleep(65_000);
  const next = await openStandby(sites, west);
  stop(west);
  const beforeStart = (): Promise<unknown> => promote(next, { force: true });
  await assertFenced(sites, await restore(sites, first, { from, beforeStart }));
});

scenario("a copy that grows before its first upload is fenced once", {}, async (pair) => {
  const { sites, east, west } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  const restored = await restore(sites, first, { beforeArchiveCall: denyUploads });
  for (const name of ["second", "third"]) await restored.join(name, restored.names[0]);
  await sites.clock.sleep(20_000);
  equal(await write(restored), "committed");
  stop(restored);
  await promote(west, { force: true });
  restored.beforeArchiveCall = undefined;
  await restored.restart(2_000);
  await assertFenced(sites, restored);
  await override(restored);
  await assertServes(sites, restored);
});

scenario("a copy that writes only its second archive is fenced", {}, async (pair) => {
  const { sites, east, west } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  const [target, store] = ["s3://second", sites.storeOf("s3://second")];
  const restored = await restore(sites, first, {
    archiveFault: "failing",
    secondArchive: { target, store, everyMs: 1_000, backlogBytesMax: 2 ** 30, flags: {} },
  });
  await sites.clock.sleep(10_000);
  ok((await store.list("past/")).length > 0);
  stop(restored);
  await promote(west, { force: true });
  restored.archiveFault = undefined;
  await restored.restart(2_000);
  await assertFenced(sites, restored);
  await override(restored);
  await assertServes(sites, restored);
});

scenario("a copy at protocol 19 adopts no record", {}, async ({ sites, east, west }) => {
  const first = await settledTimeline(sites, east);
  stop(east);
  const restored = await restore(sites, first, {
    ...{ protocolVersion: 19, isPinned: true, beforeArchiveCall: denyUploads },
  });
  await sites.clock.sleep(5_000);
  stop(restored);
  await promote(west, { force: true });
  restored.beforeArchiveCall = undefined;
  await restored.restart(2_000);
  await assertServes(sites, restored);
  equal(restored.members.get(restored.name)?.node.fencing.view.failover, undefined);
});

scenario(
  "corrupt records of the lineage do not lift the fence of a copy",
  {},
  async ({ sites, east, west }) => {
    const first = await settledTimeline(sites, east);
    stop(east);
    const restored = await restore(sites, first, { archiveFault: "failing" });
    await promote(west, { force: true });
    const successor = await settledTimeline(sites, west);
    stop(west);
    for (const name of [`promoted/${first}-1.json`, `past/${successor}.json`]) {
      await sites.store.put(name, new Uint8Array(3));
    }
    await restored.restart(2_000);
    restored.archiveFault = undefined;
    await assertFenced(sites, restored);
    await override(restored);
    await assertServes(sites, restored);
  },
);

scenario("a second forced recovery of a copy replaces the first", {}, async ({ sites, east }) => {
  const first = await settledTimeline(sites, east);
  stop(east);
  const restored = await restore(sites, first);
  await settledTimeline(sites, restored);
  const survivor = await recover(sites, restored);
  await assertServes(sites, survivor);
  stop(survivor);
  await assertServes(sites, await recover(sites, restored));
  await survivor.restart(0);
  await assertFenced(sites, survivor);
});

scenario("a copy that first starts days after a promotion serves", {}, async (pair) => {
  const { sites, east, west } = pair;
  const first = await settledTimeline(sites, east);
  stop(east);
  const restored = await restore(sites, first, {
    isUncounted,
    beforeStart: () => promote(west, { force: true }).then(() => stop(west)),
    ...{ clockAheadMs: 3 * 86_400_000, archiveFault: "hanging" },
  });
  await sites.clock.sleep(70_000);
  restored.archiveFault = undefined;
  await assertServes(sites, restored);
});
