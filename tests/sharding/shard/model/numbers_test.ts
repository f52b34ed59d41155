import { deepStrictEqual as same, equal } from "node:assert/strict";
import { finite, numberEnvelope, numberOf } from "../../../../sharding/shard/model/numbers.ts";
import { envelopeOf } from "../conflicts/fixture.ts";

Deno.test("numberOf() reads finite JSON numbers, and nothing else", () => {
  equal(numberOf(envelopeOf(" -1.5e2\n", { contentType: "Application/JSON ; a=b" })), -150);
  equal(numberOf(envelopeOf("1", { contentType: "text/plain" })), undefined);
  for (const text of ["", '"1"', "1e999", "0x10", "[1]", `0.${"1".repeat(1_023)}`]) {
    equal(numberOf(envelopeOf(text)), undefined);
  }
});

Deno.test("numberEnvelope() keeps the head and every digit", () => {
  const head = { contentType: "application/json", expiry: 7, writer: "n/t" };
  same(numberEnvelope(0.1 + 0.2, head), envelopeOf("0.30000000000000004", head));
});

Deno.test("finite() stops at the largest numbers", () => {
  same([Infinity, -Infinity, 3].map(finite), [Number.MAX_VALUE, -Number.MAX_VALUE, 3]);
});
