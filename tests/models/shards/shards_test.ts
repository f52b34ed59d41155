import { equal, notEqual } from "node:assert/strict";
import { SeededRandom } from "../../../storage/env/mod.ts";
import { fewOf, isSweep, numbersTo, withShare } from "../../support/share.ts";
import { explore, type Findings, wander } from "./explore.ts";
import { protocol } from "./protocol.ts";
import { type Mistake, mistakes, type Scenario } from "./scenario.ts";
import { crowd, large, shownBy, small } from "./scenarios.ts";

function assertHolds({ about }: Scenario, { violation, trace }: Findings): void {
  equal(violation, undefined, `${about}:\n${[...trace, violation].join("\n")}`);
}

for (const scenario of fewOf(2, Object.values<Scenario>(small))) {
  Deno.test(`protocol() holds: ${scenario.about}`, () => {
    assertHolds(scenario, explore(protocol(scenario)));
  });
}

for (const mistake of fewOf(4, Object.keys(mistakes) as Mistake[])) {
  Deno.test(`protocol() breaks if ${mistakes[mistake]}`, () => {
    notEqual(explore(protocol(shownBy[mistake], mistake)).violation, undefined);
  });
}

Deno.test(
  "protocol() holds in the large scenarios",
  { ignore: !isSweep },
  withShare({ few: 1, sweep: 3 }, (share) => {
    for (const scenario of share.of(Object.values<Scenario>(large))) {
      assertHolds(scenario, explore(protocol(scenario)));
    }
  }),
);

Deno.test(
  "protocol() holds in runs by chance",
  withShare({ few: 1, sweep: 40 }, (share) => {
    for (const seed of share.of(numbersTo(1_000))) {
      const random = new SeededRandom(seed);
      const below = (count: number) => random.below(count);
      assertHolds(crowd, wander(protocol(crowd), { runCount: 100, below }));
    }
  }),
);
