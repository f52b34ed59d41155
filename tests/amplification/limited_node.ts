/**
 * A node in a cgroup with a memory limit, and its measurements.
 *
 * @module
 */
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { buildProgram } from "../../deploy/npm/build.ts";
import { rootToken } from "../conformance/caller.ts";
import type { GeneratedRequest } from "../server/every_route/vocabulary.ts";
import { freePorts } from "../support/free_ports.ts";
import { MemoryCgroup } from "../support/memory_cgroup.ts";
import { ServerProcess } from "../support/server_process.ts";
import { memoryLimitBytes } from "./case.ts";
import { shardCount } from "./datasets.ts";
import type { Subject } from "./subject.ts";

/** The largest values in a period. */
export interface Peaks {
  memoryBytes: number;
  /** The main thread's CPU time between two runs of its timers. */
  pauseMs: number;
  /** The same in wall time, which includes waits for a core. */
  wallPauseMs: number;
}

export interface LimitedNodeOptions {
  readonly workerCount: number;
  /** Runs the TypeScript source instead of the bundle that the image and the package contain. */
  readonly isFromSource?: boolean;
  /** Further flags of Deno, such as those of a profiler. */
  readonly denoFlags?: readonly string[];
}

/** As in `deploy/ankylo`. */
const bundleFlags: readonly string[] = [
  ...["--no-config", "--no-lock", "--unstable-net"],
  ...["--unstable-no-legacy-abort", "--unstable-lazy-dynamic-imports"],
];

export class LimitedNode implements Subject, AsyncDisposable {
  /** Describes how the process has ended. Undefined while it runs. */
  ending: string | undefined;
  readonly #options: LimitedNodeOptions;
  readonly #directory = Deno.makeTempDirSync({ prefix: "ankylo_amplification_" });
  readonly #cgroup = new MemoryCgroup(memoryLimitBytes);
  readonly #http2 = Deno.createHttpClient({ http1: false, http2: true });
  readonly #lines: string[] = [];
  readonly #timer = setInterval(() => this.#sample(), 10);
  #server: ServerProcess | undefined;
  #etcdAddress = "";
  #peaks: Peaks = { memoryBytes: 0, pauseMs: 0, wallPauseMs: 0 };

  constructor(options: LimitedNodeOptions) {
    this.#options = options;
  }

  /** Starts the process, also after a kill. */
  async start(): Promise<void> {
    const { workerCount, isFromSource, denoFlags = [] } = this.#options;
    if (!isFromSource && this.#server === undefined) await buildProgram(this.#directory);
    this.#etcdAddress = `127.0.0.1:${freePorts(1)[0]}`;
    const probe = fileURLToPath(new URL("./pause_probe.ts", import.meta.url));
    const server = this.#server = await ServerProcess.start({
      dataDirectory: `${this.#directory}/data`,
      entry: isFromSource ? undefined : `${this.#directory}/lib/main.mjs`,
      denoFlags: ["-A", "--preload", probe, ...isFromSource ? [] : bundleFlags, ...denoFlags],
      wrapper: this.#cgroup.wrapper,
      lines: this.#lines,
      lineCountMax: Infinity,
      arguments: Object.entries({
        "--access-token": rootToken,
        "--archive": `file://${this.#directory}/archive`,
        "--etcd-listen": this.#etcdAddress,
        "--http-workers": `${workerCount}`,
        "--retention": "1h",
        "--shards": `${shardCount}`,
      }).flat().concat("--http-workers-always"),
    });
    this.ending = undefined;
    server.ended.then((code) => this.ending = `exit code ${code}: ${this.#lines.at(-1)}`);
    // Nothing depends on the node while it loads its modules.
    await setTimeout(100);
    this.takePeaks();
  }

  send(
    { port, target, headers, ...rest }: GeneratedRequest,
    signal?: AbortSignal,
  ): Promise<Response> {
    const origin = port === "api" ? this.#server?.url : `http://${this.#etcdAddress}`;
    return fetch(origin + target, {
      ...rest,
      headers: { ...headers, authorization: `Bearer ${rootToken}` },
      client: port === "grpc" ? this.#http2 : undefined,
      signal,
    });
  }

  sleep(delayMs: number): Promise<void> {
    return setTimeout(delayMs);
  }

  workMs(): number {
    if (this.ending !== undefined) return Infinity;
    try {
      return parseInt(Deno.readTextFileSync(`/proc/${this.#server?.pid}/schedstat`)) / 1e6;
    } catch {
      return Infinity;
    }
  }

  /** Returns the peaks since the last call. */
  takePeaks(): Peaks {
    this.#sample();
    const peaks = this.#peaks;
    this.#peaks = { memoryBytes: 0, pauseMs: 0, wallPauseMs: 0 };
    for (const line of this.#lines.splice(0)) {
      const [, cpuMs = 0, wallMs = 0] = /^pause (\d+) (\d+)$/.exec(line) ?? [];
      peaks.pauseMs = Math.max(peaks.pauseMs, Number(cpuMs));
      peaks.wallPauseMs = Math.max(peaks.wallPauseMs, Number(wallMs));
    }
    return peaks;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer);
    this.#http2.close();
    await this.#server?.kill();
    this.#cgroup[Symbol.dispose]();
    Deno.removeSync(this.#directory, { recursive: true });
  }

  #sample(): void {
    this.#peaks.memoryBytes = Math.max(this.#peaks.memoryBytes, this.#cgroup.anonymousBytes);
  }
}
