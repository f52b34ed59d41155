import { deepEqual, equal } from "node:assert/strict";
import {
  clientPolicyOf,
  type Command,
  decodeCommand,
  encodeCommand,
  footprint,
  freesRoom,
  rewriteKindOf,
} from "../../../../sharding/shard/commands/command.ts";
import type { Mutation } from "../../../../sharding/shard/commands/mutation.ts";
import { renewalSizeBytesMax } from "../../../../sharding/shard/commands/renewal.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";

const key = "lock/a";
const waiter = "lock/a/waiting{lock/a}/0000000001-k3x9";
const value = { bytes: new Uint8Array(renewalSizeBytesMax), contentType: "", ttlMicros: 5e6 };
const condition = { kind: "version", versions: [7] } as const;
const set = { op: "set", key, value } as const;

function transactionOf(mutations: Mutation[], version: number | null = 7) {
  return { kind: "transaction", checks: [{ key, version }], mutations, reads: [] } as const;
}

/** Returns the kind of a command, which must be the same for its proposer and for a remote leader. */
function kindOf(command: Command): string | undefined {
  const out = new ByteWriter();
  encodeCommand(out, command, { valueSizeBytesMax: 1_048_576, writer: "n1" });
  const logged = decodeCommand(out.copy(), 0, out.length).command;
  equal(rewriteKindOf(logged), rewriteKindOf(command));
  return rewriteKindOf(command);
}

Deno.test("rewriteKindOf() recognizes renewals, waiters and marked moves", () => {
  equal(kindOf({ kind: "put", key, value, condition }), "renewal");
  equal(kindOf({ kind: "put", key: waiter, value }), "renewal");
  equal(kindOf(transactionOf([set])), "renewal");
  equal(kindOf({ ...transactionOf([{ op: "delete", key }, set]), isMove: true }), "move");
});

Deno.test("rewriteKindOf() rejects writes that may add lasting or large data", () => {
  const others: Command[] = [
    { kind: "put", key, value },
    { kind: "put", key, value, condition: { kind: "absent" } },
    { kind: "put", key, value: { ...value, ttlMicros: undefined }, condition },
    { kind: "put", key, value: { ...value, bytes: new Uint8Array(4_097) }, condition },
    { kind: "put", key: waiter, value: { ...value, ttlMicros: 6e6 } },
    transactionOf([set], null),
    { ...transactionOf([set]), reads: ["large"] },
    transactionOf([{ ...set, key: "other" }]),
    transactionOf([set, { ...set, key: "other" }]),
    transactionOf([{ op: "delete", key }, { ...set, key: "other" }]),
  ];
  deepEqual(others.map(kindOf), others.map(() => undefined));
});

Deno.test("a max counts as a delete only if the next mutation deletes its key", () => {
  const max = { op: "max", key, operand: 3 } as const;
  const remove = { op: "delete", key } as const;
  const cases: [Mutation[], boolean][] = [
    [[remove, max, remove, max, remove], true],
    [[remove, max], false],
    [[max, { ...remove, key: "other" }], false],
  ];
  for (const [mutations, isDelete] of cases) {
    const command = transactionOf(mutations);
    equal(freesRoom(command, footprint(command)), isDelete);
    equal(clientPolicyOf(command).quotaKeys(command).length === 0, isDelete);
  }
});
