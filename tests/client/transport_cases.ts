/**
 * Runs on Node: compares the client's default transport with `fetch`, over real sockets. The arguments are the path of
 * `failure_cases.json` and, optionally, certificates as JSON.
 *
 * @module
 */
import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { createServer as createTlsServer } from "node:https";
import { type AddressInfo, createConnection } from "node:net";
import process from "node:process";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { brotliCompressSync, gzipSync } from "node:zlib";
import { failureOf } from "../../client/core/failures.ts";
import { type AnkyloError, connect, Connection } from "../../client/mod.ts";
import { type Dispatcher, globalDispatcher } from "../../client/runtimes/node_dispatcher.ts";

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

/** Makes one attempt, and returns all that the server and the caller have seen. */
async function attempt(url: string, options: { isWrite?: boolean; fetch?: typeof fetch } = {}) {
  received = [];
  const { isWrite, fetch } = options;
  const warnings: unknown[] = [];
  const onWarning = (warning: unknown) => warnings.push(warning);
  const connection = new Connection([url], { token: "secret\n", fetch, onWarning });
  const request = { path: "/a/../é b?c='", isWrite, body: isWrite ? json : undefined };
  const result = await connection.send({ ...request, options: {}, isLast: () => true })
    .catch((error: AnkyloError) => {
      const { kind, isInDoubt } = failureOf(error);
      const { code, message, problem, cause } = error;
      return { code, message, problem, kind, isInDoubt, cause: `${cause}` };
    });
  return { result, received, warnings, session: connection.session };
}

async function compare(name: string, url: string, succeeds: boolean): Promise<void> {
  for (const isWrite of [false, true]) {
    const expected = await attempt(url, { isWrite, fetch });
    deepEqual({ name, ...await attempt(url, { isWrite }) }, { name, ...expected });
    equal("text" in Object(expected.result), succeeds, name);
  }
}

/** Checks the variables that Node reads when it starts, with a second process. */
async function checkEnvironment(tlsUrl: string, ca: string): Promise<void> {
  const tunnelPorts = new Set<number | undefined>();
  const proxy = createServer().on("connect", (_request, socket) => {
    const tunnel = createConnection(Number(new URL(tlsUrl).port), "127.0.0.1", () => {
      tunnelPorts.add(tunnel.localPort);
      socket.write("HTTP/1.1 200 OK\r\n\r\n");
      socket.pipe(tunnel).pipe(socket);
    }).unref();
    for (const end of [socket, tunnel]) end.on("error", () => {});
  });
  reply = (response, { headers, socket }) => {
    const isProxied = tunnelPorts.has(socket.remotePort);
    const value = { isProxied, usesFetch: "sec-fetch-mode" in headers };
    response.end(JSON.stringify({ results: [{ status: 200, value }] }));
  };
  writeFileSync("ca.pem", ca);
  const env = {
    NODE_EXTRA_CA_CERTS: "ca.pem",
    NODE_USE_ENV_PROXY: "1",
    HTTPS_PROXY: `http://${await listen(proxy)}`,
  };
  const program = `import("./client/mod.js").then(async ({ connect }) => {
    const get = (fetch) => connect("${tlsUrl}", { routing: false, timeout: "2m", fetch }).get("key");
    console.log(JSON.stringify([await get(fetch), await get()]));
  })`;
  const { stdout } = await promisify(execFile)(process.execPath, ["-e", program], { env });
  const [expected, actual] = JSON.parse(stdout);
  deepEqual(actual, { ...expected, usesFetch: false });
  ok(actual.isProxied);
}

const keepAlive = setInterval(() => {}, 1_000);
const url = `http://${await listen(createServer())}`;
const otherUrl = `http://${await listen(createServer())}`;
const builtIn = fetch;

// A replaced `fetch` gets every request, both before and after the client has seen the built-in one.
for (let round = 0; round < 2; round++) {
  let count = 0;
  const traced: typeof fetch = (input, init) => (count++, builtIn(input, init));
  globalThis.fetch = Object.assign(traced, { toString: () => `${builtIn}` });
  await attempt(url);
  await attempt(url);
  equal(count, 2);
  globalThis.fetch = builtIn;
  ok(globalDispatcher(), `undici ${process.versions.undici} is not supported`);
}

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
for (const status of [204, 304, 407, 421]) {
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
for (const [name, next] of Object.entries({ ...successes, ...failures })) {
  reply = next;
  await compare(name, url, name in successes);
}

// A port that an open connection uses as its source refuses connections, and no other test can listen on it.
let sourcePort: number | undefined;
reply = (response, { socket }) => {
  sourcePort = socket.remotePort;
  response.write("open");
};
const connection = new Connection([url], {});
const stream = await connection.send<Response>({
  ...{ path: "/", options: {}, isLast: () => true },
  read: (response) => response,
});
const reader = stream.body?.getReader();
equal(new TextDecoder().decode((await reader?.read())?.value), "open");
await compare("refused", `http://127.0.0.1:${sourcePort}`, false);
await reader?.cancel();

// An abort closes the connection, before the response and within its body.
for (const hasHead of [false, true]) {
  const controller = new AbortController();
  const abort = () => controller.abort("stop");
  const closed = new Promise((resolve) => {
    reply = (response) => {
      response.on("close", resolve);
      return hasHead ? response.write("{") : abort();
    };
  });
  const sent = connection.send({
    ...{ path: "/", options: { signal: controller.signal }, isLast: () => true, readsText: true },
    read: (response) => (abort(), response.text()),
  });
  await rejects(sent, (reason) => reason === "stop");
  await closed;
}

// A get bypasses `fetch`, which would add this header.
reply = (response, { headers }) =>
  response.end(JSON.stringify({ results: [{ status: 200, value: "sec-fetch-mode" in headers }] }));
equal(await connect(url, { routing: false, timeout: "2m" }).get("key"), false);

const globals = globalThis as unknown as Record<symbol, unknown>;
const agent = globalDispatcher() as Dispatcher;
const [key] = Object.getOwnPropertySymbols(globals).filter((key) => globals[key] === agent);

// The global dispatcher decides where a request goes, and which certificates are trusted.
reply = (response, { headers }) => response.end(JSON.stringify(`http://${headers.host}`));
globals[key] = {
  dispatch: (request, handler) => agent.dispatch({ ...request, origin: otherUrl }, handler),
} satisfies Dispatcher;
equal((await attempt(url)).result, otherUrl);
globals[key] = agent;
if (process.argv[3]) {
  reply = plain;
  const certificates = JSON.parse(process.argv[3]);
  const tlsUrl = `https://${await listen(createTlsServer(certificates))}`;
  await compare("unknown authority", tlsUrl, false);
  globals[key] = Reflect.construct(agent.constructor, [{ connect: { ca: certificates.ca } }]);
  await compare("trusted authority", tlsUrl, true);
  await checkEnvironment(tlsUrl, certificates.ca);
}

// A simulated page, with undici's `setGlobalOrigin()`.
reply = plain;
const location = new URL(url);
Object.assign(globalThis, { location, [Symbol.for("undici.globalOrigin.1")]: location });
await compare("relative URL", "/db", true);
clearInterval(keepAlive);
process.stdout.write("ok\n");
