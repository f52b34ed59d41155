import { deepEqual } from "node:assert/strict";
import { numbersTo } from "../../support/share.ts";
import { shrink } from "./shrink.ts";
import type { Step } from "./step.ts";

Deno.test("shrink() keeps only the steps and list items that a failure needs", async () => {
  const steps: Step[] = numbersTo(100).map((id) => ({
    id,
    operation: "runTransaction",
    method: "POST",
    path: "/v1/txn",
    headers: { Accept: "*/*" },
    body: { reads: [`a${id}`, `b${id}`, `c${id}`] },
  }));
  const short = await shrink(
    steps,
    (some) => Promise.resolve(/b17.*c62/.test(JSON.stringify(some))),
  );
  deepEqual(short.map(({ headers, body }) => [headers, body]), [
    [{}, { reads: ["b17"] }],
    [{}, { reads: ["c62"] }],
  ]);
});
