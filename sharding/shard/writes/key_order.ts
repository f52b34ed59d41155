/**
 * Keeps the commands of a batch that have the same key in order, also across retries of the batch.
 *
 * A retry with the same idempotency key applies the commands that have failed. They must not then follow later ones, so
 * after a transient failure, the later commands on that key fail too.
 *
 * @module
 */
import type { Command, CommandResult, WriteOptions } from "../api/database.ts";
import { footprint } from "../commands/command.ts";
import { firstKey } from "../commands/footprint.ts";
import { ShardError, type ShardErrorCode } from "../model/errors.ts";
import { noLeader } from "../model/failures.ts";
import { appendCommand, type KeyOrder, type OrderedCommand } from "../replica/command_order.ts";

const transientCodes: ReadonlySet<ShardErrorCode> = new Set([
  "no_leader",
  "contended",
  "overloaded",
  "deadline_exceeded",
  "repairing",
  "stopped",
  "read_only",
  "standby",
]);

/** Returns a function that proposes each command with a reference to the previous one on its key. */
export function inOrderOfKeys(
  propose: (command: Command, options: WriteOptions, order: KeyOrder) => Promise<CommandResult>,
): (command: Command, options: WriteOptions) => Promise<CommandResult> {
  const tails = new Map<string, OrderedCommand>();
  return (command, options) => {
    const key = firstKey(footprint(command));
    const { own, result } = appendCommand(
      tails.get(key),
      (order) => propose(command, options, order),
      options.request === undefined ? noBarrier : barrierOf,
    );
    tails.set(key, own);
    return result;
  };
}

function barrierOf(failure: unknown): Error | undefined {
  if (!(failure instanceof ShardError)) return undefined;
  // The later commands are not in doubt, because they have not run.
  if (failure.code === "outcome_unknown") return noLeader(failure);
  return transientCodes.has(failure.code) ? failure : undefined;
}

function noBarrier(): undefined {}
