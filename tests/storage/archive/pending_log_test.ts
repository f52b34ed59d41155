import { deepEqual, equal, rejects } from "node:assert/strict";
import { isArchiveName } from "../../../storage/archive/archive_layout.ts";
import { selectPendingLogs, withPendingLog } from "../../../storage/archive/pending_log.ts";
import {
  FolderStore,
  putTimelineRecord,
  segmentName,
  segmentsIn,
  versionName,
} from "../../../storage/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";

const past = "20260101T000000-00000001";

/** Builds a timeline with pieces that end at `ends`, and pending logs given as [start, base, ...ends]. */
async function archiveOf(ends: number[], ...logs: number[][]): Promise<FolderStore> {
  const store = new FolderStore(new MemoryDisk(), "/archive");
  await putTimelineRecord(store, { name: past, beganAt: 1, clusterId: "c", reason: "new" });
  const put = async (folder: string, bounds: number[], content: number) => {
    for (const [index, to] of bounds.slice(1).entries()) {
      const name = `${past}/${folder}/${versionName(to)}-${versionName(bounds[index])}.sst`;
      equal(isArchiveName(name), true);
      await store.put(name, Uint8Array.of(content));
    }
  };
  await put("log", [1, ...ends], 0);
  for (const [start, ...bounds] of logs) {
    await put(`pending/${versionName(start)}-${versionName(bounds[0])}-0000000a`, bounds, start);
  }
  return store;
}

/** Returns the starts of the selected logs, and those of the ambiguous ones. */
async function selection(store: FolderStore, choice?: string): Promise<number[][]> {
  const { selected, ambiguous } = await selectPendingLogs(store, { choice });
  return [selected, ambiguous].map((logs) => logs.map(({ start }) => start));
}

Deno.test("selectPendingLogs() takes the log that continues its timeline, until the timeline passes it", async () => {
  const log = [20, 10, 21, 22, 23];
  deepEqual(await selection(await archiveOf([10], log)), [[20], []]);
  deepEqual(await selection(await archiveOf([10, 22], log)), [[20], []]);
  deepEqual(await selection(await archiveOf([10, 22, 24], log)), [[], []]);
  deepEqual(await selection(await archiveOf([10], log, [30, 10, 31])), [[30], []]);
});

Deno.test("selectPendingLogs() never guesses between clones", async () => {
  deepEqual(await selection(await archiveOf([10], [20, 10, 25], [21, 10, 26])), [[], [20, 21]]);
  const store = await archiveOf([10, 22], [20, 10, 21, 23]);
  deepEqual(await selection(store), [[], [20]]);
  const { ambiguous: [{ name }] } = await selectPendingLogs(store);
  deepEqual(await selection(store, name), [[20], []]);
  deepEqual(await selection(store, "none"), [[], []]);
  await rejects(selection(store, "../other"), { code: "not_covered" });
  await putTimelineRecord(store, {
    name: "b",
    beganAt: 24,
    clusterId: "c",
    reason: "cloned",
    origin: past,
  });
  deepEqual(await selection(store), [[], []]);
});

Deno.test("withPendingLog() shows nothing of the timeline after the base", async () => {
  const store = await archiveOf([10, 21, 22], [20, 10, 21, 23]);
  const view = withPendingLog(store, (await selectPendingLogs(store)).ambiguous[0]);
  for (const prefix of ["", `${past}/log/`]) {
    const segments = segmentsIn((await view.list(prefix)).map(({ name }) => name));
    const found = segments.map(async (segment) =>
      `${segment.to}:${await view.get(segmentName(segment))}`
    );
    deepEqual(await Promise.all(found), ["10:0", "21:20", "23:20"]);
  }
  equal((await view.list(`${past}/log/`, { after: `${past}/log/${versionName(22)}` })).length, 1);
});
