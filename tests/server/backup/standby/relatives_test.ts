import { deepEqual, ok } from "node:assert/strict";
import { findRelatives } from "../../../../server/backup/standby/relatives.ts";
import { segmentName } from "../../../../storage/archive/segment.ts";
import {
  FolderStore,
  type ObjectStore,
  putTimelineRecord,
  wrapStore,
} from "../../../../storage/mod.ts";
import { wallStartMicros } from "../../../sim/time/sim_clock.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";

const minute = 60_000_000;
const hour = 60 * minute;
const timeAt = (hours: number): number => wallStartMicros + hours * hour;

function segmentAt(timeline: string, from: number): string {
  return segmentName({ folder: `${timeline}/`, from, to: from + minute, job: undefined });
}

/** A primary that fails over at hour 10, its successor, and a copy of that which runs until hour 30. */
async function busyArchive(): Promise<ObjectStore> {
  const store = new FolderStore(new MemoryDisk(), "/archive");
  const parent = {
    timeline: "a",
    version: timeAt(10),
    promotedAt: timeAt(10),
    cause: "failover",
  } as const;
  for (
    const [name, from, to, link] of [
      ["a", 0, 10, {}],
      ["b", 10, 20, { parent }],
      ["c", 12, 30, { source: "b" }],
    ] as const
  ) {
    const record = { name, clusterId: name, beganAt: timeAt(from), reason: "new", ...link };
    await putTimelineRecord(store, { ...record, answersPromotions: true });
    for (let at = timeAt(from); at < timeAt(to); at += minute) {
      await store.put(
        segmentAt(name, at),
        new Uint8Array(1),
      );
    }
  }
  return store;
}

for (
  const [title, at, now, spared] of [
    ["at once", 20, 20, true],
    ["ten hours later", 20, 30, true],
    ["after all have stopped", 31, 31, false],
  ] as const
) {
  Deno.test(`findRelatives() does not list hours of log ${title}`, async () => {
    const archive = await busyArchive();
    const store = wrapStore(archive, (call) => call());
    const lastOfCopy = segmentAt("c", timeAt(now));
    let listedCount = 0;
    store.list = async (prefix, options) => {
      const objects = (await archive.list(prefix, options))
        .filter(({ name }) => !name.startsWith("c/log/") || name <= lastOfCopy);
      listedCount += objects.length;
      return objects;
    };
    const relatives = await findRelatives(store, {
      ...{ kind: "promotion", timeline: "b", version: timeAt(20), successorId: "d" },
      ...{ at: timeAt(at), now: timeAt(now) },
    });
    deepEqual(
      relatives.map(({ record, isSpared }) => [record.name, isSpared]).toSorted(),
      [["a", false], ["b", false], ["c", spared]],
    );
    ok(listedCount < 20, `${listedCount} objects were listed`);
  });
}
