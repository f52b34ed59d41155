import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { decodeMessage, encodeMessage } from "../../../server/links/message.ts";
import { holdMs } from "../../../server/links/peer.ts";
import type { BarrierRequest } from "../../../server/node/mod.ts";
import { keysOf, LinkedClusters, type Site } from "./linked_clusters.ts";

async function laggingOf(site: Site, name: string, request: BarrierRequest = {}) {
  return (await site.links.barrier(name, request, site.soon)).lagging;
}

async function countOf(site: Site): Promise<number> {
  return Object.keys(await site.texts()).length;
}

/** Makes the heads of a site those of release 0.6.0, and hides the newer fields from it. */
function asPreviousRelease(all: LinkedClusters): void {
  all.onTheWay = ({ bytes }) => {
    const { head, ...body } = decodeMessage(bytes);
    if (head === undefined) return bytes;
    const { barriers: _a, copyStates: _b, isEmpty: _c, comparesValues: _d, ...old } = head;
    return encodeMessage({ ...body, head: old });
  };
}

for (const release of ["this", "previous"]) {
  for (const [caller, called] of [["east", "west"], ["west", "east"]]) {
    // Guarantee: REP-5
    Deno.test(`a barrier waits for a copy and for changes [${release} release, ${caller} calls]`, async () => {
      await using all = await LinkedClusters.open({
        east: { nodeCount: 3, shardCount: 2 },
        west: {},
      });
      if (release === "previous") asPreviousRelease(all);
      const [east, west] = all.sites.values();
      await east.putAll(keysOf("a", 100), "x".repeat(100));
      await all.link(caller, called, { rateBytes: 4_000 });
      deepEqual([await laggingOf(east, "west"), await countOf(west)], [[], 100]);
      for (const [index, node] of [...east.nodes.values()].entries()) {
        for (const key of keysOf(`b${index}`, 5)) await east.put(key, "x".repeat(2_000));
        deepEqual((await node.links.barrier("west", {}, east.soon)).lagging, []);
        equal(await countOf(west), 105 + 5 * index);
      }
      for (const key of keysOf("c", 5)) await west.put(key, "x".repeat(2_000));
      deepEqual(await laggingOf(east, "west", { isTwoWay: true }), []);
      equal(await countOf(east), 120);
    });
  }
}

for (const command of ["barrier", "check"] as const) {
  Deno.test(`a ${command} is announced again after an older head has replaced its own`, async () => {
    await using all = await LinkedClusters.open({ east: {}, west: {} });
    const east = all.site("east");
    await all.link("west", "east");
    await all.settled();
    // For 100 ms, the heads of east look like those from before the command.
    const startMs = all.clock.monotonicMs();
    let replacedCount = 0;
    all.onTheWay = ({ from, bytes }) => {
      const { head, ...body } = decodeMessage(bytes);
      if (from !== "east" || !head || all.clock.monotonicMs() > startMs + 100) return bytes;
      replacedCount++;
      return encodeMessage({ ...body, head: { ...head, barriers: {}, checkId: undefined } });
    };
    const options = { deadlineMs: startMs + holdMs / 2 };
    if (command === "check") equal((await east.links.check("west", options)).differingCount, 0);
    else deepEqual((await east.links.barrier("west", {}, options)).lagging, []);
    ok(replacedCount > 0);
  });
}

Deno.test("a barrier on a paused link passes exactly if there is no backlog", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await all.link("east", "west");
  await west.putAll(keysOf("w", 300), "x");
  await all.settled();
  await east.links.order("west", "pause", east.soon);
  const request = { isTwoWay: true, needsRunningLink: true };
  const both = async () => [
    await laggingOf(east, "west", request),
    await laggingOf(west, "east", request),
  ];
  deepEqual(await both(), [[], []]);
  const { upTo } = await west.links.barrier("east", {}, west.soon);
  await west.delete("w000299");
  deepEqual(await both(), [["in"], ["out"]]);
  deepEqual(await laggingOf(west, "east", { upTo }), []);
});

Deno.test("a barrier covers relayed writes, and needs a link that sends", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {}, c: {} });
  const [a, b, c] = all.sites.values();
  await all.link("a", "b");
  await all.link("c", "b", { direction: "in" });
  await all.settled();
  all.cut("b", "c");
  await a.put("k", "x");
  deepEqual([await laggingOf(a, "b"), await laggingOf(b, "c")], [[], ["out"]]);
  all.heal();
  deepEqual([await laggingOf(b, "c"), await c.texts()], [[], { k: "x" }]);
  await rejects(laggingOf(c, "b"), { reason: "receives_only" });
});

for (const direction of ["both", "out"] as const) {
  // Guarantee: REP-5
  Deno.test(`a barrier does not trust what a peer said before its rollback [${direction}]`, async () => {
    await using all = await LinkedClusters.open({ east: {}, west: {} });
    const [east, west] = all.sites.values();
    await all.link("east", "west", { direction });
    await all.settled();
    const rollBack = await west.copyFolders();
    await east.put("k", "x");
    await west.put("w", "x");
    await laggingOf(east, "west", { isTwoWay: true });
    all.cut("east", "west");
    await rollBack();
    await west.start();
    deepEqual(await laggingOf(east, "west"), ["out"]);
    all.heal();
    if (direction === "both") {
      deepEqual(await laggingOf(east, "west"), ["out"]);
      await west.links.order("east", "resume", west.soon);
    }
    deepEqual([await laggingOf(east, "west"), (await west.texts()).k], [[], "x"]);
  });
}

Deno.test("a barrier outlasts the node that runs the links", async () => {
  await using all = await LinkedClusters.open({ east: { nodeCount: 3 }, west: {} });
  const [east, west] = all.sites.values();
  await all.link("east", "west");
  await all.settled();
  const [leader] = [...east.nodes].filter(([, node]) => node.parts.shards[0].group.isLeader)[0];
  const [, other] = [...east.nodes].filter(([name]) => name !== leader)[0];
  all.cut("east", "west");
  await east.put("k", "x");
  const passing = other.links.barrier("west", {}, east.soon);
  await all.clock.sleep(500);
  await east.stop([leader]);
  all.heal();
  deepEqual([(await passing).lagging, await west.texts()], [[], { k: "x" }]);
});

Deno.test("a site shows how far it has received, also while its peer is lost", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await all.link("east", "west");
  const arrived = await east.put("a", "x");
  await laggingOf(east, "west");
  all.cut("east", "west");
  const missing = await east.put("b", "x");
  await all.clock.sleep(15_000);
  const { receivedUpTo = 0 } = await west.view("east") ?? {};
  ok(arrived <= receivedUpTo && receivedUpTo < missing);
});

Deno.test("a check compares values, except with the previous release", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await all.link("east", "west");
  await all.settled();
  // A value changes on its way, as if by a bug.
  all.onTheWay = ({ bytes }) => {
    const message = decodeMessage(bytes.slice());
    const envelope = message.keys?.find(({ key }) => key === "k000007")?.fresh[0]?.envelope;
    envelope?.fill(0x79, -1);
    return encodeMessage(message);
  };
  await east.putAll(keysOf("k", 100), "x");
  await all.settled();
  const found = { keyCount: 100, differingCount: 1, differing: ["k000007"], valuesCompared: true };
  deepEqual(await east.links.check("west", east.soon), found);
  deepEqual(await west.links.check("east", west.soon), found);
  asPreviousRelease(all);
  const { differing, valuesCompared } = await east.links.check("west", east.soon);
  deepEqual([differing, valuesCompared], [[], false]);
});
