import { equal } from "node:assert/strict";
import { fewOf, isSweep, withShare } from "../../support/share.ts";
import { explore } from "../shards/explore.ts";
import { type Loss, recovery, type Slip } from "./recovery.ts";

const little = { electionCountMax: 1, writeCountMax: 1 };
const last = { ...little, voters: "abc", lost: "ab", electionCountMax: 2 };
const majority = { ...little, voters: "abc", lost: "a", losesNothing: true };
const learner = { ...little, voters: "abc", learners: "d", lost: "ab" };
const joint = {
  ...little,
  voters: "abc",
  learners: "d",
  next: "bcd",
  lost: "ab",
  writeCountMax: 0,
};
const losses: Record<string, Loss> = {
  "one copy is left": last,
  "a majority is left": majority,
  "a voter and a learner are left": learner,
  "the leader is left, and a learner": { ...learner, lost: "bc" },
  "the voters change": joint,
};

const applied = "a survivor has applied what the shard lacks";
const slips: Record<string, readonly [string, Loss, string]> = {
  no_fence: ["logs are compared while they grow", learner, applied],
  no_leap: ["its term is the next one of the survivors", last, "everybody waits"],
  any_survivor: ["logs are not compared", majority, "a majority loses a committed entry"],
};

for (const [about, loss] of fewOf(1, Object.entries(losses))) {
  Deno.test(`recovery() holds if ${about}`, () => {
    assertFinds(loss);
  });
}

for (const [slip, [about, loss, expected]] of fewOf(1, Object.entries(slips))) {
  Deno.test(`recovery() breaks if ${about}`, () => {
    assertFinds(loss, slip as Slip, expected);
  });
}

Deno.test(
  "recovery() holds if an older entry replaces a later one, unless the last term alone decides",
  { ignore: !isSweep },
  withShare({ few: 1, sweep: Infinity }, (share) => {
    for (const slip of share.of([undefined, "last_term_alone"] as const)) {
      assertFinds({ ...learner, electionCountMax: 2 }, slip, slip && applied);
    }
  }),
);

function assertFinds(loss: Loss, slip?: Slip, expected?: string): void {
  const { violation, trace } = explore(recovery(loss, slip));
  equal(violation, expected, [...trace, violation].join("\n"));
}
