/**
 * Decides whether history is kept beyond the retention period: for etcd's clients, or while a member's retention is
 * unknown. `history_keeper.ts` then bounds it.
 *
 * @module
 */
import type { KeptHistory } from "../../sharding/shard/replica/horizon_drawing.ts";
import type { EffectiveSettings, LiveOptions } from "./effective_settings.ts";

/** Returns the version that the watermarks do not pass. It starts over whenever the budget grows. */
export function keptHistory(settings: EffectiveSettings): KeptHistory {
  const history: KeptHistory = { version: Infinity };
  let previousBytes = 0;
  settings.observe(() => {
    const budgetBytes = budgetOf(settings.options);
    if (budgetBytes === 0) history.version = Infinity;
    else if (budgetBytes > previousBytes) history.version = 0;
    previousBytes = budgetBytes;
    history.isLimitUnknown = !settings.options.isHistoryLimitKnown;
  });
  return history;
}

/** Returns the space that such history may take, if the disk has it. */
export function budgetOf({ isHistoryLimitKnown, historySizeBytesMax }: LiveOptions): number {
  return isHistoryLimitKnown ? historySizeBytesMax : Infinity;
}
