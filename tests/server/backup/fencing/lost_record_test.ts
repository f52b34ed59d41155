import { equal, ok } from "node:assert/strict";
import { ArchiveError, copyName } from "../../../../storage/mod.ts";
import { recover, restore, settledTimeline, stop } from "../../../sim/switchover/offline_tools.ts";
import type { Sites } from "../../../sim/switchover/sites.ts";
import { type Pair, scenario, write } from "../switchover/pair.ts";
import {
  assertFencedOnReturn,
  assertServesAfterRestart,
  openStandby,
  override,
  promote,
} from "./failover.ts";

/** Promotes the standby, and stops both clusters. Returns the old timeline, and the name of its record. */
async function failOver({ sites, east, west }: Pair): Promise<readonly [string, string]> {
  const first = await settledTimeline(sites, east);
  stop(east);
  await promote(west, { force: true });
  await settledTimeline(sites, west);
  await sites.clock.sleep(65_000);
  stop(west);
  return [first, `promoted/${first}-1.json`];
}

async function lose({ store }: Sites, name: string): Promise<void> {
  ok(await store.get(copyName(name)) !== undefined, `${name} has no copy`);
  await store.delete(name);
}

function denyRecords(method: string, name: string): Promise<void> {
  return method === "put" && name.startsWith("promoted/")
    ? Promise.reject(new ArchiveError("store_refused", "Denied"))
    : Promise.resolve();
}

for (const isLost of [false, true]) {
  const state = isLost ? "has only its copy" : "is intact";

  scenario(`a record that ${state} fences the old primary`, {}, async (pair) => {
    const [, record] = await failOver(pair);
    if (isLost) await lose(pair.sites, record);
    await assertFencedOnReturn(pair.sites, pair.east);
  });

  scenario(`a record that ${state} does not fence a later restore`, {}, async (pair) => {
    const { sites } = pair;
    const [first, record] = await failOver(pair);
    const bytes = await sites.store.get(record);
    ok(bytes !== undefined);
    if (isLost) await lose(sites, record);
    // As `backup verify --from` repairs it.
    const beforeStart = (): Promise<void> => sites.store.put(record, bytes);
    await assertServesAfterRestart(sites, await restore(sites, first, { beforeStart }));
  });

  scenario(`a takeover does not reuse the number of a record that ${state}`, {}, async (pair) => {
    const { sites, east } = pair;
    const [, record] = await failOver(pair);
    await assertFencedOnReturn(sites, east);
    await override(east);
    equal(await write(east), "committed");
    const next = await openStandby(sites, east);
    await sites.clock.sleep(10_000);
    stop(east);
    if (isLost) await lose(sites, record);
    await promote(next, { force: true });
    await assertFencedOnReturn(sites, east);
  });

  scenario(
    `a takeover fences a restored cluster whose timeline record ${state}`,
    {},
    async (pair) => {
      const { sites, east, west } = pair;
      const first = await settledTimeline(sites, east);
      stop(east);
      const restored = await restore(sites, first);
      const own = await settledTimeline(sites, restored);
      stop(restored);
      if (isLost) await lose(sites, `past/${own}.json`);
      await promote(west, { force: true });
      await assertFencedOnReturn(sites, restored);
    },
  );
}

for (const state of ["intact", "corrupt"]) {
  scenario(
    `an old takeover with a record that is ${state} spares a later restore`,
    {},
    async (pair) => {
      const { sites, west } = pair;
      const [first, record] = await failOver(pair);
      const restored = await restore(sites, first);
      await settledTimeline(sites, restored);
      await sites.clock.sleep(200_000);
      stop(restored);
      for (const name of state === "corrupt" ? [record, copyName(record)] : []) {
        await sites.store.put(name, new Uint8Array(3));
      }
      await west.restart(0);
      await sites.clock.sleep(40_000);
      await assertServesAfterRestart(sites, restored);
    },
  );
}

for (const outageMs of [0, 20_000]) {
  scenario(
    `an unrecorded old recovery spares its source after an outage of ${outageMs} ms`,
    {},
    async (pair) => {
      const { sites, east } = pair;
      // Release 0.6.0 leaves a timeline, but no record.
      const practice = await recover(sites, east, { beforeArchiveCall: denyRecords });
      await settledTimeline(sites, practice);
      stop(practice);
      await east.restart(0);
      await sites.clock.sleep(400_000);
      equal(await write(east), "committed");
      await sites.clock.sleep(3_000);
      stop(east);
      practice.beforeArchiveCall = undefined;
      if (outageMs > 0) practice.archiveFault = "failing";
      await practice.restart(0);
      await sites.clock.sleep(outageMs);
      practice.archiveFault = undefined;
      await sites.clock.sleep(70_000);
      await assertServesAfterRestart(sites, east);
    },
  );
}
