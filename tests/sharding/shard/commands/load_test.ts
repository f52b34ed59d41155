import { deepEqual, equal, ok } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { prefixRange } from "../../../../sharding/shard/model/key_codec.ts";
import { Replica } from "../../../../sharding/shard/replica/replica.ts";
import { createIndex, putJson, transaction } from "../../../support/sharding/entry_building.ts";
import { IndexedShard } from "../../../support/sharding/indexed_shard.ts";
import { createIndexes, loneNode } from "../../../support/sharding/indexed_cluster.ts";

const fields = Array.from({ length: 64 }, (_, at) => `a,f${at}`);
/** With the value below, each has 2 MiB of entries in 64 indexes. */
const keys = Array.from({ length: 34 }, (_, at) => `c/${10 + at}`.padEnd(2_000, "."));
const json = { a: Array.from({ length: 16 }, (_, at) => at) };

function setAll(keys: readonly string[]): Command {
  return transaction({
    mutations: keys.map((key) => {
      const put = putJson(key, json);
      ok(put.kind === "put");
      return { op: "set", key, value: put.value };
    }),
  });
}

/** The indexes are not built, which saves the time for their entries. */
function filledShard(): IndexedShard {
  const shard = new IndexedShard();
  equal(shard.run(setAll(keys))[0].outcome, "committed");
  shard.run(...fields.map((one) => createIndex("c/", one)));
  return shard;
}

Deno.test("A transaction with too many entries is refused, and the write of one key never is", () => {
  const shard = filledShard();
  // Old and new entries count.
  const [refused] = shard.run(setAll(keys));
  deepEqual([refused.outcome, "key" in refused && refused.key], ["invalid", keys[15]]);
  const prepared = shard.prepare("t", setAll(keys.slice(1, 17)));
  equal(prepared.outcome === "prepared" && prepared.result.outcome, "invalid");
  equal(shard.run(setAll(keys.slice(0, 1)))[0].outcome, "committed");
});

Deno.test("The deletion of a range with too many entries tells how many keys may go", () => {
  const shard = filledShard();
  const command = { kind: "delete_range", range: prefixRange("c/"), keyCountMax: 100 } as const;
  deepEqual(shard.run(command), [{ outcome: "too_many_keys", limit: 30 }]);
  equal(shard.run({ ...command, range: { end: keys[2] } })[0].outcome, "committed");
});

Deno.test("A leader spreads writes under many indexes, and rewrites of large values, over entries of the log", async () => {
  await using cluster = await loneNode(1, {
    segmentSizeBytes: 1_048_576,
    memtableSizeBytesMax: 8 * 1_048_576,
  });
  await createIndexes(cluster, "c/", ...fields.slice(0, 32));
  const { node, scheduler, soon } = cluster.member();
  const entryCountOf = async (commands: readonly Command[]) => {
    const { applyInSlices } = Replica.prototype;
    let count = 0;
    Replica.prototype.applyInSlices = function (...given) {
      count++;
      return applyInSlices.apply(this, given);
    };
    const running = Promise.all(commands.map((one) => node.database.run(one, soon)));
    await scheduler.until(running).finally(() => Replica.prototype.applyInSlices = applyInSlices);
    return count;
  };
  const deletions = (prefix: string) =>
    Array.from({ length: 96 }, (_, at) => ({ kind: "delete", key: prefix + at } as const));
  const ranges = (prefix: string) =>
    [..."ab"].map((name) => (
      { kind: "delete_range", range: prefixRange(prefix + name), keyCountMax: 100 } as const
    ));
  equal(await entryCountOf([...deletions("d/"), ...ranges("d/")]), 1);
  equal(await entryCountOf(deletions("c/")), 3);
  equal(await entryCountOf(ranges("c/")), 2);
  const value = { bytes: new Uint8Array(1_000_000), contentType: "text/plain" };
  await entryCountOf([{ kind: "put", key: "large", value }]);
  const mutations = [{ op: "touch", key: "large", ttlMicros: 1e9 }] as const;
  const touch = { kind: "transaction", checks: [], reads: [], mutations } as const;
  equal(await entryCountOf(Array(40).fill(touch)), 3);
});
