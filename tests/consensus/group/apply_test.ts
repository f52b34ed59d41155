import { deepEqual, equal } from "node:assert/strict";
import { latin1Bytes } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/log/mod.ts";
import { GroupApply } from "../../../consensus/group/apply.ts";
import type { Entry } from "../../../consensus/raft/types.ts";
import { groupOf } from "./group_fixture.ts";
import { settle } from "../log_fixture.ts";

/** Entries 1 to 9 are the digits; 5 is a noop. */
function entriesFrom(from: number, to: number): Entry[] {
  const entries: Entry[] = [];
  for (let index = from; index <= to; index++) {
    if (index === 5) {
      entries.push({ index, term: 1, kind: "noop", payload: new Uint8Array(0) });
    } else {
      const payload = latin1Bytes(`\x01\0\0\0\x01\0\0\0${index}`);
      entries.push({ index, term: 1, kind: "command", payload });
    }
  }
  return entries;
}

function open() {
  const told: string[] = [];
  const node = {
    commitIndex: 0,
    /** The entry that this member has proposed. */
    ownIndex: 0,
    entries: (from: number, to: number) => entriesFrom(from, Math.min(to, from + 2)),
  };
  const group = groupOf({ node, options: { replaySliceMs: 5, retryMs: 100 } });
  const apply = new GroupApply(group, {
    proposals: {
      awaits: () => true,
      own: (index) => index === node.ownIndex ? entriesFrom(index, index)[0] : undefined,
      applied: ({ index }, results) => void told.push(`${index}=${results ?? "nothing"}`),
      passed: () => {},
    },
    reads: { applied: () => {} },
  });
  group.run = () => apply.run();
  const { machine, clock, crashes } = group;
  return { node, machine, clock, crashes, apply, told };
}

Deno.test("GroupApply applies committed and durable entries in order, each once", () => {
  const { node, apply, told, machine } = open();
  apply.run();
  deepEqual(told, []);
  node.commitIndex = 3;
  apply.run();
  deepEqual(told, ["1=1:1", "2=2:2", "3=3:3"]);
  node.commitIndex = 7;
  apply.run();
  apply.run();
  deepEqual(told.slice(3), ["4=4:4", "5=nothing", "6=5:6", "7=6:7"]);
  equal(machine.appliedIndex, 7);
});

Deno.test("GroupApply asks the machine before each entry that is not its own member's", async () => {
  const { node, apply, told, machine } = open();
  const gate = Promise.withResolvers<void>();
  machine.onAdmission = () => gate.promise;
  node.ownIndex = 1;
  node.commitIndex = 2;
  apply.run();
  deepEqual(told, ["1=1:1"]);
  apply.run();
  gate.resolve();
  await settle();
  deepEqual(told, ["1=1:1", "2=2:2"]);
});

for (const code of ["disk_full", "io", "corruption"] as const) {
  Deno.test(`GroupApply stands still at ${code}, and goes on once there is none`, async () => {
    const { node, apply, told, machine, clock, crashes } = open();
    machine.onAdmission = () => Promise.reject(new StorageError(code, "Cannot write: planned"));
    node.commitIndex = 2;
    apply.run();
    await settle();
    equal(apply.failure?.code, code);
    apply.run();
    clock.jump(100);
    await settle();
    deepEqual([told, crashes], [[], []]);
    machine.onAdmission = () => undefined;
    clock.jump(100);
    deepEqual([told.length, apply.failure], [2, undefined]);
    equal(clock.timerCount, 0);
  });
}

Deno.test("GroupApply ends the process at any other failure of the machine", async () => {
  const { node, apply, machine, crashes } = open();
  machine.onAdmission = () => Promise.reject(new StorageError("sync_failed", "Cannot sync"));
  node.commitIndex = 1;
  apply.run();
  await settle();
  equal(crashes.length, 1);
});

Deno.test("GroupApply ignores a stalled admission that fails after it has stopped", async () => {
  const { node, apply, machine, crashes, told } = open();
  const stall = Promise.withResolvers<void>();
  machine.onAdmission = () => stall.promise;
  node.commitIndex = 1;
  apply.run();
  apply.stop();
  stall.reject(new StorageError("closed", "Cannot use the engine: it was closed"));
  await settle();
  deepEqual([told, crashes], [[], []]);
});

Deno.test("GroupApply lets others run after a while", async () => {
  const { node, apply, told, machine, clock } = open();
  machine.onApply = () => clock.jump(4);
  node.commitIndex = 9;
  apply.run();
  equal(told.length < 9, true);
  await settle();
  equal(told.length, 9);
});

Deno.test("GroupApply pauses for a raft snapshot, and goes on behind the machine's last entry", async () => {
  const { node, apply, told, machine } = open();
  const gate = Promise.withResolvers<void>();
  machine.onAdmission = () => gate.promise;
  node.commitIndex = 4;
  apply.run();
  let isPaused = false;
  const paused = apply.pause().then(() => isPaused = true);
  await settle();
  equal(isPaused, false);
  gate.resolve();
  await paused;
  machine.onAdmission = () => undefined;
  machine.skip({ index: 6, term: 1 });
  node.commitIndex = 7;
  apply.run();
  deepEqual(told, []);
  apply.resume();
  deepEqual(told, ["7=1:7"]);
});

Deno.test("GroupApply stops before an entry that meets damage, and applies it once that is gone", () => {
  const { node, apply, told, machine, clock, crashes } = open();
  machine.onApply = ({ index }) => {
    if (index === 2) throw new StorageError("corruption", "Cannot read: planned");
  };
  node.commitIndex = 4;
  apply.run();
  clock.jump(100);
  deepEqual([told, apply.failure?.code, crashes], [["1=1:1"], "corruption", []]);
  machine.onApply = () => {};
  clock.jump(100);
  deepEqual([told.length, apply.failure], [4, undefined]);
});

Deno.test("GroupApply answers a long entry after its last slice, and rolls it back for a pause", async () => {
  const { node, apply, told, machine, clock } = open();
  let endedCount = 0;
  clock.yield = () => Promise.resolve();
  Object.assign(machine, {
    *applyInSlices(entry: Entry) {
      try {
        yield;
        yield;
        return machine.apply(entry);
      } finally {
        endedCount++;
      }
    },
  });
  node.commitIndex = 2;
  apply.run();
  await apply.pause();
  deepEqual([told.length, machine.appliedIndex, endedCount], [0, 0, 1]);
  apply.resume();
  await settle();
  deepEqual([told.length, machine.appliedIndex, endedCount], [2, 2, 3]);
});
