/**
 * Runs the real command line in virtual time, against simulated nodes.
 *
 * A command uses the host's `fetch`, timers and random numbers. These are replaced while a run lasts, so no request
 * reaches a socket. Virtual time stands still while a command loads its modules, which keeps a seed repeatable.
 *
 * @module
 */
import { AsyncLocalStorage } from "node:async_hooks";
import type { CliIo } from "../../../server/cli/cli_io.ts";
import { runCli } from "../../../server/cli/run.ts";
import { type Random, type Timer, withTimeLimit } from "../../../storage/env/mod.ts";
import { SiteClients } from "../switchover/site_clients.ts";
import type { Sites } from "../switchover/sites.ts";
import { SimClock } from "../time/sim_clock.ts";

/** What a user sees of a command. */
export interface CommandResult {
  /** Undefined if the command was killed at its time limit. */
  readonly code: number | undefined;
  readonly stdout: string;
  /** Both output streams. */
  readonly text: string;
}

interface CommandProcess {
  readonly clock: SimClock;
  /** Called whenever it waits for something simulated. */
  onWait(): void;
}

const currentProcess = new AsyncLocalStorage<CommandProcess | undefined>();
const commandMsMax = 120_000;

/** The operator's terminal. */
export class Terminal {
  readonly #sites: Sites;
  readonly #network: SiteClients;
  readonly #random: Random;
  readonly #loading: Promise<void>[] = [];
  #onLoading: () => void = () => {};

  constructor(sites: Sites) {
    this.#sites = sites;
    this.#network = new SiteClients(sites, "terminal");
    this.#random = sites.random.fork("commands");
  }

  /** Lets time pass until a scenario ends. Commands can only be run within it. */
  async drive(scenario: () => Promise<void>): Promise<void> {
    using _host = this.#replaceHost();
    const ended = scenario().then(() => true);
    for (;;) {
      const loading = new Promise<false>((resolve) => this.#onLoading = () => resolve(false));
      while (this.#loading.length > 0) await this.#loading.shift();
      if (await this.#sites.scheduler.until(Promise.race([ended, loading]))) return;
    }
  }

  /** Runs `ankylo WORDS` against a node. */
  async run(node: string, words: string): Promise<CommandResult> {
    const { scheduler, clock } = this.#sites;
    const loaded = Promise.withResolvers<void>();
    const process = { clock: new SimClock(scheduler), onWait: loaded.resolve };
    let [stdout, text] = ["", ""];
    const io: CliIo = {
      environment: (name) => name === "ANKYLO_URL" ? `http://${node}` : undefined,
      stdin: ReadableStream.from([]),
      write(chunk) {
        [stdout, text] = [stdout + chunk, text + chunk];
        return Promise.resolve();
      },
      writeError: (chunk) => void (text += chunk),
      progressStream: { write: () => true },
      isInputTerminal: false,
      isOutputTerminal: false,
      isErrorTerminal: false,
      confirm: () => false,
    };
    // Other commands that start in this event must not overtake it.
    await clock.sleep(0);
    this.#loading.push(loaded.promise);
    this.#onLoading();
    const running = currentProcess.run(process, () => runCli(words.split(" "), io));
    const code = await withTimeLimit(running.finally(loaded.resolve), {
      clock,
      limitMs: commandMsMax,
    });
    process.clock.stop();
    return { code, stdout, text };
  }

  #replaceHost(): Disposable {
    const stack = new DisposableStack();
    /** Replaces a function for the commands. Other callers get the real one. */
    const replace = <Args extends unknown[]>(
      owner: object,
      name: string,
      simulated: (process: CommandProcess, ...args: Args) => unknown,
    ): void => {
      const real = Reflect.get(owner, name);
      stack.defer(() => Reflect.set(owner, name, real));
      Reflect.set(owner, name, (...args: Args) => {
        const process = currentProcess.getStore();
        return process ? simulated(process, ...args) : real.apply(owner, args);
      });
    };
    replace(globalThis, "setTimeout", startTimer);
    replace(globalThis, "setInterval", startInterval);
    for (const name of ["clearTimeout", "clearInterval"]) {
      replace(globalThis, name, (_, timer?: Timer) => timer?.cancel());
    }
    replace(AbortSignal, "timeout", (process, delayMs: number) => {
      const controller = new AbortController();
      startTimer(process, () => controller.abort(), delayMs);
      return controller.signal;
    });
    replace(Math, "random", () => this.#random.fraction());
    // Creating a real one takes milliseconds.
    replace(Deno, "createHttpClient", () => ({ close() {} }));
    const { fetch } = globalThis;
    stack.defer(() => globalThis.fetch = fetch);
    globalThis.fetch = (input, init) => {
      currentProcess.getStore()?.onWait();
      return currentProcess.run(undefined, () => this.#network.fetch(input, init));
    };
    return stack;
  }
}

function startTimer(process: CommandProcess, fire: () => void, delayMs: number = 0): Timer {
  process.onWait();
  return process.clock.setTimer(Math.max(1, delayMs), () => currentProcess.run(process, fire));
}

function startInterval(process: CommandProcess, fire: () => void, periodMs: number): Timer {
  const repeat = (): void => {
    timer = startTimer(process, repeat, periodMs);
    fire();
  };
  let timer = startTimer(process, repeat, periodMs);
  return { cancel: () => timer.cancel() };
}
