/**
 * The stages of a write on the node that leads its shard. {@linkcode Proposer.propose} lists them.
 *
 * A stage awaits only if it has to, so commands that need not wait enter the log in the order of their arrival.
 *
 * A command is either a client's, or a _step_: this shard's part of a larger operation, such as the prepare of a
 * cross-shard transaction. A step may hold locks in other shards, so it returns `blocked` instead of waiting for long.
 * A _claim_ reserves a value in a unique index, and may belong to another shard than the key that has the value.
 *
 * @module
 */
import type { Deadline } from "../../../storage/env/mod.ts";
import { ConsensusError } from "../../../consensus/mod.ts";
import { allDeferred } from "../commands/batch.ts";
import { type Footprint, hasKeys } from "../commands/footprint.ts";
import { mayClaim } from "../indexes/claims.ts";
import type { ClaimNote } from "../model/claim_plan.ts";
import type { AppliedResult, CommandResult } from "../model/command_result.ts";
import { ShardError } from "../model/errors.ts";
import { resharding } from "../model/failures.ts";
import { isWriteFenced, readOnlyError } from "../model/write_fence.ts";
import type { KeyEvents } from "../statistics/key_events.ts";
import type { LeaderReads } from "./leader_reads.ts";
import { checkTerm, hasCeded, isLocked, whenUnlocked } from "./leadership.ts";
import { LockQueue, type QueuePlace } from "./lock_queue.ts";
import {
  type AppendChain,
  isDiskFull,
  isFinal,
  LogAppender,
  mayUseHeadroom,
} from "./log_appender.ts";
import { blocked, bytesOf, isSingleKeyWrite, type Offer, type Proposal } from "./offer.ts";
import { ReadAhead, type ReadAheadConfig, withClaims } from "./read_ahead.ts";
import { RecoveryGuard, type RecoveryGuardConfig } from "./recovery_guard.ts";
import type { WriteThrottle } from "./write_throttle.ts";

/** The coordinator of cross-shard transactions. */
export interface AcrossShards {
  /** Returns whether a command has keys outside the shard of a group. */
  spans(touched: Footprint, groupId: number): boolean;
  /**
   * Runs such a command, or one that claims unique values, on the node that leads the shard of its first key.
   *
   * @param command Its bytes. @param options.notes The claims that it is known to need.
   */
  run(
    command: Uint8Array,
    options: Deadline & { readonly notes?: readonly ClaimNote[] },
  ): Promise<CommandResult>;
  /** Records the keys that commands find locked. */
  readonly lockWaits?: Pick<KeyEvents, "record">;
}

/** Dependencies of a {@linkcode Proposer}. */
export interface ProposerConfig extends ReadAheadConfig, RecoveryGuardConfig {
  /** The transaction coordinator. Absent in an unsharded cluster, which has no locks. */
  readonly across?: AcrossShards;
}

/** Options of {@linkcode Proposer.decide}. */
export interface DecisionOptions extends Deadline {
  /** The term in which this node began to coordinate. */
  readonly term: number;
  /** The footprint of the whole transaction. */
  readonly whole?: Footprint;
}

/** The pause before a command is proposed again that was blocked although none of its keys is locked. */
const blockedPauseMs = 10;

/** Proposes commands to the log of one shard on this node. */
export class Proposer {
  /** Set while the shard is being split or merged. */
  throttle: WriteThrottle | undefined;
  readonly #config: ProposerConfig;
  readonly #readAhead: ReadAhead;
  readonly #recovery: RecoveryGuard;
  readonly #lockQueue = new LockQueue();
  readonly #log: LogAppender;
  readonly #isSharded: boolean;

  constructor(config: ProposerConfig, reads: LeaderReads) {
    const { group, replica, across } = this.#config = config;
    this.#readAhead = new ReadAhead(config);
    this.#recovery = new RecoveryGuard(config);
    this.#isSharded = across !== undefined;
    this.#log = new LogAppender({ group, replica, reads, isSharded: this.#isSharded });
  }

  get lockWaiterCount(): number {
    return this.#lockQueue.size;
  }

  /** Runs a command, and returns its result once it is applied. @throws {ConsensusError} @throws {ShardError} */
  async propose(offer: Offer, deadlineMs: number): Promise<AppliedResult> {
    const { group, across } = this.#config;
    const { term } = group;

    // 1. Read what the command will read, so that corruption fails this request instead of every replica.
    const probing = this.#readAhead.probe(offer);
    if (probing !== undefined) await probing;

    // 2. Wait for the throttle of a split or merge.
    const acquiring = this.#throttleOf(offer)?.acquire(offer, deadlineMs);
    const permit = acquiring instanceof Promise ? await acquiring : acquiring;
    try {
      if (permit !== undefined) checkTerm(group, term);
      this.#checkWritable(offer);

      // 3. Predict the values that it claims in unique indexes.
      let predicted = this.#readAhead.foreseeClaims(offer);
      if (predicted instanceof Promise) {
        predicted = await predicted;
        this.#checkWritable(offer);
      }
      const proposal = withClaims(offer, predicted);
      const remoteClaims = predicted?.notes;

      // A batch command skips the remaining waits. It defers the operations that need one, which then run alone.
      const isBatch = offer.touched.operations !== undefined;
      if (isBatch) {
        if (remoteClaims !== undefined) return allDeferred;
        return await this.#appendBatch(proposal, deadlineMs);
      }

      // 4. After a forced recovery, wait until the shards are reconciled.
      while (this.#recovery.isFenced(offer)) {
        // A transaction must not wait: its locks in other shards would delay the reconciliation.
        if (offer.isStep) return blocked;
        await this.#recovery.pause(offer, deadlineMs);
        this.#checkWritable(offer);
      }
      if (!offer.isStep) this.#recovery.checkRanges(offer.touched);

      // 5. Hand it to the transaction coordinator if it involves other shards.
      if (across !== undefined && !offer.isStep) {
        if (remoteClaims !== undefined || across.spans(proposal.touched, group.groupId)) {
          return await across.run(bytesOf(proposal), { deadlineMs, notes: remoteClaims });
        }
      }

      // 6. Append it to the log. Most writes meet no lock, and need not queue.
      const isPlainWrite = !offer.isStep && predicted === undefined;
      if (!this.#isSharded || (isPlainWrite && this.#isUnlocked(offer.touched))) {
        const result = await this.#append(proposal, deadlineMs);
        if (isFinal(result)) return result;
        if (!this.#isSharded || this.#blocksAllWrites) throw this.#blockedError();
      }
      return await this.#appendWhenUnlocked(proposal, deadlineMs);
    } finally {
      permit?.release();
    }
  }

  /**
   * Proposes the decision of a transaction at once, if this node still leads in the same term.
   *
   * @throws {ConsensusError} `not_leader`. @throws {ShardError} `version_abandoned`.
   */
  async decide(
    proposal: Proposal,
    { term, deadlineMs, whole = proposal.touched }: DecisionOptions,
  ): Promise<AppliedResult> {
    const { group } = this.#config;
    if (this.#recovery.isFenced(proposal)) return blocked;
    this.#recovery.checkRanges(whole);
    if (group.isLeader && group.term === term) return await this.#append(proposal, deadlineMs);
    const message = "Cannot decide the transaction: the leader may have changed";
    throw new ConsensusError("not_leader", message);
  }

  /** Proposes a step once its keys are unlocked; with `term`, as a decision. @throws {ShardError} `contended`. */
  proposeStep(
    proposal: Proposal,
    { term, deadlineMs }: Deadline & { readonly term?: number },
  ): Promise<AppliedResult> {
    if (this.#recovery.isFenced(proposal)) return Promise.resolve(blocked);
    return this.#appendWhenUnlocked({ ...proposal, isStep: true }, deadlineMs, term);
  }

  /** Commands that release locks or write nothing are never throttled. */
  #throttleOf({ isUrgent, touched }: Proposal): WriteThrottle | undefined {
    return isUrgent || touched.writes.length === 0 ? undefined : this.throttle;
  }

  /** Throws if the shard is on a standby, or a split or merge has handed its keys to other shards. */
  #checkWritable({ touched, isStep }: Proposal): void {
    const { replica } = this.#config;
    if (replica.isFollowing && hasKeys(touched)) {
      throw new ShardError("standby", "Cannot write: the cluster is a read-only standby");
    }
    if (!isStep && (hasCeded(replica) || !replica.isServing)) throw resharding();
  }

  /** Returns the error for a command that a write fence, a split or a merge has blocked. The last two cause a retry. */
  #blockedError(): Error {
    const { lifecycle } = this.#config.replica;
    return isWriteFenced(lifecycle) ? readOnlyError(lifecycle.writeFence) : resharding();
  }

  /** True while every write is blocked, regardless of locks. */
  get #blocksAllWrites(): boolean {
    const { replica } = this.#config;
    return hasCeded(replica) || isWriteFenced(replica.lifecycle);
  }

  /**
   * Appends a batch command without waiting for locks, since it defers the operations that meet one. It defers all
   * during a reconciliation, if a split has separated its keys, or if it is too much work for one entry.
   */
  #appendBatch(proposal: Proposal, deadlineMs: number): Promise<AppliedResult> {
    const { across, group } = this.#config;
    const isDeferred = this.#recovery.isFenced(proposal) ||
      across?.spans(proposal.touched, group.groupId) || this.#log.shareOf(proposal) > 1;
    return isDeferred ? Promise.resolve(allDeferred) : this.#log.append(proposal, deadlineMs);
  }

  /**
   * Queues for locked keys and appends a command. Repeats that if an entry ahead of it in the log has locked one.
   *
   * @param term Set for a decision, which is valid only in that term.
   */
  async #appendWhenUnlocked(
    proposal: Proposal,
    deadlineMs: number,
    term?: number,
  ): Promise<AppliedResult> {
    const { touched, isImpatient, isStep } = proposal;
    const { across, replica, clock } = this.#config;
    const { locks } = replica;
    if (isLocked(replica, touched)) {
      across?.lockWaits?.record(locks.lockedAmong(touched), clock.monotonicMs());
    }
    let place: QueuePlace | undefined;
    try {
      for (;;) {
        while (!this.#isUnlocked(touched, place)) {
          if (isImpatient) return blocked;
          // A transaction in doubt may last as long as an outage. Wait for it without locks or a place in the queue.
          const isStalled = locks.isBlockedInDoubt(touched, replica.versionNow);
          if (isStalled && isStep) return blocked;
          place = isStalled ? this.#leaveLockQueue(place) : place ?? this.#lockQueue.enter(touched);
          await whenUnlocked(this.#config, deadlineMs);
        }
        // Only a step takes locks. Behind any other command, the next in the queue can follow at once.
        if (!isStep) place = this.#leaveLockQueue(place);
        const result = term === undefined
          ? await this.#append(proposal, deadlineMs)
          : await this.decide(proposal, { term, deadlineMs });
        if (result.outcome === "unclaimed" && !isStep && across !== undefined) {
          // It needs claims that were not predicted.
          return await across.run(bytesOf(proposal), { deadlineMs, notes: result.notes });
        }
        if (result.outcome !== "blocked" || isImpatient) return result;
        // A transaction must not wait for a split or merge, which may need its locks in other shards.
        if (this.#blocksAllWrites) {
          if (isStep) return result;
          throw this.#blockedError();
        }
        // If none of its keys is locked, the lock table may be full. Pause, so as not to flood the log.
        if (!isLocked(replica, touched)) {
          await whenUnlocked(this.#config, deadlineMs, blockedPauseMs);
        }
      }
    } finally {
      this.#leaveLockQueue(place);
    }
  }

  /** Returns whether no transaction has locked the keys, and no command ahead of `place` waits for them. */
  #isUnlocked(touched: Footprint, place?: QueuePlace): boolean {
    return this.#lockQueue.isFree(touched, place) && !isLocked(this.#config.replica, touched);
  }

  /** Gives up a place, and wakes the other waiters. */
  #leaveLockQueue(place: QueuePlace | undefined): undefined {
    if (place === undefined) return;
    this.#lockQueue.leave(place);
    this.#config.replica.locks.tell();
  }

  /** Appends a command to the log, followed by the later writes of its batch to the same key (`key_queue.ts`). */
  #append(proposal: Proposal, deadlineMs: number): Promise<AppliedResult> {
    const { turn, touched } = proposal;
    // Nothing may follow a write that a lock could force to repeat. Most writes have no successor, and skip that check.
    const mayPipeline = turn !== undefined &&
      (!this.#isSharded || (turn.hasSuccessors() && this.#cannotBeBlocked(touched)));
    const chain = mayPipeline ? this.#log.startChain() : undefined;
    const result = this.#log.append(proposal, deadlineMs, chain);
    if (chain !== undefined) turn?.openPipeline((next) => this.#pipeline(next, deadlineMs, chain));
    return this.#log.withHeadroom(result, proposal, deadlineMs);
  }

  /** The `Pipeline` into the log: appends a write if no stage of `propose` would delay or reject it. */
  #pipeline(
    offer: Offer,
    deadlineMs: number,
    chain: AppendChain,
  ): Promise<AppliedResult | undefined> | undefined {
    if (!chain.isIntact || !this.#mayAppendNow(offer)) return undefined;
    const proposal = this.#readAhead.tryNow(offer);
    if (proposal === undefined) return undefined;
    // The first write has waited for the throttle on behalf of all, like one command with several writes.
    const permit = this.#throttleOf(offer)?.acquireNow(offer);
    return this.#log.append(proposal, deadlineMs, chain).then((result) => {
      permit?.release();
      // A retry can be pipelined again, for example in the shard that replaces this one.
      if (result.outcome === "blocked") throw this.#blockedError();
      return isFinal(result) ? result : undefined;
    }, (error) => {
      permit?.release();
      // A proposal in the log's reserved space overtakes others, so this write must first wait for its turn.
      if (isDiskFull(error) && mayUseHeadroom(proposal)) return undefined;
      throw error;
    });
  }

  /** Returns whether a write passes the checks of `propose` at once, apart from its reads and the throttle. */
  #mayAppendNow(offer: Offer): boolean {
    const { replica } = this.#config;
    const { touched } = offer;
    if (this.#recovery.isFenced(offer)) return false;
    if (!replica.isServing || replica.isFollowing || this.#blocksAllWrites) return false;
    const dependsOnOldVersions = touched.past !== undefined || touched.checkedRanges !== undefined;
    if (dependsOnOldVersions) return false;
    return !this.#isSharded || this.#cannotBeBlocked(touched);
  }

  /** Returns whether a write that is appended now can neither meet a lock nor need another shard. */
  #cannotBeBlocked(touched: Footprint): boolean {
    const { replica, across, group } = this.#config;
    return isSingleKeyWrite(touched) && this.#isUnlocked(touched) &&
      !this.#log.mayLock(touched.writes[0]) && !mayClaim(replica.catalog, touched.writes) &&
      across?.spans(touched, group.groupId) !== true;
  }
}
