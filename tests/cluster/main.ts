/**
 * `deno task chaos`: chaos on real processes, run after run, until the time is up or one fails. The report is
 * written after each run.
 *
 * Faults are in `chaos_nemesis.ts` and checks in `chaos_judge.ts`; `host_shim.ts` injects disk and
 * clock faults. `--only REGEX` selects faults, `--source DIR` runs another checkout, and `--moments
 * N` sets the number of point-in-time restores. `--all-features` adds threads, encryption, tokens,
 * resharding, indexes, a link and a standby.
 *
 * Reported outages are longer on a busy machine, and with Docker, where a killed container drops
 * connections silently. After all nodes were killed, checking the archive takes over a minute.
 *
 * @module
 */
import { Command, Option } from "commander";
import { dirname, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { wholeNumber } from "../../server/cli/support/verb_options.ts";
import { locked } from "../support/lockfile.ts";
import { canRunApart, isApart, runApart } from "../support/programs.ts";
import { runChaos } from "./chaos.ts";
import { faults } from "./chaos_nemesis.ts";
import { type ChaosReport, failureText, reportPage, summaryOf, tableText } from "./chaos_report.ts";
import { startDocker } from "./docker_engine.ts";
import { Machines } from "./machines.ts";

const temporary = fileURLToPath(new URL("../../.tmp/", import.meta.url));
const runMs = 60_000;
const isLive = Deno.stdout.isTerminal();
const clearLine = isLive ? "\r\x1b[K" : "";

const program = new Command("deno task chaos")
  .option("--seed <n>", "seed of the first run; it repeats the faults", wholeNumber(0), 1)
  .option("--minutes <n>", "time under faults", Number, 1)
  .option("--nodes <n>", "nodes (default 3, and 5 in every third run)", wholeNumber(3, 9))
  .option("--shards <n>", "shards", wholeNumber(1, 1_024), 1)
  .option("--replicas <n>", "nodes that hold each of several shards", wholeNumber(3, 9), 3)
  .option("--data-threads <n>", "data threads of each node", wholeNumber(2, 8))
  .option("--http-workers <n>", "HTTP workers of each node", wholeNumber(0, 64), 0)
  .option("--clients <n>", "clients", wholeNumber(1), 12)
  .option("--pause <ms>", "pause of a client between two steps", wholeNumber(0), 0)
  .addOption(
    new Option("--network <kind>", "netns and docker take root, and nftables")
      .choices(["loopback", "netns", "docker"]).default("loopback"),
  )
  .addOption(
    new Option(
      "--all-features",
      "with encryption, tokens, indexes, partitions, queues, TTLs, a link and a standby",
    )
      .implies({ nodes: 3, shards: 3, dataThreads: 2, httpWorkers: 2, pause: 20 })
      .conflicts(["network", "archive"]),
  )
  .addOption(
    new Option("--source <folder>", "run the server of another checkout").conflicts("network"),
  )
  .option("--only <pattern>", "only the faults whose names match", (text) => new RegExp(text))
  .option("--moments <n>", "moments that each run restores from its archive", wholeNumber(0), 3)
  .option("--no-archive", "without an archive and backups")
  .option("--report <path>", "path of the report, without .json and .html", ".tmp/chaos");

function print(text: string, end = "\n"): void {
  const bytes = new TextEncoder().encode(clearLine + text + end);
  for (let at = 0; at < bytes.length;) at += Deno.stdout.writeSync(bytes.subarray(at));
}

/** @returns The exit code. */
async function main(): Promise<number> {
  const options = program.parse(Deno.args, { from: "user" }).opts();
  const { network, minutes, report: path } = options;
  if (!(minutes > 0)) program.error("Cannot use --minutes: it is a number above 0");
  if (network !== "loopback" && !isApart) {
    if (!await canRunApart()) program.error("Cannot make a network namespace: that takes root");
    return await runApart(["run", ...locked, "-A", "--no-prompt", import.meta.url, ...Deno.args]);
  }
  await using _engine = network === "docker" ? await startDocker() : undefined;
  const machines = network === "loopback" ? undefined : await Machines.open(network);
  for (const folder of [temporary, dirname(path)]) Deno.mkdirSync(folder, { recursive: true });
  const words = Deno.args.map((word) => /^[\w./=-]+$/.test(word) ? word : JSON.stringify(word));
  const command = [program.name(), ...words].join(" ");
  const runs: ChaosReport[] = [];
  const summary = () => summaryOf(runs, Object.keys(faults));
  let failure = "";
  for (let { seed } = options, leftMs = minutes * 60_000; leftMs > 0 && failure === ""; seed++) {
    let lastStep = "";
    const run = await runChaos({
      seed,
      machines,
      nodeCount: options.nodes ?? (seed % 3 === 0 ? 5 : 3),
      shardCount: options.shards,
      threadCount: options.dataThreads,
      frontCount: options.httpWorkers,
      replicaCount: options.replicas,
      directory: Deno.makeTempDirSync({ dir: temporary, prefix: "chaos_" }),
      clientCount: options.clients,
      pauseMs: options.pause,
      hasArchive: options.archive,
      hasAllFeatures: options.allFeatures,
      sourceDirectory: options.source && resolve(options.source),
      momentCount: options.moments,
      only: options.only,
      durationMs: Math.min(runMs, leftMs),
      onProgress(step, requestCount) {
        const time = new Date(performance.now()).toISOString().slice(11, 19);
        const line = `${time}  seed ${seed}  ${requestCount} requests  ${step}`;
        if (isLive || step !== lastStep) print(line, isLive ? "" : "\n");
        lastStep = step;
      },
    });
    runs.push(run);
    leftMs -= run.durationMs - (run.faults.at(0)?.startMs ?? 0);
    failure = failureText(run);
    for (const line of run.progress ?? []) print(line);
    print(failure || `seed ${seed}, ${run.nodeCount} nodes, ${run.faults.length} faults: all held`);
    const report = { command, summary: summary(), runs };
    Deno.writeTextFileSync(`${path}.json`, JSON.stringify(report, null, 2));
    Deno.writeTextFileSync(`${path}.html`, reportPage(report));
  }
  for (const table of Object.values(summary())) print(`\n${tableText(table)}`);
  print(`\nThe report: ${path}.html, ${path}.json`);
  return failure === "" ? 0 : 1;
}

if (import.meta.main) Deno.exit(await main());
