/**
 * A child process that runs seeds one after another, so that they share its compiled code.
 *
 * @module
 */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { simulatorFlags } from "../../gate/test_run.ts";
import { locked } from "../../support/lockfile.ts";
import { seedSecondsMax } from "../budget.ts";
import { parseResponse, type SeedRequest, type SeedResponse } from "./messages.ts";

/** The result of a seed. */
export type SeedOutcome = SeedResponse | { readonly failure: string };

/** Options of a `SeedProcess`, for its tests. */
export interface SeedProcessOptions {
  /** The module of the child. */
  readonly url?: string;
  /** The time after which a seed counts as hung. */
  readonly secondsMax?: number;
}

interface Child {
  readonly process: ChildProcessWithoutNullStreams;
  readonly lines: AsyncIterator<string>;
  readonly closed: Promise<unknown>;
  errors: string;
}

/** A larger child is replaced, so that memory that earlier seeds retain cannot fail a later one. */
const heapBytesMax = 2 ** 30;
const errorLengthMax = 100_000;

/** Starts its child on demand, and again after a failure. */
export class SeedProcess implements AsyncDisposable {
  readonly #url: string;
  readonly #secondsMax: number;
  #child: Child | undefined;

  constructor(
    { url = import.meta.resolve("./child.ts"), secondsMax = seedSecondsMax }: SeedProcessOptions =
      {},
  ) {
    this.#url = url;
    this.#secondsMax = secondsMax;
  }

  /** Runs one seed. A crash and a hang are failures of that seed. Calls must not overlap. */
  async run(request: SeedRequest): Promise<SeedOutcome> {
    const child = this.#child ??= this.#start();
    child.errors = "";
    using _ = this.#watch(child);
    child.process.stdin.write(`${JSON.stringify(request)}\n`);
    for (let line = await child.lines.next(); !line.done; line = await child.lines.next()) {
      const response = parseResponse(line.value);
      if (response === undefined) continue;
      if (response.heapBytes > heapBytesMax) await this[Symbol.asyncDispose]();
      return response;
    }
    await child.closed;
    await this[Symbol.asyncDispose]();
    const { exitCode, signalCode } = child.process;
    return { failure: child.errors.trim() || `The process ended with ${signalCode ?? exitCode}` };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#kill();
    removeEventListener("unload", this.#kill);
    await this.#child?.closed;
    this.#child = undefined;
  }

  readonly #kill = (): void => void this.#child?.process.kill("SIGKILL");

  #start(): Child {
    const process = spawn(Deno.execPath(), ["run", simulatorFlags, ...locked, "-A", this.#url]);
    const lines = createInterface({ input: process.stdout })[Symbol.asyncIterator]();
    const child: Child = { process, lines, closed: once(process, "close"), errors: "" };
    process.stderr.setEncoding("utf8").on("data", (text: string) => {
      child.errors = (child.errors + text).slice(-errorLengthMax);
    });
    // A write fails if the child has ended, which `run` reports.
    process.stdin.on("error", () => {});
    addEventListener("unload", this.#kill);
    return child;
  }

  /** Kills the child if its seed exceeds the time limit before the result is disposed. */
  #watch(child: Child): Disposable {
    const now = (): number => performance.now() / 1_000 - secondsWithoutCore(child.process.pid);
    const start = now();
    const timer = setInterval(() => {
      if (now() - start < this.#secondsMax) return;
      clearInterval(timer);
      child.errors += `\nThe seed hung: it did not end within ${this.#secondsMax} s`;
      this.#kill();
    }, Math.min(1, this.#secondsMax) * 1_000);
    return { [Symbol.dispose]: () => clearInterval(timer) };
  }
}

/** Returns how long a process has waited for a core. That time is no sign of a hang. Only Linux reports it. */
function secondsWithoutCore(pid: number | undefined): number {
  try {
    return Number(Deno.readTextFileSync(`/proc/${pid}/schedstat`).split(" ")[1]) / 1e9;
  } catch {
    return 0;
  }
}
