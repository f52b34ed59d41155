import { equal } from "node:assert/strict";
import { explore } from "../shards/explore.ts";
import { finalize, type FinalizeMistake } from "./finalize.ts";

Deno.test("finalize() raises every connection, except to the old release", () => {
  const { violation, trace } = explore(finalize());
  equal(violation, undefined, [...trace, violation].join("\n"));
});

const violations: Readonly<Record<FinalizeMistake, string>> = {
  members_unchecked: "a member was not surveyed",
  join_unchecked: "a member was not surveyed",
  peer_assumed: "the old release receives the new protocol",
  response_outlives_connection: "the old release receives the new protocol",
  version_outlives_connection: "the old release receives the new protocol",
  pin_wins: "everybody waits",
  old_release_continues: "everybody waits",
};

Deno.test("finalize() needs each of its rules", () => {
  for (const [mistake, expected] of Object.entries(violations)) {
    equal(explore(finalize(mistake as FinalizeMistake)).violation, expected, mistake);
  }
});
