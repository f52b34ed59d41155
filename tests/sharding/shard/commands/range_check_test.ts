import { deepEqual, equal, ok } from "node:assert/strict";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import {
  encodeCommand,
  footprint,
  type StepCommand,
} from "../../../../sharding/shard/commands/command.ts";
import { Locks } from "../../../../sharding/shard/commands/locks.ts";
import type { Mutation } from "../../../../sharding/shard/commands/mutation.ts";
import { cutTransaction } from "../../../../sharding/shard/commands/part.ts";
import type { RangeCheck } from "../../../../sharding/shard/commands/range_check.ts";
import { prefixRange, stampedKey } from "../../../../sharding/shard/model/key_codec.ts";
import { LockQueue } from "../../../../sharding/shard/replica/lock_queue.ts";
import { ByteReader, ByteWriter } from "../../../../storage/env/mod.ts";
import { withNode } from "../../../support/server/real_node.ts";
import { ConflictingCluster } from "../../../support/sharding/conflicting_cluster.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import {
  buildEntry,
  identity,
  putText,
  transaction,
} from "../../../support/sharding/entry_building.ts";

const value = { bytes: Uint8Array.of(1), contentType: "text/plain" };
const drop = (prefix: string): Command => ({
  kind: "declare",
  declaration: { action: "drop", prefix },
});
const setting = (key: string) => transaction({ mutations: [{ op: "set", key, value }] });

function checking(check: Partial<RangeCheck> = {}): Command {
  return transaction({
    checks: [{ range: prefixRange("r/"), since: 10, validUntil: 1_000, ...check }],
  });
}

function prepare(name: string, command: Command): StepCommand {
  const out = new ByteWriter();
  encodeCommand(out, command, { valueSizeBytesMax: 100 });
  const [{ bytes }] = cutTransaction(new ByteReader(out.copy(), 2), () => 0).values();
  const attempt = { name: name.repeat(16), requestId: identity(1, 1).id, firstKey: "a" };
  return { kind: "prepare", attempt, isPatient: false, part: bytes };
}

const settle = (name: string, version: number): StepCommand => ({
  kind: "settle",
  name: name.repeat(16),
  version,
});

class Shard extends AppliedStore {
  step(base: number, command: Command | StepCommand) {
    return this.apply(buildEntry({ base }, [{ command }])).results[0];
  }

  outcomeOf(base: number, command: Command | StepCommand): string {
    return this.step(base, command).outcome;
  }
}

Deno.test("A range check sees the earlier commands of its own entry", () => {
  const outcomes = new Shard()
    .run(10, putText("r/a", "listed"), putText("r0", ""), checking(), putText("r/", ""), checking())
    .map(({ outcome }) => outcome);
  deepEqual([outcomes[2], outcomes[4]], ["committed", "check_failed"]);
});

Deno.test("A range check fails from the next expiry on, and if its change records may be gone", () => {
  const shard = new Shard();
  equal(shard.outcomeOf(20, checking({ validUntil: 21 })), "committed");
  equal(shard.outcomeOf(21, checking({ validUntil: 21 })), "check_failed");
  equal(shard.outcomeOf(22, checking({ validUntil: undefined })), "check_failed");
  shard.moveWatermark(10);
  equal(shard.outcomeOf(30, checking()), "committed");
  equal(shard.outcomeOf(31, checking({ since: 9 })), "check_failed");
});

Deno.test("A range check fails after the drop of a partition that overlaps it", () => {
  const shard = new Shard();
  shard.run(10, drop("r/1/"), drop("s/"));
  equal(shard.outcomeOf(20, checking()), "committed");
  shard.run(30, drop("r/2/"));
  equal(shard.outcomeOf(40, checking()), "check_failed");
});

Deno.test("A prepared range check blocks all writers of its range, also after a restart", () => {
  const shard = new Shard();
  const prepared = shard.step(20, prepare("1", checking()));
  ok(prepared.outcome === "prepared");
  equal(prepared.validUntil, 1_000);
  const reloaded = new Locks();
  reloaded.reload(shard.store);
  const writers: Command[] = [
    putText("r/a", ""),
    { kind: "delete_range", range: { start: "q", end: "r/b" }, keyCountMax: 9 },
    { kind: "revert", key: "r/a", toVersion: 1 },
    drop("r/1/"),
  ];
  for (const [at, writer] of writers.entries()) {
    equal(shard.outcomeOf(30 + at, writer), "blocked");
    ok(reloaded.isBlocked(footprint(writer)));
  }
  equal(shard.outcomeOf(40, prepare("2", setting("r/a"))), "blocked");
  equal(shard.outcomeOf(41, putText("r0", "")), "committed");
  equal(shard.outcomeOf(42, checking()), "committed");
  shard.step(50, settle("1", 45));
  equal(shard.outcomeOf(51, putText("r/a", "")), "committed");
});

Deno.test("A range check waits for a prepared write in its range, and then sees it", () => {
  const shard = new Shard();
  shard.step(20, prepare("1", setting("r0")));
  shard.step(21, prepare("2", transaction({ reads: ["r/a"] })));
  equal(shard.outcomeOf(22, checking()), "committed");
  shard.step(23, prepare("3", setting("r/b")));
  equal(shard.outcomeOf(24, checking()), "blocked");
  equal(shard.outcomeOf(25, prepare("4", checking())), "blocked");
  shard.step(40, settle("3", 30));
  equal(shard.outcomeOf(41, checking()), "check_failed");
  // A part that has failed does not lock the range.
  equal(shard.outcomeOf(42, prepare("5", checking())), "prepared");
  equal(shard.outcomeOf(43, putText("r/c", "")), "committed");
});

Deno.test("A range check waits for a prepared delete, edit or expiring value, and then sees it", () => {
  const key = "r/a";
  const mutations: Mutation[] = [
    { op: "delete", key },
    { op: "append", key, value },
    { op: "touch", key, ttlMicros: 500 },
    { op: "set", key, value: { ...value, ttlMicros: 500 } },
  ];
  for (const mutation of mutations) {
    const shard = new Shard();
    shard.step(5, putText(key, "listed"));
    equal(shard.outcomeOf(20, prepare("1", transaction({ mutations: [mutation] }))), "prepared");
    equal(shard.outcomeOf(21, checking()), "blocked", mutation.op);
    equal(shard.outcomeOf(22, prepare("2", checking())), "blocked", mutation.op);
    shard.step(40, settle("1", 30));
    equal(shard.outcomeOf(41, checking()), "check_failed", mutation.op);
  }
});

Deno.test("A range check waits for a prepared drop, and for a key that its stamp may move into the range", () => {
  const shard = new Shard();
  shard.step(
    20,
    prepare("1", transaction({ mutations: [{ op: "set_stamped", key: "q", value }] })),
  );
  equal(shard.outcomeOf(30, checking({ range: { start: stampedKey("q", 25) } })), "blocked");
  const { kind, ...head } = prepare("2", checking());
  const out = new ByteWriter();
  encodeCommand(out, drop("r/1/"), { valueSizeBytesMax: 0 });
  shard.step(31, { kind, ...head, part: out.copy().subarray(1) } as StepCommand);
  equal(shard.outcomeOf(32, checking()), "blocked");
});

Deno.test("Range checks and writers of the range queue behind each other, and others pass", () => {
  const [check, inside, outside] = [checking(), setting("r/a"), setting("s")].map(footprint);
  for (const [first, second] of [[check, inside], [inside, check]]) {
    const queue = new LockQueue();
    const place = queue.enter(first);
    deepEqual([queue.isFree(second), queue.isFree(outside)], [false, true]);
    const later = queue.enter(second);
    deepEqual([queue.isFree(first, place), queue.isFree(second, later)], [true, false]);
    queue.leave(place);
    ok(queue.isFree(second, later));
  }
});

Deno.test("A range check sees a write that arrives over a link, but not one that loses", () =>
  withNode(async ({ node: { database }, clock }) => {
    const soon = () => ({ deadlineMs: clock.monotonicMs() + 60_000 });
    const east = new ConflictingCluster(database, soon);
    await east.link();
    const since = await east.commit(putText("k/a", "east"));
    const check = async () =>
      (await database.run(checking({ range: prefixRange("k/"), since }), soon())).outcome;
    await east.arrive("k/a", "older");
    equal(await check(), "committed");
    await east.arrive("k/b", "new");
    equal(await check(), "check_failed");
  }));
