import { deepEqual, equal } from "node:assert/strict";
import { mock } from "node:test";
import { simulation } from "../../../../storage/env/buggify.ts";
import { fetchOf } from "../../../support/server/cluster_client.ts";
import { loneNode } from "../../../support/sharding/indexed_cluster.ts";

Deno.test("concurrent queries have one large document parsed at a time", async () => {
  await using cluster = await loneNode(1, { segmentSizeBytes: 1_048_576 });
  const { scheduler } = cluster.member();
  const send = fetchOf(cluster);
  const body = JSON.stringify({ pad: "x".repeat(100_000), n: 1 });
  const headers = { "content-type": "application/json" };
  await scheduler.until(send("http://localhost/v1/kv/a", { method: "PUT", headers, body }));

  const events: string[] = [];
  const spy = mock.method(
    JSON,
    "parse",
    new Proxy(JSON.parse, {
      apply(parse, self, [text]): unknown {
        if (text !== body) return parse.call(self, text);
        events.push("parse");
        return {
          get n(): number {
            if (events.at(-1) !== "use") events.push("use");
            return 1;
          },
        };
      },
    }),
  );
  using _ = {
    [Symbol.dispose](): void {
      spy.mock.restore();
      delete simulation.takesRareWay;
    },
  };
  simulation.takesRareWay = (point) => point === "apply_interrupted";
  const responses = await scheduler.until(
    Promise.all([1, 2, 3].map(() => send("http://localhost/v1/kv?where=n>0&keys_only"))),
  );
  for (const response of responses) equal((await response.json()).entries.length, 1);
  deepEqual(events, ["parse", "use", "parse", "use", "parse", "use"]);
});
