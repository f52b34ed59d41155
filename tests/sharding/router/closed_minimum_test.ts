import { equal, ok } from "node:assert/strict";
import { ClosedMinimum } from "../../../sharding/router/closed_minimum.ts";
import { SeededRandom } from "../../../storage/env/mod.ts";

Deno.test("ClosedMinimum is exact, and reads few of 1,024 shards per change", () => {
  const random = new SeededRandom(1);
  const versions = Array<number>(1_024).fill(1);
  let readCount = 0;
  const minimum = new ClosedMinimum(versions.map((_, place) => ({
    get closedVersion(): number {
      readCount++;
      return versions[place];
    },
  })));
  const changeCount = 5_000;
  for (let step = 1; step <= changeCount; step++) {
    const isFall = step % 1_500 === 0;
    const place = isFall ? random.below(versions.length) : step % versions.length;
    versions[place] = isFall ? 2 : step + random.below(50);
    minimum.recheck(place);
    equal(minimum.version, Math.min(...versions));
  }
  ok(readCount < 4 * changeCount, `${readCount}`);
});
