/**
 * A small archive in memory: a full backup, two that stand on it, a log with a gap, and a kept moment.
 *
 * @module
 */
import { FolderStore } from "../../../../storage/archive/folder_store.ts";
import { type Backup, encodeManifest } from "../../../../storage/archive/manifest.ts";
import type { ObjectStore } from "../../../../storage/archive/object_store.ts";
import { putTimelineRecord } from "../../../../storage/archive/timeline.ts";
import { type Segment, segmentName } from "../../../../storage/archive/segment.ts";
import type { Disk } from "../../../../storage/env/mod.ts";
import { MemoryDisk } from "../../../support/storage/memory_disk.ts";

/** The past of the archive. */
export const past = "20261201T000000-3f2a91c4";

/** Returns the version of a time in December 2026. */
export function december(day: number, hour = 3, minute = 0): number {
  return Date.UTC(2026, 11, day, hour, minute) * 1_000;
}

/** Fills a folder with the archive. */
export async function smallArchive(
  disk: Disk = new MemoryDisk(),
  directory = "/archive",
): Promise<ObjectStore> {
  const store = new FolderStore(disk, directory);
  const table = new Uint8Array(1_000);
  const putBackup = async (segment: Segment, tableNames: readonly string[], isWhole = true) => {
    const folder = segmentName(segment);
    if (isWhole) { for (const name of tableNames) await store.put(folder + name, table); }
    await store.put(
      `${folder}manifest.json`,
      manifestOf(`${folder}manifest.json`, segment, tableNames),
    );
    if (isWhole) await store.put(`${folder}verified`, new Uint8Array());
  };
  await putTimelineRecord(store, {
    name: past,
    beganAt: december(1),
    clusterId: "c1",
    reason: "new",
  });
  const folder = `${past}/`;
  await putBackup({ folder, from: 0, to: december(3), job: "aaaa" }, ["1.sst", "2.sst"]);
  await putBackup({ folder, from: december(3), to: december(4), job: "bbbb" }, ["1.sst"]);
  await putBackup({ folder, from: december(4), to: december(5), job: "cccc" }, ["1.sst"], false);
  for (const [from, to] of [[december(3), december(4, 12)], [december(5), december(6)]]) {
    await store.put(segmentName({ folder, from, to, job: undefined }), table);
  }
  const kept = { folder: `${folder}kept/year/`, from: 0, to: december(3), job: "aaaa" };
  await putBackup(kept, ["1.sst"]);
  return store;
}

/** Returns the manifest of a backup. */
export function manifestOf(
  name: string,
  { from, to }: Segment,
  names: readonly string[] = [],
): Uint8Array<ArrayBuffer> {
  return new Uint8Array(encodeManifest(name, {
    kind: from === 0 ? "full" : "incremental",
    from,
    to,
    cluster: { clusterId: "c1", shardCount: 1, partition: { kind: "tag" } },
    rules: [],
    tables: names.map((name) => ({ name, meta: { sizeBytes: 1 } })) as unknown as Backup["tables"],
    startedAtMs: to / 1_000,
    tookMs: 7_000,
  }));
}
