/**
 * JWTs as bearer tokens on running nodes.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { connect } from "../../../../../client/mod.ts";
import { clientOf } from "../../../../../server/cli/support/verb_options.ts";
import { Caller, rootToken } from "../../../../conformance/caller.ts";
import { Nodes } from "../../../../conformance/nodes.ts";
import { certificates, hasOpenssl } from "../../../../support/certificates.ts";
import { MockIssuer } from "../../../../support/mock_issuer.ts";
import { Gateway } from "../../../api/etcd/gateway_client.ts";
import { cli, fakeIo } from "../../../cli/harness.ts";
import { LocalMembers, until } from "../local_members.ts";

const body = {
  name: "app",
  rights: [{ prefix: "app/", can: "admin" }, { prefix: "db/shop/", can: "admin" }],
};

function fileOf(nodes: Nodes, content: unknown): string {
  const path = nodes.newPath();
  Deno.writeTextFileSync(path, typeof content === "string" ? content : JSON.stringify(content));
  return path;
}

function watch(url: string, jwt: string): Promise<Response> {
  return fetch(`${url}/v1/watch?prefix=app/`, { headers: { authorization: `Bearer ${jwt}` } });
}

Deno.test("a JWT acts as its rule's token on every interface, and never as a root token", async () => {
  await using issuer = new MockIssuer();
  await using nodes = new Nodes();
  // `token` is the name of `--access-token`.
  const rules = [{ subject: "pod:root", token: "token" }, { subject: "pod:*", token: "app" }];
  const jwtIssuersFile = fileOf(nodes, [issuer.entry(rules)]);
  const { root, etcdUrl } = await nodes.start({ jwtIssuersFile, etcdListen: "127.0.0.1:0" });
  const jwt = issuer.sign({ groups: "g".repeat(4_000) });
  const pod = new Caller(root.url, jwt);
  await rejects(pod.http("GET /v1/kv/app/a"), /unauthorized.*token app, which does not exist/);
  const { id } = await root.http("POST /v1/admin/tokens", { body });
  await pod.http("PUT /v1/kv/app/a", { body: 1 });
  await rejects(pod.http("PUT /v1/kv/other", { body: 1 }), /forbidden/);
  const asRoot = new Caller(root.url, issuer.sign({ sub: "pod:root" }));
  await rejects(asRoot.http("GET /v1/kv/app/a"), /unauthorized.*root token/);
  // No lasting secret can be had for a JWT.
  const child = { name: "child", rights: [{ prefix: "app/", can: "read" }] };
  await rejects(pod.http("POST /v1/admin/tokens", { body: child }), /outlives/);
  await rejects(pod.http(`POST /v1/admin/tokens/${id}/rotate`), /outlives/);

  const login = (password: string) =>
    new Gateway(etcdUrl).call("auth/authenticate", { name: "x", password });
  await new Gateway(etcdUrl, (await login(issuer.sign())).token).put("app/b");
  equal((await new Gateway(etcdUrl, issuer.sign()).call("kv/put", { key: "other" })).code, 7);
  match((await login(issuer.sign({ aud: "other" }))).message, /authentication failed/);
  const kv = new Caller(root.url, issuer.sign());
  const { token } = await kv.http("POST /db/shop", { body: { supportedVersions: [2] } });
  await new Caller(root.url, token).http("PUT /v1/kv/app/a", { body: 2 });

  await root.http(`POST /v1/admin/tokens/${id}/rotate`);
  await pod.http("PUT /v1/kv/app/a", { body: 3 });
  const stream = await watch(root.url, jwt);
  await root.http(`DELETE /v1/admin/tokens/${id}`);
  match(await stream.text(), /: unauthorized/);
  await rejects(pod.http("GET /v1/kv/app/a"), /unauthorized/);
});

Deno.test("a tenant cannot capture a rule by issuing a token with its name", async () => {
  await using issuer = new MockIssuer();
  await using nodes = new Nodes();
  const { root } = await nodes.start({ jwtIssuersFile: fileOf(nodes, [issuer.entry()]) });
  const create = (by: Caller, name: string, right: object) =>
    by.http("POST /v1/admin/tokens", { body: { name, rights: [right] } });
  const administrator = async (name: string, scope: object): Promise<Caller> =>
    new Caller(root.url, (await create(root, name, { ...scope, can: "admin" })).token);
  const tenant = await administrator("tenant", { prefix: "tenant/" });
  const operator = await administrator("operator", { all: true });
  const pod = new Caller(root.url, issuer.sign());
  const own = await create(operator, "app", { prefix: "app/", can: "write" });
  await pod.http("PUT /v1/kv/app/a", { body: 1 });

  await root.http(`DELETE /v1/admin/tokens/${own.id}`);
  const foreign = await create(tenant, "app", { prefix: "tenant/", can: "write" });
  await new Caller(root.url, foreign.token).http("PUT /v1/kv/tenant/a", { body: 1 });
  await rejects(pod.http("GET /v1/kv/tenant/a"), /unauthorized.*a tenant has issued/);
});

Deno.test("a sign-up service logs in with a JWT, issues lasting tokens, and captures no rule", async () => {
  await using issuer = new MockIssuer();
  await using nodes = new Nodes();
  const rules = [{ subject: "pod:signup", token: "signup" }, { subject: "pod:*", token: "app" }];
  const { root } = await nodes.start({ jwtIssuersFile: fileOf(nodes, [issuer.entry(rules)]) });
  const connection = ["--url", root.url, "--token"];
  const created = await cli([
    "token",
    "create",
    "signup",
    "--create",
    "t/",
    ...connection,
    rootToken,
  ]);
  equal(created.exitCode, 0, created.stderr);
  const service = new Caller(root.url, issuer.sign({ sub: "pod:signup" }));
  const { token, expiresAt } = await service.http("POST /v1/admin/tokens", {
    body: { name: "app", rights: [{ prefix: "t/acme/", can: "write" }] },
  });
  equal(expiresAt, null);
  await new Caller(root.url, token).http("PUT /v1/kv/t/acme/a", { body: 1 });
  const pod = new Caller(root.url, issuer.sign());
  await rejects(pod.http("GET /v1/kv/t/acme/a"), /unauthorized.*sign-up service/);
});

Deno.test("streams end with their JWT, and the client and the CLI follow a token file", async () => {
  await using issuer = new MockIssuer();
  await using nodes = new Nodes();
  const keys = fileOf(nodes, issuer.keySet);
  const jwtIssuersFile = fileOf(nodes, [{ ...issuer.entry(), keys }]);
  const { root, etcdUrl } = await nodes.start({ jwtIssuersFile, etcdListen: "127.0.0.1:0" });
  await root.http("POST /v1/admin/tokens", { body });
  const version = await root.client((db) => db.set("app/first", 1));
  const short = issuer.sign({ exp: Date.now() / 1_000 + 3 });
  const path = fileOf(nodes, `${short}\n`);
  const environment = { ANKYLO_URL: root.url, ANKYLO_CLIENT_TOKEN_FILE: path };
  const command = clientOf(fakeIo({ environment }).io, { output: "json" });
  await using db = connect(root.url, { token: () => Deno.readTextFile(path) });
  const change = db.watch({ prefix: "app/" }, { from: version })[Symbol.asyncIterator]().next();
  const [stream, events] = await Promise.all([
    watch(root.url, short),
    new Gateway(etcdUrl, short).stream("watch", { create_request: { key: "app/a" } }),
  ]);
  await using _events = events;
  ok((await events.next()).created);
  ok((await command.getMany(["app/first"]))[0]);
  Deno.writeTextFileSync(path, issuer.sign());

  match(await stream.text(), /: unauthorized/);
  await rejects(events.next(), { code: 16 });
  await rejects(new Caller(root.url, short).http("GET /v1/kv/app/first"), /has expired/);
  ok((await command.getMany(["app/first"]))[0]);
  await db.set("app/a", 2);
  equal((await change).value.key, "app/a");
  for (const wrong of [fileOf(nodes, "two words"), nodes.newPath()]) {
    const given = { environment: { ...environment, ANKYLO_CLIENT_TOKEN_FILE: wrong } };
    match((await cli(["get", "app/a"], given)).stderr, /Cannot use ANKYLO_CLIENT_TOKEN_FILE/);
    equal((await cli(["get", "app/a", "--token", rootToken], given)).exitCode, 0);
  }
});

Deno.test({
  name: "an issuer that refuses the node is a problem until its token file is renewed",
  ignore: !hasOpenssl,
  async fn() {
    const tls = await certificates("issuer", "IP:127.0.0.1");
    await using issuer = new MockIssuer({ tls });
    issuer.fault = ({ headers }) =>
      headers.get("authorization") === "Bearer new" ? undefined : new Response("", { status: 401 });
    await using nodes = new Nodes();
    const [caFile, tokenFile] = [fileOf(nodes, tls.ca), fileOf(nodes, "old")];
    const jwtIssuersFile = fileOf(nodes, [{ ...issuer.entry(), caFile, tokenFile }]);
    const { root } = await nodes.start({ jwtIssuersFile });
    await root.http("POST /v1/admin/tokens", { body });
    const pod = new Caller(root.url, issuer.sign());
    await rejects(pod.http("GET /v1/kv/app/a"), /no_leader.*issuer_unreachable/);
    const problems = async (): Promise<string> =>
      JSON.stringify((await root.http("GET /v1/overview")).problems);
    await until(async () => /issuer_unreachable.*status 401/.test(await problems()));
    Deno.writeTextFileSync(tokenFile, "new\n");
    await pod.client((db) => db.set("app/a", 1));
  },
});

Deno.test("JWTs pass HTTP workers and forwarding through a key rotation, into the audit log", async () => {
  await using issuer = new MockIssuer();
  await using members = new LocalMembers();
  const jwtIssuersFile = members.file("issuers", JSON.stringify([issuer.entry()]));
  const flags = {
    jwtIssuersFile,
    accessTokenFile: members.file("tokens", rootToken),
    audit: "writes",
  };
  await members.start("n1", { ...flags, httpWorkers: "1", httpWorkersAlways: true });
  await members.start("n2", { ...flags, join: members.address("n1"), role: "router" });
  await members.command("n1", ["token", "create", "app", "--write", "a", "--partial"], rootToken);
  await until(async () => await members.write("n2", issuer.sign()) < 300);
  for (const name of ["n1", "n2"]) {
    issuer.rotate();
    const writes = Array.from(
      { length: 20 },
      () => members.write(name, issuer.sign({ sub: `pod:"${name}` })),
    );
    deepEqual((await Promise.all(writes)).filter((status) => status >= 300), []);
    equal(await members.write(name, issuer.sign({ aud: "other" })), 401);
  }
  deepEqual(await members.problems("n1", rootToken), []);

  const other = JSON.stringify([issuer.entry([{ subject: "*", token: "app" }])]);
  await members.start("n2", {
    ...flags,
    role: "router",
    join: members.address("n1"),
    jwtIssuersFile: members.file("other", other),
  });
  await until(async () =>
    /--jwt-issuers-file differs/.test(`${await members.problems("n1", rootToken)}`)
  );
  for (const name of ["n2", "n1"]) {
    await members.stop(name);
    const records = Deno.readTextFileSync(`${members.folder}/${name}/audit/0000000000000001.jsonl`)
      .trim().split("\n").map((line) => JSON.parse(line))
      .filter(({ subject }) => subject === `pod:"${name}`);
    deepEqual(records.map((one) => [one.issuer, one.key]), Array(20).fill([issuer.url, "a"]));
  }
});

Deno.test("a node does not start with a wrong file of issuers", async () => {
  await using nodes = new Nodes();
  const valid = { issuer: "i", audience: "a", keys: "k", rules: [{ subject: "s", token: "t" }] };
  const cases: readonly (readonly [unknown, RegExp])[] = [
    ["secret", /not valid JSON$/],
    [valid, /array of 1 to 16/],
    [[{ ...valid, audience: "" }], /audience must be a string/],
    [[{ ...valid, subject: "s" }], /unknown field subject/],
    [[{ ...valid, keys: "http://issuer.invalid/keys" }], /only on loopback/],
    [[{ ...valid, keys: "https://a:b@127.0.0.1/" }], /use tokenFile/],
    [[{ ...valid, caFile: "ca" }], /only if keys is a URL/],
    [[{ ...valid, rules: [] }], /rules must be an array/],
    [[{ ...valid, rules: [{ subject: "a*b", token: "t" }] }], /only at its end/],
    [[{ ...valid, rules: [{ subject: "s", token: "ank_a_b" }] }], /not its secret/],
  ];
  for (const [content, message] of cases) {
    await rejects(nodes.start({ jwtIssuersFile: fileOf(nodes, content) }), {
      code: "invalid_config",
      message,
    });
  }
});
