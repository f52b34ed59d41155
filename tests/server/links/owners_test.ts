import { deepEqual } from "node:assert/strict";
import { decodeMessage } from "../../../server/links/message.ts";
import { valueWriter } from "../../../sharding/shard/model/value.ts";
import { LinkedClusters } from "./linked_clusters.ts";

// Guarantee: REP-4
Deno.test("Every site names the site that wrote a value as its owner", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {}, old: { peerProtocol: 19 } });
  // Release 0.6.0 takes all that follows the second line of a writer for the owner.
  const previousOwners = new Set<string>();
  all.onTheWay = ({ to, bytes }) => {
    const writes = to === "old" ? decodeMessage(bytes).keys?.flatMap(({ fresh }) => fresh) : [];
    for (const { envelope } of writes ?? []) {
      previousOwners.add(valueWriter(envelope, 0, envelope.length).replace(/^.*\n.*\n/, ""));
    }
    return bytes;
  };
  await all.link("east", "west");
  await all.link("west", "old");
  await all.settled();
  for (const site of all.sites.values()) await site.put(site.name, "x");
  await all.settled();
  for (const { name, database, soon } of all.sites.values()) {
    const { entries } = await database.scan({}, { ...soon, limit: 9, withOwners: true });
    const owners = ["east", "old", "west"].map((one) => one === name ? undefined : one);
    deepEqual(entries.map(({ owner }) => owner), owners, name);
  }
  deepEqual([...previousOwners].sort(), ["east", "west"]);
});
