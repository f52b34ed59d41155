/**
 * Keeps the commands of a batch that have the same key in order.
 *
 * The local log preserves their order, but forwarding to another node and retries do not.
 *
 * @module
 */
import type { Command, CommandResult, WriteOptions } from "../api/database.ts";
import { footprint } from "../commands/command.ts";
import { firstKey } from "../commands/footprint.ts";
import type { OrderedCommand } from "../replica/leader.ts";

/** The position of a command among those on its key. */
export interface KeyOrder {
  readonly own?: OrderedCommand;
  readonly before?: OrderedCommand;
}

/** Returns a function that proposes each command with a reference to the previous one on its key. */
export function inOrderOfKeys(
  propose: (command: Command, options: WriteOptions, order: KeyOrder) => Promise<CommandResult>,
): (command: Command, options: WriteOptions) => Promise<CommandResult> {
  const tails = new Map<string, OrderedCommand>();
  return (command, options) => {
    const key = firstKey(footprint(command));
    const before = tails.get(key);
    // A command can be rejected before the previous one is decided. The next one must still follow all earlier ones.
    const isElsewhere = before?.isElsewhere === true;
    const own: OrderedCommand = { decided: Promise.resolve(), isElsewhere };
    tails.set(key, own);
    const result = propose(command, options, { own, before });
    own.decided = before === undefined
      ? result
      : Promise.allSettled([before.decided, result]).then(() => {});
    return result;
  };
}
