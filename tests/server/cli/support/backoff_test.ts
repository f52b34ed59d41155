import { deepEqual, equal, rejects } from "node:assert/strict";
import { backoffMs } from "../../../../server/cli/support/backoff.ts";
import { ServerCalls } from "../../../../server/cli/support/server_calls.ts";
import { ManualClock } from "../../../support/manual_clock.ts";

Deno.test("backoffMs() doubles up to a bound, with jitter, on top of Retry-After", () => {
  for (const [failureCount, boundMs] of [[1, 100], [3, 400], [5_000, 5_000]]) {
    const quarter = () => Math.floor(4 * (backoffMs(failureCount, 2) - 2_000) / boundMs);
    deepEqual(new Set(Array.from({ length: 200 }, quarter)), new Set([2, 3]));
  }
});

Deno.test("a bulk command waits out 429s and says so once, while other commands fail", async () => {
  let count = 0;
  const shed = { status: 429, headers: { "retry-after": "3" } };
  await using server = Deno.serve(
    { port: 0, hostname: "127.0.0.1", onListen() {} },
    () =>
      ++count <= 4
        ? Response.json({ code: "overloaded", detail: "busy" }, shed)
        : Response.json({ count }),
  );
  const client = new ServerCalls({ url: `http://127.0.0.1:${server.addr.port}` });
  await rejects(client.json("/v1/kv"), { code: "overloaded" });
  const notices: string[] = [];
  const sleptSeconds: number[] = [];
  const clock = new ManualClock();
  clock.sleep = (delayMs) => Promise.resolve(void sleptSeconds.push(Math.floor(delayMs / 1_000)));
  client.retryOverload({ writeError: (text) => void notices.push(text) }, clock);
  equal((await client.json("/v1/kv")).count, 5);
  deepEqual(sleptSeconds, [3, 3, 3]);
  deepEqual(notices, ["the server is overloaded, retrying: busy\n"]);
});
