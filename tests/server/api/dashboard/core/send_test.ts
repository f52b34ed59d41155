import { deepEqual, equal, notEqual, rejects } from "node:assert/strict";
import { send } from "../../../../../server/api/dashboard/core/send.js";

const lost = "lost";
const problem = (status: number, code: string) => Response.json({ status, code }, { status });

/** Answers the requests of `run` in order, without the pauses, and returns their idempotency keys. */
async function keysOf(answers: (Response | typeof lost)[], run: () => Promise<unknown>) {
  const { fetch, setTimeout } = globalThis, { timeout } = AbortSignal;
  const keys: string[] = [];
  AbortSignal.timeout = () => new AbortController().signal;
  Object.assign(globalThis, {
    setTimeout: (next: () => void) => queueMicrotask(next),
    fetch(_url: string, { headers }: { headers: Record<string, string> }) {
      keys.push(headers["idempotency-key"]);
      const answer = answers.shift();
      return answer === lost ? Promise.reject(new TypeError("lost")) : Promise.resolve(answer);
    },
  });
  try {
    await run();
  } finally {
    Object.assign(globalThis, { fetch, setTimeout });
    AbortSignal.timeout = timeout;
  }
  equal(answers.length, 0);
  return keys;
}

Deno.test("send() resends a write with its key while the outcome is unknown", async () => {
  const answers = [problem(504, "outcome_unknown"), problem(503, "no_leader"), Response.json(7)];
  const keys = await keysOf([lost, ...answers], async () => equal(await send("/a"), 7));
  equal(new Set(keys).size, 1);
});

Deno.test("send() reports a refusal at once, and gives the next write another key", async () => {
  const keys = await keysOf([problem(429, "overloaded"), Response.json(7)], async () => {
    await rejects(send("/a"), { code: "overloaded" });
    await send("/a");
  });
  notEqual(keys[0], keys[1]);
});

Deno.test("send() keeps the key of an unconfirmed write only for the same request", async () => {
  for (const [json, isSame] of [[1, true], [2, false]] as const) {
    const answers = [problem(503, "no_leader"), Response.json(7), Response.json(7)];
    const keys = await keysOf([lost, lost, lost, ...answers], async () => {
      await rejects(send("/a", { json: 1 }), { code: "outcome_unknown" });
      await send("/a", { json });
      await send("/a", { json });
    });
    deepEqual([keys[4] === keys[0], keys[5] === keys[4]], [isSame, false]);
  }
});
