import { deepEqual, equal, throws } from "node:assert/strict";
import { Locks } from "../../../../sharding/shard/commands/locks.ts";
import {
  ChangeRecordBuilder,
  decodeChangeRecord,
} from "../../../../sharding/shard/model/change_record.ts";
import { Commit } from "../../../../sharding/shard/commands/commit.ts";
import { expiryTreeKey } from "../../../../sharding/shard/model/expiry_index.ts";
import { encodeHead } from "../../../../sharding/shard/model/value.ts";
import { ByteWriter, finishSteps } from "../../../../storage/env/mod.ts";
import { ModelStore } from "../../../support/sharding/model_store.ts";
import { expectedInvariant } from "../../../support/invariants.ts";

function envelope(expiry?: number): Uint8Array {
  const out = new ByteWriter(16);
  encodeHead(out, { contentType: "text/plain", expiry });
  return out.copy();
}

/** A commit on an empty store, and the change records behind it. */
function made() {
  const store = new ModelStore();
  const records: Uint8Array[] = [];
  const changes = new ChangeRecordBuilder((_key, _version, record) => records.push(record.slice()));
  const commits = () => {
    changes.flush();
    return records.flatMap(decodeChangeRecord);
  };
  return { store, commits, commit: new Commit(store, changes, new Locks()) };
}

Deno.test("Commit.set() writes an entry of the index where the value expires, and else none", () => {
  const { store, commit, commits } = made();
  commit.version = 5;
  commit.writer = "w";
  commit.begin(2);
  commit.set("a", envelope(9));
  commit.set("b", envelope());
  deepEqual([...store.written.keys()], ["ka", expiryTreeKey(9, "a"), "kb"]);
  equal(store.get(expiryTreeKey(9, "a"), 5)?.bytes.length, 0);
  deepEqual(commits(), [
    { version: 5, writer: "w", changes: [{ key: "a", kind: 1 }, { key: "b", kind: 1 }] },
  ]);
});

Deno.test("Commit.set() refuses a value that does not outlive its commit", () => {
  const { commit } = made();
  commit.version = 5;
  commit.begin(1);
  throws(() => commit.set("a", envelope(5)), expectedInvariant());
});

Deno.test("Commit.removeAll() names the writer in tombstones", () => {
  const { store, commit, commits } = made();
  commit.writer = "n/t";
  commit.version = 5;
  finishSteps(commit.removeAll(["ka"]));
  finishSteps(commit.removeAll([]));
  deepEqual([...store.written.get("ka")?.[0].bytes ?? []], [0, 0x6e, 0x2f, 0x74]);
  deepEqual(commits(), [{ version: 5, writer: "n/t", changes: [{ key: "a", kind: 0 }] }]);
});

Deno.test("Commit.remove() keeps writers apart, however many there are", () => {
  const { store, commit } = made();
  for (let index = 0; index < 200; index++) {
    commit.version = index + 1;
    commit.writer = `n/${index % 70}`;
    finishSteps(commit.removeAll([`k${index}`]));
  }
  for (let index = 0; index < 200; index++) {
    const bytes = store.written.get(`k${index}`)?.[0].bytes.subarray(1);
    equal(new TextDecoder().decode(bytes), `n/${index % 70}`);
  }
});
