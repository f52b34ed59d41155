import { deepEqual, equal, ok } from "node:assert/strict";
import { createIndex, putJson, transaction } from "../../../support/sharding/entry_building.ts";
import { IndexedShard } from "../../../support/sharding/indexed_shard.ts";

function unbuilt(): IndexedShard {
  const shard = new IndexedShard();
  shard.run(...["b", "c/1", "c/2", "c/3", "c/4", "d"].map((key) => putJson(key, { a: "old" })));
  shard.run(createIndex("c/", "a"));
  return shard;
}

Deno.test("A build goes on from its position, and the index is whole with its last step", () => {
  const shard = unbuilt();
  shard.step(shard.nextStep(3));
  deepEqual([shard.declared.position, shard.declared.wholeVersion], ["kc/4", 0]);
  equal(shard.entries().length, 3);
  shard.step(shard.nextStep(3));
  equal(shard.declared.wholeVersion, shard.replica.lastVersion);
  shard.checkEntries();
});

Deno.test("A step ends with its bytes, after one key at least", () => {
  const shard = unbuilt();
  shard.step({ ...shard.nextStep(9), sizeBytesMax: 1 });
  equal(shard.declared.position, "kc/2");
});

Deno.test("A step sees the writes that came after the leader has read ahead", () => {
  const shard = unbuilt();
  const step = shard.nextStep(9);
  shard.run(putJson("c/2", { a: ["new", "newer"] }), { kind: "delete", key: "c/3" });
  shard.step(step);
  equal(shard.entries().length, 4);
  shard.checkEntries();
});

Deno.test("A step that comes again, or for another index, does nothing", () => {
  const shard = unbuilt();
  const first = shard.nextStep(1);
  shard.step(first);
  shard.step(shard.nextStep(1));
  const { catalog } = shard.replica;
  shard.step(first);
  shard.step({ ...shard.nextStep(9), indexVersion: 7 });
  equal(shard.replica.catalog, catalog);
});

Deno.test("A build stops before a locked key, whose commit lies below the step", () => {
  const shard = unbuilt();
  const put = putJson("c/3", { a: "new" });
  ok(put.kind === "put");
  shard.prepare("t", transaction({ mutations: [{ op: "set", key: put.key, value: put.value }] }));
  const version = shard.elsewhere();
  shard.step(shard.nextStep(9));
  equal(shard.declared.position, "kc/3");
  shard.settle("t", version);
  shard.step(shard.nextStep(9));
  shard.checkEntries();
});

Deno.test("A build stops before keys that a drop has locked", () => {
  const shard = unbuilt();
  shard.prepare("t", { kind: "declare", declaration: { action: "drop", prefix: "c/2" } });
  const version = shard.elsewhere();
  shard.step(shard.nextStep(9));
  equal(shard.declared.position, "kc/2");
  shard.settle("t", version);
  shard.step(shard.nextStep(9));
  equal(shard.entries().length, 3);
  shard.checkEntries();
});
