/**
 * A real node whose stored settings a test changes, and the requests with which it observes the effects.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { createServer, readConfig, type Server } from "../../../server/mod.ts";
import { cliAt, smallNode } from "../cli/harness.ts";

export type Flags = Readonly<Record<string, unknown>>;

const waitMsMax = 60_000;

/** Waits until a condition holds. */
export async function until(isSo: () => Promise<boolean>): Promise<void> {
  const endMs = performance.now() + waitMsMax;
  while (!await isSo()) {
    ok(performance.now() < endMs, `Timed out: ${isSo}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

/** A node in this process, on a temporary directory. */
export class RunningNode implements AsyncDisposable {
  readonly folder: string = Deno.makeTempDirSync({ prefix: "ankylo_settings_" });
  readonly server: Server;

  /** @param flags A function receives the temporary directory. */
  constructor(flags: Flags | ((folder: string) => Flags)) {
    const given = typeof flags === "function" ? flags(this.folder) : flags;
    const defaults = { dataDir: `${this.folder}/data`, listen: "127.0.0.1:0", logLevel: "error" };
    const config = readConfig({ flags: { ...defaults, ...smallNode, httpWorkers: "0", ...given } });
    this.server = createServer({ config });
  }

  static async start(flags: ConstructorParameters<typeof RunningNode>[0]): Promise<RunningNode> {
    const node = new RunningNode(flags);
    await node.server.start();
    return node;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.server.stop();
    Deno.removeSync(this.folder, { recursive: true });
  }

  /** Runs a command that must succeed, and returns both of its outputs. */
  async run(words: string): Promise<string> {
    const { exitCode, stdout, stderr } = await cliAt(this.server.url, words.split(" "));
    equal(exitCode, 0, stderr);
    return stderr + stdout;
  }

  /** Sends bytes as they are, and anything else as JSON. */
  async call(
    method: string,
    path: string,
    body?: unknown,
  ): Promise<{ readonly status: number; readonly text: string }> {
    const isBytes = body instanceof Uint8Array;
    const response = await fetch(this.server.url + path, {
      method,
      headers: { "content-type": isBytes ? "application/octet-stream" : "application/json" },
      body: isBytes ? body as Uint8Array<ArrayBuffer> : JSON.stringify(body),
    });
    return { status: response.status, text: await response.text() };
  }

  async status(method: string, path: string, body?: unknown): Promise<number> {
    return (await this.call(method, path, body)).status;
  }

  /** Returns the versionstamp. */
  async put(key: string, body: unknown): Promise<string> {
    const { status, text } = await this.call("PUT", `/v1/kv/${key}`, body);
    ok(status < 300, text);
    return JSON.parse(text).versionstamp;
  }

  /** Writes incompressible values of 16 KiB under `PREFIX/0` and so on. */
  async fill(prefix: string, count: number): Promise<void> {
    for (let at = 0; at < count; at++) {
      await this.put(`${prefix}/${at}`, crypto.getRandomValues(new Uint8Array(16_384)));
    }
  }

  /** Overwrites a key, and returns the path that reads its old version. */
  async overwrite(key: string): Promise<string> {
    const versionstamp = await this.put(key, 1);
    await this.put(key, 2);
    return `/v1/kv/${key}?at=${versionstamp}`;
  }

  /** Keeps writing to a key's shard until an old version of that key is discarded. */
  async untilDiscarded(key: string, path: string): Promise<void> {
    await until(async () => (await this.put(key, 3), await this.status("GET", path) === 410));
  }

  /** Returns the sum of a metric over its labels. */
  async metric(name: string): Promise<number> {
    const { text } = await this.call("GET", "/metrics");
    const samples = [...text.matchAll(new RegExp(`^ankylo_${name}(?:{.*})? (\\S+)$`, "gm"))];
    ok(samples.length > 0, `There is no metric ${name}`);
    return samples.reduce((sum, [, value]) => sum + Number(value), 0);
  }

  async untilEvent(pattern: RegExp): Promise<void> {
    await until(async () => pattern.test((await this.call("GET", "/v1/events")).text));
  }

  /** Sends a GET request on a connection of its own, and reads only the start of the response. */
  async stall(path: string, accept: string): Promise<Deno.Conn> {
    const { hostname, port, host } = new URL(this.server.url);
    const connection = await Deno.connect({ hostname, port: Number(port) });
    const request = `GET ${path} HTTP/1.1\r\nhost: ${host}\r\naccept: ${accept}\r\n\r\n`;
    await connection.write(new TextEncoder().encode(request));
    const start = new Uint8Array(12);
    await connection.read(start);
    equal(new TextDecoder().decode(start), "HTTP/1.1 200");
    return connection;
  }
}
