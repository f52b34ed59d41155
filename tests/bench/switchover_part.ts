/**
 * Measures a planned switchover and a switch back, between two clusters of three nodes and four shards, with two
 * indexes over 100 MB and 1,000 writes per second, in the recommended setup. `--quick` takes 1 MB and 100 writes per second.
 *
 * A pause is the longest time without an acknowledged write, as the client sees it. The part fails after its report if
 * a call has failed, or if a lock, an event or a write was lost.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { type Client, connect } from "../../client/mod.ts";
import { until } from "../cluster/cluster_life.ts";
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import { cli } from "../server/cli/harness.ts";
import { createCredentials } from "./credentials.ts";
import type { RunSettings, Samples } from "./samples.ts";
import { ankyloArguments, issueToken } from "./secure_servers.ts";
import { documentOf, documentPrefix, SwitchoverLoad } from "./switchover_load.ts";

const full = { documentCount: 100_000, writesPerSecond: 1_000, phaseMs: 12_000 };
const quick = { documentCount: 1_000, writesPerSecond: 100, phaseMs: 2_000 };
const documentSizeBytes = 1_000;
const fillBatchCount = 1_000;
const fields = ["id", "group"];
const patience = { waitMsMax: 300_000, pollMs: 500 };

/** Runs all repetitions, each on new clusters. */
export async function runSwitchoverPart(settings: RunSettings, samples: Samples): Promise<void> {
  const { documentCount, writesPerSecond, phaseMs } = settings.isQuick ? quick : full;
  for (let run = 1; run <= settings.repetitionCount; run++) {
    const report = (name: string, value: number, unit: string): void => {
      samples.add({ metric: `switchover: ${name}`, system: "ankylo", value, unit });
      settings.onStep(`${run}: ${name}: ${Math.round(value)} ${unit}`);
    };
    await using stack = new AsyncDisposableStack();
    const archive = `file://${Deno.realPathSync(settings.directory)}/switchover-archive-${run}`;
    const credentials = stack.use(await createCredentials(settings.directory));
    const { ca, cert, key, password, client } = credentials;
    const environment = { ANKYLO_TLS_CA: ca, ANKYLO_TOKEN: password };
    const open = (urls: readonly string[], options: Parameters<typeof connect>[1] = {}): Client =>
      connect(urls, {
        token: password,
        fetch: (url, init) => fetch(url, { ...init, client }),
        ...options,
      });
    const start = async (name: string, ...more: string[]): Promise<string[]> => {
      const directory = `${settings.directory}/switchover-${name}`;
      Deno.mkdirSync(directory, { recursive: true });
      const shape = { nodeCount: 3, shardCount: 4, isDirect: true };
      const cluster = await ClusterProcesses.start({
        ...shape,
        directory,
        tlsClient: client,
        token: password,
        arguments: [
          "--tls-cert",
          cert,
          "--tls-key",
          key,
          ...ankyloArguments(credentials, archive),
          ...more,
        ],
      });
      stack.defer(() => cluster.remove());
      return cluster.nodes.map(({ url }) => url);
    };
    const east = await start("primary");
    const token = await issueToken(east[0], credentials);
    await fill(stack.use(open(east, { timeout: "2m" })), documentCount);
    const backUp = async () =>
      (await cli(["backup", "full", "--url", east[0]], { environment })).exitCode === 0;
    await until("a backup", backUp, patience);
    settings.onStep(`${run}: the primary has ${documentCount} documents and a backup`);
    const west = await start("standby", "--follow", archive);
    const hasIndexes = async ([url]: readonly string[]): Promise<boolean> => {
      await using db = open([url]);
      const indexes = await db.indexes({ timeout: "1m" });
      return indexes.filter(({ state }) => state === "ready").length === fields.length;
    };
    await until("the standby's indexes", () => hasIndexes(west).catch(() => false), patience);
    settings.onStep(`${run}: the standby has built its indexes`);

    const load = stack.use(new SwitchoverLoad(open([...east, ...west], { token, onWarning() {} })));
    await load.start(writesPerSecond);
    await sleep(phaseMs);
    const timesSince = (startMs: number) => load.acknowledgedAtMs.filter((atMs) => atMs > startMs);
    const firstMs = performance.now();
    for (
      const [name, from, to] of [
        ["write pause", east, west],
        ["write pause, back", west, east],
      ] as const
    ) {
      const startMs = performance.now();
      const { exitCode, stdout, stderr } = await cli([
        "switchover",
        "--url",
        from.join(),
        "--to",
        to.join(),
        "--yes",
      ], { environment });
      equal(exitCode, 0, stderr);
      settings.onStep(`${run}: ${stdout.split("\n")[0]}`);
      ok(await hasIndexes(to), "The successor's indexes are not ready");
      await sleep(phaseMs);
      report(name, longestGapOf([startMs, ...timesSince(startMs), performance.now()]), "ms");
    }
    report(
      "achieved rate",
      timesSince(firstMs).length / (performance.now() - firstMs) * 1_000,
      "writes/s",
    );
    const counts = Object.entries(await load.finish());
    for (const [name, count] of counts) report(name, count, "in all");
    ok(
      counts.every(([, count]) => count === 0),
      [...counts, ...load.errors].slice(0, 15).join("\n"),
    );
  }
}

async function fill(db: Client, documentCount: number): Promise<void> {
  for (const field of fields) await db.createIndex({ prefix: documentPrefix, fields: [field] });
  for (let first = 0; first < documentCount; first += fillBatchCount) {
    await Promise.all(
      Array.from(
        { length: fillBatchCount },
        (_, at) =>
          db.set(`${documentPrefix}${first + at}`, documentOf(first + at, documentSizeBytes)),
      ),
    );
  }
}

function longestGapOf(timesMs: readonly number[]): number {
  return timesMs.reduce(
    (longest, atMs, at) => Math.max(longest, atMs - (timesMs[at - 1] ?? atMs)),
    0,
  );
}
