import { deepEqual, equal, rejects } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/errors.ts";
import { GroupReads } from "../../../consensus/group/reads.ts";
import { groupOf } from "./group_fixture.ts";
import { settle } from "../log_fixture.ts";

function open() {
  const asked: number[] = [];
  const node = {
    lease: undefined as number | undefined,
    doubtLease: () => void (node.lease = undefined),
    leaseIndex: () => node.lease,
    readIndex: (context: number) => {
      asked.push(context);
      return group.isLeading;
    },
  };
  const group = groupOf({ node });
  group.isLeading = true;
  group.machine.appliedIndex = 5;
  return { group, node, asked, machine: group.machine, reads: new GroupReads(group) };
}

const soon = 1_000;

Deno.test("holdsLease() is true where a leader has a lease and has applied what is committed", () => {
  const { group, node, reads } = open();
  equal(reads.holdsLease(), false);
  node.lease = 5;
  equal(reads.holdsLease(), true);
  node.lease = 6;
  equal(reads.holdsLease(), false);
  node.lease = 5;
  group.isLeading = false;
  equal(reads.holdsLease(), false);
});

Deno.test("holdsLease() is false once the wall clock has moved further than the monotonic one", () => {
  const { group, node, reads } = open();
  for (const movedMs of [15, 500, -500]) {
    node.lease = 5;
    group.clock.wallAheadMs += movedMs;
    equal(reads.holdsLease(), movedMs === 15);
    node.lease = 5;
    equal(reads.holdsLease(), true);
  }
});

Deno.test("confirm() with a lease waits for committed entries, and asks no member", async () => {
  const { node, reads, machine, asked } = open();
  node.lease = 6;
  let isRead = false;
  const read = reads.confirm(soon).then(() => isRead = true);
  await settle();
  equal(isRead, false);
  machine.appliedIndex = 6;
  reads.applied(6);
  await read;
  deepEqual(asked, []);
});

Deno.test("all reads of a turn without a lease share a round, later ones another", async () => {
  const { reads, asked } = open();
  const first = [reads.confirm(soon), reads.confirm(soon)];
  await settle();
  const second = reads.confirm(soon);
  await settle();
  deepEqual(asked, [1, 2]);
  reads.confirmed({ context: 1, index: 5 });
  await Promise.all(first);
  reads.confirmed({ context: 2, index: undefined });
  await rejects(second, { code: "not_leader" });
  reads.confirmed({ context: 2, index: 5 });
});

Deno.test("a read without an answer is given up at its deadline", async () => {
  const { reads } = open();
  const late = rejects(reads.confirm(100), { code: "deadline_exceeded" });
  const waiting = rejects(reads.whenApplied(9, 100), { code: "deadline_exceeded" });
  await settle();
  equal(reads.expire(100), true);
  equal(reads.expire(101), false);
  await Promise.all([late, waiting]);
});

Deno.test("confirm() on a member that does not lead is refused at once", async () => {
  const { group, reads } = open();
  group.isLeading = false;
  await rejects(reads.confirm(soon), { code: "not_leader" });
});

Deno.test("a read whose member has lost the leadership before the round is refused", async () => {
  const { group, reads } = open();
  const read = rejects(reads.confirm(soon), { code: "not_leader" });
  group.isLeading = false;
  await read;
});

Deno.test("whenApplied() resolves in the order of indexes, and at once for what is applied", async () => {
  const { reads } = open();
  await reads.whenApplied(5, soon);
  const order: number[] = [];
  const waiting = [8, 6, 7].map((index) =>
    reads.whenApplied(index, soon).then(() => order.push(index))
  );
  reads.applied(6);
  await settle();
  deepEqual(order, [6]);
  reads.applied(8);
  await Promise.all(waiting);
  equal(order.length, 3);
});

Deno.test("stop() rejects all callers, and those to come", async () => {
  const { reads } = open();
  const error = new ConsensusError("stopped", "closed");
  const answers = [reads.confirm(soon), reads.whenApplied(9, soon)].map((read) =>
    rejects(read, { code: "stopped" })
  );
  reads.stop(error);
  await Promise.all(answers);
  await rejects(reads.confirm(soon), { code: "stopped" });
  await settle();
  equal(reads.expire(Infinity), false);
});
