import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/errors.ts";
import { GroupProposals } from "../../../consensus/group/proposals.ts";
import type { Entry } from "../../../consensus/raft/types.ts";
import { StorageError } from "../../../storage/log/mod.ts";
import { TestCluster } from "../cluster_fixture.ts";
import { groupOf, votersOf } from "./group_fixture.ts";
import { settle } from "../log_fixture.ts";

function open(entryPaceMs = 0) {
  const offered: Entry[] = [];
  const node = {
    commitIndex: 0,
    term: 1,
    /** Term of every entry in the log. */
    logTerm: 1,
    isVoter: true,
    lacksRoom: false,
    leaderId: 1,
    transferTarget: undefined as number | undefined,
    membership: votersOf(1, 2, 3),
    termOf: () => node.logTerm,
    propose: (payload: Uint8Array): Entry | undefined => {
      if (!node.isVoter) return undefined;
      const index = (offered.at(-1)?.index ?? 0) + 1;
      offered.push({ index, term: node.term, kind: "command", payload });
      return offered.at(-1);
    },
  };
  const log = { shortage: undefined };
  const group = groupOf({ node, log, options: { entryPaceMs, inFlightEntryCountMax: 3 } });
  group.isLeading = true;
  const proposals = new GroupProposals(group);
  group.run = () => proposals.startNext();
  const propose = (text: string, deadlineMs = Infinity) =>
    proposals.propose((out) => out.latin1(text), { deadlineMs });
  const { machine, clock, crashes } = group;
  return { group, node, machine, clock, crashes, offered, proposals, propose };
}

type Opened = ReturnType<typeof open>;

/** Proposes one batch for each text. */
async function proposeEach(opened: Opened, texts: string[]): Promise<Promise<string>[]> {
  const proposed: Promise<string>[] = [];
  for (const text of texts) {
    proposed.push(opened.propose(text));
    await settle();
  }
  return proposed;
}

function end({ proposals }: Opened): void {
  proposals.stop(new ConsensusError("stopped", "closed"));
  proposals.abandonAll("closed");
}

Deno.test("entries start until enough are in flight, then proposals gather", async () => {
  const opened = open();
  const proposed = await proposeEach(opened, ["a", "b", "c", "d", "e"]);
  equal(opened.offered.length, 3);
  opened.node.commitIndex = 1;
  opened.proposals.startNext();
  equal(opened.offered.length, 4);
  for (const [at, results] of [["1:a"], ["2:b"], ["3:c"], ["4:d", "5:e"]].entries()) {
    opened.proposals.applied({ index: at + 1, term: 1 }, results);
  }
  deepEqual(await Promise.all(proposed), ["1:a", "2:b", "3:c", "4:d", "5:e"]);
  equal(opened.proposals.waitingBytes, 0);
  end(opened);
  equal(opened.clock.timerCount, 0);
});

Deno.test("another entry follows one that is not committed only after a while", async () => {
  const opened = open(2);
  const proposed = await proposeEach(opened, ["a", "b", "c"]);
  equal(opened.offered.length, 1);
  opened.clock.jump(2);
  equal(opened.offered.length, 2);
  opened.node.commitIndex = 2;
  const next = opened.propose("d");
  await settle();
  equal(opened.offered.length, 3);
  end(opened);
  for (const promise of [...proposed, next]) await rejects(promise, { code: "outcome_unknown" });
});

Deno.test("an entry of a later term rules out all of an earlier one at or behind it", async () => {
  const opened = open();
  const [a, b, c] = await proposeEach(opened, ["a", "b", "c"]);
  opened.proposals.lost("node 2 leads");
  opened.proposals.applied({ index: 1, term: 1 }, ["1:a"]);
  equal(await a, "1:a");
  opened.proposals.applied({ index: 2, term: 2 }, undefined);
  await rejects(b, { code: "proposal_dropped" });
  await rejects(c, { code: "proposal_dropped" });
  deepEqual([opened.proposals.droppedCount, opened.proposals.inFlightCount], [2, 0]);
  end(opened);
});

Deno.test("an entry that is committed after its leader was replaced gets its result", async () => {
  const opened = open();
  const [a] = await proposeEach(opened, ["a"]);
  opened.proposals.lost("a new election");
  equal(opened.proposals.own(1)?.index, 1);
  opened.proposals.applied({ index: 1, term: 1 }, ["1:a"]);
  equal(await a, "1:a");
  end(opened);
});

Deno.test("own() is the next entry of this member's, of the very term that is in the log", async () => {
  const opened = open();
  const [a, b] = await proposeEach(opened, ["a", "b"]);
  opened.node.logTerm = 2;
  equal(opened.proposals.own(1), undefined);
  opened.node.logTerm = 1;
  equal(opened.proposals.own(2), undefined);
  equal(opened.proposals.own(1)?.kind, "command");
  opened.proposals.applied({ index: 1, term: 1 }, ["1:a"]);
  equal(opened.proposals.own(2)?.index, 2);
  equal(await a, "1:a");
  end(opened);
  await rejects(b, { code: "outcome_unknown" });
});

Deno.test("a raft snapshot that goes past an entry leaves its outcome unknown", async () => {
  const opened = open();
  const [a, b] = await proposeEach(opened, ["a", "b"]);
  opened.proposals.lost("node 2 leads");
  opened.proposals.passed(1);
  await rejects(a, { code: "outcome_unknown" });
  opened.proposals.applied({ index: 2, term: 1 }, ["2:b"]);
  equal(await b, "2:b");
  end(opened);
});

Deno.test("proposals that gather when the leadership is lost are refused", async () => {
  const opened = open();
  opened.node.transferTarget = 2;
  const [a] = await proposeEach(opened, ["a"]);
  opened.proposals.lost("node 2 leads");
  await rejects(a, { code: "not_leader", message: /node 2 leads/ });
  deepEqual(opened.machine.steps, []);
  end(opened);
});

Deno.test("after the leadership is lost, entries without waiters are forgotten", async () => {
  const opened = open();
  const a = opened.propose("a", 100);
  await settle();
  opened.proposals.lost("node 2 leads");
  equal(opened.proposals.expire(100), true);
  equal(opened.proposals.expire(101), false);
  await rejects(a, { code: "outcome_unknown" });
  deepEqual([opened.proposals.inFlightCount, opened.proposals.waitingBytes], [0, 0]);
  end(opened);
});

Deno.test("entries that the log refuses are abandoned, newest first, and their proposals refused", async () => {
  const opened = open();
  const [a, b, c] = await proposeEach(opened, ["a", "b", "c"]);
  opened.proposals.refused(2, new ConsensusError("disk_full", "full"));
  await rejects(b, { code: "disk_full" });
  await rejects(c, { code: "disk_full" });
  deepEqual(opened.machine.steps, ["seal", "seal", "seal", "abandon", "abandon"]);
  opened.proposals.applied({ index: 1, term: 1 }, ["1:a"]);
  equal(await a, "1:a");
  end(opened);
});

Deno.test("a proposal does not overtake an entry that the log has refused", async () => {
  const opened = open();
  opened.node.membership = votersOf(1);
  const proposed = await proposeEach(opened, ["a", "b"]);
  const outcomes = Promise.all(proposed.map((promise) => promise.catch(({ code }) => code)));
  opened.proposals.refused(1, new ConsensusError("disk_full", "full"));
  opened.proposals.startNext();
  deepEqual([lastTexts(opened), opened.proposals.rejectionCount], [["a"], 2]);
  deepEqual(await outcomes, ["disk_full", "disk_full"]);
  end(opened);
});

Deno.test("a leader that was removed abandons its sealed entry, and refuses the proposal", async () => {
  const opened = open();
  opened.node.isVoter = false;
  await rejects(opened.propose("a"), { code: "not_leader" });
  deepEqual(opened.machine.steps, ["seal", "abandon"]);
  end(opened);
});

Deno.test("a machine that cannot seal ends the process, and the proposal's outcome is not known", async () => {
  const opened = open();
  opened.machine.sealHeader = () => {
    throw new Error("planned");
  };
  const failed = rejects(opened.propose("a"), { code: "outcome_unknown" });
  let thrown: unknown;
  try {
    opened.proposals.startNext();
  } catch (error) {
    thrown = error;
  }
  await failed;
  equal(String(thrown), "Error: planned");
  end(opened);
});

Deno.test("while members lack room, everything but upkeep is refused, even during a transfer", async () => {
  const opened = open();
  const [first] = await proposeEach(opened, ["a"]);
  opened.node.lacksRoom = true;
  for (const transferTarget of [undefined, 2]) {
    opened.node.transferTarget = transferTarget;
    const refused = opened.propose("b");
    opened.proposals.startNext();
    await rejects(refused, { code: "disk_full" });
  }
  opened.node.transferTarget = undefined;
  const upkeep = opened.proposals.propose((out) => out.latin1("c"), {
    deadlineMs: Infinity,
    isUpkeep: true,
  });
  await settle();
  opened.node.lacksRoom = false;
  const [after] = await proposeEach(opened, ["d"]);
  equal(opened.offered.length, 3);
  for (const [at, text] of ["a", "c", "d"].entries()) {
    opened.proposals.applied({ index: at + 1, term: 1 }, [text]);
  }
  deepEqual(await Promise.all([first, upkeep, after]), ["a", "c", "d"]);
  end(opened);
});

Deno.test("a leader without followers has one entry in flight, however long that takes", async () => {
  const opened = open();
  opened.node.membership = votersOf(1);
  const proposed = await proposeEach(opened, ["a", "b", "c"]);
  deepEqual([opened.offered.length, opened.clock.timerCount], [1, 0]);
  opened.node.commitIndex = 1;
  opened.proposals.startNext();
  equal(opened.offered.length, 2);
  end(opened);
  for (const promise of proposed) await promise.catch(() => {});
});

for (
  const { code, answer } of [
    { code: "disk_full", answer: "disk_full" },
    { code: "io", answer: "machine_failed" },
    { code: "corruption", answer: "machine_failed" },
  ] as const
) {
  Deno.test(`a machine that refuses with ${code} has proposals refused with ${answer}`, async () => {
    const { propose, machine, crashes } = open();
    machine.onAdmission = () => {
      throw new StorageError(code, "planned");
    };
    await rejects(propose("a"), { code: answer });
    deepEqual(crashes, []);
  });
}

Deno.test("a machine that fails in any other way ends the process", async () => {
  for (const failure of [new StorageError("sync_failed", "planned"), new Error("planned")]) {
    const opened = open();
    const crashes: unknown[] = [];
    opened.group.crash = (error) => {
      crashes.push(error);
      end(opened);
    };
    opened.machine.onAdmission = () => Promise.reject(failure);
    await rejects(opened.propose("a"), { code: "stopped" });
    deepEqual(crashes, [failure]);
  }
});

const smallSegments = { segmentSizeBytes: 4_096, logSizeBytesMax: 1_048_576 };
const long = "x".repeat(1_000);

/** Two data nodes and a witness, one data node away, and the witness's disk full. */
async function fullWitness(cluster: TestCluster) {
  await cluster.propose("a");
  const leader = await cluster.led();
  const [other] = cluster.running.filter((node) => node !== leader && node.witness === undefined);
  const witness = cluster.nodes.get(3);
  ok(witness !== undefined);
  cluster.crash(other.nodeId);
  await cluster.pass(2_000);
  witness.disk.capacityBytes = witness.disk.usedBytes();
  const taken: string[] = [];
  const codes = new Set<string>();
  for (const text of Array.from({ length: 20 }, (_, at) => `b${at}`)) {
    await cluster.proposeTo(leader, text + long).then(
      () => taken.push(text + long),
      ({ code }) => codes.add(code),
    );
    await cluster.pass(50);
  }
  deepEqual([...codes], ["disk_full"], "every refused write is answered");
  ok(taken.length > 0 && taken.length < 10, `${taken.length} were taken`);
  return { leader, other, witness, taken: ["a", ...taken] };
}

const twoAndWitness = { count: 3, witnesses: [3], log: smallSegments };

Deno.test("a full witness has writes refused while a data node is away, until there is room", () =>
  TestCluster.run(twoAndWitness, async (cluster) => {
    const { leader, other, witness, taken } = await fullWitness(cluster);
    const upkeep = leader.group.propose((out) => out.latin1("upkeep"), {
      ...cluster.deadline(leader),
      isUpkeep: true,
    });
    await upkeep;
    witness.disk.capacityBytes = Infinity;
    await cluster.pass(2_000);
    await cluster.proposeTo(leader, "c");
    await cluster.start(other.nodeId);
    deepEqual(await cluster.settled(), [...taken, "upkeep", "c"]);
  }));

Deno.test("a full witness has writes refused until the data node that is away returns", () =>
  TestCluster.run(twoAndWitness, async (cluster) => {
    const { leader, other, witness, taken } = await fullWitness(cluster);
    await cluster.start(other.nodeId);
    await cluster.pass(2_000);
    await cluster.proposeTo(leader, "c");
    witness.disk.capacityBytes = Infinity;
    deepEqual(await cluster.settled(), [...taken, "c"]);
  }));

Deno.test("a full witness has writes refused until the data node that is away is removed", () =>
  TestCluster.run(twoAndWitness, async (cluster) => {
    const { leader, witness, taken } = await fullWitness(cluster);
    const target = { voters: [leader.nodeId], learners: [], witnesses: [] };
    await leader.group.changeMembership(target, cluster.deadline(leader));
    await cluster.proposeTo(leader, "c");
    deepEqual(leader.machine.texts, [...taken, "c"]);
    witness.disk.capacityBytes = Infinity;
  }));

/** Has the machine prepare headers: each waits for the next of the returned answers. */
function preparing(opened: Opened) {
  const asked: (PromiseWithResolvers<void> & { count: number; isUsable: boolean })[] = [];
  Object.assign(opened.machine, {
    prepareHeader: (count: number) => {
      const request = { ...Promise.withResolvers<void>(), count, isUsable: true };
      asked.push(request);
      return { ready: request.promise, select: () => request.isUsable };
    },
  });
  return asked;
}

function lastTexts({ offered }: Opened): string[] {
  return offered.map(({ payload }) => String.fromCharCode(...payload.slice(-1)));
}

Deno.test("a bounded number of headers is prepared at once, and entries keep the order of their batches", async () => {
  const opened = open();
  const asked = preparing(opened);
  const proposed = await proposeEach(opened, ["a", "b", "c", "d", "e"]);
  equal(asked.length, 3);
  asked[2].resolve();
  asked[1].reject(new ConsensusError("unreachable", "nobody answers"));
  await settle();
  equal(opened.offered.length, 0);
  asked[0].resolve();
  await rejects(proposed[1], { code: "unreachable" });
  for (const behind of proposed.slice(2)) await rejects(behind, { code: "unreachable" });
  deepEqual([lastTexts(opened), asked.map(({ count }) => count)], [["a"], [1, 1, 1]]);
  end(opened);
  for (const promise of proposed) await rejects(promise);
});

Deno.test("a header that cannot follow the previous one is requested again, together with all later ones", async () => {
  const opened = open();
  const asked = preparing(opened);
  const proposed = await proposeEach(opened, ["a", "b", "c"]);
  asked[1].isUsable = false;
  for (const { resolve } of asked) resolve();
  await settle();
  deepEqual([lastTexts(opened), asked.length], [["a"], 5]);
  for (const { resolve } of asked) resolve();
  await settle();
  deepEqual(lastTexts(opened), ["a", "b", "c"]);
  end(opened);
  for (const promise of proposed) await rejects(promise);
});

Deno.test("a batch that needs a new header is not admitted again, so upkeep and readers behind it go on", async () => {
  for (const isUsable of [true, false]) {
    const opened = open();
    const asked = preparing(opened);
    const proposed = await proposeEach(opened, ["a", "b"]);
    const options = { deadlineMs: Infinity, isUpkeep: true };
    proposed.push(opened.proposals.propose((out) => out.latin1("u"), options));
    await settle();
    // The machine now takes nothing more until the upkeep is applied.
    Object.assign(opened.machine, { admission: () => new Promise(() => {}) });
    asked[1].isUsable = isUsable;
    for (let turn = 0; turn < 2; turn++) {
      for (const { resolve } of asked) resolve();
      await settle();
    }
    const texts = lastTexts(opened);
    end(opened);
    for (const promise of proposed) await rejects(promise);
    deepEqual(texts, ["a", "b", "u"], `usable: ${isUsable}`);
  }
});

Deno.test("upkeep overtakes ordinary batches, but no earlier upkeep", async () => {
  const opened = open();
  const proposed = [opened.propose("a")];
  for (const text of ["u", "v", "w"]) {
    const options = { deadlineMs: Infinity, isUpkeep: true };
    proposed.push(opened.proposals.propose((out) => out.latin1(text), options));
  }
  for (let turn = 0; turn < proposed.length; turn++) {
    await settle();
    opened.node.commitIndex = opened.offered.length;
    opened.proposals.startNext();
  }
  const texts = lastTexts(opened);
  end(opened);
  for (const promise of proposed) await rejects(promise);
  deepEqual(texts, ["u", "v", "w", "a"]);
});

Deno.test("upkeep goes on at once when the machine refuses the batches behind it", async () => {
  for (const texts of [[], ["a"]]) {
    const opened = open();
    const asked = preparing(opened);
    const options = { deadlineMs: Infinity, isUpkeep: true };
    const upkeep = opened.proposals.propose((out) => out.latin1("u"), options);
    const refusals = (await proposeEach(opened, texts))
      .map((promise) => rejects(promise, { code: "disk_full" }));
    Object.assign(opened.machine, {
      admission: () => {
        throw new StorageError("disk_full", "no space");
      },
    });
    await Promise.all([...refusals, rejects(opened.propose("b"), { code: "disk_full" })]);
    for (const { resolve } of asked) resolve();
    await settle();
    const offered = lastTexts(opened);
    end(opened);
    await rejects(upkeep);
    deepEqual(offered, ["u"], `${texts.length} prepared batches behind it`);
  }
});

Deno.test("whenCaughtUp() waits for every batch that has requested its header", async () => {
  const opened = open();
  const asked = preparing(opened);
  const proposed = await proposeEach(opened, ["a", "b"]);
  let isCaughtUp = false;
  const caughtUp = opened.proposals.whenCaughtUp(Infinity)?.then(() => isCaughtUp = true);
  for (const { resolve } of asked) resolve();
  await settle();
  opened.proposals.applied({ index: 1, term: 1 }, ["1:a"]);
  await settle();
  equal(isCaughtUp, false);
  opened.proposals.applied({ index: 2, term: 1 }, ["2:b"]);
  await Promise.all([caughtUp, ...proposed]);
  end(opened);
});

Deno.test("upkeep requests a new header if a batch behind it is refused, whose readers go on", async () => {
  const opened = open();
  const asked = preparing(opened);
  const options = { deadlineMs: Infinity, isUpkeep: true };
  const upkeep = opened.proposals.propose((out) => out.latin1("u"), options);
  const [refused] = await proposeEach(opened, ["a"]);
  const caughtUp = opened.proposals.whenCaughtUp(Infinity);
  opened.node.lacksRoom = true;
  asked[0].resolve();
  await rejects(refused, { code: "disk_full" });
  await caughtUp;
  deepEqual([asked.length, opened.offered.length], [3, 0]);
  asked[2].resolve();
  await settle();
  deepEqual(lastTexts(opened), ["u"]);
  end(opened);
  await rejects(upkeep);
});

Deno.test("a batch takes no more commands once its header is being prepared, and upkeep goes behind it", async () => {
  const opened = open();
  const asked = preparing(opened);
  const first = [opened.propose("a"), opened.propose("b")];
  await settle();
  deepEqual(asked.map(({ count }) => count), [2]);
  const late = opened.propose("c");
  const upkeep = opened.proposals.propose((out) => out.latin1("u"), {
    deadlineMs: Infinity,
    isUpkeep: true,
  });
  await settle();
  deepEqual([asked.map(({ count }) => count), opened.offered.length], [[2, 1, 1], 0]);
  for (const { resolve } of asked) resolve();
  await settle();
  deepEqual(lastTexts(opened), ["b", "u", "c"]);
  end(opened);
  for (const promise of [...first, late, upkeep]) await rejects(promise);
});

Deno.test("a batch whose header cannot be prepared is refused with those behind it, and a later one goes on", async () => {
  const opened = open();
  const asked = preparing(opened);
  const refused = opened.propose("a");
  await settle();
  const behind = opened.propose("b");
  asked[0].reject(new ConsensusError("unreachable", "nobody answers"));
  for (const promise of [refused, behind]) await rejects(promise, { code: "unreachable" });
  const next = opened.propose("c");
  await settle();
  asked.at(-1)?.resolve();
  await settle();
  deepEqual(lastTexts(opened), ["c"]);
  end(opened);
  await rejects(next);
});

Deno.test("an answer to a leader that was replaced prepares nothing later", async () => {
  const opened = open();
  const asked = preparing(opened);
  const lost = opened.propose("a");
  await settle();
  opened.proposals.lost("node 2 leads");
  await rejects(lost, { code: "not_leader" });
  const next = opened.propose("b");
  await settle();
  asked[0].resolve();
  await settle();
  equal(opened.offered.length, 0);
  end(opened);
  await rejects(next);
});

Deno.test("whenCaughtUp() waits for all that is on its way by then, and for nothing later", async () => {
  const opened = open();
  const asked = preparing(opened);
  equal(opened.proposals.whenCaughtUp(Infinity), undefined);
  const proposed = [opened.propose("a")];
  await settle();
  let isCaughtUp = false;
  const caughtUp = opened.proposals.whenCaughtUp(Infinity)?.then(() => isCaughtUp = true);
  asked[0].resolve();
  await settle();
  proposed.push(opened.propose("b"));
  await settle();
  asked[1].resolve();
  await settle();
  equal(isCaughtUp, false);
  opened.proposals.applied({ index: 1, term: 1 }, ["1:a"]);
  await caughtUp;
  equal(opened.proposals.inFlightCount, 1);
  const late = opened.proposals.whenCaughtUp(10);
  opened.proposals.expire(11);
  await rejects(Promise.resolve(late), { code: "deadline_exceeded" });
  end(opened);
  await rejects(proposed[1]);
});

Deno.test("whenCaughtUp() waits for the entries before one that is refused", async () => {
  const opened = open();
  const [a, b] = await proposeEach(opened, ["a", "b"]);
  let isCaughtUp = false;
  const caughtUp = opened.proposals.whenCaughtUp(Infinity)?.then(() => isCaughtUp = true);
  opened.proposals.refused(2, new ConsensusError("disk_full", "full"));
  await rejects(b, { code: "disk_full" });
  equal(isCaughtUp, false);
  opened.proposals.applied({ index: 1, term: 1 }, ["1:a"]);
  await caughtUp;
  equal(await a, "1:a");
  end(opened);
});

Deno.test("urgent proposals overtake a backlog in their own order, even if it is full", () =>
  TestCluster.run({ count: 1, options: { waitingSizeBytesMax: 1_100 } }, async (cluster) => {
    const leader = await cluster.led();
    const outcomes = await Promise.allSettled([..."abcdefghiXY"].map((text) => {
      const options = { ...cluster.deadline(leader), share: 1, isUrgent: "XY".includes(text) };
      return leader.group.propose((out) => out.latin1(text), options);
    }));
    equal(outcomes[8].status, "rejected");
    equal(leader.machine.texts.join(""), "XYabcdefgh");
  }));

Deno.test("a steady stream of urgent proposals does not starve the backlog", () =>
  TestCluster.run({ count: 1, syncMs: 5 }, async (cluster) => {
    const leader = await cluster.led();
    const propose = (text: string, options: { share?: number; isUrgent?: boolean }) =>
      leader.group.propose((out) => out.latin1(text), { ...cluster.deadline(leader), ...options });
    const all = [..."abcd"].map((text) => propose(text, { share: 1 }));
    for (let count = 0; count < 200; count++) {
      all.push(propose("X", { isUrgent: true }));
      await cluster.pass(1);
    }
    const applied = leader.machine.texts.join("");
    await Promise.all(all);
    equal(applied.replaceAll("X", ""), "abcd");
  }));
