import { equal } from "node:assert/strict";
import { explore } from "../shards/explore.ts";
import { type Mistake, protocol, type Scenario } from "./protocol.ts";

const three: Scenario = { voters: [0, 1, 2], batchCount: 2 };
const five: Scenario = { voters: [0, 1, 2, 3, 4], batchCount: 2 };
const learner: Scenario = { voters: [0, 2, 3], batchCount: 2 };

const scenarios: Record<string, Scenario> = {
  "three voters": three,
  "five voters": five,
  "a shard leader that does not vote": learner,
};

for (const [about, scenario] of Object.entries(scenarios)) {
  Deno.test(`protocol() holds with ${about}`, () => {
    const { violation, trace } = explore(protocol(scenario));
    equal(violation, undefined, [...trace, violation].join("\n"));
  });
}

const mistakes: [string, Mistake, Scenario, string][] = [
  ["responses are assumed to be in order", "order_unchecked", three, "versions decrease"],
  ["a reader awaits only one header", "reader_waits_for_first", three, "a closed version reopens"],
  ["a batch grows after its request", "batch_grows", three, "a version is stale"],
  ["an endorsement of another term counts", "term_ignored", three, "a version is stale"],
  ["two of five voters confirm the oracle", "any_endorser", five, "a version is stale"],
  ["a learner confirms the oracle", "any_endorser", learner, "a version is stale"],
];

for (const [about, mistake, scenario, expected] of mistakes) {
  Deno.test(`protocol() breaks if ${about}`, () => {
    equal(explore(protocol(scenario, mistake)).violation, expected);
  });
}
