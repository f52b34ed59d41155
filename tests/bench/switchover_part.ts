/**
 * Measures a planned switchover between two clusters of three nodes and four shards, at 1,000 writes per second.
 *
 * The pause is the time from the primary's last acknowledgement to the successor's first. Every tenth write is a
 * transaction of two keys. The part fails if an acknowledged write is missing on the successor.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { ClusterProcesses } from "../cluster/cluster_processes.ts";
import { cli } from "../server/cli/harness.ts";
import type { RunSettings, Samples } from "./samples.ts";

const writesPerSecond = 1_000;
/** Bounds the connections. Writes that are delayed by it are made up for. */
const inFlightCountMax = 256;
const loadBeforeMs = 16_000;
const loadAfterMs = 1_000;
const value = "v".repeat(100);

/** Runs all repetitions, each on new clusters. */
export async function runSwitchoverPart(settings: RunSettings, samples: Samples): Promise<void> {
  for (let run = 1; run <= settings.repetitionCount; run++) {
    await using stack = new AsyncDisposableStack();
    const archive = `file://${Deno.realPathSync(settings.directory)}/switchover-archive-${run}`;
    const start = async (name: string, ...more: string[]): Promise<string[]> => {
      const directory = `${settings.directory}/switchover-${name}`;
      Deno.mkdirSync(directory, { recursive: true });
      const shape = { nodeCount: 3, shardCount: 4, isDirect: true };
      const cluster = await ClusterProcesses.start({
        ...shape,
        directory,
        arguments: ["--archive", archive, ...more],
      });
      stack.defer(() => cluster.remove());
      return cluster.nodes.map(({ url }) => url);
    };
    const primary = await start("primary");
    while ((await cli(["backup", "full", "--url", primary[0]])).exitCode !== 0) await sleep(500);
    const standby = await start("standby", "--follow", archive);
    const { pauseMs, rate, keyCount } = await switchUnderLoad(primary, standby);
    samples.add({
      metric: "switchover: write pause",
      system: "ankylo",
      value: pauseMs,
      unit: "ms",
    });
    settings.onStep(
      `${run}: paused ${Math.round(pauseMs)} ms at ${Math.round(rate)} writes/s; ` +
        `all ${keyCount} acknowledged keys arrived`,
    );
  }
}

async function switchUnderLoad(
  primary: readonly string[],
  standby: readonly string[],
): Promise<{ pauseMs: number; rate: number; keyCount: number }> {
  const load = new Load(primary, standby);
  const running = load.run();
  await sleep(loadBeforeMs / 2);
  const [warmMs, warmCount] = [performance.now(), load.writeCount];
  await sleep(loadBeforeMs / 2);
  const rate = (load.writeCount - warmCount) / (performance.now() - warmMs) * 1_000;
  const { exitCode, stderr } = await cli(
    ["switchover", "--url", primary.join(), "--to", standby.join(), "--yes"],
  );
  await sleep(loadAfterMs);
  load.isStopped = true;
  await running;
  equal(exitCode, 0, stderr);
  ok(load.firstOnStandbyMs < Infinity, "The successor has acknowledged no write");
  const { stdout } = await cli(["list", "--url", standby[0], "--keys-only", "--all"]);
  const found = new Set(stdout.trim().split("\n").map((line) => JSON.parse(line).key));
  equal(load.keys.filter((key) => !found.has(key)).length, 0, "Acknowledged writes are lost");
  return {
    pauseMs: load.firstOnStandbyMs - load.lastOnPrimaryMs,
    rate,
    keyCount: load.keys.length,
  };
}

/** Writes at a fixed arrival rate, and turns to the standby at the first refusal. */
class Load {
  readonly keys: string[] = [];
  writeCount = 0;
  lastOnPrimaryMs = 0;
  firstOnStandbyMs = Infinity;
  isStopped = false;
  readonly #primary: readonly string[];
  readonly #standby: readonly string[];
  #isRedirected = false;

  constructor(primary: readonly string[], standby: readonly string[]) {
    this.#primary = primary;
    this.#standby = standby;
  }

  async run(): Promise<void> {
    const writes: Promise<void>[] = [];
    let inFlightCount = 0;
    for (const startMs = performance.now(); !this.isStopped; await sleep(2)) {
      const dueCount = (performance.now() - startMs) * writesPerSecond / 1_000;
      while (writes.length < dueCount && inFlightCount < inFlightCountMax) {
        inFlightCount++;
        writes.push(this.#write(writes.length).finally(() => inFlightCount--));
      }
    }
    await Promise.all(writes);
  }

  async #write(number: number): Promise<void> {
    const isRedirected = this.#isRedirected;
    const url = (isRedirected ? this.#standby : this.#primary)[number % 3];
    const keys = number % 10 === 0 ? [`a/${number}`, `b/${number}`] : [`a/${number}`];
    const response = keys.length === 1
      ? await fetch(`${url}/v1/kv/${keys[0]}`, { method: "PUT", body: value })
      : await fetch(`${url}/v1/txn`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify({ mutations: keys.map((key) => ({ op: "set", key, value })) }),
      });
    const text = await response.text();
    ok(response.ok || response.status >= 429, text);
    this.#isRedirected ||= text.includes('"read_only"');
    if (!response.ok) return;
    this.keys.push(...keys);
    this.writeCount++;
    if (isRedirected) this.firstOnStandbyMs = Math.min(this.firstOnStandbyMs, performance.now());
    else this.lastOnPrimaryMs = performance.now();
  }
}
