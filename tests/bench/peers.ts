/**
 * The servers that are compared, each started on a free port with an empty folder.
 *
 * etcd and Redis are Debian's; where one is not installed it is left out and the report says so.
 * Each answers a write only once it is synced: etcd always, Redis with `appendfsync always`.
 *
 * @module
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync } from "node:fs";
import { freePorts } from "../support/free_ports.ts";
import { ServerProcess, type ServerProcessOptions } from "../support/server_process.ts";
import { type Credentials, userName } from "./credentials.ts";
import type { PeerName, StoreName } from "./protocols.ts";

/** A server under load. */
export interface Peer {
  readonly name: PeerName;
  readonly port: number;
  readonly pid: number;
  /** Returns the last output, for error messages. */
  output(): string;
  /** Ends it as `kill -9` does. */
  kill(): Promise<void>;
}

/** Programs that are not Deno. */
const programs: Record<PeerName, string | undefined> = {
  ankylo: undefined,
  bare: undefined,
  etcd: "etcd",
  redis: "redis-server",
  postgres: postgresProgram("postgres"),
};

/** Returns the path of a program of the newest PostgreSQL. Debian keeps them off the PATH. */
export function postgresProgram(name: string): string {
  const folder = "/usr/lib/postgresql";
  const versions = existsSync(folder) ? readdirSync(folder).map(Number) : [];
  return `${folder}/${Math.max(0, ...versions)}/bin/${name}`;
}

/** Tells whether a server can be started here. */
export function isInstalled(name: PeerName): boolean {
  const program = programs[name];
  if (program === undefined) return true;
  if (program.startsWith("/")) return existsSync(program);
  return programPath(program) !== undefined;
}

/** Looks for a program on the PATH. */
export function programPath(program: string): string | undefined {
  return (Deno.env.get("PATH") ?? "").split(":").map((folder) => `${folder}/${program}`).find(
    (path) => {
      try {
        return Deno.statSync(path).isFile;
      } catch {
        return false;
      }
    },
  );
}

/**
 * Starts a server and resolves once it takes connections.
 *
 * @param options.arguments More arguments of `ankylo serve`.
 * @param options.credentials Turns on TLS and authentication in Redis.
 */
export async function startPeer(
  name: StoreName,
  dataDirectory: string,
  options: Omit<ServerProcessOptions, "dataDirectory"> & { credentials?: Credentials } = {},
): Promise<Peer> {
  if (name === "ankylo") {
    const server = await ServerProcess.start({ ...options, dataDirectory });
    return {
      name,
      port: server.port,
      pid: server.pid,
      output: () => server.output,
      kill: () => server.kill(),
    };
  }
  Deno.mkdirSync(dataDirectory, { recursive: true });
  const [port] = freePorts(1);
  const child = spawn(
    programs[name] ?? name,
    name === "etcd"
      ? etcdArguments(port, dataDirectory)
      : redisArguments(port, dataDirectory, options.credentials),
    { stdio: "ignore" },
  );
  return await peerOf(child, { name, port });
}

/** Resolves once a server that has just been started takes connections. */
export async function peerOf(
  child: ChildProcess,
  { name, port }: Pick<Peer, "name" | "port">,
): Promise<Peer> {
  const ended = once(child, "exit");
  await answers(child, port);
  return {
    name,
    port,
    pid: child.pid ?? 0,
    output: () => "",
    async kill() {
      // So it ends its other processes, and gives its shared memory back.
      child.kill(name === "postgres" ? "SIGQUIT" : "SIGKILL");
      await ended;
    },
  };
}

function etcdArguments(port: number, dataDirectory: string): string[] {
  const client = `http://127.0.0.1:${port}`;
  const peer = `http://127.0.0.1:${freePorts(1)[0]}`;
  return [
    `--data-dir=${dataDirectory}`,
    `--listen-client-urls=${client}`,
    `--advertise-client-urls=${client}`,
    `--listen-peer-urls=${peer}`,
    `--initial-advertise-peer-urls=${peer}`,
    `--initial-cluster=default=${peer}`,
    // Its default of 2 GiB is reached by a few repetitions.
    "--quota-backend-bytes=8589934592",
    "--log-level=error",
  ];
}

function redisArguments(port: number, dataDirectory: string, credentials?: Credentials): string[] {
  const common = [
    ...["--bind", "127.0.0.1", "--dir", dataDirectory],
    ...["--appendonly", "yes", "--appendfsync", "always", "--save", ""],
  ];
  if (credentials === undefined) return [...common, "--port", `${port}`];
  const { cert, key, password } = credentials;
  return [
    ...[...common, "--port", "0", "--tls-port", `${port}`, "--tls-auth-clients", "no"],
    ...["--tls-cert-file", cert, "--tls-key-file", key, "--user", "default", "off"],
    ...["--user", userName, "on", `>${password}`, "~bench*", "+@all"],
  ];
}

const startAttemptCount = 600;

async function answers(child: ChildProcess, port: number): Promise<void> {
  for (let attempt = 0; attempt < startAttemptCount; attempt++) {
    if (child.exitCode !== null) throw new Error(`Cannot start ${child.spawnfile}: it exited`);
    try {
      (await Deno.connect({ hostname: "127.0.0.1", port })).close();
      return;
    } catch {
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }
  throw new Error(`Cannot connect to ${child.spawnfile}: port ${port} stays closed`);
}
