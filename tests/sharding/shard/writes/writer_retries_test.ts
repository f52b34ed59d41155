import { deepEqual, equal } from "node:assert/strict";
import { NodeServingGate } from "../../../../server/node/serving_gate.ts";
import { RequestError } from "../../../../server/formats/errors.ts";
import type { BatchOperation, Command } from "../../../../sharding/shard/api/database.ts";
import { ShardError } from "../../../../sharding/shard/model/errors.ts";
import { StorageError } from "../../../../storage/mod.ts";
import { Sites } from "../../../sim/switchover/sites.ts";
import { identity } from "../../../support/sharding/entry_building.ts";
import { withoutBatchCommands } from "../../../support/sharding/unbatched.ts";

Deno.test("a cross-shard transaction that is repeated after a repair applies once", async () => {
  const sites = new Sites(1);
  await sites.run(async () => {
    const site = await sites.open("east", { nodeCount: 1, shardCount: 2, isArchiving: false });
    await sites.clock.sleep(10_000);
    const [{ node, clock }] = site.members.values();
    const options = { deadlineMs: clock.monotonicMs() + 60_000 };
    const damage = new StorageError("corruption", "Cannot read the idempotency record");
    node.parts.shards[0].repair.mend = (error) => Promise.resolve(error === damage);

    // An attempt commits without its coordinator's knowledge, which then fails to look up the result.
    const { run } = NodeServingGate.prototype;
    using stack = new DisposableStack();
    stack.defer(() => void (NodeServingGate.prototype.run = run));
    let attemptCount = 0;
    NodeServingGate.prototype.run = async function (offer, options) {
      const result = await run.call(this, offer, options);
      if (++attemptCount === 1) throw damage;
      return result;
    };

    const mutations = [..."abcdefgh"].map((key) => ({ op: "add", key, operand: 1 }) as const);
    await node.database.run({ kind: "transaction", checks: [], mutations, reads: [] }, options);
    equal(attemptCount, 2);
    const { value } = await node.database.get("a", options);
    equal(new TextDecoder().decode(value?.bytes), "1");
  });
});

for (const isBatched of [false, true]) {
  Deno.test(`a refused write does not hide the recorded result of the next one on its key: ${isBatched ? "with" : "without"} batch commands`, async () => {
    using _ = isBatched ? undefined : withoutBatchCommands();
    const sites = new Sites(1);
    await sites.run(async () => {
      const site = await sites.open("east", { nodeCount: 1, isArchiving: false });
      await sites.clock.sleep(10_000);
      const [{ node, clock }] = site.members.values();
      const value = { bytes: new Uint8Array(1), contentType: "application/octet-stream" };
      const operations: BatchOperation[] = [
        { op: "delete", key: "other" },
        { op: "set", key: "k", value },
        { op: "delete", key: "k" },
      ];
      const send = (refusalOf: (command: Command) => Error | undefined) =>
        node.database.batch(operations, {
          deadlineMs: clock.monotonicMs() + 60_000,
          request: identity(1, 1),
          refusalOf,
        });
      const full = new RequestError("quota_exceeded", "Cannot write: the quota is exceeded");
      const first = await send(({ kind }) => kind === "put" ? full : undefined);
      deepEqual(first.map(({ kind }) => kind), ["write", "failed", "write"]);
      const retried = await send(() => new ShardError("read_only", "Cannot write: read-only"));
      equal(retried[1].kind, "failed");
      deepEqual(retried[2], first[2]);
    });
  });
}
