/**
 * Single-node clusters in this process.
 *
 * @module
 */
import { createServer, readConfig, type Server } from "../../server/mod.ts";
import { DenoDisk, type Logger, silentLogger } from "../../storage/env/mod.ts";
import { smallNode } from "../server/cli/harness.ts";
import { Caller, rootToken, until } from "./caller.ts";

type Flags = Readonly<Record<string, string>>;

/** A disk that can report that it has no free space. */
class FillableDisk extends DenoDisk {
  isFull = false;

  override freeSpaceBytes(directory: string): number | undefined {
    return this.isFull ? 0 : super.freeSpaceBytes(directory);
  }
}

/** A running node. */
export interface TestNode {
  /** Calls it with the root token. */
  readonly root: Caller;
  /** Empty without the flag `etcdListen`. */
  readonly etcdUrl: string;
  readonly disk: { isFull: boolean };
  /** Its settings, with which another node can take its place. */
  readonly flags: Flags;
  stop(): Promise<void>;
}

/** Starts nodes in a temporary directory. Disposal stops them and removes it. */
export class Nodes {
  readonly #directory = Deno.makeTempDirSync({ prefix: "ankylo_conformance_" });
  readonly #servers = new Set<Server>();
  readonly #logger: Logger;
  #pathCount = 0;

  constructor({ logger = silentLogger }: { readonly logger?: Logger } = {}) {
    this.#logger = logger;
  }

  /** Returns an unused path. */
  newPath(): string {
    return `${this.#directory}/${++this.#pathCount}`;
  }

  /** Starts a node. If it has an archive, waits for the first backup. */
  async start(given: Flags = {}): Promise<TestNode> {
    const flags = {
      ...smallNode,
      dataDir: this.newPath(),
      listen: "127.0.0.1:0",
      accessToken: rootToken,
      ...given,
    };
    const disk = new FillableDisk();
    const config = readConfig({ flags });
    // A server with parts of its own starts no HTTP workers.
    const parts = given.httpWorkersAlways === "true" ? undefined : { disk, logger: this.#logger };
    const server = createServer({ config, parts });
    this.#servers.add(server);
    await server.start();
    const root = new Caller(server.url);
    if (given.archive !== undefined) {
      await until(async () => (await root.http("GET /v1/admin/archive")).archives[0]?.protected);
    }
    return { root, etcdUrl: server.etcdUrl, disk, flags, stop: () => this.#stop(server) };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of [...this.#servers].reverse()) await this.#stop(server);
    await Deno.remove(this.#directory, { recursive: true });
  }

  async #stop(server: Server): Promise<void> {
    this.#servers.delete(server);
    await server.stop();
  }
}
