import { deepEqual, equal, match, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { framed } from "../../../../server/api/etcd/call.ts";
import { encodeMessage } from "../../../../server/api/etcd/messages.ts";
import { rootToken, until } from "../../../conformance/caller.ts";
import { Nodes, type TestNode } from "../../../conformance/nodes.ts";
import { call, DATA, END_HEADERS, END_STREAM, RawClient } from "../../raw_http2.ts";
import { Gateway, Responses } from "./gateway_client.ts";
import { bytesOf, GrpcClient } from "./grpc_calls.ts";

const etcdListen = "127.0.0.1:0";
const create = { create_request: { key: "k" } };

async function issue({ root }: TestNode, fields: object): Promise<string> {
  const body = { rights: [{ prefix: "k", partial: true, can: "write" }], ...fields };
  return (await root.http("POST /v1/admin/tokens", { body })).token;
}

/** Opens keep-alive streams until one is refused, and returns their number and the reason. */
async function fillKeepAlives({ etcdUrl }: TestNode, token: string, open: AsyncDisposableStack) {
  for (let count = 0;; count++) {
    const body = new ReadableStream({ start: (input) => input.enqueue(bytesOf("{}")) });
    const client = open.use(Deno.createHttpClient({ http1: false, http2: true }));
    const response = await fetch(`${etcdUrl}/v3/lease/keepalive`, {
      method: "POST",
      body,
      headers: { token },
      client,
    });
    open.use(new Responses(response));
    if (!response.ok) return { count, reason: response.headers.get("ankylo-detail") ?? "" };
  }
}

Deno.test("etcd: watches and keep-alives each have a tenant's share, and do not displace each other", async () => {
  await using nodes = new Nodes();
  const node = await nodes.start({ etcdListen, watchesMax: "8" });
  const token = await issue(node, { name: "busy" });
  await using open = new AsyncDisposableStack();
  const watches = open.use(
    await new Gateway(node.etcdUrl, token).stream("watch", ...Array(9).fill(create)),
  );
  for (let count = 0; count < 8; count++) equal((await watches.next()).canceled, undefined);
  match((await watches.next()).cancel_reason, /too many watches/);
  equal((await fillKeepAlives(node, token, open)).count, 8);
  using grpc = new GrpcClient(node.etcdUrl, token);
  for (const method of ["Watch/Watch", "Lease/LeaseKeepAlive"]) {
    equal((await grpc.send(`etcdserverpb.${method}`, ["Empty", {}])).code, 14);
  }
  equal(
    (await grpc.send("v3lockpb.Lock/Lock", ["LockRequest", { name: bytesOf("k"), lease: 1n }]))
      .code,
    14,
  );
  const other = open.use(await new Gateway(node.etcdUrl, rootToken).stream("watch", create));
  equal((await other.next()).created, true);
  equal((await fillKeepAlives(node, rootToken, open)).count, 2);
});

Deno.test("etcd: a watch that other streams crowd out waits instead of being cancelled", async () => {
  await using nodes = new Nodes();
  const etcd = new Gateway((await nodes.start({ etcdListen, watchesMax: "4" })).etcdUrl, rootToken);
  await using busy = await etcd.stream("watch", create, create, create);
  for (let count = 0; count < 3; count++) await busy.next();
  await using late = await etcd.stream("watch", create, create);
  await late.next();
  await etcd.put("k");
  equal((await late.next()).events.length, 1);
  await busy[Symbol.asyncDispose]();
  const { created, canceled } = await late.next();
  deepEqual([created, canceled], [true, undefined]);
});

Deno.test("etcd: a token's rate delays new watches, refuses reads retryably, and spares its first keep-alives", async () => {
  await using nodes = new Nodes();
  const node = await nodes.start({ etcdListen });
  const token = await issue(node, { name: "slow", requestsPerSecond: 1 });
  await using open = new AsyncDisposableStack();
  const watches = open.use(
    await new Gateway(node.etcdUrl, token).stream("watch", ...Array(40).fill(create)),
  );
  for (let count = 0; count < 2; count++) equal((await watches.next()).canceled, undefined);
  const headers = { authorization: `Bearer ${rootToken}` };
  await until(async () =>
    /^ankylo_\w*rate_\w+ [1-9]/m.test(
      await (await fetch(`${node.root.url}/metrics`, { headers })).text(),
    )
  );
  using grpc = new GrpcClient(node.etcdUrl, token);
  await until(async () => (await grpc.send("etcdserverpb.KV/Range", ["Empty", {}])).code === 14);
  const { count, reason } = await fillKeepAlives(node, token, open);
  ok(count > 16);
  match(reason, /Rate limit/);
});

Deno.test("etcd: Health needs no token, and the member list has peer URLs", async () => {
  await using nodes = new Nodes();
  const { etcdUrl } = await nodes.start({ etcdListen });
  using grpc = new GrpcClient(etcdUrl);
  const ask = (method: string, service: string) =>
    grpc.send(`grpc.health.v1.Health/${method}`, ["HealthCheckRequest", { service }]);
  for (
    const [method, service, status] of [
      ["Check", "", 1],
      ["Watch", "", 1],
      ["Watch", "x", 3],
    ] as const
  ) {
    equal((await (await ask(method, service)).first("HealthCheckResponse")).status, status);
  }
  equal((await ask("Check", "x")).code, 5);
  const { members } = await new Gateway(etcdUrl).call("cluster/member/list");
  ok(URL.canParse(members[0].peerURLs[0]));
});

Deno.test("etcd: a login whose message follows its headers returns the memory of its body", async () => {
  await using nodes = new Nodes();
  const { etcdUrl } = await nodes.start({ etcdListen });
  const head = { ...call(1, "/etcdserverpb.Auth/Authenticate"), flags: END_HEADERS };
  await using client = await RawClient.http2(
    Number(new URL(etcdUrl).port),
    head,
    call(3, "/version"),
  );
  await client.response(3);
  const payload = Buffer.from(
    framed([encodeMessage("AuthenticateRequest", { password: rootToken })]),
  );
  client.send({ type: DATA, flags: END_STREAM, stream: 1, payload });
  ok((await client.text(1)).includes(rootToken));
});

// Guarantee: SEC-3
Deno.test("etcd: a tenant can lock while the HTTP watches of another fill the limit", async () => {
  await using nodes = new Nodes();
  const node = await nodes.start({ etcdListen, watchesMax: "8" });
  const headers = { authorization: `Bearer ${await issue(node, { name: "busy" })}` };
  await using open = new AsyncDisposableStack();
  const watch = (prefix: string) =>
    fetch(`${node.root.url}/v1/watch?prefix=${prefix}`, { headers });
  for (let count = 0; count < 8; count++) {
    const response = await watch(`k${count}`);
    open.defer(() => response.body?.cancel());
    equal(response.status, 200);
  }
  equal((await (await watch("k")).json()).code, "overloaded");
  const etcd = new Gateway(node.etcdUrl, rootToken);
  await etcd.call("lease/grant", { ID: 1, TTL: 600 });
  const { key, message } = await etcd.call("lock/lock", { name: "lock", lease: 1 });
  ok(key, message);
});
