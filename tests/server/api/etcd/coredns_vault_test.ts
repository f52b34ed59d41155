/**
 * Runs the real CoreDNS, Traefik and Vault with their data in Ankylo.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { type Json, rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { startListening, untilPasses } from "../../../support/installed_programs.ts";
import { findProgram } from "../../../support/programs.ts";
import { isSweep } from "../../../support/share.ts";
import { Gateway } from "./gateway_client.ts";

/** Starts a node that can restart at the same address, and issues a token for a prefix. */
async function start(nodes: Nodes, prefix: string, can: string) {
  const node = await nodes.start({ etcdListen: `127.0.0.1:${freePorts(1)[0]}`, shards: "2" });
  const body = { name: "app", rights: [{ prefix, can, partial: !prefix.endsWith("/") }] };
  const { token } = await node.root.http("POST /v1/admin/tokens", { body });
  return { node, token };
}

Deno.test("CoreDNS serves the current records, also after a restart of the node", {
  ignore: !isSweep || findProgram("coredns") === undefined,
}, async () => {
  await using nodes = new Nodes();
  const { node, token } = await start(nodes, "/skydns/", "read");
  const etcd = new Gateway(node.etcdUrl, rootToken);
  const [[port], file] = [freePorts(1), nodes.newPath()];
  const plugin = `etcd {\nendpoint ${node.etcdUrl}\ncredentials app ${token}\n}`;
  await Deno.writeTextFile(file, `ankylo.test:${port} {\nbind 127.0.0.1\n${plugin}\n}\n`);
  await using _coredns = await startListening(["coredns", "-conf", file], port);
  const nameServer = { ipAddr: "127.0.0.1", port };
  const resolve = async (name: string) =>
    (await Deno.resolveDns(`${name}.ankylo.test.`, "A", { nameServer })).sort();

  const { ID } = await etcd.call("lease/grant", { TTL: 600 });
  await etcd.put("/skydns/test/ankylo/web/a", '{"host":"192.0.2.1"}');
  await etcd.put("/skydns/test/ankylo/web/b", '{"host":"192.0.2.2"}', { lease: ID });
  await untilPasses(async () => deepEqual(await resolve("web"), ["192.0.2.1", "192.0.2.2"]));
  await etcd.call("lease/revoke", { ID });
  await rejects(resolve("b.web"), Deno.errors.NotFound);
  await node.stop();
  await nodes.start(node.flags);
  await untilPasses(async () => deepEqual(await resolve("web"), ["192.0.2.1"]));
});

Deno.test("Traefik follows its routes, also after a restart of the node", {
  ignore: !isSweep || findProgram("traefik") === undefined,
}, async () => {
  await using nodes = new Nodes();
  // Traefik watches its root key as a prefix, without a slash.
  const { node, token } = await start(nodes, "traefik", "read");
  const etcd = new Gateway(node.etcdUrl, rootToken);
  await using backend = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    () => new Response("backend"),
  );
  const route = (path: string) => etcd.put("traefik/http/routers/app/rule", `Path(\`${path}\`)`);
  const backendUrl = `http://127.0.0.1:${backend.addr.port}`;
  await etcd.put("traefik/http/services/app/loadbalancer/servers/0/url", backendUrl);
  await etcd.put("traefik/http/routers/app/service", "app");
  await route("/first");
  const [port] = freePorts(1);
  await using _traefik = await startListening([
    "traefik",
    "--global.checkNewVersion=false",
    "--global.sendAnonymousUsage=false",
    `--entryPoints.web.address=127.0.0.1:${port}`,
    `--providers.etcd.endpoints=${new URL(node.etcdUrl).host}`,
    "--providers.etcd.username=app",
    `--providers.etcd.password=${token}`,
    "--providers.providersThrottleDuration=10ms",
  ], port);
  const untilServed = (path: string) =>
    untilPasses(async () =>
      equal(await (await fetch(`http://127.0.0.1:${port}${path}`)).text(), "backend")
    );

  await untilServed("/first");
  await route("/second");
  await untilServed("/second");
  await node.stop();
  await nodes.start(node.flags);
  await untilPasses(() => route("/third"));
  await untilServed("/third");
});

Deno.test("Vault keeps a secret through a restart of the node, a step-down and a failover", {
  ignore: !isSweep || findProgram("vault") === undefined,
}, async () => {
  await using nodes = new Nodes();
  await using processes = new AsyncDisposableStack();
  const { node, token: password } = await start(nodes, "/vault/", "write");
  const headers = new Headers();
  const startVault = async () => {
    // Vault takes the next port for its own cluster.
    const [[port], file] = [freePorts(2), `${nodes.newPath()}.json`];
    const address = `127.0.0.1:${port}`;
    const etcd = { address: node.etcdUrl, ha_enabled: "true", username: "app", password };
    const config = {
      storage: { etcd },
      listener: { tcp: { address, tls_disable: true } },
      api_addr: `http://${address}`,
      disable_mlock: true,
    };
    await Deno.writeTextFile(file, JSON.stringify(config));
    const process = processes.use(await startListening(["vault", "server", "-config", file], port));
    const call = async (path: string, body?: object): Promise<Json> => {
      const sent = body && { method: "POST", body: JSON.stringify(body) };
      const response = await fetch(`http://${address}/v1/${path}`, { headers, ...sent });
      const text = await response.text();
      ok(response.ok, `${path}: ${text}`);
      return text && JSON.parse(text);
    };
    // The health check succeeds only on the active instance.
    return { process, call, untilActive: () => untilPasses(() => call("sys/health")) };
  };
  const first = await startVault();
  const { keys: [key], root_token } = await first.call("sys/init", {
    secret_shares: 1,
    secret_threshold: 1,
  });
  headers.set("x-vault-token", root_token);
  await first.call("sys/unseal", { key });
  await first.untilActive();
  await first.call("sys/mounts/secret", { type: "kv" });
  const second = await startVault();
  await second.call("sys/unseal", { key });

  await node.stop();
  await nodes.start(node.flags);
  await untilPasses(() => first.call("secret/a", { word: "one" }));
  await first.call("sys/step-down", {});
  await second.untilActive();
  equal((await second.call("secret/a")).data.word, "one");
  await second.call("secret/a", { word: "two" });
  second.process.signal("SIGKILL");
  await first.untilActive();
  equal((await first.call("secret/a")).data.word, "two");
});
