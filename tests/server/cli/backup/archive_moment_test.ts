import { equal, rejects } from "node:assert/strict";
import { findMoment } from "../../../../server/cli/backup/archive_moment.ts";
import { localTimeText } from "../../../../server/cli/support/moment_argument.ts";
import { versionstampText } from "../../../../server/formats/times.ts";
import { FolderStore, putRestorePoint, segmentName } from "../../../../storage/mod.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";
import { manifestOf } from "../../api/archive_tasks/archive_fixture.ts";
import { folder, HandArchive, write } from "../../backup/hand_archive.ts";

const start = (Date.now() - 3_600_000) * 1_000;
const target = "file:///backup";

Deno.test("findMoment() finds versions, restore points and the newest moment in their past", async () => {
  const { store } = await archived();
  await putRestorePoint(store, folder, { name: "before-upgrade", version: start + 5 });
  const found = async (text: string) => {
    const { version, past } = await findMoment({ store, target }, text);
    equal(past.folder, folder);
    return version - start;
  };
  equal(await found(versionstampText(start + 7)), 7);
  equal(await found("before-upgrade"), 5);
  equal(await found("latest"), 20);
  equal(await found(String(start + 8)), 8);
  for (const name of ["yesterday", "2026-01-01", "5m"]) {
    await putRestorePoint(store, folder, { name, version: start + 6 });
    equal(await found(name), 6, "a name takes precedence over a time");
  }
  await rejects(findMoment({ store, target }, "other"), {
    message: /names include 2026-01-01, 5m, before-upgrade, yesterday$/,
  });
});

Deno.test("findMoment() names what can be had around a moment that is missing", async () => {
  const { store } = await archived();
  const why = async (version: number) => {
    const finding = findMoment({ store, target }, versionstampText(version));
    return await finding.then(() => "", ({ message }) => message as string);
  };
  const gap = await why(start + 15);
  for (const known of [start + 10, start + 20]) {
    equal(gap.includes(localTimeText(known)), true, gap);
  }
  equal((await why(start - 1)).includes("none before it"), true);
  equal((await why(start + 21)).includes("none after it"), true);
  const empty = new HandArchive();
  const open = { store: empty.store, target };
  await rejects(findMoment(open, "latest"), {
    code: "not_covered",
    message: /no complete full backup/,
  });
});

Deno.test("findMoment() takes the past of the running cluster, and never guesses between two living ones", async () => {
  const store = new FolderStore(new MemoryDisk(), "/archive");
  const manifest = async (past: string, to: number) => {
    const piece = { folder: `${past}/`, from: 0, to, job: "a1" };
    const name = `${segmentName(piece)}manifest.json`;
    await store.put(name, manifestOf(name, piece));
    await store.put(
      segmentName({ ...piece, from: to, to: to + 50, job: undefined }),
      new Uint8Array(),
    );
  };
  await manifest("a-00000001", start);
  await manifest("b-00000002", start + 20);
  const moments = [versionstampText(start + 30), "latest"];
  for (const text of moments) {
    await rejects(findMoment({ store, target }, text), {
      code: "not_covered",
      message: /--from file:\/\/\/backup\/a-00000001 .* or --from file:\/\/\/backup\/b-00000002 /,
    });
    for (const own of ["a-00000001", "b-00000002"]) {
      equal((await findMoment({ store, target, own }, text)).past.folder, `${own}/`);
    }
  }
  const later = { folder: "a-00000001/", from: start + 50, to: start + 3e8, job: undefined };
  await store.put(segmentName(later), new Uint8Array());
  const latest = await findMoment({ store, target }, "latest");
  equal(latest.past.folder, later.folder, "the other one ended long before");
  const alone = versionstampText(start + 10);
  equal((await findMoment({ store, target }, alone)).past.folder, "a-00000001/");
});

Deno.test("findMoment() takes a restore point from its own past, not from another one that has its time", async () => {
  const { store } = await archived();
  const other = "20261223T071406-00000002/";
  const kept = `${other}kept/year/`;
  const piece = { folder: kept, from: 0, to: start + 5, job: "a1" };
  const name = `${segmentName(piece)}manifest.json`;
  await store.put(name, manifestOf(name, piece));
  await putRestorePoint(store, kept, { name: "year", version: piece.to });
  equal((await findMoment({ store, target }, "year")).past.folder, kept);
  // Its past has lost the moment.
  await putRestorePoint(store, folder, { name: "own", version: piece.to });
  for (const { name } of await store.list(`${folder}log/`)) await store.delete(name);
  await rejects(findMoment({ store, target }, "own"), { code: "not_covered" });
});

Deno.test("findMoment() does not take the timeline of a cluster that started empty for the latest", async () => {
  const archive = new HandArchive();
  const [before, after] = [23, 24].map((day) => Date.UTC(2026, 11, day, 12) * 1_000);
  const [old, empty] = [folder.slice(0, -1), "20261224T000000-00000002"];
  await archive.full([write("a", before, "1")], before);
  await archive.full([], after, { past: `${empty}/`, clusterId: "other" });
  const open = { store: archive.store, target };
  const message = new RegExp(`--from ${target}/${old} .* or --from ${target}/${empty} `);
  for (const own of [undefined, empty]) {
    await rejects(findMoment({ ...open, own }, "latest"), { code: "not_covered", message });
  }
  equal((await findMoment({ ...open, past: old }, "latest")).version, before);
  equal((await findMoment({ ...open, past: empty }, "latest")).version, after);
});

Deno.test("findMoment() refuses a name that means two moments", async () => {
  const cases = [
    ["20261224T000000-00000002/", "v2"],
    [`${folder}kept/v2/`, "v2"],
    [`${folder}kept/latest/`, "latest"],
  ];
  for (const [past, name] of cases) {
    const archive = new HandArchive();
    const { store } = archive;
    await archive.full([], start + 9);
    await putRestorePoint(store, folder, { name: "v2", version: start + 9 });
    equal((await findMoment({ store, target }, name)).version, start + 9);
    await archive.full([], start, { past });
    await putRestorePoint(store, past, { name, version: start });
    await rejects(findMoment({ store, target }, name), { message: /choose .*--to .* or .*--to / });
  }
});

/** An archive with a full backup, its log up to 10, and another backup at 20. */
async function archived(): Promise<{ readonly store: HandArchive["store"] }> {
  const archive = new HandArchive();
  const writes = [write("a", start, "1")];
  await archive.full(writes, start);
  await archive.log(writes, start, start + 10);
  await archive.full(writes, start + 20);
  return { store: archive.store };
}
