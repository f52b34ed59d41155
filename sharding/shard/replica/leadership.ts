/**
 * What the writes and the reads of a shard's leader both need: its Raft group, and checks that it may still act.
 *
 * @module
 */
import type { ByteWriter, Clock } from "../../../storage/env/mod.ts";
import { ConsensusError, type Endorsement, type ProposeOptions } from "../../../consensus/mod.ts";
import type { Footprint } from "../commands/footprint.ts";
import type { AppliedResult } from "../model/command_result.ts";
import { ShardError } from "../model/errors.ts";
import { answerMsMax } from "../model/failures.ts";
import type { GroupView } from "../rpc/group_calls.ts";
import type { Replica } from "./replica.ts";

/** The data group, as commands and reads use it. */
export interface DataGroup extends GroupView {
  /** Appends a command to the log. Resolves with its result once it is applied. */
  propose(encode: (out: ByteWriter) => void, options: ProposeOptions): Promise<AppliedResult>;
  /** Resolves once a quorum has confirmed that this member leads. */
  confirmRead(
    options: { readonly deadlineMs: number; readonly endorsement?: Endorsement },
  ): Promise<void>;
  holdsLease(): boolean;
  /** Returns this follower's endorsement, for a request to the leader. */
  endorse?(): Endorsement | undefined;
  /** Returns whether an endorsement replaces the lease for the read that carries it. */
  isConfirmedBy?(endorsement: Endorsement | undefined): boolean;
  /** Sends followers what was deferred, so that their reads need not wait for it. */
  expedite?(): void;
  readonly term: number;
  /** Resolves once all that is on its way to the log by now is decided; undefined if nothing is. */
  whenCaughtUp(options: { readonly deadlineMs: number }): Promise<void> | undefined;
  /** Rises when new or pending proposals are rejected, before their promises show it. */
  readonly rejectionCount?: number;
  /** True if `whenCaughtUp` would not wait. */
  readonly isCaughtUp?: boolean;
  /** Resolves once an entry is applied here. */
  whenApplied(index: number, options: { readonly deadlineMs: number }): Promise<void>;
}

/** Longest time between two checks of the locks. */
const lockLookMs = 1_000;

/** Returns whether the shard has given its keys to the targets of a split or merge. */
export function hasCeded(replica: Replica): boolean {
  return replica.lifecycle.cededAt > 0;
}

/** Checks that this node has led ever since a term began. Otherwise its entries in flight may still commit. */
export function checkTerm(group: DataGroup, term: number): void {
  if (group.isLeader && group.term === term) return;
  throw new ConsensusError("not_leader", "Cannot read: this member has lost the leadership");
}

/** Returns whether a command that is proposed now would meet a lock. */
export function isLocked(
  replica: Pick<Replica, "locks" | "versionNow">,
  touched: Footprint,
): boolean {
  return replica.locks.size > 0 && replica.locks.isBlocked(touched, "", replica.versionNow);
}

/** Waits until a transaction releases keys, or for a while. @throws {ShardError} `contended`. */
export async function whenUnlocked(
  { replica, clock, group }: {
    readonly replica: Replica;
    readonly clock: Clock;
    readonly group: DataGroup;
  },
  deadlineMs: number,
  waitMsMax: number = lockLookMs,
): Promise<void> {
  const leftMs = deadlineMs - answerMsMax - clock.monotonicMs();
  // A shorter timer may round to no time at all, and the caller would spin.
  if (leftMs < 1) {
    throw new ShardError(
      "contended",
      "Cannot run: other transactions have locked one of the keys",
    );
  }
  if (!group.isLeader) {
    throw new ConsensusError("not_leader", "Cannot run: another node is the leader");
  }
  const { promise, resolve } = Promise.withResolvers<void>();
  const timer = clock.setTimer(Math.min(leftMs, waitMsMax), resolve);
  replica.locks.whenChanged().then(resolve, resolve);
  await promise;
  timer.cancel();
}
