import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { crc32 } from "node:zlib";
import { decodeManifest, encodeManifest } from "../../../storage/archive/manifest.ts";
import { putMetadata } from "../../../storage/archive/metadata_object.ts";
import { ArchiveError } from "../../../storage/archive/object_store.ts";
import { parseSegmentName, segmentName } from "../../../storage/archive/segment.ts";
import { verifyArchive, verifySegment } from "../../../storage/archive/verify.ts";
import { ringOf } from "../../support/storage/key_fixture.ts";
import { folder, TestArchive, write } from "./archive_fixture.ts";

const writes = [write("ka", 2, "2"), write("kb", 4, "4"), write("ka", 7), write("kc", 12, "12")];

/** An archive with two ways to 10, and one to all else. */
async function filled(): Promise<TestArchive> {
  const archive = new TestArchive();
  await archive.backup({ from: 0, to: 5, job: "a1" }, [{ level: 1, writes: writes.slice(0, 2) }]);
  await archive.backup({ from: 5, to: 10, job: "b2" }, [{ level: 1, writes: [writes[2]] }]);
  for (const [from, to] of [[4, 8], [8, 10], [10, 15]]) await archive.log(from, to, writes);
  return archive;
}

const namesOf = async ({ store }: TestArchive) => (await store.list("")).map(({ name }) => name);

async function contentOf({ store }: TestArchive, name: string): Promise<Uint8Array> {
  const bytes = await store.get(name);
  ok(bytes !== undefined, name);
  return bytes;
}

Deno.test("verifyArchive() marks backups that are whole, and tells what can be restored", async () => {
  const archive = await filled();
  const seen: number[] = [];
  const report = await verifyArchive({
    ...archive,
    onProgress: ({ doneBytes, totalBytes }) => seen.push(doneBytes / totalBytes),
  });
  const { readBytes, ...rest } = report;
  deepEqual(rest, { pieceCount: 5, problems: [], gaps: [], lastGood: 15, keyIds: [] });
  ok(readBytes > 1_000 && seen.length >= 5 && seen.every((part) => part > 0 && part <= 1));
  equal((await namesOf(archive)).filter((name) => name.endsWith("/verified")).length, 2);
  deepEqual(archive.disk.list(archive.scratch.directory), []);
});

// Guarantee: BAK-4
Deno.test("verifyArchive() names every object that is missing, cut, flipped or swapped", async () => {
  const whole = await filled();
  await verifyArchive(whole);
  const objects = (await namesOf(whole)).filter((name) => !name.endsWith("/verified"));
  ok(objects.length > 0);
  for (const name of objects) {
    const segment = parseSegmentName(name)?.segment;
    ok(segment !== undefined);
    for (const damage of ["missing", "cut", "flipped", "swapped"]) {
      const archive = await filled();
      await verifyArchive(archive);
      const bytes = await contentOf(archive, name);
      if (damage === "missing") await archive.store.delete(name);
      else if (damage === "cut") await archive.store.put(name, bytes.subarray(0, -2));
      else if (damage === "flipped") {
        bytes[bytes.length >> 1] ^= 4;
        await archive.store.put(name, bytes);
      } else {
        const end = name.slice(name.lastIndexOf("."));
        const [other] = (await namesOf(archive))
          .filter((one) => one !== name && one.endsWith(end));
        await archive.store.put(name, await contentOf(archive, other));
      }
      const { problems, gaps, lastGood } = await verifyArchive(archive);
      const where = `${name} is ${damage}`;
      const isLastLog = name.includes(
        segmentName({ ...segment, from: 10, to: 15, job: undefined }),
      );
      if (segment.job === undefined && damage === "missing") {
        // Nothing tells of a piece of the log but the hole that it leaves.
        deepEqual([problems.length, gaps.length], [0, isLastLog ? 0 : 1], where);
      } else {
        deepEqual(problems.map((problem) => problem.name), [name], where);
        equal(problems[0].version, segment.to);
        equal(problems[0].isCovered, segment.from === 5 || segment.from === 8, where);
      }
      if (isLastLog) equal(lastGood, 10, where);
      if (segment.from === 0) equal(lastGood, undefined, where);
      const isMarked = (await namesOf(archive)).includes(`${segmentName(segment)}verified`);
      equal(isMarked, damage === "missing" && name.endsWith("/manifest.json"), where);
    }
  }
});

Deno.test("verifyArchive() does not miss what is deleted while it reads", async () => {
  const archive = await filled();
  const { store } = archive;
  const doomed = (await namesOf(archive)).filter((name) => name.includes("-b2/")).reverse();
  const get = store.get.bind(store);
  store.get = async (name) => {
    for (const each of doomed.splice(0)) await store.delete(each);
    return await get(name);
  };
  deepEqual((await verifyArchive(archive)).problems, []);
});

Deno.test("verifySegment() takes the mark off a backup that has gone bad", async () => {
  const archive = await filled();
  const segment = { folder, from: 0, to: 5, job: "a1" };
  deepEqual(await verifySegment({ ...archive, segment }), []);
  const mark = `${segmentName(segment)}verified`;
  ok((await namesOf(archive)).includes(mark));
  await archive.store.put(`${segmentName(segment)}0-000001.sst`, new Uint8Array(3));
  equal((await verifySegment({ ...archive, segment })).length, 1);
  ok(!(await namesOf(archive)).includes(mark));
});

Deno.test("verifyArchive() needs no right to write", async () => {
  const archive = await filled();
  const { store } = archive;
  const [table] = await namesOf(archive);
  await store.delete(table);
  store.put = store.delete = () =>
    Promise.reject(new ArchiveError("store_refused", "Cannot write"));
  deepEqual((await verifyArchive(archive)).problems.map(({ name }) => name), [table]);
});

Deno.test("verifyArchive() names damaged notes on pasts, restore points and drills", async () => {
  const archive = await filled();
  const timeline = folder.slice(0, -1);
  const notes = [`${folder}drill/1.json`, `${folder}point/x`, `past/${timeline}.json`].sort();
  for (const name of notes) await putMetadata(archive.store, name, { version: 7 });
  deepEqual((await verifyArchive(archive)).problems, []);
  for (const name of notes) {
    const bytes = await contentOf(archive, name);
    await archive.store.put(name, bytes.with(bytes.indexOf(0x37), 0x36));
  }
  for (const request of [archive, { ...archive, timeline }]) {
    const { problems, lastGood } = await verifyArchive(request);
    deepEqual([problems.map(({ name }) => name).sort(), lastGood], [notes, 15]);
  }
});

Deno.test("verifyArchive() names the keys of the tables, and takes a missing one for no damage", async () => {
  const archive = new TestArchive();
  archive.disk.keys = ringOf("old");
  await archive.backup({ from: 0, to: 5 }, [{ level: 1, writes: writes.slice(0, 2) }]);
  archive.disk.keys = ringOf("new", "old");
  await archive.log(4, 8, writes);
  deepEqual((await verifyArchive(archive)).keyIds.toSorted(), ["new", "old"]);
  for (const id of ["new", "old"]) {
    archive.disk.keys = ringOf(id);
    await rejects(verifyArchive(archive), { code: "key_missing" });
  }
});

Deno.test("verifyArchive() finds a table that was damaged before its checksum was taken", async () => {
  const archive = await filled();
  const backup = segmentName({ folder, from: 0, to: 5, job: "a1" });
  const path = `${backup}manifest.json`;
  const manifest = decodeManifest(path, await contentOf(archive, path));
  const [table] = manifest.tables;
  const bytes = await contentOf(archive, backup + table.name);
  await archive.store.put(
    path,
    encodeManifest(path, { ...manifest, tables: [{ ...table, crc32: 1 }] }),
  );
  equal(
    (await verifyArchive(archive)).problems.length,
    1,
    "sound blocks do not excuse a wrong checksum",
  );
  bytes[3] ^= 1;
  await archive.store.put(backup + table.name, bytes);
  const tables = [{ ...table, crc32: crc32(bytes) }];
  await archive.store.put(path, encodeManifest(path, { ...manifest, tables }));
  const { problems, lastGood } = await verifyArchive(archive);
  deepEqual([problems.map(({ name }) => name), lastGood], [[backup + table.name], undefined]);
});
