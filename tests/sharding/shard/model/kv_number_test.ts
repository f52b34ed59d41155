import { deepEqual, equal } from "node:assert/strict";
import { deserialize, serialize } from "node:v8";
import {
  changedNumber,
  contentTypeU64,
  contentTypeV8,
  type KvValue,
} from "../../../../sharding/shard/model/kv_number.ts";
import * as fc from "../../../support/fast_check.ts";

type Plain = number | bigint | string | { readonly u64: bigint };

function stored(value: Plain): KvValue {
  if (typeof value !== "object") return { bytes: v8(value), contentType: contentTypeV8 };
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setBigUint64(0, value.u64, true);
  return { bytes, contentType: contentTypeU64 };
}

function v8(value: unknown): Uint8Array {
  return new Uint8Array(serialize(value));
}

function shown(value: KvValue | string): unknown {
  if (typeof value === "string") return value;
  const { bytes, contentType } = value;
  if (contentType === contentTypeV8) return deserialize(bytes);
  return { u64: new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(0, true) };
}

interface Case {
  readonly op: "sum" | "min" | "max";
  readonly before?: Plain;
  readonly operand: Plain;
  readonly lowest?: Plain;
  readonly highest?: Plain;
  readonly isClamped?: boolean;
  readonly want: unknown;
}

function run({ op, before, operand, lowest, highest, isClamped }: Case): unknown {
  const bytesOf = (bound?: Plain) => bound === undefined ? undefined : v8(bound);
  return shown(changedNumber(op, {
    operand: stored(operand),
    current: before === undefined ? undefined : stored(before),
    bounds: { lowest: bytesOf(lowest), highest: bytesOf(highest), isClamped },
  }));
}

const beyond = "The result of a Sum operation would exceed its range limit";
const notU64 = "Failed to perform 'sum' mutation on a non-U64 value in the database";
const u64 = (value: bigint) => ({ u64: value });
const last = 2n ** 64n - 1n;

const cases: readonly Case[] = [
  { op: "sum", operand: u64(5n), want: u64(5n) },
  { op: "sum", operand: 5, highest: 1, want: 5 },
  { op: "sum", before: u64(5n), operand: u64(3n), want: u64(8n) },
  { op: "sum", before: u64(last), operand: u64(3n), want: u64(2n) },
  { op: "min", before: u64(5n), operand: u64(3n), want: u64(3n) },
  { op: "min", before: u64(3n), operand: u64(5n), want: u64(3n) },
  { op: "max", before: u64(5n), operand: u64(3n), want: u64(5n) },
  { op: "max", before: u64(3n), operand: u64(last), want: u64(last) },
  { op: "sum", before: 5, operand: -7.5, want: -2.5 },
  { op: "sum", before: 5n, operand: -7n, want: -2n },
  { op: "sum", before: u64(5n), operand: 3n, want: u64(8n) },
  { op: "sum", before: u64(5n), operand: -3n, want: "Cannot sum KvU64 with BigInt" },
  { op: "sum", before: u64(5n), operand: last + 1n, want: "Cannot sum KvU64 with BigInt" },
  { op: "sum", before: u64(5n), operand: 3n, lowest: 0n, want: "Cannot sum KvU64 with BigInt" },
  { op: "sum", before: u64(5n), operand: 3, want: "Cannot sum KvU64 with Number" },
  { op: "sum", before: 5, operand: 3n, want: "Cannot sum Number with BigInt" },
  { op: "sum", before: 5, operand: u64(3n), want: notU64 },
  { op: "sum", before: "5", operand: u64(3n), want: notU64 },
  { op: "sum", before: "5", operand: 3, want: "unsupported value type" },
  { op: "sum", before: 5, operand: "3", want: "unsupported value type" },
  { op: "min", before: 5, operand: u64(3n), want: notU64.replace("sum", "min") },
  {
    op: "max",
    before: 5,
    operand: 3,
    want: "Failed to perform 'max' mutation on a non-U64 operand",
  },
  { op: "sum", before: 40, operand: 2, highest: 42, want: 42 },
  { op: "sum", before: 40, operand: 3, highest: 42, want: beyond },
  { op: "sum", before: 40, operand: 3, highest: 42, isClamped: true, want: 42 },
  { op: "sum", before: 40n, operand: -50n, lowest: 0n, want: beyond },
  { op: "sum", before: 40n, operand: -50n, lowest: 0n, isClamped: true, want: 0n },
  { op: "sum", before: 40, operand: 3, highest: 42n, want: "Sum bounds must match operand type" },
  { op: "sum", before: 40, operand: 3, highest: "x", want: "unsupported value type" },
];

Deno.test("changedNumber() does what Deno's own database does", () => {
  for (const given of cases) {
    const name = Deno.inspect(given);
    deepEqual(run(given), given.want, name);
  }
});

Deno.test("changedNumber() reads and writes numbers as V8 does", async () => {
  const anyNumber = fc.oneof(fc.integer(), fc.double(), fc.constantFrom(2 ** 32 - 1, 2 ** 31, -0));
  await fc.assert(fc.property(anyNumber, anyNumber, (before, operand) => {
    deepEqual(run({ op: "sum", before, operand, want: 0 }), before + operand);
  }));
  const anyBigInt = fc.bigInt({ min: -(2n ** 200n), max: 2n ** 200n });
  await fc.assert(fc.property(anyBigInt, anyBigInt, (before, operand) => {
    deepEqual(run({ op: "sum", before, operand, want: 0 }), before + operand);
  }));
});

Deno.test("changedNumber() writes one NaN, whatever the processor", () => {
  const infinite = stored(Infinity);
  const sum = changedNumber("sum", { operand: stored(-Infinity), current: infinite, bounds: {} });
  equal(typeof sum === "string" ? sum : sum.bytes.toHex(), "ff0f4e000000000000f87f");
});

Deno.test("changedNumber() takes no other bytes for a number", async () => {
  const any = fc.record({
    bytes: fc.oneof(
      fc.uint8Array({ maxLength: 12 }),
      fc.uint8Array({ maxLength: 12 }).map((rest) => Uint8Array.of(0xff, 15, 0x5a, ...rest)),
    ),
    contentType: fc.constantFrom(contentTypeU64, contentTypeV8),
  });
  await fc.assert(fc.property(any, any, (current, operand) => {
    changedNumber("sum", { operand, current, bounds: { lowest: operand.bytes } });
  }));
});

Deno.test("changedNumber() does not reckon with a bigint of more than 1 KiB", () => {
  const sum = (before: bigint) =>
    shown(changedNumber("sum", { operand: stored(1n), current: stored(before), bounds: {} }));
  equal(sum(1n << 8_000n), (1n << 8_000n) + 1n);
  equal(sum(1n << 8_192n), "unsupported value type");
});
