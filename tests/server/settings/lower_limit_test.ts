/**
 * What was accepted under a larger `valueSizeMax` keeps working after an operator has lowered it.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { RunningNode } from "./running_node.ts";

const payload = "x".repeat(3_000);

for (const shards of [1, 2]) {
  Deno.test(`a job above a lowered limit is still delivered, with ${shards} shards`, async () => {
    await using node = await RunningNode.start({ shards });
    const post = async (path: string, body?: unknown) => {
      const { status, text } = await node.call("POST", path, body);
      ok(status < 300, `${path}: ${text}`);
      return text === "" ? undefined : JSON.parse(text);
    };
    await node.put("large", payload);
    // The first queue is the control.
    for (const [queue, limit] of [["same", "4KiB"], ["lowered", "1KiB"]]) {
      await node.run("cluster-settings --value-size-max 4KiB");
      await post(`/v1/queue/${queue}?attempts=2`, payload);
      await post(`/v1/queue/${queue}?job_id=second`, payload);
      await node.run(`cluster-settings --value-size-max ${limit}`);
      const take = () => post(`/v1/queue/${queue}/take`);
      const [first, second] = [await take(), await take()];
      deepEqual([first.value, second.value, second.jobId], [payload, payload, "second"]);

      // The terms survive the moves: the second attempt is the last.
      const release = ({ id }: { id: string }) =>
        post(`/v1/queues/${queue}/release`, { id, delay: 0, reason: "failed" });
      await release(first);
      await release(await take());
      equal(await take(), undefined);
    }
    const stored = await post("/v1/txn", { reads: ["large"] });
    ok(JSON.stringify(stored).includes(payload));
    const batch = await post("/v1/batch", { operations: [{ op: "get", key: "large" }] });
    ok(JSON.stringify(batch).includes(payload));
    equal(await node.status("POST", "/v1/queue/lowered", payload), 413);
  });
}
