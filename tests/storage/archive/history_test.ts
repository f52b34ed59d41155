import { deepEqual, equal, fail, rejects } from "node:assert/strict";
import { readBackups } from "../../../server/api/archive_tasks/backups_view.ts";
import {
  createLongTermBackup,
  deleteRestorePoint,
  dropTimeline,
  expireTimelines,
  fetchRoute,
  hasWrites,
  listHistoryPoints,
  putRestorePoint,
  readInventory,
  segmentName,
  verifyArchive,
  versionName,
} from "../../../storage/mod.ts";
import { a, b, BranchedArchive, c, start } from "../../server/backup/branched_archive.ts";
import { TestArchive } from "./archive_fixture.ts";

const { scratch, clock } = new TestArchive();

// Guarantee: BAK-2
Deno.test("a route crosses promotions, and omits what they have abandoned", async () => {
  const archive = await BranchedArchive.afterFailover();
  await archive.addBase(a, 28, [5, 15, 25]);
  deepEqual(await archive.restore(a, 30), [5, 15, 25]);
  deepEqual(await archive.restore(b, 30), [5, 15]);
  const corrupt = await archive.addBase(b, 46, [5, 15, 45]);
  await archive.store.put(`${segmentName(corrupt)}1-2-000007.sst`, new Uint8Array(9));
  deepEqual(await archive.restore(b, 50), [5, 15, 45]);
  const [{ restorableSpans }] = await readInventory(archive.store, { prefix: `${b}/` });
  deepEqual(restorableSpans, [{ from: start + 10, to: start + 50 }]);
  // A delayed standby of B, promoted before it has reached B's branch.
  await archive.promote(c, { timeline: b, version: 12, promotedAt: 60 });
  await archive.addLog(c, [12, 70], [65]);
  deepEqual(await archive.restore(c, 70), [5, 65]);
});

Deno.test("a history has the pending log that the promotion replayed, and not the clone's writes", async () => {
  const archive = await BranchedArchive.create();
  const { store } = archive;
  const pendingLog = `${versionName(start + 21)}-${versionName(start + 20)}-00000001`;
  const segment = await archive.addLog(a, [20, 28], [22]);
  await store.put(
    segmentName({ ...segment, pendingLog }),
    await store.get(segmentName(segment)) ?? fail(),
  );
  await store.delete(segmentName(segment));
  await archive.promote(b, { timeline: a, version: 28, promotedAt: 40, pendingLog });
  await archive.addLog(b, [28, 50], [45]);
  await createLongTermBackup({
    store,
    scratch,
    clock,
    name: "y",
    timeline: b,
    version: start + 50,
  });
  for (const path of [b, `${b}/kept/y`]) {
    deepEqual(await archive.restore(path, 50), [5, 15, 22, 45]);
  }
  const { problems, gaps, lastGood } = await verifyArchive({ store, scratch, clock });
  deepEqual([problems, gaps, lastGood], [[], [], start + 50]);
});

// Guarantee: BAK-4
Deno.test("a kept backup across a promotion outlives its timelines, and is listed, verified and dropped whole", async () => {
  const archive = await BranchedArchive.afterFailover();
  const { store } = archive;
  const tools = { store, scratch, clock };
  await createLongTermBackup({ ...tools, name: "y", timeline: b, version: start + 47 });
  await rejects(
    createLongTermBackup({ ...tools, name: "y", timeline: a, version: start + 12 }),
    /taken/,
  );
  for (const timeline of [a, `${a}/kept/y`]) {
    await rejects(dropTimeline({ ...tools, timeline }), /no full backup/);
  }
  for (const timeline of [b, a]) await dropTimeline({ ...tools, timeline });
  deepEqual(await archive.restore(`${b}/kept/y`, 47), [5, 15, 45]);
  const { past, kept, older } = await readBackups({ store, target: "" });
  deepEqual([past, kept.map(({ name }) => name), older], [b, ["y"], []]);
  const [{ name }] = await store.list(`${a}/kept/y/log/`);
  await store.put(name, new Uint8Array(99));
  for (const timeline of [undefined, `${b}/kept/y`]) {
    deepEqual((await verifyArchive({ ...tools, timeline })).problems.map((one) => one.name), [
      name,
    ]);
  }
  await dropTimeline({ ...tools, timeline: `${b}/kept/y` });
  deepEqual(await store.list(""), []);
});

// Guarantee: BAK-3
Deno.test("expiry keeps the route of a successor that has no backup", async () => {
  const archive = await BranchedArchive.afterFailover();
  const tools = { store: archive.store, scratch, clock };
  const hour = 3_600_000_000;
  await archive.addBase(a, 18, [5, 15]);
  await archive.addBase(a, 28, [5, 15, 25]);
  await archive.addLog(b, [50, hour]);
  await verifyArchive(tools);
  equal((await expireTimelines({ ...tools, keepMs: 0, keepFullCount: 1 })).start, start + 18);
  deepEqual(await archive.restore(b, hour), [5, 15, 45]);
  await rejects(archive.restore(b, 17), { code: "not_covered" });
});

Deno.test("a successor inherits the restore points up to its branch", async () => {
  const { store } = await BranchedArchive.afterFailover();
  for (const at of [15, 25]) {
    await putRestorePoint(store, `${a}/`, { name: `p${at}`, version: start + at });
  }
  deepEqual((await listHistoryPoints(store, b)).map(({ name }) => name), ["p15"]);
  deepEqual(
    [await deleteRestorePoint(store, b, "p15"), await deleteRestorePoint(store, b, "p25")],
    [true, false],
  );
  deepEqual((await listHistoryPoints(store, a)).map(({ name }) => name), ["p25"]);
});

Deno.test("hasWrites() looks inside segments, and a route may restart behind a corrupt one", async () => {
  const archive = await BranchedArchive.afterFailover();
  const { store } = archive;
  const span = (from: number, to: number) => ({
    store,
    folder: `${b}/`,
    from: start + from,
    to: start + to,
  });
  for (const [from, to, expected] of [[15, 44, false], [15, 45, true], [45, 51, true]] as const) {
    equal(await hasWrites(span(from, to), { scratch, clock }), expected);
  }
  await store.put(segmentName(await archive.addLog(b, [50, 60])), new Uint8Array(99));
  await archive.addBase(b, 60, [5, 15, 45]);
  const route = await fetchRoute({ ...span(12, 60), mayRestart: true }, { scratch });
  deepEqual(route.steps.map(({ after, to }) => [after, to]), [[0, start + 60]]);
  await route.remove();
  deepEqual(scratch.disk.list(scratch.directory), []);
});
