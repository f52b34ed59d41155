import { deepEqual, equal, match, rejects } from "node:assert/strict";
import {
  type ArchiveTask,
  runArchiveTask,
  type TaskTools,
} from "../../../server/archive/archive_tasks.ts";
import { openScratch } from "../../../sharding/mod.ts";
import { pieceName, putPast } from "../../../storage/mod.ts";
import { folder, HandArchive, write } from "../../sharding/backup/hand_archive.ts";
import { MemoryDisk } from "../../storage/memory_disk.ts";
import { ManualClock } from "../manual_clock.ts";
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
  await rejects(run("expire"), /keep is missing/);
  const { isDryRun, deletedCount, reason } = await run("expire", { dry_run: true }, {
    terms: { keepMs: 0, keepFullCount: 1 },
  });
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
  await rejects(run("keep"), /name is missing/);
  await rejects(run("keep", { name: "a" }), { code: "not_covered" });
});

Deno.test("runArchiveTask() keeps a moment of its own cluster, though a copy has a newer past", async () => {
  const archive = new HandArchive();
  const { store } = archive;
  const own = folder.slice(0, -1);
  const to = december(3);
  await archive.full([write("a", to, "1")], to);
  await putPast(store, { name: own, beganAt: 1, clusterId: "a", reason: "new" });
  const copy = { folder: `${past}/`, from: 0, to, job: "b" };
  const manifest = `${pieceName(copy)}manifest.json`;
  await store.put(manifest, manifestOf(manifest, copy));
  await putPast(store, { name: past, beganAt: 2, clusterId: "b", reason: "new" });
  for (const at of [undefined, to]) {
    const name = `year-${at}`;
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
