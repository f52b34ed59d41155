/**
 * Jobs whose keys are also written as plain keys, and last attempts that nobody ends.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { keySizeBytesMax } from "../../../../../server/formats/limits.ts";
import { type Harness, harness } from "../../../../support/server/harness.ts";
import { add, json, settled, take, takeAll } from "../../../../support/server/queue_client.ts";

const keyCount = async (h: Harness): Promise<number> =>
  (await json(h, "GET /v1/kv?count_only")).count;

/** Stores an item as an import does. */
async function put(h: Harness, key: string, jobId: string): Promise<void> {
  const headers = { "content-type": `text/plain;ankylo-job=${jobId}` };
  equal((await h.send("PUT", `/v1/kv/${key}`, { body: "a", headers })).status, 200);
}

Deno.test("a job that is copied to a queue with a long name makes no oversized key", async () => {
  const h = harness();
  const run = h.database.run.bind(h.database);
  let lengthMax = 0;
  h.database.run = (command, options) => {
    const mutations = command.kind === "transaction" ? command.mutations : [];
    lengthMax = Math.max(lengthMax, ...mutations.map(({ key }) => key.length));
    return run(command, options);
  };
  const id = "0000000000000001-00000001-00";
  for (const length of [989, 990, 1_500]) {
    const queue = "q".repeat(length);
    await put(h, `${queue}/${id}`, `${id}!1.0`);
    const [item] = await takeAll(h, queue);
    await json(h, `POST /v1/queues/${queue}/release`, { body: { id: item.id } });
    equal((await takeAll(h, `${queue}/dead`)).length, 1);
  }
  ok(lengthMax <= keySizeBytesMax, `${lengthMax}`);
});

Deno.test("a batch keeps the order of its operations on a running job's key", async () => {
  const h = harness();
  await add(h, "a");
  const key = `jobs/${(await take(h))?.id}`;
  const operations = [1, undefined, 2].map((value) => ({
    op: value ? "set" : "delete",
    key,
    value,
  }));
  const { results } = await json(h, "POST /v1/batch", { body: { operations } });
  deepEqual([results[1].deleted, await json(h, `GET /v1/kv/${key}`)], [true, 2]);
});

Deno.test("the marker of a last attempt that was deleted as a plain key is swept", async () => {
  const h = harness();
  await add(h, "a", "?attempts=1");
  await json(h, `DELETE /v1/kv/jobs/${(await take(h))?.id}`);
  h.clock.advance(61_000);
  await take(h);
  await settled();
  equal(await keyCount(h), 0);
});

Deno.test("dead jobs that share an ID and a serial are all delivered", async () => {
  const h = harness();
  // The serial comes from the Idempotency-Key, which a program may use again once it is forgotten.
  for (const due of ["0000000000000001", "0000000000000002"]) {
    await put(h, `jobs/${due}-0000000a-00`, "daily");
    await json(h, "POST /v1/queues/jobs/release", {
      body: { id: (await take(h))?.id, dead: true },
    });
  }
  equal((await takeAll(h, "jobs/dead")).length, 2);
});

Deno.test("more expired last attempts than one page holds are all dead", async () => {
  const h = harness();
  for (const value of "abcde") await add(h, value, "?attempts=1");
  await takeAll(h);
  const scan = h.database.scan.bind(h.database);
  h.database.scan = (range, options) => scan(range, { ...options, limit: 2 });
  h.clock.advance(31_000);
  const { ready, dead } = await json(h, "GET /v1/queue/jobs");
  deepEqual([ready, dead], [0, 5]);
});
