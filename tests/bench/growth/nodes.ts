/**
 * The nodes of a feature, and what they use beyond an empty node that has just started.
 *
 * @module
 */
import { execFileSync } from "node:child_process";
import { freePorts } from "../../support/free_ports.ts";
import { startListening } from "../../support/installed_programs.ts";
import { ServerProcess } from "../../support/server_process.ts";
import { until } from "../ankylo_node.ts";
import { resetPeakMemory, residentMebibytes } from "../process_meter.ts";
import { cpuMsOf } from "./cpu_clock.ts";
import { Http } from "./http_calls.ts";
import type { Cost } from "./verdict.ts";

/** The token of a node that is started with one. */
export const rootToken = "the-root-token-of-the-benchmark-0123456789";

export class Nodes implements AsyncDisposable {
  readonly folder: string;
  readonly etcdPort: number = freePorts(1)[0];
  readonly #checkout: string;
  readonly #running = new Map<string, ServerProcess>();
  readonly #others = new AsyncDisposableStack();
  #empty: Cost | undefined;

  constructor(parent: string, checkout: string) {
    this.folder = Deno.makeTempDirSync({ dir: parent });
    this.#checkout = checkout;
  }

  /** Starts a node on the data directory of that name. */
  async start(name: string, flags: readonly string[] = []): Promise<Http> {
    const node = await ServerProcess.start({
      dataDirectory: `${this.folder}/${name}`,
      sourceDirectory: this.#checkout,
      arguments: ["--memory-limit", "4GiB", "--value-size-max", "16MiB", ...flags],
      denoFlags: ["-A"],
    });
    this.#running.set(name, node);
    this.#empty ??= { cpuMs: cpuMsOf(node), mebibytes: residentMebibytes(node.pid) };
    return new Http(node.url, rootToken);
  }

  /** Starts a Redis server, which is not measured, runs inline commands, and returns its port. */
  async startRedis(commands: readonly string[]): Promise<number> {
    const [port] = freePorts(1);
    const flags = ["--bind", "127.0.0.1", "--port", `${port}`, "--dir", this.folder, "--save", ""];
    this.#others.use(await startListening(["redis-server", ...flags], port));
    execFileSync("redis-cli", ["-p", `${port}`, "--pipe"], {
      input: `${commands.join("\r\n")}\r\n`,
    });
    return port;
  }

  async kill(name: string): Promise<void> {
    await this.#running.get(name)?.kill();
    this.#running.delete(name);
  }

  /** Measures all nodes together, until the flushes and compactions that the work caused have ended. */
  async measure(work: () => Promise<void>): Promise<Cost> {
    await this.#settle();
    const before = new Map(this.#running.values().map((node) => [node, cpuMsOf(node)]));
    for (const { pid } of before.keys()) resetPeakMemory(pid);
    await work();
    await this.#settle();
    const empty = this.#empty ?? { cpuMs: 0, mebibytes: 0 };
    const cost = { cpuMs: 0, mebibytes: 0 };
    for (const node of this.#running.values()) {
      cost.cpuMs += Math.max(0, cpuMsOf(node) - (before.get(node) ?? empty.cpuMs));
      cost.mebibytes += Math.max(0, residentMebibytes(node.pid, "VmHWM") - empty.mebibytes);
    }
    return cost;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#running.values().map((node) => node.kill()));
    await this.#others.disposeAsync();
    Deno.removeSync(this.folder, { recursive: true });
  }

  async #settle(): Promise<void> {
    for (const { url } of this.#running.values()) {
      await until("a node to settle", async () => {
        const { tree } = (await new Http(url, rootToken).call("GET /v1/status")).statistics;
        return tree.compactionDebtBytes === 0 && tree.frozenMemtableCount === 0;
      }, 50);
    }
  }
}
