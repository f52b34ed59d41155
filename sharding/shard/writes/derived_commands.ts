/**
 * Decides before a command is proposed whether it leaves derived writes of linked keys (`Write.isDerived`).
 *
 * Edits always do. `append` and the sums of Deno KV that do not merge are older than peer protocol 15, so the choice
 * is recorded in the log, and every replica and every replay computes the same records. They are marked only once edits
 * are in use: otherwise they would wait for the meta group, and prevent a downgrade.
 *
 * @module
 */
import type { Command } from "../api/database.ts";
import type { Mutation } from "../commands/mutation.ts";
import { traitsOf } from "../commands/mutation_traits.ts";
import type { Transaction } from "../commands/transaction.ts";

/** Returns whether a command has one of those older mutations. */
export function hasDerivable(command: Command): command is Transaction {
  return command.kind === "transaction" && command.mutations.some(isDerivable);
}

/** Returns the transaction with those mutations marked. */
export function withDerivedWrites(command: Transaction): Transaction {
  const mutations = command.mutations.map((one) =>
    isDerivable(one) ? { ...one, isDerived: true as const } : one
  );
  return { ...command, mutations };
}

/** Returns whether a command brings a derived write from another cluster. */
export function bringsDerivedWrites(command: Command): boolean {
  return command.kind === "link" &&
    command.changes.some(([, change]) =>
      "fresh" in change && change.fresh.some(({ isDerived }) => isDerived)
    );
}

function isDerivable(mutation: Mutation): boolean {
  return traitsOf(mutation).link.isDerivable?.(mutation) === true;
}
