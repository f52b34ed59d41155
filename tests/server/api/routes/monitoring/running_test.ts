/**
 * Running requests on real nodes: each kind is listed once, and its client learns of its cancellation.
 *
 * @module
 */
import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { connect } from "../../../../../client/mod.ts";
import { listLines } from "../../../../../server/cli/support/list_stream.ts";
import { Caller, errorOf, type Json, until } from "../../../../conformance/caller.ts";
import { Nodes, type TestNode } from "../../../../conformance/nodes.ts";
import { freePorts } from "../../../../support/free_ports.ts";
import { isLongRun } from "../../../../support/share.ts";
import { Gateway } from "../../etcd/gateway_client.ts";
import { bytesOf, GrpcClient } from "../../etcd/grpc_calls.ts";
import { message, textKey } from "../../kv_connect/kv_client.ts";

const long = { ignore: !isLongRun };
const workers = { httpWorkersAlways: "true", httpWorkers: "2" };
const base = { etcdListen: "127.0.0.1:0", httpWorkers: "0", logLevel: "error", retention: "1h" };
const storedText = "a stored value";
const valueCount = 48;
const cancelled = { code: "cancelled" };
const aborted = 10;

/** An application with a limited token, and the operator who looks at it. */
class Scene {
  readonly node: TestNode;
  readonly operator: Caller;
  readonly secret: string;
  readonly tokenId: string;

  /** @param operator May use another node than the application. */
  static async open(node: TestNode, operator = node.root, name = "app"): Promise<Scene> {
    const body = { name, rights: ["app/", "db/app/"].map((prefix) => ({ prefix, can: "write" })) };
    let made: Json;
    const make = async () => made = await operator.http("POST /v1/admin/tokens", { body });
    // It is refused until a new member has connected.
    await until(async () => await errorOf(make()) === undefined);
    const scene = new Scene(node, operator, made);
    await until(async () => await errorOf(scene.app.http("GET /v1/token")) === undefined);
    return scene;
  }

  constructor(node: TestNode, operator: Caller, made: Json) {
    [this.node, this.operator, this.secret, this.tokenId] = [node, operator, made.token, made.id];
  }

  get app(): Caller {
    return new Caller(this.node.root.url, this.secret);
  }

  fetch(path: string, init: RequestInit & { client?: Deno.HttpClient } = {}): Promise<Response> {
    const headers = { authorization: `Bearer ${this.secret}`, ...init.headers };
    return fetch(this.node.root.url + path, { ...init, headers });
  }

  /** Writes more than the buffers of a connection take. */
  async fill(): Promise<void> {
    const body = storedText.repeat(35_000);
    for (let at = 0; at < valueCount; at++) {
      await this.app.http(`PUT /v1/kv/app/big/${at}`, { body });
    }
  }

  async list(): Promise<Json[]> {
    return (await this.operator.http(`GET /v1/running?token=${this.tokenId}`)).requests;
  }

  /** Waits until the application has one row, with the given fields. */
  async only(fields: Json): Promise<Json> {
    let rows: Json[] = [];
    const isFound = async (): Promise<boolean> =>
      (rows = await this.list()).length === 1 &&
      Object.entries(fields).every(([name, value]) => rows[0][name] === value);
    await until(isFound).catch(() => deepEqual(rows, [fields]));
    deepEqual([rows[0].token, rows[0].address], [this.tokenId, "127.0.0.1"]);
    ok(!JSON.stringify(rows).includes(storedText));
    return rows[0];
  }

  /** Cancels the only row by its ID, and waits until it is gone. */
  async cancel(fields: Json): Promise<Json> {
    const row = await this.only(fields);
    const body = { id: row.id };
    const answer = await this.operator.http("POST /v1/admin/running/cancel", { body });
    deepEqual([answer.count, answer.cancelled[0].id, answer.missingNodes], [1, row.id, []]);
    await until(async () => (await this.list()).length === 0);
    return row;
  }
}

const cases: Readonly<Record<string, (scene: Scene) => Promise<void>>> = {
  async "a stalled export releases its pin unread, and ends with a problem"(scene) {
    for (const protocol of [{ http2: false }, { http1: false }]) {
      using client = Deno.createHttpClient(protocol);
      const headers = { accept: "application/x-ndjson" };
      const response = await scene.fetch("/v1/kv?prefix=app/big/", { headers, client });
      const stalled = { kind: "stream", waitsFor: "client", holdsBack: "vacuum" };
      const row = await scene.cancel({ ...stalled, operation: "listKeys", port: "http" });
      match(row.shape, /^app\//);
      ok(row.memoryBytes > 0 && Date.parse(row.pinnedVersion) > 0);
      await until(async () => !await hasPin(scene, "stream"));
      const lines = (await response.text()).trim().split("\n");
      ok(lines.length < valueCount);
      const { code, status, retryable } = JSON.parse(lines[lines.length - 1]);
      deepEqual([code, status, retryable], ["cancelled", 499, false]);
    }
  },

  async "the CLI does not resume a cancelled list"(scene) {
    let cancelling: Promise<unknown> | undefined;
    const paths: string[] = [];
    const lines = listLines({
      urlCount: 3,
      open(path) {
        paths.push(path);
        return scene.fetch(path, { headers: { accept: "application/x-ndjson" } });
      },
      failOver() {},
    }, "/v1/kv?prefix=app/big/");
    await rejects(async () => {
      for await (const _line of lines) await (cancelling ??= scene.cancel({ kind: "stream" }));
    }, cancelled);
    equal(paths.length, 1);
  },

  async "the client does not continue a list whose cursor was cancelled"(scene) {
    await using db = connect([scene.node.root.url, scene.operator.url], { token: scene.secret });
    const range = { prefix: "app/big/" };
    const { cursor } = await db.page(range, { limit: 1, keysOnly: true });
    await scene.cancel({ kind: "cursor" });
    await rejects(db.page(range, { cursor, limit: 1, keysOnly: true }), cancelled);
  },

  async "an unread page is broken off"(scene) {
    for (const protocol of [{ http2: false }, { http1: false }]) {
      using client = Deno.createHttpClient(protocol);
      const headers = { "accept-encoding": "identity" };
      const response = await scene.fetch("/v1/kv?prefix=app/big/&limit=30", { headers, client });
      const isStalled = ({ kind, waitsFor }: Json) => kind === "stream" && waitsFor === "client";
      await until(async () => (await scene.list()).some(isStalled));
      await scene.operator.http("POST /v1/admin/running/cancel", {
        body: { token: scene.tokenId },
      });
      deepEqual(await scene.list(), []);
      await rejects(response.bytes());
    }
  },

  async "a cursor loses its pin, and is refused on every thread and node"(scene) {
    const { cursor } = await scene.app.http("GET /v1/kv?prefix=app/big/&limit=1&keys_only");
    await scene.cancel({ kind: "cursor", holdsBack: "vacuum", waitsFor: "client" });
    await until(async () => !await hasPin(scene, "cursor"));
    for (const url of [scene.node.root.url, scene.operator.url].flatMap((url) => [url, url])) {
      using client = Deno.createHttpClient({});
      const headers = { authorization: `Bearer ${scene.secret}` };
      const response = await fetch(`${url}/v1/kv?cursor=${cursor}`, { headers, client });
      deepEqual([response.status, (await response.json()).code], [499, "cancelled"]);
    }
    deepEqual(await scene.list(), []);
  },

  async "the client ends a watch and a mirror"(scene) {
    await using db = connect(scene.node.root.url, { token: scene.secret });
    const watching = rejects(Array.fromAsync(db.watch({ prefix: "app/w/" })), cancelled);
    await scene.cancel({ kind: "watch", waitsFor: "change", holdsBack: null, isWrite: false });
    await watching;
    await using mirror = await db.mirror({ prefix: "app/w/" });
    await scene.cancel({ kind: "watch" });
    await until(() => Promise.resolve(mirror.error !== undefined));
    equal((mirror.error as Json).code, "cancelled");
  },

  async "a key wait and a take end"(scene) {
    const waiting = errorOf(scene.app.http("GET /v1/kv/app/absent?wait=1m"));
    await scene.cancel({ kind: "poll", waitsFor: "change", operation: "getKey" });
    equal(await waiting, "cancelled");
    const taking = errorOf(scene.app.http("POST /v1/queue/app%2Fq/take?wait=1m"));
    await scene.cancel({ kind: "poll", waitsFor: "job", operation: "takeItem" });
    equal(await taking, "cancelled");
  },

  async "a take still reports the acknowledgments that it has applied"(scene) {
    await scene.app.http("POST /v1/queue/app%2Fq", { body: 1 });
    const { id } = await scene.app.http("POST /v1/queue/app%2Fq/take?wait=1m");
    const taking = scene.app.http(`POST /v1/queue/app%2Fq/take?wait=1m&ack=${id}`);
    await scene.cancel({ kind: "poll", waitsFor: "job" });
    deepEqual(await taking, { acks: [{ status: 200, deleted: true }], items: [] });
  },

  async "a worker reports the cancellation, and takes the next job"(scene) {
    await using db = connect(scene.node.root.url, { token: scene.secret });
    const [failed, handled] = [Promise.withResolvers<Json>(), Promise.withResolvers<unknown>()];
    const queue = db.queue("app/work");
    await using _worker = queue.work(({ value }) => handled.resolve(value), {
      onError: failed.resolve,
    });
    const { id } = await scene.only({ kind: "poll", waitsFor: "job" });
    await scene.operator.http("POST /v1/admin/running/cancel", { body: { id } });
    equal((await failed.promise).code, "cancelled");
    await scene.app.http("POST /v1/queue/app%2Fwork", { body: 7 });
    equal(await handled.promise, 7);
  },

  async "a lock waiter gives up its place, and the holder keeps the lock"(scene) {
    await using db = connect(scene.node.root.url, { token: scene.secret });
    await using other = connect(scene.node.root.url, { token: scene.secret });
    const options = { prefix: "app/lock/", lease: "10m" } as const;
    await db.lock("a", async ({ signal }) => {
      const waiting = rejects(other.lock("a", () => ok(false), options), cancelled);
      await scene.cancel({ kind: "lock", waitsFor: "lock" });
      await waiting;
      const left = await db.list({ prefix: options.prefix }).toArray();
      deepEqual([left.map(({ key }) => key), signal.aborted], [["app/lock/a"], false]);
    }, options);
  },

  async "an upload is refused, or in doubt if it may be a retry"(scene) {
    const attempts = [[{}, "cancelled"], [{ "idempotency-key": "k" }, "outcome_unknown"]] as const;
    for (const [more, code] of attempts) {
      const { hostname, port } = new URL(scene.node.root.url);
      using socket = await Deno.connect({ hostname, port: Number(port) });
      const headers = { host: hostname, authorization: `Bearer ${scene.secret}`, ...more };
      const head = Object.entries(headers).map((field) => `${field.join(": ")}\r\n`).join("");
      await socket.write(
        bytesOf(`PUT /v1/kv/app/up HTTP/1.1\r\n${head}content-length: 9\r\n\r\nhalf`),
      );
      await scene.cancel({ kind: "request", waitsFor: "client", isWrite: true });
      let text = "";
      for await (const chunk of socket.readable.pipeThrough(new TextDecoderStream())) {
        if ((text += chunk).includes("retryable")) break;
      }
      match(text, new RegExp(`"code":"${code}"`));
    }
    equal(await errorOf(scene.app.http("GET /v1/kv/app/up")), "key_not_found");
  },

  async "a watch of KV Connect ends"(scene) {
    const body = message([1, message([1, textKey("k")])]);
    const response = await scene.fetch("/db/app/v2/watch", { method: "POST", body });
    const reading = response.bytes();
    await scene.cancel({ kind: "watch", port: "kv_connect", operation: "watchKv" });
    await reading;
  },

  async "a watch and a lock waiter of etcd are aborted"(scene) {
    const etcd = new Gateway(scene.node.etcdUrl, scene.secret);
    await using responses = await etcd.stream("watch", { create_request: { key: "app/e" } });
    ok((await responses.next()).created);
    await scene.cancel({ kind: "watch", port: "etcd" });
    await rejects(responses.next(), { code: aborted });

    const name = `app/etcd-${scene.tokenId}`;
    const { key } = await etcd.call("lock/lock", { name: btoa(name) });
    using grpc = new GrpcClient(scene.node.etcdUrl, scene.secret);
    const waiting = grpc.send("v3lockpb.Lock/Lock", ["LockRequest", { name: bytesOf(name) }]);
    await scene.cancel({ kind: "lock", port: "etcd", waitsFor: "lock" });
    equal((await waiting).code, aborted);
    await until(async () => {
      const { entries } = await scene.app.http(`GET /v1/kv?prefix=${name}/`);
      return entries.length === 1 && entries[0].key === key;
    });
  },
};

/** Tells whether the operator's node has a pin of the application. */
async function hasPin({ operator, tokenId }: Scene, kind: string): Promise<boolean> {
  const { holders } = await operator.http("GET /v1/admin/holders");
  return holders.some((holder: Json) => holder.kind === kind && holder.owner === tokenId);
}

async function runCases(t: Deno.TestContext, scene: Scene): Promise<void> {
  await scene.fill();
  for (const [name, run] of Object.entries(cases)) await t.step(name, () => run(scene));
}

for (const [setup, flags] of Object.entries({ "the main thread": {}, "HTTP workers": workers })) {
  Deno.test(`running requests are listed and cancelled on ${setup}`, long, async (t) => {
    await using nodes = new Nodes();
    const scene = await Scene.open(await nodes.start({ ...base, ...flags }));
    await runCases(t, scene);
    const watch = await scene.fetch("/v1/watch?prefix=app/");
    match((await scene.only({ kind: "watch" })).thread, flags === workers ? /^front\d$/ : /^main$/);
    await watch.body?.cancel();
  });
}

Deno.test(
  "requests through a router are listed once, on the node that runs them",
  long,
  async (t) => {
    await using nodes = new Nodes();
    const [join, own] = freePorts(2).map((port) => `127.0.0.1:${port}`);
    const clusterSecretFile = nodes.newPath();
    await Deno.writeTextFile(clusterSecretFile, "the-secret-of-this-cluster-in-the-test", {
      mode: 0o600,
    });
    const data = await nodes.start({ ...base, clusterSecretFile, name: "data", peerListen: join });
    const router = await nodes.start({
      httpWorkers: "0",
      name: "router",
      role: "router",
      clusterSecretFile,
      peerListen: own,
      join,
    });
    const scene = await Scene.open({ ...router, etcdUrl: data.etcdUrl }, data.root);
    await runCases(t, scene);

    const waiting = errorOf(scene.app.http("GET /v1/kv/app/absent?wait=1m"));
    await scene.only({ kind: "poll", node: "data" });
    equal((await router.root.http("GET /v1/running?node=router")).count, 0);
    const body = { address: "::ffff:127.0.0.1" };
    const answer = await router.root.http("POST /v1/admin/running/cancel", { body });
    equal(answer.count, 1, JSON.stringify(answer));
    equal(await waiting, "cancelled");

    await router.stop();
    deepEqual((await data.root.http("GET /v1/running")).missingNodes, ["router"]);
  },
);

Deno.test("a limited token sees only its own requests, and cannot cancel any", long, async () => {
  await using nodes = new Nodes();
  const node = await nodes.start(base);
  const [one, other] = [await Scene.open(node), await Scene.open(node, node.root, "other")];
  // Both use one connection.
  using client = Deno.createHttpClient({ http1: false });
  const wait = (scene: Scene) => scene.fetch("/v1/kv/app/k?wait=1m", { client });
  const waiting = [wait(one), wait(other)];
  const [{ id }] = [await one.only({ tokenName: "app" }), await other.only({ tokenName: "other" })];
  const seen = async (query: string): Promise<unknown> => {
    const { requests, count } = await one.app.http(`GET /v1/running?${query}`);
    return [count, ...requests.map((row: Json) => row.id)];
  };
  for (const query of ["", "address=127.0.0.1", "token=app"]) deepEqual(await seen(query), [1, id]);
  for (const query of ["token=other", `token=${other.tokenId}`]) deepEqual(await seen(query), [0]);
  equal(
    await errorOf(one.app.http("POST /v1/admin/running/cancel", { body: { id } })),
    "forbidden",
  );

  const { requests, count } = await node.root.http("GET /v1/running?limit=1");
  deepEqual([requests.length, count], [1, 2]);
  await node.root.http("POST /v1/admin/running/cancel", { body: { token: "app" } });
  await other.app.http("PUT /v1/kv/app/k", { body: 1 });
  const responses = await Promise.all(waiting);
  await Promise.all(responses.map((response) => response.bytes()));
  deepEqual(responses.map(({ status }) => status), [499, 200]);
});

Deno.test("a client is found and stopped on a full disk and on a standby", long, async () => {
  await using nodes = new Nodes();
  const archive = `file://${nodes.newPath()}`;
  const primary = await nodes.start({ ...base, archive });
  const scene = await Scene.open(primary);
  const stopCursor = async (on: Scene, query: string): Promise<void> => {
    let cursor: string | undefined;
    const read =
      async () => ({ cursor } = await on.app.http(`GET /v1/kv?prefix=app/&limit=1${query}`));
    await until(async () => await errorOf(read()) === undefined && cursor !== undefined);
    await on.cancel({ kind: "cursor", holdsBack: "vacuum" });
    equal(await errorOf(on.app.http(`GET /v1/kv?cursor=${cursor}${query}`)), "cancelled");
    const body = { requestsPerSecond: 1_000 };
    const limited = await on.operator.http(`PUT /v1/admin/tokens/${on.tokenId}/limit`, { body });
    equal(limited.requestsPerSecond, 1_000);
  };
  for (const key of ["a", "b"]) await scene.app.http(`PUT /v1/kv/app/${key}`, { body: 1 });

  const accessTokenFile = nodes.newPath();
  await Deno.writeTextFile(accessTokenFile, "operator:a-token-of-the-standby\n");
  const standby = await nodes.start({ ...base, follow: archive, accessTokenFile });
  const made = { token: scene.secret, id: scene.tokenId };
  await stopCursor(new Scene(standby, standby.root, made), "&consistency=eventual");

  primary.disk.isFull = true;
  const write = () => scene.app.http("PUT /v1/kv/app/a", { body: 2 });
  await until(async () => await errorOf(write()) === "disk_full");
  await stopCursor(scene, "");
});
