import { deepEqual } from "node:assert/strict";
import { GroupRole } from "../../../consensus/group/role.ts";
import type { RoleState } from "../../../consensus/raft/ready.ts";
import { followerOf, groupOf, votersOf } from "./group_fixture.ts";

function open(isWitness = false) {
  const told: string[] = [];
  const membership = votersOf(1, 2, 3);
  const node = {
    role: "follower",
    leaderId: undefined,
    term: 1,
    why: "start",
    isReadyToLead: false,
    membership,
    membershipIndex: 0,
    soleAtMs: -Infinity,
    list: [followerOf(2, { note: undefined })],
    followers: () => node.list,
  };
  const group = groupOf({ node });
  group.isWitness = isWitness;
  const role = new GroupRole(group, { lost: (why) => told.push(`lost: ${why}`) });
  role.observe({
    roleChanged: (change) =>
      told.push(`${change.role} ${change.isLeader} of ${change.term}: ${change.why}`),
    membershipChanged: ({ index, isCommitted }) => told.push(`membership ${index} ${isCommitted}`),
  });
  const change = (state: Partial<RoleState>) => {
    Object.assign(node, state);
    role.changed({ role: "leader", leaderId: 1, term: 2, why: "election time-out", ...state });
  };
  return { group, machine: group.machine, node, role, told, change };
}

/** Has a member lead in term 2. */
function lead({ node, machine, role, change }: ReturnType<typeof open>): void {
  change({ role: "leader", leaderId: 1, term: 2 });
  node.isReadyToLead = true;
  machine.skip({ index: 1, term: 2 });
  role.applied();
}

Deno.test("a leader leads once the first entry of its term is applied, and its machine knows", () => {
  const opened = open();
  const { group, machine, node, role, told, change } = opened;
  change({ role: "leader", leaderId: 1, term: 2 });
  node.isReadyToLead = true;
  role.applied();
  deepEqual([group.isLeading, machine.leads], [false, []]);
  machine.skip({ index: 1, term: 2 });
  role.applied();
  role.applied();
  deepEqual([group.isLeading, machine.leads, role.leadCount], [true, [true], 1]);
  // It has not heard of the follower yet.
  deepEqual(machine.notedLast.note, 1);
  change({ role: "follower", leaderId: 3, term: 3, why: "higher term 3 from 3" });
  deepEqual([group.isLeading, machine.leads], [false, [true, false]]);
  deepEqual(told, [
    "leader false of 2: election time-out",
    "leader true of 2: election time-out",
    "lost: node 3 leads",
    "follower false of 3: higher term 3 from 3",
  ]);
});

Deno.test("a leader that leads again in another term has lost the leadership in between", () => {
  const opened = open();
  lead(opened);
  opened.change({ role: "leader", leaderId: 1, term: 4 });
  deepEqual([opened.group.isLeading, opened.machine.leads], [false, [true, false]]);
});

Deno.test("the machine of a witness never leads", () => {
  const opened = open(true);
  lead(opened);
  deepEqual([opened.group.isLeading, opened.machine.leads], [false, []]);
});

Deno.test("observers hear of a membership when it comes into force, and once it is committed", () => {
  const { machine, role, told } = open();
  const membership = votersOf(1, 2);
  role.membershipChanged({ index: 3, membership });
  role.applied();
  machine.skip({ index: 3, term: 1 });
  role.applied();
  role.applied();
  role.membershipChanged({ index: 2, membership });
  deepEqual(told, ["membership 3 false", "membership 3 true", "membership 2 true"]);
});

Deno.test("ledAtMs outlasts the leadership, and leaves out a term with nothing applied", () => {
  const opened = open();
  const { node, role, change } = opened;
  node.soleAtMs = 40;
  change({ role: "leader", leaderId: 1, term: 2 });
  deepEqual(role.ledAtMs, -Infinity);
  lead(opened);
  deepEqual(role.ledAtMs, 40);
  node.soleAtMs = 50;
  role.noteLed();
  // The core is ahead: the group has not heard of its new term yet.
  Object.assign(node, { term: 4, soleAtMs: 70 });
  deepEqual(role.ledAtMs, 50);
  change({ role: "leader", leaderId: 1, term: 4 });
  deepEqual(role.ledAtMs, 50);
});
