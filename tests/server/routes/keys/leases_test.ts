import { equal } from "node:assert/strict";
import { harness, problem } from "../../../support/server/harness.ts";

Deno.test("A renewal is served when no request slot is free", async () => {
  const h = harness({ requestCountMax: 0 });
  const done = { outcome: "done", id: "0".repeat(24), ttlMs: 1_000, owner: "" } as const;
  Object.assign(h.database, { lease: () => Promise.resolve(done) });
  await problem(await h.send("GET", `/v1/leases/${done.id}`), 429, "overloaded");
  equal((await h.send("PUT", `/v1/leases/${done.id}`)).status, 200);
});
