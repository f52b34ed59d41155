import { equal, match } from "node:assert/strict";
import { harness } from "../../support/server/harness.ts";

Deno.test("an unknown parameter or field is answered with its real spelling", async () => {
  const h = harness();
  const set = { op: "set", key: "a", value: 1, keep_ttl: true };
  for (
    const [response, ending] of [
      [h.send("POST", "/v1/queue/q?jobId=1", { body: "a" }), "; did you mean job_id?"],
      [h.send("PUT", "/v1/kv/a?keepTtl", { body: "a" }), "; did you mean keep_ttl?"],
      [h.send("GET", "/v1/kv?Keys-Only"), "; did you mean keys_only?"],
      [h.send("GET", "/v1/kv?where%5B%5D=a"), "; did you mean where?"],
      [h.send("GET", "/v1/kv?colour"), ""],
      [h.post("/v1/txn", { mutations: [set] }), "; did you mean keepTtl?"],
    ] as const
  ) {
    const { detail } = await (await response).json();
    equal(detail.split(/there is no such (?:parameter|field)/)[1], ending);
  }
});

Deno.test("the error for an unknown op lists the queue operations too", async () => {
  const h = harness();
  const unknown = [{ op: "push", key: "a" }];
  const { detail } = await (await h.post("/v1/txn", { mutations: unknown })).json();
  match(detail, /set, .*, enqueue, ack or cancel$/);
  const { results } = await (await h.post("/v1/batch", { operations: unknown })).json();
  match(results[0].detail, /get, .* or enqueue$/);
});
