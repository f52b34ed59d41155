/**
 * `--etcd-default-token` on running nodes. `port_test.ts` covers certificates, reloads and web pages.
 *
 * @module
 */
import { deepEqual, doesNotMatch, equal, match, ok, rejects } from "node:assert/strict";
import { Caller, rootToken, until } from "../../../conformance/caller.ts";
import { Nodes, type TestNode } from "../../../conformance/nodes.ts";
import { cli } from "../../cli/harness.ts";
import { Gateway } from "./gateway_client.ts";

const flags = { etcdListen: "127.0.0.1:0", etcdDefaultToken: "app" };
const body = { name: "app", rights: [{ prefix: "app/", can: "write" }] };
const key = "app/a";

async function run({ root }: TestNode, ...args: string[]): Promise<string> {
  const { stdout, stderr, exitCode } = await cli([
    ...args,
    "--url",
    root.url,
    "--token",
    rootToken,
  ]);
  equal(exitCode, 0, stderr);
  return stdout;
}

Deno.test("etcd: clients without credentials act as the default token, on that port only", async () => {
  await using nodes = new Nodes();
  const node = await nodes.start({ ...flags, audit: "writes" });
  const { root, etcdUrl } = node;
  const etcd = new Gateway(etcdUrl);
  const { id, token } = await root.http("POST /v1/admin/tokens", { body });
  match(await run(node, "status"), /etcd clients without credentials use the token app /);
  await etcd.put(key);
  equal((await etcd.call("kv/put", { key: "other" })).code, 7);
  await new Gateway(etcdUrl, rootToken).put("other");
  for (const [method, path] of [["GET", `/v1/kv/${key}`], ["POST", "/v3/kv/range"]]) {
    const response = await fetch(root.url + path, { method });
    equal(response.status, 401, await response.text());
  }
  const native = await fetch(`${etcdUrl}/v1/kv/${key}`);
  equal(native.status, 501, await native.text());

  for (const wrong of ["wrong", "app", "Basic YTpi"]) {
    equal((await new Gateway(etcdUrl, wrong).call("kv/range", { key })).code, 16);
  }
  const login = (password: string) => etcd.call("auth/authenticate", { name: "app", password });
  match((await login("wrong")).message, /authentication failed/);
  match((await login("")).message, /authentication is not enabled/);
  equal((await login(token)).token, token);

  // An import grants its leases like this.
  const granted = await fetch(`${root.url}/v1/leases`, {
    method: "POST",
    headers: { authorization: `Bearer ${token}`, "content-type": "application/json" },
    body: JSON.stringify({ etcdId: "7", ttl: "600s" }),
  });
  ok(granted.ok, await granted.text());
  await using renewal = await etcd.stream("lease/keepalive", { ID: 7 });
  equal((await renewal.next()).TTL, "600");

  await root.http("PUT /v1/admin/quotas?prefix=app/", { body: { bytes: "1B" } });
  await until(async () => /space exceeded/.test((await etcd.call("kv/put", { key })).message));
  await node.stop();
  const log = await Deno.readTextFile(`${node.flags.dataDir}/audit/0000000000000001.jsonl`);
  ok(log.split("\n").find((line) => line.includes("etcdPut"))?.includes(id), log);
});

Deno.test("etcd: a default token that is unknown, revoked or a tenant's admits nobody", async () => {
  await using nodes = new Nodes();
  const node = await nodes.start(flags);
  const etcd = new Gateway(node.etcdUrl);
  const expectRefusal = async () => {
    const { code, message } = await etcd.call("kv/range", { key });
    deepEqual([code, message.includes("--etcd-default-token names no")], [7, true]);
    match(await run(node, "status"), /etcd clients without credentials are refused/);
  };
  await expectRefusal();
  const { id } = await node.root.http("POST /v1/admin/tokens", { body });
  await using watch = await etcd.stream("watch", { create_request: { key } });
  ok((await watch.next()).created);
  await node.root.http(`DELETE /v1/admin/tokens/${id}`);
  // Clients resume after this code, which they must after a rotation.
  await rejects(watch.next(), { code: 14 });
  await expectRefusal();

  // Neither a tenant nor a sign-up service captures the clients by taking the name.
  for (const can of ["admin", "create"]) {
    const issuer = await node.root.http("POST /v1/admin/tokens", {
      body: { name: can, rights: [{ prefix: "app/", can }] },
    });
    const taken = await new Caller(node.root.url, issuer.token).http("POST /v1/admin/tokens", {
      body: { name: "app", rights: [{ prefix: "app/x/", can: "write" }] },
    });
    await expectRefusal();
    await node.root.http(`DELETE /v1/admin/tokens/${taken.id}`);
  }
});

Deno.test("etcd: the default token is a setting of each node, and gives a standby no writes", async () => {
  await using nodes = new Nodes();
  const archive = nodes.newPath();
  const primary = await nodes.start({ etcdListen: flags.etcdListen, archive });
  await primary.root.http("POST /v1/admin/tokens", { body });
  await new Gateway(primary.etcdUrl, rootToken).put(key);
  match((await new Gateway(primary.etcdUrl).call("kv/range", { key })).message, /name is empty/);
  doesNotMatch(await run(primary, "status"), /without credentials/);
  const etcd = new Gateway((await nodes.start({ ...flags, follow: archive })).etcdUrl);
  await until(async () => (await etcd.call("kv/range", { key, serializable: true })).count === "1");
  equal((await etcd.call("kv/put", { key })).code, 14);
});
