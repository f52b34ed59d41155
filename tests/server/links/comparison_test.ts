import { deepEqual } from "node:assert/strict";
import { decodeMessage, encodeMessage } from "../../../server/links/message.ts";
import { keysOf, LinkedClusters } from "./linked_clusters.ts";

Deno.test("A check names the keys that differ, and none that are on their way", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east, west] = all.sites.values();
  await all.link("east", "west");
  await all.settled();
  // Two keys get lost, as if by a bug.
  all.onTheWay = ({ bytes }) => {
    const message = decodeMessage(bytes);
    const keys = message.keys?.filter(({ key }) => key !== "k000007" && key !== "k000150");
    return encodeMessage({ ...message, keys });
  };
  await east.putAll(keysOf("k", 200), "x");
  await all.settled();
  all.onTheWay = ({ bytes }) => bytes;
  await west.links.order("east", "pause", west.soon);
  await east.delete("k000001");
  await west.put("k000002", "y");
  await east.put("new", "y");
  const found = {
    keyCount: 200,
    differingCount: 2,
    differing: ["k000007", "k000150"],
    valuesCompared: true,
  };
  deepEqual(await east.links.check("west", east.soon), found);
  deepEqual(await west.links.check("east", west.soon), found);
});

Deno.test("A link keeps the differences of its last check across a restart, until a check finds none", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {} });
  const [east] = all.sites.values();
  await all.link("east", "west");
  await all.settled();
  all.onTheWay = ({ bytes }) => {
    const message = decodeMessage(bytes);
    return encodeMessage({ ...message, keys: message.keys?.filter(({ key }) => key !== "lost") });
  };
  await east.putAll(["kept", "lost"], "x");
  await all.settled();
  all.onTheWay = ({ bytes }) => bytes;
  await east.links.check("west", east.soon);
  await east.stop();
  await east.start();
  deepEqual((await east.view("west"))?.differingCount, 1);
  await east.put("lost", "x");
  await all.settled();
  await east.links.check("west", east.soon);
  deepEqual((await east.view("west"))?.differingCount, undefined);
});
