import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { memory } from "../../../client/memory.ts";
import { connect } from "../../../client/mod.ts";
import { overloadDelayMs, retryAfterSeconds } from "../../../client/core/time.ts";

Deno.test("a time without its unit is refused, and so is a call after the end", async () => {
  const db = connect("http://test", { fetch: memory() });
  const bare = { timeout: "30" } as unknown as { timeout: "30s" };
  await rejects(db.get("a", bare), { code: "invalid" });
  await rejects(db.lock("a", () => {}, { lease: "1x" as "1s" }), { code: "invalid" });
  await db[Symbol.asyncDispose]();
  await rejects(db.get("a"), { code: "invalid" });
});

Deno.test("retryAfterSeconds() reads seconds and dates, and ignores anything else", () => {
  const headers = ["3", null, "", "-1", "soon", new Date(0).toUTCString()];
  deepEqual(headers.map(retryAfterSeconds), [3, 0, 0, 0, 0, 0]);
  const tomorrow = new Date(Date.now() + 86_400_000).toUTCString();
  equal(Math.round(retryAfterSeconds(tomorrow) / 3_600), 24);
});

Deno.test("overloadDelayMs() spreads retries further each round, and leaves time for the attempt", () => {
  const cases = [[0, 1e6, 500], [2, 1e6, 2_000], [2_000, 1e6, 8_000], [9, 3_000, 1_000]];
  for (const [roundCount, leftMs, spreadMs] of cases) {
    const shares = Array.from(
      { length: 200 },
      () => (overloadDelayMs(1_000, { roundCount, leftMs }) - 1_000) / spreadMs,
    );
    deepEqual(new Set(shares.map((share) => Math.floor(2 * share))), new Set([0, 1]));
  }
  ok(overloadDelayMs(1_000, { roundCount: 0, leftMs: 1_050 }) > 1_050);
});
