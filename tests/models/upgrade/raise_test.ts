import { equal } from "node:assert/strict";
import { explore } from "../shards/explore.ts";
import { raise, type RaiseMistake } from "./raise.ts";

Deno.test("raise() keeps the old release out exactly once the version is raised", () => {
  const { violation, trace } = explore(raise());
  equal(violation, undefined, [...trace, violation].join("\n"));
});

const violations: Readonly<Record<RaiseMistake, string>> = {
  used_when_applied: "the old release opens a newer directory",
  used_before_sync: "the old release opens a newer directory",
  marked_when_offered: "a rollback is refused too early",
};

Deno.test("raise() needs each of its rules", () => {
  for (const [mistake, expected] of Object.entries(violations)) {
    equal(explore(raise(mistake as RaiseMistake)).violation, expected, mistake);
  }
});
