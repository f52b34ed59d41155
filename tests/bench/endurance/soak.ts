/**
 * `deno task soak [--minutes 120]`: runs three installed nodes and a standby under a steady load from both clients.
 * It fails if a call fails or a resource does not level off, and plots to `.tmp/results/soak.svg`. It needs root on
 * Linux, Node.js, and the Python that tests the client.
 *
 * @module
 */
import { ok } from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { installWheel, root } from "../../client/python_environment.ts";
import { print } from "../../gate/processes.ts";
import { linePlots } from "../line_plot.ts";
import { figure } from "../statistics.ts";
import { install, InstalledCluster } from "./installation.ts";
import { boundedTitles, SoakSamples } from "./soak_samples.ts";
import { driftOf } from "./soak_verdict.ts";

const memoryLimitBytes = 2 ** 30;
const samplesPerMinute = 4;
/** Each half hour has the same backups, and expiry begins in the first one. */
const policy = ["--keep", "10min", "--full", "*/10 * * * *", "--incremental", "5-59/10 * * * *"];

const { values } = parseArgs({ options: { minutes: { type: "string", default: "120" } } });
ok(/^[1-9]\d*$/.test(values.minutes), "--minutes must be a positive integer");
const sampleCount = Number(values.minutes) * samplesPerMinute;
/**
 * A restart moves the follower's clients and backup jobs to other nodes. It belongs in the warm-up, so that each node
 * has the same work in both periods that are compared.
 */
const restartSample = Math.ceil(sampleCount / 12);
const home = Deno.makeTempDirSync({ prefix: "ankylo_soak_" });
const samples = new SoakSamples();
let callCount = 0;
let failureCount = 0;

function fail(reason: string): void {
  failureCount++;
  print(`${new Date().toISOString()} FAILED: ${reason}`);
}

/** Starts an application, and records its calls until it is disposed of. */
function startProgram([program, ...args]: string[], variables: Record<string, string>): Disposable {
  const env = { ...Deno.env.toObject(), ...variables };
  const child = spawn(program, args, { env, stdio: ["ignore", "pipe", "inherit"] });
  const silence = setTimeout(() => fail(`${program} finished no call for a minute`), 60_000);
  createInterface(child.stdout).on("line", (line) => {
    const { ms, error } = JSON.parse(line);
    silence.refresh();
    callCount++;
    samples.addCall(ms);
    if (error) fail(error);
  });
  child.on("exit", (code) => {
    clearTimeout(silence);
    if (!child.killed) fail(`${program} exited with ${code}`);
  });
  return { [Symbol.dispose]: () => void child.kill("SIGKILL") };
}

async function startApplications(cluster: InstalledCluster): Promise<DisposableStack> {
  const python = await installWheel(home);
  const variables = {
    ANKYLO_URL: cluster.nodes.map(({ url }) => url).join(),
    ANKYLO_TOKEN: await cluster.createToken("shop", ["shop/", "lock/"]),
    NODE_EXTRA_CA_CERTS: cluster.caPath,
    SSL_CERT_FILE: cluster.caPath,
  };
  const program = `${import.meta.dirname}/soak_program`;
  // The copy resolves the installed package.
  Deno.copyFileSync(`${program}.mjs`, `${home}/program.mjs`);
  const stack = new DisposableStack();
  stack.use(startProgram(["node", `${home}/program.mjs`, "ankylo/client"], variables));
  stack.use(startProgram([python, `${program}.py`], variables));
  return stack;
}

async function restartFollower(cluster: InstalledCluster): Promise<void> {
  const { shards: [{ leader }] } = JSON.parse(await cluster.run(["shards", "--output", "json"]));
  const followers = cluster.nodes.filter(({ name }) => name !== leader);
  ok(followers.length === cluster.nodes.length - 1, "The shard has no leader");
  print(`Restarting ${followers[0].name}`);
  await followers[0].stop("SIGTERM");
  await followers[0].start();
}

async function soak(): Promise<void> {
  const common = { command: await install(home), memoryLimitBytes };
  Deno.mkdirSync(`${home}/archive`);
  const archive = pathToFileURL(`${home}/archive`).href;
  await using primary = new InstalledCluster({ ...common, folder: `${home}/primary`, archive });
  await Promise.all((await primary.addNodes(3)).map((node) => node.start()));
  await primary.run(["index", "create", "shop/cart/", "customer"]);
  await primary.run(["backup", "policy", "set", ...policy, "--yes"]);
  const serveArguments = ["--follow", archive];
  await using standby = new InstalledCluster({
    ...common,
    folder: `${home}/standby`,
    serveArguments,
  });
  const [standbyNode] = await standby.addNodes(1);
  await standbyNode.start();
  const nodes = new Map(primary.nodes.map((node) => [node.name, node])).set("standby", standbyNode);
  using _applications = await startApplications(primary);
  for (let sample = 1; sample <= sampleCount; sample++) {
    await sleep(60_000 / samplesPerMinute);
    samples.take(nodes, `${home}/archive`);
    if (sample % samplesPerMinute === 0) printProgress(sample / samplesPerMinute);
    if (sample === restartSample) await restartFollower(primary);
  }
  for (const cluster of [primary, standby]) {
    await cluster.run(["status", "--strict"]).catch((error) => fail(error.message));
  }
}

function printProgress(minute: number): void {
  const latest = samples.panels.map(({ title, series }) =>
    `${title} ${series.map(({ values }) => figure(values[values.length - 1])).join("/")}`
  );
  print(`Minute ${minute}: ${latest.join("; ")}`);
}

function report(): void {
  const minutes = Array.from({ length: sampleCount }, (_, at) => (at + 1) / samplesPerMinute);
  const plot = linePlots("Three nodes and a standby, by minute", minutes, samples.panels, "linear");
  Deno.mkdirSync(`${root}.tmp/results`, { recursive: true });
  Deno.writeTextFileSync(`${root}.tmp/results/soak.svg`, plot);
  for (const { title, series } of samples.panels) {
    for (const { name, values } of series) {
      const { early, late, isLevel } = driftOf(values);
      const line = `${title}, ${name}: ${figure(early)} in the second quarter, ${
        figure(late)
      } in the last`;
      if (isLevel || !boundedTitles.some((bounded) => bounded === title)) print(line);
      else fail(line);
    }
  }
  print(`${callCount} calls, ${failureCount} failures`);
}

print(`The logs are in ${home}, and stay there after a failure`);
await soak();
report();
if (failureCount === 0) Deno.removeSync(home, { recursive: true });
else Deno.exitCode = 1;
