import { deepEqual, equal, ok, throws } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { isBatchable } from "../../../../sharding/shard/commands/batch.ts";
import { encodeCommand } from "../../../../sharding/shard/commands/command.ts";
import type { AppliedChange } from "../../../../sharding/shard/commands/commit.ts";
import { cutTransaction } from "../../../../sharding/shard/commands/part.ts";
import {
  type AppliedResult,
  decodeResult,
  encodeResult,
} from "../../../../sharding/shard/model/command_result.ts";
import {
  requestMemoryMicros,
  requestOfOperation,
  unpackRecord,
} from "../../../../sharding/shard/model/request_memory.ts";
import { ByteReader, ByteWriter, MalformedBytesError } from "../../../../storage/env/mod.ts";
import type { ContentEntry } from "../../../../storage/mod.ts";
import * as fc from "../../../support/fast_check.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import {
  batchOf,
  buildEntry,
  createIndex,
  identity,
  putJson,
  putText,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { command, someKey } from "../arbitraries.ts";

const request = identity(7, 1);

function add(key: string): Command {
  return transaction({ mutations: [{ op: "add", key, operand: 1 }] });
}

function get(key: string): Command {
  return transaction({ reads: [key] });
}

/** Applies the operations of one request, from a position on, in either form. */
class Shard extends AppliedStore {
  readonly changes: AppliedChange[] = [];
  base = 1_000_000_000;

  entry(drafts: Parameters<typeof buildEntry>[1]): AppliedResult[] {
    const { results, lastVersion } = this.apply(buildEntry(this, drafts), this.changes);
    this.base = lastVersion + 1;
    return results;
  }

  together(commands: readonly Command[], from = 0, given = request): (AppliedResult | undefined)[] {
    const [result] = this.entry([{ command: batchOf(commands, from), request: given }]);
    ok(result.outcome === "batch");
    return [...result.results];
  }

  alone(commands: readonly Command[], from = 0, given = request): AppliedResult[] {
    return this.entry(commands.map((command, at) => ({
      command,
      writer: `n/${from + at}`,
      request: requestOfOperation(given, from + at),
    })));
  }

  /** Prepares a transaction that reads a key. That blocks its writes, but not its gets. */
  lock(key: string): void {
    const out = new ByteWriter();
    encodeCommand(out, get(key), { valueSizeBytesMax: 100 });
    const [{ bytes: part }] = cutTransaction(new ByteReader(out.copy(), 2), () => 0).values();
    const attempt = { name: key.padEnd(16, "."), requestId: request.id, firstKey: "home" };
    this.entry([{ command: { kind: "prepare", attempt, isPatient: false, part } }]);
  }

  unlock(key: string): void {
    this.entry([{ command: { kind: "settle", name: key.padEnd(16, "."), version: 0 } }]);
  }

  get contents(): ContentEntry[] {
    return [...this.store.written].flatMap(([key, entries]) =>
      entries.map(({ version, kind, bytes }) => ({ key, version, kind, value: bytes }))
    );
  }
}

function outcomesOf(results: readonly (AppliedResult | undefined)[]): string {
  return results.map((result) => result?.outcome ?? "deferred").join(" ");
}

function assertSameEffects(commands: readonly Command[], setup: readonly Command[] = []): void {
  const [batched, single] = (["together", "alone"] as const).map((form) => {
    const shard = new Shard();
    for (const command of setup) shard.entry([{ command }]);
    const results = shard[form](commands, 260);
    const contents = shard.contents.flatMap(unpackRecord)
      .map(({ key, version, kind, value }) => `${key} ${version} ${kind} ${value.toHex()}`).sort();
    const counts = { ...shard.applier.counts, batch: 0 };
    return { results, contents, counts, changes: shard.changes, base: shard.base };
  });
  deepEqual(batched, single);
}

Deno.test("A batch command has the results, versions, writers, events and counts of single commands", async () => {
  const commands = fc.array(command(someKey).filter(isBatchable), { minLength: 1, maxLength: 12 });
  await fc.assert(fc.property(commands, (given) => assertSameEffects(given)));
  const claim = (key: string): Command => putJson(key, { name: "x" });
  assertSameEffects(
    [claim("u/a"), claim("u/b"), { kind: "delete", key: "u/a" }, claim("u/b")],
    [createIndex("u/", "name", true)],
  );
});

Deno.test("A batch command writes one record, and the next command takes the next version", () => {
  const shard = new Shard();
  const { base } = shard;
  const command = batchOf(Array(256).fill(add("a")));
  shard.entry([{ command, request }, { command: putText("b", "x") }]);
  deepEqual([shard.text("a"), shard.story("b")], ["256", [`${base + 256} set x`]]);
  equal(shard.contents.filter(({ key }) => key[0] === "r").length, 1);
});

Deno.test("Attempts that divide a batch in any way apply each operation once", async () => {
  const commands = [add("a"), add("b"), get("a"), add("a"), add("b"), add("a")];
  const form = fc.constantFrom("together" as const, "alone" as const);
  await fc.assert(fc.property(fc.array(fc.tuple(form, fc.nat(5), fc.nat(3))), (attempts) => {
    const shard = new Shard();
    const known: (AppliedResult | undefined)[] = [];
    for (const [form, from, more] of [...attempts, ["together", 0, 5] as const]) {
      const results = shard[form](commands.slice(from, from + more + 1), from);
      for (const [at, result] of results.entries()) deepEqual(result, known[from + at] ??= result);
    }
    deepEqual([shard.text("a"), shard.text("b")], ["3", "2"]);
  }));
});

Deno.test("A batch record expires, and answers for no other block or key", () => {
  const shard = new Shard();
  const commands = [add("a"), add("a")];
  shard.together(commands);
  shard.together(commands, 256);
  shard.alone([add("b")]);
  deepEqual([shard.text("a"), shard.text("b")], ["4", "1"]);
  shard.base += requestMemoryMicros;
  deepEqual(shard.alone(commands), shard.together(commands));
  equal(shard.text("a"), "6");
});

Deno.test("A batch command applies nothing under the idempotency key of another request", () => {
  for (const form of ["together", "alone"] as const) {
    const shard = new Shard();
    shard[form]([add("a"), add("b")]);
    const other = identity(7, 2);
    equal(outcomesOf(shard.together([add("a"), add("c")], 0, other)), "deferred deferred");
    equal(outcomesOf(shard.alone([add("a")], 0, other)), "request_mismatch");
    deepEqual([shard.text("a"), shard.text("c")], ["1", undefined]);
  }
});

Deno.test("A batch command defers a locked write and the later operations on its key", () => {
  const shard = new Shard();
  const commands = [add("a"), add("b"), get("b"), add("a")];
  shard.lock("b");
  const results = shard.together(commands);
  equal(outcomesOf(results), "committed deferred deferred committed");
  shard.unlock("b");
  equal(outcomesOf(shard.together(commands)), "committed committed committed committed");
  deepEqual([shard.text("a"), shard.text("b")], ["2", "1"]);

  const out = new ByteWriter();
  encodeResult(out, { outcome: "batch", results } as AppliedResult);
  deepEqual(decodeResult(new ByteReader(out.view())), { outcome: "batch", results });
});

Deno.test("A batch command defers the rest once its results are large", () => {
  const shard = new Shard();
  shard.entry([{ command: putText("a", "x".repeat(600_000)) }]);
  const { base } = shard;
  const results = shard.together([get("a"), get("a"), get("a"), add("b")]);
  deepEqual([outcomesOf(results), shard.base], ["committed committed deferred deferred", base + 4]);
});

Deno.test("A batch command is malformed if it is empty or crosses a block", () => {
  throws(() => new Shard().together([]), MalformedBytesError);
  throws(() => new Shard().together([add("a"), add("b")], 255), MalformedBytesError);
});

Deno.test("A batch record has the bytes of peer protocol 19", () => {
  const shard = new Shard();
  shard.base = 5;
  shard.together([putText("a", ""), { kind: "delete", key: "b", condition: { kind: "exists" } }]);
  equal(
    shard.store.get(`r\xff\xff${"\x07".repeat(15)}\0`, 6)?.bytes.toHex(),
    `03${"01".repeat(16)}` + "070101610b0000000105000000000000000000" + "06000162020000000200",
  );
});
