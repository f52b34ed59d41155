/**
 * For every kind of value, the server's comparisons, order and groups are JavaScript's, and its sums are exact in
 * decimal, or the call fails.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { Buffer } from "node:buffer";
import type { AnkyloError, Client, Condition } from "../../../client/mod.ts";
import * as fc from "../../support/fast_check.ts";
import { isSweep } from "../../support/share.ts";
import { withClient } from "../real_client.ts";

type Scalar = string | number | bigint | boolean;

interface Nesting {
  readonly field: string;
  wrap(value: unknown): object;
}

const nestings: readonly Nesting[] = [
  { field: "v", wrap: (v) => ({ v }) },
  { field: "a.b", wrap: (b) => ({ a: { b } }) },
  { field: "a.1", wrap: (one) => ({ a: [null, one] }) },
  { field: "a.b", wrap: (b) => ({ a: [{ b }] }) },
];

const writes: readonly ((db: Client, key: string, document: object) => Promise<unknown>)[] = [
  (db, key, document) => db.set(key, document),
  (db, key, document) => db.merge(key, document, { upsert: true }),
  (db, key, value) =>
    db.atomic().set(key, {}).patch(key, [{ op: "replace", path: "", value }]).commit(),
  (db, key, document) => db.transaction((tx) => void tx.set(key, document)),
];

/** The values of one list can be compared with each other. */
const kinds: Record<string, fc.Arbitrary<Scalar>> = {
  booleans: fc.boolean(),
  strings: fc.string({ maxLength: 3, unit: fc.constantFrom(...'019.-,"\\ é\uffff😀') }),
  doubles: fc.oneof(
    fc.double({ noNaN: true, min: -1e15, max: 1e15 }),
    // Binary addition rounds these visibly, as in 0.1 + 0.2.
    fc.integer({ min: -999, max: 999 }).map((cents) => cents / 100),
  ),
  integers: fc.oneof(
    fc.integer({ min: -20, max: 200 }),
    fc.bigInt(-3n, 3n).map((one) => 2n ** 53n + one),
    fc.bigInt(-(10n ** 40n), 10n ** 40n),
  ),
};

/** Strings compare by code points, and not by the UTF-16 units of the operator `<`. */
function compare(left: Scalar, right: Scalar): number {
  return typeof left === "string" && typeof right === "string"
    ? Buffer.compare(Buffer.from(left), Buffer.from(right))
    : Number(left > right) - Number(left < right);
}

const operators = { "=": [0], "!=": [-1, 1], "<": [-1], "<=": [-1, 0], ">": [1], ">=": [0, 1] };

/** Enough decimal places for the digits of any double, and to round a quotient correctly. */
const placeCount = 1_100;
const unit = 10n ** BigInt(placeCount);

/** Returns the digits that JSON has for a number, in multiples of 1 / `unit`. */
function scaled(number: Scalar): bigint {
  const [mantissa, power = "0"] = `${number}`.split("e");
  const [whole, fraction = ""] = mantissa.split(".");
  return BigInt(whole + fraction) * 10n ** BigInt(placeCount + Number(power) - fraction.length);
}

/** Asserts that a total is the double nearest to `sum / count`, or beyond 2^53 the nearest integer. */
function assertRounded(total: Scalar | null, sum: bigint, count: number): void {
  const exact = sum / BigInt(count);
  const isWithin = (value: bigint, limit: bigint) => -limit <= value && value <= limit;
  const nearest = Number(`${exact}e-${placeCount}`);
  const isRight = total !== null && (
    isWithin(exact, 2n ** 53n * unit)
      ? compare(total, nearest) === 0
      : typeof total === "bigint" && isWithin(total * unit - exact, unit / 2n)
  );
  ok(isRight, `${total} is not the rounded value of ${exact}e-${placeCount}`);
}

type Kind = "min" | "max" | "sum" | "avg";
type Measured = { readonly count: number } & Record<Kind, Record<string, Scalar | null>>;

/** Asserts the count and the totals of one field. */
function assertTotals(totals: Measured, field: string, values: readonly Scalar[]): void {
  const { count, min, max, sum, avg } = totals;
  equal(count, values.length);
  const sorted = values.toSorted(compare);
  if (typeof sorted[0] !== "boolean") {
    for (const [found, wanted] of [[min[field], sorted[0]], [max[field], sorted[count - 1]]]) {
      ok(found !== null && wanted !== null && compare(found, wanted) === 0, `${found}, ${wanted}`);
    }
  }
  if (typeof sorted[0] === "boolean" || typeof sorted[0] === "string") return;
  const exact = values.reduce<bigint>((all, value) => all + scaled(value), 0n);
  assertRounded(sum[field], exact, 1);
  assertRounded(avg[field], exact, count);
}

async function holds(db: Client, key: string, condition: Condition): Promise<boolean> {
  try {
    await db.atomic().check(key, { where: [condition] }).commit();
    return true;
  } catch (error) {
    equal((error as AnkyloError).code, "conflict");
    return false;
  }
}

for (const [kind, arbitrary] of Object.entries(kinds)) {
  Deno.test(`the server compares, sorts and totals ${kind} as JavaScript does`, async () => {
    const check = async (db: Client): Promise<void> => {
      let round = 0;
      const property = fc.asyncProperty(
        fc.array(fc.tuple(arbitrary, fc.constantFrom(...writes)), { minLength: 2, maxLength: 6 }),
        fc.constantFrom(...nestings),
        async (drawn, { field, wrap }) => {
          const range = { prefix: `${round++}/` };
          const rows = drawn.map(([value], at) => ({ key: range.prefix + at, value }));
          await Promise.all(
            drawn.map(([value, write], at) =>
              write(db, rows[at].key, { ...wrap(value), half: at % 2 })
            ),
          );
          const keysOf = (some: readonly { key: string }[]) => some.map(({ key }) => key);
          const [first, second] = rows;
          for (const [operator, orders] of Object.entries(operators)) {
            const condition = [field, operator, first.value] as Condition;
            const matches = rows.filter(({ value }) =>
              orders.includes(compare(value, first.value))
            );
            deepEqual(
              keysOf(await db.list(range, { where: [condition] }).toArray()),
              keysOf(matches),
            );
            equal(await holds(db, second.key, condition), matches.includes(second));
          }
          const sorted = rows.toSorted((left, right) => compare(left.value, right.value));
          deepEqual(keysOf(await db.list(range, { order: [field] }).toArray()), keysOf(sorted));
          const rest = db.list(range, { order: [field], after: [first.value, first.key] });
          deepEqual(keysOf(await rest.toArray()), keysOf(sorted.slice(sorted.indexOf(first) + 1)));
          const measures = { min: [field], max: [field], sum: [field], avg: [field] };
          const [totals, halves, groups] = await Promise.all([
            db.totals(range, measures),
            db.group(range, "half", measures),
            db.group(range, field),
          ]);
          const values = rows.map(({ value }) => value);
          assertTotals(totals, field, values);
          deepEqual(halves.map(({ value }) => value), [0, 1]);
          for (const half of halves) {
            assertTotals(half, field, values.filter((_, at) => at % 2 === half.value));
          }
          // Each distinct value has one group, and the groups are in order.
          const members = groups.flatMap(({ value, count }) => Array<unknown>(count).fill(value));
          deepEqual(members.map(String), sorted.map(({ value }) => String(value)));
          equal(groups.length, new Set(values.map(String)).size);
        },
      );
      await fc.assert(property, { numRuns: isSweep ? 200 : 6 });
    };
    await withClient(check, undefined, { bigint: true });
  });
}

Deno.test("a value that JSON would change is refused as a value, an operand and a position", () =>
  withClient(async (db) => {
    const range = { prefix: "k" };
    const version = await db.set("k", { v: 1 });
    const circular: unknown[] = [];
    circular.push(circular);
    const lossy = [
      circular,
      ...[NaN, -Infinity, 1n, new Date(0), new Map([[1, 2]]), new Set([1]), new URL("a:b"), /a/],
      ...[new Uint8Array(1), new Float64Array(1), new ArrayBuffer(1), Object(1), Symbol(), () => 1],
      ...[Temporal.Instant.fromEpochMilliseconds(0), Temporal.PlainDate.from("2030-01-02")],
      ...[Temporal.Duration.from("PT1S"), { toJSON: () => 1 }, new Error(), [undefined], [1n, NaN]],
    ] as never[];
    for (const value of lossy) {
      const calls = nestings.flatMap(({ wrap }) => [
        ...writes.map((write) => () => write(db, "k", wrap(value))),
        () => db.queue("q").add(wrap(value)),
      ]);
      await Promise.all(calls.map((call) => rejects(call, { code: "invalid" })));
    }
    // A bigint is an exact operand even for a client that does not read any.
    for (const value of [...lossy.filter((one) => typeof one !== "bigint"), undefined as never]) {
      const where: Condition[] = [["v", ">=", value]];
      const calls = [
        () => db.count(range, { where }),
        () => db.count(range, { where: [{ or: [["v", ":", [1, value]]] }] }),
        () => db.set("k", 2, { where }),
        () => db.atomic().check("k", { where }).commit(),
        () => db.page(range, { order: ["v"], after: [value, "k"] }),
        () => db.add("k", value, { field: "v" }),
        () => db.max("k", value, { field: "v" }),
      ];
      for (const call of calls) await rejects(async () => await call(), { code: "invalid" });
    }
    const byDate = [["v", ">=", new Date(0) as never]] as const;
    await rejects(db.count(range, { where: byDate }), /v with an instance of Date/);
    deepEqual([(await db.getEntry("k"))?.version, await db.count({})], [version, 1]);
  }));
