import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { RecoveryTargets } from "../../../../server/backup/restore/recovery_target.ts";
import {
  putPromotion,
  putTimelineRecord,
  segmentName,
  timelineOf,
} from "../../../../storage/mod.ts";
import { a, b, BranchedArchive, start } from "../branched_archive.ts";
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

async function resolved(
  scope: Parameters<typeof RecoveryTargets.read>[0],
  at?: number,
): Promise<[string, number]> {
  const { timeline, version } = await (await RecoveryTargets.read(scope)).resolve(at && start + at);
  return [timelineOf(timeline.folder), version - start];
}

Deno.test("a version means the primary of its time, or the history of the named timeline", async () => {
  const { store } = await BranchedArchive.afterFailover();
  for (const [at, timeline] of [[12, a], [20, a], [25, a], [35, b], [45, b]] as const) {
    deepEqual(await resolved({ store }, at), [timeline, at]);
    deepEqual(await resolved({ store, own: b }, at), [timeline, at]);
    deepEqual(await resolved({ store, past: b }, at), [b, at]);
  }
  deepEqual(await resolved({ store }), [b, 50]);
  await rejects(resolved({ store, past: a }, 45), { code: "not_covered" });
});

Deno.test("a primary that went on makes only the times after the promotion ambiguous", async () => {
  const archive = await BranchedArchive.afterFailover();
  const { store } = archive;
  await archive.addLog(a, [30, 48]);
  deepEqual(await resolved({ store }, 35), [a, 35]);
  for (const at of [45, undefined]) {
    await rejects(resolved({ store }, at), /Ambiguous timeline/);
    deepEqual(await resolved({ store, own: b }, at), [b, at ?? 50]);
  }
});

// Guarantee: BAK-2
Deno.test("latest names a promoted standby whose writes the archive lacks", async () => {
  const archive = await BranchedArchive.create();
  const { store } = archive;
  const promotion = { timeline: a, version: start + 20, promotedAt: start + 40 };
  await putPromotion(store, { ...promotion, successorId: b, successor: "http://west" });
  await rejects(resolved({ store }), { code: "not_covered", message: /http:\/\/west/ });
  const named = await (await RecoveryTargets.read({ store, past: a })).latest();
  equal(named.version, start + 30);
  match(named.missing.join(), /west/);
  await archive.promote(b, { timeline: a, version: 20, promotedAt: 40 });
  deepEqual(await resolved({ store }), [b, 20], "directly after the promotion");
  const first = await archive.addLog(b, [20, 45]);
  await archive.addLog(b, [45, 50]);
  await store.delete(segmentName(first));
  await rejects(resolved({ store }), { message: new RegExp(`in timeline ${b}`) });
  await archive.addLog(a, [30, 60]);
  deepEqual(await resolved({ store }), [a, 60], "the old primary has overridden its fence");
});
