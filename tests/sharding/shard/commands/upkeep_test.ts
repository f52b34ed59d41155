import { deepEqual } from "node:assert/strict";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";

Deno.test("advance moves the horizons that it names and changes no key", () => {
  const store = new AppliedStore();
  store.setRule(1, "a", { kind: "duration", retentionMicros: 0 });
  const before = store.store.dump();
  store.advance(10, "a", 9);
  store.advance(11, "unknown", 9);
  store.advance(12, "a", 3);
  deepEqual(store.horizons.rules.map(({ prefix, version }) => [prefix, version]), [[
    "ka",
    9,
  ]]);
  deepEqual(store.store.dump(), before);
});
