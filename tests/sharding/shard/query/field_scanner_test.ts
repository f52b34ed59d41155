import { deepEqual, equal, ok } from "node:assert/strict";
import { serialize } from "node:v8";
import type { StoredEntry } from "../../../../server/node/mod.ts";
import { documentOf, valuesOf } from "../../../../sharding/shard/documents/fields.ts";
import {
  parseCondition,
  parseField,
  parseMeasures,
  type Query,
} from "../../../../sharding/shard/documents/language.ts";
import { contentTypeV8 } from "../../../../sharding/shard/model/kv_number.ts";
import {
  ExactSum,
  exactText,
  parseLongNumber,
} from "../../../../sharding/shard/query/exact_sum.ts";
import { FieldScanner } from "../../../../sharding/shard/query/field_scanner.ts";
import type { StepResult } from "../../../../sharding/shard/query/step_messages.ts";
import { isSumState } from "../../../../sharding/shard/query/totals.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { numbersTo, withShare } from "../../../support/share.ts";
import { laneOver } from "./lanes.ts";
import { RandomJson } from "./random_json.ts";

const encoder = new TextEncoder();
const json = "application/json";
/** `{"a":1}` in MessagePack. */
const packed = Uint8Array.of(0x81, 0xa1, 0x61, 0x01);
const otherTypes = ["application/geo+json", `${json}; charset=utf-8`, "text/plain"];

function entryOf(key: string, bytes: Uint8Array, contentType = json): StoredEntry {
  return { key, bytes, contentType, version: 1, expiresAt: undefined };
}

/** Runs a query with a replacement for `FieldScanner.scan`, which is given the original. */
async function runWith(
  entries: readonly StoredEntry[],
  query: Query,
  replacement: (scan: () => boolean) => boolean,
): Promise<StepResult> {
  const { scan } = FieldScanner.prototype;
  FieldScanner.prototype.scan = function (...span: Parameters<typeof scan>): boolean {
    return replacement(() => scan.apply(this, span));
  };
  try {
    return await laneOver(entries)({
      ...{ query, range: {}, at: 1, after: undefined, isReverse: false, isKeysOnly: false },
      limit: query.totals === undefined && query.group === undefined ? 20 : 0,
      ...{ examinedCountMax: Infinity, examinedSizeBytesMax: Infinity },
    });
  } finally {
    FieldScanner.prototype.scan = scan;
  }
}

/** An extreme may be a double or a list of digits; responses have its text. */
function normalized(result: StepResult): object {
  const rows = result.totals?.rows.map(([values, count, states]) => [
    values,
    count,
    states.map((one) =>
      one === null || typeof one === "string" || isSumState(one) ? one : { text: exactText(one) }
    ),
  ]);
  return { ...result, totals: { ...result.totals, rows } };
}

/** Checks that the scanner and the parser give one result. Returns it, with the scanner's decisions. */
async function compare(
  entries: readonly StoredEntry[],
  query: Query,
): Promise<{ result: StepResult; acceptedCount: number; declinedCount: number }> {
  let [acceptedCount, declinedCount] = [0, 0];
  const result = await runWith(entries, query, (scan) => {
    const isAccepted = scan();
    if (isAccepted) acceptedCount++;
    else declinedCount++;
    return isAccepted;
  });
  deepEqual(normalized(result), normalized(await runWith(entries, query, () => false)));
  return { result, acceptedCount, declinedCount };
}

function sumOf(field: string): Query {
  const totals = { groupBy: [], measures: parseMeasures("sum", field) };
  return { where: [], order: [], totals };
}

Deno.test(
  "a query gives the same result whether it scans or parses its documents",
  withShare({ few: 4, sweep: 40 }, async (share) => {
    for (const seed of share.of(numbersTo(2_000))) {
      const random = new RandomJson(new SeededRandom(seed));
      const entries = numbersTo(80).map((number) => {
        const type = number % 8 === 0 ? random.pick(otherTypes) : json;
        return entryOf(`${number % 3}/${number}`, random.document(), type);
      }).concat(
        entryOf("3/bom", encoder.encode('\ufeff{"a":1}')),
        entryOf("3/mislabeled", packed),
        entryOf("3/packed", packed, "application/msgpack"),
        entryOf("3/v8", serialize({ a: 1 }), contentTypeV8),
      ).sort((left, right) => left.key < right.key ? -1 : 1);
      await compare(entries, sumOf("a"));
      await compare(entries, { ...sumOf("b"), where: [parseCondition("a")] });
      const counts = { accepted: 0, declined: 0, matched: 0 };
      for (const _ of numbersTo(25)) {
        const { result, acceptedCount, declinedCount } = await compare(entries, random.query());
        counts.accepted += acceptedCount;
        counts.declined += declinedCount;
        counts.matched += result.matchedCount;
      }
      const { accepted, declined, matched } = counts;
      ok(
        accepted > 200 && 2 * accepted > declined && declined > 20 && matched > 100,
        JSON.stringify(counts),
      );
    }
  }),
);

Deno.test("several conditions and totals share one scan, and parse nothing", async () => {
  const entries = numbersTo(9).map((n) =>
    entryOf(`k${n}`, encoder.encode(`{"n":${n},"in":{"é":"x","list":[0.1,{"m":${n}}]}}`))
  );
  const measures = [...parseMeasures("sum", "n,in.list.0"), ...parseMeasures("max", "in.list.m")];
  const query: Query = {
    ...{ where: ["n>0", "n!=9", "in.é=x"].map(parseCondition), order: [] },
    totals: { groupBy: [parseField("in.é")], measures },
  };
  const { parse } = JSON;
  let parseCount = 0;
  JSON.parse = (text: string): unknown => (parseCount++, parse(text));
  const { result, acceptedCount } = await compare(entries, query).finally(() => JSON.parse = parse);
  // Only the run without the scanner parses.
  deepEqual([acceptedCount, parseCount], [9, 9]);
  deepEqual(result.totals?.rows, [[["x"], 8, [[8, "36", 0, 1], [8, "8", -1, 0], 8]]]);
});

Deno.test("FieldScanner.scan() accepts common forms, and declines those that need the parser", () => {
  const nested = (depth: number) => `{"a":${"[".repeat(depth)}1${"]".repeat(depth)}}`;
  const accepted = [
    ...["{}", ' {\r\n\t"a" : [ 1 , null , [ -0 ] ] } ', '{"b":1,"b":2,"é":"é","a":1e400}'],
    ...[String.raw`{"a":"\u00e9\n","b":{"\u0061":1}}`, '{"a":9007199254740993}', nested(63)],
    ...['{"a":[{"b":1},{"0":2}]}', '{"a":{"0":true}}'],
  ];
  const declined = [
    ...['{"a":1,"a":2}', '{"a":{"0":1,"0":2}}', String.raw`{"\u0061":1}`, '{"a":[{"0":1}]}'],
    ...['\ufeff{"a":1}', '[{"a":1}]', "", '{"a":1,}', '{"a":1}x', '{"a":1,"b":01}', '{"a":1'],
    ...["1.", "1.e1", "1..2", "1.2.3", "-", '"\t"'].map((token) => `{"a":1,"b":${token}}`),
    ...[nested(64), `{"b":${"[".repeat(30_000)}`, `{"a":[${numbersTo(1_025)}]}`],
  ];
  const fields = ["a", "a.0"].map(parseField);
  const scanner = new FieldScanner(fields);
  for (const text of declined) equal(scanner.scan(encoder.encode(text)), false, text.slice(0, 80));
  equal(scanner.scan(encoder.encode('{"a":1,"b":"?"}').with(12, 0xff)), false);
  for (const text of accepted) {
    const bytes = encoder.encode(text);
    ok(scanner.scan(bytes), text);
    for (const field of fields) {
      deepEqual(scanner.valuesOf(field, ""), valuesOf(field, "", documentOf(bytes, "json")), text);
    }
  }
});

Deno.test("a query with many fields, or a number with too many digits, is left to the parser", async () => {
  const entries = [entryOf("k", encoder.encode('{"a":1,"b":1e2000}'))];
  for (const count of [29, 30, 40]) {
    const where = numbersTo(count).map((number) => parseCondition(`!f${number}`));
    const { result, acceptedCount } = await compare(entries, { ...sumOf("a"), where });
    deepEqual([result.matchedCount, acceptedCount], [1, Number(count < 30)]);
  }
  const { result } = await compare(entries, sumOf("a,b"));
  deepEqual(result.totals?.failure, { limit: "digits", key: "k", measure: 1 });
});

Deno.test("a scanned sum stays exact beyond the safe integers", async () => {
  const sums = {
    "999999999999999": "100999999999999899",
    "-9999999999.9999": "-1009999999999.9899",
  };
  for (const [term, sum] of Object.entries(sums)) {
    const entries = numbersTo(101).map((n) =>
      entryOf(`${100 + n}`, encoder.encode(`{"a":${term}}`))
    );
    const { result, acceptedCount } = await compare(entries, sumOf("a"));
    const state = result.totals?.rows[0][2][0] ?? null;
    ok(isSumState(state));
    deepEqual([ExactSum.of(state).text(), acceptedCount], [sum, 101]);
  }
});

Deno.test(
  "ExactSum adds doubles as it adds their digits",
  withShare({ few: 100, sweep: 2_000 }, (share) => {
    for (const seed of share.of(numbersTo(2_000))) {
      const random = new RandomJson(new SeededRandom(seed));
      const [ofDoubles, ofDigits] = [new ExactSum(), new ExactSum()];
      for (const _ of numbersTo(8)) {
        const term = Number(random.number());
        const digits = Number.isFinite(term) ? parseLongNumber(String(term)) : undefined;
        if (digits === undefined) continue;
        for (const _ of numbersTo(random.pick([1, 2, 13]))) {
          ofDoubles.add(term);
          ofDigits.add(digits);
        }
        equal(ofDoubles.placeCount, ofDigits.placeCount);
      }
      const read = random.pick<(sum: ExactSum) => unknown>([
        (sum) => sum.state,
        (sum) => sum.text(),
        (sum) => sum.meanText(),
        (sum) => {
          const merged = new ExactSum();
          merged.merge(sum);
          return merged.state;
        },
      ]);
      deepEqual(read(ofDoubles), read(ofDigits));
    }
  }),
);
