import { deepEqual, equal, rejects } from "node:assert/strict";
import { ConsensusError, type Membership, PeerCallError } from "../../../consensus/mod.ts";
import {
  answerSpare,
  askToBeSpared,
  confirmSpared,
  hasWithout,
  serveSpare,
} from "../../../sharding/placement/sparing.ts";
import { groupsOf } from "../../../sharding/cluster/parts.ts";
import { packBody } from "../../../sharding/shard/rpc/group_calls.ts";
import { Scheduler } from "../../sim/time/scheduler.ts";
import { SimClock } from "../../sim/time/sim_clock.ts";
import { FakeCluster, FakeGroup, notLeader } from "../cluster/admin_fixture.ts";

/** Returns true if the others can do without node 3 at these match indexes. */
function isSpared(voters: number[], matches: Record<number, number>, given?: Partial<Membership>) {
  const group = new FakeGroup(2, voters);
  group.membership = { ...group.membership, ...given };
  group.matches.clear();
  for (const [nodeId, index] of Object.entries(matches)) group.matches.set(Number(nodeId), index);
  return hasWithout(group, { nodeId: 3, index: 100, leaderId: 1 });
}

Deno.test("hasWithout() wants a majority of all voters, and does not count the one in question", () => {
  equal(isSpared([1, 2, 3], { 2: 100, 3: 0 }), true);
  equal(isSpared([1, 2, 3], { 2: 99, 3: 100 }), false);
  equal(isSpared([1, 3], { 3: 100 }), false);
  equal(isSpared([1, 2, 3, 4], { 2: 100, 3: 100, 4: 0 }), false, "two of four");
  equal(isSpared([1, 2, 3, 4, 5], { 2: 100, 3: 100, 4: 0, 5: 100 }), true);
  equal(isSpared([1, 2], { 2: 100 }, { learners: [3] }), true, "a learner");
  equal(isSpared([1, 2], { 2: 100 }, { votersOutgoing: [1, 3] }), false, "both halves");
});

Deno.test("confirmSpared() waits until the others have what was committed when it was asked", async () => {
  const cluster = await FakeCluster.open();
  cluster.data.matches.set(2, 90);
  let isDone = false;
  const question = { group: cluster.parts.dataGroups[0], nodeId: 3 };
  const asked = confirmSpared(cluster.parts, question, cluster.soon).then(() => isDone = true);
  await cluster.pass(1_000);
  equal(isDone, false);
  cluster.data.commitIndex = 110;
  cluster.data.matches.set(2, 100);
  await cluster.pass(1_000);
  equal(isDone, true);
  await asked;
  cluster.data.matches.set(2, 90);
  const refused = confirmSpared(cluster.parts, question, cluster.soon);
  await rejects(cluster.scheduler.until(refused), { code: "refused" });
});

Deno.test("answerSpare() asks the leaders of both groups, wherever they are", async () => {
  const cluster = await FakeCluster.open();
  for (const group of groupsOf(cluster.parts)) serveSpare(cluster.parts, group);
  cluster.data.ledBy(2);
  const ask = (given = {}) =>
    cluster.scheduler.until(
      answerSpare(cluster.parts, packBody({ clusterId: "c", nodeId: 3, ...given })),
    );
  await ask();
  deepEqual(cluster.meta.told, ["confirm a read"]);
  deepEqual(cluster.channel.asked, [{ target: 2, kind: "spare", groupId: 2, question: 3 }]);
  await rejects(ask({ clusterId: "other" }), { code: "refused" });
  await rejects(ask({ nodeId: 9 }), { code: "refused", message: /no longer a member/ });
  cluster.channel.answer = () => {
    throw notLeader();
  };
  await rejects(ask(), { code: "refused", message: /^Group 2: / });
});

Deno.test("askToBeSpared() asks one after the other, until one agrees or its time is over", async () => {
  const scheduler = new Scheduler();
  const clock = new SimClock(scheduler);
  const asked: string[] = [];
  const closing = new AbortController();
  let agreesAtMs = 2_000;
  const channel = {
    ask: (address: string) => {
      asked.push(address);
      if (address === "a") {
        return Promise.reject(new ConsensusError("unreachable", "a is not there"));
      }
      return clock.monotonicMs() < agreesAtMs
        ? Promise.reject(new PeerCallError("refused", "not yet"))
        : Promise.resolve(new Uint8Array());
    },
  } as unknown as Parameters<typeof askToBeSpared>[0]["channel"];
  const ask = (addresses: string[]) =>
    scheduler.until(
      askToBeSpared(
        { channel, clock, closing: closing.signal },
        { clusterId: "c", nodeId: 3 },
        { addresses, deadlineMs: clock.monotonicMs() + 5_000 },
      ),
    );
  equal(await ask(["a", "b"]), undefined);
  deepEqual(asked.slice(0, 3), ["a", "b", "a"]);
  agreesAtMs = Infinity;
  equal(await ask(["a", "b"]), "not yet");
  equal(await ask([]), "no other member is known");
  closing.abort();
  await rejects(ask(["a", "b"]), { code: "stopped" });
});
