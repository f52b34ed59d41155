import { deepEqual, equal, ok } from "node:assert/strict";
import { decodeMessage, encodeMessage, type Message } from "../../../server/links/message.ts";
import { isLongRun, withShare } from "../../support/share.ts";
import { keysOf, LinkedClusters } from "./linked_clusters.ts";

const pair = { east: {}, west: {} };

Deno.test("A copy sends only what differs, and takes away what was deleted meanwhile", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open(pair);
  const [east, west] = all.sites.values();
  await east.putAll(keysOf("k", 1_000), "x".repeat(100));
  await all.link("east", "west");
  await all.settled();
  await east.links.order("west", "remove", east.soon);
  await east.delete("k000100");
  await east.put("k000700", "new");
  await west.put("own", "stays");
  await all.link("east", "west");
  await all.settled();
  const texts = await west.texts();
  deepEqual(texts, await east.texts());
  deepEqual([texts.k000100, texts.k000700, texts.own], [undefined, "new", "stays"]);
  const { sentKeys = Infinity } = (await east.view("west"))?.counts ?? {};
  ok(sentKeys < 150, `${sentKeys} keys`);
});

Deno.test("A taker applies nothing of a page that lies", async () => {
  await using all = await LinkedClusters.open(pair);
  const [east, west] = all.sites.values();
  await all.link("east", "west", { prefixes: ["in/"] });
  await all.settled();
  const lies: ((message: Required<Message>) => Partial<Message>)[] = [
    ({ keys, page }) => ({
      keys: [...keys, { ...keys[0], key: "out" }],
      page: { ...page, knowledge: [{ ...page.knowledge[0], end: undefined }] },
    }),
    ({ keys: [one] }) => ({ keys: [{ ...one, known: one.fresh, fresh: [] }] }),
    ({ page }) => ({ page: { ...page, knowledge: [{ ...page.knowledge[0], seen: new Map() }] } }),
    ({ page }) => ({ page: { ...page, version: page.from.position } }),
  ];
  let lieCount = 0;
  all.onTheWay = ({ bytes }) => {
    const message = decodeMessage(bytes) as Required<Message>;
    if (message.keys.length === 0) return bytes;
    return encodeMessage({ ...message, ...lies[lieCount++ % lies.length](message) });
  };
  await east.put("in/1", "x");
  await all.until("each lie", async () => (await west.view("east"))?.counts.badMessages === 4);
  deepEqual(await west.texts(), {});
  equal(west.events("link").filter((text) => text.includes("dropped")).length, 1);
  all.onTheWay = ({ bytes }) => bytes;
  await all.settled();
  deepEqual(await west.texts(), { "in/1": "x" });
});

Deno.test(
  "A link copies by itself once its log is gone, and resumes that copy after a restart",
  { ignore: !isLongRun },
  withShare(1, async (share) => {
    for (const shardCount of share.of([1, 2])) {
      const options = { retentionMs: 1_000, upkeepMs: 500 };
      const shape = { shardCount, options, limits: { awayMs: 15_000 } };
      await using all = await LinkedClusters.open({ east: shape, west: shape });
      const [east, west] = all.sites.values();
      await all.link("east", "west", { rateBytes: 20_000 });
      await all.settled();
      all.cut("east", "west");
      await east.putAll(keysOf("k", 600), "x".repeat(200));
      await all.clock.sleep(20_000);
      await east.put("last", "x");
      await all.clock.sleep(2_000);
      await east.node.vacuum();
      ok(east.events("link").some((text) => text.includes("no longer retained")));
      ok(Number((await east.view("west"))?.waitingKeyCount) > 500);
      all.heal();
      await all.until("half", async () => Object.keys(await west.texts()).length > 300);
      equal((await west.view("east"))?.state, "copying");
      await east.stop();
      await east.start();
      await all.settled();
      deepEqual(await west.texts(), await east.texts());
      ok(Number((await east.view("west"))?.counts.sentKeys) < 400);
    }
  }),
);

Deno.test("A value goes everywhere though its delete reached a third cluster by a copy", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open({ x: {}, y: {}, z: {} });
  const [x, y, z] = all.sites.values();
  await all.link("y", "z");
  await all.link("x", "z");
  await all.settled();
  all.cut("x", "z");
  await y.put("k", "v");
  await all.until("z has it", async () => "k" in await z.texts());
  await y.links.order("z", "remove", y.soon);
  await y.delete("k");
  await all.link("x", "y");
  await all.until("x has copied", async () => (await x.view("y"))?.state === "running");
  all.heal();
  await all.settled();
  for (const site of [x, y, z]) deepEqual(await site.texts(), {});
});

Deno.test("The sums of a copy do not count once another link has brought a key", {
  ignore: !isLongRun,
}, async () => {
  await using all = await LinkedClusters.open({ x: {}, y: {}, z: {} });
  const [x, y, z] = all.sites.values();
  await all.link("y", "z");
  await all.link("x", "z");
  await x.put("a", "v");
  await all.settled();
  all.cut("x", "z");
  await y.put("k", "v");
  await all.until("z has it", async () => "k" in await z.texts());
  await y.links.order("z", "remove", y.soon);
  await y.delete("k");
  // Both have only `a`. The page that says so comes late.
  let late: Uint8Array | undefined;
  all.onTheWay = ({ bytes, from, to }) => {
    if (from !== "y" || to !== "x" || decodeMessage(bytes).page === undefined) return bytes;
    late ??= bytes;
    return undefined;
  };
  await all.link("y", "x");
  await all.until("a page", () => late !== undefined);
  all.heal();
  await all.until("x has it", async () => "k" in await x.texts());
  await x.links.answer(late as Uint8Array, { signal: new AbortController().signal });
  all.onTheWay = ({ bytes }) => bytes;
  await all.settled();
  for (const site of [x, y, z]) deepEqual(await site.texts(), { a: "v" });
});
