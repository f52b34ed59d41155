import { deepEqual, equal, match } from "node:assert/strict";
import { withNode, withStub } from "../harness.ts";

Deno.test("split and merge change the shards of a node that serves, and lose no key", async () => {
  await withNode(async (run) => {
    await run(["put", "a", "1"]);
    const dry = await run(["split", "1", "--dry-run"]);
    match(dry.stdout, /^would copy .* into 00000000-7fffffff and 80000000-ffffffff\n$/);
    const split = await run(["split", "1", "--at", "40000000"]);
    equal(split.stdout, "done\nshard 2  00000000-3fffffff\nshard 3  40000000-ffffffff\n");
    match((await run(["locate", "a"])).stdout, /^shard 2, /);
    match(
      (await run(["split", "1"])).stderr,
      /There is no shard 1; the shards in hash order are 2, 3/,
    );
    match((await run(["merge", "2", "2"])).stderr, /not adjacent/);
    match((await run(["split", "--cancel"])).stderr, /No shard is being split or merged/);
    equal((await run(["merge", "3", "2"])).stdout, "done\nshard 4  00000000-ffffffff\n");
    match((await run(["get", "a"])).stdout, /^1\n?$/);
    match((await run(["events"])).stdout, /the merge of shards 2 and 3 is done/);
  });
});

const shard = { id: 1, start: 0, end: 2 ** 32, sizeBytes: 2_048, replicas: [], putsPerSecond: 0 };
const ranges = [{ start: 0, end: 2 ** 31 }, { start: 2 ** 31, end: 2 ** 32 }];

Deno.test("split fails with the reason if the job is given up", async () => {
  const reason = "the split of shard 1 is given up: the disk is full";
  const events = [{ sequence: 7, kind: "split", outcome: "aborted", reason }];
  await withStub(() => Response.json({ ranges, events, shards: [shard] }), async (run, sent) => {
    const { stderr } = await run(["split", "1"]);
    match(stderr, /is given up: the disk is full/);
    equal(sent.at(-1)?.path, "/v1/events?limit=1000&after=7");
  });
});

Deno.test("split and merge send nothing if they are used wrongly", async () => {
  await withStub(() => Response.json({}), async (run, sent) => {
    match((await run(["split"])).stderr, /specify a shard/);
    match((await run(["merge", "1"])).stderr, /specify two shards/);
    match((await run(["split", "1", "--cancel"])).stderr, /cannot be combined with shard IDs/);
    match((await run(["split", "1", "--at", "8"])).stderr, /eight hex digits/);
    deepEqual(sent, []);
  });
});

Deno.test("shards tells of a split that is under way", async () => {
  const job = { kind: "split", into: [2, 3], copiedBytes: 1_024 };
  const answer = { count: 1, shards: [{ ...shard, state: "ok", job }] };
  await withStub(() => Response.json(answer), async (run) => {
    match(
      (await run(["shards"])).stdout,
      /\nsplit of 1 into 2 and 3: 1\.00 KiB of about 2\.00 KiB/,
    );
  });
});
