import { deepEqual, equal, rejects } from "node:assert/strict";
import { GroupHost } from "../../../consensus/group/host.ts";
import { openCore, type OpenedCore } from "../../../consensus/group/opening.ts";
import type { StateMachine } from "../../../consensus/group/state_machine.ts";
import { WitnessMachine } from "../../../consensus/group/witness_machine.ts";
import type { Membership } from "../../../consensus/raft/types.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { StorageError } from "../../../storage/log/mod.ts";
import { MemoryDisk } from "../../support/storage/memory_disk.ts";
import { votersOf } from "./group_fixture.ts";
import type { OpenedLog } from "../log_fixture.ts";
import { entryOf, openLog, settle } from "../log_fixture.ts";
import { TextMachine } from "../text_machine.ts";

/** A log as it was before there were members: entries 1 to `count` hold one command each. */
async function logOf(count: number, commit = 0): Promise<OpenedLog> {
  const opened = await openLog(new MemoryDisk(), { segmentSizeBytes: 4_096 });
  const hardState = { term: 2, vote: 1, commit };
  if (count > 0) await opened.log.append([{ kind: "hardState", groupId: 2, hardState }]);
  for (let index = 1; index <= count; index++) {
    const text = `\x01\0\0\0\x05\0\0\0text${index}`;
    await opened.log.append([{ ...entryOf(index, text), term: 2 }]);
  }
  return opened;
}

function hostOver({ log, clock }: OpenedLog) {
  const config = { nodeId: 1, log, clock, random: new SeededRandom(1), logger: silentLogger };
  return { ...config, onFatal: () => {} };
}

function coreOver(
  opened: OpenedLog,
  machine: StateMachine<string>,
  initialMembership: Membership | undefined = votersOf(1),
): Promise<OpenedCore> {
  return openCore(hostOver(opened), { groupId: 2, machine, initialMembership });
}

function openAlone(opened: OpenedLog, machine: StateMachine<string>) {
  const host = new GroupHost(hostOver(opened));
  return host.openGroup({ groupId: 2, machine, initialMembership: votersOf(1) });
}

Deno.test("a new group's membership is durable before it does anything", async () => {
  const opened = await logOf(0);
  const { node } = await coreOver(opened, new TextMachine(), votersOf(3, 1, 2));
  deepEqual(node.membership, votersOf(1, 2, 3));
  deepEqual(opened.log.storedLog(2).memberships, [{ index: 0, membership: votersOf(1, 2, 3) }]);
  equal(opened.log.storedLog(2).hardState, undefined);
  await opened.log.close();
});

Deno.test("a membership that is in the log holds, whatever a later start is told", async () => {
  const opened = await logOf(0);
  await coreOver(opened, new TextMachine(), votersOf(1, 2, 3));
  const { node } = await coreOver(opened, new TextMachine(), votersOf(1));
  deepEqual(node.membership, votersOf(1, 2, 3));
  await opened.log.close();
});

Deno.test("a member that joins knows no membership before a leader tells it", async () => {
  const opened = await logOf(0);
  const { node } = await openCore(hostOver(opened), { groupId: 2, machine: new TextMachine() });
  deepEqual(node.membership.voters, []);
  await opened.log.close();
});

Deno.test("a folder of before there were members opens as a lone voter, and lacks nothing", async () => {
  const opened = await logOf(6);
  const machine = new TextMachine();
  machine.skip({ index: 4, term: 2 });
  machine.durableIndex = 4;
  const group = await openAlone(opened, machine);
  deepEqual([machine.texts, group.statistics().replayedCount], [["text5", "text6"], 2]);
  deepEqual([group.isLeader, group.term, group.membership], [true, 3, votersOf(1)]);
  await group.close();
  await opened.log.close();
});

Deno.test("what one entry may hold is bounded by what the log takes at once", async () => {
  const opened = await logOf(0);
  const { options } = await coreOver(opened, new TextMachine());
  equal(options.entrySizeBytesMax, opened.log.payloadSizeBytesMax - 8);
  await opened.log.close();
});

Deno.test("a replay lets others run", async () => {
  const opened = await logOf(6);
  const machine = new TextMachine();
  machine.onApply = () => opened.clock.jump(3);
  let yieldCount = 0;
  const { clock } = opened;
  const yieldOf = clock.yield.bind(clock);
  clock.yield = () => {
    yieldCount++;
    return yieldOf();
  };
  const group = await openAlone(opened, machine);
  equal(machine.texts.length, 6);
  equal(yieldCount >= 2, true);
  await group.close();
  await opened.log.close();
});

Deno.test("a lone voter whose machine has no room for what the log holds does not open", async () => {
  const opened = await logOf(1);
  const machine = new TextMachine();
  machine.onAdmission = () => Promise.reject(new StorageError("disk_full", "Cannot flush"));
  await rejects(openAlone(opened, machine), { code: "disk_full" });
  await opened.log.close();
  equal(opened.clock.timerCount, 0);
});

Deno.test("a lone voter opens though its log needs damaged data, and leads once that is readable", async () => {
  const opened = await logOf(3);
  const machine = new TextMachine();
  machine.onApply = ({ index }) => {
    if (index === 2) throw new StorageError("corruption", "Cannot read: planned");
  };
  const group = await openAlone(opened, machine);
  deepEqual([machine.texts.length, group.isLeader], [1, false]);
  machine.onApply = () => {};
  opened.clock.jump(200);
  await settle();
  deepEqual([machine.texts.length, group.isLeader], [3, true]);
  await group.close();
  await opened.log.close();
});

const strangers = [
  { name: "a machine ahead of the log", count: 3, appliedIndex: 4, commit: 0 },
  { name: "a machine with data and an empty log", count: 0, appliedIndex: 1, commit: 0 },
  { name: "a log that lost what was committed", count: 3, appliedIndex: 2, commit: 4 },
];
for (const { name, count, appliedIndex, commit } of strangers) {
  Deno.test(`a group does not open with ${name}`, async () => {
    const opened = await logOf(count, commit);
    const machine = new TextMachine();
    machine.skip({ index: appliedIndex, term: 2 });
    await rejects(coreOver(opened, machine), { code: "corruption" });
    await opened.log.close();
  });
}

Deno.test("a group does not open where its log begins behind what the machine has", async () => {
  const opened = await openLog(new MemoryDisk());
  const hardState = { term: 2, vote: 1, commit: 0 };
  await opened.log.append([{ kind: "hardState", groupId: 2, hardState }, entryOf(5, "x")]);
  const machine = new TextMachine();
  machine.skip({ index: 3, term: 1 });
  await rejects(coreOver(opened, machine), { code: "corruption" });
  await opened.log.close();
});

Deno.test("a witness begins where its log begins", async () => {
  const opened = await logOf(0);
  const membership = { ...votersOf(1, 2, 3), witnesses: [1] };
  await opened.log.append([{ kind: "base", groupId: 2, index: 40, term: 3, membership }]);
  const hardState = { term: 3, vote: 0, commit: 40 };
  await opened.log.append([{ kind: "hardState", groupId: 2, hardState }]);
  const machine = new WitnessMachine<string>();
  await coreOver(opened, machine);
  deepEqual([machine.appliedIndex, machine.appliedTerm], [40, 3]);
  await opened.log.close();
});

Deno.test("a group whose floor rises counts on no entry that it has not applied", async () => {
  const opened = await logOf(2);
  let isForgotten = false;
  const machine = Object.assign(new TextMachine(), {
    discardLeaderPayload: () => isForgotten = true,
  });
  const config = { groupId: 2, machine, initialMembership: votersOf(1, 2, 3) };
  const group = await new GroupHost(hostOver(opened)).openGroup(config);
  const waiting = group.whenApplied(3, { deadlineMs: Infinity });
  group.fence(50);
  equal(isForgotten, true);
  await rejects(waiting, { code: "not_leader" });
  await group.close();
  await opened.log.close();
});

Deno.test("a lone voter that lacks its floor opens, and does not lead", async () => {
  const opened = await logOf(2);
  const group = await new GroupHost(hostOver(opened)).openGroup({
    groupId: 2,
    machine: new TextMachine(),
    initialMembership: votersOf(1),
    floor: { index: 3, term: 2 },
  });
  await settle();
  deepEqual([group.role, group.term], ["follower", 2]);
  await group.close();
  await opened.log.close();
});
