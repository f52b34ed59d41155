import { deepEqual, equal } from "node:assert/strict";
import { appConfig } from "../../../../../server/requests/context/context.ts";
import { unplacedCluster } from "../../../../sharding/router/placed_cluster.ts";
import { jsonEntry } from "../../../../sharding/shard/query/lanes.ts";
import { clientOf } from "../../../../support/server/cluster_client.ts";
import { harness, idleNode, problem } from "../../../../support/server/harness.ts";

function json(body: object) {
  return { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
}

Deno.test("an analysis reaches all nodes, and statistics tell the share written since", async () => {
  await using cluster = await unplacedCluster();
  const sends = cluster.names.map((nodeName) => {
    const { node } = cluster.member(nodeName);
    return clientOf(cluster, {
      ...{ database: node.database, cluster: node.cluster, peers: node.peers },
      node: idleNode({
        analyze: (prefix) => node.analyze(prefix),
        prefixStatistics: (prefix, options) => node.prefixStatistics(prefix, options),
      }),
      config: appConfig({ nodeName }),
    });
  });
  const put = async (length: number) => {
    const { node: { database }, scheduler, soon } = cluster.member();
    const operations = Array.from({ length }, (_, n) => (
      { op: "set" as const, key: `c/\xff/${10 + n}`, value: jsonEntry("", { a: n % 4 === 0 }) }
    ));
    await scheduler.until(database.batch(operations, soon));
    await cluster.run(200);
  };
  await put(40);
  const started = await sends[0]("POST", "/v1/admin/analyze", json({ prefix: "c/" }));
  deepEqual([started.status, started.body.parameters], [202, { prefix: "c/" }]);
  await cluster.run(100);
  deepEqual((await sends[0]("GET", `/v1/admin/jobs/${started.body.id}`)).body.result, {
    nodes: cluster.names.map((name) => ({ name, shards: 2, sampled: 40 })),
  });
  await put(1);
  await cluster.run(2_000);
  const { fields, ...figures } = (await sends[2]("GET", "/v1/admin/statistics?prefix=c/")).body;
  deepEqual(figures, { entries: 40, bytes: 670, sampled: 40, age: "2s", changed: 0.025 });
  deepEqual(fields[1].common, [{ value: { base64: "/w==" }, share: 1 }]);
  deepEqual(fields[3], {
    ...{ field: "a", types: ["boolean"], present: 1, distinct: 2, indexed: false },
    common: [{ value: false, share: 0.75 }, { value: true, share: 0.25 }],
    quantiles: [...Array(8).fill(false), true, true, true],
  });
});

Deno.test("analyses of two prefixes are two jobs, and a wrong prefix is refused", async () => {
  const h = harness({}, idleNode({ analyze: () => new Promise(() => {}) }));
  const start = (body: object) => h.send("POST", "/v1/admin/analyze", json(body));
  const ids = new Set();
  for (const prefix of ["a", "b", "a"]) ids.add((await (await start({ prefix })).json()).id);
  equal(ids.size, 2);
  await problem(await start({ prefix: "a", prefixBase64: "YQ==" }), 400, "invalid_request");
  await problem(
    await h.send("GET", `/v1/admin/statistics?prefix=${"a".repeat(3_000)}`),
    400,
    "key_too_large",
  );
});
