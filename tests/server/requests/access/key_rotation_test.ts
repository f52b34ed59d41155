import { deepEqual, equal } from "node:assert/strict";
import { KeyRotation } from "../../../../server/requests/access/key_rotation.ts";
import { member } from "../../../sharding/cluster/member_fixture.ts";
import { harness, idleNode } from "../../../support/server/harness.ts";

/** Runs a rotation on `node1`, whose work takes a minute, and whose log needs two seconds more. */
async function rotate(names: readonly string[], failure?: Error) {
  let startCount = 0;
  let cleanAtMs = Infinity;
  const { server, clock, cluster } = harness(
    { nodeName: "node1" },
    idleNode({
      async reencrypt() {
        if (++startCount > 1 && failure === undefined) return;
        await clock.sleep(60_000);
        if (failure !== undefined) throw failure;
        cleanAtMs = clock.monotonicMs() + 2_000;
      },
      encryption: () => ({
        keyId: "new",
        bytesByKeyId: { new: 1, ...clock.monotonicMs() < cleanAtMs && { old: 1 } },
      }),
    }),
  );
  cluster.members = () => names.map((name, at) => ({ ...member(at + 1), name }));
  let isOver = false;
  const peers = Object.assign(server.context.peers, { handle() {} });
  const running = new KeyRotation({ ...server.context, peers }).run({}).finally(() =>
    isOver = true
  );
  while (!isOver) {
    for (let turn = 0; turn < 20; turn++) await Promise.resolve();
    clock.advance(1_000);
  }
  equal(startCount, 2, "it is repeated once");
  return await running;
}

Deno.test("KeyRotation.run() waits for the tables and for the log, and names who is away", async () => {
  const node1 = { keyId: "new", bytesByKeyId: { new: 1 }, isWorking: false, reason: null };
  deepEqual(await rotate(["node1"]), { node1 });
  deepEqual(await rotate(["node1", "node2"]), { node1, node2: null });
});

Deno.test("KeyRotation.run() ends with what a failed node still has", async () => {
  const { node1 } = await rotate(["node1"], new Error("the disk is full"));
  deepEqual([node1?.bytesByKeyId, node1?.reason], [{ new: 1, old: 1 }, "the disk is full"]);
});
