import { equal, ok } from "node:assert/strict";
import { isLongRun, withShare } from "../../support/share.ts";
import { explore } from "../shards/explore.ts";
import { protocol, staleRead } from "./protocol.ts";
import { large, type Mistake, mistakes, type Scenario, small } from "./scenarios.ts";

function assertHolds(scenario: Scenario): void {
  const { violation, trace, stateCount } = explore(protocol(scenario));
  equal(violation, undefined, [...trace, violation].join("\n"));
  ok(stateCount > 1_000, `Only ${stateCount} states`);
}

for (const [about, scenario] of Object.entries(small)) {
  Deno.test(`quiet leases hold in ${about}`, () => assertHolds(scenario));
}

for (const [mistake, [about, scenario]] of Object.entries(mistakes)) {
  Deno.test(`quiet leases break if ${about}`, () => {
    equal(explore(protocol(scenario, mistake as Mistake)).violation, staleRead);
  });
}

Deno.test(
  "quiet leases hold in two rounds with a fault",
  { ignore: !isLongRun },
  withShare({ few: 1, sweep: Infinity }, (share) => {
    for (const scenario of share.of(Object.values(large))) assertHolds(scenario);
  }),
);
