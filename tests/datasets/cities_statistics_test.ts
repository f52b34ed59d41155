import { ok } from "node:assert/strict";
import { bytesOfText } from "../../server/node/mod.ts";
import { createIndex } from "../support/sharding/entry_building.ts";
import { TestNode } from "../support/sharding/test_node.ts";
import { isSweep, withShare } from "../support/share.ts";

const indexed = ["admin2", "name"];
const encoder = new TextEncoder();

Deno.test({
  name: "the statistics of 171,075 real places are within a tenth, with indexes",
  ignore: !isSweep,
  fn: withShare({ few: 1, sweep: 1 }, async (share) => {
    const all = (await import("./places.ts")).places(1);
    for (const shardCount of share.of([1, 4])) {
      await using test = await TestNode.open({}, { shardCount });
      for (const field of indexed) await test.commit(createIndex("city/", field));
      for (let start = 0; start < all.length; start += 1_000) {
        const operations = all.slice(start, start + 1_000).map(({ key, value }) => ({
          op: "set" as const,
          key: bytesOfText(key),
          value: { bytes: encoder.encode(JSON.stringify(value)), contentType: "application/json" },
        }));
        await test.database.batch(operations, test.soon);
      }
      while ((await test.database.catalog(test.soon)).indexes.some((one) => !one.wholeVersion)) {
        await test.clock.sleep(20);
      }
      await test.node.analyze("city/");
      const { entryCount, fields } = await test.node.prefixStatistics("city/", test.soon);
      const near = (name: string, found = 0, wanted: number) =>
        ok(Math.abs(found / wanted - 1) <= 0.1, `${name}: ${found} for ${wanted}`);
      near("entries", entryCount, all.length);
      for (const name of indexed) {
        const { distinctCount } = fields.find(({ field }) => field === name) ?? {};
        near(name, distinctCount, new Set(all.map(({ value }) => value[name])).size);
      }
    }
  }),
});
