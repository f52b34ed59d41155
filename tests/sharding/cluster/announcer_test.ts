import { deepEqual, equal } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import { Announcer } from "../../../sharding/cluster/announcer.ts";
import type { AdminOutcome } from "../../../sharding/cluster/state/member.ts";
import { FakeCluster } from "./admin_fixture.ts";
import { member } from "./member_fixture.ts";

/** Announces a node whose table has another URL; counts the attempts. */
async function announcing(outcomeOf: (cluster: FakeCluster, count: number) => AdminOutcome) {
  const cluster = await FakeCluster.open([member(1, { apiUrl: "old" }), member(2)]);
  const seen = { count: 0, isOver: false };
  const announcer = new Announcer({
    parts: cluster.parts,
    post: async (command) => {
      await Promise.resolve();
      const outcome = outcomeOf(cluster, ++seen.count);
      if (outcome.isDone) cluster.apply(command);
      return outcome;
    },
  });
  const running = announcer.run().then(() => seen.isOver = true);
  return { cluster, seen, announcer, running };
}

Deno.test("Announcer tries again each second until the table is right", async () => {
  const { cluster, seen } = await announcing((_cluster, count) => {
    if (count < 3) throw new ConsensusError("unreachable", "Cannot ask");
    return { isDone: true };
  });
  await cluster.pass(1_500);
  deepEqual([seen.count, seen.isOver], [2, false]);
  await cluster.pass(1_000);
  deepEqual([seen.count, seen.isOver], [3, true]);
});

Deno.test("Announcer says what is refused, and does not fill the log with it", async () => {
  const refusal = { isDone: false, code: "address_taken", reason: "n2 is there" } as const;
  const { cluster, seen, announcer, running } = await announcing(() => refusal);
  await cluster.pass(25_000);
  equal(seen.count, 3);
  deepEqual(cluster.logged, Array(3).fill("announcement_refused"));
  announcer.stop();
  await running;
});

/** Runs an announcer for a node with an etcd URL, beside a member that has not been seen. */
async function announcingEtcd(known: { etcdUrl?: string }, etcdUrl: string | undefined) {
  const cluster = await FakeCluster.open([member(1, { apiUrl: "old", ...known }), member(2)]);
  cluster.channel.connected.delete(2);
  const posted: (string | undefined)[] = [];
  const running = new Announcer({
    parts: { ...cluster.parts, who: { ...cluster.parts.who, etcdUrl } },
    post: (command) => {
      if (command.kind === "announce") posted.push(command.who.etcdUrl);
      cluster.apply(command);
      return Promise.resolve({ isDone: true });
    },
  }).run();
  return { cluster, posted, running, own: () => cluster.parts.machine.state.members[0] };
}

Deno.test("Announcer publishes an etcd URL while a member is down", async () => {
  const { cluster, posted, running, own } = await announcingEtcd({}, "http://a:2379");
  await cluster.pass(1_000);
  await running;
  deepEqual([posted, own().etcdUrl], [["http://a:2379"], "http://a:2379"]);
});

Deno.test("Announcer keeps, changes or removes an etcd URL while a member is down", async () => {
  for (const url of ["http://a:2379", "http://b:2379", undefined]) {
    const { posted, running, own } = await announcingEtcd({ etcdUrl: "http://a:2379" }, url);
    await running;
    deepEqual([posted, own().etcdUrl, "etcdUrl" in own()], [[url], url, url !== undefined]);
  }
});
