import { deepEqual } from "node:assert/strict";
import { recoveryTarget } from "../../../../../server/api/dashboard/core/recovery.js";

const at = (seconds: string): string => `2027-01-01T00:00:${seconds}Z`;
const spans = [
  { from: at("01.000500"), to: at("02.000500") },
  { from: at("04.000500"), to: at("05.000500") },
];

const targetAt = (seconds: string) =>
  recoveryTarget(Date.parse(at(seconds)) + 0.25, spans, [at("01.500123")]);

Deno.test("recoveryTarget() keeps the microseconds of the spans' edges and of backups", () => {
  deepEqual(
    ["00.000", "01.000", "01.200", "01.500", "02.000", "04.000", "09.000"].map(targetAt),
    ["01.000500", "01.000500", "01.200", "01.500123", "02.000500", "04.000500", "05.000500"]
      .map((seconds) => ({ to: at(seconds) })),
  );
});

Deno.test("recoveryTarget() offers the last time before a gap", () => {
  const expected = { to: spans[0].to, gap: { from: spans[0].to, to: spans[1].from } };
  deepEqual(["02.001", "03.999"].map(targetAt), [expected, expected]);
});
