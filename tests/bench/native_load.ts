/**
 * Puts or gets of one key, each system over its own protocol and by a load generator written in C: wrk, h2load
 * (Debian's `nghttp2-client`) and redis-benchmark. h2load can only repeat one body, hence the single key.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { userName } from "./credentials.ts";

/** A closed-loop load against a port on loopback. */
export interface NativeLoad {
  readonly port: number;
  readonly operation: "puts" | "gets";
  /** Requests in flight. */
  readonly clientCount: number;
  readonly seconds: number;
  /** A folder for scripts and bodies. */
  readonly directory: string;
  /** The server's CA, if it uses TLS. The generators do not verify its certificate. */
  readonly ca?: string;
  /** The application's token, or its password for Redis. */
  readonly secret?: string;
}

/** The generator of each system. `run` returns requests per second, and throws if one has failed. */
export const generators = {
  ankylo: { program: "wrk", run: loadHttp },
  etcd: { program: "h2load", run: loadGrpc },
  redis: { program: "redis-benchmark", run: loadResp },
} as const;

/** The key and the value of every request. */
export const nativeEntry = { key: "bench", value: "x".repeat(256) } as const;

const { key, value } = nativeEntry;
const encoder = new TextEncoder();

async function loadHttp(
  { port, operation, clientCount, seconds, directory, ca, secret }: NativeLoad,
): Promise<number> {
  const script = `${directory}/native.lua`;
  Deno.writeTextFileSync(
    script,
    operation === "puts" ? `wrk.method, wrk.body = "PUT", "${value}"` : "",
  );
  const url = `${ca === undefined ? "http" : "https"}://127.0.0.1:${port}/v1/kv/${key}`;
  const text = await outputOf("wrk", [
    "-t1",
    `-c${clientCount}`,
    `-d${seconds}s`,
    "--timeout=30s",
    ...secret === undefined ? [] : ["-H", `authorization: Bearer ${secret}`],
    "-s",
    script,
    url,
  ]);
  ok(!/Non-2xx|Socket errors/.test(text), text);
  return numberIn(text, /Requests\/sec: +([\d.]+)/);
}

/** Like Ankylo's generator, over HTTP/2 with TLS. */
export async function loadHttp2(
  { port, operation, clientCount, seconds, directory }: NativeLoad,
  headers: Readonly<Record<string, string>>,
): Promise<number> {
  const body = `${directory}/native.body`;
  Deno.writeTextFileSync(body, value);
  const text = await outputOf("h2load", [
    ...["-c4", `-m${clientCount / 4}`, `-D${seconds}`],
    ...Object.entries(headers).flatMap(([name, text]) => ["-H", `${name}: ${text}`]),
    ...operation === "puts" ? ["-d", body, "-H", ":method: PUT"] : [],
    `https://127.0.0.1:${port}/v1/kv/${key}`,
  ]);
  ok(/ 0 3xx, 0 4xx, 0 5xx/.test(text), text);
  return numberIn(text, /([\d.]+) req\/s/);
}

async function loadGrpc(load: NativeLoad): Promise<number> {
  return (await runH2load(load)).perSecond;
}

/** Runs the load over etcd's gRPC API. The counts include calls that ended with a gRPC error. */
export async function runH2load(
  { port, operation, clientCount, seconds, directory, ca, secret }: NativeLoad,
): Promise<{ perSecond: number; responseCount: number; responseSizeBytes: number }> {
  // Protobuf: field 1 is the key, field 2 the value.
  const message = [0x0a, key.length, ...encoder.encode(key)];
  if (operation === "puts") {
    message.push(0x12, value.length & 0x7f | 0x80, value.length >> 7, ...encoder.encode(value));
  }
  const body = `${directory}/native.grpc`;
  Deno.writeFileSync(
    body,
    Uint8Array.of(0, 0, 0, message.length >> 8, message.length & 0xff, ...message),
  );
  // etcd's clients multiplex requests over few connections.
  const connectionCount = Math.min(4, clientCount);
  const scheme = ca === undefined ? "http" : "https";
  const text = await outputOf("h2load", [
    ...[`-c${connectionCount}`, `-m${clientCount / connectionCount}`, `-D${seconds}`, "-d", body],
    ...["-H", "content-type: application/grpc", "-H", "te: trailers"],
    ...secret === undefined ? [] : ["-H", `token: ${secret}`],
    `${scheme}://127.0.0.1:${port}/etcdserverpb.KV/${operation === "puts" ? "Put" : "Range"}`,
  ]);
  const responseCount = numberIn(text, /(\d+) succeeded/);
  const responseSizeBytes = numberIn(text, /\((\d+)\) data/);
  ok(numberIn(text, /(\d+) failed/) === 0, text);
  // A failed call has HTTP status 200 too, but no message.
  ok(
    responseSizeBytes / responseCount > (operation === "puts" ? 25 : value.length),
    `The responses are too short, so they are probably gRPC errors:\n${text}`,
  );
  return { perSecond: numberIn(text, /([\d.]+) req\/s/), responseCount, responseSizeBytes };
}

async function loadResp(
  { port, operation, clientCount, seconds, ca, secret }: NativeLoad,
): Promise<number> {
  const command = operation === "puts" ? ["SET", key, value] : ["GET", key];
  // redis-benchmark takes a number of requests, not a duration. Only a run of about the full duration counts, because
  // TLS handshakes dominate a short one.
  for (let count = 2_000;;) {
    const text = await outputOf("redis-benchmark", [
      ...ca === undefined ? [] : ["--tls", "--insecure"],
      ...secret === undefined ? [] : ["--user", userName, "-a", secret],
      ...["-p", `${port}`, "-c", `${clientCount}`, "-n", `${count}`, "--csv", ...command],
    ]);
    const rate = numberIn(text, /^"[GS]ET [^"]*","([\d.]+)/m);
    if (count / rate >= 0.75 * seconds) return rate;
    count = Math.ceil(rate * seconds);
  }
}

/** Runs a load generator, and returns its report. */
export async function outputOf(program: string, args: string[]): Promise<string> {
  const { stdout } = await new Deno.Command(program, { args, stderr: "inherit" }).output();
  return new TextDecoder().decode(stdout);
}

function numberIn(text: string, pattern: RegExp): number {
  const found = pattern.exec(text);
  ok(found, `No ${pattern} in: ${text}`);
  return Number(found[1]);
}
