import { deepEqual } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { drawOne, drawSize, drawSubset } from "../../sim/configuration/configuration.ts";
import { numbersTo, withShare } from "../../support/share.ts";
import { keysOf, LinkedClusters, type SiteShape } from "./linked_clusters.ts";

const fates = ["kept", "added", "changed", "deleted"] as const;

// Guarantee: REP-1
Deno.test(
  "A resynchronization delivers every change, wherever the sender or the receiver cuts its pages",
  withShare({ few: 3, sweep: 30 }, async (share) => {
    for (const seed of share.of(numbersTo(300))) {
      const random = new SeededRandom(seed);
      // The size of a command bounds both a page and the receiver's read of its own keys, here to a few long keys.
      const drawShape = (): SiteShape => ({
        shardCount: drawOne(random, [1, 1, 2]),
        options: { raft: { proposalSizeBytesMax: drawSize(random, 20_000, 40_000) } },
      });
      await using all = await LinkedClusters.open({ east: drawShape(), west: drawShape() });
      const sites = [...all.sites.values()];
      const [east] = sites;
      const enabled = drawSubset(random.fork("fates"), fates, { countMin: 3 });
      const plan = keysOf("k", 40).map((key) => ({
        key: key.padEnd(drawSize(random, 8, 500), "-"),
        text: "new".padEnd(drawSize(random, 3, 300)),
        fate: drawOne(random, enabled),
        site: drawOne(random, sites),
      }));
      const expected: Record<string, string> = {};
      const stored = plan.filter(({ fate }) => fate !== "added");
      await Promise.all(stored.map(({ key }) => drawOne(random, sites).put(key, "old")));
      for (const { key } of stored) expected[key] = "old";
      const synchronize = async (): Promise<void> => {
        await all.link("east", "west");
        await all.settled();
        for (const site of sites) deepEqual(await site.texts(), expected);
      };
      await synchronize();
      await east.links.order("west", "remove", east.soon);
      await Promise.all(plan.map(async ({ key, text, fate, site }) => {
        if (fate === "deleted") {
          delete expected[key];
          await site.delete(key);
        } else if (fate !== "kept") {
          expected[key] = text;
          await site.put(key, text);
        }
      }));
      await synchronize();
    }
  }),
);
