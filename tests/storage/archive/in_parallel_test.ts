import { deepEqual, equal, rejects } from "node:assert/strict";
import { inParallel } from "../../../storage/archive/in_parallel.ts";

Deno.test("inParallel() runs every item once, and never more than allowed at a time", async () => {
  const seen: number[] = [];
  let running = 0;
  let most = 0;
  await inParallel([1, 2, 3, 4, 5, 6, 7], 3, async (item) => {
    most = Math.max(most, ++running);
    seen.push(item);
    for (let turn = 0; turn < item % 3; turn++) await Promise.resolve();
    running--;
  });
  deepEqual(seen.sort(), [1, 2, 3, 4, 5, 6, 7]);
  equal(most, 3);
});

Deno.test("inParallel() begins nothing after a failure, and rejects once all have ended", async () => {
  const ended: number[] = [];
  const run = async (item: number) => {
    await Promise.resolve();
    if (item === 1) throw new Error("first");
    await Promise.resolve();
    ended.push(item);
  };
  await rejects(inParallel([1, 2, 3, 4, 5], 2, run), { message: "first" });
  deepEqual(ended, [2]);
});
