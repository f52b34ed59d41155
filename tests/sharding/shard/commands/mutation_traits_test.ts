import { deepEqual, equal } from "node:assert/strict";
import { freesRoom } from "../../../../sharding/shard/commands/command.ts";
import {
  decodeMutation,
  encodeMutation,
  encodeWithRole,
  isComputed,
} from "../../../../sharding/shard/commands/mutation.ts";
import {
  lifetimeAfter,
  payloadSizeOf,
} from "../../../../sharding/shard/commands/mutation_traits.ts";
import type { Mutation, MutationOp } from "../../../../sharding/shard/commands/mutation_types.ts";
import { type Transaction, transaction } from "../../../../sharding/shard/commands/transaction.ts";
import { encodeHead } from "../../../../sharding/shard/model/value.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";

const key = "k";
const value = { bytes: Uint8Array.of(49, 50, 51), contentType: "text/plain" };
const patch = Uint8Array.of(123, 125);
const field = { key, field: ["n"], digits: "2" };
const bounds = { lowest: Uint8Array.of(1), highest: Uint8Array.of(9), isClamped: true };

/** One mutation of each kind, and its bytes in the log. The bytes of a released kind never change. */
const samples: { readonly [Op in MutationOp]: readonly [Mutation & { op: Op }, string] } = {
  set: [
    { op: "set", key, value: { ...value, ttlMicros: 5 } },
    "01026b6b0ec305000000000000000177313233",
  ],
  delete: [{ op: "delete", key }, "02026b6b"],
  append: [{ op: "append", key, value }, "83026b6b06830177313233"],
  add: [{ op: "add", key, operand: 2, digits: "2.0" }, "44026b6b03322e30"],
  min: [{ op: "min", key, operand: 2, ttlMicros: 5 }, "55026b6b013205"],
  max: [{ op: "max", key, operand: 2, windowMicros: 5 }, "66026b6b013205"],
  touch: [{ op: "touch", key, ttlMicros: 5 }, "07026b6b05"],
  kv_sum: [{ op: "kv_sum", key, value, bounds }, "f8026b6b0683017731323301010109"],
  kv_min: [{ op: "kv_min", key, value }, "09026b6b06830177313233"],
  kv_max: [{ op: "kv_max", key, value }, "0a026b6b06830177313233"],
  set_stamped: [{ op: "set_stamped", key, value }, "0b026b6b06830177313233"],
  lease: [{ op: "lease", key, action: "release", lease: "a" }, "0e026b6b050161000000"],
  merge: [{ op: "merge", key, patch, isReturned: true }, "0c20026b6b027b7d"],
  merge_upsert: [{ op: "merge_upsert", key, patch }, "0c06026b6b027b7d"],
  patch: [{ op: "patch", key, patch, condition: { kind: "exists" } }, "0c11026b6b01027b7d"],
  overwrite: [{ op: "overwrite", key, value }, "0c02026b6b0403313233"],
  set_counted: [{ op: "set_counted", key, value }, "0c07026b6b0403313233"],
  field_add: [{ op: "field_add", ...field, ttlMicros: 5 }, "0c03026b6b01016e01320500"],
  field_min: [{ op: "field_min", ...field, windowMicros: 5 }, "0c04026b6b01016e01320005"],
  field_max: [{ op: "field_max", ...field }, "0c05026b6b01016e01320000"],
};

function opsWhere(test: (mutation: Mutation) => boolean): MutationOp[] {
  return Object.values(samples).filter(([one]) => test(one)).map(([{ op }]) => op);
}

function alone(...mutations: Mutation[]): Transaction {
  return { kind: "transaction", checks: [], mutations, reads: [] };
}

Deno.test("every mutation keeps its encoding, and decodes completely", () => {
  const timed = [{ op: "merge_upsert", key, patch, ttlMicros: 5 }, "0c46026b6b05027b7d"] as const;
  for (const [mutation, hex] of [...Object.values(samples), timed]) {
    const out = new ByteWriter();
    encodeMutation(out, mutation, "w");
    equal(out.copy().toHex(), hex, mutation.op);
    const reader = new ByteReader(out.copy());
    equal(decodeMutation(reader).op, mutation.op);
    reader.expectEnd();
  }
});

Deno.test("only a computed value with another role than its command changes the encoding", () => {
  for (const [mutation, hex] of Object.values(samples)) {
    for (const writer of ["w", " w"]) {
      const out = new ByteWriter();
      encodeWithRole(out, mutation, { writer, role: "job" });
      const hasRole = writer !== "w" && isComputed(mutation);
      equal(out.copy().toHex(), hasRole ? `0d${hex}` : hex, mutation.op);
      equal(decodeMutation(new ByteReader(out.copy())).role, hasRole ? "job" : undefined);
    }
  }
});

Deno.test("only deletions run on a full disk or over a quota", () => {
  const runs = (...mutations: Mutation[]) =>
    freesRoom(alone(...mutations), transaction.footprint(alone(...mutations)));
  deepEqual(opsWhere(runs), ["delete", "lease"]);
  equal(runs({ op: "lease", key, action: "grant", lease: "a" }), false);
  equal(runs(samples.delete[0], samples.set[0]), false);
  deepEqual(opsWhere((one) => transaction.client.quotaKeys(alone(one)).length === 0), ["delete"]);
});

Deno.test("payloadSizeOf() counts values and patches", () => {
  deepEqual(
    opsWhere((one) => payloadSizeOf(one) === value.bytes.length),
    ["set", "append", "kv_sum", "kv_min", "kv_max", "set_stamped", "overwrite", "set_counted"],
  );
  deepEqual(opsWhere((one) => payloadSizeOf(one) === patch.length), [
    "merge",
    "merge_upsert",
    "patch",
  ]);
  equal(payloadSizeOf({ op: "get" }), 0);
});

Deno.test("lifetimeAfter() keeps or replaces the expiry and the lease as the row says", () => {
  const out = new ByteWriter();
  encodeHead(out, { contentType: "text/plain", expiry: 900, lease: "old" });
  const current = out.copy();
  const cases = [
    [{ op: "set" }, undefined, undefined],
    [{ op: "set", ttlMicros: 5, lease: "new" }, 105, "new"],
    [{ op: "append" }, 900, "old"],
    [{ op: "overwrite", lease: "new" }, 900, "new"],
    [{ op: "set_counted" }, undefined, undefined],
    [{ op: "add", windowMicros: 5 }, 900, "old"],
    [{ op: "touch", ttlMicros: 5 }, 105, "old"],
    [{ op: "kv_sum", lease: "new" }, undefined, "old"],
  ] as const;
  for (const [mutation, expiry, lease] of cases) {
    deepEqual(lifetimeAfter(mutation, current, 100), { expiry, lease }, mutation.op);
  }
  equal(lifetimeAfter({ op: "add", windowMicros: 5 }, undefined, 100).expiry, 105);
});
