import { deepEqual, equal, throws } from "node:assert/strict";
import { ChangeKind } from "../../../../sharding/shard/model/change_record.ts";
import {
  expiryTreeKey,
  ExpiryWalk,
  hasExpired,
  nextDue,
  parseExpiryKey,
} from "../../../../sharding/shard/model/expiry_index.ts";
import { EntryKind } from "../../../../storage/model/cursor.ts";
import { MalformedBytesError } from "../../../../storage/env/mod.ts";
import { AppliedStore, putLiving } from "../../../support/sharding/applied_store.ts";
import { anyKey } from "../arbitraries.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import * as fc from "../../../support/fast_check.ts";

Deno.test("expiryTreeKey() is the tag, the due big-endian and the user key", () => {
  equal(expiryTreeKey(0x0102_0304_0506, "ab"), "e\x00\x00\x01\x02\x03\x04\x05\x06ab");
  equal(expiryTreeKey(2 ** 32 - 1, ""), "e\x00\x00\x00\x00\xff\xff\xff\xff");
});

Deno.test("parseExpiryKey() gives back what is due when", async () => {
  await fc.assert(fc.property(fc.maxSafeNat(), anyKey, (due, key) => {
    deepEqual(parseExpiryKey(expiryTreeKey(due, key)), { due, key });
  }));
});

Deno.test("expiryTreeKey() sorts by due before it sorts by key", async () => {
  const due = fc.oneof(fc.maxSafeNat(), fc.integer({ min: 2 ** 32 - 2, max: 2 ** 32 + 2 }));
  await fc.assert(fc.property(due, due, anyKey, anyKey, (left, right, one, other) => {
    const isBefore = left === right ? one < other : left < right;
    equal(expiryTreeKey(left, one) < expiryTreeKey(right, other), isBefore);
  }));
});

const refused = [
  { name: "no key behind the due", key: expiryTreeKey(1, "") },
  { name: "another space", key: `k${expiryTreeKey(1, "a").slice(1)}` },
  { name: "a due that is cut", key: "e\0\0\0" },
];
for (const { name, key } of refused) {
  Deno.test(`parseExpiryKey() refuses ${name}`, () => {
    throws(() => parseExpiryKey(key), MalformedBytesError);
  });
}

/** Puts `a` to expire at 20, `b` and `c` at 30. */
function living(): AppliedStore {
  const applied = new AppliedStore();
  applied.run(10, putLiving("a", "1", 10), putLiving("b", "1", 19), putLiving("c", "1", 18));
  return applied;
}

Deno.test("ExpiryWalk goes from version to version, above the first", () => {
  const { store } = living();
  const changes = (...keys: string[]) => keys.map((key) => ({ key, kind: ChangeKind.expire }));
  using walk = new ExpiryWalk(store, { after: 19, version: 12 });
  equal(walk.due, 20);
  deepEqual(walk.take(), changes("a"));
  equal(walk.due, 30);
  deepEqual(walk.take(), changes("b", "c"));
  equal(walk.due, Infinity);
  using later = new ExpiryWalk(store, { after: 20, version: 12 });
  equal(later.due, 30);
});

Deno.test("nextDue() returns Infinity if no key expires any more", () => {
  const { store } = living();
  equal(nextDue(store, { after: 29, version: 12 }), 30);
  equal(nextDue(store, { after: 30, version: 12 }), Infinity);
});

const replaced = [
  { name: "was overwritten", command: putText("a", "2") },
  { name: "was deleted", command: { kind: "delete" as const, key: "a" } },
  { name: "was put with a later expiry", command: putLiving("a", "2", 9) },
];
for (const { name, command } of replaced) {
  for (const version of [15, 20]) {
    Deno.test(`hasExpired() is false for a key that ${name} at ${version} of 20`, () => {
      const applied = living();
      applied.run(version, command);
      // A key that has expired is not deleted any more.
      equal(hasExpired(applied.store, "a", 20), command.kind === "delete" && version === 20);
    });
  }
}

Deno.test("hasExpired() is true for a value that was in place, whatever was written later", () => {
  const applied = living();
  equal(hasExpired(applied.store, "a", 20), true);
  equal(hasExpired(applied.store, "a", 21), false);
  applied.run(21, putText("a", "2"));
  equal(hasExpired(applied.store, "a", 20), true);
});

Deno.test("hasExpired() knows the tombstone that older programs wrote", () => {
  const { store } = living();
  store.write("ka", 25, EntryKind.tombstone, Uint8Array.of(1), 0, 1);
  equal(hasExpired(store, "a", 25), true);
  equal(hasExpired(store, "a", 26), false);
});
