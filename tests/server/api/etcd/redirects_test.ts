/**
 * Nodes that cannot take a write leave it to the others.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { whenCaughtUp } from "../../../../server/api/etcd/port.ts";
import type { AppContext } from "../../../../server/requests/context/context.ts";
import { ShardError } from "../../../../server/node/mod.ts";
import { EtcdPorts } from "../../../sim/cluster/etcd_ports.ts";
import { PlainCluster } from "../../../sim/cluster/plain_cluster.ts";

const layout = {
  roles: ["data", "data", "data"],
  isHeadless: true,
  options: {},
  shardCount: 1,
} as const;
const goClient = { "client-api-version": "3.6" };
const notSent = "there is no connection available";
const key = btoa("k");
const writes = [
  ["kv/put", { key }],
  ["kv/deleterange", { key }],
  ["kv/txn", { success: [{ request_put: { key } }] }],
] as const;

Deno.test("etcd: a cut-off node redirects the writes of Go's client, but none that it may apply", async () => {
  using cluster = new PlainCluster(1, layout);
  using ports = new EtcdPorts();
  const { scheduler, network, members } = cluster;
  const [cut] = await cluster.settle();
  const call = (request: readonly [string, object], headers = {}) =>
    ports.call(cut, request, { headers: { ...goClient, ...headers } });
  ok((await scheduler.until(call(writes[0]))).header);
  for (const { address } of members) {
    network.cuts.add(`${cut.address}>${address}`).add(`${address}>${cut.address}`);
  }
  const inDoubt = call(["kv/put", { key: btoa("other") }]);
  await scheduler.run(4_000);
  for (const write of writes) {
    equal((await scheduler.until(call(write), 500)).message, notSent);
    equal(
      (await scheduler.until(call(write, { hasleader: "true" }))).message,
      "etcdserver: no leader",
    );
  }
  const stale = { success: [{ request_range: { key, serializable: true } }] };
  ok((await scheduler.until(call(["kv/txn", stale]))).succeeded);
  equal((await scheduler.until(inDoubt, 15_000)).message, "etcdserver: request timed out");
  network.heal();
  await scheduler.run(5_000);
  equal((await scheduler.until(call(["kv/range", { key }]))).kvs[0].version, "1");
});

Deno.test("etcd: a stopping or removed node redirects the writes of Go's client only", async () => {
  using cluster = new PlainCluster(1, layout);
  using ports = new EtcdPorts();
  const [stopping, removed] = await cluster.settle();
  const stopped = () => Promise.reject(new ShardError("stopped", "The node is shutting down"));
  Object.defineProperty(stopping.node?.database, "run", { value: stopped });
  Object.defineProperty(removed.node?.cluster, "removal", { value: "it was removed" });
  for (const member of [stopping, removed]) {
    for (const write of writes) {
      const calls = [goClient, undefined].map((headers) => ports.call(member, write, { headers }));
      const [go, other] = await cluster.scheduler.until(Promise.all(calls));
      deepEqual([go.message, other.code, other.message === notSent], [notSent, 14, false]);
    }
  }
});

Deno.test("whenCaughtUp() waits for a lagging node, but not for missing leaders", async () => {
  using cluster = new PlainCluster(1, layout);
  const { scheduler, members } = cluster;
  const [, follower] = await cluster.settle();
  const { node, clock } = follower;
  ok(node !== undefined);
  const wait = (database: Pick<AppContext["database"], "fresh">) => {
    const closing = new AbortController().signal;
    const context = { database, cluster: node.cluster, clock, closing, config: {} };
    return scheduler.until(whenCaughtUp(context as unknown as AppContext), 10_000);
  };
  let attemptCount = 0;
  const late = new ShardError("no_leader", "The replica has not applied the log");
  await wait({ fresh: () => ++attemptCount < 5 ? Promise.reject(late) : 1 });
  equal(attemptCount, 5);
  for (const member of members) if (member !== follower) member.kill();
  await wait(node.database);
  ok(node.cluster.leaderless !== undefined);
});
