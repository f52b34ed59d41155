/**
 * Starts the setups that are compared, as processes.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { pathToFileURL } from "node:url";
import { previousRelease, sourceOf } from "../../compat/old_tests/history.ts";
import { certificates, hasOpenssl } from "../../support/certificates.ts";
import { freePorts } from "../../support/free_ports.ts";
import type { RunningProcess } from "../../support/running_process.ts";
import { launchServer, ServerProcess } from "../../support/server_process.ts";
import { type Declaration, declarationsOf } from "./declarations.ts";

/** The setups that are compared with a default node. */
export const setupNames = [
  "previous release",
  "four shards",
  "placed shards",
  "data threads",
  "HTTP workers",
  "follower",
  "router",
  "recommended HTTP/1.1",
  "recommended HTTP/2",
] as const;

/** The name of a setup. */
export type SetupName = typeof setupNames[number] | "default";

interface Endpoint {
  readonly url: string;
  readonly client: Deno.HttpClient;
  /** The application's token, which may write under `app/`. */
  readonly token?: string;
}

/** The token of administrative requests, in setups that have tokens. */
export const rootToken = "differential-root-token";

/** Returns whether this machine and this checkout have what a setup needs. */
export function isAvailable(name: SetupName): boolean {
  if (name === "previous release") return previousRelease() !== undefined;
  return hasOpenssl || !name.startsWith("recommended");
}

/** The processes of one setup. Disposal kills them and removes their data. */
export class Setup {
  readonly name: SetupName;
  endpoint!: Endpoint;
  declarations: readonly Declaration[] = [];
  /** The number of sequences that have been started on it. */
  runCount = 0;
  lastRun: Promise<unknown> = Promise.resolve();
  readonly #folder: string = Deno.makeTempDirSync({ prefix: "ankylo_differential_" });
  readonly #processes: RunningProcess[] = [];

  /** Flags that keep a busy machine from causing elections. */
  readonly #patient: readonly string[];

  private constructor(name: SetupName, electionTimeout: string) {
    this.#patient = ["--election-timeout", electionTimeout, "--clock-offset-max", "1m"];
    this.name = name;
  }

  /** @param electionTimeout A cluster takes up to twice as long to start. */
  static async start(name: SetupName, electionTimeout = "4s"): Promise<Setup> {
    const setup = new Setup(name, electionTimeout);
    try {
      const { url, client } = setup.endpoint = await setup.#start();
      const headers = { authorization: `Bearer ${rootToken}` };
      const response = await fetch(`${url}/openapi.json?all_media_types`, { client, headers });
      setup.declarations = declarationsOf(await response.text());
      return setup;
    } catch (error) {
      await setup[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** The last lines of each node's log. */
  get log(): string {
    return this.#processes.flatMap(({ lines }) => lines.slice(-5)).join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.endpoint?.client.close();
    for (const process of this.#processes) process.signal("SIGKILL");
    await Promise.all(this.#processes.map(({ ended }) => ended));
    Deno.removeSync(this.#folder, { recursive: true });
  }

  async #start(): Promise<Endpoint> {
    const plain = (url: string, options: Deno.CreateHttpClientOptions = {}): Endpoint => ({
      url,
      client: Deno.createHttpClient(options),
    });
    switch (this.name) {
      case "default":
        return plain(await this.#node([]));
      case "previous release": {
        const release = previousRelease();
        ok(release, "The Git history lacks the previous release");
        return plain(await this.#node([], sourceOf(release)));
      }
      case "four shards":
        return plain(await this.#node(["--shards", "4"]));
      case "placed shards":
        return plain((await this.#pair(["--shards", "4", "--replicas", "1"]))[0]);
      case "data threads":
        return plain(await this.#node(["--shards", "4", "--data-threads", "2", ...this.#patient]));
      case "HTTP workers":
        // With a connection for each request, consecutive requests reach different threads.
        return plain(await this.#node(["--http-workers-always", "--http-workers", "2"]), {
          poolMaxIdlePerHost: 0,
        });
      case "follower": {
        const [first, second] = await this.#pair([]);
        // A read waits for the election.
        await (await fetch(`${first}/v1/kv/a`, { headers: { "ankylo-timeout": "2m" } })).bytes();
        return plain((await fetch(`${first}/leader`, { method: "HEAD" })).ok ? second : first);
      }
      case "router": {
        const peer = `127.0.0.1:${freePorts(1)[0]}`;
        await this.#node(["--peer-listen", peer, ...this.#patient]);
        const flags = ["--name", "router", "--role", "router", "--join", peer, ...this.#patient];
        return plain(await this.#node(flags));
      }
      case "recommended HTTP/1.1":
        return await this.#recommended({ http2: false });
      case "recommended HTTP/2":
        return await this.#recommended({ http1: false });
    }
  }

  async #node(flags: readonly string[], sourceDirectory?: string): Promise<string> {
    // The default number of workers depends on the machine.
    const workers = flags.includes("--http-workers") ? [] : ["--http-workers", "0"];
    const process = launchServer({
      dataDirectory: `${this.#folder}/${this.#processes.length}`,
      arguments: [...flags, ...workers, "--log-level", "error"],
      denoFlags: ["-A"],
      sourceDirectory,
    });
    this.#processes.push(process);
    return (await ServerProcess.whenReady(process)).url;
  }

  #pair(flags: readonly string[]): Promise<string[]> {
    const peers = freePorts(2).map((port) => `127.0.0.1:${port}`);
    const members = peers.map((peer, at) => `node${at + 1}=${peer}`).join();
    return Promise.all(peers.map((peer, at) =>
      this.#node([
        ...["--name", `node${at + 1}`, "--peer-listen", peer, "--cluster", members],
        ...["--bootstrap-wait", "0s", ...this.#patient, ...flags],
      ])
    ));
  }

  async #recommended(protocols: Deno.CreateHttpClientOptions): Promise<Endpoint> {
    const folder = this.#folder;
    const { cert, key, ca } = await certificates("node", "IP:127.0.0.1");
    Deno.writeTextFileSync(`${folder}/cert`, cert);
    Deno.writeTextFileSync(`${folder}/key`, key, { mode: 0o600 });
    const url = await this.#node([
      ...["--tls-cert", `${folder}/cert`, "--tls-key", `${folder}/key`],
      ...["--access-token", rootToken, "--memory-limit", "1GiB"],
      ...["--archive", pathToFileURL(`${folder}/archive`).href],
    ]);
    const client = Deno.createHttpClient({ caCerts: [ca], ...protocols });
    const response = await fetch(`${url}/v1/admin/tokens`, {
      client,
      method: "POST",
      headers: {
        "authorization": `Bearer ${rootToken}`,
        "content-type": "application/json",
        "ankylo-timeout": "2m",
      },
      body: JSON.stringify({ name: "shop", rights: [{ prefix: "app/", can: "write" }] }),
    });
    const { token, detail } = await response.json();
    ok(token, detail);
    return { url, client, token };
  }
}
