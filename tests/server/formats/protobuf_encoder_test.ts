import { deepEqual, throws } from "node:assert/strict";
import {
  create,
  type DescField,
  type DescMessage,
  ScalarType,
  toBinary,
} from "npm:@bufbuild/protobuf@2.17.0";
import { registry, schemaOf } from "../../../server/api/etcd/messages.ts";
import { encoderOf } from "../../../server/formats/protobuf_encoder.ts";
import * as fc from "../../support/fast_check.ts";

const scalars: Partial<Record<ScalarType, fc.Arbitrary<unknown>>> = {
  [ScalarType.BOOL]: fc.boolean(),
  [ScalarType.INT32]: fc.oneof(fc.constant(0), fc.integer()),
  [ScalarType.INT64]: fc.oneof(fc.constant(0n), fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n)),
  [ScalarType.UINT64]: fc.oneof(fc.constant(0n), fc.bigInt(0n, 2n ** 64n - 1n)),
  [ScalarType.STRING]: fc.string({ unit: "binary" }),
  [ScalarType.BYTES]: fc.constantFrom(0, 1, 127, 20_000).map((size) =>
    new Uint8Array(size).fill(7)
  ),
};

function messagesOf(schema: DescMessage, depth: number): fc.Arbitrary<Record<string, unknown>> {
  const valuesOf = ({ message, scalar = ScalarType.INT32, fieldKind }: DescField) => {
    const one = message ? messagesOf(message, depth - 1) : scalars[scalar] as fc.Arbitrary<unknown>;
    return fieldKind === "list" ? fc.array(one, { maxLength: 3 }) : one;
  };
  const fields = schema.fields.filter(({ message }) => depth > 0 || message === undefined);
  const entries = fields.map((field) => [field.localName, valuesOf(field)]);
  return fc.record(Object.fromEntries(entries), { requiredKeys: [] });
}

Deno.test("encoderOf() encodes every message of etcd as toBinary() does", async () => {
  for (const schema of registry) {
    if (schema.kind !== "message") continue;
    const encode = encoderOf(schema);
    const check = (fields: Record<string, unknown>): void =>
      deepEqual(encode(fields), toBinary(schema, create(schema, fields)));
    await fc.assert(fc.property(messagesOf(schema, 3), check), { numRuns: 20 });
  }
});

Deno.test("encoderOf() keeps its results apart, also after an error or a large message", () => {
  const encode = encoderOf(schemaOf("RangeResponse"));
  const first = encode({ count: 1n }, Uint8Array.of(9));
  throws(() => encode({ kvs: [{ key: Uint8Array.of(1), lease: 2n ** 63n }] }), /invalid int64/);
  const second = encode({ count: 2n });
  encode({ kvs: [{ value: new Uint8Array(1_000_000) }] });
  deepEqual([first, second, encode({})].map((bytes) => bytes.toHex()), ["092001", "2002", ""]);
});
