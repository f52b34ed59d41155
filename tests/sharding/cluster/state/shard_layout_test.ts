import { deepEqual } from "node:assert/strict";
import {
  layoutFrom,
  layoutText,
  plainLayout,
} from "../../../../sharding/cluster/state/shard_layout.ts";

Deno.test("layoutFrom() takes what is not given from the other layout", () => {
  const other = { shardCount: 4, partition: { kind: "whole" } } as const;
  deepEqual(layoutFrom(), plainLayout);
  deepEqual(layoutFrom({ shardCount: 2 }, other), { ...other, shardCount: 2 });
  deepEqual(layoutFrom({ shardCount: undefined, partition: undefined }, other), other);
});

Deno.test("layoutText() tells layouts apart", () => {
  const texts = [
    layoutText(plainLayout),
    layoutText({ shardCount: 4, partition: { kind: "whole" } }),
    layoutText({ shardCount: 4, partition: { kind: "segments", count: 2 } }),
  ];
  deepEqual(texts, ["1 shard by tag", "4 shards by whole", "4 shards by segments=2"]);
});
