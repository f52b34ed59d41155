/**
 * The last stage of a write on the leader: hands it to Raft, and tracks it until it is applied.
 *
 * @module
 */
import { ConsensusError } from "../../../consensus/mod.ts";
import { entryShareOf } from "../commands/load.ts";
import type { AppliedResult } from "../model/command_result.ts";
import type { LeaderReads } from "./leader_reads.ts";
import { checkTerm, type DataGroup } from "./leadership.ts";
import { bytesOf, type Proposal } from "./offer.ts";
import { PendingLocks } from "./pending_locks.ts";
import type { Replica } from "./replica.ts";

/** Dependencies of a {@linkcode LogAppender}. */
export interface LogAppenderConfig {
  readonly group: DataGroup;
  readonly replica: Replica;
  readonly reads: Pick<LeaderReads, "noteWrites">;
  /** Only in a sharded cluster do reads and later writes depend on the writes in flight. */
  readonly isSharded: boolean;
}

/** The most keys that the commands of one entry read, unless it has only one. Replicas pin their blocks. */
const readCountMax = 4_096;
/**
 * The most bytes of stored values that they read, and so may rewrite. This lets clients get their results one after
 * another. Memory does not depend on it (`entry_slices.ts`).
 */
const storedBytesMax = 16 * 1_048_576;

/** Appends commands to the Raft log of one shard. */
export class LogAppender {
  readonly #config: LogAppenderConfig;
  readonly #pendingLocks = new PendingLocks();

  constructor(config: LogAppenderConfig) {
    this.#config = config;
  }

  /** Proposes a command, and returns its result once it is applied. */
  append(proposal: Proposal, deadlineMs: number, chain?: AppendChain): Promise<AppliedResult> {
    const { encode, touched, isUrgent } = proposal;
    const { group, reads, isSharded } = this.#config;
    const share = this.shareOf(proposal);
    const operationCount = touched.operations?.length;
    const result = group.propose(encode, { deadlineMs, share, isUrgent, operationCount });
    if (isSharded) {
      reads.noteWrites(touched, result);
      this.#pendingLocks.note(proposal, { term: group.term, outcome: result });
    }
    chain?.add(result);
    return result;
  }

  /** Returns the part of an entry that a command takes by its work. */
  shareOf({ touched }: Proposal): number {
    const { catalog } = this.#config.replica;
    // A batch command with more than a whole share would be taken apart, which does not make it less work.
    const storedShare = Math.min(1, (touched.storedBytes ?? 0) / storedBytesMax);
    return Math.max(
      entryShareOf(catalog, touched),
      touched.reads.length / readCountMax,
      storedShare,
    );
  }

  /** Returns an empty chain, to be passed to `append`. */
  startChain(): AppendChain {
    return new AppendChain(this.#config.group);
  }

  /** Returns whether an entry that is not applied yet may lock a key. */
  mayLock(key: string): boolean {
    return this.#pendingLocks.mayLock(key, this.#config.group.term);
  }

  /** Returns the result of `append`. On a full disk, deletes and rewrites try again in the log's reserved space. */
  withHeadroom(
    result: Promise<AppliedResult>,
    proposal: Proposal,
    deadlineMs: number,
  ): Promise<AppliedResult> {
    if (!mayUseHeadroom(proposal)) return result;
    const { term } = this.#config.group;
    return result.catch((error) => {
      if (!isDiskFull(error)) throw error;
      return this.#appendInHeadroom(proposal, { term, deadlineMs });
    });
  }

  async #appendInHeadroom(
    proposal: Proposal,
    { term, deadlineMs }: { readonly term: number; readonly deadlineMs: number },
  ): Promise<AppliedResult> {
    const { group, replica, reads, isSharded } = this.#config;
    const { encode, touched, freesRoom, rewriteKind: kind } = proposal;
    await replica.admission(
      freesRoom === true || kind === undefined
        ? { freesRoom }
        : { rewrite: { kind, sizeBytes: bytesOf(proposal).length } },
    );
    // A leader in between may have told other shards that this decision never commits.
    checkTerm(group, term);
    const result = group.propose(encode, { deadlineMs, isUpkeep: true });
    if (proposal.isStep) this.#pendingLocks.note(proposal, { term, outcome: result });
    if (isSharded) reads.noteWrites(touched, result);
    return await result;
  }
}

/**
 * Proposals that must be applied in order. When Raft rejects a proposal, it also rejects those that are queued behind
 * it. So it is enough to add none after one may have failed.
 */
export class AppendChain {
  readonly #group: DataGroup;
  readonly #term: number;
  readonly #rejectionCount: number | undefined;
  #hasFailed = false;

  constructor(group: DataGroup) {
    this.#group = group;
    this.#term = group.term;
    this.#rejectionCount = group.rejectionCount;
  }

  /** False once a proposal of the chain may have to be repeated. */
  get isIntact(): boolean {
    const { isLeader, term, rejectionCount } = this.#group;
    return !this.#hasFailed && isLeader && term === this.#term &&
      rejectionCount === this.#rejectionCount;
  }

  add(outcome: Promise<AppliedResult>): void {
    outcome.then((result) => this.#hasFailed ||= !isFinal(result), () => this.#hasFailed = true);
  }
}

/** Returns false for the results after which a client's command is proposed again. */
export function isFinal({ outcome }: AppliedResult): boolean {
  return outcome !== "blocked" && outcome !== "unclaimed";
}

/** Returns whether a command may use the space that the log reserves on a full disk. */
export function mayUseHeadroom({ freesRoom, rewriteKind }: Proposal): boolean {
  return freesRoom === true || rewriteKind !== undefined;
}

/** Returns whether the log has rejected a proposal for lack of space. */
export function isDiskFull(error: unknown): boolean {
  return error instanceof ConsensusError && error.code === "disk_full";
}
