import { deepEqual, equal, match, ok } from "node:assert/strict";
import { withoutForeignObjects } from "../../../storage/archive/archive_layout.ts";
import { covers } from "../../../storage/archive/restorable_spans.ts";
import { readInventory } from "../../../storage/archive/inventory.ts";
import { type ExpireRequest, expireTimelines } from "../../../storage/archive/expire.ts";
import { FolderStore } from "../../../storage/archive/folder_store.ts";
import { ArchiveError } from "../../../storage/archive/object_store.ts";
import {
  listTimelineRecords,
  putTimelineRecord,
  type TimelineRecord,
} from "../../../storage/archive/timeline.ts";
import { type Segment, versionName } from "../../../storage/archive/segment.ts";
import { putStandbyPosition } from "../../../storage/archive/standby_positions.ts";
import { SystemClock } from "../../../storage/env/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import * as fc from "../../support/fast_check.ts";
import { putPieces } from "./empty_segments.ts";

const hour = 3_600_000_000;

/** An archive whose times are hours. A timeline has a segment and a full backup for every ten. */
class Archive {
  readonly store = withoutForeignObjects(new FolderStore(new MemoryDisk(), "archive"));

  async add(
    [start, end]: readonly [number, number],
    record: Partial<TimelineRecord> = {},
  ): Promise<string> {
    const name = `${versionName(start * hour).slice(0, 15)}-00000000`;
    const facts = { name, beganAt: start * hour, clusterId: `c${start}`, reason: "new" };
    await putTimelineRecord(this.store, { ...facts, ...record });
    const segments: Segment[] = [];
    for (let at = start; at < end; at += 10) {
      const folder = `${name}/`;
      segments.push({ folder, from: 0, to: at * hour, job: "a1" });
      segments.push({ folder, from: at * hour, to: Math.min(at + 10, end) * hour, job: undefined });
    }
    await putPieces(this.store, segments);
    return name;
  }

  promote(
    timeline: string,
    span: readonly [number, number],
    cause: "switchover" | "failover" = "switchover",
  ): Promise<string> {
    const version = span[0] * hour;
    return this.add(span, { parent: { timeline, version, promotedAt: version, cause } });
  }

  /** Adds three timelines that follow each other, from 10 to 100. */
  async addChain(): Promise<readonly string[]> {
    const first = await this.add([10, 40]);
    const second = await this.promote(first, [40, 70]);
    return [first, second, await this.promote(second, [70, 100], "failover")];
  }

  expire(
    hours: number,
    request: Partial<ExpireRequest> = {},
  ): ReturnType<typeof expireTimelines> {
    const terms = { keepMs: hours * hour / 1_000, keepFullCount: 1 };
    return expireTimelines({ store: this.store, clock: new SystemClock(), ...terms, ...request });
  }

  /** Returns the hours that can be restored, of each timeline those after its branch. */
  async restorableSpans(): Promise<string> {
    return (await readInventory(this.store)).flatMap(({ history, restorableSpans }) => {
      const branch = history.at(-2)?.through ?? 0;
      return restorableSpans.filter(({ to }) => to > branch)
        .map(({ from, to }) => ({ from: Math.max(from, branch), to }));
    })
      .map(({ from, to }) => `${from / hour}-${to / hour}`).join(" ");
  }
}

// Guarantee: BAK-3
Deno.test("the window and the number of full backups span a cluster's timelines", async () => {
  const cases = [
    [95, 1, "10-40 40-70 70-100"],
    [65, 1, "30-40 40-70 70-100"],
    [35, 1, "60-70 70-100"],
    [25, 1, "70-100"],
    [1, 5, "50-70 70-100"],
    [1, 20, "10-40 40-70 70-100"],
  ] as const;
  for (const [hours, keepFullCount, expected] of cases) {
    const archive = new Archive();
    await archive.addChain();
    const planned = await archive.expire(hours, { keepFullCount, isDryRun: true });
    deepEqual(await archive.expire(hours, { keepFullCount }), planned);
    equal(await archive.restorableSpans(), expected);
    equal((await listTimelineRecords(archive.store)).length, expected.split(" ").length);
  }
});

Deno.test("an unlimited window deletes nothing", async () => {
  const archive = new Archive();
  await archive.addChain();
  equal((await archive.expire(Infinity)).deletedCount, 0);
});

// Guarantee: BAK-3
Deno.test("no history loses a time within the window, whichever successors lack backups", async () => {
  const failover = fc.record({ lostHours: fc.nat(19), hasBackups: fc.boolean() });
  const failovers = fc.array(failover, { minLength: 1, maxLength: 3 });
  const property = fc.property(failovers, fc.nat(70), async (failovers, hours) => {
    const archive = new Archive();
    let now = 40;
    let timeline = await archive.add([10, now]);
    for (const { lostHours, hasBackups } of failovers) {
      const [version, promotedAt] = [(now - lostHours) * hour, now * hour];
      const parent = { timeline, version, promotedAt, cause: "failover" } as const;
      timeline = await archive.add([now - lostHours, now + 20], { parent });
      now += 20;
      for (const { name } of hasBackups ? [] : await archive.store.list(`${timeline}/backup/`)) {
        await archive.store.delete(name);
      }
    }
    const window = Array.from({ length: hours + 1 }, (_, age) => (now - age) * hour);
    const restorable = async (): Promise<string[]> =>
      (await readInventory(archive.store)).flatMap(({ folder, restorableSpans }) =>
        window.filter((version) => covers(restorableSpans, version)).map((at) => folder + at)
      );
    const before = await restorable();
    await archive.expire(hours + 0.5);
    deepEqual(await restorable(), before);
  });
  await fc.assert(property, { numRuns: 60 });
});

Deno.test("abandoned copies and lost commits expire, and kept backups stay", async () => {
  const archive = new Archive();
  const source = await archive.add([10, 20]);
  await putPieces(archive.store, [{
    folder: `${source}/kept/year/`,
    from: 0,
    to: 15 * hour,
    job: "a",
  }]);
  await archive.add([21, 30], { source });
  const origin = await archive.add([31, 40], { reason: "commits_lost", origin: source });
  await archive.add([41, 50], { reason: "commits_lost", origin });
  equal((await archive.expire(1, { isSingleTimeline: true })).deletedCount, 0);
  await archive.expire(1);
  equal(await archive.restorableSpans(), "15-15 41-50");
});

// Guarantee: BAK-12
Deno.test("the timeline of another cluster stays", async () => {
  const successors: Record<string, (archive: Archive, old: string) => Promise<string>> = {
    "unrelated": (archive) => archive.add([50, 100]),
    "a clone": (archive, origin) =>
      archive.add([50, 100], { reason: "cloned", origin, clusterId: "c10" }),
    "a restored copy": (archive, source) => archive.add([20, 100], { source }),
    "a primary that went on": (archive, old) => archive.promote(old, [39.5, 50]),
    "a primary that may be idle": (archive, old) => archive.promote(old, [40, 40.125], "failover"),
  };
  for (const [name, add] of Object.entries(successors)) {
    const archive = new Archive();
    await add(archive, await archive.add([10, 40]));
    await archive.expire(0.001);
    match(await archive.restorableSpans(), /^10-40 /, name);
  }
});

// Guarantee: BAK-12
Deno.test("a restored copy leaves the earlier timelines of a running cluster to that cluster", async () => {
  for (const [index, start] of [[0, 39.5], [0, 75], [1, 75], [2, 75]]) {
    const archive = new Archive();
    const chain = await archive.addChain();
    const timeline = await archive.add([start, 100], { source: chain[index] });
    await archive.expire(1, { timeline });
    match(await archive.restorableSpans(), /^10-40 .*40-70 70-100/, `${index} at ${start}`);
    deepEqual((await archive.expire(1, { timeline: chain[2] })).expiredTimelines, [
      chain[1],
      chain[0],
    ]);
  }
});

// Guarantee: BAK-12
Deno.test("the successors of a copy expire their own past, and nothing of its source", async () => {
  const archive = new Archive();
  const [, source] = await archive.addChain();
  await archive.promote(await archive.add([400, 420], { source }), [420, 450]);
  match((await archive.expire(1)).retained.join(), /copy.*--drop-timeline/);
  equal(await archive.restorableSpans(), "10-40 40-70 70-100 440-450");
});

Deno.test("the timeline before two clusters stays until one has been silent for a week", async () => {
  for (const [end, expected] of [[100, /^10-40 /], [300, /^41-90 /]] as const) {
    const archive = new Archive();
    const source = await archive.add([10, 40]);
    await archive.promote(source, [41, 90]);
    await archive.promote(source, [50, end]);
    await archive.expire(1);
    match(await archive.restorableSpans(), expected);
  }
});

Deno.test("the branch point stays restorable until the successor has a backup", async () => {
  const archive = new Archive();
  const timeline = await archive.add([10, 40]);
  const parent = {
    timeline,
    version: 25 * hour,
    promotedAt: 41 * hour,
    cause: "failover",
  } as const;
  const next = await archive.add([25, 60], { parent });
  for (const { name } of await archive.store.list(`${next}/backup/`)) {
    await archive.store.delete(name);
  }
  await archive.expire(1);
  equal(await archive.restorableSpans(), "20-40 25-60");
});

Deno.test("a standby that has passed the branch point retains nothing of the new timeline", async () => {
  const archive = new Archive();
  const timeline = await archive.add([10, 40]);
  await archive.promote(timeline, [39.5, 100], "failover");
  const standby = { clusterId: "ab", publishedAt: 99 * hour, timeline, position: 40 * hour };
  await putStandbyPosition(archive.store, { ...standby, isHeld: false });
  await archive.expire(1);
  equal(await archive.restorableSpans(), "89.5-100");
});

Deno.test("an ended timeline stays until its successor has a verified backup", async () => {
  const archive = new Archive();
  const next = await archive.promote(await archive.add([10, 40]), [40, 60]);
  for (const { name } of await archive.store.list(next)) {
    if (name.endsWith("verified")) await archive.store.delete(name);
  }
  await archive.expire(1);
  equal(await archive.restorableSpans(), "30-40 40-60");
});

Deno.test("a standby keeps its way to the present, until it has been silent for a week", async () => {
  const archive = new Archive();
  const [, timeline, last] = await archive.addChain();
  const standby = { clusterId: "ab", publishedAt: 99 * hour, timeline, position: 55 * hour };
  await putStandbyPosition(archive.store, { ...standby, isHeld: false });
  match((await archive.expire(1)).retained.join(), /standby ab/);
  equal(await archive.restorableSpans(), "50-70 70-100");
  await archive.promote(last, [100, 280]);
  await archive.expire(1);
  equal(await archive.restorableSpans(), "270-280");
});

Deno.test("an expiry that is interrupted at any step can be completed", async () => {
  for (let countMax = 0, isDone = false; !isDone; countMax++) {
    const archive = new Archive();
    const [, , last] = await archive.addChain();
    let count = 0;
    const failing = (name: string): Promise<void> =>
      count++ < countMax
        ? archive.store.delete(name)
        : Promise.reject(new ArchiveError("store_unavailable", "Away"));
    await archive.expire(25, { store: { ...archive.store, delete: failing } })
      .then(() => isDone = true, (error) => ok(error instanceof ArchiveError));
    await archive.expire(25);
    deepEqual((await archive.store.list("")).filter(({ name }) => !name.includes(last)), []);
  }
});
