import { deepEqual, rejects } from "node:assert/strict";
import {
  ArchiveError,
  type ObjectStore,
  putTimelineRecord,
  successorsOf,
  versionName,
} from "../../../../storage/mod.ts";
import { wallStartMicros } from "../../../sim/sim_clock.ts";
import { TestArchive, write } from "../../../storage/archive/archive_fixture.ts";

const second = 1_000_000;
const end = wallStartMicros;

/** Adds the timeline of a cluster, and returns its name. */
async function addTimeline(store: ObjectStore, beganAt: number): Promise<string> {
  const name = `${versionName(beganAt).slice(0, 15)}-00000002`;
  await putTimelineRecord(store, { name, beganAt, clusterId: name, reason: "new" });
  return name;
}

async function successors(store: ObjectStore, past: string): Promise<string[]> {
  return (await successorsOf(store, { timeline: past, end })).flatMap((
    { timeline, isConcurrent },
  ) => isConcurrent ? [] : timeline ?? []);
}

Deno.test("successorsOf() needs no note that cannot be decrypted", async () => {
  const { store } = new TestArchive();
  await addTimeline(store, end - 900 * second);
  const past = await addTimeline(store, end - 600 * second);
  const failing = (code: ArchiveError["code"]): ObjectStore => ({
    list: (prefix, options) => store.list(prefix, options),
    get: () => Promise.reject(new ArchiveError(code, "Cannot read it")),
    put: () => Promise.reject(new Error("It only reads")),
    delete: () => Promise.reject(new Error("It only reads")),
  });
  const stores = [store, failing("key_missing"), failing("object_damaged")];
  for (const one of stores) deepEqual(await successors(one, past), []);
  const newer = await addTimeline(store, end + 5 * second);
  for (const one of stores) deepEqual(await successors(one, past), [newer]);
  await rejects(successors(failing("store_unavailable"), past), { code: "store_unavailable" });
});

Deno.test("successorsOf() counts a cluster that began beside the primary only if it has older data", async () => {
  const cases = [
    { beganAt: end - 5 * second, age: 0, counts: false },
    // A standby that was promoted too early.
    { beganAt: end - 5 * second, age: 60 * second, counts: true },
    // A primary that came back with an empty directory.
    { beganAt: end + 5 * second, age: 0, counts: true },
  ];
  for (const { beganAt, age, counts } of cases) {
    const archive = new TestArchive();
    const past = await addTimeline(archive.store, end - 600 * second);
    const name = await addTimeline(archive.store, beganAt);
    await archive.backup({ from: 0, to: beganAt + second, folder: `${name}/` }, [
      { level: 1, writes: [write("ka", beganAt + 1 - age, "1")] },
    ]);
    deepEqual(await successors(archive.store, past), counts ? [name] : []);
  }
});
