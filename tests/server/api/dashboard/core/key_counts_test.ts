import { deepEqual, equal, match } from "node:assert/strict";
import { countKeys, recountPauseMs } from "../../../../../server/api/dashboard/core/key_counts.js";

/** Counts a folder whose pages have these sizes. Returns the result and the number of requests. */
async function countPages(sizes: readonly number[]): Promise<[unknown, number]> {
  using stack = new DisposableStack();
  let requestCount = 0;
  const fetch = (url: string | URL) => {
    match(String(url), requestCount === 0 ? /&prefix=a\/$/ : /&prefix=a\/&cursor=next$/);
    return Promise.resolve(Response.json({
      count: sizes[requestCount++],
      cursor: requestCount < sizes.length ? "next" : null,
    }));
  };
  const globals = { fetch, location: { hash: "" }, sessionStorage: { getItem: () => null } };
  for (const [name, value] of Object.entries(globals)) {
    const before = Object.getOwnPropertyDescriptor(globalThis, name) ?? { value: undefined };
    stack.defer(() => void Object.defineProperty(globalThis, name, before));
    Object.defineProperty(globalThis, name, { value, configurable: true });
  }
  return [await countKeys("prefix=a/"), requestCount];
}

Deno.test("countKeys() adds up pages, and reports a lower bound once its budget is spent", async () => {
  deepEqual(await countPages([64, 436]), [{ count: 500, isLowerBound: false }, 2]);
  deepEqual(await countPages([64, 300_000, 699_936]), [{ count: 300_064, isLowerBound: true }, 2]);
  deepEqual(await countPages(Array(50).fill(64)), [{ count: 256, isLowerBound: true }, 4]);
});

Deno.test("recountPauseMs() grows with the cost of a count and the number of open folders", () => {
  equal(recountPauseMs({ tookMs: 5, isLowerBound: false, openCount: 3 }), 5_000);
  equal(recountPauseMs({ tookMs: 100, isLowerBound: false, openCount: 40 }), 200_000);
  equal(recountPauseMs({ tookMs: 500, isLowerBound: true, openCount: 1 }), 300_000);
});
