import { equal } from "node:assert/strict";
import { createHash } from "node:crypto";
import { mock } from "node:test";
import { numbersTo } from "../../../support/share.ts";
import { loneNode, putAll } from "../../../support/sharding/indexed_cluster.ts";
import { buildUnique, checkClaims } from "../../../support/sharding/unique_users.ts";

const keyCount = 300;

for (const shardCount of [1, 3]) {
  Deno.test(`A unique build parses and hashes each value once, in ${shardCount} shards`, async () => {
    await using cluster = await loneNode(shardCount);
    await putAll(cluster, numbersTo(keyCount).map((at) => [`u/${at}`, { v: `counted ${at}` }]));
    const spies = [
      mock.method(JSON, "parse"),
      mock.method(Object.getPrototypeOf(createHash("sha256")), "update"),
    ];
    try {
      await buildUnique(cluster);
      for (const { mock: { calls } } of spies) {
        const texts = Array.from<{ arguments: readonly unknown[] }>(calls).map((call) =>
          call.arguments[0]
        );
        const counted = texts.filter((text) =>
          typeof text === "string" && text.includes("counted")
        );
        equal(counted.length, keyCount);
      }
    } finally {
      for (const spy of spies) spy.mock.restore();
    }
    await checkClaims(cluster);
  });
}
