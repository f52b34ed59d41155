import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { appConfig } from "../../../../server/requests/context/context.ts";
import type { PeerChannel } from "../../../../server/node/mod.ts";
import { RequestError } from "../../../../server/formats/errors.ts";
import { silentLogger } from "../../../../storage/env/mod.ts";
import { channelOver, MemoryHub } from "../../../consensus/memory_transport.ts";
import { FlowingClock } from "../../../sim/time/flowing_clock.ts";
import { grant } from "../access/made_tokens.ts";
import { application } from "../../../support/server/application.ts";
import { idleNode, problem } from "../../../support/server/harness.ts";
import { memberView, MemoryCluster } from "../../../support/server/memory_cluster.ts";
import { MemoryDatabase } from "../../../support/server/memory_database.ts";
import { Forwarding } from "./forwarding_fixture.ts";

/** A router and the node with data behind it, both with the real application. */
async function openPair() {
  const clock = new FlowingClock();
  const hub = new MemoryHub(clock);
  const closings = [new AbortController(), new AbortController()];
  const database = new MemoryDatabase(clock);
  const open = async (nodeId: number, holdsData: boolean) => {
    const peers: PeerChannel = channelOver(hub.transport(`n${nodeId}`), clock);
    await peers.start();
    peers.identify({ nodeId, clusterId: "c" });
    peers.setPeers([1, 2].map((id) => ({ nodeId: id, address: `n${id}` })));
    const cluster = new MemoryCluster();
    cluster.holdsData = holdsData;
    cluster.shown = [memberView("node1", { role: "router" }), memberView("node2")];
    cluster.lead(2);
    const { app } = application({
      database,
      cluster,
      peers,
      node: idleNode(),
      clock,
      logger: silentLogger,
      config: appConfig({ nodeName: `node${nodeId}` }),
      closing: closings[nodeId - 1].signal,
      onFatal(error) {
        throw error;
      },
    });
    return { app, peers, cluster };
  };
  const router = await open(1, false);
  const data = await open(2, true);
  await clock.sleep(5);
  return {
    router: router.app,
    data: data.app,
    clusters: { router: router.cluster, data: data.cluster },
    database,
    clock,
    routerPeers: router.peers,
    stopRouter: () => closings[0].abort(),
    async [Symbol.asyncDispose]() {
      for (const closing of closings) closing.abort();
      await Promise.all([router.peers.close(), data.peers.close()]);
      await clock.halt();
    },
  };
}

/** Returns a request as the host's server gives it: with the URL as the client has sent it. */
function raw(path: string, init: RequestInit = {}): Request {
  const request = new Request("http://localhost/", init);
  return Object.defineProperty(request, "url", { value: `http://localhost${path}` });
}

Deno.test("a path means the same through a router as on the node that answers", async () => {
  await using pair = await openPair();
  const paths = ["/v1/kv/bob%2F..%2Falice%2Fx", "/v1/kv/a%2e%2E%2fb", "/v1/kv/a\\b", "/v1/kv/a//b"];
  for (const path of paths) {
    const put = await pair.router.fetch(raw(path, { method: "PUT", body: path }));
    equal(put.status, 200, path);
    const got = await pair.data.fetch(raw(path));
    equal(await got.text(), path);
  }
  equal((await pair.data.fetch(raw("/v1/kv/alice/x"))).status, 404);
  const listed = await (await pair.data.fetch(raw("/v1/kv"))).json();
  equal(listed.entries.length, paths.length);
});

Deno.test("a path that is folded on its way is refused by a router and by a node with data", async () => {
  await using pair = await openPair();
  const orders: [string, string][] = [
    ["PUT", "/v1/kv/bob/../alice/x"],
    ["PUT", "/v1/kv/bob/%2E%2e/alice/x"],
    ["DELETE", "/v1/kv/bob/../../kv?prefix=t/"],
    ["PUT", "/v1/kv/../admin/retention?prefix=zz"],
    ["GET", "/v1/kv/a/."],
    ["GET", "/v1/./kv"],
  ];
  for (const node of [pair.router, pair.data]) {
    for (const [method, path] of orders) {
      const body = method === "PUT" ? "{}" : undefined;
      await problem(await node.fetch(raw(path, { method, body })), 400, "invalid_request");
    }
  }
});

Deno.test("a host cannot bring a path of its own, on a router or on a node with data", async () => {
  await using pair = await openPair();
  const requests: [host: string, rest: string][] = [
    // The runtime writes `Host` and the target one after the other.
    ["localhost/v1/kv/a#", "/v1/kv/a#/livez"],
    ["localhost/livez#", "/livez#/v1/kv/a"],
    ["localhost/v1/kv", "/v1/kv/livez"],
    // An absolute target whose path is empty.
    ["localhost", "?/livez"],
    ["localhost", "#/livez"],
  ];
  for (const node of [pair.router, pair.data]) {
    for (const [host, rest] of requests) {
      await problem(await node.fetch(raw(rest, { headers: { host } })), 400, "invalid_request");
    }
  }
});

Deno.test("a request that the router has let in is not judged by its host and page again", async () => {
  await using pair = await openPair();
  const headers = { origin: "http://localhost" };
  await problem(await pair.router.fetch(raw("/v1/kv/a", { headers })), 404, "key_not_found");
  const stranger = { origin: "http://evil.example" };
  await problem(await pair.router.fetch(raw("/v1/kv/a", { headers: stranger })), 403, "forbidden");
});

Deno.test("large bodies come whole in both directions, byte for byte", async () => {
  await using pair = await openPair();
  const bytes = crypto.getRandomValues(new Uint8Array(65_536));
  const value = new Uint8Array(1_000_000).map((_, place) => bytes[place % 65_536]);
  const headers = { "content-type": "application/octet-stream" };
  const put = await pair.router.fetch(raw("/v1/kv/a", { method: "PUT", body: value, headers }));
  equal(put.status, 200);
  const got = await pair.router.fetch(raw("/v1/kv/a"));
  equal(got.headers.get("content-length"), "1000000");
  deepEqual(await got.bytes(), value);
  const head = await pair.router.fetch(raw("/v1/kv/a", { method: "HEAD" }));
  deepEqual([head.status, (await head.bytes()).length], [200, 0]);
});

Deno.test("a watch through a router tells of each change as it comes", async () => {
  await using pair = await openPair();
  const watch = await pair.router.fetch(raw("/v1/watch?prefix=w"));
  equal(watch.headers.get("content-type"), "text/event-stream");
  const reader = watch.body?.pipeThrough(new TextDecoderStream()).getReader();
  let seen = "";
  const until = async (text: string) => {
    while (!seen.includes(text)) seen += (await reader?.read())?.value ?? "";
  };
  await until("progress");
  for (const key of ["w1", "w2"]) {
    await pair.router.fetch(raw(`/v1/kv/${key}`, { method: "PUT", body: "x" }));
    await until(`"${key}"`);
  }
  await reader?.cancel();
});

Deno.test("a stream ends at the node that answers once the client has gone", async () => {
  const cancelled = Promise.withResolvers<void>();
  let pullCount = 0;
  const endless = () =>
    new ReadableStream<Uint8Array>(
      {
        pull: (controller) => controller.enqueue(Uint8Array.of(++pullCount)),
        cancel: () => cancelled.resolve(),
      },
      { highWaterMark: 0 },
    );
  const headers = { "content-type": "application/x-ndjson" };
  await using given = await Forwarding.open(() => new Response(endless(), { headers }));
  const reader = (await given.app.request("/v1/kv")).body?.getReader();
  deepEqual([...(await reader?.read())?.value ?? []], [1]);
  await given.clock.sleep(10);
  equal(pullCount <= 2, true, "the client's pace is the sender's");
  await reader?.cancel();
  await cancelled.promise;
});

Deno.test("a stream that breaks at the node that answers breaks for the client", async () => {
  const broken = () =>
    new ReadableStream<Uint8Array>(
      { pull: (controller) => controller.error(new Error("The disk fails")) },
      { highWaterMark: 0 },
    );
  const headers = { "content-type": "application/x-ndjson" };
  await using given = await Forwarding.open(() => new Response(broken(), { headers }));
  const response = await given.app.request("/v1/kv");
  await rejects(response.text(), { message: "The body was interrupted" });
});

Deno.test("a stream without an end is broken off when the server stops, a long value is not", async () => {
  const quiet = () => new ReadableStream<Uint8Array>({ pull: () => new Promise(() => {}) });
  const value = new Uint8Array(600_000).fill(7);
  await using given = await Forwarding.open(({ target }) =>
    target === "/v1/watch"
      ? new Response(quiet(), { headers: { "content-type": "text/event-stream" } })
      : new Response(value, { headers: { "content-length": String(value.length) } })
  );
  const watch = await given.app.request("/v1/watch");
  const long = await given.app.request("/v1/kv/a");
  const reading = watch.text();
  given.stop();
  await rejects(reading, { message: "The server is stopping" });
  equal((await long.bytes()).length, value.length);
});

for (const knowing of ["router", "data"] as const) {
  Deno.test(`what a router has passed on ends when only the ${knowing} node knows of a revocation`, async () => {
    await using pair = await openPair();
    const { clusters, router, clock } = pair;
    const value = { bytes: new Uint8Array(100_000).fill(97), contentType: "text/plain" };
    for (const key of Array(8).keys()) {
      await pair.database.run({ kind: "put", key: `k${key}`, value }, { deadlineMs: Infinity });
    }
    await grant(clusters.data, { name: "a" }, { "": "read" });
    const headers = await grant(clusters.router, { name: "a" }, { "": "read" });
    const watch = await router.fetch(raw("/v1/watch", { headers }));
    const accept = "application/x-ndjson";
    const list = await router.fetch(raw("/v1/kv", { headers: { ...headers, accept } }));
    const waiting = router.fetch(raw("/v1/kv/none?wait=1m", { headers }));
    await clock.sleep(50);
    const change = { step: "revoke", id: "a", withMade: false } as const;
    await clusters[knowing].run({ kind: "access", change });
    await problem(await waiting, 401, "unauthorized");
    await watch.text();
    match(await list.text(), /"code":"unauthorized".*\n$/);
  });
}

Deno.test("a forwarded request ends once the router's client disconnects", async () => {
  await using pair = await openPair();
  const client = new AbortController();
  const startMs = pair.clock.monotonicMs();
  const polling = pair.router.fetch(
    raw("/v1/queue/q/take?wait=200s", { method: "POST", signal: client.signal }),
  );
  await pair.clock.sleep(2_000);
  client.abort();
  await polling;
  equal(pair.clock.monotonicMs() - startMs < 100_000, true);
});

type Pair = Awaited<ReturnType<typeof openPair>>;

const pollEndings: Record<string, (pair: Pair) => unknown> = {
  "loses its connection": (pair) => pair.routerPeers.close(),
  "begins to stop": (pair) => pair.stopRouter(),
};

for (const [event, cause] of Object.entries(pollEndings)) {
  Deno.test(`no job is leased to the poll of a router that ${event}`, async () => {
    await using pair = await openPair();
    const polling = pair.router.fetch(raw("/v1/queue/q/take?wait=200s", { method: "POST" }));
    await pair.clock.sleep(100);
    await cause(pair);
    await pair.clock.sleep(100);
    await pair.data.fetch(raw("/v1/queue/q", { method: "POST", body: "job" }));
    await pair.clock.sleep(100);
    equal((await (await pair.data.fetch(raw("/v1/queue/q"))).json()).ready, 1);
    equal((await polling).ok, false);
  });
}

Deno.test("a router that stops refuses the reads that wait through it", async () => {
  await using pair = await openPair();
  const polling = pair.router.fetch(raw("/v1/kv/absent?wait=200s"));
  await pair.clock.sleep(100);
  pair.stopRouter();
  await problem(await polling, 503, "stopping");
});

Deno.test("a poll whose client has gone before it waits takes no later job", async () => {
  await using pair = await openPair();
  const init = { method: "POST", signal: AbortSignal.abort() };
  const polling = pair.data.fetch(raw("/v1/queue/q/take?wait=200s", init));
  await pair.clock.sleep(100);
  await pair.data.fetch(raw("/v1/queue/q", { method: "POST", body: "job" }));
  equal((await polling).status, 204);
});

Deno.test("a poll is cancelled on a former leader when it is sent to the new one", async () => {
  await using forwarding = await Forwarding.open(async ({ to, signal }) => {
    if (to === "node2") await new Promise((resolve) => signal.addEventListener("abort", resolve));
    return new Response(null, { status: 204 });
  });
  const polling = forwarding.app.fetch(raw("/v1/kv/k?wait=200s"));
  await forwarding.clock.sleep(100);
  forwarding.cluster.lead(3);
  equal((await polling).status, 204);
  await forwarding.clock.sleep(100);
  deepEqual(
    forwarding.sent.map(({ to, signal }) => [to, signal.aborted]),
    [["node2", true], ["node3", false]],
  );
});

Deno.test("a forwarded request that fails is counted once, on the node that received it", async () => {
  await using pair = await openPair();
  let callCount = 0;
  pair.database.get = () => {
    callCount++;
    return Promise.reject(new RequestError("invalid_request", "Planned failure"));
  };
  await problem(await pair.router.fetch(raw("/v1/kv/a")), 400, "invalid_request");
  equal(callCount, 1);
  for (const node of [pair.router, pair.data]) {
    const { failures, missingNodes } = await (await node.fetch(raw("/v1/admin/requests"))).json();
    deepEqual(missingNodes, []);
    deepEqual(
      failures.map(({ status, count, nodes }: Record<string, unknown>) => [status, count, nodes]),
      [[400, 1, ["node1"]]],
    );
  }
});

Deno.test("a forwarded request is one call in the statistics, however many attempts it takes", async () => {
  await using pair = await openPair();
  const get = pair.database.get.bind(pair.database);
  let attemptCount = 0;
  pair.database.get = (key, options) =>
    ++attemptCount < 3
      ? Promise.reject(new RequestError("no_leader", "Planned failure"))
      : get(key, options);
  await problem(await pair.router.fetch(raw("/v1/kv/user/1")), 404, "key_not_found");
  equal(attemptCount, 3);
  for (const node of [pair.router, pair.data]) {
    const { requests: [row], missingNodes } = await (await node.fetch(raw("/v1/top"))).json();
    deepEqual([row.shape, row.calls, row.refusals, missingNodes], ["user/*", 1, 0, []]);
  }
});
