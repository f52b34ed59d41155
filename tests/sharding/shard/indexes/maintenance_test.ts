import { deepEqual, equal, ok } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { type Random, SeededRandom } from "../../../../storage/env/mod.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import {
  createIndex,
  putJson,
  putText,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { IndexedShard } from "../../../support/sharding/indexed_shard.ts";

function withIndex(fields = "a"): IndexedShard {
  const shard = new IndexedShard();
  shard.run(createIndex("c/", fields));
  shard.step(shard.nextStep(1));
  return shard;
}

Deno.test("A field that is set to another value and back has its entry, at every version", () => {
  const shard = withIndex();
  const versions = ["a", "b", "a", "a"].map((a) => {
    shard.run(putJson("c/1", { a }));
    return shard.replica.lastVersion;
  });
  for (const version of versions) {
    equal(shard.entries(shard.declared, version).length, 1);
    shard.checkEntries(shard.declared, version);
  }
});

Deno.test("A write that leaves the field as it was writes no entry, and neither does another prefix", () => {
  const shard = withIndex();
  shard.run(putJson("c/1", { a: 1, b: 1 }), putJson("c/1", { a: 1, b: 2 }), putJson("d", { a: 1 }));
  const written = [...shard.engine.written].filter(([key]) => key[0] === "i");
  deepEqual(written.map(([, versions]) => versions.length), [1]);
});

Deno.test("An entry expires with its value, and the key's next value has its own", () => {
  const shard = withIndex();
  shard.run(putJson("c/1", { a: 1 }, 1_000), putJson("c/2", { a: 1 }, 1_000));
  shard.run(putJson("c/2", { a: 1 }));
  shard.clock.micros += 2_000;
  shard.run(putText("other", ""));
  equal(shard.entries().length, 1);
  shard.run(putJson("c/1", { a: 1 }));
  equal(shard.entries().length, 2);
  shard.checkEntries();
});

function drawJson(random: Random): unknown {
  const draw = () => [1, 2, "1", null, [1, 2], [2, 3, 4], "x".repeat(300), {}][random.below(8)];
  return { a: draw(), b: draw() };
}

function drawWrite(random: Random, versions: readonly number[]): Command {
  const key = `c/${random.below(8)}`;
  const ttlMicros = random.below(3) === 0 ? 1 + random.below(200) : undefined;
  switch (random.below(9)) {
    case 0:
      return { kind: "delete", key };
    case 1:
      return { kind: "delete_range", range: { start: key, end: `${key}9` }, keyCountMax: 9 };
    case 2:
      return { kind: "revert", key, toVersion: versions[random.below(versions.length)] };
    case 3:
      return transaction({ mutations: [{ op: "touch", key, ttlMicros: 1 + random.below(200) }] });
    case 4:
      return putText(key, "no object");
    default:
      return putJson(key, drawJson(random), ttlMicros);
  }
}

Deno.test(
  "Entries follow their keys through writes of every kind, late commits and builds",
  withShare({ few: 30, sweep: 300 }, (share) => {
    for (const seed of share.of(numbersTo(3_000))) {
      const random = new SeededRandom(seed);
      const shard = new IndexedShard();
      shard.run(putText("first", ""));
      const versions = [shard.replica.lastVersion];
      const unsettled = new Map<string, number>();
      const settleOne = () => {
        for (const [name, version] of [...unsettled].slice(0, 1)) {
          shard.settle(name, version);
          unsettled.delete(name);
        }
      };
      for (let count = 0; count < 80; count++) {
        const draw = random.below(10);
        const unbuilt = shard.replica.catalog.indexes.find((index) => index.wholeVersion === 0);
        if (draw === 0) shard.step(createIndex("c/", ["a", "b,a", "/2,b"][random.below(3)]));
        else if (draw === 1) settleOne();
        else if (draw < 5 && unbuilt) shard.step(shard.nextStep(1 + random.below(3), unbuilt));
        else if (draw > 5) shard.step(drawWrite(random, versions));
        else {
          const put = putJson(`c/${random.below(8)}`, drawJson(random));
          ok(put.kind === "put");
          const { key, value } = put;
          const mutations = [
            random.below(4) === 0
              ? { op: "delete", key } as const
              : { op: "set", key, value } as const,
          ];
          const { outcome } = shard.prepare(`t${count}`, transaction({ mutations }));
          if (outcome === "prepared") unsettled.set(`t${count}`, shard.elsewhere());
        }
        shard.clock.micros += random.below(30);
        versions.push(shard.replica.lastVersion);
      }
      while (unsettled.size > 0) settleOne();
      for (const index of shard.replica.catalog.indexes) {
        if (index.wholeVersion === 0) shard.step(shard.nextStep(100, index));
      }
      for (const index of shard.replica.catalog.indexes) {
        ok(index.wholeVersion > 0);
        for (const version of [...versions, shard.replica.lastVersion]) {
          if (version >= index.wholeVersion) shard.checkEntries(index, version);
        }
      }
    }
  }),
);
