import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { parseCondition } from "../../../../sharding/shard/documents/language.ts";
import { type Lane, restOf, runQuery, StepQueue } from "../../../../sharding/shard/query/run.ts";
import type { StepResult } from "../../../../sharding/shard/query/step_messages.ts";
import { SeededRandom } from "../../../../storage/env/mod.ts";
import { jsonEntry, laneOver, stillClock as clock } from "./lanes.ts";

const options = {
  ...{ query: { where: [parseCondition("a=1")], order: [] }, at: 1, after: undefined },
  ...{ limit: 5, sizeBytesMax: 1_000, examinedCountMax: Infinity, deadlineMs: Infinity },
};

Deno.test("runQuery() leaves no match out, however uneven its lanes are and wherever it stops", async () => {
  const random = new SeededRandom(1);
  for (let count = 0; count < 100; count++) {
    const all = Array.from({ length: 40 }, (_, at) => ({
      entry: jsonEntry(`k${at + 10}`, { a: random.below(3) }),
      lane: Math.min(2, random.below(9)),
    }));
    const lanes = [0, 1, 2].map((place): Lane => {
      const lane = laneOver(all.filter(({ lane }) => lane === place).map(({ entry }) => entry));
      return (step) => lane({ ...step, examinedCountMax: 1 + random.below(4) });
    });
    const isReverse = count % 2 === 1;
    const asked = { ...options, reverse: isReverse, examinedCountMax: 1 + random.below(30) };
    const keys: string[] = [];
    for (let last: string | undefined, hasMore = true; hasMore;) {
      const found = await runQuery(restOf({}, { last, isReverse }), asked, { lanes, clock });
      keys.push(...found.entries.map(({ key }) => key));
      if (found.hasMore && found.stoppedBy === undefined) equal(found.entries.length, 5);
      [last, hasMore] = [found.reached ?? keys.at(-1), found.hasMore];
    }
    const wanted = all.filter(({ entry }) => entry.bytes.includes(0x31)).map(({ entry }) =>
      entry.key
    );
    deepEqual(keys, isReverse ? wanted.reverse() : wanted);
  }
});

Deno.test("runQuery() stops at long values of groups, tells its memory, and ends when told", async () => {
  const lanes = [laneOver([..."abcdefgh"].map((key) => jsonEntry(key, { a: key.repeat(600) })))];
  const groups = { ...options, query: { where: [], order: [], group: ["a"] }, limit: 0 };
  const sizes: number[] = [];
  const onStep = (sizeBytes: number) => void sizes.push(sizeBytes);
  const { stoppedBy, examinedCount } = await runQuery({}, { ...groups, onStep }, { lanes, clock });
  deepEqual([stoppedBy, examinedCount], ["groups", 2]);
  ok(sizes[0] > 1_200);
  const end = () => {
    throw new RangeError("Enough");
  };
  await rejects(runQuery({}, { ...options, onStep: end }, { lanes, clock }), RangeError);
});

Deno.test("StepQueue runs four steps at a time, and none after its deadline", async () => {
  const queue = new StepQueue({ monotonicMs: () => 5, defer: (run) => run() });
  const { promise, resolve } = Promise.withResolvers<StepResult>();
  let begunCount = 0;
  const step = () => (begunCount++, promise);
  const ends = Promise.allSettled([9, 9, 9, 9, 1, 9].map((endMs) => queue.run(endMs, step)));
  equal(begunCount, 4);
  resolve({} as StepResult);
  equal((await ends).findIndex(({ status }) => status === "rejected"), 4);
  equal(begunCount, 5);
});

Deno.test("StepQueue starts up to 16 steps that wait for the disk, and resumes four at a time", async () => {
  const queue = new StepQueue({ monotonicMs: () => 5, defer: (run) => run() });
  const [disk, work] = [Promise.withResolvers<void>(), Promise.withResolvers<StepResult>()];
  const settle = () => new Promise((resolve) => setImmediate(resolve));
  let [startedCount, resumedCount] = [0, 0];
  const ends = Promise.allSettled(
    Array.from({ length: 40 }, (_, at) =>
      queue.run(9, async (suspend) => {
        startedCount++;
        await suspend(at < 20 ? disk.promise : Promise.reject(new Error("Timed out")));
        resumedCount++;
        return await work.promise;
      })),
  );
  await settle();
  deepEqual([startedCount, resumedCount], [16, 0]);
  disk.resolve();
  await settle();
  deepEqual([startedCount, resumedCount], [16, 4]);
  work.resolve({} as StepResult);
  await ends;
  deepEqual([startedCount, resumedCount], [40, 20]);
});
