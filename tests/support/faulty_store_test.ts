import { deepEqual, ok } from "node:assert/strict";
import { FolderStore } from "../../storage/archive/folder_store.ts";
import { SeededRandom } from "../../storage/env/mod.ts";
import { FaultyStore } from "./faulty_store.ts";
import { Scheduler } from "../sim/time/scheduler.ts";
import { SimClock } from "../sim/time/sim_clock.ts";
import { MemoryDisk } from "./storage/memory_disk.ts";
import { objectStoreSuite } from "../suites/object_store_suite.ts";

function makeStore(scheduler = new Scheduler()): FaultyStore {
  return new FaultyStore(new FolderStore(new MemoryDisk(), "archive"), {
    random: new SeededRandom(7),
    clock: new SimClock(scheduler),
    mayVanish: (name) => name.endsWith("5"),
  });
}

objectStoreSuite("FaultyStore, once it is calm,", () => {
  const store = makeStore();
  store.calm();
  return { store, done() {} };
});

Deno.test("FaultyStore meets every fault, the same ones for the same seed, and ends them", async () => {
  const run = async () => {
    const scheduler = new Scheduler();
    const store = makeStore(scheduler);
    const missing = new Set<string>();
    for (let number = 0; number < 400; number++) {
      const name = `a/${number}`;
      await scheduler.until(store.put(name, new Uint8Array(1)).catch(() => missing.add(name)));
      if (number % 3 === 0) await scheduler.until(store.delete(name).catch(() => {}));
      if (number % 20 === 0) await scheduler.until(store.list("a/").catch(() => []));
    }
    store.calm();
    return { counts: store.faultCounts, found: await store.list("") };
  };
  const { counts, found } = await run();
  ok(Object.values(counts).every((count) => count > 0), JSON.stringify(counts));
  deepEqual(await run(), { counts, found });
});
