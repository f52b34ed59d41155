import { equal } from "node:assert/strict";
import { explore } from "../shards/explore.ts";
import { type Mistake, reuse } from "./reuse.ts";

Deno.test("reuse() holds when a removal names the version of the closed record", () => {
  const { violation, trace } = explore(reuse());
  equal(violation, undefined, [...trace, violation].join("\n"));
});

const mistakes: [string, Mistake, string][] = [
  ["a removal has no condition", "unconditional", "an open lease is removed"],
  ["a removal accepts any closed record", "any_closed_record", "a key outlives its lease"],
  ["the members are read before the record", "members_read_first", "a key outlives its lease"],
];

for (const [about, mistake, expected] of mistakes) {
  Deno.test(`reuse() breaks if ${about}`, () => {
    equal(explore(reuse(mistake)).violation, expected);
  });
}
