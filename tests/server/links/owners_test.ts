import { deepEqual } from "node:assert/strict";
import { decodeMessage } from "../../../server/links/message.ts";
import { valueWriter } from "../../../sharding/shard/model/value.ts";
import { LinkedClusters } from "./linked_clusters.ts";

// Guarantee: REP-4
Deno.test("Every site names the site that wrote a value as its owner", async () => {
  await using all = await LinkedClusters.open({ east: {}, west: {}, old: { peerProtocol: 19 } });
  // Release 0.6.0 takes all that follows the second line of a writer for the owner. Its standbys store the writers of
  // every site.
  const previousOwners = new Set<string>();
  const previousNodes = new Set<string>();
  all.onTheWay = ({ to, bytes }) => {
    for (const { envelope } of decodeMessage(bytes).keys?.flatMap(({ fresh }) => fresh) ?? []) {
      const writer = valueWriter(envelope, 0, envelope.length);
      previousOwners.add(writer.replace(/^.*\n.*\n/, ""));
      if (to === "old") previousNodes.add(writer.replace(/[/\n].*/s, ""));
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
  deepEqual([...previousOwners].sort(), ["east", "old", "west"]);
  deepEqual([...previousNodes].sort(), ["east1", "west1"]);
});
