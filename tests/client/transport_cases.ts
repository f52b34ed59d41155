/**
 * Runs on Node.js, Deno and Bun: compares undici with the runtime's `fetch`, over real sockets. The arguments are the
 * path of `failure_cases.json` and, optionally, certificates as JSON.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { subscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { type AddressInfo, createConnection } from "node:net";
import process from "node:process";
import { text } from "node:stream/consumers";
import { brotliCompressSync, gzipSync } from "node:zlib";
import { failureOf } from "../../client/core/failures.ts";
import { defaultTransport } from "../../client/http/default.ts";
import { defaultTransport as webTransport } from "../../client/http/default_web.ts";
import { unsentReasonOf } from "../../client/http/send_failures.ts";
import { sendWithSignal } from "../../client/http/with_signal.ts";
import { type AnkyloError, connect, Connection } from "../../client/mod.ts";

type Reply = (response: ServerResponse, request: IncomingMessage) => unknown;

const json = '{"text":"é€"}';
const plain: Reply = (response) => response.end(json);
const encoded = (coding: string, bytes: Uint8Array | string): Reply => (response) =>
  response.writeHead(200, { "Content-Encoding": coding }).end(bytes);
const cut = (status: number): Reply => (response) =>
  response.writeHead(status, { "content-length": 9 }).write("{", () => response.socket?.end());
const redirect = (status: number, origin = ""): Reply => (response, { url }) =>
  url === "/moved"
    ? response.end(json)
    : response.writeHead(status, { location: `${origin}/moved` }).end("Moved");

let reply = plain;
let received: unknown[] = [];

async function listen(server: Server): Promise<string> {
  server.on("request", async (request: IncomingMessage, response: ServerResponse) => {
    const names = ["authorization", "accept", "accept-encoding", "content-type", "content-length"];
    const values = names.map((name) => request.headers[name]);
    received.push([request.method, request.url, ...values, await text(request)]);
    reply(response, request);
  });
  // The server never closes an idle connection, so the process exits only if the client's do not keep it alive.
  server.keepAliveTimeout = 0;
  server.on("connection", (socket) => socket.unref());
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Makes one attempt, and returns all that the server and the caller have seen, except each library's wording. */
async function attempt(
  url: string,
  { isWrite, ...options }: { isWrite?: boolean; fetch?: typeof fetch; tlsCa?: string },
) {
  received = [];
  const warnings: unknown[] = [];
  const onWarning = (warning: unknown) => warnings.push(warning);
  const connection = new Connection([url], { token: "secret\n", onWarning, ...options });
  const request = { path: "/a/../é b?c='", isWrite, body: isWrite ? json : undefined };
  const result = await connection.send({ ...request, options: {}, isLast: () => true })
    .catch((error: AnkyloError) => {
      const { kind, isInDoubt } = failureOf(error);
      const { code, problem } = error;
      return { code, problem, kind, isInDoubt, unsentReason: unsentReasonOf(error) };
    });
  // Runtimes differ in how often they repeat a request that is redirected in a loop, or misdirected.
  const requests = new Set(received.map((request) => JSON.stringify(request)));
  return { result, requests, warnings, session: connection.session };
}

async function compare(name: string, url: string, succeeds: boolean): Promise<object> {
  let result: object = {};
  for (const isWrite of [false, true]) {
    const expected = await attempt(url, { isWrite, fetch });
    deepEqual({ name, ...await attempt(url, { isWrite }) }, { name, ...expected });
    ok(received.length <= 1 || name.startsWith("redirect"), `${name}: undici repeated the request`);
    result = Object(expected.result);
    equal("text" in result, succeeds, name);
  }
  return result;
}

function reasonOf(result: unknown): unknown {
  return Object(result).unsentReason;
}

const keepAlive = setInterval(() => {}, 1_000);
const url = `http://${await listen(createServer())}`;
const otherUrl = `http://${await listen(createServer())}`;

const successes: Record<string, Reply> = {
  plain,
  large: (response) => response.end(JSON.stringify({ text: "€".repeat(200_000) })),
  "byte order mark": (response) => response.end(`\ufeff${json}`),
  "early hints": (response) => {
    response.writeEarlyHints({ link: "</a>; rel=preload" });
    response.end(json);
  },
  "closed connection": (response) => response.writeHead(200, { connection: "close" }).end(json),
  "repeated header": (response) =>
    response.writeHead(200, { "Ankylo-Session": ["1", "2"] }).end(json),
  gzip: encoded("gzip", gzipSync(json)),
  brotli: encoded("br", brotliCompressSync(json)),
  "redirect as GET": redirect(302),
  "redirect with the body": redirect(307),
  "redirect without the token": redirect(308, otherUrl),
};
const failures: Record<string, Reply> = {
  "no response": (response) => response.socket?.end(),
  reset: (response) => response.socket?.resetAndDestroy(),
  "not HTTP": (response) => response.socket?.end("SSH-2.0\r\n"),
  "truncated success": cut(200),
  "truncated error": cut(403),
  "redirect loop": (response) => response.writeHead(307, { location: "/" }).end(),
};
// Node's `fetch` turns a 407 into a network failure, and hides the status.
for (const status of [204, 304, 421, ..."Deno" in globalThis ? [407] : []]) {
  failures[status] = (response) => response.writeHead(status).end();
}
const { kinds } = JSON.parse(readFileSync(process.argv[2], "utf8"));
for (const kind in kinds) {
  for (const { name, status, headers, json } of kinds[kind].faults) {
    if (!(status >= 300)) continue;
    failures[name] = (response) =>
      response.writeHead(status, headers).end(JSON.stringify(json) ?? "<html>");
  }
}
// Deno's `fetch` does not decompress a response that it has not asked to be compressed.
for (const name of "Deno" in globalThis ? ["gzip", "brotli"] : []) {
  reply = successes[name];
  deepEqual((await attempt(url, {})).result, JSON.parse(json));
  delete successes[name];
}
for (const [name, next] of Object.entries({ ...successes, ...failures })) {
  reply = next;
  equal(reasonOf(await compare(name, url, name in successes)), undefined, name);
}

// A port that an open connection uses as its source refuses connections, and no other test can listen on it.
const holder = createConnection(Number(new URL(url).port), "127.0.0.1");
await once(holder, "connect");
equal(
  reasonOf(await compare("refused", `http://127.0.0.1:${holder.localPort}`, false)),
  "unconnected",
);
holder.destroy();

for (const transport of [defaultTransport(undefined), webTransport(undefined)]) {
  const request = { url, path: "/", headers: {} };
  // An abort closes the connection, before the response and within its body.
  for (const stage of ["head", "body", "stream"]) {
    const arrived = new Promise<ServerResponse>((resolve) => reply = resolve);
    const exchange = transport.send({ ...request, isStream: stage === "stream" });
    const response = await arrived;
    const closed = once(response, "close");
    if (stage !== "head") response.write("{");
    const pending = stage === "head" ? exchange.reply : (await exchange.reply).text();
    const reason = new Error("stop");
    exchange.abort(reason);
    await rejects(pending, (thrown) => thrown === reason);
    await closed;
  }

  // A stream delivers what has arrived, resumes after its buffer was full, and can be cancelled.
  const arrived = new Promise<ServerResponse>((resolve) => reply = resolve);
  const exchange = transport.send({ ...request, isStream: true });
  const response = await arrived;
  const closed = once(response, "close");
  const sizeBytes = 4_000_000;
  response.write(new Uint8Array(sizeBytes));
  let readBytes = 0;
  for await (const chunk of (await exchange.reply as Response).body ?? []) {
    if ((readBytes += chunk.length) >= sizeBytes) break;
  }
  equal(readBytes, sizeBytes);
  await closed;

  reply = redirect(307);
  const moved = await sendWithSignal(
    transport,
    { ...request, redirect: "manual" },
    new AbortController().signal,
  );
  deepEqual([moved.status, await moved.text()], [307, "Moved"]);
}

// Tracers learn of requests from undici's diagnostics channels.
let tracedCount = 0;
subscribe("undici:request:create", () => tracedCount++);

// The default is not `fetch`.
reply = (response, { headers }) =>
  response.end(JSON.stringify({ results: [{ status: 200, value: headers["user-agent"] }] }));
equal(await connect(url, { routing: false, timeout: "2m" }).get("key"), "ankylo");
equal(tracedCount, 1);

if (process.argv[3]) {
  reply = plain;
  const { ca: tlsCa, cert, key } = JSON.parse(process.argv[3]);
  const tlsUrl = `https://${await listen(createTlsServer({ cert, key }))}`;
  ok("text" in Object((await attempt(tlsUrl, { tlsCa })).result));
  // Neither the connection nor the TLS session of the client that trusts the CA may serve one that does not.
  equal(reasonOf(await compare("unknown authority", tlsUrl, false)), "certificate");
  const misnamed = await attempt(tlsUrl.replace("127.0.0.1", "localhost"), { tlsCa });
  deepEqual([reasonOf(misnamed.result), misnamed.requests.size], ["certificate", 0]);
}
clearInterval(keepAlive);
process.stdout.write("ok\n");
