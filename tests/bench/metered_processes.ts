/**
 * Runs nodes and CLI commands, and measures their CPU time and peak memory.
 *
 * @module
 */
import { equal, ok } from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { Api } from "../datasets/api.ts";
import { freePorts } from "../support/free_ports.ts";
import type { RunningProcess } from "../support/running_process.ts";
import { launchServer } from "../support/server_process.ts";
import { cpuSeconds, residentMebibytes } from "./process_meter.ts";

/** A running node. */
export interface MeteredNode {
  readonly api: Api;
  readonly peerAddress: string;
  readonly process: RunningProcess;
}

type Output = ReadableStream<Uint8Array>;

const main = fileURLToPath(new URL("../../server/main.ts", import.meta.url));
const program = [
  "run",
  "--v8-flags=--max-semi-space-size=8,--expose-gc,--no-allocation-site-pretenuring",
  "-A",
  main,
];
const sampleMs = 100;

/** The processes of one benchmark. */
export class MeteredProcesses {
  readonly #nodes: MeteredNode[] = [];
  #cli = { seconds: 0, mebibytes: 0 };

  /** Starts a node, without waiting until it is ready. */
  launch(directory: string, flags: readonly string[]): MeteredNode {
    const [address, peerAddress] = freePorts(2).map((port) => `127.0.0.1:${port}`);
    const process = launchServer({
      dataDirectory: directory,
      listen: address,
      arguments: flags,
      denoFlags: ["-A"],
    });
    const api = new Api({ url: `http://${address}`, timeout: "10m" });
    const node = { api, peerAddress, process };
    this.#nodes.push(node);
    return node;
  }

  /** Starts a node, and waits until it is ready. */
  async start(directory: string, flags: readonly string[] = []): Promise<MeteredNode> {
    const node = this.launch(directory, flags);
    ok(await node.process.ready, node.process.lines.join("\n"));
    return node;
  }

  /** Runs a command that must succeed, and returns its JSON output. */
  cli<Result = Record<string, number>>(
    args: readonly string[],
    read: (output: Output) => Promise<Result> = (output) => new Response(output).json(),
  ): Promise<Result> {
    const child = new Deno.Command(Deno.execPath(), {
      args: [...program, ...args, "--output", "json"],
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    const timer = setInterval(() => this.#sample(child.pid), sampleMs);
    return Promise.all([
      child.status,
      new Response(child.stderr).text(),
      Promise.allSettled([read(child.stdout)]),
    ]).then(([{ code }, errors, [output]]) => {
      equal(code, 0, `ankylo ${args.join(" ")}: ${errors}`);
      if (output.status === "rejected") throw output.reason;
      return output.value;
    }).finally(() => clearInterval(timer));
  }

  /**
   * Measures work that runs at most one command. CPU time is summed over the nodes, and their peak
   * memory is the largest since they started.
   */
  async measure(work: () => Promise<unknown>): Promise<Record<string, number>> {
    const pids = () => this.#nodes.map(({ process }) => process.pid);
    const nodeSeconds = () => pids().reduce((sum, pid) => sum + cpuSeconds(pid), 0);
    this.#cli = { seconds: 0, mebibytes: 0 };
    const [startMs, secondsBefore] = [performance.now(), nodeSeconds()];
    await work();
    return {
      "wall s": (performance.now() - startMs) / 1_000,
      "server CPU s": nodeSeconds() - secondsBefore,
      "server peak MiB": Math.max(0, ...pids().map((pid) => residentMebibytes(pid, "VmHWM"))),
      "CLI CPU s": this.#cli.seconds,
      "CLI peak MiB": this.#cli.mebibytes,
    };
  }

  /** The last log lines of all nodes. */
  get logs(): string {
    return this.#nodes.flatMap(({ process }) => process.lines.slice(-20)).join("\n");
  }

  /** Stops all nodes. */
  async stop(): Promise<void> {
    await Promise.all(this.#nodes.splice(0).map(({ process }) => process[Symbol.asyncDispose]()));
  }

  #sample(pid: number): void {
    try {
      const mebibytes = residentMebibytes(pid, "VmHWM") || this.#cli.mebibytes;
      this.#cli = { seconds: cpuSeconds(pid), mebibytes };
    } catch {
      // The command has just exited.
    }
  }
}
