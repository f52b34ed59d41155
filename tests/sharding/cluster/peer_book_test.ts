import { deepEqual, equal, rejects } from "node:assert/strict";
import { ConsensusError } from "../../../consensus/mod.ts";
import type { Member } from "../../../sharding/cluster/state/member.ts";
import {
  type MembersAnswer,
  removedError,
} from "../../../sharding/cluster/bootstrap/members_question.ts";
import { goneFrom, MovedMembers, PeerBook } from "../../../sharding/cluster/peer_book.ts";
import { packBody, unpackBody } from "../../../sharding/shard/rpc/group_calls.ts";
import { FakeCluster } from "./admin_fixture.ts";
import { introduction, member, nonceOf } from "./member_fixture.ts";
import { foundersOf, openMembers, SimMember, simWorld } from "./sim_members.ts";

interface Asked {
  readonly address: string;
  readonly kind: string;
}

/** A book whose questions are answered from a table by address. */
async function opened(
  answers: ReadonlyMap<string, MembersAnswer> = new Map(),
  hints: readonly string[] = [],
) {
  const cluster = await FakeCluster.open();
  cluster.hints = hints;
  const asked: Asked[] = [];
  const channel = Object.assign(cluster.channel, {
    ask(address: string, kind: string): Promise<Uint8Array> {
      asked.push({ address, kind });
      const answer = answers.get(address);
      return answer === undefined
        ? Promise.reject(new ConsensusError("unreachable", address))
        : Promise.resolve(packBody(answer));
    },
  });
  const book = new PeerBook(cluster.parts);
  book.start();
  return { cluster, channel, asked, book };
}

const idsOf = (peers: readonly { readonly nodeId: number }[]) =>
  peers.map(({ nodeId }) => nodeId).sort((left, right) => left - right);

Deno.test("PeerBook gives the channel all members but this one, and follows the table", async () => {
  const { cluster, channel, book } = await opened();
  deepEqual(idsOf(channel.peers), [2, 3]);
  cluster.apply({ kind: "join", who: introduction("n4", { nonce: nonceOf(4) }) });
  deepEqual(idsOf(channel.peers), [2, 3, 4]);
  cluster.apply({ kind: "remove", nodeId: 4, reason: "test" });
  deepEqual(idsOf(channel.peers), [2, 3]);
  await book.stop();
});

Deno.test("PeerBook keeps a removed member a peer for as long as it counts in a group", async () => {
  const { cluster, channel, book } = await opened();
  cluster.apply({ kind: "remove", nodeId: 2, reason: "test" });
  deepEqual(idsOf(channel.peers), [2, 3]);
  const target = { voters: [1, 3], learners: [], witnesses: [] };
  await cluster.meta.changeMembership(target);
  await cluster.scheduler.run(2_000);
  deepEqual(idsOf(channel.peers), [2, 3]);
  await cluster.data.changeMembership(target);
  await cluster.scheduler.run(2_000);
  deepEqual(idsOf(channel.peers), [3]);
  await book.stop();
});

Deno.test("PeerBook has a changed table made durable at once, and no other change", async () => {
  const { cluster, book } = await opened();
  const { machine, scheduler } = cluster;
  cluster.apply({ kind: "join", who: introduction("n4", { nonce: nonceOf(4) }) });
  await scheduler.run(1);
  const { durableIndex } = machine;
  equal(durableIndex, machine.appliedIndex);
  const event = { kind: "election", node: "n1", groupId: 1, term: 1, reason: "test" } as const;
  cluster.apply({ kind: "event", event });
  await scheduler.run(1);
  equal(machine.durableIndex, durableIndex);
  await book.stop();
});

Deno.test("PeerBook stores a burst of changes together, and the last ones when it stops", async () => {
  const { cluster, book } = await opened();
  const join = (number: number) =>
    cluster.apply({ kind: "join", who: introduction(`n${number}`, { nonce: nonceOf(number) }) });
  const storedAfter = async (durationMs: number) => {
    await cluster.scheduler.run(durationMs);
    return cluster.machine.durableState.members.length;
  };
  join(4);
  join(5);
  equal(await storedAfter(10), 4);
  join(6);
  deepEqual([await storedAfter(10), await storedAfter(100)], [4, 6]);
  join(7);
  await book.stop();
  equal(await storedAfter(0), 7);
});

Deno.test("PeerBook begins nothing once it has stopped, whatever is applied still", async () => {
  const { cluster, book } = await opened();
  await book.stop();
  cluster.apply({ kind: "join", who: introduction("n4", { nonce: nonceOf(4) }) });
  await cluster.scheduler.run(1);
  equal(cluster.machine.durableIndex < cluster.machine.appliedIndex, true);
});

Deno.test("PeerBook asks those it knows who else there is while nobody leads, and forgets it then", async () => {
  const told = { clusterId: "c", members: [member(1), member(2), member(3), member(4)] };
  const { cluster, channel, asked, book } = await opened(
    new Map([[member(2).peerAddress, told]]),
  );
  await cluster.scheduler.run(3_000);
  deepEqual(asked, []);
  cluster.meta.ledBy(undefined);
  await cluster.scheduler.run(2_000);
  equal(asked.every(({ kind }) => kind === "members"), true);
  deepEqual(idsOf(channel.peers), [2, 3, 4]);
  // A member that was learnt of is asked in its turn.
  await cluster.scheduler.run(2_000);
  equal(asked.some(({ address }) => address === member(4).peerAddress), true);
  await book.stop();
});

Deno.test("PeerBook believes nothing of another cluster", async () => {
  const told = { clusterId: "other", members: [member(9)] };
  const { cluster, channel, book } = await opened(new Map([[member(2).peerAddress, told]]));
  cluster.meta.ledBy(undefined);
  await cluster.scheduler.run(3_000);
  deepEqual(idsOf(channel.peers), [2, 3]);
  await book.stop();
});

Deno.test("PeerBook answers who the members are", async () => {
  const { channel, book } = await opened();
  const handler = channel.askHandlers.get("members");
  const answer = await handler?.(packBody({})) ?? new Uint8Array(0);
  const { clusterId, members } = unpackBody<{ clusterId: string; members: Member[] }>(answer);
  equal(clusterId, "c");
  deepEqual(idsOf(members), [1, 2, 3]);
  await book.stop();
});

Deno.test("PeerBook notes where a member is that asks, if it brings its nonce", async () => {
  const { channel, book } = await opened();
  const ask = async (given: { nonce: string; clusterId?: string }) => {
    const question = { clusterId: "c", nodeId: 2, peerAddress: "new", ...given };
    const answer = await channel.askHandlers.get("members")?.(packBody(question));
    const { moved } = unpackBody<{ moved: unknown }>(answer ?? new Uint8Array(0));
    return [moved, channel.peers.find(({ nodeId }) => nodeId === 2)?.address];
  };
  const own = { nodeId: 1, address: "n1" };
  deepEqual(await ask({ nonce: nonceOf(9) }), [[own], "n2"]);
  deepEqual(await ask({ nonce: nonceOf(2), clusterId: "d" }), [[own], "n2"]);
  deepEqual(await ask({ nonce: nonceOf(2) }), [[own, { nodeId: 2, address: "new" }], "new"]);
  await book.stop();
});

const tables: readonly { name: string; told: Omit<MembersAnswer, "clusterId">; want: string }[] = [
  { name: "of a member that is further", told: { members: [], index: 9 }, want: "new" },
  { name: "of nobody who is behind", told: { members: [], index: 1 }, want: "n3" },
  {
    name: "of the one that answers there",
    told: { members: [], moved: [{ nodeId: 3, address: "newest" }], index: 9 },
    want: "newest",
  },
];
for (const { name, told, want } of tables) {
  Deno.test(`PeerBook takes the address ${name}, while nobody leads`, async () => {
    const members = [member(1), member(2), member(3, { peerAddress: "new" })];
    const { cluster, channel, book } = await opened(
      new Map([["elsewhere", { ...told, members, clusterId: "c" }]]),
      ["elsewhere"],
    );
    cluster.meta.ledBy(undefined);
    await cluster.scheduler.run(2_000);
    equal(channel.peers.find(({ nodeId }) => nodeId === 3)?.address, want);
    await book.stop();
  });
}

Deno.test("PeerBook refuses a node that was removed, once nobody counts it any more", async () => {
  const { cluster, channel, book } = await opened();
  const question = { clusterId: "c", nodeId: 3, nonce: nonceOf(3), peerAddress: "n3" };
  const ask = async () => await channel.askHandlers.get("members")?.(packBody(question));
  cluster.apply({ kind: "remove", nodeId: 3, reason: "test" });
  await ask();
  for (const group of [cluster.meta, cluster.data]) {
    await group.changeMembership({ voters: [1, 2], learners: [], witnesses: [] });
  }
  // What is not committed may be taken back, and then its vote counts.
  cluster.data.isChanging = true;
  await ask();
  cluster.data.isChanging = false;
  await rejects(ask(), { code: "removed", message: "node 3 was removed from the cluster" });
  await book.stop();
});

Deno.test("PeerBook tells once that this node was removed, keeps it, and asks nobody any more", async () => {
  const { cluster, channel, asked, book } = await opened();
  Object.assign(channel, {
    ask: (address: string, kind: string) => {
      asked.push({ address, kind });
      return Promise.reject(removedError(1));
    },
  });
  cluster.meta.ledBy(undefined);
  await cluster.scheduler.run(10_000);
  const reason = "node 1 was removed from the cluster";
  deepEqual([book.removal, cluster.removals], [reason, [reason]]);
  deepEqual([cluster.logged, asked.length, channel.peers], [["node_removed"], 2, []]);
  await book.stop();
});

Deno.test("A member that comes back at another address is found, whoever leads", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  for (const [index, { name }] of members.entries()) {
    await members[(index + 1) % 3].run({ kind: "transfer", to: members[(index + 2) % 3].name });
    const image = members[index].kill();
    await world.scheduler.run(1_000);
    const address = `${name}, moved`;
    members[index] = await world.scheduler.until(SimMember.open(world, name, image, { address }));
    await world.scheduler.run(5_000);
    await members[index].put("k", name);
    const told = members.map(({ node }) => node.cluster.members()[index].peerAddress);
    deepEqual(told, [address, address, address]);
  }
  for (const member of members) await world.scheduler.until(member.node.close());
});

Deno.test("Members that have all moved find each other by the addresses they are started with", async () => {
  const world = simWorld();
  const members = await openMembers(world);
  await members[0].put("k", "v");
  const images = members.map((member) => member.kill());
  // Each has the address that another one had.
  const addresses = ["b", "c", "a"];
  const founders = foundersOf(["a", "b", "c"]).map(({ name }, index) => ({
    name,
    address: addresses[index],
  }));
  const moved = await world.scheduler.until(Promise.all(
    founders.map(({ name, address }, index) =>
      SimMember.open(world, name, images[index], { address, founders })
    ),
  ));
  await world.scheduler.run(10_000);
  equal(await moved[1].text("k"), "v");
  for (const { node } of moved) {
    deepEqual(node.cluster.members().map(({ peerAddress }) => peerAddress), addresses);
  }
  for (const member of moved) await world.scheduler.until(member.node.close());
});

Deno.test("MovedMembers has a member where it is said to be, until the table has a newer word", () => {
  const moved = new MovedMembers();
  equal(moved.note(member(2), "new", 0), true);
  equal(moved.note(member(2), "new", 1), false, "it is known");
  equal(moved.placed(member(2)).peerAddress, "new");
  deepEqual(moved.among([member(1), member(2)]), [{ nodeId: 2, address: "new" }]);
  const table = member(2, { peerAddress: "newer" });
  equal(moved.placed(table).peerAddress, "newer");
  deepEqual(moved.among([table]), []);
});

Deno.test("MovedMembers drops after a while what has led to nobody", () => {
  const moved = new MovedMembers();
  moved.note(member(2), "right", 0);
  moved.note(member(3), "wrong", 0);
  const isConnected = (nodeId: number) => nodeId === 2;
  equal(moved.prune(isConnected, 1_000), false);
  equal(moved.prune(isConnected, 10_000), true);
  deepEqual([2, 3].map((id) => moved.placed(member(id)).peerAddress), ["right", "n3"]);
});

const cases: readonly {
  name: string;
  arrange?: (cluster: FakeCluster) => void;
  who: { name: string; peerAddress: string };
  want: readonly number[];
}[] = [
  { name: "has nobody at a free address", who: { name: "x", peerAddress: "x" }, want: [] },
  { name: "leaves a living member where it is", who: { name: "x", peerAddress: "n2" }, want: [] },
  { name: "leaves this node where it is", who: { name: "x", peerAddress: "n1" }, want: [] },
  {
    name: "finds a dead member gone",
    arrange: ({ channel }) => channel.connected.delete(2),
    who: { name: "x", peerAddress: "n2" },
    want: [2],
  },
  {
    name: "finds one gone in whose place somebody else answers",
    arrange: ({ channel }) => channel.answerAt = () => ({ nodeId: 3 }),
    who: { name: "n3", peerAddress: "n2" },
    want: [2],
  },
  {
    name: "believes a member that says that it is there",
    arrange: ({ channel }) => channel.answerAt = () => ({ nodeId: 2 }),
    who: { name: "n3", peerAddress: "n2" },
    want: [],
  },
];
for (const { name, arrange, who, want } of cases) {
  Deno.test(`goneFrom() ${name}`, async () => {
    const cluster = await FakeCluster.open();
    arrange?.(cluster);
    deepEqual(await goneFrom(cluster.parts, who), want);
  });
}
