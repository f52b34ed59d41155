/**
 * The commands whose meaning has changed between releases, and a replica that applies their bytes.
 *
 * Release 0.6.0 has run this file to save `replay_entries.json`, so neither the commands nor the runs may change.
 *
 * @module
 */
import { createHash } from "node:crypto";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import type { Check } from "../../../../sharding/shard/commands/check.ts";
import {
  entryHeaderSizeBytes,
  writeEntryHeader,
} from "../../../../sharding/shard/commands/entry_header.ts";
import type { Mutation } from "../../../../sharding/shard/commands/mutation.ts";
import { transaction as transactionKind } from "../../../../sharding/shard/commands/transaction.ts";
import type { AppliedResult } from "../../../../sharding/shard/model/command_result.ts";
import { contentTypeU64, contentTypeV8 } from "../../../../sharding/shard/model/kv_number.ts";
import type { NewValue } from "../../../../sharding/shard/model/value.ts";
import { ByteWriter } from "../../../../storage/env/mod.ts";
import { DrivenReplica, SetClock } from "../../../support/sharding/driven_replica.ts";
import {
  buildEntry,
  createIndex,
  putText,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { setLinks, settingsOf } from "../conflicts/fixture.ts";

/** Whether the keys are linked, and whether the linked clusters have agreed on exact sums. */
export type Linking = "unlinked" | "linked" | "exact";

export interface Scenario {
  readonly commands: readonly Command[];
  readonly linkings: readonly Linking[];
}

/** The results of a run, and a hash of all versions in the tree, with locks, indexes and link records. */
export interface Replayed {
  readonly results: readonly string[];
  readonly state: string;
}

const putJson = (key: string, text: string): Command => putText(key, text, "application/json");
const mutate = (...mutations: Mutation[]): Command => transaction({ mutations });
const check = (check: Check): Command =>
  transaction({ checks: [check], mutations: [{ op: "add", key: "k/held", operand: 1 }] });
const rebuild = (prefix: string, fields: string): Command => ({
  kind: "declare",
  declaration: { action: "rebuild_index", prefix, fields, isUnique: false },
});

const large = { operand: 9007199254740992, digits: "9007199254740993" };
const text: NewValue = { bytes: Uint8Array.of(120), contentType: "text/plain" };
const u64: NewValue = { bytes: Uint8Array.of(2, 0, 0, 0, 0, 0, 0, 0), contentType: contentTypeU64 };
/** The number 2, as V8 serializes it. */
const v8: NewValue = { bytes: Uint8Array.of(0xff, 15, 0x49, 4), contentType: contentTypeV8 };

export const scenarios: Readonly<Record<string, Scenario>> = {
  arithmetic: {
    linkings: ["unlinked", "linked", "exact"],
    commands: [
      mutate({ op: "add", key: "k/a", operand: 0.1 }),
      mutate({ op: "add", key: "k/a", operand: 0.2, ttlMicros: 1e9 }),
      mutate({ op: "add", key: "o", operand: 0.1 }, { op: "add", key: "o", operand: 0.2 }),
      mutate({ op: "add", key: "k/b", ...large, windowMicros: 1e9 }),
      putJson("k/c", " 9007199254740993\n"),
      mutate({ op: "add", key: "k/c", operand: 2 }),
      mutate({ op: "min", key: "k/c", ...large }),
      mutate({ op: "max", key: "k/c", operand: 1e308 }),
      mutate({ op: "add", key: "k/c", operand: 1e308 }),
      putText("k/d", "1"),
      mutate({ op: "add", key: "k/d", operand: 1 }),
      putJson("k/d", "{}"),
      mutate({ op: "max", key: "k/d", operand: 1 }),
    ],
  },
  "derived writes": {
    linkings: ["unlinked", "exact"],
    commands: [
      mutate({ op: "append", key: "k/a", value: text }),
      mutate({ op: "append", key: "k/a", value: text }),
      mutate({ op: "kv_sum", key: "k/b", value: u64 }, { op: "kv_max", key: "k/b", value: u64 }),
      mutate({ op: "kv_sum", key: "k/c", value: v8 }),
      mutate({
        op: "kv_sum",
        key: "k/c",
        value: v8,
        bounds: { highest: v8.bytes, isClamped: true },
      }),
      mutate({ op: "kv_min", key: "k/c", value: v8 }),
    ],
  },
  checks: {
    linkings: ["unlinked"],
    commands: [
      putJson("k/shirt", '{"state":"new","sizes":[{"stock":0},{"stock":3}]}'),
      putText("k/text", "paid"),
      putJson("k/number", "5"),
      check({ key: "k/shirt", where: ["state=new"] }),
      check({ key: "k/shirt", where: ["state!=paid"] }),
      check({ key: "k/shirt", where: ["sizes.1.stock=3"] }),
      check({ key: "k/shirt", where: ['sizes."0".stock!=0'] }),
      check({ key: "k/text", where: ["state=new"] }),
      check({ key: "k/text", where: ["state!=paid"] }),
      check({ key: "k/text", where: ["!state", "/2=text"] }),
      check({ key: "k/text", where: ["/2=text"] }),
      check({ key: "k/text", where: [".=paid"] }),
      check({ key: "k/text", where: [".=paid", "state!=paid"] }),
      check({ key: "k/number", where: ["value>=1"] }),
      check({ key: "k/number", where: ["value!=5"] }),
      check({ key: "k/number", where: [".>=1"] }),
      check({ key: "k/none", where: ["state=new"], orAbsent: true }),
      check({ key: "k/none", where: ["state!=paid"] }),
    ],
  },
  indexes: {
    linkings: ["unlinked"],
    commands: [
      createIndex("k/", "id"),
      createIndex("k/", "tags.0"),
      createIndex("k/", "lines.a,lines.b"),
      createIndex("k/", '"a.0",/2'),
      createIndex("u/", "lines.a,lines.b", true),
      createIndex("u/", "id,name", true),
      createIndex("k/", "."),
      rebuild("k/", "tags.0"),
      putJson("k/a", '{"id":9007199254740993,"tags":["x","y"],"lines":[{"a":1,"b":2},{"a":3}]}'),
    ],
  },
};

/**
 * Applies encoded commands to an empty replica.
 *
 * @param options.isPrepared Applies transactions and declarations as prepared parts, with a restart before each settles.
 */
export function replay(
  commands: readonly Uint8Array[],
  { linking, isPrepared }: { readonly linking: Linking; readonly isPrepared: boolean },
): Replayed {
  let driven = new DrivenReplica(new SetClock(), undefined, { isFollower: true });
  let base = 2e9;
  const apply = (payload: Uint8Array): AppliedResult => {
    base += 10;
    writeEntryHeader(payload, 0, { base, windowEnd: base, watermark: 0 });
    return driven.replica.apply({ index: ++driven.index, term: 1, payload })[0];
  };
  const run = (command: Parameters<typeof buildEntry>[1][0]["command"]): AppliedResult =>
    apply(buildEntry({ base }, [{ command }]));

  if (linking !== "unlinked") run(setLinks({ ...settingsOf(1), isExact: linking === "exact" }));
  const results = commands.map((bytes, at) => {
    // A part is a command without its codec version. Puts have a lower code, and stay commands.
    if (!isPrepared || bytes[1] < transactionKind.code) return summaryOf(apply(entryOf(bytes)));
    const name = String(at).padStart(16);
    const attempt = { name, requestId: new Uint8Array(16), firstKey: "k" };
    const prepared = run({ kind: "prepare", attempt, isPatient: false, part: bytes.subarray(1) });
    driven = driven.restarted({ isFollower: true });
    const isCommitted = prepared.outcome === "prepared" && prepared.result.outcome === "committed";
    run({ kind: "settle", name, version: isCommitted ? base + 5 : 0 });
    return summaryOf(prepared);
  });

  const hash = createHash("sha256");
  for (const key of [...driven.engine.written.keys()].sort()) {
    for (const { version, bytes } of driven.engine.written.get(key) ?? []) {
      hash.update(JSON.stringify([key, version, bytes?.toHex()]));
    }
  }
  for (const { text } of driven.replica.catalog?.declarations ?? []) hash.update(text);
  return { results, state: hash.digest("hex") };
}

function entryOf(command: Uint8Array): Uint8Array {
  const out = new ByteWriter();
  out.reserve(entryHeaderSizeBytes);
  out.u32(command.length);
  out.bytes(command);
  return out.copy();
}

function summaryOf(applied: AppliedResult): string {
  const result = applied.outcome === "prepared" ? applied.result : applied;
  if (result.outcome === "invalid") return result.reason;
  return [result.outcome, ...result.outcome === "committed" ? result.numbers ?? [] : []].join(" ");
}
