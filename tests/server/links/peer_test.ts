import { deepEqual, equal, ok } from "node:assert/strict";
import { decodeMessage } from "../../../server/links/message.ts";
import { isLongRun, withShare } from "../../support/share.ts";
import { keysOf, LinkedClusters } from "./linked_clusters.ts";

Deno.test("Pause and rate count for both ends, and a paused link shows what waits", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await all.link("east", "west");
  await all.settled();
  await west.links.order("east", "pause", west.soon);
  await west.links.put("east", { rateBytes: 5_000 }, west.soon);
  await all.until("the rate", async () => (await east.view("west"))?.rateBytes === 5_000);
  await east.putAll(["a", "b"], "east");
  await all.clock.sleep(10);
  await west.put("a", "west");
  await all.clock.sleep(500);
  const view = await east.view("west");
  deepEqual([view?.state, view?.reason, view?.waitingKeyCount], ["paused", "operator", 2]);
  ok(Number(view?.lagMicros) > 0);
  deepEqual(await west.texts(), { a: "west" });
  await east.links.order("west", "resume", east.soon);
  await all.settled();
  deepEqual(await east.texts(), { a: "west", b: "east" });
  equal((await west.view("east"))?.conflictCount, 1);
});

Deno.test("A copy shows what it has left", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await east.putAll([...keysOf("in/", 60), ...keysOf("out/", 30)], "x".repeat(1_000));
  all.cut("east", "west");
  const first = await all.link("east", "west", { prefixes: ["in/"], rateBytes: 21_000 });
  equal(first.waitingKeyCount, 60);
  ok(first.waitingBytes > 50_000 && first.waitingBytes < 80_000, `${first.waitingBytes} bytes`);
  all.heal();
  await all.until("a part", async () => Number((await east.view("west"))?.waitingKeyCount) < 60);
  const view = await east.view("west");
  const takenCount = Object.keys(await west.texts()).length;
  deepEqual([view?.state, view?.waitingKeyCount], ["copying", 60 - takenCount]);
  equal(
    view?.copies.find(({ direction }) => direction === "out")?.part,
    Math.floor(takenCount / 0.06) / 1_000,
  );
});

Deno.test("A one-way link takes nothing back", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await all.link("east", "west", { direction: "in" });
  await east.put("e", "x");
  await west.put("w", "x");
  await all.settled();
  deepEqual([await east.texts(), await west.texts()], [{ e: "x", w: "x" }, { w: "x" }]);
  equal((await west.view("east"))?.direction, "out");
  await east.put("w", "other");
  for (const [site, name] of [[east, "west"], [west, "east"]] as const) {
    deepEqual((await site.links.check(name, site.soon)).differing, ["e", "w"]);
  }
});

Deno.test(
  "A link whose pages keep failing is down on both ends, though heads pass",
  { ignore: !isLongRun },
  withShare({ few: 1, sweep: 3 }, async (share) => {
    const faults = ["lost", "damaged", "too large"];
    const cases = faults.flatMap((fault) => ["east", "west"].map((giver) => [fault, giver]));
    for (const [fault, giver] of share.of(cases)) {
      const options = { raft: { proposalSizeBytesMax: 65_536 } };
      const shapes = { east: { options }, west: { options }, [giver]: {} };
      await using all = await LinkedClusters.open(shapes);
      await all.link("east", "west");
      await all.settled();
      all.onTheWay = ({ bytes }) => {
        if (fault === "too large" || !decodeMessage(bytes).keys?.length) return bytes;
        return fault === "lost" ? undefined : bytes.subarray(0, -1);
      };
      await all.site(giver).put("k", "x".repeat(100_000));
      await all.clock.sleep(15_000);
      for (let count = 0; count < 10; count++) {
        for (const { links, soon } of all.sites.values()) {
          equal((await links.list(soon)).links[0].state, "down", `${fault}, from ${giver}`);
        }
        await all.clock.sleep(300);
      }
      all.onTheWay = ({ bytes }) => bytes;
      await all.site(giver).put("k", "small");
      await all.settled();
      for (const site of all.sites.values()) deepEqual(await site.texts(), { k: "small" });
    }
  }),
);
