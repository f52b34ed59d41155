/**
 * `ankylo cluster`: runs several nodes on this machine, to try out a cluster.
 *
 * Each node is a process, so that users can kill one and watch the others go on. No node is restarted. A
 * signal stops all of them.
 *
 * @module
 */
import type { Command } from "commander";
import { fileURLToPath } from "node:url";
import { ignoring, SystemClock } from "../../../storage/env/mod.ts";
import { CliError } from "../support/cli_error.ts";
import { type CliIo, givenPath } from "../cli_io.ts";
import { readLines } from "../support/read_lines.ts";
import type { LocalSetup } from "../setup/local_cluster.ts";
import { shellWord } from "../support/output.ts";
import { onSignals } from "../support/signals.ts";
import { wholeNumber, withExamples } from "../support/verb_options.ts";
import { runtimeFlags } from "../../config/runtime_flags.ts";
import { settingBounds, settingDefault } from "../../config/settings.ts";
import { defaultPort } from "../../config/values.ts";

interface ClusterOptions {
  readonly nodes: number;
  readonly shards?: number;
  readonly dataThreads: number;
  readonly basePort: number;
  readonly dataDir: string;
  readonly secure?: boolean;
}

/** Distance between the ports of two nodes. */
const portStep = 10;
const signalMsMax = 100;
const main = fileURLToPath(new URL("../../main.ts", import.meta.url));

interface LocalNode {
  readonly name: string;
  readonly url: string;
  readonly child: Deno.ChildProcess;
  /** Resolves once the node is ready. Rejects if it ends first. */
  readonly ready: Promise<void>;
}

export function defineCluster(command: Command, io: CliIo): void {
  command
    .option("--nodes <n>", "number of nodes", wholeNumber(1, 9), 3)
    .option(
      "--shards <n>",
      `number of shards of a new cluster (default ${settingDefault("shards")})`,
      wholeNumber(...settingBounds("shards")),
    )
    .option(
      "--data-threads <n>",
      "data threads per node",
      wholeNumber(1, portStep - 1),
      settingDefault("dataThreads"),
    )
    .option(
      "--base-port <port>",
      "API port of the first node; each further node adds 10, and a peer port is the " +
        "API port + 1",
      wholeNumber(
        1,
        65_000,
      ),
      defaultPort,
    )
    .option("--data-dir <dir>", "parent of the nodes' data directories", "./data-cluster")
    .option("--secure", "use TLS, an access token and a cluster secret, as `gen cluster` does");
  withExamples(command, [
    "cluster",
    "cluster --secure",
    "cluster --nodes 5 --shards 4 --base-port 5000",
  ]);
  command.action((options: ClusterOptions) => runCluster(io, options));
}

async function runCluster(io: CliIo, options: ClusterOptions): Promise<void> {
  checkPorts(options);
  const ports = apiPorts(options);
  let setup: LocalSetup | undefined;
  if (options.secure) {
    const { setUpLocalCluster } = await import("../setup/local_cluster.ts");
    setup = await setUpLocalCluster(givenPath(io, options.dataDir), ports);
  }
  const nodes = ports.map((_, index) => startNode(io, options, { index, setup }));
  const stopped = stopOnSignal(nodes);
  const ended = Promise.all(nodes.map(({ child }) => child.status));
  try {
    const isReady = await Promise.race([
      Promise.all(nodes.map(({ ready }) => ready)).then(() => true),
      stopped.asked.then(() => false),
    ]);
    if (isReady) await io.write(`ready\n\n${hints(io, nodes, { setup })}`);
    await Promise.all(nodes.map((node) => tellEnd(io, node, stopped)));
    if (!stopped.isAsked()) {
      throw new CliError("node_failed", "All nodes have exited");
    }
  } catch (error) {
    stopAll(nodes);
    await ended;
    throw error;
  } finally {
    stopped.release();
  }
}

function apiPorts({ nodes, basePort }: ClusterOptions): number[] {
  return Array.from({ length: nodes }, (_, index) => basePort + index * portStep);
}

/**
 * Checks that all ports are free. The new nodes would take another node on one of them for a first member, and
 * join its cluster for good.
 */
function checkPorts(options: ClusterOptions): void {
  const { dataThreads } = options;
  const portsFrom = (port: number) => Array.from({ length: 1 + dataThreads }, (_, at) => port + at);
  for (const port of apiPorts(options).flatMap(portsFrom)) {
    try {
      Deno.listen({ hostname: "127.0.0.1", port }).close();
    } catch (error) {
      if (!(error instanceof Deno.errors.AddrInUse)) throw error;
      const found = "the port is in use; free it or choose another --base-port";
      throw new CliError("cannot_start", `Cannot listen on 127.0.0.1:${port}: ${found}`);
    }
  }
}

function startNode(
  io: CliIo,
  options: ClusterOptions,
  { index, setup }: { readonly index: number; readonly setup?: LocalSetup },
): LocalNode {
  const name = `node${index + 1}`;
  const port = options.basePort + index * portStep;
  const peers = Array.from(
    { length: options.nodes },
    (_, other) => `node${other + 1}=127.0.0.1:${options.basePort + other * portStep + 1}`,
  );
  const child = new Deno.Command(Deno.execPath(), {
    args: [
      ...["run", ...runtimeFlags(main), "-A", main, "serve"],
      ...["--name", name, "--listen", `127.0.0.1:${port}`, "--log-level", "warn"],
      ...["--data-dir", `${givenPath(io, options.dataDir)}/${name}`],
      ...(setup ? ["--config", setup.configPaths[index]] : ["--cluster", peers.join(",")]),
      ...["--data-threads", String(options.dataThreads)],
      // A cluster that exists keeps its own.
      ...(options.shards === undefined ? [] : ["--shards", String(options.shards)]),
    ],
    stdin: "null",
    stdout: "piped",
    stderr: "inherit",
  }).spawn();
  const url = `${setup ? "https" : "http"}://127.0.0.1:${port}`;
  return { name, url, child, ready: whenReady(name, child) };
}

async function whenReady(name: string, child: Deno.ChildProcess): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>();
  const read = async () => {
    for await (const line of readLines(child.stdout)) if (/^ready\b/.test(line)) resolve();
    reject(new CliError("node_failed", `${name} exited during startup`));
  };
  read().catch(reject);
  await promise;
}

/** Waits for the end of a node, and reports it unless the user has stopped the cluster. */
async function tellEnd(io: CliIo, { name, child }: LocalNode, stopped: Stopping): Promise<void> {
  const { code, signal } = await child.status;
  // The terminal sends a signal to all processes at once, and this one may notice it later.
  await new SystemClock().sleep(signalMsMax);
  if (stopped.isAsked()) return;
  const how = signal === null ? `with code ${code}` : `on ${signal}`;
  await io.write(
    `\n${name} exited ${how}. Other nodes keep running. To restart it, press Ctrl-C ` +
      "and run this again.\n",
  );
}

interface Stopping {
  readonly asked: Promise<void>;
  isAsked(): boolean;
  release(): void;
}

/** Passes SIGINT and SIGTERM on, once. */
function stopOnSignal(nodes: readonly LocalNode[]): Stopping {
  const { promise, resolve } = Promise.withResolvers<void>();
  let isAsked = false;
  const stop = () => {
    isAsked = true;
    resolve();
    stopAll(nodes);
  };
  const listeners = onSignals(["SIGINT", "SIGTERM"], stop);
  return { asked: promise, isAsked: () => isAsked, release: () => listeners[Symbol.dispose]() };
}

function stopAll(nodes: readonly LocalNode[]): void {
  for (const { child, ready } of nodes) {
    // The error of a node that was never ready is reported already.
    ready.catch(() => {});
    // This throws if the process has already ended.
    ignoring(TypeError, () => child.kill("SIGTERM"));
  }
}

function hints(
  io: CliIo,
  nodes: readonly LocalNode[],
  { setup }: { readonly setup?: LocalSetup },
): string {
  // Only the tasks set it.
  const ankylo = io.environment("ANKYLO_CALLER_FOLDER") === undefined
    ? "ankylo"
    : "deno task ankylo";
  // On Windows, curl otherwise refuses a certificate that names no revocation list.
  const trust = Deno.build.os === "windows" ? "--ssl-revoke-best-effort --cacert" : "--cacert";
  const curl = setup ? `curl ${trust} "$ANKYLO_TLS_CA" --oauth2-bearer "$ANKYLO_TOKEN"` : "curl";
  const first = nodes[0].url;
  const last = nodes[nodes.length - 1].url;
  return [
    ...nodes.map(({ name, url, child }) => `${name}  ${url}  process ${child.pid}`),
    "",
    "Any node accepts any request:",
    "",
    ...(setup ? [`  . ${shellWord(setup.clientPath)}`] : []),
    `  ${curl} -X PUT ${first}/v1/kv/greeting -d hello`,
    `  ${curl} ${last}/v1/kv/greeting`,
    `  ${ankylo} members --url ${first}`,
    `  ${ankylo} transfer --url ${first}`,
    `  ${ankylo} events --url ${first}`,
    "",
    "To see an election, kill one process and keep writing. Ctrl-C stops all nodes.",
    "",
  ].join("\n");
}
