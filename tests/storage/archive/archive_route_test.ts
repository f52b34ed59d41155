import { deepEqual, equal, match } from "node:assert/strict";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { fetchRoute, planRoute } from "../../../storage/archive/archive_route.ts";
import { listSegments } from "../../../storage/archive/history.ts";
import { segmentName } from "../../../storage/archive/segment.ts";
import { SegmentMerge } from "../../../storage/archive/segment_merge.ts";
import { cluster, drain, folder, TestArchive, write } from "./archive_fixture.ts";

/** Two full backups, an incremental one, and the log from the first on. */
async function archiveOfFour() {
  const archive = new TestArchive();
  const all = [write("ka", 2, "2"), write("ka", 4, "4"), write("kb", 5, "5"), write("kb", 8)];
  const upTo = (to: number) => [{ level: 1, writes: all.filter(({ version }) => version <= to) }];
  const old = await archive.backup({ from: 0, to: 2 }, upTo(2));
  const full = await archive.backup({ from: 0, to: 4 }, upTo(4));
  const newer = await archive.backup({ from: 4, to: 6 }, [{ level: 0, writes: [all[2]] }]);
  const logs = [
    await archive.log(2, 5, all),
    await archive.log(5, 7, all),
    await archive.log(7, 9, all),
  ];
  return { archive, old, full, newer, logs };
}

async function restored(archive: TestArchive, to: number) {
  const { store, scratch, clock } = archive;
  const followed = await fetchRoute({ store, folder, from: 0, to }, { scratch });
  const merge = await SegmentMerge.open(followed.steps, { scratch, clock, keeps: "newest" });
  const entries = drain(merge);
  await followed.remove();
  deepEqual(archive.disk.list(scratch.directory), []);
  return { entries, followed };
}

Deno.test("fetchRoute() finds a way around each piece that is damaged or missing", async () => {
  const wanted = new Map([
    [2, ["ka@2=2"]],
    [4, ["ka@4=4"]],
    [5, ["ka@4=4", "kb@5=5"]],
    [9, ["ka@4=4", "kb@8=-"]],
  ]);
  for (const lost of ["full", "newer"] as const) {
    for (const isMissing of [false, true]) {
      const { archive, ...segments } = await archiveOfFour();
      const { store } = archive;
      const [table] = await store.list(segmentName(segments[lost]));
      if (isMissing) await store.delete(table.name);
      else await store.put(table.name, new Uint8Array(9));
      for (const [to, entries] of wanted) {
        const found = await restored(archive, to);
        equal(found.followed.reached, to);
        deepEqual(found.entries, entries);
      }
      const { followed } = await restored(archive, 9);
      equal(followed.leftOut.length, 1);
      match(followed.leftOut[0], /missing|checksum/);
    }
  }
});

Deno.test("fetchRoute() finds the log behind a backup though it is gathered while that is fetched", async () => {
  const { archive, logs, full, newer } = await archiveOfFour();
  await archive.store.delete(`${segmentName(newer)}manifest.json`);
  class GatheredStore extends FolderStore {
    override async get(name: string): Promise<Uint8Array | undefined> {
      if (name.startsWith(segmentName(full)) && name.endsWith(".sst")) {
        await archive.log(2, 9, [write("kb", 5, "5"), write("kb", 8)]);
        for (const segment of logs) await this.delete(segmentName(segment));
      }
      return await super.get(name);
    }
  }
  const { scratch } = archive;
  const store = new GatheredStore(archive.disk, "store");
  const followed = await fetchRoute({ store, folder, from: 0, to: 9 }, { scratch });
  equal(followed.reached, 9);
  deepEqual(followed.leftOut, []);
  await followed.remove();
  deepEqual(archive.disk.list(scratch.directory), []);
});

Deno.test("fetchRoute() ends before a gap, and says where", async () => {
  const { archive, logs } = await archiveOfFour();
  await archive.store.delete(segmentName(logs[1]));
  const { entries, followed } = await restored(archive, 9);
  equal(followed.reached, 6);
  deepEqual(entries, ["ka@4=4", "kb@5=5"]);
});

Deno.test("fetchRoute() goes on from a state that somebody has", async () => {
  const { archive } = await archiveOfFour();
  const { store, scratch } = archive;
  const followed = await fetchRoute({ store, folder, from: 5, to: 8 }, { scratch });
  deepEqual(followed.steps.map(({ after, to }) => [after, to]), [[5, 7], [7, 8]]);
  const { segments } = await listSegments(store, folder, { above: 5 });
  deepEqual(segments.map(({ to }) => to), [6, 7, 9], "what ends before is not even listed");
});

Deno.test("planRoute() reads no table, and leaves out a damaged manifest", async () => {
  const { archive: { store }, full, old, logs } = await archiveOfFour();
  const request = { store, folder, from: 0, to: 5 };
  const before = await planRoute(request);
  deepEqual(before.steps, [full, logs[0]]);
  deepEqual(before.cluster, cluster);
  equal(before.reached, 5);
  await store.put(`${segmentName(full)}manifest.json`, new Uint8Array(3));
  const after = await planRoute(request);
  deepEqual(after.steps, [old, logs[0]]);
  equal(after.leftOut.length, 1);
});

Deno.test("listSegments() takes a listing of any length", async () => {
  const { archive: { store } } = await archiveOfFour();
  const { segments } = await listSegments(store, folder);
  const list = store.list.bind(store);
  store.list = async (
    prefix,
  ) => [...Array(200_000).fill({ name: "", sizeBytes: 0 }), ...await list(prefix)];
  deepEqual((await listSegments(store, folder)).segments, segments);
});

Deno.test("planRoute() prefers the log to a backup only within logBytesMax", async () => {
  const { archive: { store }, newer, logs } = await archiveOfFour();
  const names = async (logBytesMax: number): Promise<string[]> =>
    (await planRoute({ store, folder, from: 4, to: 9, logBytesMax })).steps.map(segmentName);
  deepEqual(await names(1e6), logs.map(segmentName));
  deepEqual(await names(1), [newer, ...logs.slice(1)].map(segmentName));
});
