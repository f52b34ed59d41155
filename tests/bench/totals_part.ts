/**
 * Measures the CPU time of totals over all real places, without an index, alternating with PostgreSQL.
 *
 * PostgreSQL stores `jsonb` and adds `numeric` values, so both are exact and must agree. It runs without parallel
 * workers and JIT compilation, which would add to its CPU time.
 *
 * @module
 */
import { deepEqual } from "node:assert/strict";
import { existsSync } from "node:fs";
import { AnkyloNode, until } from "./ankylo_node.ts";
import { isInstalled } from "./peers.ts";
import { type Postgres, startPostgres } from "./postgres.ts";
import { cpuSeconds } from "./process_meter.ts";
import type { RunSettings, Samples } from "./samples.ts";

interface TotalsRow {
  readonly value?: string;
  readonly count: number;
  readonly sum: { readonly lat: number };
  readonly max?: { readonly lng: number };
}

interface System {
  readonly pid: number;
  /** Runs a query several times. Returns the rows of one run, with a tab between columns. */
  run(query: TotalsQuery, count: number): Promise<string[]>;
}

interface TotalsQuery {
  readonly parameters: string;
  readonly sql: string;
}

const lat = "(value->'lat')::numeric";
const lng = "(value->'lng')::numeric";
const country = "value->>'country'";
const queries: Readonly<Record<string, TotalsQuery>> = {
  sum: { parameters: "sum=lat", sql: `select count(*), sum(${lat})::float8 from kv` },
  "grouped total": {
    parameters: "group=country&sum=lat&max=lng",
    sql: `select ${country}, count(*), sum(${lat})::float8, max(${lng})::float8 from kv ` +
      "group by 1 order by 1",
  },
  "filtered total": {
    parameters: "where=lat>=40&where=country!=US&sum=lat",
    sql: `select count(*), sum(${lat})::float8 from kv where ${lat} >= 40 and ${country} <> 'US'`,
  },
};
const warmUpCount = 2;
/** Linux reports CPU time in units of 10 ms, so one sample covers several runs. */
const runsPerSample = 4;

/** Fills both systems, compares their results, and measures each query. */
export async function runTotalsPart(settings: RunSettings, samples: Samples): Promise<void> {
  // Other parts do not need the data set.
  const { places } = await import("../datasets/places.ts");
  const all = places(1).map(({ key, value }) => ({
    key,
    value: { ...value, lat: Number(value.lat), lng: Number(value.lng) },
  }));
  await using stack = new AsyncDisposableStack();
  const node = await AnkyloNode.start(`${settings.directory}/totals`, []);
  stack.defer(() => node.remove());
  await node.fillWith(all.length, (number) => all[number]);
  const systems = new Map([["ankylo", ankyloSystem(node)]]);
  if (isInstalled("postgres")) {
    const postgres = await startPostgres();
    stack.defer(() => postgres.kill());
    const rows = all.map(({ key, value }) => `${key}\t${JSON.stringify(value)}\n`).join("");
    postgres.run(
      "create unlogged table kv (key text, value jsonb);\n" +
        `copy kv from stdin;\n${rows.replaceAll("\\", "\\\\")}\\.\nvacuum analyze kv;`,
    );
    systems.set("PostgreSQL", postgresSystem(postgres));
  } else settings.onStep("PostgreSQL is left out: it is not installed");
  for (const query of Object.values(queries)) {
    const results = [];
    for (const { run } of systems.values()) results.push(await run(query, warmUpCount));
    for (const result of results.slice(1)) deepEqual(results[0], result);
  }
  for (const [name, query] of Object.entries(queries)) {
    for (let repetition = 1; repetition <= settings.repetitionCount; repetition++) {
      for (const [system, { pid, run }] of systems) {
        const before = cpuSeconds(pid);
        await run(query, runsPerSample);
        const value = 1_000 * (cpuSeconds(pid) - before) / runsPerSample;
        samples.add({ metric: `${name} over all places: CPU`, system, value, unit: "ms" });
        settings.onStep(`${repetition}: ${name}, ${system}: ${value.toFixed(0)} ms of CPU`);
      }
    }
  }
}

function ankyloSystem({ api, peer }: AnkyloNode): System {
  return {
    pid: peer.pid,
    async run({ parameters }, count) {
      const path = `/v1/kv?prefix=city/&${parameters}`;
      for (let run = 1; run < count; run++) await api.json("GET", path);
      const body = await api.json<TotalsRow & { groups?: TotalsRow[] }>("GET", path);
      return (body.groups ?? [body]).map(({ value, count, sum, max }) =>
        [value, count, sum.lat, max?.lng].filter((one) => one !== undefined).join("\t")
      );
    },
  };
}

function postgresSystem(postgres: Postgres): System {
  return {
    pid: postgres.pid,
    async run({ sql }, count) {
      const [backendPid, ...rows] = postgres.run(
        "set max_parallel_workers_per_gather = 0; set jit = off; select pg_backend_pid();\n" +
          `${sql};\n`.repeat(count),
      ).trimEnd().split("\n");
      // The server's CPU time includes that of a backend only after it has reaped the process.
      await until(
        "the backend to end",
        () => Promise.resolve(!existsSync(`/proc/${backendPid}`)),
        5,
      );
      return rows.slice(0, rows.length / count);
    },
  };
}
