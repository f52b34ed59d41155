/**
 * A simulated process that runs the real client, with its own clock, randomness and network.
 *
 * The client has one `host` for all its instances. The replacement finds the calling process through an
 * `AsyncLocalStorage`, and leaves code outside of any simulated process with the real host.
 *
 * @module
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { type Host, host, type Timer } from "../../../client/host.ts";
import { type Client, connect } from "../../../client/mod.ts";
import type { Random } from "../../../storage/env/mod.ts";
import { ClientNetwork } from "./client_network.ts";
import { type ClusterStage, sleep } from "./cluster_clients.ts";
import { MemberClock } from "./member_clock.ts";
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

const currentHost = new AsyncLocalStorage<Host>();
const realHost: Host = { ...host };

/** One process with one client. */
export class ClientProcess {
  readonly db: Client;
  readonly clock: MemberClock;
  readonly #stage: ClusterStage;
  readonly #network: ClientNetwork;
  readonly #host: Host;
  readonly #death = Promise.withResolvers<undefined>();
  #isAlive = true;

  constructor(stage: ClusterStage) {
    const { scheduler, random } = this.#stage = stage;
    routeHost();
    this.clock = new MemberClock(scheduler, {
      rate: drawItem(stage, [1, 0.98, 1.02]),
      jumpMicros: 0,
    });
    this.#host = simulatedHost(this.clock, random);
    const { urls, fetch } = this.#network = new ClientNetwork(stage, this.clock);
    const options = { fetch, routing: random.below(4) === 0, onWarning: () => {} };
    this.db = this.enter(() => connect(urls, options));
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  /** Calls a function in this process. Every use of the client or its results needs this, even reading a signal. */
  enter<Result>(call: () => Result): Result {
    return currentHost.run(this.#host, call);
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

function routeHost(): void {
  const current = () => currentHost.getStore() ?? realHost;
  const routed: Host = {
    monotonicMs: () => current().monotonicMs(),
    wallMs: () => current().wallMs(),
    random: () => current().random(),
    randomWords: (count) => current().randomWords(count),
    nextSequence: () => current().nextSequence(),
    setTimeout: (fire, delayMs) => current().setTimeout(fire, delayMs),
    clearTimeout: (timer) => current().clearTimeout(timer),
    setInterval: (fire, periodMs) => current().setInterval(fire, periodMs),
    clearInterval: (timer) => current().clearInterval(timer),
  };
  Object.assign(host, routed);
}

function simulatedHost(clock: MemberClock, random: Random): Host {
  let sequence = 0;
  const start = (fire: () => void, delayMs: number, { repeats }: { readonly repeats: boolean }) => {
    const arm = () =>
      // Real timers take at least a millisecond.
      clock.setTimer(Math.max(1, delayMs), () => {
        if (repeats) timer = arm();
        currentHost.run(simulated, fire);
      });
    let timer = arm();
    return (() => timer.cancel()) as unknown as Timer;
  };
  const clear = (timer: Timer | undefined) => (timer as unknown as (() => void) | undefined)?.();
  const simulated: Host = {
    monotonicMs: () => clock.monotonicMs(),
    wallMs: () => Math.floor(clock.wallMicros() / 1_000),
    random: () => random.fraction(),
    randomWords: (count) => Uint32Array.from({ length: count }, () => random.below(2 ** 32)),
    nextSequence: () => sequence++,
    setTimeout: (fire, delayMs) => start(fire, delayMs, { repeats: false }),
    clearTimeout: clear,
    setInterval: (fire, periodMs) => start(fire, periodMs, { repeats: true }),
    clearInterval: clear,
  };
  return simulated;
}
