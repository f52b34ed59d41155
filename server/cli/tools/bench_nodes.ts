/**
 * The nodes that `ankylo bench` loads. The connections of a silent node move to the others.
 *
 * @module
 */
import type { SilenceError, SilenceWatch } from "../../../client/mod.ts";
import { CliError } from "../support/cli_error.ts";
import type { CliIo } from "../cli_io.ts";
import type { ServerCalls } from "../support/server_calls.ts";
import { failoverLimits, lastResortLimits, responseMsMax } from "../support/watched_fetch.ts";

/** The URLs whose nodes have not been silent during a run. */
export class BenchNodes {
  readonly #io: Pick<CliIo, "writeError">;
  readonly #client: ServerCalls;
  #urls: readonly string[];

  constructor(io: Pick<CliIo, "writeError">, client: ServerCalls) {
    this.#io = io;
    this.#client = client;
    this.#urls = client.urls;
  }

  /** Leaves out the nodes that are silent already, so that finding them does not distort the run. */
  async check(): Promise<void> {
    if (this.#urls.length === 1) return;
    await Promise.all(this.#urls.map(async (url) => {
      const silence = await this.#client.silenceOf(url);
      if (silence !== undefined) this.#drop(url, silence);
    }));
  }

  /**
   * Runs the work of one connection, and again at another node if its node falls silent.
   *
   * @param work Calls `watch.heard()` for each response. `signal` tells it to close its connection.
   */
  async run(
    index: number,
    work: (url: string, node: { watch: SilenceWatch; signal: AbortSignal }) => Promise<void>,
  ): Promise<void> {
    for (;;) {
      const url = this.#urls[index % this.#urls.length];
      const limits = this.#urls.length > 1 ? failoverLimits : lastResortLimits;
      const ending = new AbortController();
      const silent = Promise.withResolvers<SilenceError>();
      const watch = this.#client.liveness
        .watch(url, { ...limits, waitMsMax: responseMsMax }, silent.resolve);
      // A pending connection or handshake cannot be interrupted.
      const silence = await Promise.race([
        work(url, { watch, signal: ending.signal }),
        silent.promise,
      ])
        .finally(() => watch.clear());
      if (!silence) return;
      ending.abort(silence);
      this.#drop(url, silence);
    }
  }

  /** @throws {CliError} `unreachable` if it is the last node. */
  #drop(url: string, silence: SilenceError): void {
    if (!this.#urls.includes(url)) return;
    const others = this.#urls.filter((other) => other !== url);
    if (others.length === 0) throw new CliError("unreachable", `Cannot reach ${url}: ${silence}`);
    this.#urls = others;
    this.#io.writeError(`warning: continuing without ${url}: ${silence}\n`);
  }
}
