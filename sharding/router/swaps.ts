/**
 * Compare-and-swap transactions, and which of them have won.
 *
 * A **swap** is a check of a key's version together with a set or a delete of that key. A key never returns to an old
 * version, so at most one transaction with a given swap ever commits. Once one has, no attempt of another request with
 * that swap has committed or will commit. That needs no lease, lock or log entry to be certain.
 *
 * Only a forced recovery can undo a winner. Checks of versions from before the last one are left to the log.
 *
 * @module
 */
import type { RequestIdentity } from "../shard/api/database.ts";
import { traitsOf } from "../shard/commands/mutation_traits.ts";
import type { CommandResult } from "../shard/model/command_result.ts";
import { drawnFingerprint } from "../shard/model/request_memory.ts";
import { certainFailureOf, checksOf } from "./failed_checks.ts";
import type { Plan } from "./transaction_plan.ts";

export { drawnFingerprint };

const winnerCountMax = 1_024;

/** Returns the swaps of a transaction, each as a string that identifies its key and version. */
export function swapsOf(plan: Plan): string[] {
  const { command } = plan;
  if (command.kind !== "transaction") return [];
  return checksOf(plan).flatMap((check) => {
    if (!("version" in check) || check.version === null) return [];
    const isReplaced = command.mutations.some((one) => one.key === check.key && replaces(one));
    return isReplaced ? [`${check.version} ${check.key}`] : [];
  });
}

/** The requests that have most recently committed swaps with this node as their coordinator. */
export class SwapWinners {
  /** Request IDs by swap, oldest first. */
  readonly #winners = new Map<string, string>();
  readonly #recoveredVersion: () => number;

  /** @param recoveredVersion Returns the version of the last forced recovery, or 0. */
  constructor(recoveredVersion: () => number = () => 0) {
    this.#recoveredVersion = recoveredVersion;
  }

  /** Notes a commit of this very plan. The recorded result of its request may belong to another command. */
  committed(plan: Plan): void {
    for (const swap of swapsOf(plan)) this.#winners.set(swap, plan.request.id.toHex());
    for (const swap of this.#winners.keys()) {
      if (this.#winners.size <= winnerCountMax) break;
      this.#winners.delete(swap);
    }
  }

  /**
   * Returns the final result of a transaction that has lost a swap; undefined if the log must decide. The result of a
   * request with an idempotency key must be recorded, so that a reuse of the key is detected.
   */
  failureOf(plan: Plan): CommandResult | undefined {
    if (this.#winners.size === 0 || !isDrawn(plan.request)) return undefined;
    const own = plan.request.id.toHex();
    const hasLost = swapsOf(plan).some((swap) => (this.#winners.get(swap) ?? own) !== own);
    if (!hasLost) return undefined;
    const recovered = this.#recoveredVersion();
    const mayBeUndone = checksOf(plan).some((check) =>
      "version" in check && (check.version ?? 0) <= recovered
    );
    return mayBeUndone ? undefined : certainFailureOf(plan);
  }
}

/** Returns true for `set` and `delete`. Other mutations that write a value read the old one, or write another key. */
function replaces(mutation: Parameters<typeof traitsOf>[0]): boolean {
  const traits = traitsOf(mutation);
  return traits?.writes === "tombstone" ||
    (traits?.reads === "nothing" && traits.lease === "reset");
}

function isDrawn({ fingerprint }: RequestIdentity): boolean {
  return drawnFingerprint.every((byte, at) => byte === fingerprint[at]);
}
