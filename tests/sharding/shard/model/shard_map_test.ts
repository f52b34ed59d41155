import { deepEqual, equal, ok } from "node:assert/strict";
import { prefixRange, stampedKey } from "../../../../sharding/shard/model/key_codec.ts";
import {
  hashOf,
  partitionKeyOf,
  type PartitionKeyRule,
  ShardMap,
} from "../../../../sharding/shard/model/shard_map.ts";
import { isInRange } from "../watch/in_range.ts";
import * as fc from "../../../support/fast_check.ts";

const tag: PartitionKeyRule = { kind: "tag" };

Deno.test("hashOf() has the published values of MurmurHash3, for ever", () => {
  const vectors: [text: string, hash: number][] = [
    ["", 0],
    ["a", 0x3c2569b2],
    ["test", 0xba6bd213],
    ["hello", 0x248bfa47],
    ["hello, world", 0x149bbb7f],
    ["Hello, world!", 0xc0363e43],
    ["19 Jan 2038 at 3:14:07 AM", 0xe31e8a70],
    ["The quick brown fox jumps over the lazy dog", 0x2e4ff723],
  ];
  for (const [text, hash] of vectors) equal(hashOf(text), hash, text);
});

Deno.test("partitionKeyOf() takes the tag, the whole key, or its first parts", () => {
  const cases: [rule: PartitionKeyRule, key: string, partitionKey: string][] = [
    [tag, "cart/{7}/a", "7"],
    [tag, "cart/{7}/{8}", "7"],
    [tag, "cart/{}/{8}", "cart/{}/{8}"],
    [tag, "cart/{7", "cart/{7"],
    [tag, "cart/7", "cart/7"],
    [{ kind: "whole" }, "cart/{7}/a", "cart/{7}/a"],
    [{ kind: "segments", count: 2 }, "cart/7/a", "cart/7"],
    [{ kind: "segments", count: 2 }, "cart/7", "cart/7"],
    [{ kind: "segments", count: 2 }, "cart", "cart"],
    [tag, stampedKey("\x02log\0", 12), "\x02log\0"],
    [tag, stampedKey("\x02{7}\0", 12), "7"],
    [{ kind: "whole" }, stampedKey("log", 12), "log"],
    [{ kind: "segments", count: 1 }, stampedKey("log", 12), "log"],
    [{ kind: "segments", count: 1 }, stampedKey("log/7", 12), "log"],
    [tag, "log\x02000660ee15594c70000g\0", "log\x02000660ee15594c70000g\0"],
  ];
  for (const [rule, key, partitionKey] of cases) equal(partitionKeyOf(key, rule), partitionKey);
});

const anyRule: fc.Arbitrary<PartitionKeyRule> = fc.oneof(
  fc.constantFrom<PartitionKeyRule>(tag, { kind: "whole" }),
  fc.integer({ min: 1, max: 3 }).map((count) => ({ kind: "segments" as const, count })),
);
const anyKey = fc.string({ unit: fc.constantFrom(..."ab/{}\xff"), minLength: 1, maxLength: 10 });

Deno.test("ShardMap divides all hashes without a gap, and each key has one shard", async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 64 }), anyKey, anyRule, (count, key, rule) => {
      const map = new ShardMap(count, rule);
      let end = 0;
      for (let shard = 0; shard < count; shard++) {
        const hashes = map.hashesOf(shard);
        equal(hashes.start, end);
        ok(hashes.end > hashes.start);
        end = hashes.end;
      }
      equal(end, 2 ** 32);
      const { start, end: after } = map.hashesOf(map.shardOf(key));
      const hash = hashOf(partitionKeyOf(key, rule));
      if (count > 1) ok(start <= hash && hash < after);
    }),
  );
});

Deno.test("ShardMap.onlyShardOf() names a shard only if all keys of the range are there", async () => {
  await fc.assert(
    fc.property(
      anyRule,
      fc.array(anyKey, { minLength: 1, maxLength: 20 }),
      anyKey,
      anyKey,
      (rule, keys, start, other) => {
        const map = new ShardMap(64, rule);
        const rest = { ...prefixRange(start), start: start + other };
        for (const range of [prefixRange(start), { start, end: other }, { start }, rest]) {
          const only = map.onlyShardOf(range);
          if (only === undefined) continue;
          for (const key of [...keys, ...keys.map((rest) => start + rest)]) {
            if (isInRange(key, range)) equal(map.shardOf(key), only);
          }
        }
      },
    ),
    { numRuns: 2_000 },
  );
});

Deno.test("ShardMap.onlyShardOf() knows a range inside one partition key", () => {
  const map = new ShardMap(64, tag);
  equal(map.onlyShardOf(prefixRange("cart/{7}/")), map.shardOf("{7}"));
  equal(map.onlyShardOf({ start: "a", end: "a\0" }), map.shardOf("a"));
  deepEqual([map.onlyShardOf(prefixRange("cart/{7")), map.onlyShardOf({})], [undefined, undefined]);
  const bySegment = new ShardMap(64, { kind: "segments", count: 1 });
  equal(bySegment.onlyShardOf(prefixRange("cart/")), bySegment.shardOf("cart/1"));
  equal(bySegment.onlyShardOf(prefixRange("cart")), undefined);
});

Deno.test("ShardMap.onlyShardOf() knows the rest of a list inside one partition key", () => {
  const cases = [[tag, "{7}"], [{ kind: "segments", count: 1 }, "cart/"]] as const;
  for (const [rule, prefix] of cases) {
    const map = new ShardMap(64, rule);
    const rest = { ...prefixRange(prefix), start: `${prefix}a\0` };
    equal(map.onlyShardOf(rest), map.shardOf(`${prefix}a`));
    // As older programs have it.
    equal(map.deletingShardOf(rest), undefined);
    equal(map.deletingShardOf(prefixRange(prefix)), map.shardOf(`${prefix}a`));
  }
});

Deno.test("ShardMap.shardsOf() names the shards of keys and ranges, and all if none is named", () => {
  const map = new ShardMap(4, { kind: "tag" });
  const all = [0, 1, 2, 3];
  const shardsOf = (...given: Parameters<ShardMap["shardsOf"]>) => [...map.shardsOf(...given)];
  deepEqual(shardsOf({ reads: ["{a}1"], writes: ["{a}2"] }), [map.shardOf("a")]);
  deepEqual(shardsOf({ range: prefixRange("{a}") }), [map.shardOf("a")]);
  deepEqual(shardsOf({ range: prefixRange("a") }), all);
  deepEqual(shardsOf({}), all);
});
