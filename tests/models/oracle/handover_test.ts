import { equal } from "node:assert/strict";
import { isLongRun } from "../../support/share.ts";
import { explore } from "../shards/explore.ts";
import { handover, type HandoverMistake } from "./handover.ts";

Deno.test("handover() keeps versions in order and behind the time", { ignore: !isLongRun }, () => {
  const { violation, trace } = explore(handover());
  equal(violation, undefined, [...trace, violation].join("\n"));
});

const mistakes: [string, HandoverMistake, string][] = [
  ["a new leader does not wait", "no_wait", "a version is ahead of the time"],
  ["a leader goes on after its note", "note_before_step_down", "versions decrease"],
  ["a note of an earlier term counts", "note_of_any_term", "versions decrease"],
];

for (const [about, mistake, expected] of mistakes) {
  Deno.test(`handover() breaks if ${about}`, { ignore: !isLongRun }, () => {
    equal(explore(handover(mistake)).violation, expected);
  });
}
