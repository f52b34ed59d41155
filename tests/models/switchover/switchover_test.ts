import { equal, ok } from "node:assert/strict";
import { isSweep } from "../../support/share.ts";
import { explore } from "../shards/explore.ts";
import { type Mistake, mistakes, protocol, type Role } from "./protocol.ts";

function assertHolds(roles: readonly Role[]) {
  const { violation, trace, stateCount } = explore(protocol(roles));
  equal(violation, undefined, [...trace, violation].join("\n"));
  ok(stateCount > 100, `Only ${stateCount} states`);
}

Deno.test("a switchover is safe beside an abort", () => assertHolds(["switch", "abort"]));

Deno.test("two switchovers are safe beside two aborts", { ignore: !isSweep }, () => {
  assertHolds(["switch", "abort", "switch", "abort"]);
});

for (const [mistake, expected] of Object.entries(mistakes)) {
  Deno.test(`the switchover model detects ${mistake}`, () => {
    const { violation, trace } = explore(protocol(["switch", "abort"], mistake as Mistake));
    equal(violation, expected, [...trace, violation].join("\n"));
  });
}
