import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { hash } from "node:crypto";
import { once } from "node:events";
import tls from "node:tls";
import { assemble } from "../../../../server/assemble.ts";
import { readClusterSetup } from "../../../../server/config/cluster_settings.ts";
import { readCredentials } from "../../../../server/config/credentials.ts";
import { EtcdListener } from "../../../../server/api/etcd/listener.ts";
import { withoutWildcard } from "../../../../server/api/etcd/port.ts";
import type { AppConfig } from "../../../../server/requests/context/context.ts";
import type { Connection } from "../../../../server/requests/exchange/exchange.ts";
import { route } from "../../../../server/requests/exchange/route.ts";
import { traits } from "../../../../server/requests/exchange/route_traits.ts";
import { createServer, readConfig } from "../../../../server/mod.ts";
import {
  DenoDisk,
  DescriptorReserve,
  type LogFields,
  silentLogger,
} from "../../../../storage/env/mod.ts";
import { authority, issue, mount } from "../../../support/certificate_authority.ts";
import { type Certificates, hasOpenssl } from "../../../support/certificates.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { untilPasses } from "../../../support/installed_programs.ts";
import { harness } from "../../../support/server/harness.ts";
import { grant } from "../../requests/access/made_tokens.ts";
import { smallNode, withNode } from "../../cli/harness.ts";
import { printed } from "../../cli/printed_command.ts";
import { withFolder } from "../../../support/temporary_folder.ts";
import { call, preface, RawClient } from "../../raw_http2.ts";
import { Gateway } from "./gateway_client.ts";
import { bytesOf, GrpcClient } from "./grpc_calls.ts";
import { isSweep } from "../../../support/share.ts";

const etcdListen = "127.0.0.1:0";
const configOf = (flags: Record<string, unknown>) => readConfig({ flags });

Deno.test("--etcd-listen raises only the default of the value limit", () => {
  const limits = [{}, { etcdListen }, { etcdListen, valueSizeMax: "1MiB" }]
    .map((flags) => configOf(flags).number("valueSizeMax"));
  deepEqual(limits, [1_048_576, 1_572_864, 1_048_576]);
});

Deno.test("--etcd-listen is restricted to loopback as --listen is", () => {
  throws(() => configOf({ etcdListen: "0.0.0.0:2379" }), /etcdListen.*requires --access-token/);
  throws(() => configOf({ etcdListen: ":2379", accessToken: "a" }), /--cluster-secret-file/);
  equal(configOf({ etcdListen: ":2379" }).text("etcdListen"), "127.0.0.1:2379");
  const secrets = { accessToken: "a", clusterSecretFile: "secret", plaintextTokens: true };
  equal(configOf({ etcdListen: ":2379", ...secrets }).text("etcdListen"), "0.0.0.0:2379");
});

Deno.test("the etcd settings are completed, and rejected where they cannot work", () => {
  const advertised = (flags: object) => configOf({ etcdListen, ...flags }).text("etcdAdvertise");
  equal(advertised({ etcdAdvertise: "localhost" }), "http://localhost:2379");
  equal(advertised({ etcdAdvertise: "db:1", tlsCert: "a", tlsKey: "b" }), "https://db:1");
  throws(() => configOf({ etcdListen: "db" }), /such as 127\.0\.0\.1:2379; the port is missing/);
  throws(() => configOf({ etcdAdvertise: "db:1" }), /etcdListen is missing/);
  throws(() => configOf({ etcdClientCa: "ca" }), /etcdListen is missing/);
  throws(() => configOf({ etcdListen, etcdClientCa: "ca" }), /tlsCert is missing/);
  throws(() => configOf({ etcdDefaultToken: "app" }), /etcdListen is missing/);
  throws(() => configOf({ etcdListen, etcdDefaultToken: "app" }), /accessTokenFile is missing/);
  throws(() => configOf({ etcdListen, etcdDefaultToken: "ank_a_b" }), /not its secret/);
  for (const role of ["witness", "router"]) {
    const config = configOf({ etcdListen, role, join: "127.0.0.1:1" });
    throws(() => readClusterSetup(config), new RegExp(`etcdListen.*a ${role} holds no data`));
  }
});

Deno.test("serve --print-command permits the etcd port", async () => {
  const flags = "--etcd-listen localhost:2379";
  match((await printed(flags)).command, /--allow-net=\S*,localhost:2379 /);
  const { command } = await printed(`${flags} --tls-cert /c --tls-key /k --etcd-client-ca /ca`);
  match(command, /,localhost:2379 --allow-read=\S*,\/ca,/);
});

Deno.test("a wildcard address is never advertised", async () => {
  const secrets = { accessToken: "a", clusterSecretFile: "secret", plaintextTokens: true };
  const cases = [
    ["http://0.0.0.0:2379", { advertise: "http://db1:4512" }, "http://db1:2379"],
    ["https://[::]:443", { listen: "[2001:db8::1]:4512" }, "https://[2001:db8::1]:443"],
    ["http://0:2379", { listen: "0.0.0.0:4512", peerAdvertise: "db2:4513" }, "http://db2:2379"],
    ["http://[0::0]:2379", {}, "http://[::1]:2379"],
    ["http://localhost:2379", { advertise: "http://db1:4512" }, "http://localhost:2379"],
  ] as const;
  for (const [url, flags, expected] of cases) {
    equal(withoutWildcard(url, configOf({ ...secrets, ...flags })), expected);
  }
  await withNode((_run, { etcdUrl }) => Promise.resolve(equal(etcdUrl, "http://127.0.0.1:2379")), {
    etcdListen,
    etcdAdvertise: "0.0.0.0:2379",
  });
});

Deno.test("a node advertises its etcd port, and closes it when it stops", async () => {
  await withNode(async (_run, server) => {
    match(server.etcdUrl, /^http:\/\/127\.0\.0\.1:[1-9]\d*$/);
    const port = Number(new URL(server.etcdUrl).port);
    const response = await fetch(`${server.etcdUrl}/version`);
    equal(response.status, 200);
    await response.bytes();
    const { members } = await (await fetch(`${server.url}/v1/cluster`)).json();
    ok(!JSON.stringify(members).includes("etcd"));
    await using silent = await RawClient.open(port);
    await server.stop();
    await silent.closed;
    await rejects(RawClient.open(port), { code: "ECONNREFUSED" });
  }, { etcdListen });
});

Deno.test("the member list has the etcd URL of a node's latest start", async () => {
  await withFolder(async (dataDir) => {
    const config = configOf({ dataDir, listen: "127.0.0.1:0", ...smallNode });
    for (const etcdUrl of ["http://a:2379", "http://b:2379", undefined]) {
      const closing = new AbortController();
      const { requests: { context }, close } = await assemble({
        ...{ config, etcdUrl, archives: [], closing: closing.signal },
        credentials: readCredentials(config),
        setup: readClusterSetup(config),
        reserve: new DescriptorReserve(),
        parts: { logger: silentLogger },
        advertisedUrl: () => "http://127.0.0.1:1",
        onWaiting() {},
        onFatal: reportError,
      });
      try {
        equal(context.config.etcdUrl, etcdUrl ?? "");
        const urls = () => context.cluster.members().map((member) => member.etcdUrl);
        await untilPasses(() => deepEqual(urls(), [etcdUrl]));
      } finally {
        closing.abort();
        await close(0);
      }
    }
  });
});

Deno.test("a taken etcd port fails the start before the data directory is created", async () => {
  await withFolder(async (folder) => {
    using taken = Deno.listen({ hostname: "127.0.0.1", port: 0 });
    const address = `127.0.0.1:${taken.addr.port}`;
    const config = configOf({ dataDir: `${folder}/d`, listen: "127.0.0.1:0", etcdListen: address });
    await rejects(createServer({ config }).start(), {
      message: `Cannot listen for etcd clients on ${address}: the port is in use`,
    });
    equal(new DenoDisk().exists(`${folder}/d`), false);
  });
});

Deno.test("a starting node fails probes, and keeps calls waiting until it can serve them", {
  ignore: !isSweep,
}, async () => {
  await withFolder(async (folder) => {
    const ports = freePorts(3);
    const [own, other, etcd] = ports.map((port) => `127.0.0.1:${port}`);
    await using servers = new AsyncDisposableStack();
    const start = (name: string, flags: object) => {
      const common = { ...smallNode, listen: "127.0.0.1:0", cluster: `a=${own},b=${other}` };
      const config = configOf({
        ...common,
        name,
        dataDir: `${folder}/${name}`,
        stopQuorumWait: "0s",
        ...flags,
      });
      const server = createServer({ config, parts: { logger: silentLogger } });
      servers.defer(() => server.stop());
      return server.start();
    };
    const failsProbe = async () =>
      equal((await fetch(`http://${etcd}/health`, { method: "HEAD" })).status, 503);
    const starting = start("a", { peerListen: own, etcdListen: etcd });
    await untilPasses(failsProbe);
    using grpc = new GrpcClient(`http://${etcd}`);
    // On a slow machine the node closes a connection that has waited too long. Any response is final.
    const codes: number[] = [];
    const calls = Promise.all([
      () =>
        grpc.send("etcdserverpb.KV/Put", ["PutRequest", { key: bytesOf("a") }]).then(async (sent) =>
          sent.code ? sent : await sent.first("PutResponse")
        ),
      () => new Gateway(`http://${etcd}`).call("kv/put", { key: "b", value: "v".repeat(200_000) }),
    ].map((put) => untilPasses(async () => codes.push((await put()).code ?? 0))));
    await using silent = await RawClient.open(ports[2]);
    silent.socket.write(preface);
    for (let count = 0; count < 3; count++) await failsProbe();
    equal(silent.received.length, 0);
    await Promise.all([starting, start("b", { peerListen: other })]);
    await calls;
    deepEqual(codes, [0, 0]);
  });
});

Deno.test("a member that has joined as a router rejects the etcd port, whatever --role says", async () => {
  const [join] = freePorts(1).map((port) => `127.0.0.1:${port}`);
  await withNode(async (_run, _server, folder) => {
    const flags = { name: "r", dataDir: `${folder}/r`, listen: "127.0.0.1:0", join, ...smallNode };
    const serverOf = (more: object) =>
      createServer({ config: configOf({ ...flags, ...more }), parts: { logger: silentLogger } });
    const router = serverOf({ role: "router" });
    await router.start();
    await router.stop();
    await rejects(serverOf({ etcdListen }).start(), /this member is a witness or a router/);
  }, { peerListen: join });
});

Deno.test({
  name: "the etcd port uses the API's certificate and the client CA, and follows their renewal",
  ignore: !hasOpenssl,
  fn: () =>
    withFolder(async (folder) => {
      const issuers = await Promise.all([authority("old"), authority("new")]);
      const [before, after] = await Promise.all(
        issuers.map((issuer, index) => issue(`node${index}`, { issuer })),
      );
      mount(folder, before);
      const files = { tlsCert: `${folder}/cert`, tlsKey: `${folder}/key` };
      const flags = { dataDir: `${folder}/data`, listen: "127.0.0.1:0", etcdListen, ...smallNode };
      const config = configOf({ ...flags, ...files, etcdClientCa: `${folder}/ca` });
      const lines = new Map<string, LogFields | undefined>();
      const server = createServer({
        config,
        parts: { logger: { log: (_level, event, fields) => void lines.set(event, fields) } },
      });
      await server.start();
      try {
        match(server.etcdUrl, /^https:/);
        equal(lines.get("server_started")?.etcdUrl, server.etcdUrl);
        const target = { host: "127.0.0.1", port: Number(new URL(server.etcdUrl).port) };
        const open = async (own: Certificates) => {
          const socket = tls.connect({ ...target, ...own, ca: [before.ca, after.ca] });
          const client = new RawClient(socket);
          await once(socket, "secureConnect");
          return { client, serverName: socket.getPeerCertificate().subject.CN };
        };
        const ask = async (client: RawClient) => {
          client.received = client.received.subarray(0, 0);
          client.socket.write("GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n");
          await client.until(() => client.received.includes("HTTP/1.1 200"));
        };
        const first = await open(before);
        await using kept = first.client;
        await ask(kept);
        mount(folder, after);
        await server.reload();
        const second = await open(after);
        await using renewed = second.client;
        await Promise.all([ask(kept), ask(renewed)]);
        deepEqual([first.serverName, second.serverName], ["node0", "node1"]);
        await rejects(async () => await ask((await open(before)).client));
        mount(folder, { ...after, ca: after.ca + before.ca.slice(0, 200) });
        throws(() => readCredentials(config), /etcdClientCa.*truncated or corrupt/);
      } finally {
        await server.stop();
      }
    }),
});

/** Serves a route that takes its secret from the header `token`, and answers with the caller's ID. */
function pipeline(config: Partial<AppConfig>) {
  const app = harness(config);
  const revoked: string[] = [];
  const handle = app.server.handlerOf(route({
    method: "POST",
    path: "/",
    operation: "whoAmI",
    summary: "",
    access: "token",
    traits: traits.localRead,
    hasDefaultToken: true,
    authorizationOf: ({ headers }) =>
      headers.has("token") ? `Bearer ${headers.get("token")}` : null,
    handle({ caller, timeouts }) {
      const onTimeout = (reason: string) => void revoked.push(`${caller.id} ${reason}`);
      timeouts.add({ kind: "watch", endsAtMs: Infinity, onTimeout }, caller);
      return new Response(`id=${caller.id}`);
    },
  }));
  const ask = async (headers: HeadersInit, more: Partial<Connection> = {}, host = "127.0.0.1") => {
    const request = new Request(`http://${host}/`, { method: "POST", headers });
    const response = await handle(request, { remoteAddr: { hostname: "127.0.0.1" }, ...more });
    return response.ok ? await response.text() : (await response.json()).code;
  };
  return { ...app, handle, ask, revoked };
}

const tokens = [{ name: "root", token: "one" }, { name: "kube", token: "two" }];

Deno.test("Route.authorizationOf replaces the Authorization header", async () => {
  const { ask } = pipeline({ tokens });
  equal(await ask({ token: "two", authorization: "Bearer one" }), "id=kube");
  equal(await ask({ authorization: "Bearer one" }), "unauthorized");
});

Deno.test("a certificate names the token of a request that has no secret", async () => {
  const { ask, cluster, server, revoked } = pipeline({ tokens });
  await grant(cluster, { name: "kube", id: "shadowed" }, { "": "read" });
  const kube = { certifiedName: "kube" };
  equal(await ask({}, kube), "id=kube");
  equal(await ask({ token: "one" }, kube), "id=root");
  equal(await ask({ token: "wrong" }, kube), "unauthorized");
  for (const certifiedName of ["nobody", "", "two", "shadowed"]) {
    equal(await ask({}, { certifiedName }), "unauthorized");
  }
  // A browser presents its certificate for any page.
  equal(await ask({ origin: "https://other.example" }, kube), "forbidden");
  equal(await ask({ origin: "https://127.0.0.1" }, kube), "id=kube");
  equal(await ask({}, kube, "any.example"), "id=kube");
  await cluster.run({
    kind: "access",
    change: { step: "revoke", id: "shadowed", withMade: false },
  });
  server.authenticator.renew(tokens.slice(0, 1));
  deepEqual(revoked, ["kube revoked", "kube revoked", "kube revoked"]);
  equal(await ask({}, kube), "unauthorized");
});

Deno.test("a certificate follows the rotation, revocation and expiry of a made token", async () => {
  const { ask, cluster, clock, revoked } = pipeline({ tokens });
  const [app, brief] = [{ certifiedName: "app" }, { certifiedName: "brief" }];
  await grant(cluster, { name: "app", id: "a", tenant: "a" }, { "": "read" });
  const expiresAtMicros = clock.wallMicros() + 5_000_000;
  await grant(cluster, { name: "brief", id: "b", tenant: "b", expiresAtMicros }, { "": "read" });
  deepEqual([await ask({}, app), await ask({}, brief)], ["id=a", "id=b"]);
  clock.advance(6_000);
  deepEqual([await ask({}, brief), revoked], ["unauthorized", ["b revoked"]]);
  const rotation = { id: "a", from: hash("sha256", "ank_app_secret"), digest: hash("sha256", "x") };
  await cluster.run({ kind: "access", change: { step: "rotate", ...rotation, keepOldMicros: 0 } });
  equal(await ask({}, app), "id=a");
  await cluster.run({ kind: "access", change: { step: "revoke", id: "a", withMade: false } });
  deepEqual([await ask({}, app), revoked.slice(1)], ["unauthorized", ["a revoked", "a revoked"]]);
});

Deno.test("a certificate selects no token that a tenant has issued", async () => {
  const { ask, cluster } = pipeline({ tokens });
  await grant(cluster, { name: "app", tenant: "neighbor" }, { "": "read" });
  equal(await ask({}, { certifiedName: "app" }), "unauthorized");
  equal(await ask({ token: "ank_app_secret" }), "id=app");
});

Deno.test("a certificate of a made token waits while the node may lack a revocation", async () => {
  const { ask, cluster } = pipeline({ tokens });
  await grant(cluster, { name: "app" }, { "": "read" });
  cluster.isAccessBehind = true;
  cluster.tellAccess();
  const waiting = [ask({}, { certifiedName: "app" }), ask({ token: "ank_app_secret" })];
  equal(await ask({}, { certifiedName: "kube" }), "id=kube");
  cluster.isAccessBehind = false;
  cluster.tellAccess();
  deepEqual(await Promise.all(waiting), ["id=app", "id=app"]);
});

Deno.test("the default token serves certificates that name no token, and follows a reload", async () => {
  const { ask, cluster, clock, server } = pipeline({ tokens, etcdDefaultToken: "kube" });
  const app = { certifiedName: "app" };
  deepEqual([await ask({}), await ask({}, app)], ["id=kube", "id=kube"]);
  // A node that is behind cannot tell that the name has no token.
  cluster.isAccessBehind = true;
  cluster.tellAccess();
  const waiting = ask({}, app);
  const expiresAtMicros = clock.wallMicros() + 5_000_000;
  await grant(cluster, { name: "app", expiresAtMicros }, { "": "read" });
  cluster.isAccessBehind = false;
  cluster.tellAccess();
  equal(await waiting, "id=app");
  clock.advance(6_000);
  equal(await ask({}, app), "unauthorized");
  await cluster.run({ kind: "access", change: { step: "revoke", id: "app", withMade: false } });
  equal(await ask({}, app), "id=kube");
  server.authenticator.renew(tokens.slice(0, 1));
  deepEqual([await ask({}), await ask({}, app)], ["unauthorized", "unauthorized"]);
  server.authenticator.renew(tokens);
  equal(await ask({}), "id=kube");
});

Deno.test("the default token serves any host name but no page, until it expires", async () => {
  const { ask, cluster, clock } = pipeline({ tokens, etcdDefaultToken: "app" });
  const expiresAtMicros = clock.wallMicros() + 5_000_000;
  await grant(cluster, { name: "app", expiresAtMicros }, { "": "read" });
  equal(await ask({}, {}, "etcd.example"), "id=app");
  // After DNS rebinding, the page has the origin of the request.
  for (const origin of ["http://etcd.example", "https://other.example", "null"]) {
    equal(await ask({ origin }, {}, "etcd.example"), "forbidden");
  }
  clock.advance(6_000);
  equal(await ask({}), "unauthorized");
});

Deno.test("an open node accepts any authority from gRPC clients, and no page", async () => {
  const { ask, handle } = pipeline({ etcdHost: "etcd.example" });
  const listener = new EtcdListener({
    streamCountMax: 100,
    tls: undefined,
    connectionCountMax: 9,
    handle,
    logger: () => undefined,
  });
  await listener.listen({ host: "127.0.0.1", port: 0 });
  try {
    const rebound = { ":authority": "page.example:2379" };
    const json = { "content-type": "application/json" };
    const cases = [
      [{ ":authority": "etcd" }, /^id=$/],
      [{ ":authority": "[::1]:2379" }, /^id=$/],
      [rebound, /^id=$/],
      [{ ...rebound, ...json }, /forbidden/],
      [{ ...rebound, origin: "http://page.example:2379" }, /forbidden/],
      [{ ...json, origin: "http://page.example" }, /forbidden/],
      [{ ...json, ":authority": "etcd.example:2379" }, /^id=$/],
    ] as const;
    const calls = cases.map(([headers], index) => call(2 * index + 1, "/", headers));
    await using client = await RawClient.http2(listener.address.port, ...calls);
    for (const [index, [, expected]] of cases.entries()) {
      match(await client.text(2 * index + 1), expected);
    }
    equal(await ask({ "content-type": "application/grpc" }, {}, "page.example"), "forbidden");
  } finally {
    await listener.shutdown();
  }
});
