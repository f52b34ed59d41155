/**
 * The installed package, and clusters in the recommended setup: TLS, tokens and a memory limit for each node.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { existsSync, readdirSync, statSync } from "node:fs";
import { connect } from "../../../client/mod.ts";
import { pack } from "../../../deploy/pack.ts";
import { Programs } from "../../../deploy/release/programs.ts";
import { freePorts } from "../../support/free_ports.ts";
import { MemoryCgroup } from "../../support/memory_cgroup.ts";
import { comes } from "../ankylo_node.ts";

const startMsMax = 3_600_000;

/** Packs this checkout, and installs it into a folder. Returns the path of the command. */
export async function install(folder: string): Promise<string> {
  ok(MemoryCgroup.isAvailable(), "Cannot create a memory cgroup: run this as root on Linux");
  Deno.writeTextFileSync(`${folder}/package.json`, '{ "type": "module" }');
  const programs = new Programs({ cwd: folder, env: Deno.env.toObject(), report() {} });
  await programs.run(["npm", "install", "--no-audit", "--prefer-offline", await pack(folder)]);
  return `${folder}/node_modules/.bin/ankylo`;
}

/** Returns the size of the files below a folder, which may be changing. Hard links count once. */
export function folderSizeBytes(folder: string, seen: Set<number> = new Set()): number {
  const status = statSync(folder, { throwIfNoEntry: false });
  if (status === undefined || seen.has(status.ino)) return 0;
  seen.add(status.ino);
  if (!status.isDirectory()) return status.size;
  try {
    return readdirSync(folder)
      .reduce((sum, name) => sum + folderSizeBytes(`${folder}/${name}`, seen), 0);
  } catch (error) {
    if ((error as { code?: string }).code === "ENOENT") return 0;
    throw error;
  }
}

/** Options of an {@linkcode InstalledCluster}. */
export interface ClusterOptions {
  readonly command: string;
  readonly folder: string;
  readonly memoryLimitBytes: number;
  readonly archive?: string;
  readonly serveArguments?: readonly string[];
}

/** A cluster that `ankylo gen cluster` has set up. Disposing stops its nodes. */
export class InstalledCluster implements AsyncDisposable {
  readonly nodes: InstalledNode[] = [];
  readonly options: ClusterOptions;
  readonly #commandCgroups = new Set<MemoryCgroup>();
  #http: Deno.HttpClient | undefined;

  constructor(options: ClusterOptions) {
    this.options = options;
  }

  get caPath(): string {
    return `${this.options.folder}/ca.pem`;
  }

  /** The cgroups of its nodes and of the commands that are running. */
  get cgroups(): MemoryCgroup[] {
    return [...this.nodes.map(({ cgroup }) => cgroup), ...this.#commandCgroups];
  }

  get #rootToken(): string {
    const path = `${this.options.folder}/client.env`;
    const variables = existsSync(path) ? Deno.readTextFileSync(path) : "";
    return /ANKYLO_TOKEN=(\w+)/.exec(variables)?.[1] ?? "";
  }

  /** A `fetch` that trusts the cluster's CA. */
  readonly fetch: typeof fetch = (url, init) => {
    const caCerts = (): string[] => [Deno.readTextFileSync(this.caPath)];
    this.#http ??= Deno.createHttpClient({ caCerts: caCerts(), http2: false });
    return fetch(url, { ...init, client: this.#http });
  };

  /** Writes the settings of further nodes, without starting them. */
  async addNodes(count: number): Promise<InstalledNode[]> {
    const { folder, archive } = this.options;
    for (let added = 0; added < count; added++) {
      this.nodes.push(new InstalledNode(this, `node${this.nodes.length + 1}`));
    }
    const hosts = this.nodes.map(({ url }) => new URL(url).host);
    const archiving = archive === undefined ? [] : ["--archive", archive];
    await this.run(["gen", "cluster", ...hosts, ...archiving, "--dir", folder]);
    return this.nodes.slice(-count);
  }

  /** Returns a client of the first node. */
  connect(token: string = this.#rootToken): ReturnType<typeof connect> {
    return connect(this.nodes[0].url, { token, fetch: this.fetch });
  }

  /** Returns the secret of a new token that may write under the prefixes. */
  async createToken(name: string, prefixes: readonly string[]): Promise<string> {
    const permissions = prefixes.flatMap((prefix) => ["--write", prefix]);
    return (await this.run(["token", "create", name, ...permissions])).trim();
  }

  /** Runs a command as the administrator, under the memory limit of a node. Shows its progress, and returns its output. */
  async run(words: readonly string[], input?: Iterable<Uint8Array>): Promise<string> {
    using cgroup = new MemoryCgroup(this.options.memoryLimitBytes);
    const [program, ...args] = [...cgroup.wrapper, this.options.command, ...words];
    const env = {
      ANKYLO_URL: this.nodes[0].url,
      ANKYLO_TLS_CA: this.caPath,
      ANKYLO_TOKEN: this.#rootToken,
    };
    const stdin = input === undefined ? "null" : "piped";
    const child = new Deno.Command(program, { args, env, stdin, stdout: "piped" }).spawn();
    this.#commandCgroups.add(cgroup);
    const [output, { code }] = await Promise.all([
      new Response(child.stdout).text(),
      child.status,
      input && ReadableStream.from(input).pipeTo(child.stdin),
    ]).finally(() => this.#commandCgroups.delete(cgroup));
    equal(code, 0, `ankylo ${words.join(" ")} exited with ${code}\n${output}`);
    return output;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#http?.close();
    await Promise.all(this.nodes.map((node) => node[Symbol.asyncDispose]()));
  }
}

/** One node in its own cgroup. Its log is `NAME.log` in the cluster's folder. */
export class InstalledNode implements AsyncDisposable {
  readonly name: string;
  readonly url: string;
  readonly dataDirectory: string;
  readonly cgroup: MemoryCgroup;
  readonly #cluster: InstalledCluster;
  #child: Deno.ChildProcess | undefined;

  constructor(cluster: InstalledCluster, name: string, url?: string) {
    this.url = url ?? `https://127.0.0.1:${freePorts(10)[0]}`;
    this.#cluster = cluster;
    this.name = name;
    this.dataDirectory = `${cluster.options.folder}/${name}-data`;
    this.cgroup = new MemoryCgroup(cluster.options.memoryLimitBytes);
  }

  /** The ID of its process. @throws if that has ended. */
  get pid(): number {
    ok(this.#child, `${this.name} is not running: see its log in ${this.#cluster.options.folder}`);
    return this.#child.pid;
  }

  /** Resolves once the node is ready. */
  async start(): Promise<void> {
    const { command, folder, serveArguments = [] } = this.#cluster.options;
    const logging = ["-c", 'exec "$@" >>"$0" 2>&1', `${folder}/${this.name}.log`];
    const serve = [command, "serve", "--config", `${folder}/${this.name}/ankylo.json`];
    serve.push("--data-dir", this.dataDirectory, ...serveArguments);
    const args = [...logging, ...this.cgroup.wrapper, ...serve];
    this.#child = new Deno.Command("sh", { args, stdin: "null" }).spawn();
    void this.#child.status.then(() => this.#child = undefined);
    ok(await comes(() => this.#isReady(), startMsMax), `${this.name} did not become ready`);
  }

  async stop(signal: Deno.Signal): Promise<void> {
    this.#child?.kill(signal);
    await this.#child?.status;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop("SIGKILL");
    this.cgroup[Symbol.dispose]();
  }

  async #isReady(): Promise<boolean> {
    ok(this.pid);
    const response = await this.#cluster.fetch(`${this.url}/readyz`).catch(() => undefined);
    await response?.body?.cancel();
    return response?.ok === true;
  }
}
