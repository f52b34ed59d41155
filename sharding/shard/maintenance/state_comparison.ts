/**
 * Compares the replicas of a group in the background. All of them must hold the same state.
 *
 * 1. The leader holds its closed version, so that no replica vacuums it.
 * 2. It asks every member with data for a hash of the state at that version, and computes its own. A member
 *    answers once it has applied the leader's entries.
 * 3. A difference is logged, counted and reported: a replica is damaged, or applies differently.
 *
 * These steps run for one range of keys after the other, each at a new version. A single pass over a large replica
 * would hold back VACUUM for hours, and keep every table that is replaced meanwhile.
 *
 * It reads what nobody else may read for years. The tree notes the damage that this meets, and
 * `node/repair.ts` looks for such notes.
 *
 * Invariant: a member that does not answer is not a difference.
 *
 * @module
 */
import {
  isCallFailure,
  type Membership,
  type NodeId,
  PeerCallError,
} from "../../../consensus/mod.ts";
import {
  type Clock,
  JobTracker,
  type Logger,
  PeriodicTask,
  type Timer,
} from "../../../storage/env/mod.ts";
import { carriedKeys, type Engine } from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import { toShardError } from "../model/failures.ts";
import type { TreeRange } from "../model/key_codec.ts";
import { type GroupCalls, type GroupView, jsonKind } from "../rpc/group_calls.ts";
import type { Replica } from "../replica/replica.ts";
import { hashState, type StateHash } from "./state_hash.ts";

/** Dependencies of `StateComparison`. */
export interface StateComparisonConfig {
  readonly nodeId: NodeId;
  readonly engine: Pick<Engine, "divide">;
  readonly replica: Pick<
    Replica,
    "store" | "closedVersion" | "appliedIndex" | "learnClosedVersion" | "hold"
  >;
  readonly group: GroupView & {
    readonly membership: Membership;
    whenApplied(index: number, options: { readonly deadlineMs: number }): Promise<void>;
  };
  readonly calls: GroupCalls;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Time between two comparisons; 0 for never. */
  readonly everyMs: number;
  /** Pause between two slices of hashing. */
  readonly pauseMs: number;
  /** Reports a difference. */
  onDifference(difference: StateDifference): void;
}

/** A member whose state differs from this node's, with the hashes of the first range that does. */
export interface StateDifference {
  readonly nodeId: NodeId;
  readonly version: number;
  readonly here: StateHash;
  readonly there: StateHash;
}

/** The result of a comparison. */
export interface Comparison {
  /** Members that have answered. */
  readonly comparedCount: number;
  readonly differences: readonly StateDifference[];
}

/** Counters of comparisons. */
export interface ComparisonCounts {
  /** Members compared with this node. */
  readonly comparedCount: number;
  readonly differenceCount: number;
  /** Members that did not answer. */
  readonly missedCount: number;
}

/** Asks a member for the hash of its state at a version, once it has applied an entry. */
interface HashQuestion {
  readonly version: number;
  readonly index: number;
  readonly range: TreeRange;
}

const rangeHashKind = jsonKind<HashQuestion, StateHash>("range_sum", { isForMembers: true });
const tablesPerRange = 2;
const retryMsMin = 20_000;
/** The longest that a call to a peer may take. Hashing is throttled, and takes hours for a large replica. */
const comparisonMsMax = 86_400_000;
/** The wait for a member that may be stuck. It is bounded because the comparison holds back VACUUM. */
const memberWaitMs = 3_600_000;
/** The wait grows with the data: a member may hash this many times as long as the leader. */
const memberSlowdownMax = 3;

/** Compares the replicas of one group. */
export class StateComparison {
  readonly job: JobTracker = new JobTracker();
  /** Set from a comparison that finds a difference until one finds all replicas equal. */
  difference: string | undefined;
  readonly #config: StateComparisonConfig;
  readonly #stopping = Promise.withResolvers<never>();
  /** Running reads of the tree. */
  readonly #hashes = new Set<Promise<StateHash>>();
  readonly #task: PeriodicTask;
  #isServing = false;
  #retryMs = retryMsMin;
  /** Why a member could not read its replica in the last comparison. */
  #unread: string | undefined;
  #counts = { comparedCount: 0, differenceCount: 0, missedCount: 0 };

  constructor(config: StateComparisonConfig) {
    this.#config = config;
    this.#stopping.promise.catch(() => {});
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: () =>
        Math.min(config.everyMs, this.job.failure === undefined ? Infinity : this.#retryMs),
      run: () => this.#compareInTurn(),
    });
  }

  get counts(): ComparisonCounts {
    return this.#counts;
  }

  /** Starts to compare, and to answer other nodes. */
  start(): void {
    const { calls, group } = this.#config;
    calls.handle(rangeHashKind, group, (question, options) => this.#serve(question, options));
    if (this.#config.everyMs !== 0) this.#task.start();
  }

  /** Stops. Resolves once no read of the tree is running. */
  async stop(): Promise<void> {
    this.#task.stop();
    this.#stopping.reject(new ShardError("stopped", "Cannot compare: the node is shutting down"));
    await Promise.allSettled(this.#hashes);
  }

  /**
   * Compares every member with data with this node, which must lead.
   *
   * @throws {ShardError} if this node's state cannot be read.
   */
  async compare({ deadlineMs }: { readonly deadlineMs: number }): Promise<Comparison> {
    const { engine, group, nodeId } = this.#config;
    const { voters, votersOutgoing, learners, witnesses } = group.membership;
    const others = [...new Set([...voters, ...votersOutgoing, ...learners])]
      .filter((other) => other !== nodeId && !witnesses.includes(other));
    const ranges = engine.divide(carriedKeys, tablesPerRange);
    /** The members that were equal in every range so far. */
    let equals = others;
    const differences: StateDifference[] = [];
    for (const range of ranges) {
      const results = await this.#compareRange(range, equals, deadlineMs);
      equals = results.filter(isEqual).map(({ nodeId }) => nodeId);
      for (const difference of results.filter((result) => !isEqual(result))) {
        differences.push(difference);
        const ids = differences.map((one) => one.nodeId).join(", ");
        this.difference =
          `the data of node ${ids} differs from the leader's at version ${difference.version}`;
        this.#counts.comparedCount++;
        this.#tell(difference);
      }
      // The next leader has its own comparison, and a member serves one at a time.
      if (range !== ranges.at(-1) && (!group.isLeader || this.#task.isStopped)) {
        equals = [];
        break;
      }
    }
    const comparedCount = equals.length + differences.length;
    this.#counts.comparedCount += equals.length;
    this.#counts.missedCount += others.length - comparedCount;
    if (equals.length === others.length) this.difference = undefined;
    return { comparedCount, differences };
  }

  /** Hashes a range here and on some members, at one version. Omits the members that do not answer. */
  async #compareRange(
    range: TreeRange,
    members: readonly NodeId[],
    deadlineMs: number,
  ): Promise<StateDifference[]> {
    const { replica, clock } = this.#config;
    const index = replica.appliedIndex;
    const held = replica.hold({ kind: "read", owner: "state comparison" });
    const { version } = held;
    const question = { version, index, range };
    const startMs = clock.monotonicMs();
    let timer: Timer | undefined;
    try {
      const asked = members.map((member) => this.#ask(member, question, deadlineMs));
      const overdue = Promise.withResolvers<undefined>();
      const all = Promise.all(asked.map((answer) => Promise.race([answer, overdue.promise])));
      all.catch(() => {}); // It is awaited after this node's hash, unless that fails.
      const here = await Promise.race([this.#hash(question, deadlineMs), this.#stopping.promise]);
      const hashedMs = clock.monotonicMs() - startMs;
      const leftMs = Math.max(memberWaitMs, memberSlowdownMax * hashedMs) - hashedMs;
      timer = clock.setTimer(leftMs, () => overdue.resolve(undefined));
      const answers = await Promise.race([all, this.#stopping.promise]);
      return answers.flatMap((answer) => answer ? [{ ...answer, version, here }] : []);
    } catch (error) {
      throw toShardError(error);
    } finally {
      timer?.cancel();
      held.release();
    }
  }

  #tell(difference: StateDifference): void {
    const { logger, onDifference } = this.#config;
    const { nodeId, version, here, there } = difference;
    this.#counts.differenceCount++;
    logger.log("error", "replicas_differ", {
      nodeId,
      version,
      sumHere: here.sum,
      sumThere: there.sum,
      keyCountHere: here.keyCount,
      keyCountThere: there.keyCount,
    });
    onDifference(difference);
  }

  /** Undefined if the member does not answer. */
  async #ask(
    nodeId: NodeId,
    question: HashQuestion,
    deadlineMs: number,
  ): Promise<{ nodeId: NodeId; there: StateHash } | undefined> {
    const { calls, group } = this.#config;
    try {
      const call = { kind: rangeHashKind, group, question };
      return { nodeId, there: await calls.atNode(nodeId, call, { deadlineMs }) };
    } catch (error) {
      if (!isCallFailure(error)) throw error;
      // A member that is away or behind is reported as such.
      if (error.code === "storage_failed") this.#unread = `node ${nodeId}: ${error.message}`;
      return undefined;
    }
  }

  async #serve(
    question: HashQuestion,
    options: { readonly deadlineMs: number },
  ): Promise<StateHash> {
    const { replica, group, clock } = this.#config;
    const { version, index } = question;
    if (this.#isServing) {
      throw new PeerCallError("overloaded", "Cannot hash: another is in progress");
    }
    this.#isServing = true;
    try {
      const deadlineMs = Math.min(options.deadlineMs, clock.monotonicMs() + memberWaitMs);
      await group.whenApplied(index, { deadlineMs });
      replica.learnClosedVersion(version, index);
      return await this.#hash(question, options.deadlineMs);
    } finally {
      this.#isServing = false;
    }
  }

  async #hash({ version, range }: HashQuestion, deadlineMs: number): Promise<StateHash> {
    const { replica, clock, pauseMs } = this.#config;
    const hashing = hashState({
      store: replica.store,
      clock,
      version,
      range,
      deadlineMs,
      pauseMs,
      isWanted: () => !this.#task.isStopped,
      hold: () => replica.hold({ kind: "read", owner: "state comparison" }, { version }),
    });
    this.#hashes.add(hashing);
    try {
      return await hashing;
    } finally {
      this.#hashes.delete(hashing);
    }
  }

  /** Never rejects for what the world does. */
  async #compareInTurn(): Promise<void> {
    const { group, clock, logger } = this.#config;
    try {
      const deadlineMs = clock.monotonicMs() + comparisonMsMax;
      this.#unread = undefined;
      if (group.isLeader) await this.compare({ deadlineMs });
      if (this.#unread !== undefined) throw new ShardError("storage_failed", this.#unread);
      this.job.succeed();
    } catch (error) {
      if (!(error instanceof ShardError)) throw error;
      // Each attempt may read the whole tree.
      const isFirst = this.job.failure === undefined;
      this.#retryMs = isFirst ? retryMsMin : Math.min(2 * this.#retryMs, this.#config.everyMs);
      this.job.fail(error);
      logger.log("info", "comparison_failed", { reason: error.message });
    }
  }
}

function isEqual({ here, there }: StateDifference): boolean {
  return here.sum === there.sum && here.keyCount === there.keyCount;
}
