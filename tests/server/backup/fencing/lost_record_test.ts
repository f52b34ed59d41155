import { equal, ok } from "node:assert/strict";
import { copyName } from "../../../../storage/mod.ts";
import { restore, settledTimeline, stop } from "../../../sim/switchover/offline_tools.ts";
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
