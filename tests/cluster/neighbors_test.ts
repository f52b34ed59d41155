/**
 * Each kind of small request succeeds beside each kind of slow, stalled or waiting client.
 *
 * @module
 */
import { deepEqual, equal } from "node:assert/strict";
import http from "node:http";
import http2 from "node:http2";
import type { Readable } from "node:stream";
import { framed } from "../../server/api/etcd/call.ts";
import { encodeMessage, type MessageName } from "../../server/api/etcd/messages.ts";
import { openSizes } from "../../server/requests/exchange/open_memory.ts";
import { latin1Bytes } from "../../storage/env/mod.ts";
import { message } from "../server/api/kv_connect/kv_client.ts";
import { freePorts } from "../support/free_ports.ts";
import { get, type PlainRequest, post, smallRequests } from "../support/server/small_requests.ts";
import { withServers } from "../support/server_process.ts";
import { isSweep } from "../support/share.ts";
import { until } from "./cluster_life.ts";

const protocols = ["HTTP/1.1", "HTTP/2", "etcd"] as const;
type Protocol = typeof protocols[number];

/** Requests of one kind whose responses are not read. */
interface Neighbor {
  readonly request: PlainRequest;
  readonly count: number;
  /** If set, the body stops after so many bytes. */
  readonly sentBytes?: number;
  /** Set if the responses are read, but slowly. */
  readonly isTrickling?: boolean;
}

const value = new Uint8Array(1_000_000);
const largeKeys = Array.from({ length: 12 }, (_, at) => `large/${at}`);
const pages = get("/v1/kv?prefix=large/");
const ndjson = { accept: "application/x-ndjson" };
const spanOf = (name: string) => ({
  key: latin1Bytes(`${name}/`),
  rangeEnd: latin1Bytes(`${name}0`),
});

const httpNeighbors: Record<string, Neighbor> = {
  "slow pages": { request: pages, count: 16, isTrickling: true },
  "unread batches": {
    request: post("/v1/batch", { operations: largeKeys.map((key) => ({ op: "get", key })) }),
    count: 10,
  },
  "unread transactions": {
    request: post("/v1/txn", { reads: largeKeys, mutations: [{ op: "delete", key: "absent" }] }),
    count: 10,
  },
  "unread values": { request: get("/v1/kv/large/0"), count: 40 },
  "unread streams": { request: get(pages.path, ndjson), count: 6 },
  "unread Deno KV watches": {
    request: { method: "POST", path: "/v2/watch", body: message([1, message([1, "\x02a\0"])]) },
    count: 40,
  },
  "stalled uploads": {
    request: { method: "PUT", path: "/v1/kv/upload", body: value },
    count: 70,
    sentBytes: 1_000,
  },
  "stalled small bodies": { request: smallRequests.transaction, count: 70, sentBytes: 10 },
  "quiet watches": { request: get("/v1/watch?key=absent"), count: 70 },
  "long polls": { request: get("/v1/kv/absent?wait=1m"), count: 70 },
  "waiting takes": { request: { method: "POST", path: "/v1/queue/idle/take?wait=1m" }, count: 70 },
};

const etcdNeighbors: Record<string, Neighbor> = {
  "slow ranges": { request: etcdCall("KV/Range", spanOf("large")), count: 10, isTrickling: true },
  "unread values": { request: etcdCall("KV/Range", { key: latin1Bytes("large/0") }), count: 70 },
  "stalled uploads": {
    request: etcdCall("KV/Put", { key: latin1Bytes("upload"), value }),
    count: 70,
    sentBytes: 1_000,
  },
  "quiet watches": {
    request: etcdCall("Watch/Watch", { createRequest: spanOf("absent") }),
    count: 70,
  },
};

const smallHttpRequests: Record<string, PlainRequest> = {
  ...smallRequests,
  patch: {
    ...post("/v1/kv/small/0", { n: 2 }),
    method: "PATCH",
    headers: { "content-type": "application/merge-patch+json", prefer: "return=representation" },
  },
};
const requestPut = { key: latin1Bytes("small/etcd"), value: latin1Bytes("1") };
const smallCalls: Record<string, PlainRequest> = {
  put: etcdCall("KV/Put", requestPut),
  get: etcdCall("KV/Range", { key: requestPut.key }),
  range: etcdCall("KV/Range", spanOf("small")),
  transaction: etcdCall("KV/Txn", { success: [{ requestRange: spanOf("small") }, { requestPut }] }),
};

/** The connections of one client. */
class Client implements Disposable {
  readonly #url: string;
  readonly #agent = new http.Agent({ keepAlive: true });
  readonly #session: http2.ClientHttp2Session | undefined;

  constructor(url: string, protocol: Protocol) {
    this.#url = url;
    if (protocol === "HTTP/1.1") return;
    const session = this.#session = http2.connect(url).on("error", () => {});
    // As in a proxy, unread streams leave the window of the connection open.
    session.on("connect", () => session.setLocalWindowSize(2 ** 30));
  }

  /** Resolves at the start of the response. Its status is that of gRPC if the call has failed. */
  open(
    request: PlainRequest,
    token: string,
    sentBytes?: number,
  ): Promise<{ status: string; body: Readable }> {
    const { method, path, body = "" } = request;
    const headers = {
      ...{ authorization: `Bearer ${token}`, token, "ankylo-timeout": "1m", "grpc-timeout": "60S" },
      ...method !== "GET" && { "content-length": String(body.length) },
      ...request.headers,
    };
    return new Promise((resolve, reject) => {
      const stream = this.#session?.request({ ":method": method, ":path": path, ...headers });
      stream?.on("error", reject).on(
        "response",
        (head) => resolve({ status: String(head["grpc-status"] ?? head[":status"]), body: stream }),
      );
      const sent = stream ?? http.request(
        this.#url + path,
        { method, headers, agent: this.#agent },
        (body) => resolve({ status: String(body.statusCode), body: body.on("error", reject) }),
      ).on("error", reject);
      if (body.length > 0) sent.write(body.slice(0, sentBytes));
      if (sentBytes === undefined) sent.end();
    });
  }

  async call(request: PlainRequest, token: string, name = request.path): Promise<string> {
    // It must not succeed by outlasting its neighbors.
    const headers = { ...request.headers, "ankylo-timeout": "20s", "grpc-timeout": "20S" };
    const { status, body } = await this.open({ ...request, headers }, token);
    let text = "";
    for await (const chunk of body) text += chunk;
    equal(status.replace("201", "200"), "200", `${name}: ${status} ${text.slice(0, 200)}`);
    return text;
  }

  [Symbol.dispose](): void {
    this.#agent.destroy();
    this.#session?.destroy();
  }
}

Deno.test({
  name: "small requests succeed beside slow, stalled and waiting ones",
  ignore: !isSweep,
  sanitizeOps: false,
  sanitizeResources: false,
}, async (test) => {
  const etcd = `127.0.0.1:${freePorts(1)[0]}`;
  const flags = ["--memory-limit", "512MiB", "--access-token", "root", "--etcd-listen", etcd];
  await withServers(flags, async (start) => {
    const { url } = await start();
    const connect = (protocol: Protocol): Client =>
      new Client(protocol === "etcd" ? `http://${etcd}` : url, protocol);
    using admin = connect("HTTP/1.1");
    const grant = post("/v1/admin/tokens", {
      name: "other",
      rights: [{ all: true, can: "write" }],
    });
    const tokens = { same: "root", another: JSON.parse(await admin.call(grant, "root")).token };
    for (const key of [...largeKeys, "%02a%00"]) {
      await admin.call({ method: "PUT", path: `/v1/kv/${key}`, body: value }, "root");
    }
    const metric = async (name: string): Promise<number> =>
      (await admin.call(get("/metrics"), "root")).matchAll(
        new RegExp(`^ankylo_${name}\\S* (\\S+)$`, "gm"),
      )
        .reduce((sum, [, value]) => sum + Number(value), 0);

    for (const protocol of protocols) {
      for (
        const [kind, neighbor] of Object.entries(
          protocol === "etcd" ? etcdNeighbors : httpNeighbors,
        )
      ) {
        await test.step(`${kind} on ${protocol}`, async () => {
          using stack = new DisposableStack();
          const slow = stack.use(connect(protocol));
          const statuses = crowd(slow, neighbor, stack);
          await until(
            "the neighbors",
            async () => statuses.length + await metric("http_requests_in_work") >= neighbor.count,
          );
          for (const via of protocols) {
            // A proxy sends the requests of its clients over one connection.
            const client = via === protocol && via === "HTTP/2" ? slow : stack.use(connect(via));
            for (const [whose, token] of Object.entries(tokens)) {
              for (
                const [name, request] of Object.entries(
                  via === "etcd" ? smallCalls : smallHttpRequests,
                )
              ) {
                await client.call(request, token, `${name} on ${via} with ${whose} token`);
              }
            }
          }
          // A neighbor may be refused for memory, but must be a valid request.
          deepEqual(statuses.filter((status) => !["200", "429", "8"].includes(status)), []);
          stack.dispose();
          await until(
            "empty pools",
            // A cursor outlasts its request, and the etcd port keeps a connection to itself.
            async () =>
              [0, openSizes.etcdConnection].includes(
                await metric(`memory_pool_bytes{pool="(?!etcd_connections)`) -
                  openSizes.cursor * await metric("http_cursors_held"),
              ),
          );
        });
      }
    }
  });
});

/** Starts the requests of a neighbor. Returns a list that collects their statuses. */
function crowd(client: Client, neighbor: Neighbor, stack: DisposableStack): string[] {
  const statuses: string[] = [];
  const bodies: Readable[] = [];
  for (let count = 0; count < neighbor.count; count++) {
    client.open(neighbor.request, "root", neighbor.sentBytes).then(({ status, body }) => {
      statuses.push(status);
      bodies.push(body);
    }, (error) => statuses.push(String(error)));
  }
  if (neighbor.isTrickling) {
    stack.adopt(setInterval(() => bodies.forEach((body) => body.read()), 200), clearInterval);
  }
  return statuses;
}

function etcdCall(method: string, fields: object): PlainRequest {
  return {
    method: "POST",
    path: `/etcdserverpb.${method}`,
    headers: { "content-type": "application/grpc" },
    body: framed([encodeMessage(`${method.split("/")[1]}Request` as MessageName, fields)]),
  };
}
