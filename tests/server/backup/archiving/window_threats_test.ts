import { deepEqual, match } from "node:assert/strict";
import {
  type WindowFacts,
  windowThreats,
} from "../../../../server/backup/archiving/window_threats.ts";
import { readInventory, segmentName } from "../../../../storage/mod.ts";
import { a, BranchedArchive, start } from "../branched_archive.ts";
import { withOffline } from "../offline_store.ts";

const dayMs = 86_400_000;
const schedule = {
  keepMs: 30 * dayMs,
  keepFullCount: 1,
  bytesPerSecond: 0,
  full: (ms: number): number => ms + 7 * dayMs,
};

Deno.test("a lifecycle rule is a threat unless it outlasts the backup that the window needs", () => {
  const isThreat = (days: number, facts: Partial<WindowFacts> = {}): boolean =>
    windowThreats({
      schedule,
      nowMs: 0,
      lifecycleRule: { id: "", lifetimeMs: days * dayMs },
      ...facts,
    }).length > 0;
  deepEqual([3, 31, 37].map((days) => isThreat(days)), [true, true, false]);
  const others = [{ keepMs: null }, { keepFullCount: 10 }, { full: undefined }];
  deepEqual(others.map((other) => isThreat(60, { schedule: { ...schedule, ...other } })), [
    true,
    true,
    false,
  ]);
  deepEqual(isThreat(3_650, { hasKeptBackups: true }), true);
});

Deno.test("an unreadable object is a threat only while the window needs it", async () => {
  const archive = await BranchedArchive.create();
  await archive.store.put(
    `${segmentName(await archive.addBase(a, 20, [5]))}verified`,
    new Uint8Array(),
  );
  const [cold] = await readInventory(withOffline(archive.store, /000010-0-/));
  const [timeline] = await readInventory(archive.store);
  for (
    const facts of [{ timeline: cold }, {
      timeline,
      damage: { version: start + 15, reason: "checksum" },
    }]
  ) {
    const after = (days: number): string[] =>
      windowThreats({ ...facts, schedule, nowMs: start / 1_000 + days * dayMs });
    match(after(29).join(), /unreadable/);
    deepEqual(after(31), []);
  }
});
