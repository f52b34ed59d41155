import { equal, ok } from "node:assert/strict";
import { explore } from "../shards/explore.ts";
import { type Mistake, mistakes, retries } from "./retries.ts";

Deno.test("a write that is retried across clusters is executed at most once", () => {
  const { violation, trace, stateCount } = explore(retries());
  equal(violation, undefined, [...trace, violation].join("\n"));
  ok(stateCount > 100, `Only ${stateCount} states`);
});

for (const [mistake, expected] of Object.entries(mistakes)) {
  Deno.test(`the retry model detects ${mistake}`, () => {
    const { violation, trace } = explore(retries(mistake as Mistake));
    equal(violation, expected, [...trace, violation].join("\n"));
  });
}
