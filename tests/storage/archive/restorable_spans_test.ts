import { deepEqual, equal } from "node:assert/strict";
import { findRoute, type Segment } from "../../../storage/archive/segment.ts";
import { gapsOf, restorableSpansOf } from "../../../storage/archive/restorable_spans.ts";
import * as fc from "../../support/fast_check.ts";

// Guarantee: BAK-1
Deno.test("restorableSpansOf() has each version to which a route leads, and no other", async () => {
  const segment = fc.tuple(fc.nat(12), fc.integer({ min: 1, max: 5 }), fc.boolean())
    .map(([from, length, isLog]): Segment => (
      { folder: "p/", from, to: from + length, job: isLog ? undefined : "a1" }
    ));
  await fc.assert(fc.property(fc.array(segment, { maxLength: 8 }), (segments) => {
    const restorableSpans = restorableSpansOf(segments);
    for (let to = 1; to <= 18; to++) {
      const isReached = findRoute(segments, { from: 0, to }).reached === to;
      equal(
        restorableSpans.some((span) => span.from <= to && to <= span.to),
        isReached,
        `version ${to}`,
      );
    }
  }));
});

Deno.test("gapsOf() has what is missing behind the beginning of the log, and nothing before it", () => {
  const log = (from: number, to: number): Segment => ({ folder: "p/", from, to, job: undefined });
  const full = (to: number): Segment => ({ folder: "p/", from: 0, to, job: "a1" });
  const gaps = (all: Segment[]) => gapsOf(all.filter(({ job }) => !job), restorableSpansOf(all));
  deepEqual(gaps([full(5), log(7, 9), log(9, 20), full(14)]), [{ from: 5, to: 14 }]);
  deepEqual(gaps([full(5), full(14), log(12, 20), log(21, 30)]), [{ from: 20, to: 30 }]);
  deepEqual(gaps([full(5), full(8), log(7, 20)]), []);
  deepEqual([gaps([full(5), full(8)]), gaps([log(1, 5)])], [[], []]);
});
