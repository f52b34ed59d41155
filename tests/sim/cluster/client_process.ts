/**
 * A simulated process that runs the real client, with its own clock, randomness and network.
 *
 * @module
 */
import { AnkyloError, type Client, connect } from "../../../client/mod.ts";
import { ClientNetwork, type NetworkOptions } from "./client_network.ts";
import { type ClusterStage, sleep } from "./cluster_clients.ts";
import { MemberClock } from "./member_clock.ts";
import { type EnterProcess, virtualHost } from "./virtual_host.ts";
import { drawItem } from "./workload_tools.ts";

/** What can happen to a process. All but a crash are temporary. */
export const clientFaults = [
  "cut",
  "cut of responses",
  "cut with a clock step",
  "pause",
  "suspension",
  "crash",
] as const;

/** One process with one client. */
export class ClientProcess {
  readonly db: Client;
  readonly clock: MemberClock;
  readonly #stage: ClusterStage;
  readonly #network: ClientNetwork;
  readonly #enter: EnterProcess;
  readonly #death = Promise.withResolvers<undefined>();
  #isAlive = true;

  constructor(stage: ClusterStage, network: NetworkOptions = {}) {
    const { scheduler, random } = this.#stage = stage;
    this.clock = new MemberClock(scheduler, {
      rate: drawItem(stage, [1, 0.98, 1.02]),
      jumpMicros: 0,
    });
    this.#enter = virtualHost(this.clock, random);
    const { urls, fetch } = this.#network = new ClientNetwork(stage, this.clock, network);
    const options = { fetch, routing: random.below(4) === 0, onWarning: () => {} };
    this.db = this.enter(() => connect(urls, options));
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  /** Calls a function in this process. Every use of the client or its results needs this, even reading a signal. */
  enter<Result>(call: () => Result): Result {
    return this.#enter(call);
  }

  /** Runs work in this process. Resolves with undefined if the process dies first. */
  run<Result>(work: (db: Client) => Promise<Result>): Promise<Result | undefined> {
    return Promise.race([this.enter(() => work(this.db)), this.#death.promise]);
  }

  /** Injects a fault, and resolves when it has ended. */
  async suffer(fault: typeof clientFaults[number], durationMs: number): Promise<void> {
    if (fault === "crash") return this.kill();
    if (fault === "pause") this.clock.pause();
    else if (fault === "suspension") this.clock.suspend();
    else this.#network.cut({ passesRequests: fault === "cut of responses" });
    if (fault === "cut with a clock step") this.clock.jump(-durationMs);
    await sleep(this.#stage, durationMs);
    this.clock.resume();
    this.#network.heal();
  }

  /** Ends the process without any cleanup. */
  kill(): void {
    this.#isAlive = false;
    this.clock.stop();
    this.#network.close();
    this.#death.resolve(undefined);
  }
}

/** Returns what the failure of a call says about its write. One that no fault explains fails the run. */
export function failedOutcome({ notes }: ClusterStage, error: unknown): "refused" | "unknown" {
  const { code, problem } = error instanceof AnkyloError ? error : {};
  // A cursor reports a vacuumed version with its own code, for example after moving to another node.
  const isVacuumed = problem?.code === "version_vacuumed" || problem?.code === "cursor_expired";
  if (code === "unavailable" || code === "conflict" || isVacuumed) return "refused";
  if (code === "cancelled" && notes.hasCancellations === true) return "refused";
  if (code !== "unknown" && problem?.code !== "storage_failed") {
    notes.wrongs.push(`A call fails with ${JSON.stringify(problem)}: ${(error as Error).stack}`);
  }
  return "unknown";
}
