import { equal, notEqual } from "node:assert/strict";
import { isLongRun } from "../../support/share.ts";
import { findLoss, type StopMistake, stopMistakes } from "./stop.ts";

const long = { ignore: !isLongRun };

Deno.test("a clean stop loses no acknowledged write in any interleaving", long, () => {
  equal(findLoss(), undefined);
});

for (const mistake of Object.keys(stopMistakes) as StopMistake[]) {
  Deno.test(`a clean stop loses a write if ${stopMistakes[mistake]}`, long, () => {
    notEqual(findLoss(mistake), undefined);
  });
}
