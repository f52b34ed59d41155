import { deepEqual, equal } from "node:assert/strict";
import { refusalOf } from "../../../../sharding/shard/commands/command.ts";
import { durationMicrosMax } from "../../../../sharding/shard/commands/kind.ts";
import { versionCountMax } from "../../../../sharding/shard/commands/retention.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import {
  ruleCountMax,
  rulePrefixSizeBytesMax,
} from "../../../../sharding/shard/model/retention_rules.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";

Deno.test("A retention begins at the horizon there was, and tells whether one was taken back", () => {
  const store = new AppliedStore();
  store.moveWatermark(5);
  const rule = { kind: "duration", retentionMicros: 1_000 } as const;
  const results = store.run(
    10,
    { kind: "retention", prefix: "a/", rule },
    { kind: "retention", prefix: "b/", rule: undefined },
  );
  deepEqual(results, [
    { outcome: "committed", version: 10, deletedCount: 0, reads: [] },
    { outcome: "committed", version: 11, deletedCount: 0, reads: [] },
  ]);
  deepEqual(store.horizons.rules, [
    { prefix: "ka/", retentionMicros: 1_000, versionCount: 0, isRetired: false, version: 5 },
  ]);
  const [removed] = store.run(20, { kind: "retention", prefix: "a/", rule: undefined });
  equal(removed.outcome === "committed" && removed.deletedCount, 1);
  deepEqual(store.horizons.rules, []);
});

Deno.test("A retention is refused above the limit of rules, unless its prefix has one", () => {
  const store = new AppliedStore();
  const set = (prefix: string) => ({
    kind: "retention" as const,
    prefix,
    rule: { kind: "versions" as const, versionCount: 2 },
  });
  store.run(1, ...Array.from({ length: ruleCountMax }, (_, index) => set(`p${index}`)));
  const before = store.horizons;
  deepEqual(store.run(1_000, set("q")), [{ outcome: "too_many_rules", limit: ruleCountMax }]);
  deepEqual(store.horizons, before);
  equal(store.run(1_001, set("p7"))[0].outcome, "committed");
});

Deno.test("A retention has bounds: its prefix, its duration and its count", () => {
  const outcome = (prefix: string, rule: object) =>
    refusalOf({ kind: "retention", prefix, rule } as Command, 0)?.outcome;
  const duration = (retentionMicros: number) => ({ kind: "duration", retentionMicros });
  const versions = (versionCount: number) => ({ kind: "versions", versionCount });
  equal(outcome("x", duration(0)), undefined);
  equal(outcome("x".repeat(rulePrefixSizeBytesMax), duration(durationMicrosMax)), undefined);
  equal(outcome("x", versions(1)), undefined);
  equal(outcome("x", versions(versionCountMax)), undefined);
  equal(outcome("", duration(0)), "invalid");
  equal(outcome("x".repeat(rulePrefixSizeBytesMax + 1), duration(0)), "invalid");
  for (const wrong of [-1, 0.5, durationMicrosMax + 1]) {
    equal(outcome("x", duration(wrong)), "invalid");
  }
  for (const wrong of [0, 1.5, versionCountMax + 1]) {
    equal(outcome("x", versions(wrong)), "invalid");
  }
});
