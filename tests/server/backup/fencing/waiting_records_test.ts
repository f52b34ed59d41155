import { equal, ok } from "node:assert/strict";
import { copyName } from "../../../../storage/archive/metadata_object.ts";
import { ArchiveError, putPromotion, takeoversOf } from "../../../../storage/mod.ts";
import { onlyRecords, settledTimeline, stop } from "../../../sim/switchover/offline_tools.ts";
import { type Pair, scenario, write } from "../switchover/pair.ts";
import { assertFencedOnReturn, openStandby, override, promote } from "./failover.ts";

/** Stops the primary with a record that spares it, and adds one that fences it. Returns the name of the second. */
async function leaveTwoRecords({ sites, east, west }: Pair): Promise<string> {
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
  stop(spare);
  const second = (await sites.store.list(`promoted/${followed}`))
    .find(({ name }) => name.endsWith("-2.json"));
  ok(second !== undefined);
  return second.name;
}

for (const delayMs of [0, 4_000]) {
  // Guarantee: BAK-11
  scenario(`a second record fences if each read of it takes ${delayMs} ms`, {}, async (pair) => {
    const { sites, east } = pair;
    const second = await leaveTwoRecords(pair);
    east.beforeArchiveCall = async (_, name) => {
      if (name === second) await sites.clock.sleep(delayMs);
    };
    await assertFencedOnReturn(sites, east);
  });
}

scenario("a second record fences if only its copy is left", {}, async (pair) => {
  const { sites, east } = pair;
  const second = await leaveTwoRecords(pair);
  const bytes = await sites.store.get(second);
  ok(bytes !== undefined);
  await sites.store.put(copyName(second), bytes);
  await sites.store.delete(second);
  await assertFencedOnReturn(sites, east);
});

for (const hasThird of [false, true]) {
  scenario(
    `a ${hasThird ? "third" : "second"} record fences if the second is lost after a read`,
    {},
    async (pair) => {
      const { sites, east } = pair;
      const { store } = sites;
      const timeline = await settledTimeline(sites, east);
      const second = await leaveTwoRecords(pair);
      if (hasThird) {
        const [sparing, fencing] = await takeoversOf(store, timeline);
        await store.delete(second);
        await putPromotion(store, { ...sparing, successorId: "another" });
        await putPromotion(store, fencing);
      }
      let count = 0;
      east.beforeArchiveCall = async (_, name) => {
        if (name === second && count++ === 1) await store.delete(second);
      };
      await assertFencedOnReturn(sites, east);
      ok(count > 1);
      await override(east);
      await sites.clock.sleep(15_000);
      equal(await write(east), "committed");
    },
  );
}

scenario("a second record fences if a request for it is lost", {}, async (pair) => {
  const { sites, east } = pair;
  const second = await leaveTwoRecords(pair);
  let count = 0;
  east.beforeArchiveCall = async (_, name) => {
    if (name === second && count++ === 0) await new Promise(() => {});
  };
  await assertFencedOnReturn(sites, east);
});
