import { deepEqual, match } from "node:assert/strict";
import { readInventory } from "../../../storage/archive/inventory.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { type Backup, encodeManifest } from "../../../storage/archive/manifest.ts";
import { type Segment, segmentName } from "../../../storage/archive/segment.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

const dayMicros = 86_400_000_000;
const log = (from: number, to: number): Segment => ({ folder: "p/", from, to, job: undefined });
const backup = (from: number, to: number): Segment => ({ folder: "p/", from, to, job: "a1" });

function manifestOf(segment: Segment, tableNames: readonly string[]): Uint8Array<ArrayBuffer> {
  const { from, to } = segment;
  const tables = tableNames.map((name) => ({
    name,
    meta: { sizeBytes: 1 },
  })) as unknown as Backup["tables"];
  return new Uint8Array(encodeManifest(`${segmentName(segment)}manifest.json`, {
    kind: from === 0 ? "full" : "incremental",
    from,
    to,
    cluster: { clusterId: "c1", shardCount: 1, partition: { kind: "tag" } },
    rules: [],
    tables,
    startedAtMs: 5_000,
    tookMs: 70,
  }));
}

Deno.test("readInventory() tells what each backup lacks, and what can be restored all the same", async () => {
  const store = new FolderStore(new MemoryDisk(), "/archive");
  const put = (name: string, bytes = new Uint8Array(10)) => store.put(name, bytes);
  const days = [1, 2, 3, 4, 5].map((day) => day * dayMicros);
  const [first, second, third, fourth, fifth] = days;
  const whole = backup(0, first);
  await put(`${segmentName(whole)}1.sst`);
  await put(`${segmentName(whole)}manifest.json`, manifestOf(whole, ["1.sst"]));
  await put(`${segmentName(whole)}verified`);
  const torn = backup(first, second);
  await put(`${segmentName(torn)}1.sst`);
  await put(`${segmentName(torn)}manifest.json`, manifestOf(torn, ["1.sst", "2.sst"]));
  const damaged = backup(first, third);
  await put(`${segmentName(damaged)}manifest.json`);
  await put(`${segmentName(backup(0, fourth))}1.sst`);
  await put(segmentName(log(first, third)));
  await put(segmentName(log(fourth, fifth)));
  await put("p/past.json");

  const manifests = new Map<string, Backup>();
  const [past] = await readInventory(store, { manifests });
  deepEqual(
    past.backups.map(({ kind, isVerified, tookMs }) => [kind, isVerified, tookMs]),
    [
      ["full", true, 70],
      ["incremental", false, 70],
      ["incremental", false, undefined],
      ["full", false, undefined],
    ],
  );
  const flaws = past.backups.map(({ flaw }) => flaw ?? "");
  deepEqual(flaws.slice(0, 3), ["", "1 of its 2 tables are missing", "its manifest is corrupt"]);
  match(flaws[3], /^incomplete/);
  deepEqual(past.restorableSpans, [{ from: first, to: third }], "no way leads across the gap");
  deepEqual([past.folder, past.logSizeBytes], ["p/", 20]);

  await store.delete(`${segmentName(torn)}manifest.json`);
  await readInventory(store, { manifests });
  deepEqual([...manifests.keys()], [segmentName(whole)], "what is gone is forgotten");
});

Deno.test("readInventory() tells pasts apart, and what was kept of them", async () => {
  const store = new FolderStore(new MemoryDisk(), "/archive");
  for (const folder of ["b/", "a/", "a/kept/y/"]) {
    const segment = { ...backup(0, dayMicros), folder };
    await store.put(`${segmentName(segment)}manifest.json`, manifestOf(segment, []));
  }
  const folders = (await readInventory(store)).map(({ folder }) => folder);
  deepEqual(folders, ["a/kept/y/", "a/", "b/"], "`latest` is never what was kept");
  deepEqual((await readInventory(store, { prefix: "b/" })).map(({ folder }) => folder), ["b/"]);
});
