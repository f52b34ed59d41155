/**
 * One election fails no call, however long the election timeout is.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { latin1Bytes } from "../../../storage/env/mod.ts";
import { Responses } from "../../server/api/etcd/gateway_client.ts";
import { EtcdPorts } from "./etcd_ports.ts";
import { LeaseCluster } from "./leases/lease_cluster.ts";
import { PlainCluster, type PlainLayout } from "./plain_cluster.ts";
import type { SimMember } from "./sim_member.ts";

const impatient = { headers: { hasleader: "true" } };

function layoutOf(electionTimeoutMs: number): PlainLayout {
  const options = { raft: { electionTimeoutMs, heartbeatMs: 500 } };
  return { roles: ["data", "data", "data"], shardCount: 1, options };
}

function isolate({ network, members }: PlainCluster, { address }: SimMember): void {
  for (const other of members) {
    network.cuts.add(`${address}>${other.address}`).add(`${other.address}>${address}`);
  }
}

for (const electionTimeoutMs of [2_000, 15_000]) {
  Deno.test(`etcd calls outlast an election timeout of ${electionTimeoutMs} ms`, async () => {
    using cluster = new PlainCluster(1, { ...layoutOf(electionTimeoutMs), isHeadless: true });
    using ports = new EtcdPorts({ electionTimeoutMs });
    const { scheduler } = cluster;
    const [leader, follower] = await cluster.settle();
    const key = btoa("k");
    const body = new ReadableStream({
      start: (input) => input.enqueue(latin1Bytes(JSON.stringify({ create_request: { key } }))),
    });
    const watch = new Responses(
      await scheduler.until(ports.send(follower, "/v3/watch", { body, ...impatient })),
    );
    await scheduler.until(watch.next());
    await scheduler.until(ports.call(leader, ["lease/grant", { ID: 1, TTL: 600 }]));
    isolate(cluster, leader);
    const calls = [
      ports.call(follower, ["kv/range", { key }]),
      ports.call(follower, ["lease/keepalive", { ID: 1 }], impatient).then((reply) =>
        reply.result ?? reply
      ),
    ];
    for (const reply of await scheduler.until(Promise.all(calls), 60_000)) {
      ok(reply.header, JSON.stringify(reply));
    }
    await scheduler.until(ports.call(follower, ["kv/put", { key }]), 60_000);
    equal((await scheduler.until(watch.next())).events.length, 1);
  });
}

Deno.test("reads, long polls and takes outlast a long election timeout", async () => {
  using cluster = new LeaseCluster(1, layoutOf(15_000));
  const { scheduler } = cluster;
  const [leader, via] = await cluster.settle();
  const { versionstamp } = await cluster.ok("PUT kv/k", 1);
  const wait = (queue: string) =>
    [`GET kv/k?after=${versionstamp}&wait=2m`, `POST queue/${queue}/take?wait=2m`].map((line) =>
      cluster.send(line, { via })
    );
  const early = wait("early");
  await scheduler.run(100);
  isolate(cluster, leader);
  const late = wait("late");
  equal(await cluster.ok("GET kv/k", undefined, { via }), 1);
  for (const line of ["PUT kv/k", "POST queue/early", "POST queue/late"]) {
    await cluster.ok(line, 2, { via });
  }
  const replies = await scheduler.until(Promise.all([...early, ...late]), 60_000);
  deepEqual(replies.map(({ body }) => body.value ?? body), [2, 2, 2, 2]);
});
