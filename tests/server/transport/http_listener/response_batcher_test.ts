import { equal, ok } from "node:assert/strict";
import { ResponseBatcher } from "../../../../server/transport/http_listener/response_batcher.ts";

/** Returns a function that runs iterations of so many responses, checks their delivery, and counts the delayed ones. */
function newLoop(): (iterationCount: number, responseCount: number) => Promise<number> {
  const deferred: (() => void)[] = [];
  const batcher = new ResponseBatcher((run) => deferred.push(run));
  return async (iterationCount, responseCount) => {
    let delayedCount = 0;
    for (let iteration = 0; iteration < iterationCount; iteration++) {
      const responses = Array.from({ length: responseCount }, () => new Response());
      const results = responses.map((response) => batcher.add(response));
      ok(deferred.length <= 1);
      deferred.pop()?.();
      for (const [at, result] of results.entries()) equal(await result, responses[at]);
      delayedCount += results.filter((result) => result instanceof Promise).length;
    }
    return delayedCount;
  };
}

Deno.test("ResponseBatcher batches concurrent clients, and stops for a single one", async () => {
  const run = newLoop();
  await run(20, 30);
  equal(await run(10, 30), 300);
  await run(20, 1);
  equal(await run(650, 1), 10);
});

Deno.test("ResponseBatcher bounds a batch", async () => {
  equal(await newLoop()(1, 1_000), 256);
});

Deno.test("ResponseBatcher does not delay an asynchronous response further", () => {
  const batcher = new ResponseBatcher(() => {});
  const response = Promise.resolve(new Response());
  for (let count = 0; count < 200; count++) equal(batcher.add(response), response);
});
