import { deepEqual, doesNotMatch, equal, match } from "node:assert/strict";
import { clientOf, withLostShard } from "../../../../support/server/cluster_client.ts";

Deno.test("A queue that needs a leaderless shard recommends a hash tag, which avoids the failure", () =>
  withLostShard(async (cluster) => {
    const admin = cluster.member().node.cluster;
    const send = clientOf(cluster, { cluster: admin });
    // The second fixture only fails calls: its shard keeps a leader, so a short wait counts as overload.
    const timeouts = cluster.members.has("c") ? ["5s"] : ["5s", "300ms"];
    for (const path of ["mail", "mail/take", "mail/take?wait=1m"]) {
      for (const timeout of timeouts) {
        const headers = { "ankylo-timeout": timeout };
        const { status, body } = await send("POST", `/v1/queue/${path}`, { headers });
        deepEqual([path, timeout, status, body.code], [path, timeout, 503, "no_leader"]);
        match(body.detail, /hash tag/);
      }
    }
    const [healthy, lost] = [0, 1].map((shard) =>
      `/v1/queue/{${[..."abcdefgh"].find((tag) => admin.shardMap.shardOf(tag) === shard)}}`
    );
    await send("POST", healthy, { body: "item" });
    equal((await send("POST", `${healthy}/take?wait=5s`)).body.value, "item");
    const { body } = await send("POST", `${lost}/take`);
    equal(body.code, "no_leader");
    doesNotMatch(body.detail, /hash tag/);
  }));
