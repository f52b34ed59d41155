import { deepEqual, equal } from "node:assert/strict";
import { stampedKey } from "../../../../sharding/shard/model/key_codec.ts";
import { PendingLocks } from "../../../../sharding/shard/replica/pending_locks.ts";

Deno.test("PendingLocks reports the keys of steps in flight, and any key while entries may be unknown", async () => {
  const locks = new PendingLocks();
  const touched = { reads: ["read"], writes: ["written"] };
  const applyWrite = () =>
    Promise.resolve(locks.note({ touched }, { term: 1, outcome: Promise.resolve() }));
  equal(locks.mayLock("other", 1), true);
  await applyWrite();
  deepEqual([locks.mayLock("written", 1), locks.mayLock("written", 2)], [false, true]);

  const step = Promise.withResolvers<void>();
  locks.note({ touched, isStep: true }, { term: 1, outcome: step.promise });
  const keys = ["read", "written", stampedKey("written", 7), "other"];
  deepEqual(keys.map((key) => locks.mayLock(key, 1)), [true, true, true, false]);

  // A step that has timed out may still be applied.
  await Promise.resolve(step.reject(new Error("Timed out")));
  equal(locks.mayLock("written", 1), true);
  await applyWrite();
  equal(locks.mayLock("written", 1), false);
});
