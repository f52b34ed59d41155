import { equal, notEqual } from "node:assert/strict";
import { explore } from "./explore.ts";
import { type RoundMistake, roundMistakes, rounds, type RoundsScenario } from "./rounds.ts";

const append = (...appends: number[]) => ({ absent: [], appends });

const scenarios = {
  sums: {
    about: "two members append to the same keys in three shards",
    keyCount: 3,
    requests: [append(1, 2), append(2, 1, 0)],
    rounds: [{ home: 0, members: [0, 1] }],
  },
  counters: {
    about: "three members append to a key, and one of them may fail at home",
    keyCount: 2,
    requests: [append(0, 1), { absent: [0], appends: [1] }, append(1, 0)],
    rounds: [{ home: 0, members: [0, 1, 2] }],
  },
  checks: {
    about: "a member checks a key that an earlier one writes, beside a round of another home",
    keyCount: 2,
    requests: [append(0, 1), { absent: [1], appends: [0] }, { absent: [0], appends: [1] }],
    rounds: [{ home: 0, members: [0, 1] }, { home: 1, members: [2] }],
  },
  reads: {
    about: "a member writes a key that an earlier one checks",
    keyCount: 2,
    requests: [{ absent: [1], appends: [0] }, append(1)],
    rounds: [{ home: 0, members: [0, 1] }],
  },
  retries: {
    about: "a request is in two rounds and an ordinary attempt",
    keyCount: 2,
    requests: [append(1, 0)],
    rounds: [{ home: 0, members: [0] }, { home: 0, members: [0] }, { home: 1, members: [0] }],
  },
  rejection: {
    about: "a retry finds its checks failed, perhaps by its own first attempt",
    keyCount: 2,
    requests: [{ absent: [0], appends: [1, 0] }, append(0, 1)],
    rounds: [{ home: 0, members: [0] }, { home: 0, members: [1] }],
    rejected: [0],
  },
} satisfies Record<string, RoundsScenario>;

const shownBy: Record<RoundMistake, RoundsScenario> = {
  needs_ignored: scenarios.counters,
  doubtful_failure: scenarios.checks,
  decided_out_of_order: scenarios.reads,
  settled_out_of_order: scenarios.sums,
  record_not_read: scenarios.retries,
  record_not_settled: scenarios.retries,
  request_not_locked: scenarios.rejection,
  settled_twice: scenarios.counters,
};

for (const scenario of Object.values<RoundsScenario>(scenarios)) {
  Deno.test(`rounds() holds: ${scenario.about}`, () => {
    const { violation, trace } = explore(rounds(scenario));
    equal(violation, undefined, [...trace, violation].join("\n"));
  });
}

for (const mistake of Object.keys(roundMistakes) as RoundMistake[]) {
  Deno.test(`rounds() breaks if ${roundMistakes[mistake]}`, () => {
    notEqual(explore(rounds(shownBy[mistake], mistake)).violation, undefined);
  });
}
