import { deepEqual, equal, throws } from "node:assert/strict";
import {
  commandNames,
  decodeCommand,
  encodeCommand,
  footprint,
  type ImportCommand,
  refusalOf,
  type StepCommand,
  type UpkeepCommand,
} from "../../../../sharding/shard/commands/command.ts";
import type { Batch } from "../../../../sharding/shard/commands/batch.ts";
import type { Build } from "../../../../sharding/shard/commands/build.ts";
import type { Claim } from "../../../../sharding/shard/commands/claim.ts";
import type { Reshard } from "../../../../sharding/shard/commands/reshard.ts";
import type { CommandContext } from "../../../../sharding/shard/commands/kind.ts";
import type { Command } from "../../../../sharding/shard/api/database.ts";
import { treeRange, userKeyOf, withoutStamp } from "../../../../sharding/shard/model/key_codec.ts";
import { encodeValue, type NewValue, valueWriter } from "../../../../sharding/shard/model/value.ts";
import { ByteWriter, MalformedBytesError } from "../../../../storage/env/mod.ts";
import { AppliedStore } from "../../../support/sharding/applied_store.ts";
import { anyKey, command, requestIdentity, someKey, upkeepCommand } from "../arbitraries.ts";
import { survivesDamage } from "../codec_properties.ts";
import { asLeader } from "./entry_arbitraries.ts";
import { batchOf, identity } from "../../../support/sharding/entry_building.ts";
import { RecordingStore } from "./recording_store.ts";
import * as fc from "../../../support/fast_check.ts";

const defaults = { valueSizeBytesMax: 1_000 };

function encoded(
  given: Command | Batch | UpkeepCommand | StepCommand | ImportCommand | Reshard | Build | Claim,
  context: Partial<CommandContext> = {},
) {
  const out = new ByteWriter(16);
  encodeCommand(out, given, { ...defaults, ...context });
  return out.copy();
}

function decoded(bytes: Uint8Array) {
  return decodeCommand(bytes, 0, bytes.length);
}

interface Golden {
  readonly name: string;
  readonly command:
    | Command
    | Batch
    | UpkeepCommand
    | StepCommand
    | ImportCommand
    | Reshard
    | Build
    | Claim;
  readonly context?: Partial<CommandContext>;
  readonly hex: string;
}

const bytes = Uint8Array.of(7, 8);
const octets = "application/octet-stream";
const all = { request: identity(0xaa, 0xbb), writer: "n/w" };

const attempt = {
  name: "0123456789abcdef",
  requestId: new Uint8Array(16).fill(0xcc),
  firstKey: "ab",
};
/** An empty transaction. */
const part = Uint8Array.fromHex("04e8030000000000");

const golden: readonly Golden[] = [
  {
    name: "put",
    command: { kind: "put", key: "ab", value: { bytes, contentType: octets } },
    hex: "0101036b6162010708",
  },
  {
    name: "put with everything",
    command: {
      kind: "put",
      key: "a\xff",
      value: { bytes, contentType: "x/ü", ttlMicros: 2 ** 40 + 1 },
      condition: { kind: "version", versions: [258, 2 ** 50] },
    },
    context: all,
    hex:
      "0151aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaabbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb036b61ff020202010000000000000000000000000400c00100000000010000036e2f7704782fc3bc0708",
  },
  {
    name: "delete",
    command: { kind: "delete", key: "ab" },
    hex: "0102036b6162",
  },
  {
    name: "delete with everything",
    command: { kind: "delete", key: "ab", condition: { kind: "exists" } },
    context: all,
    hex: "0172aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaabbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb036e2f77036b616201",
  },
  {
    name: "delete_range of all keys",
    command: { kind: "delete_range", range: {}, keyCountMax: 258 },
    hex: "0103016b016c02010000",
  },
  {
    name: "delete_range with everything",
    command: { kind: "delete_range", range: { start: "a", end: "b" }, keyCountMax: 1 },
    context: all,
    hex:
      "0133aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaabbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb036e2f77026b61026b6201000000",
  },
  {
    name: "empty transaction",
    command: { kind: "transaction", checks: [], mutations: [], reads: [] },
    hex: "0104e8030000000000",
  },
  {
    name: "transaction with everything",
    command: {
      kind: "transaction",
      checks: [{ key: "c", version: null }, { key: "d", version: 258 }],
      mutations: [
        { op: "set", key: "s", value: { bytes, contentType: octets } },
        { op: "delete", key: "t" },
        {
          op: "append",
          key: "u",
          value: { bytes, contentType: "text/plain", ttlMicros: 300 },
          isUnderived: true,
        },
        { op: "add", key: "v", operand: 1.5, ttlMicros: 300, usesDoubles: true },
        { op: "min", key: "w", operand: -1, usesDoubles: true },
        { op: "max", key: "x", operand: 1e300, usesDoubles: true },
      ],
      reads: ["r", "q"],
    },
    context: all,
    hex:
      "0134aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaabbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb036e2f77e803000002026b6300026b640102010000000000000601026b730781036e2f77070802026b7403026b750fc32c01000000000000036e2f77070814026b7603312e35ac0205026b77022d3106026b780631652b33303002026b72026b71",
  },
  {
    name: "revert",
    command: { kind: "revert", key: "ab", toVersion: 258 },
    hex: "0105036b6162020100000000000000",
  },
  {
    name: "revert with everything",
    command: {
      kind: "revert",
      key: "ab",
      toVersion: 2 ** 50,
      condition: { kind: "absent" },
      ttlMicros: 300,
    },
    context: all,
    hex:
      "0175aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaabbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb036e2f77036b6162000000000000000400ad02",
  },
  {
    name: "retention by time",
    command: {
      kind: "retention",
      prefix: "a",
      rule: { kind: "duration", retentionMicros: 300 },
    },
    hex: "0106026b6101ac02",
  },
  {
    name: "retention by count, with everything",
    command: { kind: "retention", prefix: "a", rule: { kind: "versions", versionCount: 5 } },
    context: all,
    hex: "0136aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaabbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb036e2f77026b610205",
  },
  {
    name: "retention taken back",
    command: { kind: "retention", prefix: "a", rule: undefined },
    hex: "0106026b6100",
  },
  { name: "advance", command: { kind: "advance", horizons: [] }, hex: "010700" },
  {
    name: "advance of rules",
    command: {
      kind: "advance",
      horizons: [{ prefix: "ka", version: 258 }, { prefix: "kb", version: 2 ** 50 }],
    },
    hex: "010702026b610201000000000000026b620000000000000400",
  },
  {
    name: "prepare",
    command: { kind: "prepare", attempt, isPatient: true, part },
    hex:
      "010930313233343536373839616263646566cccccccccccccccccccccccccccccccc0261620104e8030000000000",
  },
  {
    name: "decide",
    command: {
      kind: "decide",
      attempt,
      validUntil: 258,
      others: [{
        result: { outcome: "check_failed", failedChecks: [3] },
        places: { checks: [0, 300], reads: [1], numbers: [] },
      }],
      places: { checks: [], reads: [0], numbers: [2] },
      part,
    },
    hex:
      "010a30313233343536373839616263646566cccccccccccccccccccccccccccccccc026162020100000000000001030301030200ac02010100000100010204e8030000000000",
  },
  {
    name: "settle",
    command: { kind: "settle", name: attempt.name, version: 258 },
    hex: "010b303132333435363738396162636465660201000000000000",
  },
  {
    name: "prepare_round",
    command: {
      kind: "prepare_round",
      round: "0123456789abcde",
      anchor: "ab",
      isPatient: true,
      members: [{
        index: 2,
        request: { id: attempt.requestId, fingerprint: new Uint8Array(16), firstKey: "c" },
        writer: "w",
        part,
      }],
    },
    hex:
      "0185303132333435363738396162636465026162010201cccccccccccccccccccccccccccccccc00000000000000000000000000000000016301770804e8030000000000",
  },
  {
    name: "decide_member",
    command: {
      kind: "decide_member",
      round: "0123456789abcde",
      anchor: "ab",
      index: 2,
      request: undefined,
      others: [{
        version: 258,
        needs: [1],
        result: {
          outcome: "prepared",
          validUntil: Infinity,
          result: { outcome: "check_failed", failedChecks: [0] },
        },
        places: { checks: [3], reads: [], numbers: [] },
      }],
      places: { checks: [], reads: [0], numbers: [] },
      part,
    },
    hex:
      "0186303132333435363738396162636465026162020001020100000000000001010c0a0000000000000000030100010300000001000004e8030000000000",
  },
  {
    name: "settle_round",
    command: {
      kind: "settle_round",
      round: "0123456789abcde",
      decisions: [{ index: 2, version: 258, isCommitted: false, result: Uint8Array.of(3, 1, 0) }],
    },
    hex: "01873031323334353637383961626364650202010000000000000003030100",
  },
  {
    name: "import",
    command: {
      kind: "import",
      worker: 258,
      number: 2,
      from: 3,
      to: 9,
      end: "step",
      writes: [
        { key: "ab", version: 8, kind: 1, value: Uint8Array.of(1, 7) },
        { key: "ab", version: 9, kind: 0, value: Uint8Array.of(0) },
      ],
    },
    hex: "010c0201000000000000020000000000000003000000000000000900000000000000" +
      "02036b61620800000000000000010201" + "07036b6162090000000000000000" + "0100",
  },
  {
    name: "a piece of a split",
    command: {
      kind: "reshard",
      step: "copy",
      number: 2,
      entries: [{ key: "kab", version: 8, kind: 1, value: Uint8Array.of(1, 7) }],
    },
    hex: "010d0002036b61620801020107",
  },
  {
    name: "the last piece of a split",
    command: {
      kind: "reshard",
      step: "complete",
      number: 3,
      horizons: {
        userVersion: 4,
        expiryVersion: 5,
        changeVersion: 6,
        requestVersion: 7,
        rules: [],
      },
      abandoned: { after: 1, before: 2 },
    },
    hex: "010d010304050607000102",
  },
  { name: "a cede", command: { kind: "reshard", step: "cede", epoch: 9 }, hex: "010d0209" },
  {
    name: "a write fence",
    command: { kind: "write_fence", id: 9, successor: "ab" },
    hex: "01880900000000000000026162",
  },
  {
    name: "a rejoin",
    command: { kind: "rejoin", id: 9, version: 2, worker: 3 },
    hex: "018c090000000000000002000000000000000300000000000000",
  },
  {
    name: "a batch",
    command: batchOf([{ kind: "delete", key: "a" }, { kind: "delete", key: "b" }], 3),
    hex: "0189" + "03090000000122036e2f33026b61" + "04090000000122036e2f34026b62",
  },
  { name: "a reclaim", command: { kind: "reshard", step: "reclaim", epoch: 9 }, hex: "010d0309" },
  {
    name: "the failure of a build",
    command: {
      kind: "declare",
      declaration: {
        action: "end_build",
        prefix: "a",
        fields: "f",
        indexVersion: 9,
        clash: ["a", "b"],
      },
    },
    hex: "010e05026b610166090101610162",
  },
  {
    name: "a step of a build",
    command: {
      ...{ kind: "build", indexVersion: 9, keyCountMax: 1, sizeBytesMax: 2 },
      ...{ position: "k", start: "ka", end: "l" },
    },
    hex: "010f090102016b026b61016c",
  },
  {
    name: "a step of a build that takes claims",
    command: {
      ...{ kind: "build", indexVersion: 9, keyCountMax: 1, sizeBytesMax: 2 },
      ...{ position: "k", start: "ka", end: "l", takesClaims: true },
    },
    hex: "010f090102016b026b61016c01",
  },
  {
    name: "a claim",
    command: { kind: "claim", notes: [{ role: "taker", name: "n", claimant: "ka" }] },
    hex: "01800100016e026b6100",
  },
  {
    name: "the settings of links",
    command: {
      kind: "declare",
      declaration: { action: "set_links", prefix: "", before: 9, settings: "{}" },
    },
    hex: "010e06016b09027b7d",
  },
  {
    name: "a state of links, and a record that is tidied",
    command: {
      kind: "link",
      settingsVersion: 9,
      states: [{ name: "s", before: 5, bytes }],
      changes: [["a", { met: new Map(), awayMicros: 3 }]],
    },
    hex: "0181090101730502070801026b6103000000020003",
  },
  {
    name: "a decision about a conflict",
    command: {
      kind: "resolve",
      key: "a",
      name: "2-1",
      take: "lost",
      condition: { kind: "exists" },
    },
    hex: "01c2026b61010103322d31",
  },
];

// They stand in logs since format 1: whatever becomes of the code, these bytes stay.
for (const { name, command, context, hex } of golden) {
  Deno.test(`encodeCommand() writes the bytes of format 1: ${name}`, () => {
    equal(encoded(command, context).toHex(), hex);
    equal(decoded(Uint8Array.fromHex(hex)).command.kind, command.kind);
  });
}

Deno.test("decodeCommand() reads the removal of expired keys, in an old log, as an advance", () => {
  const { command } = decoded(Uint8Array.fromHex("010802010000"));
  deepEqual(command, { kind: "advance", horizons: [] });
});

Deno.test("Every kind of command has bytes written down", () => {
  deepEqual(
    [...new Set(golden.map(({ command }) => command.kind))].sort(),
    commandNames.toSorted(),
  );
});

const anyCommand = fc.oneof(
  { weight: 4, arbitrary: command(anyKey) },
  { weight: 1, arbitrary: upkeepCommand(anyKey) },
);

Deno.test("decodeCommand() gives back every command, wherever it stands in a buffer", async () => {
  const writer = fc.constantFrom("", "node1/admin", "n/l\xc3\xb6we");
  const request = fc.option(requestIdentity, { nil: undefined });
  await fc.assert(
    fc.property(anyCommand, request, writer, fc.nat(9), (given, identity, name, offset) => {
      const bytes = encoded(given, { request: identity, writer: name });
      const buffer = new Uint8Array(bytes.length + 20).fill(0xee);
      buffer.set(bytes, offset);
      const found = decodeCommand(buffer, offset, offset + bytes.length);
      deepEqual(plain(found.command, name), plain({ ...given, ...limitOf(given) }, name));
      deepEqual(found.request, identity);
      const { command } = found;
      const writer = command.kind === "put"
        ? valueWriter(command.value, 0, command.value.length)
        : found.writer;
      equal(writer, name);
    }),
    { numRuns: 500 },
  );
});

function limitOf({ kind }: Command | UpkeepCommand): object {
  return kind === "transaction" ? defaults : {};
}

/** Returns a command in one form, asked or read from the log: values as envelopes, nothing undefined. */
function plain(part: unknown, writer: string): unknown {
  if (part instanceof Uint8Array) return part.toHex();
  if (Array.isArray(part)) return part.map((one) => plain(one, writer));
  // JSON has no negative zero, so an operand comes back without its sign.
  if (typeof part === "number") return part + 0;
  if (typeof part !== "object" || part === null) return part;
  if ("contentType" in part) {
    const out = new ByteWriter();
    encodeValue(out, part as NewValue, writer);
    return out.view().toHex();
  }
  const fields = Object.entries(part).filter(([name, value]) =>
    value !== undefined && !(name === "start" && value === "")
  );
  return Object.fromEntries(fields.map(([name, value]) => [name, plain(value, writer)]));
}

Deno.test("encodeCommand() copies what it was given", () => {
  const bytes = Uint8Array.of(1, 2, 3);
  const written = encoded({ kind: "put", key: "a", value: { bytes, contentType: "a/b" } });
  const before = written.slice();
  bytes.fill(9);
  deepEqual(written, before);
});

const transaction = { kind: "transaction" as const, checks: [], mutations: [], reads: [] };
const poison: { name: string; command: Command | UpkeepCommand }[] = [
  { name: "an empty key", command: { kind: "delete", key: "" } },
  { name: "a key that is too long", command: { kind: "delete", key: "x".repeat(2_049) } },
  { name: "an empty key in a read", command: { ...transaction, reads: [""] } },
  {
    name: "a version that is no integer",
    command: { ...transaction, checks: [{ key: "a", version: NaN }] },
  },
  ...[NaN, Infinity, -Infinity].map((operand) => ({
    name: `the operand ${operand}`,
    command: { ...transaction, mutations: [{ op: "add" as const, key: "k", operand }] },
  })),
];
for (const { name, command } of poison) {
  Deno.test(`encodeCommand() refuses ${name}, which no replica could read back`, () => {
    throws(() => encoded(command), { code: "invalid_request" });
  });
}

const refused = [
  { name: "kind 0", bytes: [1, 0, 2, 0x6b, 0x61, 1] },
  { name: "a condition that is not known", bytes: [1, 0x42, 2, 0x6b, 0x61, 3] },
  { name: "a key without a tag", bytes: [1, 1, 2, 0x61, 0x61, 1] },
  { name: "an empty key", bytes: [1, 1, 1, 0x6b, 1] },
  { name: "a put without a value", bytes: [1, 1, 2, 0x6b, 0x61] },
  { name: "a delete with bytes behind it", bytes: [1, 2, 2, 0x6b, 0x61, 0] },
  { name: "a range that begins in another space", bytes: [1, 3, 1, 0x63, 1, 0x6c, 1, 0, 0, 0] },
  { name: "a range that ends in another space", bytes: [1, 3, 1, 0x6b, 1, 0x72, 1, 0, 0, 0] },
  { name: "a check of an unknown form", bytes: [1, 4, 0, 0, 0, 0, 1, 2, 0x6b, 0x61, 99, 0, 0] },
  { name: "an unknown operation", bytes: [1, 4, 0, 0, 0, 0, 0, 1, 7, 2, 0x6b, 0x61, 0] },
  { name: "an unknown flag", bytes: [1, 4, 0, 0, 0, 0, 0, 1, 0x22, 2, 0x6b, 0x61, 0] },
  {
    name: "a time to live that is cut off",
    bytes: [1, 4, 0, 0, 0, 0, 0, 1, 0x14, 2, 0x6b, 0x61, 1, 0x31],
  },
  {
    name: "an operand that is no number",
    bytes: [1, 4, 0, 0, 0, 0, 0, 1, 4, 2, 0x6b, 0x61, 1, 0x78, 0],
  },
  { name: "an empty operand", bytes: [1, 4, 0, 0, 0, 0, 0, 1, 4, 2, 0x6b, 0x61, 0, 0] },
  { name: "a set without a value", bytes: [1, 4, 0, 0, 0, 0, 0, 1, 1, 2, 0x6b, 0x61, 0, 0] },
  { name: "a read of a key without a tag", bytes: [1, 4, 0, 0, 0, 0, 0, 0, 1, 2, 0x61, 0x61] },
  { name: "a transaction with bytes behind it", bytes: [1, 4, 0, 0, 0, 0, 0, 0, 0, 0] },
  { name: "a revert that is cut", bytes: [1, 5, 2, 0x6b, 0x61, 1, 0, 0, 0, 0, 0, 0] },
  { name: "a revert with bytes behind it", bytes: [1, 5, 2, 0x6b, 0x61, ...Array(10).fill(0)] },
  { name: "an unknown form of retention", bytes: [1, 6, 2, 0x6b, 0x61, 3, 1] },
  { name: "a rule that counts to 0", bytes: [1, 6, 2, 0x6b, 0x61, 2, 0] },
  { name: "a prefix of another space", bytes: [1, 6, 2, 0x63, 0x61, 0] },
  {
    name: "a prefix longer than any key",
    bytes: [1, 6, 0x82, 0x10, ...Array(2_050).fill(0x6b), 0],
  },
  { name: "a rule with bytes behind it", bytes: [1, 6, 2, 0x6b, 0x61, 0, 0] },
  { name: "fewer horizons than it says", bytes: [1, 7, 1] },
  { name: "an old removal of expired keys that is cut", bytes: [1, 8, 1, 0, 0] },
];
for (const { name, bytes } of refused) {
  Deno.test(`decodeCommand() refuses ${name}`, () => {
    throws(() => decoded(Uint8Array.from(bytes)), MalformedBytesError);
  });
}

const later = [
  { name: "codec version", bytes: [6, 2, 2, 0x6b, 0x61] },
  { name: "kind", bytes: [1, 0, 2, 0x6b, 0x61] },
  { name: "flag", bytes: [1, 0x8f, 2, 0x6b, 0x61] },
];
for (const { name, bytes } of later) {
  Deno.test(`decodeCommand() refuses a ${name} of a later version`, () => {
    throws(() => decoded(Uint8Array.from(bytes)), { code: "unsupported_format" });
  });
}

Deno.test("decodeCommand() survives damage", async () => {
  const written = fc.tuple(anyCommand, fc.option(requestIdentity, { nil: undefined })).map((
    [given, request],
  ) => encoded(given, { request, writer: "w" }));
  await survivesDamage(written, (bytes) => void decoded(bytes));
});

Deno.test("refusalOf() has nothing against commands without limits", () => {
  equal(refusalOf({ kind: "delete", key: "a" }, 0), undefined);
  equal(refusalOf({ kind: "delete_range", range: {}, keyCountMax: 1 }, 0), undefined);
});

Deno.test("footprint() is the same for a command as asked and as read from the log", async () => {
  await fc.assert(fc.property(anyCommand, (given) => {
    const asked = plain(footprint(given), "");
    deepEqual(plain(footprint(decoded(encoded(given)).command), ""), asked);
  }));
});

Deno.test("footprint() names every key that applying reads and writes, for every kind", async () => {
  const some = fc.oneof(
    { weight: 4, arbitrary: command(someKey) },
    { weight: 1, arbitrary: upkeepCommand(someKey) },
  );
  await fc.assert(
    fc.property(fc.array(some, { minLength: 1, maxLength: 15 }), (given) => {
      const store = new RecordingStore();
      const applied = new AppliedStore(store);
      given.forEach((one, index) => {
        const [{ command }] = asLeader([{ command: one }], index);
        const { reads, writes, range, past } = footprint(command);
        const { start, end } = range === undefined ? { start: "", end: "" } : treeRange(range);
        store.seen.length = store.set.length = 0;
        const [result] = applied.run(index + 1, command);
        for (const seen of store.seen.filter((key) => key[0] === "k")) {
          const key = userKeyOf(seen);
          const isNamed = reads.includes(key) || past?.key === key || seen === `${start}..${end}` ||
            (seen >= start && seen < end);
          equal(isNamed, true, `${command.kind} reads ${seen}`);
        }
        const set = store.set.filter((key) => key[0] === "k");
        for (const treeKey of set) {
          const isNamed = writes.includes(withoutStamp(userKeyOf(treeKey))) ||
            (treeKey >= start && treeKey < end);
          equal(isNamed, true, `${command.kind} writes ${treeKey}`);
        }
        if (result.outcome !== "committed") return;
        for (const key of writes) {
          const isDone = set.some((treeKey) => withoutStamp(userKeyOf(treeKey)) === key) ||
            applied.text(key, index + 1) === undefined;
          equal(isDone, true, `${command.kind} leaves ${key} as it was`);
        }
      });
    }),
    { numRuns: 500 },
  );
});
