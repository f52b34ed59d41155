import { deepEqual, equal, throws } from "node:assert/strict";
import { asClientResult } from "../../../../sharding/shard/model/command_result.ts";
import { Applier } from "../../../../sharding/shard/commands/apply.ts";
import type { AppliedChange } from "../../../../sharding/shard/commands/commit.ts";
import { ChangeKind, decodeChangeRecord } from "../../../../sharding/shard/model/change_record.ts";
import type { UpkeepCommand } from "../../../../sharding/shard/commands/command.ts";
import type { Command, CommandResult } from "../../../../sharding/shard/api/database.ts";
import { EntryKind } from "../../../../storage/model/cursor.ts";
import { MalformedBytesError } from "../../../../storage/env/mod.ts";
import { noHorizons } from "../../../../storage/mod.ts";
import { AppliedStore, putLiving } from "../../../support/sharding/applied_store.ts";
import { survivesDamage } from "../codec_properties.ts";
import { CommandModel } from "./command_model.ts";
import { asLeader, entries } from "./entry_arbitraries.ts";
import {
  buildEntry,
  type DraftCommand,
  identity,
  putText,
  transaction,
} from "../../../support/sharding/entry_building.ts";
import { ModelStore } from "../../../support/sharding/model_store.ts";
import * as fc from "../../../support/fast_check.ts";

Deno.test("Applier.apply() gives command i the version base + i and shows it to the next", () => {
  const store = new AppliedStore();
  const results = store.run(
    100,
    putText("a", "1"),
    { ...putText("a", "2"), condition: { kind: "version", versions: [100] } } as Command,
    { ...putText("a", "3"), condition: { kind: "absent" } } as Command,
  );
  deepEqual(results, [
    { outcome: "committed", version: 100, deletedCount: 0, reads: [] },
    { outcome: "committed", version: 101, deletedCount: 0, reads: [] },
    { outcome: "condition_failed", current: 101 },
  ]);
  equal(store.live(101)[0][1].version, 101);
});

Deno.test("Applier.apply() tells the version of the last command", () => {
  const payload = buildEntry({ base: 7 }, [
    { command: putText("a", "") },
    { command: { kind: "delete", key: "not there" } },
  ]);
  equal(new AppliedStore().apply(payload).lastVersion, 8);
});

Deno.test("Applier.apply() takes a key whose time has passed for absent, tombstone or not", () => {
  const store = new AppliedStore();
  store.run(10, putLiving("a", "1", 5), putLiving("b", "2", 4));
  const conditional = (kind: "absent" | "exists") =>
    ({ ...putText("a", "new"), condition: { kind } }) as Command;
  deepEqual(store.run(14, conditional("absent")), [{ outcome: "condition_failed", current: 10 }]);
  const removed = store.run(
    15,
    { kind: "delete", key: "a" },
    { kind: "delete_range", range: {}, keyCountMax: 0 },
    conditional("exists"),
    conditional("absent"),
  );
  deepEqual(removed.map(({ outcome }) => outcome), [
    "committed",
    "committed",
    "condition_failed",
    "committed",
  ]);
  equal(removed[0].outcome === "committed" && removed[0].deletedCount, 0);
  deepEqual(store.story("a"), ["10 set 1", "18 set new"]);
});

Deno.test("Applier.apply() writes one change record of all that the entry changed", () => {
  const store = new AppliedStore();
  store.run(1, putText("old", ""));
  const changes: AppliedChange[] = [];
  store.apply(
    buildEntry({ base: 10 }, [
      { command: putText("a", "1"), writer: "w" },
      { command: { kind: "delete", key: "not there" } },
      { command: { kind: "delete", key: "old" } },
      { command: transaction({ mutations: [{ op: "add", key: "n", operand: 1 }] }), writer: "w" },
      { command: { ...putText("a", "2"), condition: { kind: "absent" } } as Command },
    ]),
    changes,
  );
  const [, versions] = [...store.store.written].filter(([key]) => key[0] === "c").at(-1) ?? [];
  const record = versions?.[0] ?? { version: 0, bytes: new Uint8Array(0) };
  equal(record.version, 13);
  deepEqual(decodeChangeRecord(record.bytes), [
    { version: 10, writer: "w", changes: [{ key: "a", kind: 1 }] },
    { version: 12, writer: "", changes: [{ key: "old", kind: 0 }] },
    { version: 13, writer: "w", changes: [{ key: "n", kind: 1 }] },
  ]);
  deepEqual(changes.map(({ key, kind, version }) => ({ key, kind, version })), [
    { key: "a", kind: 1, version: 10 },
    { key: "old", kind: 0, version: 12 },
    { key: "n", kind: 1, version: 13 },
  ]);
});

Deno.test("Applier.apply() tells the earliest expiry of the entry, of that entry alone", () => {
  const store = new AppliedStore();
  const dueOf = (base: number, ...commands: Command[]) =>
    store.apply(buildEntry({ base }, commands.map((command) => ({ command })))).earliestDue;
  equal(dueOf(10, putLiving("a", "", 50), putLiving("b", "", 20), putLiving("c", "", 90)), 31);
  equal(dueOf(20, putText("a", "")), Infinity);
  const set = { op: "set" as const, key: "a", value: { ...livingText, ttlMicros: 7 } };
  equal(dueOf(30, transaction({ mutations: [set] })), 37);
});

const livingText = { bytes: new Uint8Array(0), contentType: "text/plain" };

Deno.test("Applier.counts tells commands by kind, conflicts and remembered answers", () => {
  const store = new AppliedStore();
  const request = { id: new Uint8Array(16), fingerprint: new Uint8Array(16) };
  const drafts = [
    { command: putText("a", ""), request },
    { command: putText("a", ""), request },
    { command: { kind: "delete", key: "b", condition: { kind: "exists" } } as Command },
    { command: transaction({ checks: [{ key: "a", version: null }] }) },
    { command: { kind: "delete_range", range: {}, keyCountMax: 1 } as Command },
    { command: { kind: "revert", key: "a", toVersion: 1 } as Command },
    { command: { kind: "retention", prefix: "a", rule: undefined } as Command },
    { command: { kind: "advance" as const, horizons: [] } },
    { command: putLiving("b", "", 1) },
    { command: putLiving("c", "", 1) },
  ];
  store.apply(buildEntry({ base: 1 }, drafts));
  deepEqual(store.applier.counts, {
    batch: 0,
    put: 4,
    delete: 1,
    delete_range: 1,
    transaction: 1,
    revert: 1,
    prepare: 0,
    decide: 0,
    settle: 0,
    prepare_round: 0,
    decide_member: 0,
    settle_round: 0,
    import: 0,
    link: 0,
    resolve: 0,
    reshard: 0,
    write_fence: 0,
    rejoin: 0,
    declare: 0,
    build: 0,
    claim: 0,
    retention: 1,
    advance: 1,
    conflict: 2,
    remembered: 1,
  });
});

Deno.test("Applier.apply() refuses an entry without commands, cut off, or with bytes too many", () => {
  const applier = new Applier(new ModelStore());
  throws(
    () => applier.apply(buildEntry({ base: 1 }, []), { base: 1, horizons: noHorizons }),
    MalformedBytesError,
  );
  const payload = buildEntry({ base: 1 }, [{ command: { kind: "delete", key: "a" } }]);
  for (const end of [payload.length - 1, payload.length - 6]) {
    const cut = payload.subarray(0, end);
    throws(() => applier.apply(cut, { base: 1, horizons: noHorizons }), MalformedBytesError);
  }
});

/** The model knows no reasons. */
function comparable(result: CommandResult): CommandResult {
  return result.outcome === "invalid" ? { ...result, reason: "" } : result;
}

Deno.test("Applier.apply() does what the model of all commands does", async () => {
  await fc.assert(
    fc.property(entries, (given) => {
      const store = new AppliedStore();
      const model = new CommandModel();
      let lastVersion = 0;
      for (const { gap, drafts } of given) {
        // The model knows nothing of rules that count.
        const timed = asLeader(drafts, lastVersion).map((draft) =>
          draft.command.kind !== "retention" || draft.command.rule === undefined ? draft : {
            ...draft,
            command: {
              ...draft.command,
              rule: { kind: "duration" as const, retentionMicros: 1 },
            },
          }
        );
        const base = lastVersion + gap;
        const applied = store.apply(buildEntry({ base }, timed));
        model.beginEntry();
        const want = timed.map(({ command, ...context }, index) =>
          model.run(command, base + index, context)
        );
        deepEqual(applied.results.map(asClientResult).map(comparable), want.map(comparable));
        ({ lastVersion } = applied);
        // What is read at a later version has lost what has expired by then.
        for (const version of [lastVersion, lastVersion + 3, lastVersion + 2 ** 51]) {
          deepEqual(store.live(version), model.all(version));
        }
      }
    }),
    { numRuns: 400 },
  );
});

Deno.test("Applier.apply() comes to the same on every replica, and names each change once", async () => {
  await fc.assert(
    fc.property(entries, (given) => {
      const left = new AppliedStore();
      const right = new AppliedStore();
      let lastVersion = 0;
      for (const { gap, drafts } of given) {
        const base = lastVersion + gap;
        const payload = buildEntry({ base }, asLeader(drafts, lastVersion));
        const applied = left.apply(payload);
        // The other replica restarts before every entry.
        right.applier = new Applier(right.store);
        deepEqual(right.apply(payload.slice()), applied);
        ({ lastVersion } = applied);
      }
      deepEqual(left.store.dump(), right.store.dump());
      const { written } = left.store;
      const changed = [...written].filter(([key]) => key[0] === "k").flatMap((
        [key, versions],
      ) => versions.map(({ version, kind }) => `${version} ${key.slice(1)} ${kind}`));
      const recorded = [...written].filter(([key]) => key[0] === "c").flatMap(([, [record]]) =>
        decodeChangeRecord(record.bytes).flatMap(({ version, changes }) =>
          changes.map(({ key, kind }) =>
            `${version} ${key} ${kind === ChangeKind.set ? EntryKind.value : EntryKind.tombstone}`
          )
        )
      );
      deepEqual(recorded.sort(), changed.sort());
    }),
    { numRuns: 200 },
  );
});

Deno.test("Applier.apply() survives damage", async () => {
  const written = entries.map(([{ drafts }]) => buildEntry({ base: 1 }, drafts));
  await survivesDamage(written, (bytes) => {
    new Applier(new ModelStore()).apply(bytes, { base: 1, horizons: noHorizons });
  });
});

/** One key and a rule over it, and how far back each step looks. */
const keptSteps = fc.array(
  fc.record({
    action: fc.oneof(
      { weight: 12, arbitrary: fc.constantFrom("put", "delete", "revert", "advance", "count") },
      { weight: 1, arbitrary: fc.constantFrom("brief", "duration", "remove") },
    ),
    back: fc.nat(4),
  }),
  { maxLength: 40 },
);

function keptCommand(
  { action, back }: { action: string; back: number },
  lastVersion: number,
): Command | UpkeepCommand {
  const key = "a";
  const version = Math.max(0, lastVersion - back);
  switch (action) {
    case "put":
      return putText(key, String(lastVersion));
    case "brief":
      return putLiving(key, String(lastVersion), 1 + back);
    case "delete":
      return { kind: "delete", key };
    case "revert":
      return { kind: "revert", key, toVersion: version };
    case "count":
      return {
        kind: "retention",
        prefix: key,
        rule: { kind: "versions", versionCount: 1 + back % 3 },
      };
    case "duration":
      return { kind: "retention", prefix: key, rule: { kind: "duration", retentionMicros: 9 } };
    case "remove":
      return { kind: "retention", prefix: key, rule: undefined };
    default:
      return { kind: "advance", horizons: [{ prefix: "ka", version }] };
  }
}

Deno.test("Applier.apply() comes to the same where VACUUM has been and where it has not", async () => {
  await fc.assert(
    fc.property(keptSteps, fc.array(fc.nat(20)), (steps, lags) => {
      const kept = new AppliedStore();
      const vacuumed = new AppliedStore();
      let lastVersion = 0;
      steps.forEach((step, index) => {
        const draft = { command: keptCommand(step, lastVersion) };
        const payload = buildEntry({ base: lastVersion + 1 }, [draft]);
        const applied = kept.apply(payload);
        deepEqual(vacuumed.apply(payload.slice()), applied);
        ({ lastVersion } = applied);
        const { userVersion } = kept.horizons;
        const watermark = Math.max(userVersion, lastVersion - (lags[index] ?? 9));
        for (const one of [kept, vacuumed]) one.moveWatermark(watermark);
        vacuumed.store.vacuum();
        deepEqual(vacuumed.live(lastVersion), kept.live(lastVersion));
      });
    }),
    { numRuns: 3_000 },
  );
});

// Envelopes, tombstones, the index of expiries, change records and remembered requests.
const left: readonly string[] = [
  "c%00%00%00%00%00%00%00%03 3 1 010100000000000000000205610102056201020d632f31",
  "c%00%00%00%00%00%00%00%0e 14 1 010a000000000000000003036e2f770561010204620103036e2f760c632f3101030005610105036e2f770561056e",
  "c%00%00%00%00%00%00%02X 600 1 01580200000000000000020564",
  "e%00%00%00%00%00%00%01%fea 10 1 ",
  "e%00%00%00%00%00%00%02Yd 600 1 ",
  "ka 1 1 036f6c64",
  "ka 10 1 c1fe01000000000000036e2f770708",
  "ka 13 1 036f6c64",
  "ka 14 1 83036e2f776f6c640708",
  "kb 2 1 0231",
  "kb 11 0 006e2f77",
  "kc/1 3 1 03",
  "kc/1 12 0 006e2f76",
  "kd 600 1 4159020000000000000708",
  "kn 14 1 82036e2f7732",
  "r%00%01a%01%01%01%01%01%01%01%01%01%01%01%01%01%01%01%01 13 1 0102020202020202020202020202020202010d000000000000000000",
  "r%00%01a%03%03%03%03%03%03%03%03%03%03%03%03%03%03%03%03 14 1 0104040404040404040404040404040404010e000000000000000001010d0000000000000004036f6c640132",
  "r%00%01a%aa%aa%aa%aa%aa%aa%aa%aa%aa%aa%aa%aa%aa%aa%aa%aa 10 1 01bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb010a000000000000000000",
];

const bytes = Uint8Array.of(7, 8);
const all = { request: identity(0xaa, 0xbb), writer: "n/w" };

Deno.test("Applier.apply() leaves the bytes of format 1 in the tree", () => {
  const store = new AppliedStore();
  store.run(1, putText("a", "old"), putText("b", "1", "application/json"), putText("c/1", ""));
  const value = { bytes, contentType: "application/octet-stream" };
  const drafts: DraftCommand[] = [
    { command: { kind: "put", key: "a", value: { ...value, ttlMicros: 500 } }, ...all },
    { command: { kind: "delete", key: "b" }, writer: "n/w" },
    { command: { kind: "delete_range", range: { start: "c" }, keyCountMax: 9 }, writer: "n/v" },
    { command: { kind: "revert", key: "a", toVersion: 5 }, request: identity(1, 2) },
    {
      command: transaction({
        mutations: [{ op: "append", key: "a", value }, { op: "add", key: "n", operand: 2 }],
        reads: ["a"],
      }),
      request: identity(3, 4),
      writer: "n/w",
    },
    { command: { kind: "delete", key: "a", condition: { kind: "absent" } }, ...all },
  ];
  store.apply(buildEntry({ base: 10 }, drafts));
  store.run(600, { kind: "put", key: "d", value: { ...value, ttlMicros: 1 } });
  deepEqual(store.store.dump().map((line) => line.replace(/[^ -~]/g, escaped)), left);
});

function escaped(character: string): string {
  return `%${character.charCodeAt(0).toString(16).padStart(2, "0")}`;
}
