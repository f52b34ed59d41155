/**
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { RouteMeter } from "../../../server/telemetry/route_meter.ts";

Deno.test("RouteMeter counts answers by class, and their durations", () => {
  const meter = new RouteMeter(0);
  meter.observe(200, 0.1);
  meter.observe(404, 0.2);
  meter.observe(503, 1_000);
  deepEqual(meter.countsByClass(), { "2xx": 1, "4xx": 1, "5xx": 1 });
  const { bucketCounts, longestMs } = meter.durations.statistics();
  deepEqual([bucketCounts[0], bucketCounts[1], longestMs], [1, 1, 1_000]);
});
