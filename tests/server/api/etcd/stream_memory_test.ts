import { deepEqual, doesNotMatch, equal, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomBytes } from "node:crypto";
import { framed } from "../../../../server/api/etcd/call.ts";
import { encodeMessage, type MessageName } from "../../../../server/api/etcd/messages.ts";
import { StreamAccount } from "../../../../server/api/etcd/stream_memory.ts";
import { residentMebibytes } from "../../../bench/process_meter.ts";
import { rootToken } from "../../../conformance/caller.ts";
import { Nodes } from "../../../conformance/nodes.ts";
import { freePorts } from "../../../support/free_ports.ts";
import { RunningProcess } from "../../../support/running_process.ts";
import { isSweep, numbersTo } from "../../../support/share.ts";
import { call, DATA, END_HEADERS, RawClient } from "../../raw_http2.ts";
import { Gateway, prefix } from "./gateway_client.ts";
import { bytesOf } from "./grpc_calls.ts";

Deno.test("etcd: watches without memory for their backlog still get every event, once and in order", async () => {
  const { hold } = StreamAccount.prototype;
  using restore = new DisposableStack();
  restore.defer(() => void (StreamAccount.prototype.hold = hold));
  let refusedCount = 0;
  StreamAccount.prototype.hold = () => void refusedCount++;
  await using nodes = new Nodes();
  const { etcdUrl } = await nodes.start({ etcdListen: "127.0.0.1:0", shards: "2" });
  const etcd = new Gateway(etcdUrl, rootToken);
  const ids = numbersTo(5);
  await using stream = await etcd.stream(
    "watch",
    ...ids.map((watch_id) => ({ create_request: { ...prefix("k/"), watch_id } })),
  );
  for (const _ of ids) await stream.next();
  const revisions: number[] = [];
  for (const at of numbersTo(8)) {
    revisions.push(await etcd.put(`k/${at}`, "v".repeat(at % 2 * 70_000)));
  }
  const seen = ids.map((): number[] => []);
  while (seen.some((one) => one.at(-1) !== revisions.at(-1))) {
    const { watch_id, events } = await stream.next();
    for (const { kv } of events) seen[watch_id - 1].push(Number(kv.mod_revision));
  }
  deepEqual(seen, ids.map(() => revisions));
  ok(refusedCount > 0);
});

/** The streams of a client that never reads, as a path, a number of streams and the messages of each. */
type Load = readonly [
  path: string,
  count: number,
  messagesOf: (at: number, firstRevision: bigint) => Uint8Array[],
];

const message = (name: MessageName, fields: object) => framed([encodeMessage(name, fields)]);
const watchPath = "/etcdserverpb.Watch/Watch";
const watchOf = (key: string, startRevision = 0n) =>
  message("WatchRequest", { createRequest: { key: bytesOf(key), prevKv: true, startRevision } });
const keyCount = 25;
const loads: Readonly<Record<string, Load>> = {
  "many streams that replay large values": [
    watchPath,
    2_400,
    (at, first) => [watchOf(`k/${at % keyCount}`, first)],
  ],
  "many watches of large values": [
    watchPath,
    16,
    () => numbersTo(650).map((at) => watchOf(`k/${at % keyCount}`)),
  ],
  "many streams that watch one large value": [watchPath, 2_400, () => [watchOf("k/1")]],
  "many observers of a large value": [
    "/v3electionpb.Election/Observe",
    2_400,
    () => [message("LeaderRequest", { name: bytesOf("k") })],
  ],
  "many busy keep-alive streams": [
    "/etcdserverpb.Lease/LeaseKeepAlive",
    2_400,
    () => Array(30).fill(message("LeaseRequest", { ID: 1n })),
  ],
};

for (const [name, [path, count, messagesOf]] of Object.entries(loads)) {
  Deno.test(`etcd: ${name} neither exceed 512 MiB nor disturb another client's watch`, {
    ignore: !isSweep,
  }, async () => {
    await using stack = new AsyncDisposableStack();
    const { server, etcd, port, url } = await startLimited(stack);
    await etcd.call("lease/grant", { ID: 1, TTL: 600 });
    const first = BigInt(await etcd.put("quiet"));
    const write = async (at: number) => {
      const init = { method: "PUT", body: new Uint8Array(1_000_000) };
      const response = await fetch(`${url}/v1/kv/k/${at % keyCount}`, init);
      ok(response.ok, await response.text());
    };
    for (const at of numbersTo(keyCount)) await write(at);
    await using watch = await etcd.stream("watch", { create_request: { key: "quiet" } });
    await watch.next();
    await using clients = new AsyncDisposableStack();
    for (const _ of numbersTo(16)) {
      const client = clients.use(await RawClient.http2(port));
      const ids = numbersTo(count / 16).map((at) => 2 * at - 1);
      for (const stream of ids) {
        const payload = Buffer.concat(messagesOf(stream, first));
        client.send({ ...call(stream, path), flags: END_HEADERS }, { type: DATA, stream, payload });
      }
      await client.until(() => client.frames.some(({ stream }) => stream === ids.at(-1)));
    }
    for (const at of numbersTo(keyCount)) {
      await write(at);
      const revision = await etcd.put("quiet", "v".repeat(50_000));
      equal(Number((await watch.next()).events[0].kv.mod_revision), revision);
    }
    const peak = residentMebibytes(server.pid, "VmHWM");
    ok(peak > 0 && peak < 512, `${peak} MiB`);
  });
}

Deno.test(
  "etcd: quiet watches do not keep the values that they have sent",
  { ignore: !isSweep },
  async () => {
    await using stack = new AsyncDisposableStack();
    const { server, etcd } = await startLimited(stack);
    const revision = await etcd.put("k", "v".repeat(1_000_000));
    const grpc = stack.use(Deno.createHttpClient({ http1: false, http2: true }));
    const { readable: body, writable } = new TransformStream<Uint8Array>();
    const input = writable.getWriter();
    const headers = { "content-type": "application/grpc" };
    const output =
      (await fetch(etcd.url + watchPath, { method: "POST", body, headers, client: grpc })).body
        ?.getReader();
    ok(output !== undefined);
    let receivedBytes = 0;
    for (const count of numbersTo(300)) {
      await input.write(watchOf("k", BigInt(revision)));
      while (receivedBytes < count * 1_000_000) {
        const { value } = await output.read();
        ok(value !== undefined);
        receivedBytes += value.length;
      }
    }
    ok(residentMebibytes(server.pid, "VmHWM") < 512);
    await Promise.all([input.close(), output.cancel()]);
  },
);

for (
  const [count, valueBytes, batchCount] of [[110_000, 100, 125], [300, 1_000_000, 1]] as const
) {
  Deno.test(`etcd: writing and deleting ${count} watched values stays within 512 MiB`, {
    ignore: !isSweep,
  }, async () => {
    await using stack = new AsyncDisposableStack();
    const { server, etcd, port } = await startLimited(stack);
    const client = stack.use(Deno.createHttpClient({ http1: false, http2: true }));
    const headers = { "content-type": "application/grpc" };
    const post = (path: string, body: Uint8Array<ArrayBuffer>) =>
      fetch(etcd.url + path, { method: "POST", body, headers, client });
    await using quiet = await etcd.stream("watch", { create_request: { key: "quiet" } });
    await quiet.next();
    const value = randomBytes(valueBytes);
    let nextKey = 0;
    await Promise.all(
      numbersTo(20).map(async () => {
        while (nextKey < count) {
          const success = numbersTo(batchCount)
            .map(() => ({ requestPut: { key: bytesOf(`k/${nextKey++}`), value } }));
          const response = await post("/etcdserverpb.KV/Txn", message("TxnRequest", { success }));
          ok((await response.bytes()).length > 0, String(response.headers.get("grpc-message")));
        }
      }),
    );
    const payload = message("WatchRequest", {
      createRequest: { key: bytesOf("k/"), rangeEnd: bytesOf("k0"), prevKv: true },
    });
    const stalled = stack.use(await RawClient.http2(port));
    const ids = numbersTo(500).map((at) => 2 * at - 1);
    for (const stream of ids) {
      stalled.send(
        { ...call(stream, watchPath), flags: END_HEADERS },
        { type: DATA, stream, payload },
      );
    }
    await stalled.until(() => stalled.frames.some(({ stream }) => stream === ids.at(-1)));
    const output = (await post(watchPath, payload)).body?.getReader();
    ok(output !== undefined);
    await output.read();
    const deletion = await etcd.call("kv/deleterange", prefix("k/"));
    equal(deletion.deleted, String(count), deletion.message);
    const first = Buffer.from((await output.read()).value ?? []);
    ok(first.readUint32BE(1) > count * valueBytes);
    for (let leftBytes = 5 + first.readUint32BE(1) - first.length; leftBytes > 0;) {
      const { value } = await output.read();
      ok(value !== undefined, server.lines.join("\n"));
      leftBytes -= value.length;
    }
    await output.cancel();
    const revision = await etcd.put("quiet");
    equal(Number((await quiet.next()).events[0].kv.mod_revision), revision);
    const peak = residentMebibytes(server.pid, "VmHWM");
    ok(peak > 0 && peak < 512, `${peak} MiB`);
    doesNotMatch(server.lines.join("\n"), /connections_dropped/);
  });
}

/** Starts a process with a memory limit of 512 MiB. */
async function startLimited(stack: AsyncDisposableStack) {
  const [port, apiPort] = freePorts(2);
  const nodes = stack.use(new Nodes());
  const url = `http://127.0.0.1:${apiPort}`;
  const server = stack.use(
    new RunningProcess([
      ...[
        "run",
        "-A",
        "--v8-flags=--max-semi-space-size=8,--expose-gc,--no-allocation-site-pretenuring",
        "server/main.ts",
        "serve",
      ],
      ...["--data-dir", nodes.newPath(), "--memory-limit", "512MiB"],
      ...["--listen", `127.0.0.1:${apiPort}`, "--etcd-listen", `127.0.0.1:${port}`],
    ]),
  );
  ok(await server.ready, server.lines.join("\n"));
  const etcd = new Gateway(`http://127.0.0.1:${port}`);
  return { server, etcd, port, url };
}
