import { deepEqual, equal } from "node:assert/strict";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import { putText, transaction } from "../../../support/sharding/entry_building.ts";

Deno.test("A delete writes nothing where the key has no value", () => {
  const store = new AppliedStore();
  deepEqual(store.run(5, { kind: "delete", key: "a" }), [
    { outcome: "committed", version: 5, deletedCount: 0, reads: [] },
  ]);
  deepEqual(store.store.dump(), []);
  const both = transaction({
    mutations: [
      { op: "set", key: "a", value: { bytes: new Uint8Array(1), contentType: "a/b" } },
      { op: "delete", key: "a" },
    ],
  });
  store.run(6, both);
  deepEqual(store.store.dump(), []);
});

Deno.test("A range delete removes all keys or none", () => {
  const store = new AppliedStore();
  const keys = (version: number) => store.live(version).map(([key]) => key);
  store.run(1, putText("a", ""), putText("b", ""), putText("c", ""), putText("d", ""));
  const range = { start: "b", end: "d" };
  deepEqual(store.run(10, { kind: "delete_range", range, keyCountMax: 1 }), [
    { outcome: "too_many_keys", limit: 1 },
  ]);
  deepEqual(keys(10), ["a", "b", "c", "d"]);
  deepEqual(store.run(11, { kind: "delete_range", range, keyCountMax: 2 }), [
    { outcome: "committed", version: 11, deletedCount: 2, reads: [] },
  ]);
  deepEqual(keys(11), ["a", "d"]);
  const empty = { start: "z", end: "a" };
  deepEqual(store.run(12, { kind: "delete_range", range: empty, keyCountMax: 9 }), [
    { outcome: "committed", version: 12, deletedCount: 0, reads: [] },
  ]);
  const all = store.run(13, { kind: "delete_range", range: {}, keyCountMax: 9 });
  equal(all[0].outcome, "committed");
  deepEqual(keys(13), []);
});
