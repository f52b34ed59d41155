import { deepEqual, equal, throws } from "node:assert/strict";
import { allTests } from "../../../../sharding/shard/documents/conditions.ts";
import { documentOf } from "../../../../sharding/shard/documents/fields.ts";
import { parseCondition } from "../../../../sharding/shard/documents/language.ts";
import {
  askForStep,
  receivedStep,
  sentResult,
  type SentStep,
} from "../../../../sharding/shard/query/sent_steps.ts";
import type { QueryStep, StepResult } from "../../../../sharding/shard/query/step_messages.ts";
import { totalsInputOf } from "../../../../sharding/shard/query/totals_input.ts";
import { finishSteps } from "../../../../storage/env/mod.ts";

const index = {
  ...{ version: 7, prefix: "k", fields: "t.0", isUnique: false },
  ...{ arrayFields: 0, wholeVersion: 8, position: "" },
};
const flagged = { ...index, isExact: true, hasArrayPaths: true };
const step: QueryStep = {
  ...{ query: { where: [parseCondition("t.0=1")], order: [] }, range: {}, at: 9, after: undefined },
  ...{ isReverse: false, isKeysOnly: false, limit: 9 },
  ...{ examinedCountMax: 9, examinedSizeBytesMax: 999 },
};
const empty: StepResult = {
  ...{ found: [], groups: [], reached: undefined },
  ...{ examinedCount: 0, examinedBytes: 0, matchedCount: 0, invalidCount: 0 },
};

function resultThrough(planned: typeof index): StepResult {
  const estimates = [{ index: planned, isSorting: false, examinedCount: 1, cost: 1 }];
  return { ...empty, plan: { index: planned, isOrderGiven: false, estimates } };
}

Deno.test("steps and their results are sent as release 0.6.0 sends them", async () => {
  const result = await askForStep({ ...step, course: { index } }, (sent) => {
    const { query: { rules, where }, hasPositions, course } = sent;
    deepEqual(
      [rules, allTests(where)[0].field, hasPositions, course],
      ["exact", ["t", "0"], true, {
        index: flagged,
      }],
    );
    const received = receivedStep(sent);
    deepEqual([received.query.where, received.course], [step.query.where, { index }]);
    const response = sentResult(resultThrough(index), sent);
    deepEqual(response, { ...resultThrough(flagged), hasPositions: true });
    return Promise.resolve(response);
  });
  deepEqual(result.plan, resultThrough(index).plan);
  const query = { where: [parseCondition(".=1")], order: [] };
  equal(sentResult(empty, { ...step, query }).hasWholeValue, true);
});

Deno.test("a replica of release 0.6.0 that wants to use an old index is asked to scan", async () => {
  const wishes: QueryStep["wishes"][] = [];
  const result = await askForStep({ ...step, wishes: { examinedCountMax: 5 } }, (sent) => {
    wishes.push(sent.wishes);
    const isScan = sent.wishes?.index === "";
    return Promise.resolve({
      ...empty,
      ...isScan ? { matchedCount: 2 } : { needsLegacyIndex: true },
    });
  });
  equal(result.matchedCount, 2);
  deepEqual(wishes, [{ examinedCountMax: 5 }, { examinedCountMax: 5, index: "" }]);
});

Deno.test("a step with the rules of an old index is refused", () => {
  const sent: SentStep = { ...step, query: { ...step.query, rules: "transitional" } };
  throws(() => receivedStep(sent), { code: "upgrading", message: /being rebuilt/ });
});

Deno.test("unpaired totals fail only for a sender that reports that failure", async () => {
  const measures = [{ kind: "sum", field: ["items", "qty"] }] as const;
  const totals = { groupBy: [["items", "sku"]], measures };
  const document = documentOf(new TextEncoder().encode('{"items":[{"sku":"a","qty":1}]}'), "json");
  const inputOf = (sent: SentStep): object =>
    finishSteps(totalsInputOf(receivedStep(sent).query.totals ?? totals, "k", document));
  await askForStep({ ...step, query: { ...step.query, totals } }, (sent) => {
    deepEqual(inputOf(sent), { limit: "unpaired", key: "k" });
    const ofOldRelease = { ...sent, refusesUnpaired: undefined };
    deepEqual(inputOf(ofOldRelease), { groupValues: [["a"]], operands: [[1]] });
    return Promise.resolve(empty);
  });
});
