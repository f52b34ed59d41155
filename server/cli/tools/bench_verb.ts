/**
 * `ankylo bench`: loads a server and measures its speed.
 *
 * Each connection sends its next request after the last answer. Keys are eight random digits below a
 * prefix that no other run has. `get`, `scan` and `mixed` write all of them first. In the end all are deleted.
 *
 * @module
 */
import { type Command, Option } from "commander";
import { createHistogram, type RecordableHistogram } from "node:perf_hooks";
import { SeededRandom, SystemClock } from "../../../storage/env/mod.ts";
import { BenchNodes } from "./bench_nodes.ts";
import { CliError, usageError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import { deleteRange } from "../keys/delete_verb.ts";
import { grouped, printJson, printPairs } from "../support/output.ts";
import { Progress } from "../support/progress.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import {
  clientOf,
  type ServerVerbOptions,
  wholeNumber,
  withServer,
} from "../support/verb_options.ts";
import { settingBounds } from "../../config/settings.ts";

type BenchMode = "put" | "get" | "mixed" | "scan";

interface BenchOptions extends ServerVerbOptions {
  readonly mode: BenchMode;
  readonly connections: number;
  readonly seconds?: number;
  readonly requests?: number;
  readonly valueSize: number;
  readonly keys: number;
}

/** Options with the prefix of this run's keys. */
interface Load extends BenchOptions {
  readonly prefix: string;
}

interface Run {
  readonly latency: RecordableHistogram;
  requestCount: number;
  failedCount: number;
  readonly statuses: Map<number, number>;
}

const encoder = new TextEncoder();
const secondsDefault = 5;
const scanLimit = 100;
const fillBatchSize = 1_000;

export function defineBench(command: Command, io: CliIo): void {
  command
    .addOption(
      new Option("-m, --mode <mode>", "workload; mixed is 20% puts and 80% gets")
        .choices(["put", "get", "mixed", "scan"]).default("put"),
    )
    .option("-c, --connections <n>", "number of concurrent connections", wholeNumber(1, 10_000), 64)
    .option(
      "-s, --seconds <n>",
      `duration of the run in seconds (default ${secondsDefault})`,
      wholeNumber(1, 86_400),
    )
    .option("-n, --requests <n>", "total number of requests, instead of --seconds", wholeNumber(1))
    .option(
      "--value-size <bytes>",
      "size of each value in bytes",
      wholeNumber(0, settingBounds("valueSizeMax")[1]),
      100,
    )
    .option("--keys <n>", "number of distinct keys", wholeNumber(1, 100_000_000), 10_000);
  withServer(command, [
    "bench",
    "bench --mode get --connections 256 --seconds 10",
    "bench --mode mixed --value-size 1024 --keys 1000000 --output json",
  ]);
  command.action((options: BenchOptions) => runBench(io, options));
}

async function runBench(io: CliIo, given: BenchOptions): Promise<void> {
  if (given.seconds !== undefined && given.requests !== undefined) {
    throw usageError("--seconds and --requests are mutually exclusive");
  }
  const client = clientOf(io, given);
  await client.json("/v1/kv?limit=1");
  const options: Load = { ...given, prefix: `bench/${crypto.randomUUID().slice(0, 8)}/` };
  try {
    await measure(io, client, options);
  } finally {
    const range = { prefix: encoder.encode(options.prefix), total: options.keys };
    await deleteRange(io, client, range).catch((error) =>
      io.writeError(`Cannot delete the keys under ${options.prefix}: ${String(error)}\n`)
    );
  }
}

async function measure(io: CliIo, client: ServerCalls, options: Load): Promise<void> {
  if (options.mode !== "put") await fillKeys(io, client, options);
  const nodes = new BenchNodes(io, client);
  await nodes.check();
  const clock = new SystemClock();
  const run: Run = {
    latency: createHistogram(),
    requestCount: 0,
    failedCount: 0,
    statuses: new Map(),
  };
  const startMs = clock.monotonicMs();
  await drive(io, { client, nodes, options, run, clock });
  const elapsedSeconds = (clock.monotonicMs() - startMs) / 1_000;
  await report(io, { options, run, elapsedSeconds });
  if (run.failedCount > 0) {
    const statuses = [...run.statuses].map(([status, count]) => `${count} × ${status}`).join(", ");
    throw new CliError("bench_failed", `Some requests failed: ${statuses}`);
  }
}

/** Keeps all connections busy until the time is over or all requests are sent. */
async function drive(
  io: CliIo,
  load: {
    readonly client: ServerCalls;
    readonly nodes: BenchNodes;
    readonly options: Load;
    readonly run: Run;
    readonly clock: SystemClock;
  },
): Promise<void> {
  const { client, nodes, options, run, clock } = load;
  const requestCountMax = options.requests ?? Infinity;
  const startMs = clock.monotonicMs();
  const lengthMs = options.requests === undefined
    ? (options.seconds ?? secondsDefault) * 1_000
    : Infinity;
  const isTimed = options.requests === undefined;
  using progress = new Progress(io, {
    unit: isTimed ? "ms" : "requests",
    total: isTimed ? lengthMs : requestCountMax,
  });
  let startedCount = 0;
  const work = (index: number) =>
    nodes.run(index, async (url, { watch, signal }) => {
      const next = requestMaker({ url, authorization: client.authorization }, options, index);
      const connection = await BenchConnection.open(new URL(url), client.ca);
      const abandon = () => {
        // The request in flight is replaced by one to another node.
        startedCount--;
        connection.close();
      };
      signal.addEventListener("abort", abandon);
      try {
        signal.throwIfAborted();
        while (startedCount < requestCountMax && clock.monotonicMs() - startMs < lengthMs) {
          startedCount++;
          const request = next();
          const sentMs = clock.monotonicMs();
          const status = await connection.send(request);
          watch.heard();
          const nowMs = clock.monotonicMs();
          run.latency.record(Math.max(1, Math.round((nowMs - sentMs) * 1_000)));
          run.requestCount++;
          if (status >= 300) {
            run.failedCount++;
            run.statuses.set(status, (run.statuses.get(status) ?? 0) + 1);
          }
          if (run.requestCount % 256 === 0) {
            progress.update(isTimed ? nowMs - startMs : run.requestCount);
          }
        }
      } finally {
        signal.removeEventListener("abort", abandon);
        connection.close();
      }
    });
  const outcomes = await Promise.allSettled(
    Array.from({ length: options.connections }, (_, index) => work(index)),
  );
  progress.stop();
  const failed = outcomes.find((outcome) => outcome.status === "rejected");
  if (failed !== undefined) {
    if (failed.reason instanceof CliError) throw failed.reason;
    const found = failed.reason instanceof Error ? failed.reason.message : String(failed.reason);
    throw new CliError("unreachable", `Connection failed: ${found}`);
  }
}

/** Returns a function that makes the bytes of the next request. */
function requestMaker(
  { url, authorization }: { readonly url: string; readonly authorization: string | undefined },
  options: Load,
  index: number,
): () => Uint8Array {
  const random = new SeededRandom(index + 1);
  const { host, pathname } = new URL(url);
  const base = pathname === "/" ? "" : pathname;
  const common = `host: ${host}\r\n` +
    (authorization === undefined ? "" : `authorization: ${authorization}\r\n`);
  const value = new Uint8Array(options.valueSize).fill(0x78);
  const put = () => {
    const head = encoder.encode(
      `PUT ${base}/v1/kv/${keyOf(options, random.below(options.keys))} HTTP/1.1\r\n${common}` +
        `content-type: application/octet-stream\r\ncontent-length: ${value.length}\r\n\r\n`,
    );
    const request = new Uint8Array(head.length + value.length);
    request.set(head);
    request.set(value, head.length);
    return request;
  };
  const get = () =>
    encoder.encode(
      `GET ${base}/v1/kv/${keyOf(options, random.below(options.keys))} HTTP/1.1\r\n${common}\r\n`,
    );
  const scan = () => {
    const start = keyOf(options, random.below(options.keys));
    return encoder.encode(
      `GET ${base}/v1/kv?prefix=${options.prefix}&start=${start}&limit=${scanLimit} HTTP/1.1\r\n` +
        `${common}accept: application/json\r\n\r\n`,
    );
  };
  if (options.mode === "put") return put;
  if (options.mode === "get") return get;
  return options.mode === "scan" ? scan : () => random.below(5) === 0 ? put() : get();
}

async function fillKeys(io: CliIo, client: ServerCalls, options: Load): Promise<void> {
  const valueBase64 = new Uint8Array(options.valueSize).fill(0x78).toBase64();
  using progress = new Progress(io, { unit: "keys", total: options.keys });
  // A batch stays well below the limit of a request.
  const room = Math.floor(16_777_216 / (valueBase64.length + 64));
  const batchSize = Math.max(1, Math.min(fillBatchSize, room));
  for (let start = 0; start < options.keys; start += batchSize) {
    const count = Math.min(batchSize, options.keys - start);
    const operations = Array.from({ length: count }, (_, offset) => ({
      op: "set",
      key: keyOf(options, start + offset),
      valueBase64,
    }));
    await client.json("/v1/batch", {
      method: "POST",
      headers: { "content-type": "application/json", "ankylo-timeout": "60s" },
      body: JSON.stringify({ operations }),
    });
    progress.update(start + count);
  }
}

function keyOf({ prefix }: Load, index: number): string {
  return prefix + String(index).padStart(8, "0");
}

async function report(
  io: CliIo,
  result: {
    readonly options: BenchOptions;
    readonly run: Run;
    readonly elapsedSeconds: number;
  },
): Promise<void> {
  const { options, run, elapsedSeconds } = result;
  const milliseconds = (micros: number) => micros / 1_000;
  const found = {
    mode: options.mode,
    connections: options.connections,
    seconds: Number(elapsedSeconds.toFixed(3)),
    requests: run.requestCount,
    failed: run.failedCount,
    requestsPerSecond: Math.round(run.requestCount / elapsedSeconds),
    p50Ms: milliseconds(run.latency.percentile(50)),
    p90Ms: milliseconds(run.latency.percentile(90)),
    p99Ms: milliseconds(run.latency.percentile(99)),
    maxMs: milliseconds(run.latency.max),
  };
  if (options.output === "json") return await printJson(io, found);
  await printPairs(
    io,
    Object.entries(found).map(([name, value]) =>
      typeof value === "number"
        ? [name, grouped(value, name.endsWith("Ms") || name === "seconds" ? 3 : 0)]
        : [name, value]
    ),
  );
}

const bufferSizeBytes = 65_536;
const headSizeBytesMax = 65_536;
const decoder = new TextDecoder("latin1");

/** A connection with one request at a time. */
export class BenchConnection {
  readonly #connection: Deno.Conn;
  readonly #buffer = new Uint8Array(bufferSizeBytes);
  #start = 0;
  #end = 0;
  #isClosed = false;

  private constructor(connection: Deno.Conn) {
    this.#connection = connection;
  }

  /** Connects to the host of a URL. @param ca PEM of an authority beside those of the system. */
  static async open(url: URL, ca?: string): Promise<BenchConnection> {
    const isTls = url.protocol === "https:";
    const hostname = url.hostname.replace(/^\[|\]$/g, "");
    const port = url.port === "" ? (isTls ? 443 : 80) : Number(url.port);
    const caCerts = ca === undefined ? [] : [ca];
    if (isTls) return new BenchConnection(await Deno.connectTls({ hostname, port, caCerts }));
    const connection = await Deno.connect({ hostname, port });
    connection.setNoDelay(true);
    return new BenchConnection(connection);
  }

  /**
   * Sends a request, head and body as they go over the wire, reads the answer, and returns its status.
   *
   * @throws {TypeError} if what comes back is not HTTP/1.1.
   */
  async send(request: Uint8Array): Promise<number> {
    for (let written = 0; written < request.length;) {
      written += await this.#connection.write(request.subarray(written));
    }
    const head = await this.#readHead();
    const status = Number(/^HTTP\/1\.1 (\d{3})/.exec(head)?.[1]);
    if (Number.isNaN(status)) throw new TypeError("Invalid response: not HTTP/1.1");
    const length = /\r\ncontent-length: *(\d+)/i.exec(head);
    if (length !== null) await this.#skip(Number(length[1]));
    else if (/\r\ntransfer-encoding: *chunked/i.test(head)) await this.#skipChunks();
    return status;
  }

  /** Ends the connection. */
  close(): void {
    if (!this.#isClosed) this.#connection.close();
    this.#isClosed = true;
  }

  async #readHead(): Promise<string> {
    let head = "";
    while (head.length < headSizeBytesMax) {
      const line = await this.#readLine();
      if (line === "") return head;
      head += line + "\r\n";
    }
    throw new TypeError(`Invalid response: headers exceed ${headSizeBytesMax} bytes`);
  }

  async #readLine(): Promise<string> {
    let line = "";
    for (;;) {
      const end = this.#buffer.subarray(0, this.#end).indexOf(0x0a, this.#start);
      if (end >= 0) {
        line += decoder.decode(this.#buffer.subarray(this.#start, end));
        this.#start = end + 1;
        return line.endsWith("\r") ? line.slice(0, -1) : line;
      }
      line += decoder.decode(this.#buffer.subarray(this.#start, this.#end));
      if (line.length > headSizeBytesMax) {
        throw new TypeError("Invalid response: line too long");
      }
      await this.#fill();
    }
  }

  async #skipChunks(): Promise<void> {
    for (;;) {
      const sizeBytes = parseInt(await this.#readLine(), 16);
      if (Number.isNaN(sizeBytes)) throw new TypeError("Invalid response: malformed chunk");
      await this.#skip(sizeBytes);
      await this.#readLine();
      if (sizeBytes === 0) return;
    }
  }

  async #skip(sizeBytes: number): Promise<void> {
    let left = sizeBytes;
    for (;;) {
      const step = Math.min(left, this.#end - this.#start);
      this.#start += step;
      left -= step;
      if (left === 0) return;
      await this.#fill();
    }
  }

  /** Reads more into the empty buffer. */
  async #fill(): Promise<void> {
    const count = await this.#connection.read(this.#buffer);
    if (count === null) throw new TypeError("Incomplete response: the connection was closed");
    this.#start = 0;
    this.#end = count;
  }
}
