import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { fetchSegment } from "../../../storage/archive/fetched_segment.ts";
import {
  type IncrementalBackupOutcome,
  takeIncrementalBackup,
} from "../../../storage/archive/incremental_backup.ts";
import { segmentName } from "../../../storage/archive/segment.ts";
import { SegmentMerge } from "../../../storage/archive/segment_merge.ts";
import { cluster, drain, folder, TestArchive, write } from "./archive_fixture.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";

const all = [write("ka", 2, "2"), write("ka", 4), write("kb", 5, "5"), write("kb", 8, "8")];
const large = { level: 1, writes: [write("ka", 1, "x".repeat(99_999))] };

function backUp(
  archive: TestArchive,
  kind: "incremental" | "differential",
  { position, job = "j2" }: { position: number; job?: string },
): Promise<IncrementalBackupOutcome | undefined> {
  return takeIncrementalBackup({ ...archive, folder, kind, job, position });
}

/** Returns the entries of a backup that was made. */
async function entriesOf(archive: TestArchive, made: IncrementalBackupOutcome | undefined) {
  if (made === undefined || made.fallbackReason !== undefined) {
    throw new Error("no backup was made");
  }
  const fetched = await fetchSegment(made.segment, archive);
  const { from, to } = made.segment;
  deepEqual(fetched.backup?.cluster, cluster);
  const step = { fetched, after: 0, to: 99 };
  return [`${from}-${to}`, ...drain(await SegmentMerge.open([step], { ...archive, keeps: "all" }))];
}

Deno.test("takeIncrementalBackup() keeps the newest write of each key since its base, deletes too", async () => {
  const archive = new TestArchive();
  await archive.backup({ from: 0, to: 1 }, [large]);
  await archive.log(1, 5, all);
  await archive.log(5, 9, all);
  const incremental = await backUp(archive, "incremental", { position: 5 });
  deepEqual(await entriesOf(archive, incremental), ["1-5", "ka@4=-", "kb@5=5"]);
  const next = await backUp(archive, "incremental", { position: 9, job: "j3" });
  deepEqual(await entriesOf(archive, next), ["5-9", "kb@8=8"]);
  equal(await backUp(archive, "incremental", { position: 9, job: "j4" }), undefined);
  const differential = await backUp(archive, "differential", { position: 9, job: "j5" });
  deepEqual(await entriesOf(archive, differential), ["1-9", "ka@4=-", "kb@8=8"]);
});

Deno.test("takeIncrementalBackup() says why a full backup is to be made", async () => {
  const archive = new TestArchive();
  const why = async (position: number) =>
    (await backUp(archive, "incremental", { position }))?.fallbackReason ?? "";
  const incompressible = new SeededRandom(1).bytes(5_000).toHex();
  const segment = await archive.log(1, 5, [...all, write("kc", 3, incompressible)]);
  match(await why(5), /no full backup/);
  await archive.backup({ from: 0, to: 1 }, [{ level: 1, writes: [write("ka", 1, "1")] }]);
  match(await why(5), /larger/);
  await archive.backup({ from: 0, to: 1, job: "j0" }, [large]);
  await archive.log(7, 9, all);
  match(await why(9), /gap/);
  await archive.store.put(segmentName(segment), new Uint8Array(9));
  match(await why(5), /corrupt/);
  archive.disk.freeSpaceBytes = () => 20;
  match(await why(5), /not enough disk space/);
  deepEqual(archive.disk.list(archive.scratch.directory), []);
});

Deno.test("takeIncrementalBackup() ends in the middle of its merge once its signal is aborted", async () => {
  const archive = new TestArchive();
  await archive.backup({ from: 0, to: 1 }, [large]);
  await archive.log(1, 5, Array.from({ length: 300 }, (_, place) => write(`k${place}`, 2, "x")));
  const { store, clock, scratch } = archive;
  const end = new AbortController();
  const telling = {
    put: () => Promise.reject(new Error("Nothing is put any more")),
    delete: (name: string) => store.delete(name),
    list: (prefix: string) => store.list(prefix),
    get: async (name: string) => {
      const bytes = await store.get(name);
      if (name.includes("/log/")) end.abort(new Error("The node stops"));
      return bytes;
    },
  };
  const request = { store: telling, clock, scratch, folder, job: "j2", position: 5 };
  const backup = takeIncrementalBackup({ ...request, kind: "incremental", signal: end.signal });
  await rejects(backup, /The node stops/);
  deepEqual(archive.disk.list(scratch.directory), []);
});

Deno.test("takeIncrementalBackup() calls it a gap if a piece that was listed is gone", async () => {
  const archive = new TestArchive();
  await archive.backup({ from: 0, to: 1 }, [large]);
  await archive.log(1, 5, all);
  const { store } = archive;
  const get = store.get.bind(store);
  store.get = async (name) => {
    if (name.includes("/log/")) await store.delete(name);
    return await get(name);
  };
  const made = await backUp(archive, "incremental", { position: 5 });
  match(made?.fallbackReason ?? "", /^the log has a gap after /);
});
