import { deepEqual, equal } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { valueWriter } from "../../../../sharding/shard/model/value.ts";
import { AppliedStore, putLiving } from "../../../support/sharding/applied_store.ts";
import { buildEntry, putText } from "../../../support/sharding/entry_building.ts";

Deno.test("A put stores the value with its writer, and counts its time to live from its version", () => {
  const store = new AppliedStore();
  store.apply(buildEntry({ base: 10 }, [{ command: putLiving("a", "1", 5), writer: "n/w" }]));
  deepEqual(store.live(14), [["a", {
    bytes: Uint8Array.of(0x31),
    contentType: "text/plain",
    version: 10,
    expiresAt: 15,
  }]]);
  const envelope = store.store.written.get("ka")?.[0].bytes ?? new Uint8Array(0);
  equal(valueWriter(envelope, 0, envelope.length), "n/w");
});

Deno.test("A put changes nothing unless its condition holds", () => {
  const store = new AppliedStore();
  store.run(10, putText("a", "1"));
  const absent = { ...putText("a", "2"), condition: { kind: "absent" } } as Command;
  deepEqual(store.run(11, absent), [{ outcome: "condition_failed", current: 10 }]);
  deepEqual(store.story("a"), ["10 set 1"]);
});
