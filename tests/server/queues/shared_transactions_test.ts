import { deepEqual, equal } from "node:assert/strict";
import { unplacedCluster } from "../../sharding/router/placed_cluster.ts";
import { fetchOf } from "../../support/server/cluster_client.ts";
import type { Harness } from "../../support/server/harness.ts";
import { json } from "../../support/server/queue_client.ts";

Deno.test("jobs that do not fit one log entry are taken and acknowledged one by one", async () => {
  const raft = { entrySizeBytesMax: 2_000, proposalSizeBytesMax: 2_000 };
  await using cluster = await unplacedCluster({ shardCount: 1, options: { raft } });
  const { node: { database }, clock } = cluster.member("b");
  const fetch = fetchOf(cluster, { database, clock });
  const node: Pick<Harness, "send"> = {
    send: (method, path, init) =>
      cluster.world.scheduler.until(fetch(`http://127.0.0.1${path}`, { ...init, method })),
  };
  const values = Array.from({ length: 24 }, (_, at) => at + 1);
  for (const body of values) await json(node, "POST /v1/queue/q?attempts=1", { body });
  const items: { id: string; value: number }[] =
    (await json(node, "POST /v1/queue/q/take?limit=24")).items;
  deepEqual(items.map(({ value }) => value), values);

  const body = { operations: items.map(({ id }) => ({ op: "delete", key: `q/${id}` })) };
  for (const _attempt of [1, 2]) {
    const { results } = await json(node, "POST /v1/batch", { body, key: "ack" });
    equal(results.filter(({ deleted }: { deleted?: boolean }) => deleted).length, values.length);
  }
  equal((await json(node, "GET /v1/kv?count_only")).count, 0);
});
