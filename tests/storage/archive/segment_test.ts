import { deepEqual, equal, ok } from "node:assert/strict";
import {
  findRoute,
  parseSegmentName,
  parseVersionName,
  type Segment,
  segmentName,
  segmentsIn,
  versionName,
} from "../../../storage/archive/segment.ts";
import * as fc from "../../support/fast_check.ts";

const log = (from: number, to: number): Segment => ({ folder: "p/", from, to, job: undefined });
const backup = (from: number, to: number): Segment => ({ folder: "p/", from, to, job: "a1" });

Deno.test("versionName() sorts as versions do, and is read back", async () => {
  const version = fc.integer({ min: 1_000_000_000_000_000, max: 8_000_000_000_000_000 });
  await fc.assert(fc.property(version, version, (left, right) => {
    equal(parseVersionName(versionName(left)), left);
    equal(versionName(left) < versionName(right), left < right);
  }));
  equal(versionName(Date.UTC(2026, 11, 17, 14, 5, 7) * 1_000 + 123_456), "20261217T140507.123456");
  equal(parseVersionName("0"), 0);
});

Deno.test("parseSegmentName() reads what segmentName() writes, and nothing else", () => {
  const to = Date.UTC(2026, 0, 2) * 1_000 + 3;
  deepEqual(parseSegmentName(segmentName(log(to - 9, to)))?.segment, log(to - 9, to));
  const manifest = `${segmentName(backup(0, to))}manifest.json`;
  deepEqual(parseSegmentName(manifest), { segment: backup(0, to), part: "manifest.json" });
  for (
    const name of ["p/past.json", "p/point/x", `${segmentName(log(0, to))}.part`, "log/1-0.sst"]
  ) {
    equal(parseSegmentName(name), undefined, name);
  }
  deepEqual(segmentsIn([manifest, segmentName(log(0, to)), `${segmentName(backup(0, to))}x.sst`]), [
    backup(0, to),
    log(0, to),
  ]);
});

Deno.test("findRoute() takes the piece that gets farthest, and cuts only the log", () => {
  const segments = [backup(0, 10), log(8, 12), log(12, 20), backup(10, 18), log(25, 30)];
  deepEqual(findRoute(segments, { from: 0, to: 18 }), {
    steps: [backup(0, 10), backup(10, 18)],
    reached: 18,
  });
  deepEqual(findRoute(segments, { from: 0, to: 15 }).steps, [
    backup(0, 10),
    log(8, 12),
    log(12, 20),
  ]);
  equal(findRoute(segments, { from: 0, to: 30 }).reached, 20, "there is a gap behind 20");
  equal(findRoute(segments, { from: 0, to: 9 }).reached, 0, "a backup is not cut");
});

Deno.test("findRoute() begins with a full backup, and never goes on with one", () => {
  const { steps } = findRoute([backup(0, 10), backup(0, 20), log(10, 15)], { from: 12, to: 20 });
  deepEqual(steps, [log(10, 15)]);
});

Deno.test("findRoute() reaches all that any other way reaches", async () => {
  const segment = fc.tuple(fc.nat(12), fc.integer({ min: 1, max: 5 }), fc.boolean())
    .map(([from, length, isLog]) => (isLog ? log : backup)(from, from + length));
  await fc.assert(fc.property(fc.array(segment, { maxLength: 8 }), fc.nat(16), (segments, to) => {
    const reachable = new Set([0]);
    for (let isNew = true; isNew;) {
      isNew = false;
      for (const { from, to: end, job } of segments) {
        for (const at of [...reachable]) {
          const isUsable = from <= at && (job === undefined || from > 0 || at === 0);
          const next = job === undefined ? Math.min(end, to) : end;
          if (!isUsable || next <= at || next > to || reachable.has(next)) continue;
          reachable.add(next);
          isNew = true;
        }
      }
    }
    const { reached } = findRoute(segments, { from: 0, to });
    ok(reachable.has(reached));
    equal(reached, Math.max(...reachable));
  }));
});

Deno.test("findRoute() looks at each piece once, however long the way is", () => {
  let lookCount = 0;
  const segments = Array.from({ length: 1_000 }, (_, place) => ({
    ...log(place, place + 1),
    get to() {
      lookCount++;
      return place + 1;
    },
  }));
  equal(findRoute(segments, { from: 0, to: 1_000 }).steps.length, 1_000);
  ok(lookCount <= 3_000, String(lookCount));
});
