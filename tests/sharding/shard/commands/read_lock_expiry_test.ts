import { deepEqual, equal, ok } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import {
  encodeCommand,
  footprint,
  type StepCommand,
} from "../../../../sharding/shard/commands/command.ts";
import { Locks } from "../../../../sharding/shard/commands/locks.ts";
import {
  cutTransaction,
  declarationPart,
  expiringPart,
  rangeDeletionPart,
} from "../../../../sharding/shard/commands/part.ts";
import { prefixRange, stampedKey } from "../../../../sharding/shard/model/key_codec.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import {
  buildEntry,
  identity,
  putText,
  transaction,
} from "../../../support/sharding/entry_building.ts";

const value = { bytes: Uint8Array.of(49), contentType: "text/plain" };
const attempt = { name: "a".repeat(16), requestId: identity(1, 1).id, firstKey: "home" };
/** Parts are prepared at version 100, with read locks of one millisecond. */
const [preparedAt, expiresAt] = [100, 1_100];

const mutations = [{ op: "set", key: "written", value }] as const;
const reading = transaction({ checks: [{ key: "read", version: null }], mutations });
const checking = transaction({
  checks: [{ range: prefixRange("r/"), since: 10, validUntil: 1_000_000 }],
  mutations,
});
const deletion: Command = { kind: "delete_range", range: prefixRange("r/"), keyCountMax: 10 };

function partOf(command: Command, { outlastsExpiry = false } = {}): Uint8Array {
  const out = new ByteWriter();
  encodeCommand(out, command, { valueSizeBytesMax: 100 });
  // The body follows the codec version and the head.
  const body = out.copy().subarray(2);
  const [{ bytes }] = command.kind === "delete_range"
    ? [rangeDeletionPart(body, { outlastsExpiry })]
    : command.kind === "declare"
    ? [declarationPart(body)]
    : cutTransaction(new ByteReader(body), () => 0).values();
  return expiringPart(bytes, 1);
}

class Shard extends AppliedStore {
  step(base: number, command: Command | StepCommand) {
    return this.apply(buildEntry({ base }, [{ command }])).results[0];
  }

  /** Returns the version below which the transaction has to commit. */
  prepare(part: Uint8Array): number {
    const result = this.step(preparedAt, { kind: "prepare", attempt, isPatient: false, part });
    ok(result.outcome === "prepared");
    return result.validUntil;
  }

  prepareRound(part: Uint8Array): number {
    const members = [{ index: 0, request: undefined, writer: "", part }];
    const round = { round: "a".repeat(15), anchor: "home", isPatient: false, members };
    const result = this.step(preparedAt, { kind: "prepare_round", ...round });
    ok(result.outcome === "prepared_round" && result.answers[0].result.outcome === "prepared");
    return result.answers[0].result.validUntil;
  }

  /** Returns the outcomes of puts at the last version of the read locks, and at the next. */
  putsAroundExpiry(key: string): string[] {
    return [expiresAt - 1, expiresAt].map((base) => this.step(base, putText(key, "new")).outcome);
  }
}

for (
  const [name, command, key, prepare] of [
    ["a key that was read", reading, "read", "prepare"],
    ["a key that a member of a round has read", reading, "read", "prepareRound"],
    ["a checked range", checking, "r/new", "prepare"],
  ] as const
) {
  // Guarantee: AVL-4, CON-9
  Deno.test(`The lock on ${name} expires at the version by which its transaction must commit`, () => {
    const shard = new Shard();
    equal(shard[prepare](partOf(command)), expiresAt);
    const reloaded = new Locks();
    reloaded.reload(shard.store);
    const touched = footprint(putText(key, ""));
    deepEqual(
      [expiresAt - 1, expiresAt].map((version) => reloaded.isBlocked(touched, "", version)),
      [true, false],
    );
    deepEqual(shard.putsAroundExpiry(key), ["blocked", "committed"]);
    equal(shard.step(expiresAt + 1, putText("written", "")).outcome, "blocked");
  });
}

Deno.test("A prefix delete that is settled late keeps the keys that came after its range lock", () => {
  for (const outlastsExpiry of [false, true]) {
    const shard = new Shard();
    shard.run(10, { kind: "put", key: "r/old", value: { ...value, ttlMicros: 1_000_000 } });
    equal(shard.prepare(partOf(deletion, { outlastsExpiry })), expiresAt);
    deepEqual(shard.putsAroundExpiry("r/new"), ["blocked", "committed"]);
    equal(shard.step(expiresAt + 1, putText("r/old", "")).outcome, "blocked");
    shard.step(expiresAt + 2, { kind: "settle", name: attempt.name, version: preparedAt + 1 });
    deepEqual([shard.text("r/old"), shard.text("r/new")], [undefined, "new"]);
  }
});

Deno.test("A declaration, and a part that only writes, have no time limit", () => {
  equal(new Shard().prepare(partOf(transaction({ mutations }))), Infinity);
  const shard = new Shard();
  const drop = partOf({ kind: "declare", declaration: { action: "drop", prefix: "r/" } });
  equal(shard.prepare(drop), Infinity);
  deepEqual(shard.putsAroundExpiry("r/new"), ["blocked", "blocked"]);
});

for (const prepare of ["prepare", "prepareRound"] as const) {
  Deno.test(`A stamped key of ${prepare} blocks the deletion of a range that it may fall into, after read locks expire`, () => {
    const shard = new Shard();
    const checks = [{ key: "read", version: null }];
    const stamping = transaction({ checks, mutations: [{ op: "set_stamped", key: "log", value }] });
    equal(shard[prepare](partOf(stamping)), expiresAt);
    // The transaction may have committed at any version below the expiry.
    const tail = { start: stampedKey("log", preparedAt + 1), end: "m" };
    const outcomes = [tail, prefixRange("read")].map((range, at) =>
      shard.step(expiresAt + at, { kind: "delete_range", range, keyCountMax: 10 }).outcome
    );
    deepEqual(outcomes, ["blocked", "committed"]);
  });
}
