import { deepEqual } from "node:assert/strict";
import { RecoveryTargets } from "../../../../server/backup/restore/recovery_target.ts";
import { putTimelineRecord } from "../../../../storage/mod.ts";
import { folder, HandArchive, write } from "../hand_archive.ts";

Deno.test("RecoveryTargets.unrelatedTo() tells a cluster that started empty from a restored or recovered one", async () => {
  const [before, after] = [23, 24].map((day) => Date.UTC(2026, 11, day, 12) * 1_000);
  const [old, recent] = [write("a", before, "1"), write("b", after, "2")];
  const past = "20261224T000000-00000002/";
  const cases = [
    { writes: [], clusterId: "other", unrelated: [folder] },
    { writes: [recent], clusterId: "other", unrelated: [folder] },
    { writes: [old, recent], clusterId: "other", unrelated: [] },
    { writes: [recent], clusterId: "other", unrelated: [], isPromoted: true },
    { writes: [], clusterId: undefined, unrelated: [] },
  ];
  for (const { writes, clusterId, unrelated, isPromoted } of cases) {
    const archive = new HandArchive();
    await archive.full([old], before);
    await archive.full(writes, after, { past, clusterId });
    if (isPromoted) {
      const parent = {
        timeline: folder.slice(0, -1),
        version: before,
        cause: "failover",
        promotedAt: before,
      } as const;
      await putTimelineRecord(archive.store, {
        name: past.slice(0, -1),
        clusterId: "other",
        beganAt: before,
        reason: "new",
        parent,
      });
    }
    const targets = await RecoveryTargets.read(archive);
    const found = targets.timelines.map((one) =>
      targets.unrelatedTo(one).map((other) => other.folder)
    );
    deepEqual(found, [[], unrelated]);
  }
});
