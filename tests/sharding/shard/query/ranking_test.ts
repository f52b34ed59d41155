import { deepEqual, ok } from "node:assert/strict";
import { parseOrder } from "../../../../sharding/shard/documents/language.ts";
import { Ranking } from "../../../../sharding/shard/query/ranking.ts";
import { jsonEntry } from "./lanes.ts";

Deno.test("Ranking keeps few entries, and none behind one that had no room", () => {
  const ordering = { order: parseOrder("a"), isReverse: false };
  const ranking = new Ranking(ordering, { limit: 3, sizeBytesMax: 100 });
  const offer = (value: string) => {
    const ranked = { key: "k", values: [value], entry: jsonEntry("k", 1) };
    if (ranking.takes(ranked)) ranking.add(ranked);
    ok(ranking.kept.length <= 6);
  };
  for (const value of [..."zyxwvutsa", "b".repeat(100)]) offer(value);
  ranking.trim();
  offer("c");
  deepEqual(ranking.kept.map(({ values }) => values), [["a"]]);
});
