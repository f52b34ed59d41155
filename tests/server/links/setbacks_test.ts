import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import type { AdminCommand } from "../../../sharding/cluster/state/member.ts";
import { decodeMessage, encodeMessage } from "../../../server/links/message.ts";
import { recoverQuorum } from "../../../server/node/lifecycle.ts";
import { linksOf } from "../../../sharding/shard/conflicts/settings.ts";
import { SeededRandom, silentLogger } from "../../../storage/env/mod.ts";
import { isLongRun, isSweep, withShare } from "../../support/share.ts";
import { dataDirectory } from "../../support/sharding/test_node.ts";
import { keysOf, LinkedClusters, type Site } from "./linked_clusters.ts";

/** Gives an order to a cluster, and waits until its shards are at rest. */
async function command(all: LinkedClusters, site: Site, order: AdminCommand): Promise<void> {
  const outcome = await site.node.cluster.run(order, site.soon);
  ok(outcome.isDone, JSON.stringify(outcome));
  await all.until("the shards rest", async () => {
    await all.clock.sleep(300);
    return (await site.node.cluster.shards(site.soon)).every(({ job, leader, replicas }) =>
      !job && leader !== undefined && replicas.every(({ move }) => move === undefined)
    );
  });
}

/** Has `recover-quorum` make a new cluster of one that is closed. */
async function recover({ clock }: LinkedClusters, { disks }: Site): Promise<void> {
  const [disk] = disks.values();
  const parts = { disk, clock, random: new SeededRandom(99), logger: silentLogger };
  await recoverQuorum({ ...parts, dataDirectory, isConfirmed: true });
}

/** Copies the folders of a. Then c confirms its start, and is cut off before it has taken anything. */
async function copyUnknownToC(all: LinkedClusters): Promise<() => Promise<void>> {
  all.cut("b", "c");
  all.onTheWay = ({ to, bytes }) => to === "c" && decodeMessage(bytes).page ? undefined : bytes;
  const setBack = await all.site("a").copyFolders();
  await all.clock.sleep(3_000);
  all.cut("a", "c");
  all.onTheWay = ({ bytes }) => bytes;
  return setBack;
}

function add(site: Site, key: string): Promise<number> {
  const mutations = [{ op: "add", key, operand: 1 }] as const;
  return site.run({ kind: "transaction", checks: [], reads: [], mutations });
}

Deno.test("A cluster of a mesh that was set back is found out, and loses nothing", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {}, c: {} });
  const [a, b, c] = all.sites.values();
  for (const [from, to] of ["ab", "bc", "ca"]) await all.link(from, to);
  await a.put("old", "x");
  await all.settled();
  const setBack = await copyUnknownToC(all);
  await a.put("lost", "x");
  await all.until("b has it", async () => "lost" in await b.texts());
  await setBack();
  // The peer that knows of nothing speaks first.
  all.heal();
  for (const other of "ac") all.cut(other, "b");
  await a.start();
  await a.put("new", "x");
  await all.clock.sleep(2_000);
  equal("new" in await c.texts(), false);
  all.heal();
  await a.links.put("b", {}, a.soon);
  for (const [site, name] of [[a, "b"], [b, "a"], [c, "a"]] as const) {
    await all.until("it stops", async () => (await site.view(name))?.reason === "peer_rolled_back");
  }
  await a.links.order("b", "resume", a.soon);
  await all.settled();
  for (const site of [a, b, c]) {
    deepEqual(await site.texts(), { lost: "x", new: "x", old: "x" });
    equal((await site.links.list(site.soon)).links[0].conflictCount, 0);
  }
  await a.delete("lost");
  await all.settled();
  equal("lost" in await b.texts(), false);
});

Deno.test("A shard that was recovered alone gets back from the peer what it has lost", {
  ignore: !isSweep,
}, async () => {
  await using all = await LinkedClusters.open({ a: { nodeCount: 5, shardCount: 2 }, b: {} });
  const [a, b] = all.sites.values();
  await all.clock.sleep(1_500);
  await command(all, a, { kind: "rebalance", replicaCount: 3 });
  for (const [shard, wanted] of [[1, ["a1", "a2", "a3"]], [2, ["a3", "a4", "a5"]]] as const) {
    for (const to of wanted) {
      const { replicas } = (await a.node.cluster.shards(a.soon))[shard - 1];
      const from = replicas.find(({ node }) => !wanted.some((one) => one === node))?.node ?? "";
      if (replicas.some(({ node }) => node === to)) continue;
      await command(all, a, { kind: "move", shard, from, to });
    }
  }
  const [own, joined, deleted, sum, later] = keysOf("k", 40)
    .filter((key) => a.node.cluster.shardMap.shardOf(key) === 1);
  await all.link("a", "b");
  await a.put(deleted, "x");
  await add(a, sum);
  await all.settled();
  for (const lost of ["a4", "a5"]) a.hub.cut("a3:4513", `${lost}:4513`);
  await all.clock.sleep(5_000);
  await a.put(own, "x");
  await b.put(joined, "x");
  await a.delete(deleted);
  await add(a, sum);
  // The last commits that the peer hears of are of the first shard.
  await all.clock.sleep(15_000);
  await a.stop(["a4", "a5"]);
  a.hub.heal();
  await all.clock.sleep(3_000);
  await command(all, a, { kind: "give_up", names: ["a4", "a5"] });
  await all.clock.sleep(3_000);
  deepEqual(await a.texts(), { [deleted]: "x", [sum]: "1" });
  equal((await a.view("b"))?.reason, "recovered");
  await a.put(later, "x");
  await add(a, sum);
  await a.links.order("b", "resume", a.soon);
  await all.settled();
  for (const site of [a, b]) {
    deepEqual(await site.texts(), { [own]: "x", [joined]: "x", [sum]: "3", [later]: "x" });
    equal((await site.links.list(site.soon)).links[0].conflictCount, 0);
  }
});

Deno.test("After recover-quorum nothing is given until each peer has been copied from", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open({ a: { shardCount: 2 }, b: {}, c: {}, d: {} });
  const [a, b, c, d] = all.sites.values();
  await all.link("a", "b");
  await all.link("a", "c");
  await all.link("a", "d", { direction: "out" });
  await add(a, "sum");
  await all.settled();
  const setBack = await a.copyFolders();
  all.cut("a", "c");
  await a.put("at b", "x");
  await all.until("b has it", async () => "at b" in await b.texts() && "at b" in await d.texts());
  await setBack();
  await recover(all, a);
  all.heal();
  all.cut("a", "b");
  await a.start();
  await add(a, "sum");
  await all.clock.sleep(6_000);
  for (const name of "bcd") equal((await a.view(name))?.reason, "recovered");
  await a.links.order("c", "resume", a.soon);
  await all.clock.sleep(6_000);
  deepEqual([(await a.view("c"))?.state, await c.texts()], ["copying", { sum: "1" }]);
  all.heal();
  await rejects(a.links.order("d", "resume", a.soon), { code: "refused", reason: "recovered" });
  await a.links.order("d", "remove", a.soon);
  await all.link("a", "d");
  await all.settled();
  for (const site of [a, b, c, d]) deepEqual(await site.texts(), { "at b": "x", sum: "2" });
});

Deno.test(
  "A clone that has run beside its cluster loses no write of either, if no starts are echoed",
  { ignore: !isLongRun },
  withShare(2, async (share) => {
    for (const isRestarted of share.of([false, true])) {
      await using all = await LinkedClusters.open({ a: {}, b: {} });
      const [a, b] = all.sites.values();
      await all.link("a", "b");
      await a.put("old", "x");
      await all.settled();
      const twin = await a.clone();
      await a.put("of a", "x");
      if (isRestarted) await all.clock.sleep(15_000);
      await twin.put("of twin", "x");
      // Virtual time stands still during a write, and commits are told apart by their microsecond.
      await all.clock.sleep(1);
      await a.put("last of a", "x");
      await all.settled();
      await a.stop();
      if (isRestarted) await twin.stop().then(() => twin.start());
      all.sites.set("a", twin);
      all.onTheWay = ({ bytes }) => {
        const { head, ...body } = decodeMessage(bytes);
        return encodeMessage({ ...body, head: head && { ...head, starts: undefined } });
      };
      all.heal();
      await all.until(
        "it stops",
        async () => (await twin.view("b"))?.reason === "peer_rolled_back",
      );
      await twin.links.order("b", "resume", twin.soon);
      await all.settled();
      for (const site of [twin, b]) {
        deepEqual(Object.keys(await site.texts()), ["last of a", "of a", "of twin", "old"]);
      }
    }
  }),
);

Deno.test("Two clusters that were both recovered get back what the other has", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  const [a, b] = all.sites.values();
  await all.link("a", "b");
  await all.settled();
  const setBack = await b.copyFolders();
  await b.put("lost", "x");
  await all.settled();
  await setBack();
  await a.stop();
  for (const site of [a, b]) await recover(all, site).then(() => site.start());
  await all.clock.sleep(2_000);
  // With its new past it says that it knows the lost write, and its pages come first.
  all.onTheWay = ({ from, bytes }) => from === "a" && decodeMessage(bytes).page ? undefined : bytes;
  await a.put("of a", "x");
  await b.put("of b", "x");
  for (const [site, name] of [[b, "a"], [a, "b"]] as const) {
    await site.links.order(name, "resume", site.soon);
  }
  await all.until("a has copied", async () => "of b" in await a.texts());
  all.onTheWay = ({ bytes }) => bytes;
  await all.settled();
  for (const site of [a, b]) deepEqual(await site.texts(), { lost: "x", "of a": "x", "of b": "x" });
  await b.delete("lost");
  await all.settled();
  equal("lost" in await a.texts(), false);
});

Deno.test("An addition that was not given before the folders were copied keeps its name", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  const [a, b] = all.sites.values();
  await all.link("a", "b");
  await all.settled();
  all.cut("a", "b");
  await add(a, "sum");
  const setBack = await a.copyFolders();
  all.heal();
  await add(a, "sum");
  await all.settled();
  await setBack();
  await a.start();
  await all.until("it stops", async () => (await a.view("b"))?.reason === "peer_rolled_back");
  await a.links.order("b", "resume", a.soon);
  await all.settled();
  for (const site of [a, b]) {
    deepEqual(await site.texts(), { sum: "2" });
    equal((await site.links.list(site.soon)).links[0].conflictCount, 0);
  }
});

Deno.test("A write that only the lost history has sent keeps its ID although the log is gone", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open({
    a: { options: { retentionMs: 1_000 }, limits: { awayMs: 3_000 } },
    b: {},
  });
  const [a, b] = all.sites.values();
  await all.link("a", "b");
  await all.settled();
  all.cut("a", "b");
  await a.put("replaced", "x");
  const setBack = await a.copyFolders();
  all.heal();
  await a.put("lost", "x");
  await all.settled();
  await setBack();
  all.cut("a", "b");
  await all.clock.sleep(3_000);
  await a.start();
  await all.clock.sleep(1_000);
  await a.put("replaced", "y");
  await all.clock.sleep(15_000);
  await a.node.vacuum();
  all.heal();
  await all.until("it stops", async () => (await a.view("b"))?.reason === "peer_rolled_back");
  await a.links.order("b", "resume", a.soon);
  await all.settled();
  for (const site of [a, b]) {
    deepEqual(await site.texts(), { replaced: "y", lost: "x" });
    equal((await site.links.list(site.soon)).links[0].conflictCount, 0);
  }
});

Deno.test("A second start without the log keeps the writes made while the clock was behind", {
  ignore: !isLongRun,
}, async () => {
  for (const behindMs of [0, 60_000]) {
    await using all = await LinkedClusters.open({
      a: { options: { retentionMs: 1_000 }, limits: { awayMs: 3_000 } },
      b: {},
    });
    const [a, b] = all.sites.values();
    await all.link("a", "b");
    await all.settled();
    await a.put("replaced", "x");
    await all.until("b has it", async () => "replaced" in await b.texts());
    const setBack = await a.copyFolders();
    await all.clock.sleep(2_000);
    await a.put("lost", "x");
    await all.settled();
    await setBack();
    all.cut("a", "b");
    await all.clock.sleep(3_000);
    a.aheadMs = -behindMs;
    await a.start();
    await a.put("new", "x");
    await all.clock.sleep(1_000);
    await a.put("replaced", "y");
    await a.stop();
    deepEqual(
      all.faults.splice(0).map((fault) => (fault as { event: string }).event),
      behindMs > 0 ? ["clock_wrong"] : [],
    );
    a.aheadMs = 0;
    await all.clock.sleep(3_000);
    await a.start();
    await all.clock.sleep(15_000);
    await a.node.vacuum();
    all.heal();
    await all.until("it stops", async () => (await a.view("b"))?.reason === "peer_rolled_back");
    await a.links.order("b", "resume", a.soon);
    await all.settled();
    for (const site of [a, b]) {
      deepEqual(await site.texts(), { lost: "x", new: "x", replaced: "y" });
    }
  }
});

/** Lets a learn of its rollback from b, resumes the link, and compares the keys and conflicts of all. */
async function resumeAndExpect(all: LinkedClusters, texts: Record<string, string>): Promise<void> {
  const a = all.site("a");
  all.heal();
  await all.until("it stops", async () => (await a.view("b"))?.reason === "peer_rolled_back");
  await a.links.order("b", "resume", a.soon);
  await all.settled();
  for (const site of all.sites.values()) {
    deepEqual(await site.texts(), texts);
    equal((await site.links.list(site.soon)).links[0].conflictCount, 0);
  }
}

for (const behindMs of [0, 4_500, 60_000]) {
  Deno.test(`A second start keeps the writes made while the clock was ${behindMs} ms behind`, {
    ignore: !isLongRun,
  }, async () => {
    await using all = await LinkedClusters.open({ a: {}, b: {} });
    const a = all.site("a");
    await all.link("a", "b");
    await a.put("replaced", "x");
    await all.settled();
    const setBack = await a.copyFolders();
    await all.clock.sleep(2_000);
    await a.put("lost", "x");
    await all.settled();
    await setBack();
    all.cut("a", "b");
    await all.clock.sleep(3_000);
    a.aheadMs = -behindMs;
    await a.start();
    await a.put("new", "x");
    await a.put("replaced", "y");
    await a.stop();
    deepEqual(
      all.faults.splice(0).map((fault) => (fault as { event: string }).event),
      behindMs === 60_000 ? ["clock_wrong"] : [],
    );
    a.aheadMs = 0;
    await all.clock.sleep(3_000);
    await a.start();
    await resumeAndExpect(all, { lost: "x", new: "x", replaced: "y" });
  });
}

for (const [first, second] of ["bc", "cb"]) {
  Deno.test(`The echo of b keeps the writes of a slow clock if ${first} reports the rollback`, {
    ignore: !isLongRun,
  }, async () => {
    await using all = await LinkedClusters.open({ a: {}, b: {}, c: {} });
    const [a, , c] = all.sites.values();
    for (const [from, to] of ["ab", "bc", "ac"]) await all.link(from, to);
    await a.put("replaced", "x");
    await all.settled();
    const setBack = await copyUnknownToC(all);
    all.heal();
    all.cut("a", "c");
    await a.put("lost", "x");
    await all.until("b has relayed it", async () => "lost" in await c.texts());
    await setBack();
    all.cut("a", "b");
    await all.clock.sleep(3_000);
    a.aheadMs = -60_000;
    await a.start();
    await a.put("new", "x");
    await a.put("replaced", "y");
    await a.stop();
    deepEqual(all.faults.splice(0).map((one) => (one as { event: string }).event), ["clock_wrong"]);
    a.aheadMs = 0;
    await all.clock.sleep(3_000);
    all.heal();
    all.cut("a", second);
    await a.start();
    for (const site of [all.site(first), all.site(second)]) {
      await all.until(
        "it stops",
        async () => (await site.view("a"))?.reason === "peer_rolled_back",
      );
      all.heal();
    }
    await resumeAndExpect(all, { lost: "x", new: "x", replaced: "y" });
  });
}

for (const restarted of ["nobody", "the clone", "all"]) {
  Deno.test(`A clone keeps the writes made right after its last page if ${restarted} restarted`, {
    ignore: !isLongRun,
  }, async () => {
    await using all = await LinkedClusters.open({ a: {}, b: {} });
    const [a, b] = all.sites.values();
    await all.link("a", "b");
    await a.put("replaced", "x");
    await all.settled();
    const twin = await a.clone();
    await twin.put("new", "x");
    await twin.put("replaced", "y");
    await all.clock.sleep(1_500);
    await a.put("lost", "x");
    await all.settled();
    if (restarted === "all") {
      await a.stop().then(() => a.start());
      await a.put("lost", "x");
      await all.settled();
    }
    await a.stop();
    if (restarted === "all") await b.stop().then(() => b.start());
    if (restarted !== "nobody") {
      await twin.stop();
      await all.clock.sleep(3_000);
      await twin.start();
    }
    all.sites.set("a", twin);
    await resumeAndExpect(all, { lost: "x", new: "x", replaced: "y" });
  });
}

for (const restartCount of [0, 2]) {
  Deno.test(`A write after a start in the copied folders keeps its ID: ${restartCount} restarts`, {
    ignore: !isLongRun,
  }, async () => {
    await using all = await LinkedClusters.open({ a: {}, b: {} });
    const a = all.site("a");
    await all.link("a", "b");
    await all.settled();
    all.cut("a", "b");
    await all.clock.sleep(500);
    await a.stop().then(() => a.start());
    await all.clock.sleep(1_500);
    await a.put("replaced", "x");
    await a.put("deleted", "x");
    const setBack = await a.copyFolders();
    all.heal();
    for (let count = 0; count <= restartCount; count++) {
      if (count > 0) await a.stop().then(() => a.start());
      await a.put("lost", "x");
      await all.settled();
    }
    await setBack();
    all.cut("a", "b");
    await all.clock.sleep(3_000);
    await a.start();
    await a.put("replaced", "y");
    await a.delete("deleted");
    await resumeAndExpect(all, { lost: "x", replaced: "y" });
  });
}

Deno.test(
  "A setback that only a silent peer knows of loses nothing",
  { ignore: !isLongRun },
  withShare({ few: 2, sweep: Infinity }, async (share) => {
    for (const story of share.of(["one start", "two starts", "two new pasts"])) {
      await using all = await LinkedClusters.open({ a: {}, b: {}, c: {} });
      const [a, b, c] = all.sites.values();
      for (const [from, to] of ["ab", "bc", "ca"]) await all.link(from, to);
      await a.put("old", "x");
      await all.settled();
      if (story === "two new pasts") { for (const other of "ab") all.cut(other, "c"); }
      const setBack = await (story === "two new pasts" ? a.copyFolders() : copyUnknownToC(all));
      await a.put("lost", "x");
      await all.until("b has it", async () => "lost" in await b.texts());
      await setBack();
      all.heal();
      for (const other of "ac") all.cut(other, "b");
      await a.start();
      await a.put("new", "x");
      if (story === "two starts") {
        await all.clock.sleep(3_000);
        await a.stop().then(() => a.start());
      }
      await all.until("c is given to", async () => "new" in await c.texts());
      const toldCount = () =>
        a.events("link").filter((text) => text.includes("rolled back")).length;
      equal(toldCount(), 0);
      all.heal();
      await all.settled();
      equal(toldCount(), 1);
      for (const site of [a, b, c]) {
        deepEqual(await site.texts(), { lost: "x", new: "x", old: "x" });
        equal((await site.links.list(site.soon)).links[0].conflictCount, 0);
      }
    }
  }),
);

Deno.test("A silent peer costs a new past only after a start of all nodes, and not for ever", {
  ignore: !isSweep,
}, async () => {
  await using all = await LinkedClusters.open({ a: { nodeCount: 3 }, b: {}, c: {} });
  const [a, , c] = all.sites.values();
  const pastCount = async () => linksOf(await a.database.catalog(a.soon))?.pasts.length;
  const give = async (key: string) => {
    await a.put(key, "x");
    await all.until("c is given to", async () => key in await c.texts());
  };
  for (const name of "bc") await all.link("a", name);
  await all.settled();
  all.cut("a", "b");
  for (const name of [...a.nodes.keys()]) {
    // An idle link has committed its bound by then.
    await all.clock.sleep(15_000);
    await a.stop([name]);
    await give(`without ${name}`);
    await a.start();
    await give(`with ${name}`);
  }
  equal(await pastCount(), 1);
  for (let count = 2; count <= 16; count++) {
    await a.stop().then(() => a.start());
    await give(`start ${count}`);
    equal(await pastCount(), count);
  }
  await a.stop().then(() => a.start());
  await a.put("last", "x");
  await all.until("it waits", async () => (await a.view("c"))?.reason === "start_unconfirmed");
  await all.clock.sleep(5_000);
  equal("last" in await c.texts(), false);
  all.heal();
  await all.settled();
  deepEqual([await pastCount(), "last" in await c.texts()], [16, true]);
  deepEqual(a.events("link").filter((text) => text.includes("rolled back")), []);
});

Deno.test("A recovered first shard gets the links that were added and removed without it", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open({ a: { nodeCount: 5, shardCount: 2 }, b: {}, c: {} });
  const [a, b] = all.sites.values();
  await all.clock.sleep(1_500);
  await command(all, a, { kind: "rebalance", replicaCount: 3 });
  for (const [shard, wanted] of [[2, ["a1", "a2", "a3"]], [1, ["a3", "a4", "a5"]]] as const) {
    for (const to of wanted) {
      const { replicas } = (await a.node.cluster.shards(a.soon))[shard - 1];
      const from = replicas.find(({ node }) => !wanted.some((one) => one === node))?.node ?? "";
      if (replicas.some(({ node }) => node === to)) continue;
      await command(all, a, { kind: "move", shard, from, to });
    }
  }
  await all.link("a", "c");
  await command(all, a, { kind: "drain", name: "a3" });
  for (const lost of ["a4", "a5"]) a.hub.cut("a3:4513", `${lost}:4513`);
  await all.clock.sleep(5_000);
  await a.links.order("c", "remove", a.soon);
  await all.link("a", "b");
  for (const key of keysOf("k", 8)) await a.put(key, "x");
  await all.until("b has all", async () => Object.keys(await b.texts()).length === 8);
  await a.stop(["a4", "a5"]);
  a.hub.heal();
  await all.clock.sleep(3_000);
  await command(all, a, { kind: "give_up", names: ["a4", "a5"] });
  await all.clock.sleep(3_000);
  deepEqual((await a.links.list(a.soon)).links.map(({ name, reason }) => [name, reason]), [[
    "b",
    "recovered",
  ]]);
  ok(Object.keys(await a.texts()).length < 8);
  await a.links.order("b", "resume", a.soon);
  await a.put("later", "x");
  for (const site of [a, b]) {
    await all.until("both have all", async () => Object.keys(await site.texts()).length === 9);
  }
});
