/**
 * `Deno.openKv()` on a cluster of real processes whose leader is killed.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import { openKv } from "../server/api/kv_connect/kv_client.ts";
import { ClusterProcesses } from "./cluster_processes.ts";

Deno.test("Deno.openKv() commits through a follower, each time once, while the leader is killed", async () => {
  const directory = Deno.makeTempDirSync({ prefix: "ankylo_kv_" });
  const cluster = await ClusterProcesses.start({ directory, nodeCount: 3 });
  try {
    const leader = await cluster.leader();
    const follower = cluster.nodes.find((node) => node !== leader) ?? leader;
    using kv = await openKv(follower.url);
    const reader = kv.watch<[Deno.KvU64]>([["count"]]).getReader();
    const large = new Uint8Array(5_000);
    let [count, isDone] = [0n, false];
    const committing = Array.from({ length: 4 }, async (_, place) => {
      while (!isDone) {
        // Some bodies are so large that their answers begin early.
        const operation = kv.atomic().sum(["count"], 1n).set(
          ["by", place],
          place === 0 ? large : 1,
        );
        equal((await operation.commit()).ok, true);
        count++;
      }
    });
    const reach = async (wanted: bigint) => {
      for (;;) {
        const found = (await reader.read()).value?.[0]?.value;
        if (found !== undefined && found !== null && found.value >= wanted) return;
      }
    };
    await reach(50n);
    await leader.kill();
    const before = (await kv.get<Deno.KvU64>(["count"])).value?.value ?? 0n;
    await reach(before + 50n);
    isDone = true;
    await Promise.all(committing);
    deepEqual((await kv.get(["count"])).value, new Deno.KvU64(count));
    await reader.cancel();
  } finally {
    await cluster.remove();
  }
});
