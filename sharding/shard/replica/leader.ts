/**
 * The leader of the data group, wherever it is: commands to its log, and questions about closed versions.
 *
 * ```
 * run         command as the log has it                  answer: command_result.ts
 * read_index  u64 version that has to be closed, or 0    answer: u64 mark | u64 index
 *             | u8 0 all keys, 1 listed keys | varint length, key …
 * ```
 *
 * A command on the leader goes straight into the gathering batch. Elsewhere it is encoded once and
 * sent to the leader, which reads ahead what the command will read and proposes the same bytes.
 * The commands of one turn for one node travel as one `run_many` (`consensus/peers/many.ts`).
 *
 * Among several shards, a reader waits for the writes of its keys that are on their way. Otherwise it
 * could miss a write with a lower version than one that somebody has seen in another shard.
 *
 * Invariants:
 *
 *  1. A command is offered again only if it surely was not and will not be applied, or if the log
 *     remembers its request (`retry.ts`).
 *  2. Among several shards, a version is closed only after all that was on its way when the question came
 *     is decided, by a leader that still leads in the same term.
 *  3. A shard that has ceded answers for nothing after that. Callers try again, until it has reclaimed its keys
 *     or other shards have taken its place on their node.
 *
 * @module
 */
import { ByteReader, ByteWriter, type Clock, writePooled } from "../../../storage/env/mod.ts";
import { ConsensusError } from "../../../consensus/mod.ts";
import { ShardError } from "../model/errors.ts";
import { decodeCommand, encodeCommand, footprint, freesRoom } from "../commands/command.ts";
import {
  type AppliedResult,
  type CommandResult,
  decodeResult,
  encodeResult,
} from "../model/command_result.ts";
import {
  answerMsMax,
  checkDeadline,
  isUncertain,
  repairing,
  resharding,
} from "../model/failures.ts";
import {
  type Footprint,
  hasKeys,
  type ProbedReplica,
  probeInSlices,
} from "../commands/footprint.ts";
import { runLoadSteps } from "../commands/prefetcher.ts";
import {
  type CallKind,
  encodeQuestion,
  type GroupCalls,
  type GroupView,
  type LeaderCallOptions,
} from "../rpc/group_calls.ts";
import type { ClaimNote } from "../model/claim_plan.ts";
import { mayClaim } from "../indexes/claims.ts";
import { type Foreseen, Foresight } from "./foresight.ts";
import { entryShareOf } from "../commands/load.ts";
import type { KeyRange } from "../model/key_codec.ts";
import { LockQueue, type QueuePlace } from "./lock_queue.ts";
import { type FenceState, whyFenced } from "../commands/recovery_fence.ts";
import type { Replica } from "./replica.ts";
import type { WriteThrottle } from "./write_throttle.ts";

/** The data group, as commands and reads use it. */
export interface DataGroup extends GroupView {
  /** Appends a command to the log. Resolves with its result once it is applied. */
  propose(
    encode: (out: ByteWriter) => void,
    options: {
      readonly deadlineMs: number;
      readonly isUpkeep?: boolean;
      readonly share?: number;
      readonly isUrgent?: boolean;
    },
  ): Promise<AppliedResult>;
  /** Resolves once a quorum has confirmed that this member leads. */
  confirmRead(options: { readonly deadlineMs: number }): Promise<void>;
  holdsLease(): boolean;
  /** Sends followers what was deferred, so that their reads need not wait for it. */
  expedite?(): void;
  readonly term: number;
  /** Resolves once all that is on its way to the log by now is decided; undefined if nothing is. */
  whenCaughtUp(options: { readonly deadlineMs: number }): Promise<void> | undefined;
  /** True if `whenCaughtUp` would not wait. */
  readonly isCaughtUp?: boolean;
  /** Resolves once an entry is applied here. */
  whenApplied(index: number, options: { readonly deadlineMs: number }): Promise<void>;
}

/** A question about closed versions. */
export interface IndexQuestion {
  /** It has to be closed; 0 for whatever is. */
  readonly version: number;
  /** Keys that will be read; all keys if left out. */
  readonly keys?: readonly string[];
}

/** A version, and the entry after which none comes at or below it. It is closed but for the locks of then. */
export interface ClosedMark {
  readonly mark: number;
  readonly index: number;
}

/** A command among others on its key. */
export interface OrderedCommand {
  /** Settles once the command is decided. */
  decided: Promise<unknown>;
  /**
   * Set if another log, or a second attempt, decides its place. The log of this node keeps the
   * order of proposals.
   */
  isElsewhere: boolean;
}

/** A command to be run. */
export interface Offer {
  /** Appends the bytes of the command. May be called again. */
  encode(out: ByteWriter): void;
  /** Keys that the command reads and writes. */
  readonly touched: Footprint;
  /** Reads ahead what the command will read, if this node leads. Returns a promise if that takes long. */
  probe(replica: ProbedReplica, clock: Clock): void | Promise<void>;
  /** Waits until this node knows as much as the leader, if that matters to the probe. */
  readonly reach?: () => number | Promise<number>;
  /** Set if the log remembers the request. */
  readonly isRemembered: boolean;
  /** The range that decides about the shard of a deletion, if that is not its own. */
  readonly within?: KeyRange;
  /** Set if the command frees room: a full disk lets it pass. */
  readonly freesRoom?: boolean;
  /** Set if it is a part of what spans several shards already. */
  readonly isStep?: boolean;
  /** Set if it is answered `blocked` at once where a transaction holds a key, and does not wait. */
  readonly isImpatient?: boolean;
  /** Set if it releases locks: it overtakes commands that wait for the log. */
  readonly isUrgent?: boolean;
  /** This command, for the next one on its key. */
  readonly own?: OrderedCommand;
  /** The command before it on its key. */
  readonly before?: OrderedCommand;
}

/** Dependencies of a {@linkcode Leader}. */
export interface LeaderConfig {
  readonly group: DataGroup;
  readonly replica: Replica;
  readonly calls: GroupCalls;
  readonly clock: Clock;
  /** Set if there are other shards, and one source of versions for all. */
  readonly across?: AcrossShards;
  /** Returns the way to the shards that have taken the place of this one; undefined if none has. */
  successor?(): Pick<Leader, "run"> | undefined;
  /** Returns the restrictions after a forced recovery; undefined if there are none. */
  fence?(): FenceState | undefined;
  /** Is told what reading failed with. @returns Whether other members can mend it. */
  met(error: unknown): boolean;
}

/** A command that is proposed on this node. */
type Proposal = Pick<
  Offer,
  "encode" | "touched" | "freesRoom" | "isStep" | "isImpatient" | "own" | "before" | "isUrgent"
>;

const blocked: AppliedResult = { outcome: "blocked" };

/** Keys that the commands of one entry read at most, unless one goes alone. Replicas pin their blocks. */
const readCountMax = 4_096;
/** Longest time between two looks at the locks. */
const lockLookMs = 1_000;
/** Time before a command is offered again that was blocked, though nobody holds its keys any more. */
const blockedPauseMs = 10;
/** Time between two checks of a command that waits for a reconciliation. */
const fencedPauseMs = 100;
/** Time for an entry of a new leader, and before another attempt. */
const beginMsMax = 1_000;
const beginPauseMs = 20;

/** Runs commands whose keys are in several shards. */
export interface AcrossShards {
  /** Returns whether a command has keys in other shards than that of a group. */
  spans(touched: Footprint, groupId: number): boolean;
  /**
   * Runs such a command, or one that takes claims, on the node that leads the shard of its first key.
   *
   * @param command Its bytes. @param options.notes The claims that it is known to need.
   */
  run(
    command: Uint8Array,
    options: { readonly deadlineMs: number; readonly notes?: readonly ClaimNote[] },
  ): Promise<CommandResult>;
}

/** Answer to a request whose identity came with another command. Results begin with another byte. */
const mismatch = 0;

const runKind: CallKind<Uint8Array, AppliedResult> = {
  name: "run",
  isGathered: true,
  question: { encode: (command) => command, decode: (bytes) => bytes },
  answer: {
    encode: (result) =>
      writePooled((out) => {
        if (result.outcome === "request_mismatch") out.u8(mismatch);
        else encodeResult(out, result);
      }),
    decode: (bytes) =>
      bytes.length === 1 && bytes[0] === mismatch
        ? { outcome: "request_mismatch" }
        : decodeResult(new ByteReader(bytes)),
  },
};

const readIndexKind: CallKind<IndexQuestion, ClosedMark> = {
  name: "read_index",
  question: {
    encode({ version, keys }) {
      const out = new ByteWriter(64);
      out.u64(version);
      out.u8(keys === undefined ? 0 : 1);
      for (const key of keys ?? []) out.latin1Prefixed(key);
      return out.view();
    },
    decode(bytes) {
      const reader = new ByteReader(bytes);
      const version = reader.u64();
      if (reader.u8() === 0) return { version };
      const keys: string[] = [];
      while (reader.remaining > 0) keys.push(reader.latin1Prefixed());
      return { version, keys };
    },
  },
  answer: {
    encode({ mark, index }) {
      const out = new ByteWriter(16);
      out.u64(mark);
      out.u64(index);
      return out.view();
    },
    decode(bytes) {
      const reader = new ByteReader(bytes);
      return { mark: reader.u64(), index: reader.u64() };
    },
  },
};

/** The leader of the data group: this node, or another one by calls. */
export class Leader {
  /** Set while the shard is being split or merged. */
  throttle: WriteThrottle | undefined;
  readonly #config: LeaderConfig;
  #counts = { forwardedCount: 0, servedCount: 0, retriedCount: 0 };
  /** Keys that commands on their way write, and the number of those commands; among several shards. */
  readonly #written = new Map<string, number>();
  /** Commands on their way that write a range. */
  #rangeCount = 0;
  #beginning: Promise<void> | undefined;
  readonly #queue = new LockQueue();
  #foresight: Foresight | undefined;

  constructor(config: LeaderConfig) {
    this.#config = config;
    const { calls, group } = config;
    calls.handle(runKind, group, (command, options) => this.#serve(command, options));
    calls.handle(readIndexKind, group, (question, options) => this.#close(question, options));
  }

  /** Counts of commands that went to other nodes or came from them. They only rise. */
  get counts(): Readonly<{ forwardedCount: number; servedCount: number; retriedCount: number }> {
    return this.#counts;
  }

  /**
   * Runs a command.
   *
   * @throws {ShardError} As `retry` does. @throws {StorageError} What `probe` throws.
   */
  run(offer: Offer, options: { readonly deadlineMs: number }): Promise<CommandResult> {
    // Only steps of transactions have other results.
    return this.runStep(offer, options) as Promise<CommandResult>;
  }

  /** Runs a command, or a step of a transaction over several shards; see `run`. */
  runStep(offer: Offer, { deadlineMs }: { readonly deadlineMs: number }): Promise<AppliedResult> {
    const { group, calls, across } = this.#config;
    const effect = offer.isRemembered ? "idempotent" : "once";
    let attemptCount = 0;
    return calls.retry(() => {
      const successor = this.#config.successor?.();
      if (successor !== undefined) {
        return offer.isStep === true
          ? Promise.resolve(blocked)
          : successor.run(offer, { deadlineMs });
      }
      const isFirst = attemptCount++ === 0;
      const isBehind = offer.before !== undefined &&
        // Among several shards, the one before may have to wait for a lock.
        (across !== undefined || offer.before.isElsewhere);
      const isNext = isFirst && offer.reach === undefined && !isBehind;
      if (group.isLeader && isNext) return this.#runHere(offer, deadlineMs);
      return this.#runInOrder(offer, { deadlineMs, effect, isFirst });
    }, { deadlineMs, effect });
  }

  /**
   * Asks the leader once for its closed version.
   *
   * @throws {ConsensusError} @throws {PeerCallError} @throws {ShardError}
   */
  readIndex(
    question: IndexQuestion,
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<ClosedMark> {
    const { calls, group } = this.#config;
    const call = { kind: readIndexKind, group, question };
    return calls.atLeaderOnce(call, { deadlineMs, effect: "read" });
  }

  /** Returns whether this node, if it leads, can answer a reader of a key without waiting for writes. */
  isClear(key: string | undefined): boolean {
    const { across, replica } = this.#config;
    if (this.#hasCeded) return false;
    if (across === undefined) return true;
    return key !== undefined && replica.isCurrent && !this.#isWritten(key) &&
      !replica.locks.isWritten(key);
  }

  /**
   * Waits until all that is on its way to some keys, or to any, is decided, and transactions that hold them are
   * settled. This node leads. Then a key can be read at the newest version, and all at the closed one.
   *
   * @throws {ConsensusError} `not_leader` if it does not lead any more; `deadline_exceeded`, `stopped`.
   * @throws {ShardError} `contended`.
   */
  async clear(
    keys: readonly string[] | undefined,
    options: { readonly deadlineMs: number },
  ): Promise<void> {
    const { across, replica, group } = this.#config;
    this.#checkKept();
    if (across === undefined) return;
    const { term } = group;
    await this.#catchUp(keys, options);
    const { newestVersion } = replica;
    const isLocked = () =>
      keys?.some((key) => replica.locks.isWritten(key)) ?? replica.closedVersion < newestVersion;
    while (isLocked()) await this.#whenUnlocked(options.deadlineMs);
    this.#checkTerm(term);
    this.#checkKept();
  }

  get #hasCeded(): boolean {
    return this.#config.replica.tenure.cededAt > 0;
  }

  /** Checks that the shard has not ceded: others may have newer values. @throws {ConsensusError} `not_leader`. */
  #checkKept(): void {
    if (this.#hasCeded) throw resharding();
  }

  /** Waits until all that is on its way to some keys, or to any, is decided. */
  async #catchUp(
    keys: readonly string[] | undefined,
    options: { readonly deadlineMs: number },
  ): Promise<void> {
    const { replica, group } = this.#config;
    while (!replica.isCurrent && group.isLeader) {
      this.#begin();
      await group.whenApplied(replica.appliedIndex + 1, options);
    }
    const isWritten = keys === undefined || keys.some((key) => this.#isWritten(key));
    if (isWritten) await group.whenCaughtUp(options);
  }

  /** Checks that this node has led all the time. What was on its way may still be committed otherwise. */
  #checkTerm(term: number): void {
    const { group } = this.#config;
    if (group.isLeader && group.term === term) return;
    throw new ConsensusError("not_leader", "Cannot read: this member has lost the leadership");
  }

  #isWritten(key: string): boolean {
    return this.#rangeCount > 0 || (this.#written.size > 0 && this.#written.has(key));
  }

  /** Has an entry of this leadership applied. */
  #begin(): void {
    const { group, replica, clock } = this.#config;
    const begin = async () => {
      while (group.isLeader && !replica.isCurrent) {
        try {
          await this.#advance(clock.monotonicMs() + beginMsMax);
        } catch (error) {
          if (!(error instanceof ConsensusError || error instanceof ShardError)) throw error;
          await clock.sleep(beginPauseMs);
        }
      }
    };
    this.#beginning ??= begin().finally(() => this.#beginning = undefined);
  }

  /** Proposes a command to the log of this node. If that fails, the next one on its key waits for it. */
  #runHere(offer: Offer, deadlineMs: number): Promise<AppliedResult> {
    const { own } = offer;
    const failed = () => {
      if (own !== undefined) own.isElsewhere = true;
    };
    try {
      const result = this.#probeAndPropose(offer, deadlineMs);
      if (own !== undefined) result.catch(failed);
      return result;
    } catch (error) {
      failed();
      throw error;
    }
  }

  /**
   * Runs a command once the one before it on its key is decided. The log of this node keeps the
   * order of proposals, but not that of commands on other nodes, or of second attempts.
   */
  async #runInOrder(
    offer: Offer,
    options: LeaderCallOptions & { readonly isFirst: boolean },
  ): Promise<AppliedResult> {
    const { group, calls, across } = this.#config;
    const { own, before, reach } = offer;
    if (own !== undefined) own.isElsewhere = true;
    if (before !== undefined) await before.decided.catch(() => {});
    // An idle shard among several closes versions only if somebody asks for them.
    if (reach !== undefined && (group.isLeader || across !== undefined)) await reach();
    if (group.isLeader) return await this.#probeAndPropose(offer, options.deadlineMs);
    if (group.leaderId !== undefined) {
      this.#counts.forwardedCount++;
      if (!options.isFirst) this.#counts.retriedCount++;
    }
    return await send(offer, { calls, group }, options);
  }

  #probeAndPropose(offer: Offer, deadlineMs: number): Promise<AppliedResult> {
    const probing = offer.probe(this.#config.replica, this.#config.clock);
    return probing instanceof Promise
      ? this.#afterReading(probing, offer).then(() => this.#admit(offer, deadlineMs))
      : this.#admit(offer, deadlineMs);
  }

  /** Proposes a command once the throttle allows it. Commands that release locks never wait. */
  #admit(offer: Proposal, deadlineMs: number): Promise<AppliedResult> {
    const { throttle } = this;
    if (throttle === undefined || offer.isUrgent === true || offer.touched.writes.length === 0) {
      return this.#propose(offer, deadlineMs);
    }
    const { term } = this.#config.group;
    return throttle.run(offer, deadlineMs, () => {
      // It will be retried. Its successor may be released in this same call, and must see that.
      if (offer.own !== undefined && this.#config.group.term !== term) offer.own.isElsewhere = true;
      this.#checkTerm(term);
      // The previous command on its key may have been delayed or retried during the wait.
      return offer.before?.isElsewhere === true
        ? this.#afterReading(Promise.resolve(), offer).then(() => this.#propose(offer, deadlineMs))
        : this.#propose(offer, deadlineMs);
    });
  }

  /** Waits for the reads before a proposal, and keeps the order of its key. @throws {ConsensusError} `not_leader`. */
  async #afterReading<Found>(
    reading: Promise<Found>,
    { own, before }: Pick<Offer, "own" | "before"> = {},
  ): Promise<Found> {
    const { term } = this.#config.group;
    // The next command must not overtake this one, nor this one a retry of the previous.
    if (own !== undefined) own.isElsewhere = true;
    await Promise.allSettled([reading, before?.decided]);
    // This comes before a read error: the tree of a former leader may be closed or replaced.
    this.#checkTerm(term);
    return await reading;
  }

  /** Runs a command of another node, if this node leads. */
  async #serve(
    bytes: Uint8Array,
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<AppliedResult> {
    const { replica, group, met } = this.#config;
    this.#counts.servedCount++;
    const { command, request } = decodeCommand(bytes, 0, bytes.length);
    const touched = footprint(command);
    const isAhead = touched.past !== undefined && touched.past.version > replica.newestVersion;
    if (isAhead && !group.holdsLease()) await group.confirmRead({ deadlineMs });
    try {
      const probing = probeInSlices(touched, { request, replica, clock: this.#config.clock });
      if (probing !== undefined) await this.#afterReading(probing);
    } catch (error) {
      // This node gives up the lead, and the next leader may have the data that is damaged here.
      throw met(error) ? repairing(error) : error;
    }
    const encode = (out: ByteWriter) => out.bytes(bytes);
    const isStep = command.kind === "prepare" || command.kind === "settle" ||
      command.kind === "reshard";
    const isImpatient = command.kind === "prepare" && !command.isPatient;
    const isUrgent = command.kind === "settle";
    const offer = {
      encode,
      touched,
      freesRoom: freesRoom(command, touched),
      isStep,
      isImpatient,
      isUrgent,
    };
    return await this.#admit(offer, deadlineMs);
  }

  /** Runs a command that this node leads, if it has to by several shards. */
  #propose(offer: Proposal, deadlineMs: number, known?: Foreseen): Promise<AppliedResult> {
    const { across, replica, group } = this.#config;
    if (replica.isFollowing && hasKeys(offer.touched)) {
      const message = "Cannot write: the cluster is a read-only standby";
      return Promise.reject(new ShardError("standby", message));
    }
    // Only the map of a shard that serves here tells if a command spans others.
    if (offer.isStep !== true && (this.#hasCeded || !replica.isServing)) {
      return Promise.reject(resharding());
    }
    if (this.#whyFenced(offer) !== undefined) {
      // A transaction must not wait here: its locks in other shards would delay the reconciliation.
      if (offer.isStep === true) return Promise.resolve(blocked);
      return this.#whenUnfenced(offer, deadlineMs).then(() => this.#propose(offer, deadlineMs));
    }
    const foreseen = offer.isStep === true ? undefined : known ?? this.#foresee(offer);
    if (foreseen instanceof Promise) {
      return this.#afterReading(foreseen, offer).then((found) =>
        this.#propose(offer, deadlineMs, found)
      );
    }
    const notes = foreseen?.notes;
    if (foreseen?.claims !== undefined) {
      offer = { ...offer, touched: { ...offer.touched, claims: foreseen.claims } };
    }
    if (across === undefined) return this.#offer(offer, deadlineMs).then(unlessBlocked);
    if (offer.isStep === true || !(notes || across.spans(offer.touched, group.groupId))) {
      return this.#offerUnlocked(offer, deadlineMs);
    }
    return across.run(bytesOf(offer), { deadlineMs, notes });
  }

  #whyFenced(offer: Proposal): string | undefined {
    const fence = this.#config.fence?.();
    if (fence === undefined && offer.touched.isDeclaration !== true) return undefined;
    const bytes = bytesOf(offer);
    const { catalog } = this.#config.replica;
    return whyFenced(decodeCommand(bytes, 0, bytes.length), { fence, catalog });
  }

  /** Waits until a reconciliation admits a command. @throws {ShardError} `contended`. @throws {ConsensusError} */
  async #whenUnfenced(offer: Proposal, deadlineMs: number): Promise<void> {
    const { clock, group } = this.#config;
    for (let why = this.#whyFenced(offer); why !== undefined; why = this.#whyFenced(offer)) {
      if (clock.monotonicMs() + fencedPauseMs + answerMsMax >= deadlineMs) {
        throw new ShardError("contended", `Cannot write yet: ${why}`);
      }
      await clock.sleep(fencedPauseMs);
      if (!group.isLeader) {
        throw new ConsensusError("not_leader", "Cannot run: another node is the leader");
      }
    }
  }

  /** Returns the claims that a command is likely to need. @throws {StorageError} */
  #foresee(offer: Proposal): Foreseen | Promise<Foreseen> | undefined {
    const { replica, met, clock } = this.#config;
    if (!mayClaim(replica.catalog, offer.touched.writes)) return undefined;
    try {
      const foreseen = runLoadSteps(
        (this.#foresight ??= new Foresight(replica)).foreseeLoading(bytesOf(offer)),
        clock,
      );
      if (!(foreseen instanceof Promise)) return foreseen;
      // It stays in use, so the next command needs another.
      this.#foresight = undefined;
      return foreseen.catch((error) => Promise.reject(met(error) ? repairing(error) : error));
    } catch (error) {
      throw met(error) ? repairing(error) : error;
    }
  }

  /** Proposes a command once no transaction holds one of its keys, and nobody waits for them any longer. */
  async #offerUnlocked(offer: Proposal, deadlineMs: number): Promise<AppliedResult> {
    const { touched, isImpatient, isStep } = offer;
    const { across, replica: { locks } } = this.#config;
    const queue = this.#queue;
    let place: QueuePlace | undefined;
    const isFree = () => queue.isFree(touched, place) && !locks.isBlocked(touched);
    try {
      for (;;) {
        if (isImpatient === true && !isFree()) return blocked;
        while (!isFree()) {
          place ??= queue.enter(touched);
          await this.#whenUnlocked(deadlineMs);
        }
        const offered = this.#offer(offer, deadlineMs);
        // It will hold nothing: who stands behind it can follow at once.
        if (isStep !== true) place = this.#leave(place);
        const result = await offered;
        if (result.outcome === "unclaimed" && isStep !== true && across !== undefined) {
          return await across.run(bytesOf(offer), { deadlineMs, notes: result.notes });
        }
        if (result.outcome !== "blocked" || isImpatient === true) return result;
        // A transaction must not wait here: the locks that it has elsewhere keep other shards from ceding.
        if (this.#hasCeded) return isStep === true ? result : unlessBlocked(result);
        // Perhaps there is no room for more locks.
        if (!locks.isBlocked(touched)) await this.#whenUnlocked(deadlineMs, blockedPauseMs);
      }
    } finally {
      this.#leave(place);
    }
  }

  /** Proposes a step to the log of this node, in its turn at some keys. @throws {ShardError} `contended`. */
  proposeInTurn(offer: Pick<Offer, "encode" | "touched">, deadlineMs: number): Promise<unknown> {
    if (this.#whyFenced(offer) !== undefined) return Promise.resolve(blocked);
    return this.#offerUnlocked({ ...offer, isStep: true }, deadlineMs);
  }

  /** Leaves the queue, and has the others look again. */
  #leave(place: QueuePlace | undefined): undefined {
    if (place === undefined) return;
    this.#queue.leave(place);
    this.#config.replica.locks.tell();
  }

  /**
   * Proposes the decision of a transaction, if this node still leads in a term.
   *
   * @throws {ConsensusError} `not_leader`.
   */
  decide(
    offer: Proposal,
    { term, deadlineMs }: { readonly term: number; readonly deadlineMs: number },
  ): Promise<AppliedResult> {
    const { group } = this.#config;
    if (this.#whyFenced(offer) !== undefined) return Promise.resolve(blocked);
    if (group.isLeader && group.term === term) return this.#offer(offer, deadlineMs);
    return Promise.reject(
      new ConsensusError(
        "not_leader",
        "Cannot decide the transaction: the leader may have changed",
      ),
    );
  }

  /** Waits until a transaction lets keys go, or for a while. @throws {ShardError} `contended`. */
  async #whenUnlocked(deadlineMs: number, waitMsMax = lockLookMs): Promise<void> {
    const { replica, clock, group } = this.#config;
    const leftMs = deadlineMs - answerMsMax - clock.monotonicMs();
    if (leftMs <= 0) {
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

  /** Proposes a command to the log of this node. On a full disk, one that frees room passes as upkeep does. */
  #offer(
    { encode, touched, freesRoom, isUrgent }: Proposal,
    deadlineMs: number,
  ): Promise<AppliedResult> {
    const { group, replica, across } = this.#config;
    const share = Math.max(
      entryShareOf(replica.catalog, touched),
      touched.reads.length / readCountMax,
    );
    const result = group.propose(encode, { deadlineMs, share, isUrgent });
    if (across !== undefined) this.#noteWrites(touched, result);
    if (freesRoom !== true) return result;
    return result.catch(async (error) => {
      if (!(error instanceof ConsensusError) || error.code !== "disk_full") throw error;
      // The log keeps some room for it. The tree must have some as well.
      await replica.admission({ freesRoom: true });
      const again = group.propose(encode, { deadlineMs, isUpkeep: true });
      if (across !== undefined) this.#noteWrites(touched, again);
      return await again;
    });
  }

  /** Notes what a command writes until it is decided. */
  #noteWrites({ writes, range }: Footprint, result: Promise<unknown>): void {
    if (writes.length === 0 && range === undefined) return;
    if (range !== undefined) this.#rangeCount++;
    for (const key of writes) this.#written.set(key, (this.#written.get(key) ?? 0) + 1);
    const forget = () => {
      if (range !== undefined) this.#rangeCount--;
      for (const key of writes) {
        const count = this.#written.get(key) ?? 1;
        if (count > 1) this.#written.set(key, count - 1);
        else this.#written.delete(key);
      }
    };
    result.then(forget, (error) => {
      // Its caller has not waited for the end, but its entry may still come.
      const caughtUp = isUncertain(error)
        ? this.#config.group.whenCaughtUp({ deadlineMs: Infinity })
        : undefined;
      if (caughtUp === undefined) forget();
      else caughtUp.then(forget, forget);
    });
  }

  /** Moves the version on, without a change. */
  #advance(deadlineMs: number): Promise<AppliedResult> {
    return this.#config.group.propose(
      (out) => encodeCommand(out, { kind: "advance", horizons: [] }, { valueSizeBytesMax: 0 }),
      { deadlineMs, isUpkeep: true },
    );
  }

  /** Answers a reader of a key, or closes a version, like `#close`; undefined if that would wait or fail. */
  readIndexNow(target: string | number): ClosedMark | undefined {
    const { replica, group, across } = this.#config;
    if (!group.isLeader || replica.isFollowing || !group.holdsLease()) return undefined;
    if (typeof target === "string") {
      return this.isClear(target) ? this.#newestMark() : undefined;
    }
    const isIdle = across !== undefined && replica.isCurrent && group.isCaughtUp === true;
    if (isIdle && target > replica.newestVersion) replica.promise(target);
    const mark = replica.closedVersion;
    return mark >= target ? { mark, index: replica.appliedIndex } : undefined;
  }

  /** Gets read at it here. At the closed version, which locks hold back, a value that has expired may be back. */
  #newestMark(): ClosedMark {
    const { replica } = this.#config;
    return { mark: replica.newestVersion, index: replica.appliedIndex };
  }

  /** Closes a version, if this node leads. */
  async #close(
    { version, keys }: IndexQuestion,
    { deadlineMs }: { readonly deadlineMs: number },
  ): Promise<ClosedMark> {
    const { replica, group, clock, across } = this.#config;
    group.expedite?.();
    if (!group.holdsLease()) await group.confirmRead({ deadlineMs });
    if (replica.isFollowing) {
      const { closedVersion: mark, appliedIndex: index } = replica;
      if (version <= mark) return { mark, index };
      throw new ShardError(
        "version_to_come",
        `Cannot read at version ${version}: the shard is a standby, and is at ${mark}`,
      );
    }
    if (version === 0) {
      await this.clear(keys, { deadlineMs });
      return this.#newestMark();
    }
    if (across !== undefined && version > replica.closedVersion) {
      const { term } = group;
      await this.#catchUp(undefined, { deadlineMs });
      this.#checkTerm(term);
      if (version > replica.newestVersion) replica.promise(version);
      // Transactions that may commit at or below it have to be settled first.
      while (version > replica.closedVersion && !this.#hasCeded) {
        await this.#whenUnlocked(deadlineMs);
      }
    }
    while (version > replica.closedVersion) {
      this.#checkKept();
      if (version > replica.versionNow) {
        throw new ShardError(
          "version_to_come",
          `Cannot read at version ${version}: the current version is ${replica.versionNow}`,
        );
      }
      checkDeadline(clock.monotonicMs(), deadlineMs);
      await this.#advance(deadlineMs);
    }
    return { mark: replica.closedVersion, index: replica.appliedIndex };
  }
}

/** The way to the leader of a shard. */
interface LeaderWay {
  readonly calls: Pick<GroupCalls, "atLeaderOnce">;
  readonly group: GroupView;
}

/** Runs a command once at the leader of a shard that need not be on this node, after the one before it on its key. */
export async function runElsewhere(
  offer: Offer,
  way: LeaderWay,
  options: LeaderCallOptions,
): Promise<AppliedResult> {
  const { own, before, reach } = offer;
  if (own !== undefined) own.isElsewhere = true;
  if (before !== undefined) await before.decided.catch(() => {});
  if (reach !== undefined) await reach();
  return await send(offer, way, options);
}

function send(
  offer: Offer,
  { calls, group }: LeaderWay,
  options: LeaderCallOptions,
): Promise<AppliedResult> {
  const { question, body } = encodeQuestion(group.groupId, offer);
  // A transaction holds keys elsewhere: it begins anew once another node leads, and does not wait.
  const effect = offer.isStep === true ? "idempotent" : options.effect;
  const call = { kind: runKind, group, question, body, isUrgent: offer.isStep };
  return calls.atLeaderOnce(call, { deadlineMs: options.deadlineMs, effect });
}

function bytesOf({ encode }: Proposal): Uint8Array {
  const out = new ByteWriter(512);
  encode(out);
  // A copy frees the unused capacity, but takes too long for a large command.
  return out.length < 1_048_576 ? out.copy() : out.view();
}

/** Returns the result of a command that no lock can have blocked. @throws {ConsensusError} if `cede` came first. */
function unlessBlocked(result: AppliedResult): AppliedResult {
  if (result.outcome === "blocked") throw resharding();
  return result;
}
