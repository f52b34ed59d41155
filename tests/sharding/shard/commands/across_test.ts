import { deepEqual, equal } from "node:assert/strict";
import { decodeChangeRecord } from "../../../../sharding/shard/model/change_record.ts";
import { encodeCommand, type StepCommand } from "../../../../sharding/shard/commands/command.ts";
import type { AppliedResult } from "../../../../sharding/shard/model/command_result.ts";
import type { Attempt } from "../../../../sharding/shard/commands/across.ts";
import {
  type CommandPart,
  cutTransaction,
  rangeDeletionPart,
} from "../../../../sharding/shard/commands/part.ts";
import type { Command, RequestIdentity } from "../../../../sharding/shard/api/database.ts";
import { treeKeyOf } from "../../../../sharding/shard/model/key_codec.ts";
import { decodeValue } from "../../../../sharding/shard/model/value.ts";
import { ByteReader, ByteWriter, finishSteps } from "../../../../storage/env/mod.ts";
import { changeSpace, lockSpace, versionMax } from "../../../../storage/mod.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { buildEntry, identity, putText } from "../../../support/sharding/entry_building.ts";

type Transaction = Extract<Command, { kind: "transaction" }>;

const text = (value: string, ttlMicros?: number) => ({
  bytes: new TextEncoder().encode(value),
  contentType: "text/plain",
  ttlMicros,
});

/** Cuts a transaction: keys that begin with "a" are in shard 0, all others in shard 1. */
function cut(given: Partial<Transaction>): Map<number, CommandPart> {
  const command = { kind: "transaction", checks: [], mutations: [], reads: [], ...given } as const;
  const out = new ByteWriter();
  encodeCommand(out, command, { valueSizeBytesMax: 100 });
  // Behind codec version and head.
  return cutTransaction(new ByteReader(out.copy(), 2), (key) => key[0] === "a" ? 0 : 1);
}

function partOf(parts: Map<number, CommandPart>, shard: number): CommandPart {
  const part = parts.get(shard);
  if (part === undefined) throw new Error(`Shard ${shard} has no part`);
  return part;
}

const attemptOf = (name: string): Attempt => ({
  name: name.padEnd(16, "."),
  requestId: identity(1, 2).id,
  firstKey: "a1",
});

class Shard extends DrivenReplica {
  constructor(clock = new SetClock()) {
    super(clock, undefined, { retentionMs: 60_000 });
  }

  step(command: StepCommand, request?: RequestIdentity): AppliedResult {
    const payload = buildEntry({ base: 0 }, [{ command, request, writer: "n/t" }]);
    this.replica.sealHeader(payload, 0, 1);
    return this.replica.apply({ index: ++this.index, term: 1, payload })[0];
  }

  text(key: string, version = this.replica.newestVersion): string | undefined {
    const found = this.replica.store.get(treeKeyOf(key), version);
    return found && new TextDecoder().decode(decodeValue(found.bytes, found.version).bytes);
  }

  /** Commits at this version, as another shard does that is ahead. */
  ahead(micros = 1_000): number {
    this.clock.micros += micros;
    return this.clock.micros;
  }
}

function prepareOf(name: string, part: CommandPart, isPatient = false): StepCommand {
  return { kind: "prepare", attempt: attemptOf(name), isPatient, part: part.bytes };
}

const settleOf = (name: string, version: number): StepCommand => ({
  kind: "settle",
  name: attemptOf(name).name,
  version,
});

Deno.test("A prepared part holds its keys until it is settled, at the version of the commit", () => {
  const shard = new Shard();
  shard.run(putText("b", "old"));
  const part = partOf(cut({ mutations: [{ op: "set", key: "b", value: text("new") }] }), 1);
  equal(shard.step(prepareOf("one", part)).outcome, "prepared");
  const prepared = shard.replica.lastVersion;
  const version = shard.ahead();
  shard.ahead();
  shard.run(putText("c", "other"));
  equal(shard.replica.closedVersion, prepared - 1);
  deepEqual(["b", "c"].map((key) => shard.replica.locks.writtenAbove(key)), [prepared, Infinity]);
  equal(shard.text("b"), "old");
  const payload = shard.seal(putText("b", "x"));
  equal(shard.replica.apply({ index: ++shard.index, term: 1, payload })[0].outcome, "blocked");
  equal(shard.step(settleOf("one", version)).outcome, "committed");
  deepEqual([shard.text("b", version - 1), shard.text("b", version)], ["old", "new"]);
  equal(shard.replica.closedVersion >= shard.replica.lastVersion, true);
  equal(shard.replica.locks.size, 0);
  shard.run(putText("b", "later"));
  equal(shard.text("b"), "later");
  const records = [...shard.engine.written].filter(([key]) => key[0] === changeSpace)
    .flatMap(([, versions]) => versions.flatMap(({ bytes }) => decodeChangeRecord(bytes)));
  const settled = records.filter((record) => record.version === version);
  deepEqual(settled, [{ version, writer: "n/t", changes: [{ kind: 1, key: "b" }] }]);
});

Deno.test("A part that is settled without a commit leaves nothing behind, however often", () => {
  const shard = new Shard();
  shard.run(putText("b", "old"));
  const part = partOf(cut({ mutations: [{ op: "set", key: "b", value: text("new") }] }), 1);
  shard.step(prepareOf("one", part));
  shard.step(settleOf("one", 0));
  shard.step(settleOf("one", 0));
  shard.step(settleOf("never", shard.ahead()));
  equal(shard.text("b"), "old");
  const { isValid } = shard.engine.cursor({ start: lockSpace, end: "m", version: versionMax });
  equal(isValid, false);
});

Deno.test("A prepare that comes again after the commit writes nothing", () => {
  const shard = new Shard();
  const part = partOf(cut({ mutations: [{ op: "add", key: "b", operand: 1 }] }), 1);
  shard.step(prepareOf("one", part));
  const version = shard.ahead();
  shard.step(settleOf("one", version));
  shard.ahead();
  shard.step(prepareOf("one", part));
  shard.step(settleOf("one", version));
  equal(shard.text("b"), "1");
  equal(shard.replica.locks.size, 0);
});

Deno.test("Keys that a transaction has read may be read by others, and not written", () => {
  const shard = new Shard();
  const reading = partOf(
    cut({ reads: ["b"], mutations: [{ op: "set", key: "a", value: text("1") }] }),
    1,
  );
  shard.step(prepareOf("one", reading));
  equal(shard.step(prepareOf("two", reading)).outcome, "prepared");
  const writing = partOf(cut({ mutations: [{ op: "set", key: "b", value: text("2") }] }), 1);
  equal(shard.step(prepareOf("three", writing)).outcome, "blocked");
  shard.step(settleOf("one", 0));
  equal(shard.step(prepareOf("three", writing)).outcome, "blocked");
  shard.step(settleOf("two", 0));
  equal(shard.step(prepareOf("three", writing)).outcome, "prepared");
});

Deno.test("Locks keep nothing of the entry, whose bytes may change", () => {
  const shard = new Shard();
  const part = partOf(cut({ mutations: [{ op: "set", key: "b", value: text("new") }] }), 1);
  const payload = buildEntry({ base: 0 }, [{ command: prepareOf("one", part) }]);
  shard.replica.sealHeader(payload, 0, 1);
  shard.replica.apply({ index: ++shard.index, term: 1, payload });
  payload.fill(0);
  deepEqual(shard.replica.locks.attempts.map(({ requestId }) => requestId), [identity(1, 2).id]);
});

Deno.test("Locks are in the tree: they outlive a restart, in the same order", () => {
  const shard = new Shard();
  const mutations = ["c", "b"].map((key) => ({ op: "set" as const, key, value: text("new") }));
  const part = partOf(cut({ mutations }), 1);
  shard.step(prepareOf("one", part));
  const after = shard.restarted();
  after.replica.locks.reload(after.engine);
  equal(after.replica.locks.isWritten("b"), true);
  deepEqual(after.replica.locks.attempts, shard.replica.locks.attempts);
  // Otherwise the change records of two replicas would differ.
  const writesOf = ({ replica: { locks, store } }: DrivenReplica) =>
    finishSteps(locks.find(attemptOf("one").name, { store, version: versionMax }))?.writes.map((
      { key },
    ) => key);
  deepEqual(writesOf(after), writesOf(shard));
});

Deno.test("A deletion of a range commits before the first of the values that it has counted expires", () => {
  const shard = new Shard();
  shard.run({ kind: "put", key: "b", value: text("1", 5_000_000) });
  const due = shard.replica.lastVersion + 5_000_000;
  const out = new ByteWriter();
  const command = {
    kind: "delete_range",
    range: { start: "b", end: "c" },
    keyCountMax: 9,
  } as const;
  encodeCommand(out, command, { valueSizeBytesMax: 100 });
  // Behind codec version and head.
  const prepared = shard.step(prepareOf("one", rangeDeletionPart(out.copy().subarray(2))));
  equal(prepared.outcome === "prepared" && prepared.validUntil, due);
});

Deno.test("A time to live counts from the commit, and one that a value had before stays", () => {
  const shard = new Shard();
  const value = { bytes: new TextEncoder().encode("1"), contentType: "application/json" };
  shard.run({ kind: "put", key: "c", value: { ...value, ttlMicros: 50_000_000 } });
  const due = shard.replica.lastVersion + 50_000_000;
  const part = partOf(
    cut({
      mutations: [
        { op: "set", key: "b", value: text("new", 5_000_000) },
        { op: "add", key: "c", operand: 1 },
      ],
    }),
    1,
  );
  const prepared = shard.step(prepareOf("one", part));
  equal(prepared.outcome === "prepared" && prepared.validUntil, due);
  const version = shard.ahead(2_000_000);
  shard.step(settleOf("one", version));
  const expiryOf = (key: string) => {
    const found = shard.replica.store.get(treeKeyOf(key), version);
    return found && decodeValue(found.bytes, found.version).expiresAt;
  };
  deepEqual([expiryOf("b"), expiryOf("c")], [version + 5_000_000, due]);
});

Deno.test("The home shard decides about the whole, once, and puts all answers in their places", () => {
  const clock = new SetClock();
  const [home, other] = [new Shard(clock), new Shard(clock)];
  other.run(putText("b", "there"));
  const parts = cut({
    checks: [{ key: "b2", version: null }, { key: "a2", version: null }],
    mutations: [
      { op: "add", key: "b3", operand: 3 },
      { op: "add", key: "a3", operand: 5 },
    ],
    reads: ["b", "a", "b4"],
  });
  const prepared = other.step(prepareOf("one", partOf(parts, 1)));
  if (prepared.outcome !== "prepared") throw new Error(prepared.outcome);
  const decideOf = (name: string, validUntil = Infinity): StepCommand => ({
    kind: "decide",
    attempt: attemptOf(name),
    validUntil,
    others: [{ result: prepared.result, places: partOf(parts, 1).places }],
    places: partOf(parts, 0).places,
    part: partOf(parts, 0).bytes,
  });
  clock.micros += 1_000;
  const request = identity(1, 2);
  equal(home.step(decideOf("late", clock.micros), request).outcome, "blocked");
  const decided = home.step(decideOf("one"), request);
  if (decided.outcome !== "decided" || decided.result.outcome !== "committed") {
    throw new Error(decided.outcome);
  }
  const { result } = decided;
  deepEqual(result.reads.map((read) => read && new TextDecoder().decode(read.bytes)), [
    "there",
    undefined,
    undefined,
  ]);
  deepEqual(
    [decided.isOwn, result.version, result.numbers],
    [true, home.replica.lastVersion, [
      3,
      5,
    ]],
  );
  clock.micros += 1_000;
  const again = home.step(decideOf("two"), request);
  deepEqual(again, { outcome: "decided", isOwn: false, result });
  equal(home.text("a3"), "5");
});

Deno.test("A failed check in another shard is the answer of the whole, under its own number", () => {
  const home = new Shard();
  const parts = cut({
    checks: [{ key: "a", version: null }, { key: "b", version: null }],
    mutations: [{ op: "set", key: "a", value: text("1") }],
  });
  const { outcome, ...decided } = home.step({
    kind: "decide",
    attempt: attemptOf("one"),
    validUntil: Infinity,
    others: [{
      result: { outcome: "check_failed", failedChecks: [0] },
      places: partOf(parts, 1).places,
    }],
    places: partOf(parts, 0).places,
    part: partOf(parts, 0).bytes,
  }, identity(1, 2));
  equal(outcome, "decided");
  deepEqual(decided, { isOwn: true, result: { outcome: "check_failed", failedChecks: [1] } });
  equal(home.text("a"), undefined);
});

Deno.test("A new time to live counts from the commit, also if it happens to end with the old one", () => {
  const shard = new Shard();
  shard.run({ kind: "put", key: "b", value: text("old", 2_000) });
  const ttlMicros = shard.replica.lastVersion + 2_000 - shard.ahead();
  const mutations = [{ op: "set", key: "b", value: text("new", ttlMicros) }] as const;
  shard.step(prepareOf("one", partOf(cut({ mutations }), 1)));
  const version = shard.ahead(5_000);
  shard.ahead();
  shard.step(settleOf("one", version));
  deepEqual([shard.text("b", version), shard.text("b", version + ttlMicros)], ["new", undefined]);
});

// Guarantee: CON-2
Deno.test("A decision at a version below a prepare commits nothing", () => {
  const [home, other] = [new Shard(), new Shard()];
  const parts = cut({
    mutations: ["a", "b"].map((key) => ({ op: "set", key, value: text("new") })),
  });
  // Home has its versions from an oracle that was replaced.
  other.ahead();
  const prepared = other.step(prepareOf("one", partOf(parts, 1)));
  if (prepared.outcome !== "prepared") throw new Error(prepared.outcome);
  const decide: StepCommand = {
    kind: "decide",
    attempt: attemptOf("one"),
    validUntil: Infinity,
    others: [{ result: prepared.result, places: partOf(parts, 1).places }],
    places: partOf(parts, 0).places,
    part: partOf(parts, 0).bytes,
  };
  deepEqual([home.step(decide, identity(1, 2)).outcome, home.text("a")], ["blocked", undefined]);
  home.ahead(2_000);
  deepEqual([home.step(decide, identity(1, 2)).outcome, home.text("a")], ["decided", "new"]);
});
