/**
 * The members of a cluster as servers in this process, each with a token file of its own.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { runCli } from "../../../../server/cli/run.ts";
import { readConfig } from "../../../../server/config/config.ts";
import { createServer, type Server } from "../../../../server/mod.ts";
import type { ClusterProblem } from "../../../../server/api/routes/monitoring/overview_problems.ts";
import { groupDirectory, metaGroupId } from "../../../../sharding/cluster/directory/data_folder.ts";
import { ignoring, type Logger } from "../../../../storage/env/mod.ts";
import { freePorts } from "../../../support/free_ports.ts";

/** Settings by their names in a configuration file. */
export type Flags = Readonly<Record<string, unknown>>;

/** Waits for a condition. */
export async function until(isReached: () => boolean | Promise<boolean>): Promise<void> {
  for (let count = 0; !await isReached(); count++) {
    ok(count < 600, `Timed out: ${isReached}`);
    await setTimeout(50);
  }
}

/** Stops its servers and removes their files when it is disposed. */
export class LocalMembers {
  readonly folder: string = Deno.makeTempDirSync();
  /** All that the servers have logged. */
  readonly log: string[] = [];
  readonly #servers = new Map<string, Server>();
  readonly #addresses = new Map<string, string>();

  /** Writes a file, and returns its path. */
  file(name: string, text: string): string {
    Deno.writeTextFileSync(`${this.folder}/${name}`, text, { mode: 0o600 });
    return `${this.folder}/${name}`;
  }

  /** Returns the peer address of a node, which stays over restarts. */
  address(name: string): string {
    return this.#addresses.getOrInsertComputed(name, () => `127.0.0.1:${freePorts(1)[0]}`);
  }

  /** Returns the value of `--cluster`. */
  founders(names: readonly string[]): string {
    return names.map((name) => `${name}=${this.address(name)}`).join(",");
  }

  /** Writes the token file of a node, and has it reloaded if the node runs. Each secret is named `admin`. */
  async setTokens(name: string, secrets: readonly string[]): Promise<void> {
    this.file(`${name}.tokens`, secrets.map((secret) => `admin:${secret}\n`).join(""));
    await this.#servers.get(name)?.reload();
  }

  /** Starts or restarts a node with the tokens of `setTokens`, unless its flags say otherwise. */
  async start(name: string, own: Flags = {}): Promise<void> {
    await this.stop(name);
    const flags = {
      name,
      dataDir: `${this.folder}/${name}`,
      listen: "127.0.0.1:0",
      peerListen: this.address(name),
      bootstrapWait: "0s",
      accessTokenFile: `${this.folder}/${name}.tokens`,
      clusterSecretFile: this.file("secret", "the secret of the cluster"),
      ...own,
    };
    const logger: Logger = { log: (...line) => void this.log.push(JSON.stringify(line)) };
    const hasThreads = "dataThreads" in own || "httpWorkers" in own;
    const server = createServer({
      config: readConfig({ flags: { logLevel: "error", ...flags } }),
      parts: hasThreads ? undefined : { logger },
    });
    this.#servers.set(name, server);
    await server.start();
  }

  async stop(name: string): Promise<void> {
    await this.#servers.get(name)?.stop();
    this.#servers.delete(name);
  }

  /** Sends a request such as `PUT kv/a`. */
  async send(
    name: string,
    request: string,
    token?: string,
  ): Promise<{ readonly status: number; readonly text: string }> {
    const [method, path] = request.split(" ");
    const server = this.#servers.get(name);
    ok(server !== undefined, `${name} is running`);
    const headers = new Headers(token === undefined ? {} : { authorization: `Bearer ${token}` });
    const body = method === "PUT" ? "1" : undefined;
    const sent = new Request(`${server.url}/v1/${path}`, { method, headers, body });
    // Only a socket leads to HTTP workers.
    const response = await (server.url.startsWith("http:") ? fetch(sent) : server.fetch(sent));
    return { status: response.status, text: await response.text() };
  }

  /** Runs `ankylo`, against a node if one is named, and returns its output. Only a status may fail. */
  async command(name: string | undefined, words: string[], token?: string): Promise<string> {
    const environment = { ANKYLO_URL: name && this.#servers.get(name)?.url, ANKYLO_TOKEN: token };
    let text = "";
    const code = await runCli(words, {
      environment: (variable) => Reflect.get(environment, variable),
      stdin: ReadableStream.from([]),
      write: (chunk) => Promise.resolve(void (text += chunk)),
      writeError: (chunk) => void (text += chunk),
      progressStream: { write: () => true },
      isInputTerminal: false,
      isOutputTerminal: false,
      isErrorTerminal: false,
      confirm: () => false,
    });
    ok(code === 0 || words[0] === "status", text);
    return text;
  }

  /** Returns the status of a write. */
  async write(name: string, token?: string): Promise<number> {
    return (await this.send(name, "PUT kv/a", token)).status;
  }

  /** Returns the details of the problems with settings and root tokens. */
  async problems(name: string, token?: string): Promise<string[]> {
    const { problems } = JSON.parse((await this.send(name, "GET overview", token)).text);
    return (problems as ClusterProblem[])
      .filter(({ code }) => code === "settings_differ" || code === "root_token_retired")
      .map(({ detail }) => detail);
  }

  /** Returns the file with the meta state of a node, or nothing before it exists. */
  storedState(name: string): string {
    const path = `${groupDirectory(`${this.folder}/${name}`, metaGroupId)}/STATE`;
    return ignoring(Deno.errors.NotFound, () => Deno.readTextFileSync(path)) ?? "";
  }

  /** Waits until some nodes have stored a report of each. */
  reported(names: readonly string[]): Promise<void> {
    return until(() =>
      names.every((name) => this.storedState(name).split('"queryPlus"').length > names.length)
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#servers.keys()].map((name) => this.stop(name)));
    Deno.removeSync(this.folder, { recursive: true });
  }
}
