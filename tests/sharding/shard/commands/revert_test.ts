import { deepEqual, equal } from "node:assert/strict";
import type { Command, CommandResult, Condition } from "../../../../sharding/shard/api/database.ts";
import { valueWriter } from "../../../../sharding/shard/model/value.ts";
import { AppliedStore, putLiving } from "../../../support/sharding/applied_store.ts";
import { buildEntry, putText } from "../../../support/sharding/entry_building.ts";

interface Options {
  readonly condition?: Condition;
  readonly ttlMicros?: number;
}

/** Reverts key `a` at `base` to a version. */
function revert(
  store: AppliedStore,
  base: number,
  toVersion: number,
  options: Options = {},
): CommandResult {
  return store.run(base, { kind: "revert", key: "a", toVersion, ...options })[0];
}

Deno.test("A revert writes the value of then once more, as a new commit", () => {
  const store = new AppliedStore();
  store.run(10, putText("a", "old", "text/csv"));
  store.run(20, putText("a", "new"));
  store.run(30, { kind: "delete", key: "a" });
  const command: Command = { kind: "revert", key: "a", toVersion: 19 };
  store.apply(buildEntry({ base: 40 }, [{ command, writer: "node1/admin" }]));
  deepEqual(store.live(40), [["a", {
    bytes: new TextEncoder().encode("old"),
    contentType: "text/csv",
    version: 40,
    expiresAt: undefined,
  }]]);
  deepEqual(store.story("a"), ["10 set old", "20 set new", "30 delete", "40 set old"]);
  const envelope = store.store.written.get("ka")?.at(-1)?.bytes ?? new Uint8Array(0);
  equal(valueWriter(envelope, 0, envelope.length), "node1/admin");
});

Deno.test("A revert looks at the version itself, and at what stood there before", () => {
  const store = new AppliedStore();
  store.run(10, putText("a", "1"));
  store.run(20, putText("a", "2"));
  revert(store, 30, 20);
  equal(store.text("a"), "2");
  revert(store, 40, 10);
  equal(store.text("a"), "1");
  deepEqual(revert(store, 50, 9), { outcome: "no_value", key: "a" });
});

Deno.test("A revert finds no value where the key was deleted, and none at an expired moment", () => {
  const store = new AppliedStore();
  store.run(10, putText("a", "1"));
  store.run(20, { kind: "delete", key: "a" });
  store.run(30, putLiving("a", "brief", 5));
  deepEqual(revert(store, 40, 25), { outcome: "no_value", key: "a" });
  deepEqual(revert(store, 41, 35), { outcome: "no_value", key: "a" });
  equal(revert(store, 42, 34).outcome, "committed");
  equal(store.text("a"), "brief");
});

Deno.test("A revert lets the value live for ever, or as long as it is told", () => {
  const store = new AppliedStore();
  store.run(10, putLiving("a", "brief", 5));
  revert(store, 20, 12);
  equal(store.live(1_000)[0][1].expiresAt, undefined);
  revert(store, 30, 12, { ttlMicros: 7 });
  equal(store.live(36)[0][1].expiresAt, 37);
  equal(store.store.dump("e").length, 2);
});

Deno.test("A revert is held to its condition, before anything else", () => {
  const store = new AppliedStore();
  store.run(10, putText("a", "1"));
  store.run(20, putText("a", "2"));
  const refused = revert(store, 30, 10, { condition: { kind: "version", versions: [10] } });
  deepEqual(refused, { outcome: "condition_failed", current: 20 });
  deepEqual(revert(store, 31, 5, { condition: { kind: "absent" } }), {
    outcome: "condition_failed",
    current: 20,
  });
  equal(
    revert(store, 32, 10, { condition: { kind: "version", versions: [20] } }).outcome,
    "committed",
  );
  equal(store.text("a"), "1");
});

Deno.test("A revert goes back to the horizon of its key and not one version further", () => {
  const store = new AppliedStore();
  store.run(10, putText("a", "1"), putText("b", "1"));
  store.setRule(20, "a", { kind: "duration", retentionMicros: 5 });
  store.advance(30, "a", 15);
  equal(revert(store, 40, 15).outcome, "committed");
  deepEqual(revert(store, 41, 14), { outcome: "version_vacuumed", oldestVersion: 15 });
  const [other] = store.run(42, { kind: "revert", key: "b", toVersion: 14 });
  equal(other.outcome, "committed");
});

Deno.test("A revert reaches as far below the horizon as its rule counts", () => {
  const store = new AppliedStore();
  store.setRule(1, "a", { kind: "versions", versionCount: 3 });
  for (const version of [10, 20, 30, 40]) store.run(version, putText("a", String(version)));
  store.advance(50, "a", 45);
  deepEqual(revert(store, 60, 19), { outcome: "version_vacuumed", oldestVersion: 45 });
  equal(revert(store, 61, 20).outcome, "committed");
  equal(store.text("a"), "20");
  // By now the revert itself is one of the three.
  deepEqual(revert(store, 62, 29), { outcome: "version_vacuumed", oldestVersion: 45 });
});

Deno.test("A revert does not go by a tombstone below the horizon, which may be gone", () => {
  const store = new AppliedStore();
  store.setRule(1, "a", { kind: "versions", versionCount: 1 });
  store.run(10, putText("a", "1"));
  store.run(20, { kind: "delete", key: "a" });
  store.run(30, putText("b", ""));
  store.advance(40, "a", 30);
  deepEqual(revert(store, 50, 25), { outcome: "version_vacuumed", oldestVersion: 30 });
  deepEqual(revert(store, 51, 30), { outcome: "no_value", key: "a" });
});
