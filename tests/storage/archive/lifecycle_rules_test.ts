import { deepEqual, equal } from "node:assert/strict";
import { LifecycleRules } from "../../../storage/archive/lifecycle_rules.ts";

const header = (ms: number): string =>
  `expiry-date="${new Date(ms).toUTCString()}", rule-id="tidy"`;
const log = { name: "t/log/1.sst", sizeBytes: 500, atMs: 0 };
const table = { name: "t/backup/1/1.sst", sizeBytes: 1e7, atMs: 0 };

Deno.test("LifecycleRules ignores directory buckets, and rules for other objects", () => {
  const rules = new LifecycleRules();
  rules.record(log, "NotImplemented");
  rules.record({ ...log, name: "check/probe" }, header(1_000));
  equal(rules.shortest, undefined);
});

Deno.test("LifecycleRules keeps a rule with a filter, and follows a change or a removal", () => {
  const rules = new LifecycleRules();
  rules.record(table, header(1_000));
  rules.record({ ...table, sizeBytes: 0 }, "");
  rules.record(log, "");
  deepEqual(rules.shortest, { id: "tidy", lifetimeMs: 1_000 });
  rules.record(log, header(9_000));
  deepEqual(rules.shortest, { id: "tidy", lifetimeMs: 9_000 });
  rules.record(log, "");
  equal(rules.shortest, undefined);
});
