/**
 * A cluster of real processes on loopback, each node's peer port behind a relay that can be cut.
 *
 * The nodes know each other by the addresses of the relays, so a cut between two of them needs no
 * rights on the machine. With `machines` each node has an address of its own instead.
 *
 * @module
 */
import { freePorts } from "../support/free_ports.ts";
import type { Machines } from "./machines.ts";
import { NodeProcess } from "./node_process.ts";
import { Relay, type RelayCuts } from "./relay.ts";

/** Options of a cluster. */
export interface ClusterOptions {
  /** Folder for the data of all nodes. */
  readonly directory: string;
  readonly nodeCount: number;
  readonly shardCount?: number;
  /** Data threads of each node. */
  readonly threadCount?: number;
  /** More arguments of `ankylo serve`, for each. */
  readonly arguments?: readonly string[];
  /** The token for requests, if `arguments` turn on access control. */
  readonly token?: string;
  /** A client that trusts the nodes' certificate, if `arguments` turn on TLS. */
  readonly tlsClient?: Deno.HttpClient;
  /** Another checkout of the project, whose server is started. */
  readonly sourceDirectory?: string;
  /** Variables for nodes on loopback. */
  readonly environment?: Readonly<Record<string, string>>;
  /** More for one node, by its place from 0. */
  readonly argumentsOf?: (index: number) => readonly string[];
  /** The prefix of the command of a node on loopback. */
  readonly wrapperOf?: (index: number) => readonly string[];
  /** Without relays nodes speak to each other directly: for measuring. */
  readonly isDirect?: boolean;
  /** With `isDirect`, returns the port at which other nodes reach a peer port. */
  readonly proxyOf?: (port: number) => number;
  readonly machines?: Machines;
  /** Set if clocks and disks are to fail. */
  readonly hasShim?: boolean;
  /** Set if every node is to serve etcd's API. */
  readonly hasEtcd?: boolean;
}

/** Token and cluster secret: beyond loopback a node wants both. */
const secret = "only-for-the-machines-of-a-test";

/** The used part of the answer of `/v1/cluster`. */
export interface ClusterPicture {
  readonly dataLeader: string | null;
  readonly metaLeader: string | null;
  readonly shardLeaders: readonly (string | null)[];
  readonly members: readonly {
    readonly name: string;
    readonly nodeId: number;
    readonly threads?: readonly { readonly nodeId: number }[];
    readonly state: string;
    readonly alive: boolean;
    readonly lagEntries: number | null;
  }[];
}

/** A cluster of processes. */
export class ClusterProcesses {
  readonly nodes: NodeProcess[] = [];
  readonly #relays: Relay[] = [];
  readonly #places: { host: string; apiPort: number; peerPort: number; address: string }[] = [];
  readonly #options: ClusterOptions;
  /** The places of data threads and their nodes by their ids, as far as a picture has shown them. */
  readonly #threadPlaces = new Map<number, number>();
  readonly #retired = new Set<NodeProcess>();
  /** Connections that are cut, by the places of their nodes. */
  readonly cuts: RelayCuts = new Set();

  private constructor(options: ClusterOptions) {
    this.#options = options;
  }

  /** Starts all nodes and waits until each answers. */
  static async start(options: ClusterOptions): Promise<ClusterProcesses> {
    const cluster = new ClusterProcesses(options);
    const places = cluster.#places;
    while (places.length < options.nodeCount) await cluster.#addPlace();
    const list = places.map(({ address }, index) => `${nameOf(index)}=${address}`).join(",");
    // Earlier releases lack the flag.
    const wait = options.sourceDirectory === undefined ? ["--bootstrap-wait", "0s"] : [];
    for (const index of places.keys()) {
      cluster.#add(index, [
        "--cluster",
        list,
        ...wait,
        "--shards",
        String(options.shardCount ?? 1),
      ]);
    }
    try {
      for (const node of cluster.nodes) node.start();
      await Promise.all(cluster.nodes.map((node) => node.whenReady()));
      return cluster;
    } catch (error) {
      await cluster.remove();
      throw error;
    }
  }

  /** Adds a node that joins through another one, and starts it. */
  async join(through: NodeProcess, more: readonly string[] = []): Promise<NodeProcess> {
    const { address } = this.#places[this.nodes.indexOf(through)];
    const node = this.#add(await this.#addPlace(), ["--join", address, ...more]);
    node.start();
    await node.whenReady();
    return node;
  }

  get machines(): Machines | undefined {
    return this.#options.machines;
  }

  /** Cuts some ways, such as `1>3`, and mends all others. */
  async cut(ways: readonly string[]): Promise<void> {
    if (this.#options.threadCount) await Promise.all(this.running.map((one) => this.picture(one)));
    this.cuts.clear();
    for (const way of ways) this.cuts.add(way);
    await this.machines?.lose(ways, 100);
  }

  /** The nodes that belong to the cluster, running or not. */
  get active(): NodeProcess[] {
    return this.nodes.filter((node) => !this.#retired.has(node));
  }

  /** Ends a node that was removed: it is looked at no more. */
  async retire(node: NodeProcess): Promise<void> {
    this.#retired.add(node);
    await node.kill();
  }

  /** The nodes that run. */
  get running(): NodeProcess[] {
    return this.active.filter(({ state }) => state === "running");
  }

  /** Returns what a node says of the cluster; undefined where it does not answer. */
  async picture(node: NodeProcess): Promise<ClusterPicture | undefined> {
    try {
      const response = await node.ask("/v1/cluster", {
        signal: AbortSignal.timeout(2_000),
      });
      const body = await response.text();
      const picture: ClusterPicture | undefined = response.ok ? JSON.parse(body) : undefined;
      for (const { name, threads = [] } of picture?.members ?? []) {
        const place = this.nodes.findIndex(({ setting }) => setting.name === name);
        for (const { nodeId } of threads) this.#threadPlaces.set(nodeId, place);
      }
      return picture;
    } catch {
      return undefined;
    }
  }

  /**
   * Returns the node that leads the data, as its peers see it; waits for one. With several shards it is the one
   * that gives the versions.
   */
  async leader(timeoutMs = 20_000): Promise<NodeProcess> {
    const endMs = performance.now() + timeoutMs;
    while (performance.now() < endMs) {
      for (const node of this.running) {
        const picture = await this.picture(node);
        const name = picture?.shardLeaders.length === 1 ? picture.dataLeader : picture?.metaLeader;
        const found = this.running.find(({ setting }) => setting.name === name);
        if (found !== undefined) return found;
      }
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    throw new Error("Cannot find a leader");
  }

  /** Ends every process and removes what they left. */
  async remove(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
    for (const relay of this.#relays) relay.close();
    Deno.removeSync(this.#options.directory, { recursive: true });
  }

  /** Finds ports and an address for one more node. @returns Its place. */
  async #addPlace(): Promise<number> {
    const index = this.#places.length;
    const { machines, isDirect, proxyOf, threadCount = 1 } = this.#options;
    const [apiPort, peerPort] = machines === undefined
      ? freePorts(1 + threadCount)
      : [4_512, 4_513];
    const host = machines?.hostOf(index) ?? "127.0.0.1";
    // The threads of a node advertise ports in a row.
    const ports = machines || isDirect ? [] : threadCount === 1 ? [0] : freePorts(threadCount);
    const relays = ports.map((port, at) => {
      const places = this.#threadPlaces;
      return new Relay({ index, peerPort: peerPort + at, cuts: this.cuts, port, places });
    });
    this.#relays.push(...relays);
    const address = relays.at(0)?.address ?? `${host}:${proxyOf?.(peerPort) ?? peerPort}`;
    this.#places.push({ host, apiPort, peerPort, address });
    await machines?.add(index);
    return index;
  }

  #add(index: number, way: readonly string[]): NodeProcess {
    const { host, apiPort, peerPort, address } = this.#places[index];
    const { directory, machines, hasShim, hasEtcd, threadCount } = this.#options;
    const secretPath = `${directory}/secret`;
    const scheme = this.#options.tlsClient === undefined ? "http" : "https";
    if (machines !== undefined && index === 0) Deno.writeTextFileSync(secretPath, secret);
    const node = new NodeProcess({
      tlsClient: this.#options.tlsClient,
      name: nameOf(index),
      dataDirectory: `${directory}/${nameOf(index)}`,
      apiPort,
      peerPort,
      etcdPort: hasEtcd ? (machines ? 2_379 : freePorts(1)[0]) : undefined,
      hasShim,
      token: this.#options.token,
      sourceDirectory: this.#options.sourceDirectory,
      environment: this.#options.environment,
      wrapper: this.#options.wrapperOf?.(index),
      ...(machines && {
        token: secret,
        machine: {
          host,
          start: (args, lines) => machines.start(index, { args, lines, directory }),
        },
      }),
      arguments: [
        ...way,
        ...["--peer-advertise", address, "--advertise", `${scheme}://${host}:${apiPort}`],
        ...(machines ? ["--access-token", secret, "--cluster-secret-file", secretPath] : []),
        ...threadCount ? ["--data-threads", String(threadCount)] : [],
        ...this.#options.arguments ?? [],
        ...this.#options.argumentsOf?.(index) ?? [],
      ],
    });
    this.nodes.push(node);
    return node;
  }
}

/** Returns the name of the node at a place: `n1` is at 0. */
export function nameOf(index: number): string {
  return `n${index + 1}`;
}
