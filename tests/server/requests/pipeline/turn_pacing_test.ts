import { deepEqual } from "node:assert/strict";
import { harness } from "../../../support/server/harness.ts";

Deno.test("a route without admission control waits for the next turn once this one is spent, unless it is a probe", async () => {
  const h = harness();
  const waited: string[] = [];
  for (const isSpent of [false, true]) {
    Object.assign(h.clock, { isTurnSpent: () => isSpent });
    for (const path of ["/openapi.json", "/metrics", "/v1/cluster", "/livez", "/v1/kv/a"]) {
      h.clock.yield = () => Promise.resolve(void waited.push(path));
      await (await h.send("GET", path)).bytes();
    }
  }
  deepEqual(waited, ["/openapi.json", "/metrics", "/v1/cluster"]);
});
