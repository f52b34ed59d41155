import { equal } from "node:assert/strict";
import { remainingMs, restoredTtlMs } from "../../../../../server/api/dashboard/core/writes.js";

const value = (expiresMs?: number) => ({
  op: "set",
  time: new Date(10).toISOString(),
  expiresAt: expiresMs && new Date(expiresMs).toISOString(),
});

Deno.test("restoredTtlMs() never makes an expiring key permanent", () => {
  equal(restoredTtlMs(value(), value(300), 100), 200);
  equal(restoredTtlMs(value(500), { op: "delete" }, 100), 400);
  equal(restoredTtlMs(value(50), { op: "expire" }, 100), 40);
  equal(restoredTtlMs(value(50), value(), 100), undefined);
  equal(remainingMs(value(50), 100), 1);
});
