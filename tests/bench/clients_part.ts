/**
 * Measures what an application gets from a client library, on one node with synced writes, TLS and authentication.
 *
 * `clients` runs our client on Node beside ioredis, pg and etcd3. `runtimes` runs it on each program in the
 * comma-separated `ANKYLO_BENCH_RUNTIMES`, by default Node, Deno and Bun. In both, `--before` adds the client and the
 * server of another checkout.
 *
 * @module
 */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { basename } from "node:path";
import { createInterface } from "node:readline";
import { transpileClient } from "../support/transpiled_client.ts";
import { chosenCases } from "./cases.ts";
import { createCredentials, type Credentials, userName } from "./credentials.ts";
import { isInstalled, programPath } from "./peers.ts";
import { cpuSeconds } from "./process_meter.ts";
import type { PeerName } from "./protocols.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { startSecureCluster, startSecureServer } from "./secure_servers.ts";
import { figure, median } from "./statistics.ts";
import { runWrk } from "./wrk_load.ts";

/** A client library and its server. */
interface Contender {
  readonly name: string;
  readonly system: PeerName;
  readonly port: number;
  /** The application's token for Ankylo, and otherwise its password. */
  readonly secret: string;
  readonly specifier: string;
}

/** What the servers and applications of one part share. */
interface Setup {
  readonly folder: string;
  readonly credentials: Credentials;
  readonly servers: AsyncDisposableStack;
  readonly settings: RunSettings;
}

/** A process of `client_program.ts`. */
interface Application extends AsyncDisposable {
  readonly name: string;
  readonly pid: number;
  /** Returns calls per second. */
  run(load: Load, seconds: number): Promise<number>;
}

type Load = typeof loads[number];

const loads = [
  { name: "gets, 1 caller", operation: "get", callerCount: 1, warmUpCount: 8_000 },
  { name: "puts, 1 caller", operation: "put", callerCount: 1, warmUpCount: 3_000 },
  { name: "gets, 64 callers", operation: "get", callerCount: 64, warmUpCount: 10_000 },
  { name: "puts, 64 callers", operation: "put", callerCount: 64, warmUpCount: 8_000 },
  { name: "web application", operation: "web", callerCount: 32, warmUpCount: 8_000 },
] as const;
const libraries = [
  { name: "ioredis", version: "6.2.0", system: "redis" },
  { name: "pg", version: "8.23.1", system: "postgres" },
  { name: "etcd3", version: "1.1.2", system: "etcd" },
] as const;
const program = "tests/bench/client_program";

/** Compares the libraries on Node. */
export async function runClientsPart(settings: RunSettings, samples: Samples): Promise<void> {
  if (programPath("npm") === undefined) return settings.onStep("skipped: npm is not installed");
  await using servers = new AsyncDisposableStack();
  const folder = `${settings.directory}/clients`;
  const credentials = servers.use(await createCredentials(settings.directory));
  const setup = { folder, credentials, servers, settings };
  const contenders = await startAnkylo(setup);
  const packages = libraries.map(({ name, version }) => `${name}@${version}`);
  const flags = ["--ignore-scripts", "--no-audit", "--prefer-offline", "--prefix", folder];
  execFileSync("npm", ["install", ...flags, ...packages]);
  for (const { name, system } of libraries.filter(({ system }) => isInstalled(system))) {
    const options = { directory: `${folder}/${system}`, credentials, nodeCount: 1 };
    const [port] = system === "etcd"
      ? await servers.use(await startSecureCluster(system, options)).cluster.ports()
      : [servers.adopt(await startSecureServer(system, options), (peer) => peer.kill()).port];
    contenders.push({ name, system, port, secret: credentials.password, specifier: name });
  }
  await compare(contenders, { ...setup, runtime: "node", samples });
}

/** Measures our client on one runtime after another. */
export async function runRuntimesPart(settings: RunSettings, samples: Samples): Promise<void> {
  await using servers = new AsyncDisposableStack();
  const folder = `${settings.directory}/runtimes`;
  const credentials = servers.use(await createCredentials(settings.directory));
  const setup = { folder, credentials, servers, settings };
  const contenders = await startAnkylo(setup);
  const runtimes = Deno.env.get("ANKYLO_BENCH_RUNTIMES")?.split(",") ??
    ["node", "deno", "bun"].filter(programPath);
  for (const runtime of runtimes) await compare(contenders, { ...setup, runtime, samples });
}

async function startAnkylo(
  { folder, credentials, servers, settings }: Setup,
): Promise<Contender[]> {
  const start = async (name: string, sourceDirectory?: string): Promise<Contender> => {
    const files = sourceDirectory === undefined ? [`${program}.ts`] : [];
    await transpileClient(`${folder}/${name}`, { root: sourceDirectory, files });
    const options = {
      directory: `${folder}/${name}_data`,
      credentials,
      nodeCount: 1,
      sourceDirectory,
    };
    const { cluster, token } = servers.use(await startSecureCluster("ankylo", options));
    const [port] = await cluster.ports();
    const specifier = `${folder}/${name}/client/mod.js`;
    return { name, system: "ankylo", port, secret: await token(), specifier };
  };
  const before = settings.sourceDirectory;
  return [await start("ankylo"), ...before === undefined ? [] : [await start("before", before)]];
}

async function compare(
  contenders: readonly Contender[],
  options: Setup & { runtime: string; samples: Samples },
): Promise<void> {
  const { runtime, folder, settings, samples } = options;
  const version = /[\d.]+/.exec(execFileSync(runtime, ["--version"], { encoding: "utf8" }));
  const title = `${basename(folder)}, ${basename(runtime)} ${version}`;
  await using running = new AsyncDisposableStack();
  const applications: Application[] = [];
  for (const contender of contenders) {
    applications.push(running.use(await startApplication(contender, options)));
  }
  const seconds = settings.isQuick ? 1 : 3;
  const rows: string[] = [];
  for (const load of chosenCases(settings, loads, ({ name }) => name)) {
    if (load.operation === "web" && programPath("wrk") === undefined) continue;
    const [rates, costs] = ["calls", "client's CPU"].map((what) =>
      `${title}, ${load.name}: ${what}`
    );
    for (const application of applications) await warmUp(application, load, settings);
    for (let round = 0; round < settings.repetitionCount; round++) {
      for (
        const { name: system, pid, run } of round % 2 ? applications.toReversed() : applications
      ) {
        const usedSeconds = cpuSeconds(pid);
        const rate = await run(load, seconds);
        const micros = 1e6 * (cpuSeconds(pid) - usedSeconds) / (rate * seconds);
        samples.add({ metric: rates, system, value: rate, unit: "1/s" });
        samples.add({ metric: costs, system, value: micros, unit: "µs" });
        settings.onStep(`${rates}, ${system}: ${figure(rate)}`);
      }
    }
    for (const { name } of applications) {
      const own = samples.values(rates, name);
      const ratios = samples.values(rates, "ankylo").map((rate, round) => rate / own[round]);
      const cells = [own, samples.values(costs, name), ratios].map(medianAndRange);
      rows.push(`| ${[load.name, name, ...cells].join(" | ")} |`);
    }
  }
  samples.sections.push([
    `## ${title}\n`,
    "| load | client | calls/s | client's CPU per call, µs | Ankylo's relative speed |",
    "| --- | --- | ---: | ---: | ---: |",
    ...rows,
  ].join("\n"));
}

/** Counts calls instead of time, as the JIT compiler does, so that a slow client is as warm as a fast one. */
async function warmUp({ run }: Application, load: Load, { isQuick }: RunSettings): Promise<void> {
  const callCount = load.warmUpCount * (isQuick ? 1 : 4);
  for (let count = 0; count < callCount;) count += await run(load, 1);
}

async function startApplication(
  { name, system, port: serverPort, secret, specifier }: Contender,
  { runtime, folder, credentials: { ca } }: Setup & { runtime: string },
): Promise<Application> {
  const flags = basename(runtime) === "deno"
    ? ["run", "-A", "--no-config", "--node-modules-dir=manual"]
    : [];
  const args = [...flags, `${folder}/ankylo/${program}.js`, system, `${serverPort}`, specifier];
  args.push(userName, secret);
  const env = { ...Deno.env.toObject(), NODE_EXTRA_CA_CERTS: ca, DENO_CERT: ca };
  const child = spawn(runtime, args, { env, stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(child, "exit");
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const readNumber = async (): Promise<number> => {
    const { done, value } = await lines.next();
    if (done) throw new Error(`Cannot measure ${name}: its application has exited`);
    return Number(value);
  };
  const port = await readNumber();
  return {
    name,
    pid: child.pid ?? 0,
    async run({ operation, callerCount }, seconds) {
      if (operation !== "web") {
        child.stdin.write(`${operation} ${callerCount} ${seconds}\n`);
        return await readNumber();
      }
      const load = { port, script: "", clientCount: callerCount, seconds, directory: folder };
      const { goodput, failedCount } = await runWrk(load);
      if (failedCount > 0) {
        throw new Error(`Cannot measure ${name}: ${failedCount} requests failed`);
      }
      return goodput;
    },
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await exited;
    },
  };
}

function medianAndRange(values: readonly number[]): string {
  const [middle, low, high] = [median(values), Math.min(...values), Math.max(...values)].map(
    figure,
  );
  return `${middle} (${low} to ${high})`;
}
