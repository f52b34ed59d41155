import { deepEqual, equal, match, ok } from "node:assert/strict";
import type { Capability } from "../../../server/links/capabilities.ts";
import { decodeMessage, encodeMessage, type Message } from "../../../server/links/message.ts";
import type { Mutation } from "../../../server/node/mod.ts";
import { LinkedClusters, type Site } from "./linked_clusters.ts";

type Mark = Exclude<Capability, "hasMovedExpiry">;

/** For each capability, a mutation that needs it, and the value that it leaves in `n`. */
const needing: Readonly<Record<Mark, readonly [Mutation, string]>> = {
  isDerived: [{ op: "field_max", key: "n", field: ["n"], digits: "1" }, '{"n":1}'],
  isExact: [{ op: "add", key: "n", operand: 0.1 }, "0.1"],
};

/** Makes the cluster `old` send the messages of release 0.6.0, and records those that it receives. */
class OlderPeer {
  lacks: Mark | undefined;
  readonly received: Message[] = [];

  constructor(all: LinkedClusters, lacks?: Mark) {
    this.lacks = lacks;
    all.onTheWay = ({ from, bytes }) => {
      const message = decodeMessage(bytes);
      const { head, ask } = message;
      if (from !== "old") this.received.push(message);
      if (from !== "old" || head === undefined) return bytes;
      return encodeMessage({
        ...message,
        head: { ...head, version: undefined, ...this.lacks === "isExact" && { exact: [] } },
        ask: ask && { ...ask, acceptsDerived: this.lacks !== "isDerived" },
      });
    };
  }

  hasReceived(mark: Mark): boolean {
    return this.received.flatMap(({ keys = [] }) => keys).some(({ fresh }) =>
      fresh.some((write) => write[mark])
    );
  }
}

function run(site: Site, mutation: Mutation): Promise<number> {
  return site.run({ kind: "transaction", checks: [], reads: [], mutations: [mutation] });
}

async function assertHalted(all: LinkedClusters): Promise<void> {
  const [a, old] = all.sites.values();
  await all.until("it halts", async () => (await a.view("old"))?.reason === "peer_outdated");
  await all.until("the peer shows it", async () => (await old.view("a"))?.state === "down");
  for (const view of [await a.view("old"), await old.view("a")]) {
    equal(view?.state, "down");
    match(view?.detail ?? "", /Upgrade all nodes of old/);
  }
}

Deno.test("A peer without a version gets every write, and the fields that 0.6.0 reads", async () => {
  await using all = await LinkedClusters.open({ a: {}, old: {} });
  const [a, old] = all.sites.values();
  const peer = new OlderPeer(all);
  await all.link("a", "old");
  for (const [key, [mutation]] of Object.entries(needing)) await run(a, { ...mutation, key });
  await all.settled();
  deepEqual(await old.texts(), { isDerived: '{"n":1}', isExact: "0.1" });
  deepEqual([peer.hasReceived("isDerived"), peer.hasReceived("isExact")], [true, true]);
  deepEqual(new Set(peer.received.map(({ head }) => head?.version)), new Set([2]));
  const asking = peer.received.filter(({ ask }) => ask !== undefined);
  ok(asking.length > 0);
  for (const { head, ask } of asking) {
    deepEqual([ask?.acceptsDerived, head?.exact?.includes(head.from.identity)], [true, true]);
  }
  deepEqual(a.events("link").filter((text) => text.includes("peer_outdated")), []);
});

Deno.test("A peer with a later version needs no field for a capability", async () => {
  await using all = await LinkedClusters.open({ a: {}, b: {} });
  all.onTheWay = ({ bytes }) => {
    const { head, ask, ...rest } = decodeMessage(bytes);
    return encodeMessage({
      ...rest,
      head: head && { ...head, version: 3, exact: undefined },
      ask: ask && { ...ask, acceptsDerived: undefined },
    });
  };
  await all.link("a", "b");
  for (const [key, [mutation]] of Object.entries(needing)) {
    await run(all.site("a"), { ...mutation, key });
  }
  await all.settled();
  deepEqual(await all.site("b").texts(), { isDerived: '{"n":1}', isExact: "0.1" });
});

for (const capability of ["isDerived", "isExact"] as const) {
  const [mutation, text] = needing[capability];
  for (const [caller, called] of [["a", "old"], ["old", "a"]]) {
    Deno.test(`A link from ${caller} halts at the first write with ${capability}, and loses nothing`, async () => {
      await using all = await LinkedClusters.open({ a: {}, old: {} });
      const [a, old] = all.sites.values();
      const peer = new OlderPeer(all, capability);
      await all.link(caller, called);
      await a.put("before", "1");
      await all.settled();
      await run(a, mutation);
      await a.put("after", "2");
      await assertHalted(all);
      await a.stop();
      await a.start();
      await old.put("theirs", "3");
      await all.until("the peer still sends", async () => "theirs" in await a.texts());
      await assertHalted(all);
      deepEqual(await old.texts(), { before: "1", theirs: "3" });
      equal(peer.hasReceived(capability), false);
      ok(((await a.view("old"))?.waitingKeyCount ?? 0) >= 2);

      peer.lacks = undefined;
      await all.settled();
      deepEqual(await old.texts(), { before: "1", n: text, after: "2", theirs: "3" });
      equal(peer.hasReceived(capability), true);
      deepEqual((await a.links.check("old", a.soon)).differing, []);
    });
  }

  Deno.test(`A copy that has a write with ${capability} waits, while other links run`, async () => {
    await using all = await LinkedClusters.open({ a: {}, old: {}, c: {} });
    const [a, old, c] = all.sites.values();
    const peer = new OlderPeer(all, capability);
    await all.link("a", "c");
    await run(c, mutation);
    await all.settled();
    await all.link("a", "old");
    await assertHalted(all);
    await a.put("later", "1");
    await all.until("c has it", async () => "later" in await c.texts());
    deepEqual([await old.texts(), (await a.view("c"))?.state], [{}, "running"]);

    peer.lacks = undefined;
    await all.settled();
    deepEqual(await old.texts(), { n: text, later: "1" });
  });
}
