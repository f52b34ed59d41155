import { equal, match, ok } from "node:assert/strict";
import { isSweep } from "../../support/share.ts";
import { exploreExpiry, mistakes } from "./expiry.ts";

// Guarantee: BAK-3
Deno.test("every time within an inherited window stays restorable, in any order of events", async () => {
  const { violation, expiredTimelineCount } = await exploreExpiry(isSweep ? 6 : 4);
  equal(violation, undefined);
  ok(expiredTimelineCount > 0);
});

for (const mistake of mistakes) {
  Deno.test(`the model of the recovery window detects ${mistake}`, async () => {
    match((await exploreExpiry(3, mistake)).violation ?? "", /is lost/);
  });
}
