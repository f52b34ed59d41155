import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { DiskError, SeededRandom } from "../../../storage/env/mod.ts";
import { NodeLog } from "../../../consensus/log/node_log.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import {
  clockAtZero,
  copyOf,
  entryOf,
  FaultDisk,
  openLog,
  readAll,
  settle,
  textsOf,
} from "../log_fixture.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { LogLife } from "./log_model.ts";

const hardState = { term: 3, vote: 1, commit: 9 };

Deno.test("NodeLog keeps groups apart, entries and hard state", async () => {
  const disk = new MemoryDisk();
  const { log } = await openLog(disk);
  await log.append([
    entryOf(1, "a", 2),
    entryOf(1, "b", 3),
    { kind: "hardState", groupId: 3, hardState },
    entryOf(2, "c", 2),
  ]);
  const check = (found: typeof log) => {
    deepEqual([textsOf(found, 2), textsOf(found, 3)], [["1:a", "2:c"], ["1:b"]]);
    deepEqual([found.storedLog(2).hardState, found.storedLog(3).hardState], [undefined, hardState]);
    const { base, lastIndex } = found.storedLog(2);
    deepEqual([base.index, lastIndex, found.storedLog(4).lastIndex], [0, 2, 0]);
    deepEqual([2, 3].map((index) => found.storedLog(2).termOf(index)), [1, undefined]);
  };
  check(log);
  await log.close();
  const again = await openLog(disk);
  check(again.log);
  await again.log.close();
  equal(disk.openFileCount, 0);
});

Deno.test("an entry whose index is there replaces it and all behind it, then and at reopening", async () => {
  const disk = new MemoryDisk();
  const { log } = await openLog(disk);
  for (let index = 1; index <= 12; index++) await log.append([entryOf(index, "x".repeat(99))]);
  await log.append([{ ...entryOf(2, "new"), term: 2 }]);
  deepEqual(textsOf(log).map((text) => text.slice(0, 5)), ["1:xxx", "2:new"]);
  await log.close();
  const again = await openLog(disk);
  deepEqual(textsOf(again.log).map((text) => text.slice(0, 5)), ["1:xxx", "2:new"]);
  equal(again.log.storedLog(2).termOf(2), 2);
  await again.log.append([{ ...entryOf(3, "next"), term: 2 }]);
  await again.log.close();
});

Deno.test("entriesOf() yields the entries that were durable when it began", async () => {
  const { log } = await openLog(new MemoryDisk());
  await log.append([entryOf(1, "a"), entryOf(2, "b"), entryOf(3, "c")]);
  const entries = log.entriesOf(2, 2);
  equal(entries.next().value?.index, 2);
  await log.append([entryOf(4, "d")]);
  equal(entries.next().value?.index, 3);
  equal(entries.next().done, true);
  equal([...log.entriesOf(2, 5)].length, 0);
  await log.close();
});

Deno.test("entriesOf() never hands out bytes that have changed since the log was opened", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk);
  await log.append([entryOf(1, "right")]);
  const path = "log/0000000000000001.log";
  const bytes = readAll(disk, path);
  bytes[64 + 32 + 6] ^= 1;
  const file = disk.open(path, "modify");
  file.writeSync(bytes, 0);
  file.close();
  throws(() => [...log.entriesOf(2, 1)], { code: "corruption" });
  await log.close();
});

Deno.test("append() takes the largest record that fits a segment, and refuses a larger one", async () => {
  const { log } = await openLog(new MemoryDisk());
  const largest = log.payloadSizeBytesMax;
  await rejects(log.append([entryOf(1, "x".repeat(largest + 1))]), { code: "proposal_too_large" });
  await log.append([entryOf(1, "x".repeat(largest))]);
  equal(textsOf(log)[0].length, largest + 2);
  await log.close();
  await rejects(log.append([entryOf(2, "late")]), { code: "stopped" });
});

Deno.test("groups that append again once they hear share each sync", async () => {
  const { log } = await openLog(new MemoryDisk());
  const write = async (groupId: number) => {
    for (let index = 1; index <= 5; index++) {
      await log.append([{ ...entryOf(index, "x"), groupId }]);
    }
  };
  // The first comes alone: the others wait for its sync, and share all that follow.
  await Promise.all([2, 3, 4, 5].map(write));
  equal(log.statistics().syncCount, 6);
  await log.close();
});

Deno.test("a log goes on when its segments are made larger", async () => {
  const disk = new MemoryDisk();
  const small = await openLog(disk);
  await small.log.append([entryOf(1, "small")]);
  await small.log.close();
  const { log } = await openLog(disk, { segmentSizeBytes: 8_192 });
  await log.append([entryOf(2, "x".repeat(5_000))]);
  await log.close();
  const again = await openLog(disk);
  equal(textsOf(again.log).length, 2);
  await again.log.close();
});

Deno.test("FORMAT.md: the worked example of a log is what is written", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk);
  await log.append([
    { kind: "hardState", groupId: 2, hardState: { term: 1, vote: 1, commit: 0 } },
  ]);
  await log.append([entryOf(1, "hello")]);
  const bytes = readAll(copyOf(disk, "log"), "log/0000000000000001.log");
  const document = Deno.readTextFileSync(new URL("../../../storage/FORMAT.md", import.meta.url));
  const example = document.split("<!-- log example:")[1].split("```")[1];
  const rows = [...example.matchAll(/^ *(\d+) {2}((?:[0-9a-f]{2} )*[0-9a-f]{2})(?: {2}|$)/gm)];
  let end = 0;
  for (const [, at, hex] of rows) {
    equal(end, Number(at));
    const shown = hex.split(" ");
    deepEqual(shown, bytes.subarray(end, end + shown.length).toHex().match(/../g));
    end += shown.length;
  }
  equal(end, 176);
  await log.close();
});

Deno.test("open() makes the folder, durable in its parent", async () => {
  const disk = new FaultDisk();
  disk.createDirectory("data");
  const synced: string[] = [];
  disk.onSync = (path) => {
    synced.push(path);
  };
  const log = await NodeLog.open({
    disk,
    directory: "data/log",
    clock: clockAtZero(),
    logger: { log() {} },
    options: { segmentSizeBytes: 1_024 },
    onFatal() {},
  });
  equal(synced[0], "data");
  await log.close();
});

for (const isWitness of [false, true]) {
  const who = isWitness ? "a machine that keeps nothing" : "a machine";
  Deno.test(
    `a log under ${who} is what a model says, over truncation, raft snapshots, failures and power cuts`,
    withShare({ few: 50, sweep: Infinity }, async (share) => {
      const counts: LogLife["counts"] = {
        snapshots: 0,
        failedInstalls: 0,
        replaced: 0,
        divergentBases: 0,
        cuts: 0,
        refused: 0,
        fatal: 0,
      };
      for (const seed of share.of(numbersTo(300))) {
        const life = new LogLife(new SeededRandom(seed), { isWitness });
        let disk = new FaultDisk();
        for (let start = 0; start < 6; start++) disk = await life.live(disk, `start ${start}`);
        for (const name of Object.keys(counts) as (keyof typeof counts)[]) {
          counts[name] += life.counts[name];
        }
      }
      const rare = isWitness ? { ...counts, failedInstalls: Infinity } : counts;
      const isEnough = Object.values(rare).every((count) => count > 15);
      if (share.isWhole) ok(isEnough, JSON.stringify(counts));
    }),
  );
}

Deno.test("a vote that becomes durable while a segment goes is not written over by the one before", async () => {
  const disk = new FaultDisk();
  const { log } = await openLog(disk);
  await log.append([{ kind: "hardState", groupId: 2, hardState: { term: 1, vote: 1, commit: 0 } }]);
  for (let index = 1; index <= 9; index++) await log.append([entryOf(index, "x".repeat(200))]);
  await settle();
  const hardState = { term: 2, vote: 3, commit: 6 };
  const voted = log.append([{ kind: "hardState", groupId: 2, hardState }]);
  // The oldest segment may go now: what it says of the group is written anew, behind the vote.
  log.truncate(2, 6);
  await voted;
  await settle();
  equal(disk.exists("log/0000000000000001.log"), false);
  deepEqual(log.storedLog(2).hardState, hardState);
  await log.close();
  const again = await openLog(disk);
  deepEqual(again.log.storedLog(2).hardState, hardState);
  await again.log.close();
});

Deno.test("isShort says that half a segment is all that is left, until the disk has room again", async () => {
  const disk = new FaultDisk();
  const { log, clock } = await openLog(disk);
  disk.onWrite = (path) => {
    if (path.endsWith(".tmp")) throw new DiskError("disk_full", "Cannot write: full");
  };
  const text = "x".repeat(200);
  await log.append([entryOf(1, text)]);
  equal(log.storedLog(2).isShort, false);
  for (const index of [2, 3]) await log.append([entryOf(index, text)]);
  await settle();
  equal(log.storedLog(2).isShort, true);
  await log.append([entryOf(4, "what gives room")]);
  disk.onWrite = () => {};
  // Nobody appends meanwhile.
  clock.jump(1_000);
  await settle();
  equal(log.storedLog(2).isShort, false);
  await log.close();
});
