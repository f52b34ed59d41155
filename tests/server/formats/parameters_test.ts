/**
 * @module
 */
import { equal, throws } from "node:assert/strict";
import { readRange } from "../../../server/formats/parameters.ts";
import * as fc from "../../support/fast_check.ts";

// A small alphabet, so that keys and bounds meet.
const key = fc.array(fc.constantFrom("\0", "a", "b", "\xfe", "\xff"), { maxLength: 4 })
  .map((characters) => characters.join(""));
const maybe = fc.option(key, { nil: undefined });

Deno.test("readRange() holds exactly the keys that prefix, start and end allow, in order", async () => {
  await fc.assert(
    fc.property(maybe, maybe, maybe, key, (prefix, start, end, probe) => {
      const range = readRange({ prefix, start, end });
      const isInside = probe >= (range.start ?? "") &&
        (range.end === undefined || probe < range.end);
      const want = probe.startsWith(prefix ?? "") && probe >= (start ?? "") &&
        (end === undefined || probe < end);
      equal(isInside, want, JSON.stringify({ prefix, start, end, probe, range }));
      equal(range.end === undefined || (range.start ?? "") <= range.end, true);
    }),
    { numRuns: 2_000 },
  );
});

Deno.test("readRange() refuses a bound that is too long, by its name", () => {
  equal(readRange({ start: "k".repeat(2_049) }).start?.length, 2_049);
  const wrong = { prefix: 2_049, start: 2_050, end: 2_050 };
  for (const [parameter, length] of Object.entries(wrong)) {
    throws(() => readRange({ [parameter]: "k".repeat(length) }), {
      code: "key_too_large",
      details: { parameter, limit: length - 1 },
    });
  }
});
