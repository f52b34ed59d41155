import { deepEqual } from "node:assert/strict";
import { timeText, versionstampText } from "../../server/formats/times.ts";
import { SeededRandom } from "../../storage/env/mod.ts";
import { drawMoments } from "./chaos_moments.ts";

/** Draws out of the versions 0 to 99. */
function draw(count: number, pasts: Parameters<typeof drawMoments>[1]["pasts"]): number[] {
  const moments = Array.from(
    { length: 100 },
    (_, version) => ({ versionstamp: versionstampText(version), text: String(version) }),
  );
  return drawMoments(moments, { pasts, count, random: new SeededRandom(1) })
    .map(({ text }) => Number(text));
}

Deno.test("drawMoments() takes one out of each part of the run", () => {
  const drawn = draw(5, [{ from: timeText(0), gaps: [] }]);
  deepEqual(drawn.map((version) => Math.floor(version / 20)), [0, 1, 2, 3, 4]);
});

Deno.test("drawMoments() leaves out only what is before the first backup or in a gap", () => {
  const gaps = [{ from: timeText(11), to: timeText(98) }];
  deepEqual(draw(50, [{ from: timeText(10), gaps }]), [10, 11, 98, 99]);
  deepEqual(draw(50, [{ from: null, gaps: [] }]), []);
});
