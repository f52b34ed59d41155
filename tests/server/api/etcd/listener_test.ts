import { deepEqual, equal, match, ok, rejects } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { once } from "node:events";
import { connect } from "node:net";
import { setTimeout as delay } from "node:timers/promises";
import tls from "node:tls";
import { EtcdListener, type ListenerOptions } from "../../../../server/api/etcd/listener.ts";
import { RequestError } from "../../../../server/formats/errors.ts";
import type { LogFields } from "../../../../storage/env/mod.ts";
import { authority, issue } from "../../../support/certificate_authority.ts";
import { type Certificates, hasOpenssl } from "../../../support/certificates.ts";
import { untilPasses } from "../../../support/installed_programs.ts";
import {
  call,
  CONTINUATION,
  DATA,
  encode,
  END_STREAM,
  fields,
  GOAWAY,
  HEADERS,
  okTrailers,
  PING,
  preface,
  RawClient,
  RESET,
  SETTINGS,
} from "../../raw_http2.ts";

const get = (path: string) => `GET ${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`;
const grpc = { headers: { "content-type": "application/grpc" } };
const block = new Uint8Array(65_536);

/** Starts a listener. `/stream` stays open, `/flood` is endless, and `/upload` reads nothing until `gate` resolves. */
async function start(options: Partial<ListenerOptions> = {}) {
  const lines: (LogFields & { event: string })[] = [];
  const streams: ReadableStreamDefaultController<Uint8Array>[] = [];
  const counts = { requests: 0, cancelled: 0, flooded: 0 };
  const gate = Promise.withResolvers<void>();
  const listener = new EtcdListener({
    streamCountMax: 300,
    tls: undefined,
    connectionCountMax: 100,
    logger: () => ({ log: (_level, event, fields) => void lines.push({ event, ...fields }) }),
    async handle(request, connection) {
      counts.requests++;
      const cancel = () => void counts.cancelled++;
      switch (new URL(request.url).pathname) {
        case "/error":
          return new Response(null, { headers: { "grpc-status": "5" } });
        case "/stream":
          return new Response(
            new ReadableStream({
              start(controller) {
                streams.push(controller);
                controller.enqueue(Buffer.from("open"));
              },
              cancel,
            }),
            grpc,
          );
        case "/flood":
          return new Response(
            new ReadableStream({
              pull(controller) {
                counts.flooded += block.length;
                controller.enqueue(block);
              },
              cancel,
            }),
          );
        case "/upload":
          await gate.promise;
          return new Response(`got ${(await request.bytes()).length}`);
        case "/wait":
          await once(request.signal, "abort");
          cancel();
          return new Response("late");
        default:
          return new Response(
            `${connection?.remoteAddr.hostname} ${connection?.certifiedName}`,
            grpc,
          );
      }
    },
    ...options,
  });
  await listener.listen({ host: "127.0.0.1", port: 0 });
  const closeAll = async () => {
    gate.resolve();
    const stopped = listener.shutdown();
    listener.dropConnections();
    await stopped;
  };
  const { port } = listener.address;
  return { listener, port, lines, streams, counts, gate, [Symbol.asyncDispose]: closeAll };
}

/** Returns a number once it has stopped changing. */
async function settled(read: () => number): Promise<number> {
  for (let before = -1;; await delay(100)) {
    if (before === (before = read()) && before > 0) return before;
  }
}

function connectTls(port: number, ca: string, own?: Certificates, session?: Buffer) {
  return tls.connect({ host: "127.0.0.1", port, ...own, ca, session });
}

Deno.test("EtcdListener ends responses and failed streams with their status", async () => {
  await using served = await start();
  const calls = [call(1, "/"), call(3, "/error"), call(5, "/stream")];
  await using client = await RawClient.http2(served.port, ...calls);
  equal(await client.text(1), "127.0.0.1 undefined");
  const answer = await client.response(1);
  deepEqual(answer.filter(({ flags }) => flags & END_STREAM), [okTrailers(1)]);
  deepEqual((await client.response(3)).map(({ type }) => type), [HEADERS]);
  await client.until(() => client.frames.some(({ type, stream }) => type === DATA && stream === 5));
  served.streams[0].error(new RequestError("stopping", "expected"));
  const status = fields({ "grpc-status": "14" });
  const [, , trailers] = await client.response(5);
  deepEqual(trailers.payload.subarray(0, status.length), status);
  deepEqual(served.lines, []);
});

Deno.test("EtcdListener serves fetch over HTTP/1.1 and HTTP/2, with large bodies", async () => {
  await using served = await start({ handle: async (one) => new Response(await one.bytes()) });
  const body = Uint8Array.from({ length: 1_500_000 }, (_, index) => index % 251);
  for (const http2 of [false, true]) {
    using client = Deno.createHttpClient({ http1: !http2, http2 });
    await Promise.all([body, body.slice(0, 5), body].map(async (body) => {
      const echo = await fetch(`http://127.0.0.1:${served.port}`, { method: "POST", body, client });
      ok(Buffer.from(await echo.bytes()).equals(body));
    }));
  }
});

Deno.test("EtcdListener finishes the open calls of a client that has sent GOAWAY", async () => {
  await using served = await start();
  await using client = await RawClient.http2(served.port, call(1, "/upload"));
  client.send({ type: GOAWAY, payload: Buffer.alloc(8) }, { type: PING, payload: Buffer.alloc(8) });
  await client.until(() => client.frames.some(({ type }) => type === PING));
  served.gate.resolve();
  equal(await client.text(1), "got 0");
});

Deno.test({
  name: "EtcdListener tells the handler the address of the client",
  ignore: Deno.build.os !== "linux",
  async fn() {
    await using served = await start();
    const socket = connect({ host: "127.0.0.1", port: served.port, localAddress: "127.0.0.2" });
    await using client = new RawClient(socket);
    socket.write(get("/"));
    await client.until(() => client.received.includes("undefined"));
    match(`${client.received}`, /127\.0\.0\.2 undefined/);
  },
});

for (const isTls of [false, true]) {
  Deno.test({
    name: `EtcdListener applies backpressure in both directions${isTls ? " over TLS" : ""}`,
    ignore: isTls && !hasOpenssl,
    async fn() {
      const own = isTls ? await issue("node", { issuer: await authority("ca") }) : undefined;
      await using served = await start({ tls: own });
      const target = { hostname: "127.0.0.1", port: served.port };
      const open = () =>
        own ? Deno.connectTls({ ...target, caCerts: [own.ca] }) : Deno.connect(target);
      // Above what the kernel buffers for two sockets.
      const sizeBytes = 1_024 * block.length;
      {
        using reader = await open();
        await reader.write(Buffer.from(get("/flood")));
        const stalledAt = await settled(() => served.counts.flooded);
        ok(stalledAt < sizeBytes);
        while (served.counts.flooded === stalledAt) await reader.read(new Uint8Array(block.length));
      }
      await untilPasses(() => equal(served.counts.cancelled, 1));
      using writer = await open();
      const head = `POST /upload HTTP/1.1\r\nHost: a\r\nContent-Length: ${sizeBytes}\r\n\r\n`;
      await writer.write(Buffer.from(head));
      let sentBytes = 0;
      const sending = (async () => {
        while (sentBytes < sizeBytes) {
          sentBytes += await writer.write(block.subarray(0, sizeBytes - sentBytes));
        }
      })();
      ok(await settled(() => sentBytes) < sizeBytes);
      served.gate.resolve();
      await sending;
      const answer = Buffer.alloc(1_000);
      while (!answer.includes("got")) ok(await writer.read(answer));
      match(`${answer}`, new RegExp(`got ${sizeBytes}`));
    },
  });
}

Deno.test("EtcdListener keeps a small buffer for an HTTP/1.1 body that is read slowly", async () => {
  const chunks: Uint8Array[] = [];
  await using served = await start({
    async handle({ body }) {
      for await (const chunk of body ?? []) {
        chunks.push(chunk);
        await delay(10);
      }
      return new Response("done");
    },
  });
  // Chunks of this size overshoot a buffer whose limit is a power of two.
  const parts = Array.from({ length: 100 }, (_, index) => String(index % 10).repeat(0xc351));
  const head = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n";
  const body = parts.map((part) => `c351\r\n${part}\r\n`).join("");
  await using client = await RawClient.open(served.port, `${head}${body}0\r\n\r\n`);
  await client.until(() => client.received.includes("done"));
  ok(Buffer.concat(chunks).equals(Buffer.from(parts.join(""))));
  deepEqual(chunks.map(({ length }) => length).filter((length) => length > 8 * block.length), []);
});

Deno.test("EtcdListener closes connections whose headers stay incomplete", async () => {
  await using served = await start({ timeouts: { tickMs: 10, headersMs: 200 } });
  const http2 = Buffer.concat([preface, encode({ type: SETTINGS }, call(1, "/stream"))]);
  const beginnings = [
    undefined,
    "GET / HTTP/1.1\r\nHost: a",
    "PR",
    preface.subarray(0, 10),
    Buffer.concat([http2, encode(call(3, "/")).subarray(0, 20)]),
    Buffer.concat([
      http2,
      encode({ ...call(3, "/"), flags: 0 }, { type: CONTINUATION, stream: 3 }),
    ]),
  ];
  const clients = await Promise.all(beginnings.map((one) => RawClient.open(served.port, one)));
  const reused = await RawClient.open(served.port, get("/"));
  await reused.until(() => reused.received.includes("undefined"));
  reused.socket.write("GET / HTTP/1.1\r\nX: ");
  const drip = setInterval(() => reused.socket.write("x"), 10);
  await Promise.all([...clients, reused].map(({ closed }) => closed));
  clearInterval(drip);
  equal(served.counts.requests, 3);
});

Deno.test("EtcdListener closes idle connections, but none with an open stream", async () => {
  await using served = await start({ timeouts: { tickMs: 10, idleMs: 200 } });
  await using watch2 = await RawClient.http2(served.port, call(1, "/stream"));
  await using watch1 = await RawClient.open(served.port, get("/stream"));
  for (const one of [watch1, watch2]) await one.until(() => one.received.includes("open"));
  for (const _round of [1, 2]) {
    const idle2 = await RawClient.http2(served.port, call(7, "/"));
    const idle1 = await RawClient.open(served.port, get("/"));
    await Promise.all([idle1.closed, idle2.closed]);
    const payload = Buffer.of(0, 0, 0, 7, 0, 0, 0, 0);
    deepEqual(idle2.frames.at(-1), { type: GOAWAY, flags: 0, stream: 0, payload });
  }
  for (const stream of served.streams) stream.enqueue(Buffer.from("event"));
  for (const one of [watch1, watch2]) await one.until(() => one.received.includes("event"));
  for (const one of [watch1, watch2]) one.socket.destroy();
  await untilPasses(() => equal(served.counts.cancelled, 2));
});

Deno.test("EtcdListener closes a connection whose client has stopped reading", async () => {
  await using served = await start({ timeouts: { tickMs: 10, idleMs: 200 } });
  using reader = await Deno.connect({ hostname: "127.0.0.1", port: served.port });
  await reader.write(Buffer.from(get("/flood")));
  await untilPasses(() => equal(served.counts.cancelled, 1));
});

Deno.test("EtcdListener names a client that reaches the stream limit, once", async () => {
  await using served = await start();
  const calls = Array.from({ length: 301 }, (_, index) => call(2 * index + 1, "/stream"));
  await using client = await RawClient.http2(served.port, ...calls.slice(0, 299));
  await untilPasses(() => equal(served.streams.length, 299));
  equal(served.lines.length, 0);
  client.send(calls[299]);
  await untilPasses(() => equal(served.streams.length, 300));
  client.send(calls[300]);
  deepEqual((await client.response(601)).map(({ type }) => type), [RESET]);
  deepEqual(served.lines.map(({ event, client, limit }) => [event, client, limit]), [
    ["etcd_stream_limit", `127.0.0.1:${client.socket.localPort}`, 300],
  ]);
});

Deno.test("EtcdListener aborts the signal of a request that its client has given up", async () => {
  await using served = await start();
  await using http2 = await RawClient.http2(served.port, call(1, "/wait"), call(3, "/wait"));
  await using http1 = await RawClient.open(served.port, get("/wait"));
  await untilPasses(() => equal(served.counts.requests, 3));
  http2.send({ type: RESET, stream: 1, payload: Buffer.alloc(4) });
  await untilPasses(() => equal(served.counts.cancelled, 1));
  for (const { socket } of [http1, http2]) socket.destroy();
  await untilPasses(() => equal(served.counts.cancelled, 3));
  deepEqual([served.lines, served.listener.memory.reservedBytes], [[], 0]);
});

Deno.test("EtcdListener limits the pipelines of HTTP/1.1, and counts them with unread output", async () => {
  await using served = await start();
  await (await RawClient.open(served.port, get("/wait").repeat(200))).closed;
  const { memory } = served.listener;
  memory.limitBytes = block.length;
  await using waiting = await RawClient.open(served.port, get("/wait").repeat(10));
  await untilPasses(() => ok(memory.heldBytes > 1_000));
  using reader = await Deno.connect({ hostname: "127.0.0.1", port: served.port });
  await reader.write(Buffer.from(get("/flood")));
  await waiting.closed;
  deepEqual(served.lines.map(({ event }) => event), ["etcd_buffers_full"]);
});

Deno.test("EtcdListener closes connections above its limit", async () => {
  await using served = await start({ connectionCountMax: 1 });
  {
    await using first = await RawClient.http2(served.port, call(1, "/"));
    await first.response(1);
    for (const _attempt of [1, 2]) await (await RawClient.open(served.port, get("/"))).closed;
    deepEqual(served.lines.map(({ event }) => event), ["etcd_connection_limit"]);
    equal(served.counts.requests, 1);
  }
  await untilPasses(async () => {
    await using next = await RawClient.http2(served.port, call(1, "/"));
    await next.response(1);
  });
});

Deno.test("EtcdListener drops its connections under overload, and then serves again", async () => {
  let overload: string | undefined;
  await using served = await start({ timeouts: { tickMs: 10 }, whyOverloaded: () => overload });
  await using client = await RawClient.http2(served.port, call(1, "/stream"));
  await client.until(() => client.received.includes("open"));
  overload = "no memory";
  await client.closed;
  overload = undefined;
  deepEqual(served.lines, [{
    event: "connections_dropped",
    listener: "etcd",
    reason: "no memory",
  }]);
  await untilPasses(async () => {
    await using next = await RawClient.http2(served.port, call(1, "/"));
    await next.response(1);
  });
});

Deno.test("EtcdListener.shutdown() answers open requests, and closes idle connections", async () => {
  await using served = await start();
  const url = `http://127.0.0.1:${served.port}`;
  await using _silent = await RawClient.open(served.port);
  await using idle = await RawClient.open(served.port, get("/"));
  using idle2 = Deno.createHttpClient({ http1: false, http2: true });
  using client = Deno.createHttpClient({ http1: false, http2: true });
  await (await fetch(url, { client: idle2 })).text();
  const open = [{}, { client }].map(async (init) => (await fetch(`${url}/upload`, init)).text());
  await untilPasses(() => equal(served.counts.requests, 4));
  const stopped = served.listener.shutdown();
  served.gate.resolve();
  deepEqual(await Promise.all(open), ["got 0", "got 0"]);
  await Promise.all([stopped, idle.closed]);
  await rejects(RawClient.open(served.port), { code: "ECONNREFUSED" });
});

Deno.test({
  name: "EtcdListener limits the TLS handshake, and negotiates both protocols",
  ignore: !hasOpenssl,
  async fn() {
    const own = await issue("node", { issuer: await authority("ca") });
    await using served = await start({ tls: own, timeouts: { tickMs: 10, handshakeMs: 500 } });
    const clients = [];
    for (const protocol of ["h2", "http/1.1"]) {
      const target = { host: "127.0.0.1", port: served.port, ca: own.ca };
      const socket = tls.connect({ ...target, ALPNProtocols: [protocol] });
      await once(socket, "secureConnect");
      equal(socket.alpnProtocol, protocol);
      clients.push(new RawClient(socket));
    }
    const stalled = [undefined, Buffer.of(22, 3, 1)].map((one) => RawClient.open(served.port, one));
    for (const client of await Promise.all(stalled)) await client.closed;
    deepEqual(served.lines, []);
    for (await using client of clients) {
      client.socket.write(get("/"));
      await client.until(() => client.received.includes("undefined"));
    }
  },
});

Deno.test({
  name: "EtcdListener admits only valid client certificates, and passes their common name on",
  ignore: !hasOpenssl,
  async fn() {
    const issuer = await authority("ca");
    const [own, good, ...bad] = await Promise.all([
      issue("node", { issuer }),
      issue("kube", { issuer, purposes: "clientAuth" }),
      issue("expired", { issuer, to: -1 }),
      issue("server", { issuer, purposes: "serverAuth" }),
      issue("foreign", { issuer: await authority("ca") }),
    ]);
    await using served = await start({
      tls: { ...own, etcdClientCa: issuer.cert },
      // Closed connections must stop counting.
      connectionCountMax: 4,
    });
    for (const certificate of [...bad, undefined]) {
      let session: Buffer | undefined;
      // A rejected client must not get in by resuming its session.
      for (const _attempt of [1, 2]) {
        const socket = connectTls(served.port, own.ca, certificate, session);
        socket.on("session", (ticket) => session = ticket).write(get("/"));
        await new RawClient(socket).closed;
      }
    }
    equal(served.counts.requests, 0);
    deepEqual(served.lines.map(({ event }) => event), ["etcd_tls_failed"]);
    match(`${served.lines[0].client} ${served.lines[0].reason}`, /^127\.0\.0\.1:[1-9]\d* \w+/);
    for (let round = 0; round < 6; round++) {
      await using client = new RawClient(connectTls(served.port, own.ca, good));
      client.socket.write(get("/"));
      await client.until(() => client.received.includes("127.0.0.1 kube"));
    }
  },
});

Deno.test("EtcdListener names version 1 as a reason to refuse a certificate", {
  ignore: !hasOpenssl,
}, async () => {
  const issuer = await authority("ca");
  const own = await issue("node", { issuer });
  await using served = await start({ tls: { ...own, etcdClientCa: issuer.cert } });
  // Newer releases of OpenSSL sign no version 1 certificates by default. One of another CA has the same error.
  const foreign = await issue("app", { issuer: await authority("other") });
  await new RawClient(connectTls(served.port, own.ca, foreign)).closed;
  await untilPasses(() => match(String(served.lines[0].advice), /version 1/));
});
