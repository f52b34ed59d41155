import { equal } from "node:assert/strict";
import { hashOfKey } from "../../../client/connection/key_hash.ts";
import { stampOf } from "../../../sharding/shard/model/key_codec.ts";
import * as server from "../../../sharding/shard/model/shard_map.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";

Deno.test("the client hashes keys as the server does under every partition rule", () => {
  const random = new SeededRandom(1);
  const parts = [..."{}/ab\0é€🦕", stampOf(77), "x".repeat(200)];
  const rules: server.PartitionKeyRule[] = [
    { kind: "tag" },
    { kind: "whole" },
    ...[1, 2, 3].map((count) => ({ kind: "segments", count } as const)),
  ];
  for (let count = 0; count < 3_000; count++) {
    const key = Array.from({ length: count % 10 }, () => parts[random.below(parts.length)]).join(
      "",
    );
    const stored = String.fromCharCode(...new TextEncoder().encode(key));
    for (const rule of rules) {
      equal(hashOfKey(key, rule), server.hashOfKey(stored, rule), JSON.stringify([key, rule]));
    }
  }
});
