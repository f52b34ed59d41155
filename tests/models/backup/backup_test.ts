import { equal, notEqual } from "node:assert/strict";
import { numbersTo, withShare } from "../../support/share.ts";
import { whyWrong } from "./history.ts";
import { type Mistake, mistakes, planted, shownBy } from "./mistakes.ts";

const roundSize = 250;

Deno.test(
  "the protocol of archives holds in histories by chance",
  withShare({ few: 1, sweep: 20 }, (share) => {
    for (const round of share.of(numbersTo(400))) {
      for (let seed = round * roundSize; seed < (round + 1) * roundSize; seed++) {
        equal(whyWrong(seed), undefined, `history ${seed}`);
      }
    }
  }),
);

for (const mistake of Object.keys(mistakes) as Mistake[]) {
  Deno.test(`the protocol of archives breaks if ${mistakes[mistake]}`, () => {
    planted.mistake = mistake;
    try {
      notEqual(whyWrong(shownBy[mistake]), undefined);
    } finally {
      planted.mistake = undefined;
    }
  });
}
