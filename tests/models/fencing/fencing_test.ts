import { equal, ok } from "node:assert/strict";
import { explore, type Model } from "../shards/explore.ts";
import { expiry, type Mistake as ExpiryMistake, mistakes as expiryMistakes } from "./expiry.ts";
import { fencing, type Mistake, mistakes } from "./fencing.ts";
import {
  lateRecord,
  type Mistake as LateMistake,
  mistakes as lateMistakes,
} from "./late_record.ts";
import {
  type Mistake as OrderMistake,
  mistakes as orderMistakes,
  recordOrder,
} from "./record_order.ts";
import { type Mistake as LinkMistake, mistakes as linkMistakes, succession } from "./succession.ts";
import {
  type Mistake as WaitingMistake,
  mistakes as waitingMistakes,
  waitingRecords,
} from "./waiting_records.ts";
import { isSweep } from "../../support/share.ts";

function assertFinds<State>(model: Model<State>, expected: string | undefined): void {
  const { violation, trace, stateCount } = explore(model);
  equal(violation, expected, [...trace, violation].join("\n"));
  ok(expected !== undefined || stateCount > 100, `Only ${stateCount} states`);
}

Deno.test("the fencing model holds", () => assertFinds(fencing(), undefined));

for (const [mistake, expected] of Object.entries(mistakes)) {
  Deno.test(`the fencing model detects ${mistake}`, () => {
    assertFinds(fencing(mistake as Mistake), expected);
  });
}

Deno.test("the model of timeline expiry holds", () => {
  for (const window of [0, 3]) assertFinds(expiry(window), undefined);
});

for (const [mistake, expected] of Object.entries(expiryMistakes)) {
  Deno.test(`the model of timeline expiry detects ${mistake}`, () => {
    assertFinds(expiry(mistake === "ignores_window" ? 3 : 0, mistake as ExpiryMistake), expected);
  });
}

Deno.test("the model of record order holds", () => assertFinds(recordOrder(), undefined));

for (const [mistake, expected] of Object.entries(orderMistakes)) {
  Deno.test(`the model of record order detects ${mistake}`, () => {
    assertFinds(recordOrder(mistake as OrderMistake), expected);
  });
}

Deno.test("the model of late records holds", () => assertFinds(lateRecord(), undefined));

for (const [mistake, expected] of Object.entries(lateMistakes)) {
  Deno.test(`the model of late records detects ${mistake}`, () => {
    assertFinds(lateRecord(mistake as LateMistake), expected);
  });
}

Deno.test("the model of waiting records holds", () => assertFinds(waitingRecords(), undefined));

for (const [mistake, expected] of Object.entries(waitingMistakes)) {
  Deno.test(`the model of waiting records detects ${mistake}`, () => {
    assertFinds(waitingRecords(mistake as WaitingMistake), expected);
  });
}

Deno.test(
  "the model of succession holds",
  { ignore: !isSweep },
  () => assertFinds(succession(), undefined),
);

for (const [mistake, expected] of Object.entries(linkMistakes)) {
  Deno.test(`the model of succession detects ${mistake}`, () => {
    assertFinds(succession(mistake as LinkMistake), expected);
  });
}
