/**
 * Holds back the commands that are unsafe after a forced recovery, which may have lost committed writes.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import { ConsensusError } from "../../../consensus/mod.ts";
import { decodeCommand } from "../commands/command.ts";
import type { Footprint } from "../commands/footprint.ts";
import { type FenceState, whyFenced } from "../commands/recovery_fence.ts";
import { ShardError } from "../model/errors.ts";
import { answerMsMax } from "../model/failures.ts";
import type { DataGroup } from "./leadership.ts";
import { bytesOf, type Proposal } from "./offer.ts";
import type { Replica } from "./replica.ts";

/** Dependencies of a {@linkcode RecoveryGuard}. */
export interface RecoveryGuardConfig {
  readonly group: DataGroup;
  readonly replica: Replica;
  readonly clock: Clock;
  /** Returns the restrictions until the shards are reconciled; undefined if there are none. */
  fence?(): FenceState | undefined;
  /** Returns the version of the last forced recovery, or 0. */
  recoveredVersion?(): number;
}

const pollMs = 100;

/** Checks the commands of one shard's leader. */
export class RecoveryGuard {
  readonly #config: RecoveryGuardConfig;

  constructor(config: RecoveryGuardConfig) {
    this.#config = config;
  }

  /** Returns whether a command must wait for the reconciliation. */
  isFenced(proposal: Proposal): boolean {
    return this.#whyFenced(proposal) !== undefined;
  }

  /** Waits before a fenced command is checked again. @throws {ShardError} `contended`. @throws {ConsensusError} */
  async pause(proposal: Proposal, deadlineMs: number): Promise<void> {
    const { clock, group } = this.#config;
    if (clock.monotonicMs() + pollMs + answerMsMax >= deadlineMs) {
      throw new ShardError("contended", `Cannot write yet: ${this.#whyFenced(proposal)}`);
    }
    await clock.sleep(pollMs);
    if (!group.isLeader) {
      throw new ConsensusError("not_leader", "Cannot run: another node is the leader");
    }
  }

  /**
   * Rejects range checks that were validated before the recovery.
   *
   * @throws {ShardError} `version_abandoned`, which `writes/range_transactions.ts` turns into failed checks.
   */
  checkRanges({ checkedRanges }: Footprint): void {
    if (checkedRanges === undefined) return;
    const version = this.#config.recoveredVersion?.() ?? 0;
    if (!checkedRanges.some(({ since }) => since < version)) return;
    const message = "Cannot commit: a forced recovery may have lost writes in a checked range";
    throw new ShardError("version_abandoned", message);
  }

  #whyFenced(proposal: Proposal): string | undefined {
    const fence = this.#config.fence?.();
    if (fence === undefined && proposal.touched.isDeclaration !== true) return undefined;
    const bytes = bytesOf(proposal);
    const { catalog } = this.#config.replica;
    return whyFenced(decodeCommand(bytes, 0, bytes.length), { fence, catalog });
  }
}
