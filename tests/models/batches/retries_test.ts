import { equal } from "node:assert/strict";
import { explore } from "../shards/explore.ts";
import { type BatchMistake, batchRetries } from "./retries.ts";

Deno.test("batchRetries() applies each operation once, in the order of its key", () => {
  const { violation, trace } = explore(batchRetries());
  equal(violation, undefined, [...trace, violation].join("\n"));
});

const twice = "an operation is applied twice";
const violations: Readonly<Record<BatchMistake, string>> = {
  batch_ignores_single_records: twice,
  single_ignores_batch_records: twice,
  only_newest_record_read: twice,
  deferred_is_recorded: "an operation is skipped",
  deferred_is_overtaken: "an operation is skipped",
  split_follows_first_key: twice,
  merge_keeps_one_side: twice,
  leader_trusts_sender: twice,
  import_keeps_records_packed: twice,
};

Deno.test("batchRetries() needs each of its rules", () => {
  for (const [mistake, expected] of Object.entries(violations)) {
    equal(explore(batchRetries(mistake as BatchMistake)).violation, expected, mistake);
  }
});
