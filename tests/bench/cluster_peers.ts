/**
 * The clusters that are compared, each on one machine.
 *
 * etcd acknowledges once a majority has synced, as we do.
 *
 * @module
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import { freePorts } from "../support/free_ports.ts";
import { cpuSeconds } from "./process_meter.ts";
import type { ClusterName } from "./protocols.ts";

/** The nodes of one system. */
export interface ClusterPeer {
  readonly name: ClusterName;
  /** The API ports of all nodes, that of the leader first. */
  ports(): Promise<number[]>;
  /** Kills the leader (`kill -9`). @returns What starts it again. */
  killLeader(): Promise<() => Promise<void>>;
  /** Returns the CPU time of all nodes, in seconds. */
  cpuSeconds(): number;
  output(): string;
  /** Ends all nodes. */
  remove(): Promise<void>;
}

const defaultNodeCount = 3;

/** Options of {@linkcode startCluster}. */
interface StartOptions {
  /** TLS for clients: the files of the certificate and its key, and a client that trusts it. */
  readonly tls?: { readonly cert: string; readonly key: string; readonly client: Deno.HttpClient };
  /** Set if `argumentsOf` turns on TLS between the nodes. */
  readonly hasPeerTls?: boolean;
  /** Ankylo's root token, if `argumentsOf` turns on access control. */
  readonly token?: string;
  readonly nodeCount?: number;
  /** Another checkout of Ankylo, whose server is started. */
  readonly sourceDirectory?: string;
  /** Of ours. */
  readonly shardCount?: number;
  /** More arguments of the server, by the node's index. */
  readonly argumentsOf?: (index: number) => readonly string[];
  /** Returns the port at which other nodes reach a peer port. */
  readonly proxyOf?: (port: number) => number;
}

/** Starts a cluster and resolves once it has a leader. */
export async function startCluster(
  name: ClusterName,
  directory: string,
  options: StartOptions = {},
): Promise<ClusterPeer> {
  Deno.mkdirSync(directory, { recursive: true });
  switch (name) {
    case "ankylo":
      return await ankyloCluster(directory, options);
    case "etcd":
      return await etcdCluster(directory, options);
  }
}

async function ankyloCluster(
  directory: string,
  { tls, ...options }: StartOptions,
): Promise<AnkyloCluster> {
  const processes = await ClusterProcesses.start({
    directory,
    nodeCount: defaultNodeCount,
    isDirect: true,
    ...options,
    ...tls && { arguments: ["--tls-cert", tls.cert, "--tls-key", tls.key], tlsClient: tls.client },
  });
  await processes.leader();
  return new AnkyloCluster(processes);
}

/** Ours. */
export class AnkyloCluster implements ClusterPeer {
  readonly name = "ankylo";
  readonly processes: ClusterProcesses;

  constructor(processes: ClusterProcesses) {
    this.processes = processes;
  }

  async ports(): Promise<number[]> {
    const leader = await this.processes.leader();
    const others = this.processes.nodes.filter((node) => node !== leader);
    return [leader, ...others].map(({ setting }) => setting.apiPort);
  }

  async killLeader(): Promise<() => Promise<void>> {
    const leader = await this.processes.leader();
    await leader.kill();
    return async () => {
      leader.start();
      await leader.whenReady();
    };
  }

  cpuSeconds(): number {
    return this.processes.running.reduce((sum, { pid }) => sum + cpuSeconds(pid), 0);
  }

  output(): string {
    return this.processes.nodes.flatMap(({ lines }) => lines.slice(-20)).join("\n");
  }

  remove(): Promise<void> {
    return this.processes.remove();
  }
}

/** A program that is started with its arguments, and again with the same. */
class Program {
  readonly port: number;
  readonly #command: string;
  readonly #arguments: readonly string[];
  #child: ChildProcess | undefined;

  constructor(port: number, command: string, given: readonly string[]) {
    this.port = port;
    this.#command = command;
    this.#arguments = given;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  start(): void {
    this.#child = spawn(this.#command, [...this.#arguments], { stdio: "ignore" });
  }

  async kill(): Promise<void> {
    const child = this.#child;
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return;
    const ended = once(child, "exit");
    child.kill("SIGKILL");
    await ended;
    this.#child = undefined;
  }
}

/** Programs of others: which of them leads is asked by `leads`. */
class ForeignCluster implements ClusterPeer {
  readonly name: ClusterName;
  readonly #programs: readonly Program[];
  readonly #directory: string;
  readonly #leads: (port: number) => Promise<boolean>;

  constructor(given: {
    name: ClusterName;
    programs: readonly Program[];
    directory: string;
    leads(port: number): Promise<boolean>;
  }) {
    this.name = given.name;
    this.#programs = given.programs;
    this.#directory = given.directory;
    this.#leads = given.leads;
  }

  async ports(): Promise<number[]> {
    const leader = await this.#leader();
    return [leader, ...this.#programs.filter((program) => program !== leader)]
      .map(({ port }) => port);
  }

  async killLeader(): Promise<() => Promise<void>> {
    const leader = await this.#leader();
    await leader.kill();
    return () => {
      leader.start();
      return connects(leader.port);
    };
  }

  cpuSeconds(): number {
    return this.#programs.reduce(
      (sum, { pid }) => pid === undefined ? sum : sum + cpuSeconds(pid),
      0,
    );
  }

  output(): string {
    return "";
  }

  async remove(): Promise<void> {
    for (const program of this.#programs) await program.kill();
    Deno.removeSync(this.#directory, { recursive: true });
  }

  async #leader(): Promise<Program> {
    for (let attempt = 0; attempt < 200; attempt++) {
      for (const program of this.#programs) {
        if (program.pid !== undefined && await this.#leads(program.port)) return program;
      }
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
    throw new Error(`Cannot find the leader of ${this.name}`);
  }
}

async function etcdCluster(
  directory: string,
  options: StartOptions,
): Promise<ClusterPeer> {
  const { nodeCount = defaultNodeCount, proxyOf = (port) => port, tls, argumentsOf } = options;
  const peerHost = `${options.hasPeerTls ? "https" : "http"}://127.0.0.1`;
  const ports = freePorts(2 * nodeCount);
  const peerOf = (index: number) => `${peerHost}:${ports[2 * index + 1]}`;
  const advertised = Array.from(
    { length: nodeCount },
    (_, index) => `${peerHost}:${proxyOf(ports[2 * index + 1])}`,
  );
  const list = advertised.map((url, index) => `e${index}=${url}`);
  const programs = Array.from({ length: nodeCount }, (_, index) => {
    const port = ports[2 * index];
    const client = `${tls ? "https" : "http"}://127.0.0.1:${port}`;
    return new Program(port, "etcd", [
      `--name=e${index}`,
      `--data-dir=${directory}/e${index}`,
      `--listen-client-urls=${client}`,
      `--advertise-client-urls=${client}`,
      `--listen-peer-urls=${peerOf(index)}`,
      `--initial-advertise-peer-urls=${advertised[index]}`,
      `--initial-cluster=${list.join(",")}`,
      "--quota-backend-bytes=8589934592",
      "--log-level=error",
      ...tls ? [`--cert-file=${tls.cert}`, `--key-file=${tls.key}`] : [],
      ...argumentsOf?.(index) ?? [],
    ]);
  });
  for (const program of programs) program.start();
  for (const { port } of programs) await connects(port);
  const leads = (port: number) => etcdLeads(port, tls?.client);
  return new ForeignCluster({ name: "etcd", programs, directory, leads });
}

async function etcdLeads(port: number, client?: Deno.HttpClient): Promise<boolean> {
  try {
    const scheme = client === undefined ? "http" : "https";
    const response = await fetch(`${scheme}://127.0.0.1:${port}/v3/maintenance/status`, {
      client,
      method: "POST",
      body: "{}",
      signal: AbortSignal.timeout(1_000),
    });
    const status = await response.json() as {
      leader?: string;
      header?: { member_id?: string };
    };
    return status.leader !== undefined && status.leader === status.header?.member_id;
  } catch {
    return false;
  }
}

const connectAttemptCount = 600;

async function connects(port: number): Promise<void> {
  for (let attempt = 0; attempt < connectAttemptCount; attempt++) {
    try {
      (await Deno.connect({ hostname: "127.0.0.1", port })).close();
      return;
    } catch {
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }
  throw new Error(`Cannot connect to port ${port}`);
}
