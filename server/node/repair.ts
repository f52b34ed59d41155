/**
 * Repairs a damaged replica from another member.
 *
 * A read, a merge, an entry of the log or a raft snapshot for another member has met damaged bytes. Then:
 *
 * 1. This member asks the others for the content of its damaged blocks, and for nothing else
 *    (`content_exchange.ts`). Mostly that is the end. Leaders do it too, and others may be damaged elsewhere.
 * 2. Otherwise it asks all others with data how they are.
 * 3. If it leads, it hands over to a sound one.
 * 4. It replaces its tree with the raft snapshot of a sound member, in one step
 *    (`storage/transfer/snapshot_receiver.ts`). If that member meets damage of its own on the way, the next one is
 *    asked.
 *
 * Requests that have met the damage wait for that. If nobody is sound, they fail, and all others are served:
 * a leader leads on, as a lone node does.
 *
 * Invariants:
 *
 *  1. Only one repair runs at a time. A failed one is repeated after a pause.
 *  2. Nothing here throws.
 *  3. A damaged leader hands over only to a member that can do more than itself. So two damaged members
 *     never pass the leadership to and fro.
 *  4. No source has applied less than this member, which has acknowledged what it has applied.
 *
 * @module
 */
import { ignoreCallFailure, type NodeId, type RaftGroup } from "../../consensus/mod.ts";
import {
  type Clock,
  errorText,
  type JobState,
  type Logger,
  PeriodicTask,
} from "../../storage/env/mod.ts";
import { isCorruption, StorageError } from "../../storage/mod.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { repairing } from "../../sharding/shard/model/failures.ts";
import { type GroupCalls, jsonKind } from "../../sharding/shard/rpc/group_calls.ts";
import type { ContentExchange } from "./content_exchange.ts";

/** Dependencies of `Repair`. */
export interface RepairConfig {
  /** Returns false while requests on this node go to other shards. */
  isServing?(): boolean;
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the known damage of the tree, if there is any. */
  treeDamage(): StorageError | undefined;
  /** Reads the whole tree, so that its damage is known. */
  scrub(signal: AbortSignal): Promise<void>;
  readonly group:
    & Pick<RaftGroup<unknown>, "groupId" | "isLeader" | "leaderId" | "observe" | "role">
    & Pick<RaftGroup<unknown>, "membership" | "appliedIndex" | "applyFailure">
    & Pick<RaftGroup<unknown>, "successors" | "transfer" | "repair">;
  readonly calls: Pick<GroupCalls, "handle" | "atNode">;
  readonly content: Pick<ContentExchange, "start" | "stop" | "repair">;
  /** Reports to operators that the replica is damaged, or is whole again. */
  onChange(what: string): void;
}

/** Counters of repairs. */
export interface RepairStatistics {
  /** Found damages. */
  readonly damageCount: number;
  readonly repairedCount: number;
  /** Bytes that replaced damaged blocks. Raft snapshots are counted elsewhere. */
  readonly fetchedBytes: number;
  /** The replica is damaged now. */
  readonly isDamaged: boolean;
}

/** State of a member's replica. */
export interface ReplicaHealth {
  /** No damage is known. */
  readonly isSound: boolean;
  /** Entries are being applied. */
  readonly isApplying: boolean;
  readonly appliedIndex: number;
  /** Set while requests on its node go to other shards: as a leader it would take no writes. */
  readonly isComing?: true;
}

/** Asks a member how its replica is. */
const healthKind = jsonKind<null, ReplicaHealth>("replica_health", { isForMembers: true });

const scrubFailureKeptMs = 20_000;
const lookMs = 5_000;
const retryMs = 2_000;
const askMs = 1_000;
const waitMsMax = 86_400_000;
/** Time after which an unreadable block is read again. */
const rereadMs = 100;
/** Time for which a block that could not be read is remembered. */
const unreadKeptMs = 10_000;

/** Watches one replica for damage, and repairs it. */
export class Repair {
  readonly #config: RepairConfig;
  readonly #task: PeriodicTask;
  /** Requests that wait for the repair, or to hear that there is none. */
  readonly #waiting = new Set<{ resolve(isRepaired: boolean): void; giveUp(): void }>();
  #damage: string | undefined;
  /** Another member is sound, or has not answered yet. */
  #hasHope = true;
  #unreadSinceMs = -Infinity;
  /** Last time when a block that cannot be read counted as damage. The tree does not know of those. */
  #unreadAtMs = -Infinity;
  /** The last reason why blocks were not replaced. */
  #refusal = "";
  /** The last reading of the whole tree. */
  #scrub: { readonly occasion: string; readonly aborter: AbortController } | undefined;
  #scrubbing: Promise<void> | undefined;
  #scrubFailure: { readonly reason: string; readonly atMs: number } | undefined;
  #counts = { damageCount: 0, repairedCount: 0, fetchedBytes: 0 };

  constructor(config: RepairConfig) {
    this.#config = config;
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: () => this.#damage === undefined ? lookMs : retryMs,
      run: () => this.#look(),
      continuesAfterError: true,
    });
  }

  /** Starts to check the replica from time to time, and to answer other members. */
  start(): void {
    const { calls, group, content } = this.#config;
    calls.handle(healthKind, group, () => Promise.resolve(this.health));
    content.start((error) => this.met(error));
    // The log may have met damage already.
    this.#task.startNow();
  }

  /** Stops. Resolves once no repair is running. */
  async stop(): Promise<void> {
    this.#task.stop();
    this.#config.content.stop();
    for (const { giveUp } of this.#waiting) giveUp();
    this.#scrub?.aborter.abort();
    await Promise.all([this.#task.running, this.#scrubbing]);
  }

  /** True while all of the replica is being read. */
  get isScrubbing(): boolean {
    return this.#scrubbing !== undefined;
  }

  /** A scrub is retried only while it is wanted, so a failure that does not recur is forgotten. */
  get scrubJob(): JobState {
    const { reason, atMs = -Infinity } = this.#scrubFailure ?? {};
    const isRecent = this.#config.clock.monotonicMs() - atMs < scrubFailureKeptMs;
    return { failure: isRecent || this.isScrubbing ? reason : undefined };
  }

  /** Tells whether all of the replica was read for an occasion, and has no damage now. If not, it may begin to. */
  isScrubbed(occasion: string, { mayBegin }: { readonly mayBegin: boolean }): boolean {
    const { scrub, treeDamage, logger } = this.#config;
    if (this.#scrubbing !== undefined || this.#task.isStopped) return false;
    if (this.#scrub?.occasion === occasion) {
      return this.health.isSound && treeDamage() === undefined;
    }
    if (!mayBegin) return false;
    if (this.scrubJob.failure === undefined) this.#scrubFailure = undefined;
    const aborter = new AbortController();
    this.#scrub = { occasion, aborter };
    this.#scrubbing = scrub(aborter.signal).then(
      () => {
        this.#scrubFailure = undefined;
        this.met(treeDamage());
      },
      (error) => {
        this.#scrubFailure = { reason: errorText(error), atMs: this.#config.clock.monotonicMs() };
        this.#scrub = undefined;
        if (!this.#task.isStopped) this.met(error);
        if (!this.#task.isStopped) logger.log("warn", "scrub_failed", { reason: String(error) });
      },
    ).finally(() => this.#scrubbing = undefined);
    return false;
  }

  /** The known damage; undefined if there is none. */
  get damage(): string | undefined {
    return this.#damage;
  }

  get health(): ReplicaHealth {
    const { appliedIndex, applyFailure } = this.#config.group;
    return {
      isSound: this.#damage === undefined && applyFailure?.code !== "corruption",
      isApplying: applyFailure === undefined,
      appliedIndex,
      ...this.#config.isServing?.() === false && { isComing: true },
    };
  }

  get counts(): RepairStatistics {
    const damage = this.#damage ?? this.#config.treeDamage();
    return { ...this.#counts, isDamaged: damage !== undefined };
  }

  /**
   * Starts a repair if the error is damage.
   *
   * @returns `true` if it is damage and another member may help.
   */
  met(error: unknown): boolean {
    if (!isCorruption(error) && !this.#isUnreadable(error)) return false;
    // The same damage is met again and again, and a failed repair is not repeated at once.
    if (this.#damage === undefined) this.#task.startNow();
    this.#note(error.message);
    return this.#hasHope && this.#others().length > 0 && !this.#task.isStopped;
  }

  /**
   * Starts a repair if the error is damage, and waits for its end.
   *
   * @returns `true` if the request can be repeated now.
   * @throws {ShardError} `repairing` if the deadline passes first; `storage_failed` if the damage keeps the
   * only member with data from leading.
   */
  async mend(error: unknown, { deadlineMs }: { readonly deadlineMs: number }): Promise<boolean> {
    const { clock } = this.#config;
    this.#checkLone(error);
    if (!this.met(error)) {
      // Also while other damage is being repaired: a moment later this one counts, and waits for that.
      const isNew = clock.monotonicMs() - this.#unreadSinceMs < rereadMs;
      const isReread = isUnread(error) && (isNew || this.#damage === undefined);
      if (isReread) await clock.sleep(rereadMs);
      return isReread;
    }
    const { promise, resolve, reject } = Promise.withResolvers<boolean>();
    const waiter = { resolve, giveUp: () => reject(repairing(error)) };
    const leftMs = Math.min(Math.max(deadlineMs - clock.monotonicMs(), 0), waitMsMax);
    const timer = clock.setTimer(leftMs, waiter.giveUp);
    this.#waiting.add(waiter);
    try {
      return await promise;
    } finally {
      timer.cancel();
      this.#waiting.delete(waiter);
    }
  }

  /** Tells the reason why there is no leader, if it is damage. @throws {ShardError} `storage_failed` */
  #checkLone(error: unknown): void {
    const { applyFailure } = this.#config.group;
    const isLeaderless = error instanceof ShardError && error.code === "no_leader";
    if (!isLeaderless || !isCorruption(applyFailure) || this.#others().length > 0) return;
    const message = `Cannot apply the log: ${applyFailure.message}. Only reads with ` +
      "consistency=eventual are served, from the last applied state";
    throw new ShardError("storage_failed", message, { cause: applyFailure });
  }

  /** Returns whether a block could not be read, and could not some time before. */
  #isUnreadable(error: unknown): error is StorageError {
    if (!isUnread(error)) return false;
    const nowMs = this.#config.clock.monotonicMs();
    if (nowMs - this.#unreadSinceMs > unreadKeptMs) this.#unreadSinceMs = nowMs;
    if (nowMs - this.#unreadSinceMs < rereadMs) return false;
    this.#unreadAtMs = nowMs;
    return true;
  }

  #note(what: string): void {
    if (this.#damage !== undefined) return;
    this.#damage = what;
    this.#counts.damageCount++;
    this.#config.logger.log("error", "replica_damaged", { reason: what });
    this.#config.onChange(what);
  }

  async #look(): Promise<void> {
    const { group, treeDamage } = this.#config;
    const found = [group.applyFailure, treeDamage()].find(isCorruption);
    if (found !== undefined) this.#note(found.message);
    if (this.#damage === undefined) return;
    const isUnread = this.#config.clock.monotonicMs() - this.#unreadAtMs < unreadKeptMs;
    // A merge may have dropped it, or the disk reads again.
    if (found === undefined && !isUnread) return this.#repaired("no corruption remains");
    const how = found === undefined ? undefined : await this.#repairBlocks();
    if (how !== undefined) return this.#repaired(how);
    const healths = await this.#askOthers();
    if (group.role === "leader") await this.#handOver(healths);
    const source = group.role === "leader" ? undefined : await this.#fetch(healths);
    if (source !== undefined) {
      return this.#repaired(`a full snapshot was fetched from node ${source}`);
    }
    this.#hasHope = this.#others().some((nodeId) => healths.get(nodeId)?.isSound !== false);
    if (!this.#hasHope) { for (const { resolve } of this.#waiting) resolve(false); }
  }

  /** Replaces the damaged blocks. @returns How; undefined if that was not possible, or not enough. */
  async #repairBlocks(): Promise<string | undefined> {
    const { logger, content, group } = this.#config;
    const members = this.#leaderLast(this.#others());
    try {
      const { blockCount, leftCount, fetchedBytes } = await content.repair(members);
      this.#counts.fetchedBytes += fetchedBytes;
      // A merge has met bytes that are right again.
      if (blockCount === 0) {
        return group.applyFailure === undefined ? "no corruption remains" : undefined;
      }
      logger.log("info", "blocks_repaired", { blockCount, leftCount, fetchedBytes });
      for (const { resolve } of this.#waiting) resolve(true);
      return leftCount === 0 ? "its blocks were fetched" : undefined;
    } catch (error) {
      // Damage that all members share stays for good.
      if (String(error) === this.#refusal) return undefined;
      this.#refusal = String(error);
      logger.log("warn", "blocks_not_repaired", { reason: this.#refusal });
      return undefined;
    }
  }

  /** Sorts members. The leader has the most to do. */
  #leaderLast(members: readonly NodeId[]): readonly NodeId[] {
    const { leaderId } = this.#config.group;
    return members.toSorted((left, right) =>
      Number(left === leaderId) - Number(right === leaderId)
    );
  }

  /** Returns the other members with data. */
  #others(): readonly NodeId[] {
    const { nodeId, group } = this.#config;
    const { voters, learners, witnesses } = group.membership;
    return [...voters, ...learners]
      .filter((other) => other !== nodeId && !witnesses.includes(other));
  }

  /** Asks another member if its replica is sound, and serves. @returns `false` without an answer. */
  async isSoundAt(nodeId: NodeId): Promise<boolean> {
    const health = await this.#ask(nodeId);
    return health?.isSound === true && health.isComing !== true;
  }

  /** Returns the state of all others that answer. */
  async #askOthers(): Promise<ReadonlyMap<NodeId, ReplicaHealth>> {
    const healths = new Map<NodeId, ReplicaHealth>();
    await Promise.all(
      this.#others().map(async (nodeId) => {
        const health = await this.#ask(nodeId);
        if (health !== undefined) healths.set(nodeId, health);
      }),
    );
    return healths;
  }

  async #ask(nodeId: NodeId): Promise<ReplicaHealth | undefined> {
    const { calls, group, clock } = this.#config;
    const deadlineMs = clock.monotonicMs() + askMs;
    const call = { kind: healthKind, group, question: null };
    return await calls.atNode(nodeId, call, { deadlineMs }).catch(ignoreCallFailure);
  }

  /** Hands the leadership to a member that can do more than this one, if there is one. */
  async #handOver(healths: ReadonlyMap<NodeId, ReplicaHealth>): Promise<void> {
    const { group, clock, logger } = this.#config;
    const { isApplying } = this.health;
    const target = group.successors().find((nodeId) => {
      const health = healths.get(nodeId);
      return health?.isSound === true || (!isApplying && health?.isApplying === true);
    });
    if (target === undefined) return;
    logger.log("warn", "hand_over", { target, reason: "its replica is corrupt" });
    try {
      await group.transfer(target, { deadlineMs: clock.monotonicMs() + askMs });
    } catch (error) {
      logger.log("warn", "hand_over_failed", { target, reason: String(error) });
    }
  }

  /** Fetches the replica from the first member that has it whole. @returns That member. */
  async #fetch(healths: ReadonlyMap<NodeId, ReplicaHealth>): Promise<NodeId | undefined> {
    const { group, logger } = this.#config;
    const sources = [...healths]
      .filter(([, { isSound, appliedIndex }]) => isSound && appliedIndex >= group.appliedIndex)
      .map(([nodeId]) => nodeId);
    for (const source of this.#leaderLast(sources)) {
      if (this.#task.isStopped || group.role === "leader") return undefined;
      try {
        await group.repair(source);
        return source;
      } catch (error) {
        logger.log("warn", "repair_failed", { source, reason: String(error) });
      }
    }
    return undefined;
  }

  #repaired(how: string): void {
    this.#damage = undefined;
    this.#hasHope = true;
    this.#unreadAtMs = -Infinity;
    this.#counts.repairedCount++;
    for (const { resolve } of this.#waiting) resolve(true);
    this.#config.logger.log("info", "replica_repaired", { how });
    this.#config.onChange(`repaired: ${how}`);
  }
}

/** Returns whether the disk could not read. It may do so a moment later. */
function isUnread(error: unknown): error is StorageError {
  return error instanceof StorageError && error.code === "io";
}
