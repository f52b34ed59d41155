import { deepEqual, equal } from "node:assert/strict";
import type { Json } from "../../../conformance/caller.ts";
import { simWorld } from "../../../sharding/cluster/sim_members.ts";
import { prefix } from "./gateway_client.ts";
import { openPorts } from "./sim_port.ts";

const one = { key: "s/1", serializable: true };
const all = { ...prefix("s/"), serializable: true };
const valuesOf = ({ kvs = [], message }: Json) => message ?? kvs.map(({ value }: Json) => value);

for (const shardCount of [1, 4]) {
  for (const isLeader of [false, true]) {
    Deno.test(`etcd: a cut-off ${isLeader ? "leader" : "follower"} serves serializable reads, with ${shardCount} shards`, async () => {
      const world = simWorld();
      const ports = await openPorts(world, 3, {
        shardCount,
        options: { keepsLocalSnapshot: true },
      });
      const [port] = ports.filter(({ member }) => member.node.cluster.isDataLeader === isLeader);
      const [other] = ports.filter((one) => one !== port);
      await port.put("s/1", "a");
      const revision = await port.put("s/2", "b");
      deepEqual(valuesOf(await port.call("kv/range", all)), ["a", "b"]);
      await world.scheduler.run(10_000);
      await other.put("s/1", "c");
      await world.scheduler.run(3_000);

      // These are too recent to be closed in all shards.
      for (let at = 0; at < 8; at++) await port.put(`late/${at}`);
      world.hub.isolate(port.member.name);
      await world.scheduler.run(3_000);
      await other.put("s/1", "d");
      deepEqual(valuesOf(await port.call("kv/range", one)), ["c"]);
      deepEqual(valuesOf(await port.call("kv/range", all)), ["c", "b"]);
      deepEqual(valuesOf(await port.call("kv/range", { ...all, revision })), ["a", "b"]);
      const { responses } = await port.call("kv/txn", {
        compare: [{ key: "s/2", target: "VALUE", value: "b" }],
        success: [{ request_range: one }],
      });
      deepEqual(valuesOf(responses[0].response_range), ["c"]);
      const success = [{ request_range: one }, { request_range: { key: "s/2" } }];
      equal((await port.call("kv/txn", { success })).code, 14);

      world.hub.heal();
      await world.scheduler.run(5_000);
      await port.put("s/2", "e");
      deepEqual(valuesOf(await port.call("kv/range", all)), ["d", "e"]);
    });
  }
}
