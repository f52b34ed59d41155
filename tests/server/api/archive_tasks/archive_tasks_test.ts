import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { givenMoment } from "../../../../server/formats/fields.ts";
import { versionstampText } from "../../../../server/formats/times.ts";
import {
  type ArchiveTask,
  runArchiveTask,
  type TaskTools,
} from "../../../../server/api/archive_tasks/archive_tasks.ts";
import { openScratch } from "../../../../server/node/mod.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import {
  EncryptedStore,
  putTimelineRecord,
  segmentName,
  versionName,
} from "../../../../storage/mod.ts";
import { folder, HandArchive, write } from "../../backup/hand_archive.ts";
import { ringOf } from "../../../support/storage/key_fixture.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { ManualClock } from "../../../support/manual_clock.ts";
import { december, manifestOf, past, smallArchive } from "./archive_fixture.ts";

async function run(
  task: ArchiveTask,
  given: Parameters<typeof runArchiveTask>[2] = {},
  more: Partial<TaskTools> = {},
): Promise<Record<string, unknown>> {
  const scratch = () => openScratch({ disk: new MemoryDisk(), directory: "/scratch" });
  const tools = { store: await smallArchive(), clock: new ManualClock(), scratch, ...more };
  return await runArchiveTask(task, tools, given) as Record<string, unknown>;
}

Deno.test("runArchiveTask() verifies an archive, and names what is damaged", async () => {
  const { problems, lastGood } = await run("verify");
  const [{ name, time }] = problems as { name: string; time: string }[];
  match(name, new RegExp(`^${past}/`));
  match(time, /^2026-12-/);
  equal(lastGood, null, "none of these tables is one");
});

Deno.test("runArchiveTask() deletes nothing without being told for how long moments are kept", async () => {
  await rejects(run("expire"), /Missing parameter keep/);
  const { isDryRun, deletedCount, reason } = await run(
    "expire",
    { dry_run: true },
    { terms: { keepMs: 0, keepFullCount: 1 } },
  );
  deepEqual([isDryRun, typeof deletedCount, reason === undefined], [true, "number", false]);
});

Deno.test("runArchiveTask() drops a past only by its own parameter", async () => {
  const store = await smallArchive();
  const listed = async () => (await store.list(`${past}/`)).length;
  const before = await listed();
  await run("expire", { past, keep: 86_400_000 * 365 }, { store });
  equal(await listed(), before);
  await run("expire", { drop_past: `${past}/kept/year` }, { store });
  equal(await listed(), before - 3);
});

Deno.test("runArchiveTask() needs a name for what it keeps", async () => {
  await rejects(run("keep"), /Missing parameter name/);
  const { store } = new HandArchive();
  await rejects(run("keep", { name: "a" }, { store }), { code: "not_covered" });
});

Deno.test("runArchiveTask() keeps a moment of its own cluster, though a copy has a newer past", async () => {
  const archive = new HandArchive();
  const { store } = archive;
  const own = folder.slice(0, -1);
  const to = december(3);
  await archive.full([write("a", to, "1")], to);
  await putTimelineRecord(store, { name: own, beganAt: 1, clusterId: "a", reason: "new" });
  const copy = { folder: `${past}/`, from: 0, to, job: "b" };
  const manifest = `${segmentName(copy)}manifest.json`;
  await store.put(manifest, manifestOf(manifest, copy));
  await putTimelineRecord(store, { name: past, beganAt: 2, clusterId: "b", reason: "new" });
  for (const at of [undefined, givenMoment.parse(versionstampText(to))]) {
    const name = `year-${at?.micros}`;
    await run("keep", { name, at }, { store, past: own });
    equal((await store.list(`${own}/kept/${name}/point/`)).length, 1);
  }
});

Deno.test("runArchiveTask() tries out a store, and leaves nothing there", async () => {
  const archive = new HandArchive();
  await archive.full([write("a", december(3), "1")], december(3));
  const { store } = archive;
  const count = (await store.list("")).length;
  deepEqual((await run("check", {}, { store })).remarks, []);
  equal((await store.list("")).length, count);
  await store.put((await store.list(""))[0].name, new Uint8Array(3));
  await rejects(run("check", {}, { store }), { code: "object_damaged" });
});

Deno.test("runArchiveTask() does not verify a declaration that a restore refuses", async () => {
  const to = december(3);
  const declarations = [to, to + 1].map((version) => ({ version, text: "\x7f" }));
  const archive = new HandArchive({ changes: { drops: [], declarations } });
  await archive.full([write("a", to, "1")], to);
  await archive.log([], to, to + 1);
  const { problems, lastGood } = await run("verify", {}, { store: archive.store });
  deepEqual([(problems as object[]).length, lastGood], [2, null]);
});

Deno.test("runArchiveTask() checks a store without its keys and says so, except in the cluster itself", async () => {
  const disk = new MemoryDisk();
  disk.keys = ringOf("tables");
  const [tables, objects] = [new HandArchive({ disk }), new HandArchive()];
  for (const one of [tables, objects]) await one.full([write("a", december(3), "1")], december(3));
  const options = { random: new SeededRandom(1), clock: new ManualClock() };
  const keys = [{ id: "objects", bytes: new Uint8Array(32) }];
  const sealed = new EncryptedStore(objects.store, { ...options, keys });
  for (const { name } of await objects.store.list("")) {
    await sealed.put(name, await objects.store.get(name) ?? new Uint8Array());
  }
  deepEqual((await run("check", {}, { store: sealed })).remarks, []);
  const keyless = new EncryptedStore(objects.store, { ...options, keys: [] });
  for (const store of [tables.store, keyless]) {
    match(String((await run("check", {}, { store })).remarks), /^Its contents were not read/);
    await rejects(run("check", {}, { store, past: folder.slice(0, -1) }), { code: "key_missing" });
  }
  // The retired key of an earlier timeline does not concern the cluster.
  await objects.full([], december(4), { past: `${past}/` });
  deepEqual((await run("check", {}, { store: keyless, past })).remarks, []);
});

Deno.test("runArchiveTask() does not drop the timeline of a cluster that writes a pending log", async () => {
  const archive = new HandArchive();
  const { store } = archive;
  const now = new ManualClock().wallMicros();
  const stopped = now - 3_600_000_000;
  await archive.full([], stopped);
  const drop = () => run("expire", { drop_past: folder.slice(0, -1), dry_run: true }, { store });
  equal((await drop()).deletedCount, 1);
  const span = `${versionName(now)}-${versionName(stopped)}`;
  await store.put(`${folder}pending/${span}-0000000a/${span}.sst`, new Uint8Array(1));
  await rejects(drop(), /in the last ten minutes/);
});
