import { deepEqual, equal } from "node:assert/strict";
import { checkIndexes } from "../../../../sharding/shard/maintenance/check.ts";
import { spanOf, type SpanReader } from "../../../../sharding/shard/maintenance/claim_check.ts";
import { createUnique, putUser, UniqueShard } from "../../../support/sharding/unique_users.ts";

/** Returns a replica whose index was declared whole, though only `u/a` has taken its claim. */
function spoiled(values: object = { a: 1, b: 1, c: 2, d: null }): UniqueShard {
  const shard = new UniqueShard();
  for (const [name, v] of Object.entries(values)) {
    shard.run(putUser(name, v));
  }
  shard.run(createUnique);
  shard.step({ kind: "claim", notes: [shard.noteOf("taker", "u/a")] });
  shard.step(shard.nextStep(10));
  const end = { prefix: "u/", fields: "v", indexVersion: shard.declared.version };
  shard.run({ kind: "declare", declaration: { action: "end_build", ...end } });
  return shard;
}

async function faultsOf({ replica }: UniqueShard, read: SpanReader): Promise<string[]> {
  const clock = { monotonicMs: () => 0, yield: () => Promise.resolve() };
  return (await checkIndexes([replica], clock, read)).faults.map(({ kind, key }) =>
    `${kind} ${key}`
  );
}

Deno.test("checkIndexes() finds two holders, and a holder without its claim", async () => {
  const shard = spoiled();
  const faults = await faultsOf(shard, (key) => Promise.resolve(spanOf(shard.replica, key)));
  deepEqual(faults, ["duplicate u/b", "unclaimed u/c"]);
});

Deno.test("checkIndexes() blames no key for a shard that is behind, ahead or not there", async () => {
  const shard = spoiled();
  const { wholeVersion } = shard.declared;
  const ahead = shard.replica.closedVersion + 1;
  const spans = [
    { since: 0, through: wholeVersion - 1 },
    { since: ahead, through: ahead },
    undefined,
  ];
  for (const span of spans) deepEqual(await faultsOf(shard, () => Promise.resolve(span)), []);
});

Deno.test("checkIndexes() reads a bounded number of claims at once, and all of them", async () => {
  const many = (first: number) => Array.from({ length: 100 }, (_, at) => first + at);
  const shard = spoiled({ a: 0, b: many(100), c: many(200) });
  let [readCount, runningCount, peakCount] = [0, 0, 0];
  const faults = await faultsOf(shard, async (key) => {
    readCount++;
    peakCount = Math.max(peakCount, ++runningCount);
    await Promise.resolve();
    runningCount--;
    return spanOf(shard.replica, key);
  });
  deepEqual([peakCount, readCount], [64, 201]);
  equal(faults[0], "unclaimed u/b");
});
