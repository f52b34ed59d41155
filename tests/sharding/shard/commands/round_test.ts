import { deepEqual, equal, ok } from "node:assert/strict";
import { encodeCommand, type StepCommand } from "../../../../sharding/shard/commands/command.ts";
import { cutTransaction, emptyPart } from "../../../../sharding/shard/commands/part.ts";
import {
  type MemberDecision,
  memberDecisionOf,
} from "../../../../sharding/shard/commands/round.ts";
import type { Transaction } from "../../../../sharding/shard/commands/transaction.ts";
import type {
  AppliedResult,
  MemberAnswer,
} from "../../../../sharding/shard/model/command_result.ts";
import { stampedKey, treeKeyOf } from "../../../../sharding/shard/model/key_codec.ts";
import type { RequestIdentity } from "../../../../sharding/shard/model/request_memory.ts";
import { decodeValue } from "../../../../sharding/shard/model/value.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import { buildEntry, identity, transaction } from "../../../support/sharding/entry_building.ts";

const add = (key: string, more = {}) => ({ op: "add", key, operand: 1, ...more } as const);
const text = (value: string) => ({
  bytes: new TextEncoder().encode(value),
  contentType: "text/plain",
});
const failing = [{ key: "a0", version: 1 }];

/** Drives rounds by hand. Keys that begin with "a" are in the home shard, all others in the second. */
class Shards {
  readonly clock = new SetClock();
  readonly shards = [0, 1].map(() =>
    new DrivenReplica(this.clock, undefined, { retentionMs: 60_000 })
  );
  name = { round: "", anchor: "a" };
  /** Cleared if later rounds are not retries of the first. */
  hasRequests = true;
  #members: Transaction[] = [];
  #answers: readonly MemberAnswer[] = [];
  #decisions: MemberDecision[] = [];
  #roundCount = 0;

  step(shard: number, command: StepCommand, request?: RequestIdentity): AppliedResult {
    const driven = this.shards[shard];
    const payload = buildEntry({ base: 0 }, [{ command, request }]);
    this.clock.micros += 1_000;
    driven.replica.sealHeader(payload, 0, 1);
    return driven.replica.apply({ index: ++driven.index, term: 1, payload })[0];
  }

  /** Begins a round. Member `n` has the request `n`. Returns the outcome of each. */
  prepare(...members: Partial<Transaction>[]): string[] {
    this.name = { ...this.name, round: `round ${this.#roundCount++}`.padEnd(15, ".") };
    this.#members = members.map((given) => ({ ...transaction({}), ...given }));
    this.#decisions = [];
    const result = this.sendPrepare();
    if (result.outcome !== "prepared_round") return [result.outcome];
    this.#answers = result.answers;
    return result.answers.map(({ result }) => result.outcome);
  }

  sendPrepare(): AppliedResult {
    const members = this.#members.map((_, index) => {
      const { part, request } = this.#partOf(index, 1);
      return { index, part, request, writer: "" };
    });
    return this.step(1, { kind: "prepare_round", ...this.name, isPatient: false, members });
  }

  decide(index: number): AppliedResult {
    const { part, places } = this.#partOf(index, 1);
    const others = part === emptyPart.bytes ? [] : [{ ...this.#answers[index], places }];
    const command = { ...this.name, ...this.#partOf(index, 0), index, others };
    const answer = this.step(0, { kind: "decide_member", ...command });
    if (answer.outcome !== "decided" || answer.version === undefined) return answer;
    this.#decisions.push(memberDecisionOf(index, { ...answer, version: answer.version }));
    return answer.result;
  }

  commit(index: number) {
    const result = this.decide(index);
    ok(result.outcome === "committed", result.outcome);
    return result;
  }

  settle(): void {
    this.step(1, { kind: "settle_round", round: this.name.round, decisions: this.#decisions });
    equal(this.shards[1].replica.locks.size, 0);
  }

  read(key: string, version?: number) {
    const { store, newestVersion } = this.shards[shardOf(key)].replica;
    const found = store.get(treeKeyOf(key), version ?? newestVersion);
    const value = found && decodeValue(found.bytes, found.version);
    return value && { ...value, text: new TextDecoder().decode(value.bytes) };
  }

  #partOf(index: number, shard: number) {
    const out = new ByteWriter();
    const command = this.#members[index];
    encodeCommand(out, command, { valueSizeBytesMax: 100_000 });
    const { bytes, places } = cutTransaction(new ByteReader(out.copy(), 2), shardOf).get(shard) ??
      emptyPart;
    const firstKey = command.mutations[0].key;
    const id = identity(index + 1, 0);
    return {
      part: bytes,
      places,
      request: this.hasRequests && shardOf(firstKey) === shard ? { ...id, firstKey } : undefined,
    };
  }
}

function shardOf(key: string): number {
  return key[0] === "a" ? 0 : 1;
}

Deno.test("The members of a round get their own results and versions", () => {
  const shards = new Shards();
  const member = {
    mutations: [add("a"), add("b"), { op: "set_stamped", key: "log", value: text("x") } as const],
    reads: ["b"],
  };
  shards.prepare(member, member, member);
  const results = [0, 1, 2].map((index) => shards.commit(index));
  equal(shards.read("b"), undefined);
  // A new leader finds the same locks.
  shards.shards[1].replica.locks.reload(shards.shards[1].engine);
  shards.settle();
  deepEqual(results.map(({ numbers }) => numbers), [[1, 1], [2, 2], [3, 3]]);
  const versions = results.map(({ version }) => version);
  deepEqual(results.map(({ reads }) => reads[0]?.version), [undefined, ...versions.slice(0, 2)]);
  deepEqual(versions.map((version) => shards.read("b", version)?.text), ["1", "2", "3"]);
  deepEqual(versions.map((version) => shards.read(stampedKey("log", version))?.version), versions);
});

Deno.test("A member that has read the write of one that fails is deferred, unless it fails too", () => {
  const shards = new Shards();
  const mutations = [add("a"), add("b")];
  shards.prepare(
    { mutations, checks: failing },
    { mutations },
    { mutations, checks: failing },
    { mutations: [add("a")], checks: [...failing, { key: "b", version: null }] },
    { mutations: [add("a"), add("c")] },
  );
  deepEqual(
    [0, 1, 2, 3, 4].map((index) => shards.decide(index).outcome),
    ["check_failed", "deferred", "check_failed", "deferred", "committed"],
  );
  shards.settle();
  deepEqual(["a", "b", "c"].map((key) => shards.read(key)?.text), ["1", undefined, "1"]);
});

Deno.test("A member that has read a pending delete commits only if that delete does", () => {
  const readers: Partial<Transaction>[] = [
    { mutations: [add("a")], checks: [{ key: "b", version: null }] },
    { mutations: [add("a")], reads: ["b"] },
    { mutations: [add("a"), add("b")] },
    { mutations: [add("a"), { op: "delete", key: "b" }] },
    { mutations: [add("a"), { op: "merge", key: "b", patch: text("{}").bytes }] },
  ];
  const shards = new Shards();
  const outcomesAfterDelete = (checks: Transaction["checks"]) =>
    readers.map((reader) => {
      shards.prepare({ mutations: [add("b")] });
      shards.commit(0);
      shards.settle();
      shards.prepare({ mutations: [add("a"), { op: "delete", key: "b" }], checks }, reader);
      shards.decide(0);
      const { outcome } = shards.decide(1);
      shards.settle();
      return outcome;
    });
  shards.hasRequests = false;
  deepEqual(outcomesAfterDelete(failing), readers.map(() => "deferred"));
  deepEqual(outcomesAfterDelete([]), [...Array(4).fill("committed"), "patch_failed"]);
});

Deno.test("A member whose edit fails in one shard writes nothing in the other", () => {
  const value = text("word");
  const failuresOf = (key: string): Record<string, Transaction["mutations"]> => ({
    invalid: [{ op: "set", key, value }, add(key)],
    patch_failed: [{ op: "merge", key, patch: text("{}").bytes }],
    condition_failed: [{
      op: "overwrite",
      key,
      value,
      condition: { kind: "version", versions: [1] },
    }],
    value_too_large: [0, 1].map(() => ({ op: "append", key, value: text("x".repeat(60_000)) })),
  });
  for (const [outcome, mutations] of ["a0", "b0"].map(failuresOf).flatMap(Object.entries)) {
    const shards = new Shards();
    shards.prepare({ mutations: [add("a"), add("b"), ...mutations] }, { mutations: [add("c")] });
    equal(shards.decide(0).outcome, outcome);
    shards.commit(1);
    shards.settle();
    deepEqual(["a", "b", "c"].map((key) => shards.read(key)?.text), [undefined, undefined, "1"]);
  }
});

Deno.test("A counted set waits for the version of a key that an earlier member creates", () => {
  const shards = new Shards();
  const mutations = ["a", "b"].map((
    key,
  ) => ({ op: "set_counted", key, value: text("v") } as const));
  deepEqual(shards.prepare({ mutations }, { mutations }), ["prepared", "deferred"]);
  const { version: createdAt } = shards.commit(0);
  shards.settle();
  shards.hasRequests = false;
  deepEqual(shards.prepare({ mutations }, { mutations }), ["prepared", "prepared"]);
  shards.commit(0);
  const { version } = shards.commit(1);
  shards.settle();
  const stored = shards.shards[1].engine.get(treeKeyOf("b"), version);
  deepEqual(stored && decodeValue(stored.bytes, version).counters, { createdAt, writeCount: 3 });
});

Deno.test("No check matches the write of an earlier member", () => {
  const shards = new Shards();
  const mutations = [add("a"), add("b")];
  const prepared = shards.clock.micros + 1_000;
  const versions = [null, prepared, prepared + 1];
  shards.prepare(
    { mutations },
    ...versions.map((version) => ({ mutations, checks: [{ key: "b", version }] })),
  );
  shards.commit(0);
  for (const index of [1, 2, 3]) equal(shards.decide(index).outcome, "check_failed");
});

Deno.test("A member is not decided after a later one", () => {
  const shards = new Shards();
  shards.prepare(
    { mutations: [add("a")], checks: [{ key: "b", version: null }] },
    { mutations: [add("b")] },
  );
  shards.commit(1);
  equal(shards.decide(0).outcome, "deferred");
});

Deno.test("A member with keys only at home does not hide a later decision from an earlier member", () => {
  const shards = new Shards();
  shards.prepare(
    { mutations: [add("a")] },
    { mutations: [add("a1")], checks: [{ key: "b", version: null }] },
    { mutations: [add("b")] },
  );
  shards.commit(2);
  shards.decide(0);
  equal(shards.decide(1).outcome, "deferred");
});

Deno.test("A request whose first key is not at home is locked, then recorded, and never runs twice", () => {
  const shards = new Shards();
  const member = { mutations: [add("b"), add("a")] };
  const reject = () =>
    shards.step(1, {
      kind: "decide",
      attempt: { name: "retry".padEnd(16, "."), requestId: identity(1, 0).id, firstKey: "b" },
      validUntil: Infinity,
      others: [{
        result: { outcome: "check_failed", failedChecks: [0] },
        places: { checks: [0], reads: [], numbers: [] },
      }],
      places: emptyPart.places,
      part: emptyPart.bytes,
    }, identity(1, 0));
  shards.prepare(member);
  const result = shards.commit(0);
  equal(reject().outcome, "blocked");
  shards.settle();
  deepEqual(reject(), { outcome: "decided", isOwn: false, result });
  deepEqual(shards.prepare(member), ["blocked"]);
  shards.settle();
  equal(shards.read("b")?.text, "1");
});

Deno.test("A request whose first key is at home is recorded by its decision", () => {
  const shards = new Shards();
  const results = [0, 1].map(() => {
    shards.prepare({ mutations: [add("a"), add("b")] });
    const result = shards.decide(0);
    shards.settle();
    return result.outcome === "decided" ? result.result : result;
  });
  deepEqual(results[1], results[0]);
  deepEqual([shards.read("a")?.text, shards.read("b")?.text], ["1", "1"]);
});

Deno.test("A prepare of a round that arrives twice writes nothing again", () => {
  const shards = new Shards();
  shards.prepare({ mutations: [add("a"), add("b")] });
  equal(shards.sendPrepare().outcome, "blocked");
  shards.commit(0);
  shards.settle();
  equal(shards.sendPrepare().outcome, "prepared_round");
  shards.settle();
  equal(shards.read("b")?.text, "1");
});

Deno.test("A round waits for the locks of another", () => {
  const shards = new Shards();
  shards.prepare({ mutations: [add("a"), add("b")] });
  deepEqual(shards.prepare({ mutations: [add("a"), add("c")], reads: ["b"] }), ["blocked"]);
});

Deno.test("A time to live counts from the commit of its member, and is not passed on before that", () => {
  const shards = new Shards();
  const ttlMicros = 5_000_000;
  const renewing = { mutations: [add("a"), add("b", { ttlMicros })] };
  const keeping = { mutations: [add("a"), add("b")] };
  const showing = { mutations: [add("a")], reads: ["b"] };
  deepEqual(shards.prepare(renewing, renewing, keeping, showing), [
    "prepared",
    "prepared",
    "deferred",
    "deferred",
  ]);
  shards.commit(0);
  const { version } = shards.commit(1);
  shards.settle();
  equal(shards.read("b")?.expiresAt, version + ttlMicros);
  deepEqual(shards.prepare(keeping, keeping, keeping), ["prepared", "prepared", "prepared"]);
  shards.settle();
  // Requests 0 and 1 have their records, and the third member must depend on neither.
  const other = { mutations: [add("a"), add("c")] };
  shards.prepare(other, other, keeping);
  shards.clock.micros += ttlMicros;
  equal(shards.decide(2).outcome, "deferred");
});

Deno.test("Only the first member of a round may return large values", () => {
  const shards = new Shards();
  const value = text("x".repeat(20_000));
  shards.prepare({ mutations: [{ op: "set", key: "large", value }] });
  shards.commit(0);
  shards.settle();
  const member = { mutations: [add("b")], reads: ["large"] };
  deepEqual(shards.prepare(member, member), ["prepared", "deferred"]);
});

Deno.test("Content types and numbers count towards the size of a member's result", () => {
  const shards = new Shards();
  const value = { bytes: new Uint8Array(0), contentType: "x".repeat(255) };
  const digits = `0.${"1".repeat(1_000)}`;
  shards.prepare({
    mutations: [
      { op: "set", key: "a-empty", value },
      add("a-long", { operand: Number(digits), digits }),
    ],
  });
  shards.commit(0);
  shards.settle();
  const reading = (count: number) => ({
    mutations: [add("b")],
    reads: Array(count).fill("a-empty"),
  });
  const adding = (count: number) => ({
    mutations: [add("c"), ...Array(count).fill(add("a-long"))],
  });
  // The results of 256 such members would not fit into a settle, and the round would keep its locks.
  for (const member of [reading, adding]) {
    shards.prepare(member(500), member(2), member(500));
    deepEqual(
      [0, 1, 2].map((index) => shards.decide(index).outcome),
      ["committed", "committed", "deferred"],
    );
    shards.settle();
  }
});
