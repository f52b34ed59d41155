/**
 * The benchmark: `deno task bench [--quick] [--only PARTS] [--repetitions N]
 * [--cases PATTERN] [--before FOLDER]... [--size 10GB] [--seed N] [--interfaces NAMES] [--tenants N]`.
 *
 * `--only` takes names from `parts`, separated by commas.
 *
 * `--cases` is a regular expression that selects cases within the parts of `partsWithCases`. If it
 * matches none, the error lists their names.
 *
 * Prints what it does, then the tables, and writes them beside the raw figures under
 * `.tmp/results/`. Peers that are not installed are left out.
 *
 * @module
 */
import os from "node:os";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { parseSize } from "../../server/config/values.ts";
import { seedFromHost } from "../../storage/env/random_system.ts";
import { runClientsPart, runRuntimesPart } from "./clients_part.ts";
import { runComparePart } from "./compare_part.ts";
import { runDecrementPart } from "./decrement_part.ts";
import { runEtcdApiPart } from "./etcd_api_part.ts";
import { runFailoverPart } from "./failover_part.ts";
import { runGrowthPart } from "./growth/growth_part.ts";
import { runIdleShardsPart } from "./idle_shards_part.ts";
import { runImportPart } from "./import_part.ts";
import { runLeasesPart } from "./leases_part.ts";
import { runLightPart } from "./light_part.ts";
import { runLookupsPart } from "./lookups_part.ts";
import { markdownReport, type RunInfo } from "./report.ts";
import { runContentionPart, runNetworkPart } from "./network_part.ts";
import { runOperationsPart, runWorkersPart } from "./operations_part.ts";
import { runOverloadPart } from "./overload_part.ts";
import { postgresProgram } from "./peers.ts";
import { runQueuesPart } from "./queues_part.ts";
import { runRebuildPart } from "./rebuild_part.ts";
import { runRegionsPart } from "./regions_part.ts";
import { type RunSettings, Samples } from "./samples.ts";
import { runScaleOutPart } from "./scale_out_part.ts";
import { runScaleSimPart } from "./scale_sim_part.ts";
import { runShardsPart } from "./shards_part.ts";
import { runStartupPart } from "./startup_part.ts";
import { runSwitchoverPart } from "./switchover_part.ts";
import { runTailPart } from "./tail_part.ts";
import { runTenantsPart } from "./tenants/tenants_part.ts";
import { runTotalsPart } from "./totals_part.ts";
import { runYcsbPart } from "./ycsb_part.ts";

const parts: Readonly<Record<string, (settings: RunSettings, samples: Samples) => Promise<void>>> =
  {
    operations: runOperationsPart,
    workers: runWorkersPart,
    compare: runComparePart,
    clients: runClientsPart,
    runtimes: runRuntimesPart,
    "etcd-api": runEtcdApiPart,
    tail: runTailPart,
    ycsb: runYcsbPart,
    queues: runQueuesPart,
    totals: runTotalsPart,
    lookups: runLookupsPart,
    decrement: runDecrementPart,
    shards: runShardsPart,
    network: runNetworkPart,
    contention: runContentionPart,
    "scale-out": runScaleOutPart,
    "scale-sim": runScaleSimPart,
    failover: runFailoverPart,
    switchover: runSwitchoverPart,
    regions: runRegionsPart,
    leases: runLeasesPart,
    overload: runOverloadPart,
    light: runLightPart,
    "idle-shards": runIdleShardsPart,
    rebuild: runRebuildPart,
    import: runImportPart,
    startup: runStartupPart,
    tenants: runTenantsPart,
    growth: runGrowthPart,
  };

const partsWithCases: readonly string[] = [
  "operations",
  "workers",
  "clients",
  "runtimes",
  "etcd-api",
  "tail",
  "lookups",
  "shards",
  "network",
  "contention",
  "scale-sim",
  "failover",
  "leases",
  "overload",
  "idle-shards",
  "import",
  "startup",
  "growth",
];

const root = new URL("../../", import.meta.url);
const results = new URL(".tmp/results/", root);
const encoder = new TextEncoder();

function print(text: string): void {
  Deno.stdout.writeSync(encoder.encode(`${text}\n`));
}

function readArguments() {
  const { values } = parseArgs({
    args: Deno.args,
    options: {
      quick: { type: "boolean", default: false },
      only: { type: "string", default: Object.keys(parts).join(",") },
      repetitions: { type: "string", default: "3" },
      cases: { type: "string" },
      before: { type: "string", multiple: true, default: [] },
      size: { type: "string" },
      seed: { type: "string", default: `${seedFromHost() % 1_000_000}` },
      interfaces: { type: "string" },
      tenants: { type: "string" },
    },
  });
  const chosen = values.only.split(",");
  const unknown = chosen.find((name) => !(name in parts));
  if (unknown !== undefined) {
    throw new Error(`Cannot run ${unknown}: the parts are ${Object.keys(parts).join(", ")}`);
  }
  if (values.cases !== undefined && !chosen.every((name) => partsWithCases.includes(name))) {
    throw new Error(`Cannot use --cases: --only must be among ${partsWithCases.join(", ")}`);
  }
  if (!/^[1-9]\d*$/.test(values.repetitions)) {
    throw new Error(`Cannot use --repetitions ${values.repetitions}: expected a positive integer`);
  }
  if (!/^\d{1,15}$/.test(values.seed)) {
    throw new Error(`Cannot use --seed ${values.seed}: expected an integer`);
  }
  if (values.interfaces !== undefined && values.only !== "growth") {
    throw new Error("Cannot use --interfaces: --only must be growth");
  }
  if (values.before.length > 1 && values.only !== "operations") {
    throw new Error("Cannot repeat --before: --only must be operations");
  }
  const dataSizeBytes = parseSize(values.size ?? (values.quick ? "100MB" : "1GB"));
  if (!dataSizeBytes) {
    throw new Error(`Cannot use --size ${values.size}: expected a size such as 10GB`);
  }
  const tenantCount = Number(values.tenants ?? (values.quick ? 2_000 : 10_000));
  if (!Number.isInteger(tenantCount) || tenantCount < 10) {
    throw new Error(`Cannot use --tenants ${values.tenants}: expected an integer of at least 10`);
  }
  return {
    dataSizeBytes,
    tenantCount,
    isQuick: values.quick,
    chosen,
    casePattern: values.cases === undefined ? undefined : new RegExp(values.cases),
    repetitionCount: Number(values.repetitions),
    sourceDirectories: values.before,
    seed: Number(values.seed),
    interfaceNames: values.interfaces?.split(","),
  };
}

function settingsOf(given: ReturnType<typeof readArguments>): RunSettings {
  const { isQuick, repetitionCount, casePattern, sourceDirectories, dataSizeBytes } = given;
  const temporary = fileURLToPath(new URL(".tmp/", root));
  Deno.mkdirSync(temporary, { recursive: true });
  return {
    isQuick,
    repetitionCount,
    casePattern,
    sourceDirectory: sourceDirectories.at(0),
    sourceDirectories,
    dataSizeBytes,
    seed: given.seed,
    tenantCount: given.tenantCount,
    interfaceNames: given.interfaceNames,
    loadMs: isQuick ? 2_000 : 6_000,
    warmUpMs: isQuick ? 1_000 : 2_000,
    loadedKeyCount: isQuick ? 30_000 : 100_000,
    manyKeyCount: isQuick ? 100_000 : 1_000_000,
    importSizeBytes: isQuick ? 100_000_000 : 1_000_000_000,
    failoverCount: isQuick ? 5 : 20,
    missedKeyCount: isQuick ? 100_000 : 1_000_000,
    directory: Deno.makeTempDirSync({ dir: temporary, prefix: "bench_" }),
    onStep: print,
  };
}

async function versionOf(program: string, argument: string): Promise<string | undefined> {
  try {
    const { stdout } = await new Deno.Command(program, { args: [argument] }).output();
    return /\d+(\.\d+)+/.exec(new TextDecoder().decode(stdout))?.[0];
  } catch {
    return undefined;
  }
}

async function infoOf(settings: RunSettings): Promise<RunInfo> {
  const peers: Record<string, string> = {};
  for (
    const [name, program, argument] of [
      ["etcd", "etcd", "--version"],
      ["Redis", "redis-server", "--version"],
      ["PostgreSQL", postgresProgram("postgres"), "--version"],
    ]
  ) {
    const version = await versionOf(program, argument);
    if (version !== undefined) peers[name] = version;
  }
  const figures = Object.entries(settings).filter(([, value]) => typeof value === "number");
  return {
    date: new Date().toISOString(),
    cpu: os.cpus()[0]?.model ?? "unknown",
    cpuCount: os.cpus().length,
    deno: Deno.version.deno,
    peers,
    settings: Object.fromEntries(figures),
  };
}

if (import.meta.main) {
  const given = readArguments();
  const { isQuick, chosen } = given;
  const settings = settingsOf(given);
  const samples = new Samples();
  try {
    for (const name of chosen) {
      print(`== ${name}`);
      await parts[name](settings, samples);
    }
  } finally {
    Deno.removeSync(settings.directory, { recursive: true });
  }
  const info = await infoOf(settings);
  const report = markdownReport(samples, info);
  Deno.mkdirSync(results, { recursive: true });
  const isWhole = chosen.length === Object.keys(parts).length;
  const caseWords = given.casePattern?.source.match(/\w+/g)?.slice(0, 8) ?? [];
  const name = [isQuick ? "quick" : "full", ...isWhole ? [] : chosen, ...caseWords].join("-");
  Deno.writeTextFileSync(new URL(`${name}.md`, results), report);
  Deno.writeTextFileSync(
    new URL(`${name}.json`, results),
    JSON.stringify({ info, samples: samples.all }, null, 2) + "\n",
  );
  print(`\n${report}`);
}
