import { deepEqual, equal, ok } from "node:assert/strict";
import { DiskError } from "../../../storage/env/mod.ts";
import { SlowReads } from "../../support/sharding/slow_reads.ts";
import { entryOf, FaultDisk, openLog, settle } from "../log_fixture.ts";

const all = { to: 40, sizeBytesMax: Infinity };

/** Opens a log with two entries in each frame, over several segments. */
async function slowLog() {
  const [disk, reads] = [new FaultDisk(), new SlowReads(() => Promise.resolve())];
  reads.cover(disk, ".log");
  const { log } = await openLog(disk);
  for (let index = 1; index < all.to; index += 2) {
    await log.append(
      [index, index + 1].map((at) =>
        entryOf(at, `${at}`.padEnd(log.payloadSizeBytesMax / 16, "."))
      ),
    );
  }
  reads.reset();
  return { log, reads, stored: log.storedLog(2) };
}

Deno.test("GroupLog.load() returns what entries() does, a few reads at a time", async () => {
  const { log, reads, stored } = await slowLog();
  const loads = await Promise.all(
    Array.from({ length: all.to }, (_, at) => stored.load(at + 1, all)),
  );
  deepEqual([reads.syncCount, reads.parallelCount], [0, 4]);
  ok(loads[0].length > 2 && loads[0].length < all.to);
  for (const [at, loaded] of loads.entries()) {
    deepEqual(loaded, stored.entries(at + 1, { ...all, to: at + loaded.length }));
  }
  equal((await stored.load(3, { ...all, sizeBytesMax: 0 })).length, 1);
  await log.close();
});

Deno.test("GroupLog.load() survives a disk error, the removal of its segment and a close", async () => {
  const { log, reads, stored } = await slowLog();
  reads.delay = () => Promise.reject(new DiskError("io", "Cannot read: planned"));
  deepEqual(await stored.load(1, all), []);
  for (
    const [from, interrupt] of [[1, () => log.truncate(2, 39)], [40, () => log.close()]] as const
  ) {
    const gate = Promise.withResolvers<void>();
    reads.delay = () => gate.promise;
    const expected = stored.entries(from, all);
    const loading = stored.load(from, all);
    await settle();
    const interrupted = interrupt();
    await settle();
    gate.resolve();
    const loaded = await loading;
    deepEqual(loaded, from === 1 ? [] : expected.slice(0, loaded.length));
    await interrupted;
  }
});
