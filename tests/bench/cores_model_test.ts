import { deepEqual } from "node:assert/strict";
import { type Costs, forecast } from "./cores_model.ts";

Deno.test("forecast() finds the best split, and what is full first", () => {
  const free = { oracleMicros: 0, restMicros: 0, syncMs: 0 };
  const costs = { frontMicros: 32, soleMicros: 10, sharedMicros: 10, ...free };
  const cases: [Partial<Costs>, number, unknown[]][] = [
    [{}, 8, [6, 2, 187_500, "a front"]],
    [{ sharedMicros: 100 }, 8, [4, 1, 100_000, "a data thread"]],
    [{ restMicros: 58 }, 8, [3, 1, 80_000, "all cores"]],
    [{ syncMs: 10 }, 8, [1, 1, 25_600, "the syncs of the disk"]],
    [{ oracleMicros: 3.8, frontMicros: 54 }, 64, [14, 50, 250_000, "the oracle"]],
  ];
  for (const [given, coreCount, want] of cases) {
    deepEqual(Object.values(forecast({ ...costs, ...given }, coreCount)), want);
  }
});
