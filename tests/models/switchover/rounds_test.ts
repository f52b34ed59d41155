import { equal, ok } from "node:assert/strict";
import { isLongRun } from "../../support/share.ts";
import { explore } from "../shards/explore.ts";
import { type RoundMistake, roundMistakes, rounds } from "./rounds.ts";

for (const route of [["01", "10"], ["01", "1!0"], ["01", "10", "01"], ["01", "12", "20"]]) {
  const ignore = route.length > 2 && !isLongRun;
  Deno.test(`the rounds ${route.join(", ")} are safe with late steps`, { ignore }, () => {
    const { violation, trace, stateCount } = explore(rounds(route));
    equal(violation, undefined, [...trace, violation].join("\n"));
    ok(stateCount > 100, `Only ${stateCount} states`);
  });
}

for (const [mistake, [route, expected]] of Object.entries(roundMistakes)) {
  Deno.test(`the model of rounds detects ${mistake}`, () => {
    const { violation, trace } = explore(rounds(route, mistake as RoundMistake));
    equal(violation, expected, [...trace, violation].join("\n"));
  });
}
