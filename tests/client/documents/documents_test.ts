/**
 * Compares the client's own evaluation of conditions, orders and mutations with a real node's.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import {
  type AnkyloError,
  type Atomic,
  type Client,
  connect,
  type PatchOperation,
} from "../../../client/mod.ts";
import * as fc from "../../support/fast_check.ts";
import { isLongRun } from "../../support/share.ts";
import { withClient } from "../real_client.ts";
import { parseNewCondition } from "../../../sharding/shard/documents/language.ts";

const numRuns = isLongRun ? 500 : 80;
const name = fc.constantFrom("a", "b", "__proto__", "0");
const scalar = fc.constantFrom<string | number | boolean>(
  0,
  1,
  -1,
  0.1,
  2.5,
  "",
  "a",
  "ab",
  "aB",
  "1",
  "\u{1f642}",
  "\uff5e",
  true,
  false,
);
const { json, object } = fc.letrec<{ json: unknown; object: object }>((tie) => ({
  json: fc.oneof(
    { maxDepth: 2 },
    scalar,
    scalar,
    fc.constant(null),
    fc.array(tie("json"), { maxLength: 3 }),
    tie("object"),
  ),
  object: fc.array(fc.tuple(name, tie("json")), { maxLength: 4 }).map(Object.fromEntries),
}));
const field = fc.oneof(
  name,
  name,
  fc.array(name, { minLength: 1, maxLength: 2 }).map((names) => names.join(".")),
);
const fieldTest = fc.oneof(
  fc.tuple(fc.constantFrom("", "!"), field).map((parts) => parts.join("")),
  fc.tuple(
    fc.oneof(field, field, fc.constant("/2"))
      .chain((one) => fc.constantFrom(one, one, `nocase(${one})`)),
    fc.constantFrom("=", "!=", "<", "<=", ">", ">=", "^=", "*=", ":0,"),
    fc.oneof(scalar.map(String), scalar.map((value) => JSON.stringify(value))),
  ).map((parts) => parts.join("")).filter(hasValidQuoting),
);
const condition = fc.oneof(
  fieldTest,
  fc.tuple(fieldTest, fieldTest, fieldTest).chain(([a, b, c]) =>
    fc.constantFrom(`(${a} or ${b})`, `(${a} or ${b} and ${c})`, `((${a} or ${b}) and ${c})`)
  ),
);
const pointer = fc.array(fc.oneof(name, fc.constantFrom("-", "1")), { maxLength: 2 })
  .map((names) => names.map((one) => `/${one}`).join(""));
const operation = fc.record({
  op: fc.constantFrom("add", "add", "remove", "replace", "move", "copy", "test"),
  path: pointer,
  from: pointer,
  value: json,
}) as fc.Arbitrary<PatchOperation>;

Deno.test("a transaction lists and counts its own writes as the server does after the commit", () =>
  withClient(async (db) => {
    const writes = fc.array(fc.tuple(fc.nat(5), fc.option(object)), { maxLength: 5 });
    const order = fc.array(fc.tuple(fc.constantFrom("", "-"), field), { maxLength: 2 });
    const where = fc.array(condition, { maxLength: 1 });
    const range = { prefix: "k/" };
    const run = fc.property(
      writes,
      where,
      order,
      fc.nat(6),
      fc.boolean(),
      async (writes, where, fields, limit, isReverse) => {
        const order = fields.map((parts) => parts.join(""));
        const options = {
          where,
          order,
          limit,
          reverse: order.length === 0 && isReverse || undefined,
        };
        const read = async (reader: Pick<Client, "count"> & { list: unknown }) => [
          (await (reader as Client).list(range, options).toArray()).map((
            { key, value },
          ) => [key, value]),
          await reader.count(range, { where }),
        ];
        const inside = await db.transaction((tx) => {
          for (const [id, value] of writes) {
            if (value === null) tx.delete(`k/${id}`);
            else tx.set(`k/${id}`, value);
          }
          return read(tx);
        });
        deepEqual(inside, await read(db));
      },
    );
    await fc.assert(run, { numRuns });
  }));

Deno.test("memory() applies checks and mutations as the server does", () =>
  withClient(async (real) => {
    await using fake = connect("http://test", { fetch: memory() });
    const arithmetic = fc.constantFrom("add", "min", "max");
    const step: fc.Arbitrary<readonly [method: keyof Atomic, ...unknown[]]> = fc.oneof(
      fc.tuple(fc.constant("merge" as const), json),
      fc.tuple(fc.constant("patch" as const), fc.array(operation, { maxLength: 2 })),
      fc.tuple(arithmetic, fc.constantFrom(1, 0.2), fc.record({ field }, { requiredKeys: [] })),
      fc.tuple(fc.constant("append" as const), fc.constantFrom("1", " ")),
      fc.tuple(
        fc.constant("check" as const),
        fc.oneof(fc.constant("*"), fc.record({ where: fc.tuple(condition) })),
      ),
    );
    const start = fc.option(fc.oneof(object, object, json), { nil: undefined });
    const run = fc.property(start, step, async (value, [method, ...rest]) => {
      const [expected, actual] = await Promise.all([real, fake].map(async (db) => {
        await (value === undefined ? db.delete("k/1") : db.set("k/1", value, { ttl: "1h" }));
        const atomic = db.atomic();
        Reflect.apply(atomic[method], atomic, ["k/1", ...rest]);
        const outcome = await atomic.execute().then(
          ({ results }) => results,
          (
            { code, problem }: AnkyloError,
          ) => [code, problem?.code, problem?.reason, problem?.operation],
        );
        const entry = await db.getEntry("k/1");
        return [outcome, entry?.value, !!entry?.expiresAt];
      }));
      deepEqual(actual, expected);
    });
    await fc.assert(run, { numRuns });
  }));

function hasValidQuoting(condition: string): boolean {
  try {
    parseNewCondition(condition);
    return true;
  } catch {
    return false;
  }
}
