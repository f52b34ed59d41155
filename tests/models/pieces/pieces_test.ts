import { equal, ok } from "node:assert/strict";
import { isLongRun, withShare } from "../../support/share.ts";
import { explore } from "../shards/explore.ts";
import { protocol } from "./protocol.ts";
import { large, type Mistake, mistakes, type Scenario, small } from "./scenarios.ts";

function assertHolds(scenario: Scenario): void {
  const { violation, trace, stateCount } = explore(protocol(scenario));
  equal(violation, undefined, [...trace, violation].join("\n"));
  ok(stateCount > 50, `Only ${stateCount} states`);
}

for (const [about, scenario] of Object.entries(small)) {
  Deno.test(`pipelined pieces hold with ${about}`, () => assertHolds(scenario));
}

for (const [mistake, [about, scenario, expected]] of Object.entries(mistakes)) {
  Deno.test(`pipelined pieces break if ${about}`, () => {
    const { violation, trace } = explore(protocol(scenario, mistake as Mistake));
    equal(violation, expected, [...trace, violation].join("\n"));
  });
}

Deno.test(
  "pipelined pieces hold in large copies",
  { ignore: !isLongRun },
  withShare({ few: 1, sweep: Infinity }, (share) => {
    for (const scenario of share.of(Object.values(large))) assertHolds(scenario);
  }),
);
