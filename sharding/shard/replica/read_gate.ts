/**
 * Chooses the version of a read, on any node that holds the data.
 *
 * ```
 * linearizable  leader with a lease      the closed version: at once
 *               leader without           the closed version, once a quorum has confirmed the leader
 *               follower                 asks the leader for {index, mark}, waits until `index` is applied
 * bounded       the closed version here, if nothing newer existed within the bound; else as linearizable
 * eventual      the closed version here, if this replica knows the keys (`replay_check.ts`); else as linearizable
 * ```
 *
 * The age of the closed version is measured by this node's monotonic clock, from when the last
 * answered question was sent: a follower's to the leader, a leader's to a quorum. No two clocks are
 * compared. While bounded reads arrive, a follower goes on asking in the background
 * (`freshness_keeper.ts`).
 *
 * Among several shards, a linearizable read also waits for the writes of its key that are on their way
 * (`leader_reads.ts`), and a version can only be reached once the oracle has given it.
 *
 * A session is the highest version that a client has met. A read always reaches it: as a
 * linearizable read does, and if that is not enough by extending the leader's log.
 *
 * Invariants:
 *
 *  1. The version of a linearizable read was closed at a leader that was confirmed after the read
 *     came, and everything at or below it is applied here.
 *  2. Reads of one turn share a question to the leader, which is sent after the last of them has come.
 *     Those of a key that is locked here have their own.
 *  3. A bounded read sees everything acknowledged `maxStalenessMicros` before it came.
 *  4. The age of a tree does not count for the tree that a raft snapshot has put in its place.
 *
 * Source: Ongaro (2014), §6.4; the closed versions of followers as in CockroachDB's closed timestamps.
 *
 * @module
 */
import { type Clock, coverageMark } from "../../../storage/env/mod.ts";
import { ShardError } from "../model/errors.ts";
import type { Freshness, ReadScope } from "../api/database.ts";
import { answerMsMax, isRetryable, toShardError } from "../model/failures.ts";
import { FreshnessKeeper } from "./freshness_keeper.ts";
import type { VersionGiver } from "./given_versions.ts";
import type { GroupCalls } from "../rpc/group_calls.ts";
import { noKeys } from "../commands/footprint.ts";
import type { IndexQuestion, LeaderReads } from "./leader_reads.ts";
import type { Locks } from "../commands/locks.ts";
import type {
  BatchResponse,
  ReadBatch,
  ReadTarget,
  SnapshotRequest,
} from "./read_index_batcher.ts";
import type { ReplayCheck } from "./replay_check.ts";
import type { Replica } from "./replica.ts";

/** The data group, as a gate uses it. */
export interface GateGroup {
  readonly isLeader: boolean;
  /** The last time when this member surely led. Everything acknowledged until then is applied here. */
  readonly ledAtMs: number;
  holdsLease(): boolean;
  confirmRead(options: { readonly deadlineMs: number }): Promise<void>;
  whenApplied(index: number, options: { readonly deadlineMs: number }): Promise<void>;
}

/** Dependencies of a {@linkcode ReadGate}. */
export interface ReadGateConfig {
  readonly replica:
    & Pick<
      Replica,
      "closedVersion" | "newestVersion" | "appliedIndex" | "learnClosedVersion" | "versionLimit"
    >
    & Pick<Replica, "lastVersion">
    & { readonly locks: Pick<Locks, "isWritten" | "writtenAbove"> };
  readonly group: GateGroup;
  readonly replay: Pick<ReplayCheck, "isDone" | "knows">;
  readonly leader: Pick<LeaderReads, "readIndex" | "isClear" | "clear">;
  readonly calls: Pick<GroupCalls, "retry">;
  readonly clock: Clock;
  /** The source of versions if there are other shards. */
  readonly oracle?: VersionGiver;
  /** The fast paths of a shard among several. */
  readonly batching?: {
    /** See `ReadIndexBatcher.add`. */
    add(target: ReadTarget, deadlineMs: number): ReadBatch | undefined;
    /** See `ReadIndexBatcher.canAddSnapshot`. */
    canAddSnapshot?(): boolean;
    /** See `ReadIndexBatcher.addSnapshot`. */
    addSnapshot?(deadlineMs: number): SnapshotRequest | undefined;
    /** Closes a version on the leader, unless that would wait. */
    closeNow(version: number): void;
  };
  /** Returns the gate of the shards that have taken the place of this one; undefined if none has. */
  successor?(): Pick<ReadGate, "version" | "reach"> | undefined;
}

/** Options of a read. */
export interface GateOptions extends ReadScope {
  readonly deadlineMs: number;
  /** Linearizable unless given. */
  readonly freshness?: Freshness;
}

/** Counts of reads, by how their version was found. They only rise. */
export interface GateCounts {
  /** At once. */
  readonly localCount: number;
  /** Confirmed here, by a quorum. */
  readonly confirmedCount: number;
  /** Confirmed by the leader on another node. */
  readonly askedCount: number;
}

/** The reads that share the next question. */
interface Gathering {
  deadlineMs: number;
  /** Keys that they read, if that matters; undefined for all keys. */
  keys: string[] | undefined;
  readonly answer: Promise<void>;
}

const linearizable: Freshness = { kind: "linearizable" };
/** The result of `reach` for a version that is closed already. Callers need not wait for it. */
export const reached: Promise<void> = Promise.resolve();
const microsPerMs = 1_000;

/** Chooses the versions of reads. */
export class ReadGate {
  readonly #config: ReadGateConfig;
  readonly #keeper: FreshnessKeeper;
  /** By the locked key that they read; undefined for all others. */
  readonly #gatherings = new Map<string | undefined, Gathering>();
  /** At this time, nothing newer than the closed version existed. */
  #provenAtMs = -Infinity;
  /** Proofs of this time or before are of another tree. */
  #restoredAtMs = -Infinity;
  /** The last version that was applied before the replica had caught up. */
  #replayedVersion: number;
  #isReplaying: boolean;
  #counts = { localCount: 0, confirmedCount: 0, askedCount: 0 };

  constructor(config: ReadGateConfig) {
    this.#config = config;
    this.#replayedVersion = config.replica.lastVersion;
    this.#isReplaying = !config.replay.isDone;
    this.#keeper = new FreshnessKeeper({
      clock: config.clock,
      freshAtMs: () => this.#freshAtMs,
      refresh: (options) => this.#refresh(options),
    });
  }

  get counts(): GateCounts {
    return this.#counts;
  }

  /**
   * Returns the version of a read: at once if no other node has to be asked.
   *
   * @throws {ShardError} `no_leader`, `deadline_exceeded`, `stopped`; `version_to_come` for a
   * session ahead of the clock. Always as a rejection.
   * @param key The only key that is read.
   */
  version(options: GateOptions, key?: string): number | Promise<number> {
    const { freshness = linearizable } = options;
    const { group, leader, replay } = this.#config;
    const isLocal = group.isLeader && group.holdsLease() && leader.isClear(key) ||
      (freshness.kind === "eventual" ? replay.knows(options, key) : this.#isFresh(freshness, key));
    if (!isLocal) return this.#batched(options, key) ?? this.#confirmed(options, key);
    const version = this.#versionOf(key);
    if (version < versionMinOf(options)) return this.#confirmed(options, key);
    this.#counts.localCount++;
    return version;
  }

  /** Returns the version of a linearizable read of a key; undefined if it has to wait. */
  versionNow(key: string): number | undefined {
    const { group, leader } = this.#config;
    if (!group.isLeader || !group.holdsLease() || !leader.isClear(key)) return undefined;
    this.#counts.localCount++;
    return this.#versionOf(key);
  }

  /** Resolves once `version` is closed here. The leader extends its log beyond it. @throws {ShardError} */
  reach(version: number, options: GateOptions): Promise<void> {
    const { replica, group, oracle, batching, successor } = this.#config;
    if (version <= replica.closedVersion) return reached;
    if (batching === undefined || version > (oracle?.known ?? 0) || successor?.() !== undefined) {
      return this.#reachAlone(version, options);
    }
    if (group.isLeader) {
      batching.closeNow(version);
      return version <= replica.closedVersion ? reached : this.#reachAlone(version, options);
    }
    const batch = batching.add(version, options.deadlineMs);
    if (batch === undefined) return this.#reachAlone(version, options);
    const place = batch.count - 1;
    return batch.response.then((response) => this.#reachBy(response, { version, place }, options));
  }

  /** True if the oracle's node leads this shard and is another one, so that `snapshot` saves a round trip. */
  get canSnapshot(): boolean {
    const { batching, successor } = this.#config;
    return batching?.canAddSnapshot?.() === true && successor?.() === undefined;
  }

  /**
   * Returns a new version of the oracle once it is closed here; undefined if the caller must draw one and reach it.
   *
   * @throws {ShardError}
   */
  async snapshot(options: GateOptions): Promise<number | undefined> {
    const request = this.#config.batching?.addSnapshot?.(options.deadlineMs);
    if (request === undefined) return undefined;
    const response = await request.response;
    const { version } = response;
    if (version === undefined) return undefined;
    await this.#reachBy(response, { version, place: request.place }, options);
    return version;
  }

  /** Reaches a version by the mark of a batch, or else by a request of its own. */
  #reachBy(
    response: BatchResponse,
    { version, place }: { readonly version: number; readonly place: number },
    options: GateOptions,
  ): Promise<void> | undefined {
    const { replica, successor } = this.#config;
    const finish = (): Promise<void> | undefined =>
      successor?.()?.reach(version, options) ??
        (version <= replica.closedVersion ? undefined : this.#reachAlone(version, options));
    const isTaken = this.#take(response, place, options);
    return isTaken instanceof Promise ? isTaken.then(finish) : finish();
  }

  /** @param key The only key that is read. The locks on others are then not waited for. */
  async #reachAlone(version: number, { deadlineMs }: GateOptions, key?: string): Promise<void> {
    const { replica, calls, oracle, successor } = this.#config;
    const question = key === undefined ? { version } : { version, keys: [key] };
    if (version > replica.closedVersion && oracle !== undefined) {
      await checkGiven(version, oracle, deadlineMs);
    }
    while (version > this.#confirmedVersion(key)) {
      const attempt = () =>
        successor?.()?.reach(version, { deadlineMs }) ?? this.#ask(question, deadlineMs);
      await calls.retry(attempt, { deadlineMs, effect: "read" });
      const next = successor?.();
      if (next !== undefined) return await next.reach(version, { deadlineMs });
    }
  }

  /**
   * Returns the oldest version at which an eventual read over several shards sees what this replica had when it
   * started or joined; `Infinity` if it does not know the keys yet.
   */
  eventualVersionMin(scope: ReadScope): number {
    const { replay, replica } = this.#config;
    if (!replay.knows(scope)) return Infinity;
    // Catching up may have ended without an entry. The next one is then a new write.
    this.#isReplaying &&= !replay.isDone;
    // Version 0 would show an empty database.
    return Math.max(this.#replayedVersion, Math.min(replica.lastVersion, 1));
  }

  /** Notes that an entry was applied. */
  applied(): void {
    const { replay, replica } = this.#config;
    if (this.#isReplaying) this.#replayedVersion = replica.lastVersion;
    this.#isReplaying &&= !replay.isDone;
  }

  /** Notes that a raft snapshot has replaced the tree. The new one may be older. */
  restored(): void {
    this.#restoredAtMs = this.#config.clock.monotonicMs();
    this.#replayedVersion = Math.max(this.#replayedVersion, this.#config.replica.lastVersion);
  }

  /** Ends the questions in the background. */
  stop(): void {
    this.#keeper.stop();
  }

  /**
   * The last time when nothing newer than the closed version existed; -Infinity if that is not
   * known.
   */
  get #freshAtMs(): number {
    const atMs = Math.max(this.#provenAtMs, this.#config.group.ledAtMs);
    return atMs > this.#restoredAtMs ? atMs : -Infinity;
  }

  /** Returns the version at which a key, or all, can be read here if nobody is asked. */
  #versionOf(key: string | undefined): number {
    const { replica } = this.#config;
    const isLocked = key === undefined || replica.locks.isWritten(key);
    return isLocked ? replica.closedVersion : replica.newestVersion;
  }

  #isFresh({ kind, maxStalenessMicros = 0 }: Freshness, key: string | undefined): boolean {
    if (kind === "linearizable") return false;
    const { oracle, replica } = this.#config;
    if (replica.versionLimit < Infinity) return false;
    // What another shard has committed may have to be settled here yet.
    if (oracle !== undefined && (key === undefined || replica.locks.isWritten(key))) return false;
    const nowMs = this.#config.clock.monotonicMs();
    this.#keeper.wanted(maxStalenessMicros / microsPerMs, nowMs);
    return (nowMs - this.#freshAtMs) * microsPerMs <= maxStalenessMicros;
  }

  #refresh(options: { readonly deadlineMs: number }): Promise<void> {
    const { group } = this.#config;
    if (group.isLeader) return group.confirmRead(options);
    return this.#ask({ version: 0, keys: noKeys }, options.deadlineMs);
  }

  /** Confirms a follower's read of a key together with reads of other shards; undefined if it cannot. */
  #batched(options: GateOptions, key: string | undefined): Promise<number> | undefined {
    const { group, replica, batching, successor } = this.#config;
    if (key === undefined || group.isLeader || replica.locks.isWritten(key)) return undefined;
    const batch = batching?.add(key, options.deadlineMs);
    if (batch === undefined) return undefined;
    const place = batch.count - 1;
    const finish = (isTaken: boolean): number | Promise<number> => {
      if (!isTaken || successor?.() !== undefined) return this.#confirmed(options, key);
      const version = this.#confirmedVersion(key);
      if (version < (options.freshness?.sessionVersion ?? 0)) return this.#confirmed(options, key);
      this.#counts.askedCount++;
      return version;
    };
    return batch.response.then((response) => {
      const isTaken = this.#take(response, place, options);
      return isTaken instanceof Promise ? isTaken.then(finish) : finish(isTaken);
    });
  }

  /** Adopts a mark of a batch once its entry is applied. Returns false if the read must ask again. */
  #take(response: BatchResponse, place: number, options: GateOptions): boolean | Promise<boolean> {
    const { replica, group } = this.#config;
    const closed = response.marks.at(place);
    if (closed === undefined) return false;
    if (closed.index > replica.appliedIndex) {
      coverageMark("batched read index waits for its entry");
      return group.whenApplied(closed.index, options).then(
        // On a witness the group applies entries and the replica does not.
        () => closed.index <= replica.appliedIndex && this.#take(response, place, options),
        (error) => isRetryable(error) ? false : Promise.reject(toShardError(error)),
      );
    }
    replica.learnClosedVersion(closed.mark, closed.index);
    this.#prove(response.sentAtMs);
    return true;
  }

  async #confirmed(
    options: GateOptions,
    key: string | undefined,
  ): Promise<number> {
    const { deadlineMs } = options;
    const { group, calls, successor, replay, replica } = this.#config;
    const sessionVersion = versionMinOf(options);
    // The replay may end while the read waits for a leader.
    const isReplayed = () =>
      options.freshness?.kind === "eventual" && replay.knows(options, key) &&
      this.#confirmedVersion(key) >= sessionVersion;
    const confirm = () => {
      if (successor?.() !== undefined || isReplayed()) return Promise.resolve();
      return group.isLeader ? this.#confirmHere(deadlineMs, key) : this.#shared(deadlineMs, key);
    };
    await calls.retry(confirm, { deadlineMs, effect: "read" });
    if (this.#confirmedVersion(key) < sessionVersion) {
      // Locks hold the closed version back, and those of a transaction in doubt do so for a whole outage.
      const isHeldBack = key !== undefined && replica.closedVersion < replica.newestVersion;
      if (isHeldBack) await this.#reachAlone(sessionVersion, { deadlineMs }, key);
      else await this.reach(sessionVersion, { deadlineMs });
    }
    return successor?.()?.version(options, key) ?? this.#confirmedVersion(key);
  }

  #confirmedVersion(key: string | undefined): number {
    const { replica } = this.#config;
    // A transaction that holds the key by now has not committed before the read came. But it may have by now,
    // below the newest version: a watch from there would miss it.
    return key === undefined
      ? replica.closedVersion
      : Math.min(replica.newestVersion, replica.locks.writtenAbove(key));
  }

  async #confirmHere(deadlineMs: number, key: string | undefined): Promise<void> {
    const { clock, group, leader } = this.#config;
    const startMs = clock.monotonicMs();
    await group.confirmRead({ deadlineMs });
    await leader.clear(key === undefined ? undefined : [key], { deadlineMs });
    this.#counts.confirmedCount++;
    this.#prove(startMs);
  }

  /** Asks the leader once for all reads of this turn, after the last of them has come. */
  async #shared(deadlineMs: number, key: string | undefined): Promise<void> {
    const locked = key !== undefined && this.#config.replica.locks.isWritten(key) ? key : undefined;
    const gathering = this.#gatherings.get(locked) ?? this.#gather(deadlineMs, locked);
    // Reads with a later deadline ask again.
    gathering.deadlineMs = Math.min(gathering.deadlineMs, deadlineMs);
    if (key === undefined) gathering.keys = undefined;
    else gathering.keys?.push(key);
    try {
      await gathering.answer;
    } catch (error) {
      const failure = toShardError(error);
      const isContended = failure instanceof ShardError && failure.code === "contended";
      // The next shared request could again include a read whose time is over.
      if (!isContended && deadlineMs <= gathering.deadlineMs + answerMsMax) throw error;
      // It may be about the key of another read, or its deadline.
      await this.#ask({ version: 0, keys: key === undefined ? undefined : [key] }, deadlineMs);
    }
    this.#counts.askedCount++;
  }

  #gather(deadlineMs: number, locked: string | undefined): Gathering {
    const { promise, resolve } = Promise.withResolvers<void>();
    const keys = this.#config.oracle === undefined ? undefined : [];
    const gathering: Gathering = { deadlineMs, keys, answer: promise };
    this.#gatherings.set(locked, gathering);
    this.#config.clock.defer(() => {
      this.#gatherings.delete(locked);
      resolve(this.#ask({ version: 0, keys: gathering.keys }, gathering.deadlineMs));
    });
    return gathering;
  }

  /** Asks the leader for its closed version, and waits until that is applied here. */
  async #ask(question: IndexQuestion, deadlineMs: number): Promise<void> {
    const { replica, group, leader, clock } = this.#config;
    const startMs = clock.monotonicMs();
    const { mark, index } = await leader.readIndex(question, { deadlineMs });
    if (replica.appliedIndex < index) await group.whenApplied(index, { deadlineMs });
    replica.learnClosedVersion(mark, index);
    this.#prove(startMs);
  }

  #prove(atMs: number): void {
    this.#provenAtMs = Math.max(this.#provenAtMs, atMs);
  }
}

/**
 * Returns the oldest version that a read may return. A list of a new shard must not return 0: the second write would
 * move the watermark past it, and no watch could start there.
 */
function versionMinOf({ freshness = linearizable, range }: GateOptions): number {
  const isCurrentList = range !== undefined && freshness.kind === "linearizable";
  return Math.max(freshness.sessionVersion ?? 0, isCurrentList ? 1 : 0);
}

/**
 * Checks that a version is not still to come.
 *
 * @throws {ShardError} `version_to_come`; `no_leader` if the oracle does not answer.
 */
export async function checkGiven(
  version: number,
  oracle: VersionGiver,
  deadlineMs: number,
): Promise<void> {
  if (version <= oracle.known) return;
  const now = await oracle.draw(1, { deadlineMs });
  if (version <= now) return;
  throw new ShardError(
    "version_to_come",
    `Cannot read at version ${version}: the current version is ${now}`,
  );
}

/** Returns the session version of a bounded or eventual read, else 0: a linearizable one has no client's session. */
export function staleReadSessionOf({ freshness }: Pick<GateOptions, "freshness">): number {
  return freshness?.kind === "linearizable" ? 0 : freshness?.sessionVersion ?? 0;
}
