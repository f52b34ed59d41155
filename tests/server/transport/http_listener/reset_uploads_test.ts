import { deepEqual, equal } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { setImmediate } from "node:timers/promises";
import { until } from "../../../cluster/cluster_life.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { canUse, startListening } from "../../../support/installed_programs.ts";
import { withFronts } from "../../../support/server/application.ts";
import { withNode } from "../../cli/harness.ts";
import { openKv } from "../../api/kv_connect/kv_client.ts";
import {
  DATA,
  END_HEADERS,
  END_STREAM,
  fields,
  type Frame,
  HEADERS,
  PING,
  RawClient,
  RESET,
} from "../../raw_http2.ts";

type Upload = readonly [method: string, path: string, type: string, body: string];

const json = "application/json";
const setA = '{"op":"set","key":"a","value":1}';

/** Each would change something if it were taken as a whole request. Workers pass some to the main thread. */
const fragments: readonly Upload[] = [
  ["PUT", "/v1/kv/a", "text/plain", "the first half"],
  ["PUT", "/v1/kv/a", "", ""],
  ["PUT", "/v1/kv/a", json, "12"],
  ["PUT", "/v1/kv/a", json, '{"a":'],
  ["POST", "/v1/queue/q", "", "the first half"],
  ["POST", "/v1/queue/q", "", ""],
  ["POST", "/v1/batch", json, `{"operations":[${setA}`],
  ["POST", "/v1/admin/vacuum", json, ""],
  // The first of several mutations: it sets the key ["a"] to empty bytes.
  ["POST", "/v2/atomic_write", "", "\x12\x0b\x0a\x03\x02a\0\x12\x02\x10\x03\x18\x01"],
];

function framesOf(
  [method, path, type, body]: Upload,
  { headers = {}, isEnded = false }: { headers?: Record<string, string>; isEnded?: boolean } = {},
): Frame[] {
  const payload = fields({
    ...{ ":method": method, ":scheme": "http", ":authority": "127.0.0.1", ":path": path },
    ...{ "ankylo-timeout": "1m", ...type && { "content-type": type }, ...headers },
  });
  const end = isEnded ? END_STREAM : 0;
  const head = { type: HEADERS, flags: END_HEADERS | (body === "" ? end : 0), stream: 1, payload };
  if (body === "") return [head];
  return [head, { type: DATA, flags: end, stream: 1, payload: Buffer.from(body, "latin1") }];
}

/** Sends a whole request without a length, and returns the body of the response. */
async function sendWithoutLength(port: number, upload: Upload): Promise<string> {
  await using client = await RawClient.http2(port, ...framesOf(upload, { isEnded: true }));
  return await client.text(1);
}

async function inWorkCount(url: string): Promise<number> {
  const metrics = await (await fetch(`${url}/metrics`)).text();
  return Number(/^ankylo_http_requests_in_work\S* (\S+)$/m.exec(metrics)?.[1]);
}

async function entriesOf(url: string): Promise<unknown[]> {
  return (await (await fetch(`${url}/v1/kv`)).json()).entries;
}

/** Checks which requests without a length are refused, and that the others and Deno KV are served. */
async function checkWholeRequests(url: string, port: number): Promise<void> {
  for (
    const upload of fragments.filter(([, path, , body]) => path !== "/v1/batch" && body !== "")
  ) {
    const text = await sendWithoutLength(port, upload);
    equal(text.includes("send Content-Length"), true, `${upload}: ${text}`);
  }
  deepEqual(await entriesOf(url), []);
  const served: readonly Upload[] = [
    ["PUT", "/v1/kv/a", `${json}; charset=utf-8`, '{"a":1}\n'],
    ["PATCH", "/v1/kv/a", "application/merge-patch+json", '{"b":1}'],
    ["GET", "/v1/kv/a", "", ""],
    ["POST", "/v1/queue/q", json, '"job"'],
    ["POST", "/v1/batch", json, `{"operations":[${setA}]}`],
    ["POST", "/v1/txn", json, `{"mutations":[${setA}]}`],
    ["POST", "/v1/admin/vacuum", "", ""],
    ["POST", "/v1/admin/vacuum", json, ""],
    ["PUT", "/v1/kv/a", "", ""],
    ["PUT", "/v1/kv/a", "text/plain", ""],
    ["POST", "/v1/queue/q", "", ""],
    ["DELETE", "/v1/kv/a", "", ""],
    ["DELETE", "/v1/kv/a", json, ""],
    ["POST", "/", "", ""],
  ];
  for (const upload of served) {
    equal(JSON.parse(await sendWithoutLength(port, upload)).code, undefined, `${upload}`);
    const [method, path, type, body] = upload;
    if (body !== "") continue;
    const head = `${method} ${path} HTTP/1.1\r\nhost: 127.0.0.1\r\n` +
      (type && `content-type: ${type}\r\n`);
    await using client = await RawClient.open(port, `${head}\r\n`);
    await client.until(() => client.received.includes("\r\n"));
    equal(client.received.toString().slice(0, 10), "HTTP/1.1 2", `${upload}`);
  }
  using kv = await openKv(`http://127.0.0.1:${port}`);
  for (const length of [0, 2_000, 65_000]) {
    await kv.set(["a"], new Uint8Array(length));
    deepEqual((await kv.get(["a"])).value, new Uint8Array(length));
  }
}

for (const workerCount of [0, 2]) {
  Deno.test(
    `uploads that are reset store nothing, with ${workerCount} HTTP workers`,
    withFronts(workerCount, () =>
      withNode(async (_run, { url }) => {
        const port = Number(new URL(url).port);
        const idleCount = await inWorkCount(url);
        const variants: Record<string, string>[] = [
          {},
          { host: "127.0.0.1" },
          { "content-length": "100" },
          { "content-length": "500000", host: "127.0.0.1" },
        ];
        await using stack = new AsyncDisposableStack();
        for (const code of [0, 8]) {
          const reset = { type: RESET, stream: 1, payload: Buffer.of(0, 0, 0, code) };
          for (const headers of variants) {
            const uploads = fragments.map((upload) => framesOf(upload, { headers }));
            const open = async (frames: readonly Frame[]): Promise<RawClient> =>
              stack.use(await RawClient.http2(port, ...frames));
            const clients = await Promise.all(uploads.map(open));
            // A route with a lower limit refuses the larger length at once.
            const waitingCount = (): number =>
              clients.filter(({ frames }) => frames.every(({ type }) => type !== HEADERS)).length;
            await until(
              "the uploads' start",
              async () => await inWorkCount(url) >= idleCount + waitingCount(),
            );
            for (const client of clients) client.send(reset);
            // These resets arrive together with their requests.
            await Promise.all(uploads.map((frames) => open([...frames, reset])));
            await until("the uploads' end", async () => await inWorkCount(url) <= idleCount);
          }
        }
        deepEqual(await entriesOf(url), []);
      })),
  );

  Deno.test(
    `a request needs a length only if its end cannot be proved, with ${workerCount} HTTP workers`,
    withFronts(
      workerCount,
      () => withNode((_run, { url }) => checkWholeRequests(url, Number(new URL(url).port))),
    ),
  );
}

Deno.test("a node without data forwards no body whose end it cannot prove", () => {
  const peerListen = `127.0.0.1:${freePorts(1)[0]}`;
  return withNode(
    () =>
      withNode((_run, { url }) => checkWholeRequests(url, Number(new URL(url).port)), {
        ...{ name: "b", role: "router", join: peerListen },
        peerListen: `127.0.0.1:${freePorts(1)[0]}`,
      }),
    { name: "a", peerListen },
  );
});

Deno.test("a value is stored if it has a length, or the chunks of HTTP/1.1", () =>
  withNode(async (_run, { url }) => {
    using http2 = Deno.createHttpClient({ http1: false, http2: true });
    const put = async (body: BodyInit | undefined, client?: Deno.HttpClient): Promise<number> => {
      const response = await fetch(`${url}/v1/kv/a`, { method: "PUT", body, client });
      await response.bytes();
      return response.status;
    };
    const stream = (): BodyInit => ReadableStream.from([new Uint8Array(3)]);
    deepEqual(
      [await put(stream()), await put("a", http2), await put(undefined, http2)],
      [200, 200, 200],
    );
    equal(await put(stream(), http2), 411);
  }));

/** Starts an HAProxy that speaks HTTP/2 to an address, and returns its port. */
async function startProxy(address: string, stack: AsyncDisposableStack): Promise<number> {
  const [port] = freePorts(1);
  const path = Deno.makeTempFileSync({ prefix: "ankylo_haproxy_" });
  stack.defer(() => Deno.removeSync(path));
  Deno.writeTextFileSync(
    path,
    "defaults\n mode http\n timeout connect 1m\n timeout client 1m\n timeout server 1m\n" +
      `listen api\n bind 127.0.0.1:${port}\n server node ${address} proto h2\n`,
  );
  stack.use(await startListening(["haproxy", "-db", "-f", path], port));
  return port;
}

Deno.test("behind HAProxy with HTTP/2, only a whole upload is stored", {
  ignore: !canUse("haproxy"),
}, () =>
  withNode(async (_run, { url }) => {
    await using stack = new AsyncDisposableStack();
    const port = await startProxy(new URL(url).host, stack);
    const idleCount = await inWorkCount(url);
    for (const chunks of ["e\r\nthe first half\r\n", ""]) {
      // HAProxy shares its connection to the node from a client's second request on.
      const probe = "GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n";
      const client = stack.use(await RawClient.open(port, probe));
      await client.until(() => client.received.length > 0);
      client.socket.write(
        `PUT /v1/kv/a HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n${chunks}`,
      );
      await until("the upload's start", async () => await inWorkCount(url) > idleCount);
      client.socket.destroy();
      await until("the upload's end", async () => await inWorkCount(url) === idleCount);
    }
    deepEqual(await entriesOf(url), []);
    await checkWholeRequests(url, port);
  }));

for (const isProxied of [false, true]) {
  Deno.test(`etcd's port needs no length, ${isProxied ? "behind HAProxy" : "directly"}`, {
    ignore: isProxied && !canUse("haproxy"),
  }, () => {
    const [etcdPort] = freePorts(1);
    return withNode(async (_run, { url }) => {
      await using stack = new AsyncDisposableStack();
      const port = isProxied ? await startProxy(`127.0.0.1:${etcdPort}`, stack) : etcdPort;
      const grpcPut = (message: string): Upload => [
        "POST",
        "/etcdserverpb.KV/Put",
        "application/grpc",
        `\0\0\0\0\x06${message}`,
      ];
      // The message is cut after its key.
      const cut = framesOf(grpcPut("\x0a\x01c"));
      stack.use(
        await RawClient.http2(port, ...cut, {
          type: RESET,
          stream: 1,
          payload: Buffer.of(0, 0, 0, 8),
        }),
      );
      await sendWithoutLength(port, grpcPut("\x0a\x01a\x12\x011"));
      await sendWithoutLength(port, ["POST", "/v3/kv/put", json, '{"key":"Yg==","value":"MQ=="}']);
      equal((await entriesOf(url)).length, 2);
    }, { etcdListen: `127.0.0.1:${etcdPort}` });
  });
}

Deno.test("no empty value is stored among many resets that closely follow their headers", () =>
  withNode(async (_run, { url }) => {
    const idleCount = await inWorkCount(url);
    const [head] = framesOf(["PUT", "/v1/kv/a", "", ""], { headers: { host: "127.0.0.1" } });
    const streams = Array.from({ length: 15 }, (_, at) => 2 * at + 1);
    const reset = { type: RESET, payload: Buffer.of(0, 0, 0, 8) };
    await using stack = new AsyncDisposableStack();
    await Promise.all(Array.from({ length: 100 }, async (_, at) => {
      const client = stack.use(await RawClient.http2(Number(new URL(url).port)));
      for (const stream of streams) {
        client.send({ ...head, stream });
        for (let turn = 0; turn < at + stream; turn++) await setImmediate();
        client.send({ ...reset, stream });
      }
      client.send({ type: PING, payload: Buffer.alloc(8) });
      await client.until(() => client.frames.some(({ type }) => type === PING));
    }));
    await until("the uploads' end", async () => await inWorkCount(url) <= idleCount);
    deepEqual(await entriesOf(url), []);
  }));
