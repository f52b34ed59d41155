import { ByteWriter, finishSteps, MalformedBytesError } from "../../../../storage/env/mod.ts";
import { deepEqual, equal, throws } from "node:assert/strict";
import type { Footprint } from "../../../../sharding/shard/commands/footprint.ts";
import { stampedKey } from "../../../../sharding/shard/model/key_codec.ts";
import { isTouched, LockKind, Locks } from "../../../../sharding/shard/commands/locks.ts";
import { EntryKind, lockSpace, StorageError } from "../../../../storage/mod.ts";
import { ModelStore } from "../../../support/sharding/model_store.ts";
import { isInRange } from "../watch/in_range.ts";
import * as fc from "../../../support/fast_check.ts";

const key = fc.constantFrom("a", "b", "c", "d");
const keySet = fc.uniqueArray(key, { maxLength: 3 });
const range = fc.option(
  fc.record({ start: key, end: fc.option(key, { nil: undefined }) }),
  { nil: undefined, freq: 3 },
);
const touched = fc.record({ reads: keySet, writes: keySet, range });

type Touched = {
  reads: string[];
  writes: string[];
  range: { start: string; end?: string } | undefined;
};

const attemptOf = (name: string, version: number, { range }: Touched) => ({
  name: name.padEnd(16, "."),
  version,
  firstKey: "a",
  requestId: new Uint8Array(16),
  writer: "",
  range,
});

const lockedOf = ({ reads, writes }: Touched) => [
  ...reads.filter((one) => !writes.includes(one)).map((one) => ({ key: one, kind: LockKind.read })),
  ...writes.map((one) => ({ key: one, kind: LockKind.delete })),
];

/** Says by the rule alone whether a command has to wait. */
function mustWait(held: Touched, { reads, writes, range }: Touched): boolean {
  const locked = [...held.reads, ...held.writes];
  const isAdding = held.range !== undefined &&
    (writes.some((one) => isInRange(one, held.range ?? {})) ||
      (range !== undefined &&
        ["a", "b", "c", "d", "dd"].some((one) =>
          isInRange(one, range) && isInRange(one, held.range ?? {})
        )));
  return writes.some((one) => locked.includes(one)) ||
    reads.some((one) => held.writes.includes(one)) ||
    (range !== undefined && locked.some((one) => isInRange(one, range))) || isAdding;
}

Deno.test("Locks.isWritten() knows the stamped key of a commit whose version is still to come", () => {
  const [store, locks] = [new ModelStore(), new Locks()];
  const held = { ...attemptOf("t", 1, { reads: [], writes: [], range: undefined }) };
  const keys = [
    { key: "log", kind: LockKind.read },
    { key: stampedKey("log", 1), kind: LockKind.delete },
  ];
  finishSteps(locks.add(held, keys, { store, version: 1 }));
  const later = stampedKey("log", 9);
  deepEqual([later, stampedKey("lo", 9)].map((one) => locks.writtenAbove(one)), [1, Infinity]);
  deepEqual(["log", later, stampedKey("lo", 9)].map((one) => locks.isWritten(one)), [
    false,
    true,
    false,
  ]);
  deepEqual(["log", later].map((one) => locks.writtenAbove(one)), [Infinity, held.version]);
  equal(locks.isBlocked({ reads: [], writes: [later] }), true);
  equal(locks.isBlocked({ reads: [], writes: [later] }, held.name), false);
});

Deno.test("Locks.isBlocked() says for whom a command has to wait, before and after a restart", async () => {
  await fc.assert(
    fc.property(fc.array(touched, { maxLength: 3 }), touched, (held, asked) => {
      const store = new ModelStore();
      const locks = new Locks();
      for (const [at, one] of held.entries()) {
        finishSteps(
          locks.add(attemptOf(`t${at}`, at + 1, one), lockedOf(one), { store, version: at + 1 }),
        );
      }
      const reopened = new Locks();
      reopened.reload(store);
      const footprint: Footprint = {
        ...asked,
        range: asked.range && { ...asked.range, keyCountMax: 9 },
      };
      const isWaiting = held.some((one) => mustWait(one, asked));
      for (const known of [locks, reopened]) {
        // Ranges that overlap without a key between them may wait too.
        if (isWaiting || asked.range === undefined) equal(known.isBlocked(footprint), isWaiting);
        deepEqual(known.attempts, locks.attempts);
        equal(known.oldestVersion, locks.oldestVersion);
      }
      for (const at of held.keys()) {
        finishSteps(locks.remove(attemptOf(`t${at}`, 0, asked).name, { store, version: 10 + at }));
      }
      equal(locks.isBlocked(footprint), false);
      equal(locks.oldestVersion, Infinity);
      reopened.reload(store);
      equal(reopened.size, 0);
    }),
    { numRuns: 500 },
  );
});

Deno.test("Locks.whenChanged() resolves once an attempt lets go", async () => {
  const store = new ModelStore();
  const locks = new Locks();
  const one: Touched = { reads: [], writes: ["a"], range: undefined };
  finishSteps(locks.add(attemptOf("one", 1, one), lockedOf(one), { store, version: 1 }));
  let hasChanged = false;
  const changed = locks.whenChanged().then(() => hasChanged = true);
  await Promise.resolve();
  equal(hasChanged, false);
  finishSteps(locks.remove(attemptOf("one", 1, one).name, { store, version: 2 }));
  await changed;
});

Deno.test("Locks.reload() refuses locks of a kind that a later version has", () => {
  const store = new ModelStore();
  const one: Touched = { reads: ["a"], writes: [], range: undefined };
  finishSteps(new Locks().add(attemptOf("one", 1, one), lockedOf(one), { store, version: 1 }));
  for (const [treeKey, [{ bytes }]] of store.written) if (treeKey.endsWith("a")) bytes[0] = 7;
  throws(() => new Locks().reload(store), { code: "unsupported_format" });
});

Deno.test("Locks that cannot be read may hold any key", () => {
  const locks = new Locks();
  const cursor = () => {
    throw new StorageError("corruption", "a block is not what was written");
  };
  locks.reload({ cursor });
  equal(locks.isWritten("a"), true);
  locks.check(new ModelStore());
  equal(locks.isWritten("a"), false);
});

Deno.test("Locks.isBlocked() keeps a stamped key and a range that it may fall into apart", () => {
  const range = { start: stampedKey("log", 5), end: "m", keyCountMax: 9 };
  const none = { reads: [], writes: [], range: undefined };
  const [deleting, stamping] = [new Locks(), new Locks()];
  finishSteps(
    deleting.add(attemptOf("d", 1, { ...none, range }), [], {
      store: new ModelStore(),
      version: 1,
    }),
  );
  equal(deleting.isBlocked({ ...none, writes: ["log"] }), true);
  equal(deleting.isBlocked({ ...none, writes: ["lo"] }), false);
  const keys = lockedOf({ ...none, reads: ["log"], writes: [stampedKey("log", 1)] });
  finishSteps(stamping.add(attemptOf("s", 1, none), keys, { store: new ModelStore(), version: 1 }));
  equal(stamping.isBlocked({ ...none, range }), true);
  equal(stamping.isBlocked({ ...none, range: { ...range, start: "log\x03" } }), false);
});

Deno.test("Locks refuses a stored lock without its transaction, and then holds back every version", () => {
  const [store, locks] = [new ModelStore(), new Locks()];
  store.write(`${lockSpace}${"t".repeat(16)}key`, 1, EntryKind.value, Uint8Array.of(1), 0, 1);
  throws(() => locks.reload(store), MalformedBytesError);
  throws(() => locks.check(store), MalformedBytesError);
  equal(locks.oldestVersion, 1);
});

Deno.test("Locks refuses a stored range lock of a newer release", () => {
  const [store, out] = [new ModelStore(), new ByteWriter()];
  out.u64(1);
  out.bytes(new Uint8Array(16));
  out.latin1Prefixed("a");
  out.latin1Prefixed("");
  out.u8(0xff);
  store.write(lockSpace + "t".repeat(16), 1, EntryKind.value, out.view(), 0, out.length);
  throws(() => new Locks().reload(store), { code: "unsupported_format" });
});

Deno.test("isTouched() lets a range without a start begin at the first key", () => {
  for (const [start, isOverlap] of [[undefined, true], ["a", true], ["b", false]] as const) {
    equal(
      isTouched({ end: "b" }, { writes: [], range: { start, end: "c", keyCountMax: 9 } }),
      isOverlap,
    );
    equal(
      isTouched({ start, end: "c" }, { writes: [], range: { end: "b", keyCountMax: 9 } }),
      isOverlap,
    );
  }
});
