import { equal, ok } from "node:assert/strict";
import { harness, put } from "../harness.ts";
import { message } from "../kv_connect/kv_client.ts";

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
  Deno.test(`timeSlices() lets others run between the reads of ${path}`, async () => {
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
