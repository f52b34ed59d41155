/**
 * What operators' tools ask of the etcd port.
 *
 * @module
 */
import { deepEqual, equal, ok } from "node:assert/strict";
import { rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { simWorld } from "../../../sharding/cluster/sim_members.ts";
import { locked } from "../../../support/lockfile.ts";
import { canRunApart, findProgram, runApart } from "../../../support/programs.ts";
import { isSweep } from "../../../support/share.ts";
import { withNode } from "../../cli/harness.ts";
import { Gateway } from "./gateway_client.ts";
import { openPorts } from "./sim_port.ts";

const etcdListen = "127.0.0.1:0";

Deno.test("etcd: a new database reports a version that kubeadm accepts, and a size above zero", () =>
  withNode(async (_run, { etcdUrl }) => {
    const etcd = new Gateway(etcdUrl);
    const { etcdserver, etcdcluster, storage } = await (await fetch(`${etcdUrl}/version`)).json();
    ok(etcdserver.localeCompare("3.5.24", "en", { numeric: true }) >= 0);
    equal(etcdcluster, etcdserver.replace(/\d+$/, "0"));
    const status = await etcd.call("maintenance/status");
    deepEqual([status.version, status.storageVersion], [etcdserver, storage]);
    const [used, size, quota] = [status.dbSizeInUse, status.dbSize, status.dbSizeQuota].map(Number);
    ok(0 < used && used <= size && size <= quota, JSON.stringify(status));
    deepEqual(Object.keys(await etcd.call("auth/status")), ["header"]);
    // Kubernetes tries this method of etcd 3.7, and uses Range after UNIMPLEMENTED.
    const { headers, body } = await fetch(`${etcdUrl}/etcdserverpb.KV/RangeStream`, {
      method: "POST",
    });
    await body?.cancel();
    equal(headers.get("grpc-status"), "12");
  }, { etcdListen }));

Deno.test("etcd: with tokens, AuthStatus says so, and Defragment needs an administrator", async () => {
  await using nodes = new Nodes();
  const { root, etcdUrl } = await nodes.start({ etcdListen });
  const body = { name: "app", rights: [{ all: true, can: "write" }] };
  const { token } = await root.http("POST /v1/admin/tokens", { body });
  equal((await new Gateway(etcdUrl).call("auth/status")).enabled, true);
  equal((await new Gateway(etcdUrl, token).call("maintenance/defragment")).code, 7);
  ok((await new Gateway(etcdUrl, rootToken).call("maintenance/defragment")).header);
});

Deno.test("etcd: Defragment frees compacted history, and does not wait for a long vacuum", async () => {
  const world = simWorld();
  const options = { historySizeBytesMax: 2 ** 30, upkeepMs: 1_000 };
  const [port] = await openPorts(world, 1, { retentionMs: 1_000, options });
  const size = async () => Number((await port.call("maintenance/status", {})).dbSize);
  const defragment = async () => ok((await port.call("maintenance/defragment", {})).header);
  for (const value of ["v".repeat(12_000), "small"]) await port.put("k", value);
  await port.call("kv/compaction", { revision: await port.put("k") });
  await world.scheduler.run(4_000);
  ok(await size() > 10_000);
  await defragment();
  ok(await size() < 2_000);

  let vacuumCount = 0;
  port.member.node.vacuum = () => new Promise(() => vacuumCount++);
  await defragment();
  await defragment();
  equal(vacuumCount, 1);
});

Deno.test("kubeadm's preflight accepts the port as an external etcd", {
  ignore: !isSweep || findProgram("kubeadm") === undefined || !await canRunApart(),
}, async () => {
  equal(await runApart(["run", "-A", ...locked, import.meta.resolve("./kubeadm_trial.ts")]), 0);
});
