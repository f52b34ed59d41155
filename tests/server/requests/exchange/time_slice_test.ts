import { equal, ok, rejects } from "node:assert/strict";
import type { Exchange } from "../../../../server/requests/exchange/exchange.ts";
import { clientCheck } from "../../../../server/requests/exchange/client_check.ts";
import { simulation } from "../../../../storage/env/buggify.ts";
import { putText } from "../../../support/sharding/entry_building.ts";
import { commit } from "../../../sharding/router/placed_cluster.ts";
import { loneNode } from "../../../support/sharding/indexed_cluster.ts";
import { harness, put } from "../../../support/server/harness.ts";
import { message } from "../../api/kv_connect/kv_client.ts";

const loops = [
  { prefix: "jobs/0", method: "POST", path: "/v1/queue/jobs/take" },
  { prefix: "a", method: "GET", path: "/v1/kv?delimiter=/" },
  {
    prefix: "$",
    method: "POST",
    path: "/v2/snapshot_read",
    body: message([1, message([2, "\xff"], [3, 1])]),
  },
];

for (const { prefix, method, path, body } of loops) {
  Deno.test(`Other work runs between the reads of ${path}`, async () => {
    const h = harness();
    for (let at = 0; at < 40; at++) await put(h, prefix + at, "1");
    const steps: string[] = [];
    const scan = h.database.scan.bind(h.database);
    h.database.scan = (range, options) => {
      steps.push("scan");
      h.clock.advance(3);
      return scan(range, options);
    };
    h.clock.yield = () => Promise.resolve(void steps.push("others"));
    ok((await h.send(method, path, { body })).ok);
    equal(steps.slice(0, 3).join(), "scan,others,scan");
  });
}

Deno.test("A count and a scan stop at their next pause once the client has disconnected", async () => {
  await using cluster = await loneNode(1, { segmentSizeBytes: 1_048_576 });
  await commit(cluster, putText("a", "x".repeat(20_000)));
  const { node: { database }, scheduler, soon } = cluster.member();
  const client = new AbortController();
  const context = { clock: { monotonicMs: () => 1_000 } };
  const onStep = clientCheck(
    { request: { signal: client.signal }, startedAtMs: 0, context } as Exchange,
  );
  const options = { ...soon, limit: 10, onStep };
  using _ = { [Symbol.dispose]: () => void delete simulation.takesRareWay };
  simulation.takesRareWay = (point) => point === "walk_interrupted";
  equal((await scheduler.until(database.count({}, options))).count, 1);
  client.abort();
  await rejects(scheduler.until(database.count({}, options)), { code: "request_timeout" });
  await rejects(scheduler.until(database.scan({}, options)), { code: "request_timeout" });
});
