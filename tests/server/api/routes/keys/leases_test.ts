import { equal } from "node:assert/strict";
import { harness, problem } from "../../../../support/server/harness.ts";

Deno.test("A renewal is served when no request slot is free", async () => {
  const h = harness({ requestCountMax: 1 });
  const done = { outcome: "done", id: "0".repeat(24), ttlMs: 1_000, owner: "" } as const;
  const [started, released] = [Promise.withResolvers<void>(), Promise.withResolvers<typeof done>()];
  Object.assign(h.database, {
    lease({ op }: { readonly op: string }) {
      started.resolve();
      return op === "renew" ? Promise.resolve(done) : released.promise;
    },
  });
  const path = `/v1/leases/${done.id}`;
  const holding = h.send("GET", path);
  await started.promise;
  await problem(await h.send("GET", path), 429, "overloaded");
  equal((await h.send("PUT", path)).status, 200);
  released.resolve(done);
  equal((await holding).status, 200);
});
