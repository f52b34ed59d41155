import { ok, throws } from "node:assert/strict";
import { fewOf, isSweep, numbersTo, withShare } from "../../support/share.ts";
import { type Mistake, mistakes } from "./cluster.ts";
import { runCountedHistory, runHistory, runSessionHistory } from "./history.ts";
import { stories } from "./stories.ts";

for (const mistake of mistakes) {
  const story = stories[mistake];
  if (story === undefined) continue;
  Deno.test(`links: a story shows the mistake "${mistake}"`, () => {
    story();
    throws(() => story(mistake), { name: "AssertionError" });
  });
}

/** Seeds that show the rarer mistakes. They are tried first, so a stale one only costs time. */
const knownSeeds: Partial<Record<Mistake, number>> = {
  "a copy skips what is gone": 899,
  "a restore brings keys alone": 74,
  "a setback goes unnoticed": 95,
  "knowledge of a former self is refused": 80,
  "what is told is left out": 183,
  "clocks are trusted": 37,
};

for (const mistake of fewOf(1, mistakes.filter((one) => stories[one] === undefined))) {
  Deno.test(`links: a history shows the mistake "${mistake}"`, () => {
    const seeds = new Set([knownSeeds[mistake] ?? 1, ...numbersTo(1_000)]);
    const findMistake = () => seeds.forEach((seed) => runHistory(seed, mistake));
    throws(findMistake, { name: "AssertionError" });
  });
}

// Three seeds in a row have 560 steps.
// Guarantee: REP-1
Deno.test(
  "links: clusters come to hold the same, and lose no write",
  withShare(20, (share) => {
    for (const round of share.of(numbersTo(100_000))) {
      for (const seed of [0, 1, 2]) runHistory(round * 3 + seed);
    }
  }),
);

// Guarantee: REP-3
Deno.test(
  "links: each increment of a field counts, or a conflict is listed",
  withShare({ few: 100, sweep: 500 }, (share) => {
    for (const seed of share.of(numbersTo(10_000))) runCountedHistory(seed);
  }),
);

// Guarantee: REP-2
Deno.test(
  "links: each update and each change of a TTL applies, is overwritten, or is listed",
  withShare({ few: 200, sweep: 2_000 }, (share) => {
    for (const seed of share.of(numbersTo(100_000))) runSessionHistory(seed);
  }),
);

Deno.test({
  name: "links: a million steps find nothing wrong",
  ignore: !isSweep,
  fn() {
    for (let [seed, stepCount] = [1, 0]; stepCount < 1_000_000; seed++) {
      try {
        stepCount += runHistory(seed);
      } catch (error) {
        ok(false, `Seed ${seed}: ${error}`);
      }
    }
  },
});
