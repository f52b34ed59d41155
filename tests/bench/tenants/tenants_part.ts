/**
 * Compares a cluster of many tenants with one of ten, in interleaved rounds.
 *
 * Each cluster is one tenant short while the additions are measured, and every measured tenant is removed again. So
 * each sample is the addition of the tenth tenant, or of the last one.
 *
 * @module
 */
import { equal } from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { createCredentials } from "../credentials.ts";
import { type RunSettings, type Samples, tenTenants } from "../samples.ts";
import { figure, median, medianRatio } from "../statistics.ts";
import { TenantCluster } from "./tenant_cluster.ts";
import { operations, runTenantLoad } from "./tenant_load.ts";

interface Run {
  readonly settings: RunSettings;
  /** Returns the clusters by their names in the tables, in the order of a round. */
  clustersOf(round: number): (readonly [system: string, cluster: TenantCluster])[];
  add(system: string, metric: string, value: number, unit: string): void;
}

const fewCount = 10;
const additionCount = 100;
const reports = ["/v1/status", "/v1/overview", "/metrics", "/v1/top", "/v1/admin/quotas"];

export async function runTenantsPart(settings: RunSettings, samples: Samples): Promise<void> {
  const { directory, tenantCount, onStep } = settings;
  using credentials = await createCredentials(directory);
  await using few = await TenantCluster.start(`${directory}/few_tenants`, credentials);
  await using many = await TenantCluster.start(`${directory}/many_tenants`, credentials);
  const clusters = [[tenTenants, few], ["ankylo", many]] as const;
  const metrics = new Set<string>();
  const run: Run = {
    settings,
    clustersOf: (round) => round % 2 === 0 ? [...clusters] : clusters.toReversed(),
    add(system, metric, value, unit) {
      metrics.add(metric);
      samples.add({ metric: `tenants, ${metric}`, system, value, unit });
    },
  };
  const fill = (missingCount: number): Promise<unknown> =>
    Promise.all([few.fill(fewCount - missingCount), many.fill(tenantCount - missingCount)]);
  onStep(`adding ${tenantCount} tenants`);
  await Promise.all([few.prepare(), many.prepare()]);
  await fill(1);
  await measureAdditions(run);
  await fill(0);
  await measureRates(run, Deno.readTextFileSync(credentials.ca));
  await measureReports(run);
  await measureIdleNodes(run);
  const rows = [...metrics].map((metric) => {
    const [ten, all] = clusters.map(([system]) => samples.values(`tenants, ${metric}`, system));
    const cells = [median(ten), median(all), medianRatio(all, ten)].map(figure).join(" | ");
    return `| ${metric} | ${samples.unit(`tenants, ${metric}`)} | ${cells} |`;
  });
  samples.sections.push([
    "## Tenants",
    "",
    `| metric | unit | ${fewCount} tenants | ${figure(tenantCount)} tenants | ratio |`,
    "| --- | --- | ---: | ---: | ---: |",
    ...rows,
  ].join("\n"));
}

/** The first two rounds warm up, because the small cluster has yet to compile this code. */
async function measureAdditions({ settings, clustersOf, add }: Run): Promise<void> {
  for (let round = -1; round <= 2 * settings.repetitionCount; round++) {
    for (const [system, cluster] of clustersOf(round)) {
      const cpuBefore = cluster.cpuSeconds();
      const timesMs = await Array.fromAsync({ length: additionCount }, async () => {
        const startMs = performance.now();
        const tenant = await cluster.add(cluster.tenants.length, 1);
        const elapsedMs = performance.now() - startMs;
        await cluster.remove(tenant);
        return elapsedMs;
      });
      if (round <= 0) continue;
      const cpuMs = (cluster.cpuSeconds() - cpuBefore) * 1_000 / additionCount;
      add(system, "adding the last: time", median(timesMs), "ms");
      add(system, "adding and removing the last: CPU", cpuMs, "ms");
      settings.onStep(`${round}: addition, ${system}: ${figure(median(timesMs))} ms`);
    }
  }
}

/**
 * Ten tenants fit into the memtable, which is faster than any table. So reads are measured again after a vacuum has
 * flushed both clusters. Puts come last, so that reads find one version of each document.
 */
async function measureRates(run: Run, ca: string): Promise<void> {
  const reads = ["gets", "first sorted page"] as const;
  for (const operation of reads) await measureRate(run, { operation, ca, isSpread: false });
  await Promise.all(run.clustersOf(0).map(([, cluster]) => cluster.vacuum()));
  for (const operation of [...reads, "puts"] as const) {
    for (const isSpread of [false, true]) {
      await measureRate(run, { operation, ca, isSpread, state: ", flushed" });
    }
  }
}

async function measureRate(
  { settings, clustersOf, add }: Run,
  { operation, ca, isSpread, state = "" }: {
    readonly operation: keyof typeof operations;
    readonly ca: string;
    readonly isSpread: boolean;
    readonly state?: string;
  },
): Promise<void> {
  const name = `${operation} of ${isSpread ? "all tenants" : "one tenant"}${state}`;
  // The rounds up to 0 warm up.
  for (let round = -1; round <= 4 * settings.repetitionCount; round++) {
    for (const [system, cluster] of clustersOf(round)) {
      const tenants = isSpread ? cluster.tenants : [cluster.tenants[5]];
      const load = { operation, tenants, ca, durationMs: settings.loadMs / 6 };
      const { perSecond, perCpuSecond } = await runTenantLoad(cluster, load);
      if (round <= 0) continue;
      add(system, `${name}: rate`, perSecond, "1/s");
      add(system, `${name}: per CPU-second of the server`, perCpuSecond, "1/s");
      settings.onStep(`${round}: ${name}, ${system}: ${figure(perSecond)}/s`);
    }
  }
}

async function measureReports({ clustersOf, add }: Run): Promise<void> {
  for (const path of [...reports, "/v1/admin/tokens"]) {
    for (let round = 0; round < 9; round++) {
      for (const [system, { root }] of clustersOf(round)) {
        const startMs = performance.now();
        const { status, body } = await root.send("GET", path);
        equal(status, 200, body);
        add(system, `${path}: time`, performance.now() - startMs, "ms");
        add(system, `${path}: size`, body.length / 1_024, "KiB");
      }
    }
  }
}

async function measureIdleNodes({ settings, clustersOf, add }: Run): Promise<void> {
  const clusters = clustersOf(0);
  await setTimeout(settings.loadMs);
  const before = clusters.map(([, cluster]) => cluster.cpuSeconds());
  await setTimeout(2 * settings.loadMs);
  for (const [at, [system, cluster]] of clusters.entries()) {
    const share = (cluster.cpuSeconds() - before[at]) * 1_000 / (2 * settings.loadMs);
    add(system, "CPU of three idle nodes", 100 * share, "% of a core");
    add(system, "memory of the largest node", cluster.mebibytes("VmRSS"), "MiB");
    add(system, "peak memory of the largest node", cluster.mebibytes("VmHWM"), "MiB");
  }
}
