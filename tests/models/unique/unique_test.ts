import { equal } from "node:assert/strict";
import { fewOf, isSweep, withShare } from "../../support/share.ts";
import { explore } from "../shards/explore.ts";
import { protocol } from "./protocol.ts";
import { large, type Mistake, mistakes, type Scenario, small } from "./scenarios.ts";

function assertHolds(scenario: Scenario): void {
  const { violation, trace } = explore(protocol(scenario));
  equal(violation, undefined, [...trace, violation].join("\n"));
}

for (const [about, scenario] of fewOf(1, Object.entries(small))) {
  Deno.test(`protocol() holds in ${about}`, () => assertHolds(scenario));
}

for (const [mistake, [about, scenario, expected]] of fewOf(3, Object.entries(mistakes))) {
  Deno.test(`protocol() breaks if ${about}`, () => {
    const { violation, trace } = explore(protocol(scenario, mistake as Mistake));
    equal(violation, expected, [...trace, violation].join("\n"));
  });
}

Deno.test(
  "protocol() holds in large scenarios",
  { ignore: !isSweep },
  withShare({ few: 1, sweep: 1 }, (share) => {
    for (const scenario of share.of(Object.values<Scenario>(large))) assertHolds(scenario);
  }),
);
