import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { type Json, rootToken, until } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { canUse } from "../../../support/installed_programs.ts";
import { RunningProcess } from "../../../support/running_process.ts";
import { Gateway, prefix } from "./gateway_client.ts";
import { bytesOf, GrpcClient } from "./grpc_calls.ts";

const name = btoa("q/x");
const denied = { code: 7, message: "etcdserver: permission denied" };
const noSpace = { code: 8, message: "etcdserver: mvcc: database space exceeded" };
const lockPath = "v3lockpb.Lock/Lock";

/** Starts a node with the leases 10 to 13, whose keys end in `a` to `d`. */
async function start(nodes: Nodes, shards = "2") {
  const node = await nodes.start({ etcdListen: "127.0.0.1:0", shards });
  const etcd = new Gateway(node.etcdUrl, rootToken);
  for (const ID of [10, 11, 12, 13]) await etcd.call("lease/grant", { ID, TTL: 600 });
  const queued = (count: number) =>
    until(async () => Number((await etcd.call("kv/range", prefix("q/x/"))).count ?? 0) === count);
  return { node, etcd, queued, lock: (lease: number) => etcd.call("lock/lock", { name, lease }) };
}

const revisionOf = ({ header }: Json) => Number(header.revision);

Deno.test("etcd: a lock passes in order of arrival, and never to a waiter without its lease", async () => {
  await using nodes = new Nodes();
  const { etcd, queued, lock } = await start(nodes);
  equal((await lock(13)).key, "q/x/d");
  const waiters = [];
  for (const lease of [12, 11, 10]) await queued(1 + waiters.push(lock(lease)));
  equal((await lock(13)).key, "q/x/d");
  await etcd.call("lease/revoke", { ID: 12 });
  deepEqual(await waiters[0], { code: 2, message: "mutex: session is expired" });
  const unlocked = await etcd.call("lock/unlock", { key: "q/x/d" });
  ok(revisionOf(await waiters[1]) >= revisionOf(unlocked));
  const before = await etcd.put("marker");
  await etcd.call("lease/revoke", { ID: 11 });
  ok(revisionOf(await waiters[2]) > before);

  equal((await lock(99)).code, 5);
  equal((await etcd.call("lock/lock", { name: btoa("n".repeat(2_047)), lease: 10 })).code, 3);
  for (const key of ["", "\0"]) equal((await etcd.call("lock/unlock", { key })).code, 3);
  const { key } = await etcd.call("lock/lock", { name: btoa("unleased") });
  const [{ lease: ID }] = (await etcd.call("kv/range", { key })).kvs;
  equal((await etcd.call("lease/timetolive", { ID })).grantedTTL, "60");
});

Deno.test("etcd: a waiter leaves the queue when it is cancelled, times out or its node stops", async () => {
  await using nodes = new Nodes();
  const { node, queued, lock } = await start(nodes);
  using grpc = new GrpcClient(node.etcdUrl, rootToken);
  const request = ["LockRequest", { name: bytesOf("q/x"), lease: 11n }] as const;
  await lock(10);
  const overGateway = (signal: AbortSignal) =>
    fetch(`${node.etcdUrl}/v3/lock/lock`, {
      method: "POST",
      body: JSON.stringify({ name, lease: 11 }),
      headers: { authorization: rootToken },
      signal,
    });
  for (
    const send of [overGateway, (signal: AbortSignal) => grpc.send(lockPath, request, { signal })]
  ) {
    const controller = new AbortController();
    const cancelled = rejects(send(controller.signal));
    await queued(2);
    controller.abort();
    await Promise.all([cancelled, queued(1)]);
  }
  const late = await grpc.send(lockPath, request, { headers: { "grpc-timeout": "1S" } });
  ok(late.code === 4 || late.code === 14);
  await queued(1);
  const waiting = grpc.send(lockPath, request);
  await queued(2);
  await node.stop();
  equal((await waiting).code, 14);
  const { etcdUrl } = await nodes.start(node.flags);
  equal((await new Gateway(etcdUrl, rootToken).call("kv/range", prefix("q/x/"))).count, "1");
});

Deno.test("etcd: an observer sees every value of every leader, and a former leader changes nothing", async () => {
  await using nodes = new Nodes();
  const { node, etcd, queued } = await start(nodes);
  deepEqual(await etcd.call("election/leader", { name }), {
    code: 2,
    message: "election: no leader",
  });
  await using observer = await etcd.stream("election/observe", { name });
  const { leader } = await etcd.call("election/campaign", { name, lease: 11, value: "1" });
  const { kv } = await observer.next();
  deepEqual(leader, { name, key: "q/x/b", rev: kv.create_revision, lease: "11" });
  using grpc = new GrpcClient(node.etcdUrl, rootToken);
  const fields = { name: bytesOf("q/x"), lease: 10n, value: bytesOf("4") };
  const rival = grpc.send("v3electionpb.Election/Campaign", ["CampaignRequest", fields]);
  await queued(2);
  for (const value of "23") await etcd.call("election/proclaim", { leader, value });
  await etcd.call("election/resign", { leader: { ...leader, rev: 1 } });
  equal((await etcd.call("election/leader", { name })).kv.value, "3");
  await etcd.call("election/resign", { leader });
  equal((await (await rival).first("CampaignResponse")).leader.lease, 10n);
  for (const value of "234") equal((await observer.next()).kv.value, value);
  const observed = await grpc.send("v3electionpb.Election/Observe", ["LeaderRequest", fields]);
  equal((await observed.first("LeaderResponse")).kv.lease, 10n);
  deepEqual(await etcd.call("election/proclaim", { leader }), {
    code: 2,
    message: "election: not leader",
  });
  match((await etcd.call("election/resign")).message, /"leader" field/);
});

Deno.test("etcd: locks and elections keep to a token's prefixes and leases, and end with it", async () => {
  await using nodes = new Nodes();
  const { node, etcd, queued, lock } = await start(nodes);
  const rights = [{ prefix: "q/", can: "write" }, { prefix: "read/", can: "read" }];
  const { token, id } = await node.root.http("POST /v1/admin/tokens", {
    body: { name: "app", rights },
  });
  const app = new Gateway(node.etcdUrl, token);
  const { ID: lease } = await app.call("lease/grant", { TTL: 600 });
  const [read, hidden] = [btoa("read"), btoa("hidden")];
  const { leader } = await etcd.call("election/campaign", { name: read, lease: 10 });
  for (
    const [path, request] of [
      ["lock/lock", { name: hidden, lease }],
      ["lock/lock", { name: read }],
      ["lock/lock", { name, lease: 10 }],
      ["lock/unlock", leader],
      ["election/campaign", { name: read, lease }],
      ["election/proclaim", { leader }],
      ["election/resign", { leader: { ...leader, rev: 1 } }],
      ["election/leader", { name: hidden }],
    ]
  ) deepEqual(await app.call(path, request), denied, path);
  await using observer = await app.stream("election/observe", { name: hidden });
  await rejects(observer.next(), denied);
  equal((await app.call("election/leader", { name: read })).kv.key, "read/a");

  await lock(10);
  const waiting = app.call("lock/lock", { name, lease });
  await queued(2);
  await node.root.http(`DELETE /v1/admin/tokens/${id}`);
  equal((await waiting).code, 16);
  await queued(1);
});

for (const cause of ["over a quota", "on a full disk"]) {
  Deno.test(`etcd: ${cause}, a lock takes no new waiter, but is passed on`, async () => {
    await using nodes = new Nodes();
    const { node, etcd, queued, lock } = await start(nodes, "1");
    const { leader } = await etcd.call("election/campaign", { name, lease: 10 });
    const waiting = lock(11);
    await queued(2);
    if (cause === "on a full disk") node.disk.isFull = true;
    else await node.root.http("PUT /v1/admin/quotas?prefix=q/", { body: { bytes: "1B" } });
    await until(async () => (await etcd.call("kv/put", { key: "q/y" })).code === noSpace.code);
    deepEqual(await lock(12), noSpace);
    deepEqual(await etcd.call("election/proclaim", { leader, value: "v" }), noSpace);
    await etcd.call("election/resign", { leader });
    await etcd.call("lock/unlock", { key: (await waiting).key });
    await queued(0);
  });
}

Deno.test("etcd: the services share their queues with the locks and elections of Go's client", {
  ignore: !canUse("etcdctl"),
}, async () => {
  await using nodes = new Nodes();
  const { node, etcd, queued } = await start(nodes);
  const flags = [`--endpoints=${node.etcdUrl}`, `--user=root:${rootToken}`, "--dial-timeout=30s"];
  for (
    const [command, path] of [["lock q/x", "lock/lock"], ["elect q/x go", "election/campaign"]]
  ) {
    await etcd.call(path, { name, lease: 10 });
    await using go = new RunningProcess([...flags, ...command.split(" ")], { program: "etcdctl" });
    await queued(2);
    const last = etcd.call(path, { name, lease: 11 });
    await queued(3);
    equal(go.lines.some((line) => line.startsWith("q/x/")), false);
    await etcd.call("lock/unlock", { key: "q/x/a" });
    const { kv } = await etcd.call("election/leader", { name });
    await until(() => Promise.resolve(go.lines.includes(kv.key)));
    const before = await etcd.put("marker");
    go.signal("SIGINT");
    ok(revisionOf(await last) > before);
    await etcd.call("lock/unlock", { key: "q/x/b" });
  }
});
