import { deepEqual, equal, ok } from "node:assert/strict";
import { readLog } from "../../../sharding/backup/log_reader.ts";
import { DrivenReplica, SetClock } from "../../support/sharding/driven_replica.ts";
import { putText } from "../../support/sharding/entry_building.ts";

/** A replica that is written to, and how it is read. */
function driven({ retentionMs = 600_000 } = {}) {
  const leader = new DrivenReplica(new SetClock(), undefined, { retentionMs });
  const { replica, clock } = leader;
  const read = (after: number, through = replica.closedVersion) =>
    readLog({ replica, clock, owner: "test" }, { after, through });
  return { leader, replica, clock, read };
}

Deno.test("readLog() returns every write after a version, up to another one itself", async () => {
  const { leader, clock, read } = driven();
  const versions: number[] = [];
  for (let count = 0; count < 6; count++) {
    clock.micros += 10;
    leader.run(
      putText("a", String(count)),
      count < 5 ? putText("b", "x") : { kind: "delete", key: "a" },
    );
    versions.push(leader.replica.lastVersion);
  }
  // The last entry has two commits, and ends in the middle of its record.
  const whole = await read(versions[2], versions[5] - 1);
  const found = whole?.writes.map(({ key, version }) => `${key} ${version - versions[3]}`);
  deepEqual(found, ["ka -1", "kb 0", "ka 9", "kb 10", "ka 19"]);
  equal(whole?.through, versions[5] - 1);
  const last = await read(versions[5] - 1);
  deepEqual(last?.writes.map(({ key, kind }) => `${key} ${kind}`), ["ka 0"]);
});

Deno.test("readLog() ends with a whole commit once it has read enough", async () => {
  const { leader, clock, read } = driven();
  const text = "x".repeat(1_000_000);
  const versions: number[] = [];
  for (let count = 0; count < 12; count++) {
    clock.micros += 10;
    leader.run(putText(`k${count}`, text));
    versions.push(leader.replica.lastVersion);
  }
  const first = await read(versions[0] - 1);
  equal(first?.writes.length, 9);
  equal(first?.through, versions[8]);
  const rest = await read(first?.through ?? 0);
  equal(rest?.writes.length, 3);
});

Deno.test("readLog() returns nothing where VACUUM may have been", async () => {
  const { leader, replica, clock, read } = driven({ retentionMs: 0 });
  clock.micros += 10;
  leader.run(putText("a", "1"));
  const after = replica.lastVersion;
  for (let count = 0; count < 3; count++) {
    clock.micros += 10;
    leader.run(putText("a", "2"));
  }
  ok(replica.watermark > after);
  equal(await read(after), undefined);
  equal(replica.holders.length, 0);
});

Deno.test("readLog() reads nothing up to a version at which a transaction may still write", async () => {
  const { leader, replica, clock } = driven();
  clock.micros += 10;
  leader.run(putText("a", "1"));
  const through = replica.lastVersion;
  const { store, horizons } = replica;
  const held = { store, horizons, closedVersion: through - 1, hold: replica.hold.bind(replica) };
  const part = await readLog({ replica: held, clock, owner: "" }, { after: 0, through });
  deepEqual(part, { writes: [], through: 0 });
});

Deno.test("readLog() reads nothing, and finds no gap, where its hold has ended and all is still there", async () => {
  const { leader, replica, clock } = driven();
  clock.micros += 10;
  leader.run(putText("a", "1"));
  const { store, horizons, closedVersion: through } = replica;
  let endedCount = 0;
  const hold = (...request: Parameters<typeof replica.hold>) => {
    const held = replica.hold(...request);
    // As a raft snapshot does, and an operator may.
    if (endedCount++ === 0) replica.endHold(Number(held.id));
    return held;
  };
  const reading = { replica: { store, horizons, closedVersion: through, hold }, clock, owner: "" };
  deepEqual(await readLog(reading, { after: 0, through }), { writes: [], through: 0 });
  equal((await readLog(reading, { after: 0, through }))?.writes.length, 1);
});

Deno.test("readLog() reads nothing if the shards are placed meanwhile: their drops are elsewhere then", async () => {
  const { leader, replica, clock } = driven();
  clock.micros += 10;
  leader.run({ kind: "declare", declaration: { action: "drop", prefix: "a" } });
  const span = { after: 0, through: replica.closedVersion };
  const reads = { isPlaced: false };
  const placed = { reads } as never;
  const read = () => readLog({ replica, placed, clock, owner: "" }, span);
  equal((await read())?.changes?.drops.length, 1);
  const reading = read();
  reads.isPlaced = true;
  deepEqual(await reading, { writes: [], through: 0 });
});

Deno.test("readLog() gets half of a saturated thread once it is behind, and little until then", async () => {
  const shareAt = async (lagMicros: number) => {
    const { leader, replica, clock, read } = driven();
    clock.micros += 10;
    leader.run(putText("first", "x"));
    const after = replica.lastVersion;
    clock.micros += lagMicros;
    leader.run(...Array.from({ length: 2_000 }, (_, at) => putText(`k${at}`, "x")));
    // Every step takes time, and requests take 20 ms of each turn of the event loop.
    let ownMs = 0;
    let othersMs = 0;
    clock.monotonicMs = () => (ownMs += 1) + othersMs;
    clock.sleep = () => Promise.resolve(void (othersMs += 20));
    equal((await read(after))?.writes.length, 2_000);
    return ownMs / (ownMs + othersMs);
  };
  const [current, behind] = [await shareAt(1_000_000), await shareAt(10_000_000)];
  ok(current <= 0.25 && Math.abs(behind - 0.5) < 0.1, `${current} and ${behind}`);
});
