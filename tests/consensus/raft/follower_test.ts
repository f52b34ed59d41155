import { deepEqual, equal, ok, throws } from "node:assert/strict";
import type { AppendRequest, SnapshotOffer } from "../../../consensus/raft/message.ts";
import { entryOf, RaftCluster } from "./raft_cluster.ts";
import { membership } from "./raft_fixture.ts";
import { expectedInvariant } from "../../support/invariants.ts";

const voters = membership([1, 2, 3]);

function appendOf(given: Partial<AppendRequest>): AppendRequest {
  return {
    kind: "append",
    from: 1,
    to: 2,
    term: 1,
    previousIndex: 0,
    previousTerm: 0,
    entries: [],
    commitIndex: 0,
    safeIndex: 0,
    ...given,
  };
}

function offerOf(index: number, indexTerm: number): SnapshotOffer {
  return { kind: "snapshot", from: 1, to: 2, term: 2, index, indexTerm, membership: voters };
}

Deno.test("a committed entry is never replaced", () => {
  const cluster = new RaftCluster({ membership: voters });
  const { node } = cluster.member(2);
  const entries = [1, 2, 3].map((index) => entryOf(index, 1));
  node.step(appendOf({ entries, commitIndex: 3 }), 0);
  cluster.pump(2);
  equal(node.commitIndex, 3);
  const other = appendOf({ term: 2, previousIndex: 3, previousTerm: 2, entries: [entryOf(4, 2)] });
  node.step(other, 0);
  equal(node.lastIndex, 3, "it does not fit behind what is there");
  const below = appendOf({ term: 2, previousIndex: 1, previousTerm: 1, entries: [entryOf(2, 2)] });
  node.step(below, 0);
  equal(node.termOf(2), 1);
});

Deno.test("a leader that would replace a committed entry stops this member", () => {
  const cluster = new RaftCluster({ membership: voters });
  const { node } = cluster.member(2);
  node.step(appendOf({ entries: [entryOf(1, 1), entryOf(2, 1)], commitIndex: 2 }), 0);
  cluster.pump(2);
  const wrong = appendOf({ term: 3, previousIndex: 2, previousTerm: 1, entries: [entryOf(4, 3)] });
  throws(() => node.step(wrong, 0), expectedInvariant());
});

Deno.test("an old append that comes late removes nothing behind it", () => {
  const cluster = new RaftCluster({ membership: voters });
  const { node } = cluster.member(2);
  node.step(appendOf({ entries: [1, 2, 3].map((index) => entryOf(index, 1)) }), 0);
  node.step(appendOf({ entries: [entryOf(1, 1)] }), 0);
  equal(node.lastIndex, 3);
});

Deno.test("an offered snapshot is ignored if its entry is in the log", () => {
  const cluster = new RaftCluster({ membership: voters });
  cluster.seed(2, { terms: [1, 1, 2, 2], term: 2 });
  const { node } = cluster.member(2);
  node.step(offerOf(3, 2), 0);
  cluster.pump(2);
  equal(cluster.member(2).offer, undefined);
  equal(node.commitIndex, 3);
  const [answer] = cluster.messages;
  ok(answer.kind === "appendResponse" && answer.isAccepted && answer.matchIndex === 3);
});

Deno.test("of two offers the newer one holds, and an old one is not handed out", () => {
  const cluster = new RaftCluster({ membership: voters });
  const { node } = cluster.member(2);
  node.step(offerOf(5, 1), 0);
  node.step(offerOf(9, 2), 0);
  cluster.pump(2);
  equal(cluster.member(2).offer?.index, 9);
  node.snapshotInstalled({ index: 9, term: 2, membership: voters }, 0);
  cluster.member(2).appliedIndex = 9;
  cluster.member(2).offer = undefined;
  node.step(offerOf(5, 1), 0);
  cluster.pump(2);
  equal(cluster.member(2).offer, undefined);
});

Deno.test("a snapshot older than the commit index changes nothing", () => {
  const cluster = new RaftCluster({ membership: voters });
  cluster.seed(2, { terms: [1, 1, 2, 2], term: 2 });
  const { node } = cluster.member(2);
  node.step(appendOf({ term: 2, previousIndex: 4, previousTerm: 2, commitIndex: 4 }), 0);
  cluster.pump(2);
  equal(node.commitIndex, 4);
  node.snapshotInstalled({ index: 2, term: 1, membership: membership([9]) }, 0);
  equal(node.lastIndex, 4);
  deepEqual(node.membership.voters, [1, 2, 3]);
});

Deno.test("a snapshot replaces a longer divergent log, which must still be stored", () => {
  const snapshot = { index: 2, term: 2, membership: membership([2, 7]) };
  const cluster = new RaftCluster({ membership: voters });
  for (const id of [2, 3]) cluster.seed(id, { terms: [1, 1, 1, 1], term: 2 });
  const { node } = cluster.member(2);
  node.snapshotInstalled(snapshot, 0);
  deepEqual([node.lastIndex, node.membership.voters], [2, [2, 7]]);
  cluster.member(3).log.restart({ index: 2, term: 2 }, snapshot.membership);
  throws(() => cluster.member(3).node.snapshotInstalled(snapshot, 0), expectedInvariant());
});

Deno.test("a snapshot brings its membership and its term along", () => {
  const cluster = new RaftCluster({ membership: voters });
  cluster.seed(2, { terms: [1, 1], term: 1 });
  const { node } = cluster.member(2);
  node.snapshotInstalled({ index: 9, term: 4, membership: membership([2, 7]) }, 0);
  equal(node.lastIndex, 9);
  equal(node.commitIndex, 9);
  equal(node.term, 4);
  deepEqual(node.membership.voters, [2, 7]);
  deepEqual(node.membershipAt(20).voters, [2, 7]);
});

Deno.test("a refusal names the entry to go on from", () => {
  const cluster = new RaftCluster({ membership: voters });
  cluster.seed(2, { terms: [1, 1, 1, 2, 2, 2, 3, 3], term: 3 });
  cluster.node(2).step(appendOf({ term: 8, previousIndex: 10, previousTerm: 2 }), 0);
  cluster.pump(2);
  const [answer] = cluster.messages;
  ok(answer.kind === "appendResponse" && !answer.isAccepted);
  deepEqual([answer.matchIndex, answer.hintTerm, answer.previousIndex], [6, 2, 10]);
});

Deno.test("a heartbeat that is ahead of the log stops a member that has lost entries", () => {
  const cluster = new RaftCluster({ membership: voters });
  const heartbeat = {
    kind: "heartbeat",
    from: 1,
    to: 2,
    term: 1,
    commitIndex: 7,
    safeIndex: 0,
    round: 1,
    isQuiet: false,
    note: 0,
    noteIndex: 0,
  } as const;
  throws(() => cluster.node(2).step(heartbeat, 0), { code: "lost_entries" });
});

Deno.test("a heartbeat is answered at once though the disk is slow, once the term is durable", () => {
  const cluster = new RaftCluster({ membership: voters });
  cluster.elect(1);
  cluster.member(2).isHeld = true;
  cluster.propose(1, "a");
  cluster.settle();
  cluster.tick(1);
  cluster.deliver({ pair: "1>2" });
  equal(cluster.messages.filter(({ from }) => from === 2).length, 1);
  // A newer term is not told before it is durable.
  cluster.isolate(1);
  cluster.pass(200);
  cluster.node(3).campaign(cluster.nowMs, { isForced: false });
  cluster.pump(3);
  cluster.settle();
  equal(cluster.node(2).term, 2);
  equal(cluster.node(3).role, "candidate");
});
