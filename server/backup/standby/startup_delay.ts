/**
 * Applies a `--delay` that is longer than the stored one: an operator who has noticed a mistake restarts with it.
 *
 * It binds this node's worker at once, and the whole cluster as soon as it is committed. A shorter one is never
 * applied, because it may be the outdated flag of another node.
 *
 * @module
 */
import {
  type Clock,
  errorText,
  type Logger,
  PeriodicTask,
  type RunResult,
} from "../../../storage/env/mod.ts";
import type { ClusterState, StandbyState } from "../../../sharding/backup/mod.ts";
import type { StandbyCommands } from "./standby_commands.ts";

/** Dependencies of a {@linkcode StartupDelay}. */
export interface StartupDelayConfig {
  /** The setting of this node. */
  readonly delayMs: number;
  readonly machine: Pick<ClusterState, "state">;
  readonly commands: Pick<StandbyCommands, "change">;
  readonly clock: Clock;
  readonly logger: Logger;
}

const retryMs = 250;
const refusedRetryMs = 5_000;
const proposalMsMax = 5_000;

/** The delay of this node's settings, until the replicated state has it. */
export class StartupDelay {
  readonly #config: StartupDelayConfig;
  readonly #task: PeriodicTask;
  #isPending: boolean;
  #refusal: string | undefined;

  constructor(config: StartupDelayConfig) {
    this.#config = config;
    this.#isPending = config.delayMs > 0;
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: () => this.#refusal === undefined ? retryMs : refusedRetryMs,
      run: () => this.#commit(),
    });
  }

  start(): void {
    if (this.#isPending) this.#task.startNow();
  }

  stop(): void {
    this.#task.stop();
  }

  /** Returns the state with the delay that applies on this node. */
  applyTo(standby: StandbyState | undefined): StandbyState | undefined {
    const { delayMs } = this.#config;
    return this.#isPending && isShorter(standby, delayMs) ? { ...standby, delayMs } : standby;
  }

  async #commit(): Promise<RunResult> {
    const { machine, commands, delayMs, clock, logger } = this.#config;
    const { standby } = machine.state;
    // The log may not be applied yet.
    if (standby === undefined) return;
    if (isShorter(standby, delayMs)) {
      try {
        const deadlineMs = clock.monotonicMs() + proposalMsMax;
        const outcome = await commands.change({ step: "lengthen_delay", delayMs }, { deadlineMs });
        if (!outcome.isDone) return this.#warn(outcome.reason);
        logger.log("info", "standby_delay_changed", { delayMs, previousMs: standby.delayMs });
      } catch (error) {
        return logger.log("debug", "standby_delay_not_shared", { reason: errorText(error) });
      }
    }
    this.#isPending = false;
    return "idle";
  }

  #warn(refusal: string): void {
    if (refusal === this.#refusal) return;
    this.#refusal = refusal;
    const reason = `${refusal}; until then, every data node needs the longer --delay`;
    this.#config.logger.log("warn", "standby_delay_not_shared", { reason });
  }
}

function isShorter(standby: StandbyState | undefined, delayMs: number): standby is StandbyState {
  return standby !== undefined && standby.end === undefined && standby.until === undefined &&
    standby.delayMs < delayMs;
}
