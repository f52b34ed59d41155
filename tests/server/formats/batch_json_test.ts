/**
 * Batches whose documents stay bytes, compared with batches that are parsed in full.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { contentTypeV8 } from "../../../server/node/values.ts";
import { readOperation } from "../../../server/api/routes/keys/mutations.ts";
import { JsonDocument, parseBatchJson } from "../../../server/formats/batch_json.ts";
import { BodySurvey } from "../../../server/formats/body_survey.ts";
import { RequestError } from "../../../server/formats/errors.ts";
import { parseExactJson } from "../../../server/formats/exact_json.ts";
import { decodeBody, parseJsonInSteps } from "../../../server/formats/json_steps.ts";
import { finishSteps, latin1Bytes, latin1Decode, SeededRandom } from "../../../storage/env/mod.ts";
import { RandomJson } from "../../sharding/shard/query/random_json.ts";
import { harness, problem } from "../../support/server/harness.ts";
import { numbersTo, withShare } from "../../support/share.ts";

// Texts in this file have one character for each byte.
const batchOf = (...operations: string[]): string => `{"operations":[${operations}]}`;
const setOf = (value: string, key = "k"): string => `{"op":"set","key":"${key}","value":${value}}`;

function orProblem(read: () => unknown): unknown {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof RequestError)) throw error;
    return { ...error, message: error.message };
  }
}

/** Returns the operations that the route would run, or their errors. */
function operationsOf(body: unknown): unknown {
  const { operations } = Object(body);
  if (!Array.isArray(operations)) return Object.keys(Object(body));
  return operations.map((one) => orProblem(() => readOperation(one, "it", 4_000)));
}

/** Compares the parsers of small and of large bodies with full parsing. Returns the number of unparsed documents. */
function compare(text: string): number {
  const bytes = latin1Bytes(text);
  const inSteps = (parseFast?: typeof parseBatchJson) => {
    const survey = new BodySurvey({ valueSizeBytesMax: 1, reserve() {} });
    return orProblem(() =>
      operationsOf(finishSteps(parseJsonInSteps(bytes, survey, 90, parseFast)))
    );
  };
  deepEqual(inSteps(parseBatchJson), inSteps(), text);
  const body = parseBatchJson(bytes, false) as { operations: { value?: unknown }[] } | undefined;
  if (body === undefined) return 0;
  deepEqual(operationsOf(body), operationsOf(parseExactJson(decodeBody(bytes))), text);
  return body.operations.filter((one) =>
    one?.value instanceof JsonDocument && one.value.isCanonical
  )
    .length;
}

Deno.test(
  "a batch has the same operations and errors whether or not its documents are parsed",
  withShare({ few: 3, sweep: 100 }, (share) => {
    const types = ["application/json", "application/geo+json", "text/plain", "a/b", contentTypeV8];
    const extras = [
      ...types.map((type) => `"contentType":"${type}"`),
      ...['"ttl":1.50', '"ttl":{"value":[]}', '"valueBase64":""', '"value":[]', '"value":1'],
      ...[String.raw`"\u0076alue":[2]`, String.raw`"key":"\"value\":{}"`, '"key":"value"'],
    ];
    for (const seed of share.of(numbersTo(2_000))) {
      const random = new SeededRandom(seed);
      const json = new RandomJson(random);
      const operation = () => {
        const bytes = json.document();
        const value = json.pick([latin1Decode(bytes, 0, bytes.length), `[${json.number()}]`]);
        const op = json.pick(["set", "set", "set", "set", "merge", "patch", "add", "get"]);
        const members = [`"op":"${op}"`, '"key":"k"'];
        members.splice(random.below(3), 0, `"value"${json.pick([":", ": ", "\n:"])}${value}`);
        if (random.below(4) === 0) members.splice(random.below(4), 0, json.pick(extras));
        return `{${members.join(json.pick([",", ", "]))}}`;
      };
      let unparsedCount = 0;
      for (const _ of numbersTo(150)) {
        unparsedCount += compare(batchOf(...numbersTo(1 + random.below(3)).map(operation)));
      }
      ok(unparsedCount > 60, `${unparsedCount}`);
    }
  }),
);

Deno.test("parseBatchJson() leaves usual documents unparsed, and no others", () => {
  const nested = (depth: number, inner = "1") => "[".repeat(depth) + inner + "]".repeat(depth);
  const wide = (count: number) => `{${numbersTo(count).map((number) => `"n${number}":{"a":1}`)}}`;
  const unparsed = [
    ...["{}", "[ ]", '{"a": [1, 2.0, null], "b": {"a": "x y"}}', '{"\xc3\xa9":"\xe2\x80\xa8\x7f"}'],
    ...[String.raw`{"\"a":"\\u\n\b"}`, "[-0,1E+2,1e-999,12345678901234567890]", nested(64)],
    ...['{"__proto__":{},"toJSON":1,"rawJSON":"1"}', `["${"x".repeat(3_997)}"]`, wide(256)],
  ];
  const others = [
    ...['{"a":1,"b":{"c":1},"a":2}', '{"b":1,"1":2}', '{"2":1,"1":2}', String.raw`["\/"]`],
    ...[
      String.raw`{"a":1,"\u0061":2}`,
      String.raw`["\ud800\u001F"]`,
      '["\xff"]',
      '["\xed\xa0\x80"]',
    ],
    ...["[1e309]", `[${"9".repeat(309)}]`, nested(65), nested(65, ""), nested(200), wide(257)],
  ];
  for (const value of unparsed) equal(compare(batchOf(setOf(value))), 1, value);
  for (const value of others) equal(compare(batchOf(setOf(value))), 0, value);
  equal(compare(batchOf(setOf("[1]"), setOf('{"1":1}'), setOf('"x"'), "null", setOf("[2]"))), 2);
  equal(compare(`{"operations":[${setOf("[1]")}],"operations":[${setOf("[2]")}]}`), 0);
  equal(compare(`\xef\xbb\xbf${batchOf(setOf("[1]"))}`), 0);
});

Deno.test("parseBatchJson() agrees with full parsing after any one byte is changed", () => {
  const whole = batchOf(setOf('{"a":[1,true],"aa":"\\n"}'), '{"value":[]}');
  for (let at = 0; at <= whole.length; at++) {
    for (const added of ["", ...']},:"\\ 0\xff']) {
      for (const cut of [0, 1]) compare(whole.slice(0, at) + added + whole.slice(at + cut));
    }
  }
});

Deno.test("small and large batches store the same bytes, and need a JSON media type", async () => {
  const stored = Object.entries({
    '{"b": 1.50, "a": [ "x y" ]}': '{"b":1.50,"a":["x y"]}',
    '{"b":1,"1":"\\u00e9\\/","b":2}': '{"1":"é/","b":2}',
  });
  for (const padding of ["", " ".repeat(600_000)]) {
    const { send } = harness();
    const body = batchOf(...stored.map(([given], at) => setOf(given, `k${at}`))) + padding;
    await problem(await send("POST", "/v1/batch", { body }), 415, "unsupported_media_type");
    const headers = { "content-type": "application/json" };
    await (await send("POST", "/v1/batch", { body, headers })).text();
    for (const [at, [, wanted]] of stored.entries()) {
      const response = await send("GET", `/v1/kv/k${at}`);
      equal(response.headers.get("content-type"), "application/json");
      equal(await response.text(), wanted);
    }
  }
});
