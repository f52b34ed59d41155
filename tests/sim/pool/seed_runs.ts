/**
 * Runs seeds in warm processes, prints each failure at once, and adds up the results.
 *
 * @module
 */
import { shellWord } from "../../support/run_settings.ts";
import { addReport, noTotals, type SeedTotals } from "../cluster/seed_pool.ts";
import type { Simulator } from "../simulators.ts";
import { type SeedOutcome, SeedProcess, type SeedProcessOptions } from "./seed_process.ts";

/** One run to make. */
export interface SeedRun {
  readonly simulator: Simulator;
  readonly seed: number;
}

/** Sums over the runs of one simulator. */
export interface SimulatorTotals {
  runCount: number;
  failedCount: number;
  seconds: number;
  /** The CPU time of the runs that passed. */
  cpuSeconds: number;
  readonly counts: Map<string, number>;
}

/** The runs of one command. */
export class SeedRuns {
  readonly totals = new Map<Simulator, SimulatorTotals>();
  /** The details of the cluster simulator's runs. */
  readonly cluster: SeedTotals = noTotals();
  /** A command that repeats each failure. */
  readonly replays: string[] = [];
  readonly #print: (line: string) => void;
  readonly #options: SeedProcessOptions;

  constructor(print: (line: string) => void, options: SeedProcessOptions = {}) {
    this.#print = print;
    this.#options = options;
  }

  /** Makes runs in one process until none is left. Call it once for each core; the calls may share an iterator. */
  async runOnOneCore(runs: Iterable<SeedRun>): Promise<void> {
    await using process = new SeedProcess(this.#options);
    for (const run of runs) {
      const startMs = performance.now();
      const outcome = await process.run({ name: run.simulator.name, seed: run.seed });
      this.#add(run, { outcome, seconds: (performance.now() - startMs) / 1_000 });
    }
  }

  /** Returns a sum over all simulators. */
  sum(field: Exclude<keyof SimulatorTotals, "counts">): number {
    return this.totals.values().reduce((sum, totals) => sum + totals[field], 0);
  }

  #add(
    { simulator, seed }: SeedRun,
    { outcome, seconds }: { readonly outcome: SeedOutcome; readonly seconds: number },
  ): void {
    const totals: SimulatorTotals = this.totals.get(simulator) ??
      { runCount: 0, failedCount: 0, seconds: 0, cpuSeconds: 0, counts: new Map() };
    this.totals.set(simulator, totals);
    totals.runCount++;
    totals.seconds += seconds;
    if ("failure" in outcome) {
      const replay = ["deno task sim", ...simulator.flags.map(shellWord), "--seed", seed].join(" ");
      totals.failedCount++;
      this.replays.push(replay);
      this.#print(`${outcome.failure}\nFAILED. Again: ${replay}`);
    } else {
      const { counts, cluster } = outcome.report;
      totals.cpuSeconds += outcome.cpuSeconds;
      for (const [name, count] of counts) {
        totals.counts.set(name, (totals.counts.get(name) ?? 0) + count);
      }
      if (cluster !== undefined) addReport(this.cluster, cluster);
    }
    const runCount = this.sum("runCount");
    if (runCount % 50 === 0) this.#print(`${runCount} seeds done, ${this.replays.length} failed`);
  }
}
