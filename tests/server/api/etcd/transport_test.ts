import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { fileURLToPath } from "node:url";
import { framed } from "../../../../server/api/etcd/call.ts";
import { createServer, readConfig } from "../../../../server/mod.ts";
import { canUse } from "../../../support/installed_programs.ts";
import { lockedSeparately } from "../../../support/lockfile.ts";
import { isLongRun } from "../../../support/share.ts";
import { smallNode } from "../../cli/harness.ts";
import {
  call,
  DATA,
  END_HEADERS,
  END_STREAM,
  fields,
  type Frame,
  okTrailers,
  RawClient,
  RESET,
} from "../../raw_http2.ts";
import { Gateway } from "./gateway_client.ts";

const range = "/etcdserverpb.KV/Range";
const keyA = Buffer.of(10, 1, 97);
const create = '{"create_request":{"key":"YQ=="}}';

/** Starts a node. Its disposal checks that no error was logged. */
async function start() {
  const directory = await Deno.makeTempDir();
  const errors: string[] = [];
  const flags = {
    ...smallNode,
    dataDir: `${directory}/data`,
    listen: "127.0.0.1:0",
    etcdListen: "127.0.0.1:0",
  };
  const server = createServer({
    config: readConfig({ flags }),
    parts: { logger: { log: (level, event) => void (level === "error" && errors.push(event)) } },
  });
  await server.start();
  return {
    server,
    directory,
    port: Number(new URL(server.etcdUrl).port),
    etcd: new Gateway(server.etcdUrl),
    async [Symbol.asyncDispose]() {
      await server.stop();
      await Deno.remove(directory, { recursive: true });
      deepEqual(errors, []);
    },
  };
}

function get(stream: number, more?: Record<string, string>): Frame[] {
  const data = { type: DATA, stream, flags: END_STREAM, payload: framed([keyA]) };
  return [{ ...call(stream, range, more), flags: END_HEADERS }, data];
}

function watch(stream: number): Frame[] {
  const data = { type: DATA, stream, payload: framed([Buffer.of(10, 3), keyA]) };
  return [{ ...call(stream, "/etcdserverpb.Watch/Watch"), flags: END_HEADERS }, data];
}

function post(path: string, body: string): string {
  return `POST /v3/${path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
}

async function outputOf(program: string, args: string[]): Promise<string> {
  const { success, stdout, stderr } = await new Deno.Command(program, { args }).output();
  ok(success, `${Buffer.from(stderr)}`);
  return `${Buffer.from(stdout)}`;
}

Deno.test("etcd: a gRPC call may have any authority", async () => {
  await using node = await start();
  for (const authority of ["#initially=[http://a:1]", "a:1,b:1", "a:1%2Cb:1", "http://a/?b", ""]) {
    await using client = await RawClient.http2(node.port, ...get(1, { ":authority": authority }));
    deepEqual((await client.response(1)).at(-1), okTrailers(1), authority);
  }
});

Deno.test("etcd: a watch outlasts cancelled calls, and ends as UNAVAILABLE when the node stops", async () => {
  await using node = await start();
  await using client = await RawClient.http2(node.port, ...watch(1), ...watch(3));
  await client.until(() => client.frames.filter(({ type }) => type === DATA).length === 2);
  const ids = Array.from({ length: 500 }, (_, index) => 5 + 2 * index);
  const resets = [3, ...ids].map((stream) => ({
    type: RESET,
    stream,
    payload: Buffer.of(0, 0, 0, 8),
  }));
  client.send(...ids.flatMap((id) => get(id)), ...resets, ...get(2_001));
  await client.response(2_001);
  await node.etcd.put("a", "changed");
  await client.until(() => client.received.includes("changed"));
  await node.server.stop();
  const trailers = (await client.response(1)).find(({ flags }) => flags & END_STREAM);
  ok(Buffer.from(trailers?.payload ?? []).includes(fields({ "grpc-status": "14" })));
});

Deno.test("etcd: the gateway sends one chunk per response, however large", async () => {
  await using node = await start();
  await using client = await RawClient.open(node.port, post("watch", create.repeat(3)));
  const chunks = () => `${client.received}`.split("\r\n").filter((line) => line.endsWith("\n"));
  await client.until(() => chunks().join("").split("\n").length === 4);
  await node.etcd.put("a", "v".repeat(200_000));
  await client.until(() => chunks().join("").split("\n").length === 7);
  deepEqual(chunks().map((chunk) => JSON.parse(chunk).result.events?.length ?? 0), [
    0,
    0,
    0,
    1,
    1,
    1,
  ]);
});

Deno.test("etcd: a malformed watch request of the gateway gets its reason", async () => {
  await using node = await start();
  await using responses = await node.etcd.stream("watch", { create_request: { watch_id: "x" } });
  await rejects(responses.next(), { code: 3, message: /watch_id/ });
  equal(await responses.next(), undefined);
  for (const body of ["{nope}", "{", "text"]) {
    equal(
      (await (await fetch(`${node.etcd.url}/v3/watch`, { method: "POST", body })).json()).error
        .grpc_code,
      3,
    );
  }
});

Deno.test("etcd: the gateway answers pipelined requests in order, past a body that it does not read", async () => {
  await using node = await start();
  const requests = [
    post("unknown", "x".repeat(500_000)),
    post("kv/put", '{"key":"YQ==","value":"bGFzdA=="}'),
    post("kv/range", "{}").replace("/v3", "http://page.example/v3"),
    post("kv/range", '{"key":"YQ=="}'),
  ];
  await using client = await RawClient.open(node.port, requests.join(""));
  await client.until(() => client.received.includes("bGFzdA=="));
  client.socket.write("not HTTP\r\n\r\n");
  await client.closed;
  deepEqual(`${client.received}`.match(/(?<=HTTP\/1.1 )\d+/g), ["501", "200", "403", "200", "400"]);
});

Deno.test("etcd: nghttp2 reads through small windows, with padding and without a header table", {
  ignore: !canUse("nghttp"),
}, async () => {
  await using node = await start();
  await node.etcd.put("a", "v".repeat(100_000));
  const file = `${node.directory}/request`;
  await Deno.writeFile(file, framed([keyA]));
  const options = "-nv -m5 -w10 -W12 -b100 -c0 --trailer=a:b -Hcontent-type:application/grpc";
  const log = await outputOf("nghttp", [...options.split(" "), "-d", file, node.etcd.url + range]);
  equal(log.match(/grpc-status: 0/g)?.length, 5);
  match(log, /error_code=NO_ERROR/);
});

Deno.test("etcd: grpc-js has 300 streams, large messages and statuses on one connection", {
  ignore: !isLongRun,
}, async () => {
  await using node = await start();
  const script = fileURLToPath(new URL("grpc_js_client.mjs", import.meta.url));
  const args = ["run", "-A", ...lockedSeparately, script, `127.0.0.1:${node.port}`];
  deepEqual(JSON.parse(await outputOf(Deno.execPath(), args)), {
    eventCount: 300,
    streamCode: 8,
    hasValue: true,
    details: "etcdserver: key is not provided",
  });
});
