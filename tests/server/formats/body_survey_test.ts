import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { BodySurvey, type SurveyLimits } from "../../../server/formats/body_survey.ts";
import { list } from "../../../server/formats/fields.ts";
import { parseJsonInSteps } from "../../../server/formats/json_steps.ts";
import { packMessage, unpackInSteps } from "../../../server/formats/message_pack.ts";
import { surveyMessagePack } from "../../../server/formats/message_pack_survey.ts";
import { finishSteps } from "../../../storage/env/mod.ts";
import * as fc from "../../support/fast_check.ts";

const fields = { items: list({}, 3) };
const jsonOf = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));

function surveyOf(limits: Partial<SurveyLimits> = {}): BodySurvey {
  return new BodySurvey({ fields, valueSizeBytesMax: 1, reserve() {}, ...limits });
}

const forms = {
  JSON: {
    encode: jsonOf,
    parse: (bytes: Uint8Array, survey: BodySurvey): unknown =>
      finishSteps(parseJsonInSteps(bytes, survey)),
  },
  MessagePack: {
    encode: packMessage,
    parse(bytes: Uint8Array, survey: BodySurvey): unknown {
      finishSteps(surveyMessagePack(bytes, survey));
      return finishSteps(unpackInSteps(bytes, survey.skipped));
    },
  },
};

for (const [form, { encode, parse }] of Object.entries(forms)) {
  Deno.test(`a survey of ${form} stops at the first item beyond the limit of a list`, () => {
    const items = [[1, 2], { a: "x,y" }, null];
    deepEqual(parse(encode({ items }), surveyOf()), { items });
    // The rest is never looked at.
    const cut = encode({ items: [...items, 4, "five", "and six"] }).slice(0, -5);
    throws(() => parse(cut, surveyOf()), { details: { field: "items", limit: 3 } });
    const unknown = encode({ other: new Array(10_001).fill(0) });
    throws(() => parse(unknown, surveyOf()), { details: { field: "other" } });
    const lists = Object.fromEntries(Array.from({ length: 1_025 }, (_, at) => [`l${at}`, []]));
    throws(() => parse(encode(lists), surveyOf()), { code: "request_too_large" });
  });

  Deno.test(`a survey of ${form} reserves more for many elements than for text of their size`, () => {
    const reservedFor = (value: unknown): number => {
      let reserved = 0;
      parse(encode({ items: [value] }), surveyOf({ reserve: (bytes) => reserved = bytes }));
      return reserved;
    };
    ok(reservedFor("{},".repeat(1_000)) < 1_000);
    ok(reservedFor(new Array(1_000).fill({})) > 64_000);
  });
}

Deno.test("surveyMessagePack() passes over any value, and refuses a truncated one", async () => {
  await fc.assert(fc.property(fc.json(), (text) => {
    const item = packMessage([JSON.parse(text), new Uint8Array(300), "x".repeat(40), 2 ** 40]);
    const bytes = Uint8Array.of(0x81, 0xa1, 0x61, 0x92, ...item, ...item);
    const survey = surveyOf();
    const ends: number[] = [];
    survey.endItem = (_start, end) => ends.push(end) < 0;
    finishSteps(surveyMessagePack(bytes, survey));
    deepEqual(ends, [4 + item.length, bytes.length]);
    const cut = bytes.subarray(0, -10);
    throws(() => finishSteps(surveyMessagePack(cut, surveyOf())), { code: "invalid_request" });
  }));
});

Deno.test("a survey of JSON counts numbers that keep their spelling as objects", () => {
  const isWrapped = (number: string): boolean => {
    let reserved = 0;
    const survey = surveyOf({ reserve: (bytes) => reserved = bytes });
    forms.JSON.parse(new TextEncoder().encode(number), survey);
    return reserved > 100;
  };
  for (const number of ["1.0", "-0", "1e3", "12345678901234567890"]) equal(isWrapped(number), true);
  for (const number of ["10", "-10", "0.25", "0"]) equal(isWrapped(number), false);
});
