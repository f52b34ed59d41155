/**
 * Applies a `--delay` that is longer than the stored one. An operator who has noticed a mistake may restart with it.
 *
 * The delay binds this node's worker at once (`StandbyNode.delayMsMin`), and the whole cluster as soon as it is stored.
 * A shorter one is never applied, because it may be an outdated flag.
 *
 * @module
 */
import { errorText, PeriodicTask, type RunResult } from "../../../storage/env/mod.ts";
import { changeStandby } from "./standby_commands.ts";
import type { StandbyNode } from "./standby_node.ts";

const retryMs = 250;
const refusedRetryMs = 5_000;
const proposalMsMax = 5_000;

/** Stores the node's delay in the background, and retries until that succeeds or the node stops. */
export function storeStartupDelay(node: StandbyNode): void {
  const { config: { machine, clock, logger }, delayMsMin: delayMs, stopping: signal } = node;
  let refusal: string | undefined;

  async function run(): Promise<RunResult> {
    const previousMs = machine.state.standby?.delayMs;
    // The node may not have applied its log yet.
    if (previousMs === undefined) return;
    if (node.state?.delayMs !== previousMs) {
      try {
        const options = { deadlineMs: clock.monotonicMs() + proposalMsMax };
        const outcome = await changeStandby(node, { step: "lengthen_delay", delayMs }, options);
        if (!outcome.isDone) return warnOnce(outcome.reason);
        logger.log("info", "standby_delay_changed", { delayMs, previousMs });
      } catch (error) {
        return logger.log("debug", "standby_delay_not_shared", { reason: errorText(error) });
      }
    }
    node.delayMsMin = 0;
    return "idle";
  }

  function warnOnce(cause: string): void {
    if (cause === refusal) return;
    refusal = cause;
    const reason = `${cause}; until then, every data node needs the longer --delay`;
    logger.log("warn", "standby_delay_not_shared", { reason });
  }

  const periodMs = (): number => refusal === undefined ? retryMs : refusedRetryMs;
  if (delayMs > 0) new PeriodicTask({ clock, signal, periodMs, run }).startNow();
}
