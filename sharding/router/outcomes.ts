/**
 * The outcomes of attempts and rounds: which of them still run on this node, and the settling of their locks.
 *
 * A shard whose locks are not settled after a while asks home for the **outcome** of their attempt: it runs, has
 * committed, or never will. Only the leader that runs an attempt can commit it, so the last answer is final.
 *
 * | lost                                  | ends by                                                         |
 * | ------------------------------------- | --------------------------------------------------------------- |
 * | the leader of home, before it decides | the outcome: never. The asking node starts again                |
 * | the leader of home, after that        | the outcome: committed. The asking node finds the answer there  |
 * | the leader of another shard           | a new attempt                                                   |
 * | a message to settle                   | the outcome                                                     |
 *
 * While home does not answer, the attempt is **in doubt**. Its read locks expire, and its write locks remain.
 *
 * @module
 */
import { type Clock, latin1Decode, type Logger, PeriodicTask } from "../../storage/env/mod.ts";
import { ReadTask } from "../../storage/mod.ts";
import { ConsensusError } from "../../consensus/mod.ts";
import type { Attempt, Settle } from "../shard/commands/across.ts";
import {
  decisionsOfRound,
  type MemberDecision,
  roundLength,
  roundOf,
  type SettleRound,
} from "../shard/commands/round.ts";
import { resharding } from "../shard/model/failures.ts";
import { commitOf, requestTreeKey } from "../shard/model/request_memory.ts";
import { type CallKind, type GroupCalls, jsonKind } from "../shard/rpc/group_calls.ts";
import type { ShardLayout, SpannedShard, TransactionShard } from "./transaction_plan.ts";
import { offerOf } from "./transaction_steps.ts";

/** Dependencies of {@linkcode Outcomes}. */
export interface OutcomesConfig {
  readonly calls: Pick<GroupCalls, "handle" | "atLeaderOnce" | "retry">;
  readonly clock: Clock;
  readonly logger: Logger;
}

type OutcomeReader<Outcome> = (...given: Parameters<typeof commitOf>) => Outcome;

interface OutcomeQuestion {
  /** Name and request as hexadecimal digits. */
  readonly name: string;
  readonly requestId: string;
  /** One number a character. */
  readonly firstKey: readonly number[];
}

/** -1 while the attempt runs, 0 if it never commits, else the version of its commit. */
const outcomeKind = jsonKind<OutcomeQuestion, number>("outcome");
const runs = -1;
/** The version of an attempt that does not commit. */
export const never = 0;

/** Null while the round runs, else its decisions, with their results in Base64. */
const roundOutcomeKind = jsonKind<
  OutcomeQuestion,
  (Omit<MemberDecision, "result"> & { readonly result: string })[] | null
>("round_outcome");

const settleMsMax = 10_000;
/** Time after which a lock is looked after. */
const orphanMs = 200;
/** Time without an answer from home after which an attempt is in doubt. */
const inDoubtMs = 500;

/** Answers for the attempts that this node coordinates, and settles the locks that others have left. */
export class Outcomes {
  /** Attempts and rounds of lost coordinators that were settled here. */
  orphanCount = 0;
  readonly #config: OutcomesConfig;
  readonly #layout: () => ShardLayout;
  /** Names of attempts and rounds that this node may commit. */
  readonly #running = new Set<string>();
  /**
   * Locking attempts in the shards that this node leads, by shard and name, and since when they are known;
   * `Infinity` while their outcome is asked for.
   */
  readonly #seenAtMs = new Map<string, number>();
  /** Since when some of them have had no answer from home. */
  readonly #askedAtMs = new Map<string, number>();
  readonly #background = new Set<Promise<void>>();
  readonly #task: PeriodicTask;

  constructor(config: OutcomesConfig, layout: () => ShardLayout) {
    this.#config = config;
    this.#layout = layout;
    this.#task = new PeriodicTask({
      clock: config.clock,
      // A declaration locks every shard, and its participants must not flood the coordinator with inquiries.
      periodMs: () => Math.max(orphanMs, layout().shards.length),
      run: () => this.#lookAfterLocks(),
    });
  }

  /** Answers other nodes for the current shards from now on, and looks after their locks. */
  start(): void {
    const { calls } = this.#config;
    for (const { local: shard } of this.#layout().shards) {
      if (shard === undefined) continue;
      calls.handle(outcomeKind, shard.group, async (question, { deadlineMs }) => {
        const read: OutcomeReader<number> = (...given) => commitOf(...given) ?? never;
        return await this.#outcomeOf(shard, question, { deadlineMs, read }) ?? runs;
      });
      calls.handle(roundOutcomeKind, shard.group, async (question, { deadlineMs }) => {
        const read: OutcomeReader<MemberDecision[]> = (store, { treeKey }, version) =>
          decisionsOfRound(store, treeKey, version);
        const found = await this.#outcomeOf(shard, question, { deadlineMs, read });
        return found?.map((one) => ({ ...one, result: one.result.toBase64() })) ?? null;
      });
    }
    this.#task.start();
  }

  /** Stops. Resolves once nothing is running. */
  async stop(): Promise<void> {
    this.#task.stop();
    await Promise.all(this.#background);
  }

  /** Notes that this node may commit an attempt or a round. */
  begin(name: string): void {
    this.#running.add(name);
  }

  /** Notes that this node will not commit it any more. */
  end(name: string): void {
    this.#running.delete(name);
  }

  /** Ends it once its entry, which may still be applied, is decided. Its shards will ask for the outcome. */
  endOnceDecided(name: string, home: TransactionShard["group"]): void {
    const caughtUp = async () => await home.whenCaughtUp({ deadlineMs: Infinity });
    this.#inBackground(caughtUp().then(() => this.end(name)));
  }

  /** Settles an attempt or a round in a shard. Never rejects. */
  settle(shard: SpannedShard, command: Settle | SettleRound): Promise<void> {
    const settling = this.#settle(shard, command);
    this.#inBackground(settling);
    return settling.catch(() => {});
  }

  /** Settles an attempt in a shard. If that fails, its leader asks for the outcome. */
  async #settle(
    { leader }: Pick<SpannedShard, "leader">,
    command: Settle | SettleRound,
  ): Promise<void> {
    const offer = offerOf(command, {}, { isRemembered: true });
    const deadlineMs = this.#config.clock.monotonicMs() + settleMsMax;
    await leader.runStep(offer, { deadlineMs });
  }

  #inBackground(work: Promise<void>): void {
    const ended = work.catch((error) => {
      if (this.#task.isStopped) return;
      this.#config.logger.log("info", "transaction_left", { reason: String(error) });
    }).finally(() => this.#background.delete(ended));
    this.#background.add(ended);
  }

  /** Returns what `read` finds about an attempt or a round whose home this node leads; undefined while it runs. */
  async #outcomeOf<Outcome>(
    { group, replica }: TransactionShard,
    { name, requestId, firstKey }: OutcomeQuestion,
    { deadlineMs, read }: { readonly deadlineMs: number; readonly read: OutcomeReader<Outcome> },
  ): Promise<Outcome | undefined> {
    const { term } = group;
    const attempt = textOf(name);
    const key = String.fromCharCode(...firstKey);
    const treeKey = requestTreeKey(key, { id: Uint8Array.fromHex(requestId) });
    // Nothing may wait between the checks below and the read of the decision.
    using task = new ReadTask();
    if (replica.readPolicy?.isSlow === true) {
      await task.prefetch(
        [{ treeKey, attempt }],
        (one) => read(replica.store, one, replica.newestVersion),
      );
    }
    // After a suspension that nobody has noticed, a lease lets it deny what a later leader runs.
    await group.confirmByQuorum({ deadlineMs });
    // It forgets its attempts with the leadership, though the next leader may commit their entries.
    if (!group.isLeader || group.term !== term) {
      throw new ConsensusError("not_leader", "The outcome is unknown: the leader may have changed");
    }
    // Its targets, which have larger ids, may run the attempt. A merge waits for the outcomes of all others.
    const homeId = parseInt(name.slice(0, 8), 16);
    if (replica.lifecycle.cededAt > 0 && homeId > group.groupId) throw resharding();
    if (this.#running.has(attempt)) return undefined;
    // Not the version of before: it may have been decided since.
    return read(replica.store, { treeKey, attempt }, replica.newestVersion);
  }

  /** Settles the attempts that hold keys in the shards of this node for too long. */
  #lookAfterLocks(): void {
    const { clock } = this.#config;
    const nowMs = clock.monotonicMs();
    const held = new Set<string>();
    for (const { local: shard } of this.#layout().shards) {
      if (shard === undefined) continue;
      const { group, replica: { locks } } = shard;
      if (!group.isLeader || locks.size === 0) continue;
      for (const attempt of locks.attempts) {
        const { firstKey, requestId } = attempt;
        const name = roundOf(attempt) ?? attempt.name;
        const id = `${group.groupId} ${name}`;
        held.add(id);
        locks.setInDoubt(attempt.name, nowMs - (this.#askedAtMs.get(id) ?? nowMs) >= inDoubtMs);
        const sinceMs = this.#seenAtMs.get(id) ?? nowMs;
        this.#seenAtMs.set(id, sinceMs);
        if (nowMs - sinceMs < orphanMs) continue;
        this.#seenAtMs.set(id, Infinity);
        if (!this.#askedAtMs.has(id)) this.#askedAtMs.set(id, nowMs);
        const onAnswer = () => this.#askedAtMs.delete(id);
        const settling = this.#settleOrphan(shard, { name, firstKey, requestId }, onAnswer);
        // Asked again only after as long.
        this.#inBackground(settling.finally(() => this.#seenAtMs.set(id, clock.monotonicMs())));
      }
    }
    for (const times of [this.#seenAtMs, this.#askedAtMs]) {
      for (const id of times.keys()) if (!held.has(id)) times.delete(id);
    }
  }

  async #settleOrphan(
    shard: TransactionShard,
    { name, firstKey, requestId }: Attempt,
    onAnswer: () => void,
  ): Promise<void> {
    const { calls, clock } = this.#config;
    const question: OutcomeQuestion = {
      name: hexOf(name),
      requestId: requestId.toHex(),
      firstKey: [...firstKey].map((character) => character.charCodeAt(0)),
    };
    const options = { deadlineMs: clock.monotonicMs() + settleMsMax, effect: "read" } as const;
    const ask = <Outcome>(kind: CallKind<OutcomeQuestion, Outcome>) =>
      calls.retry(() => {
        // Home may be split or merged meanwhile.
        const { map, shards } = this.#layout();
        const { group } = shards[map.shardOf(firstKey)];
        return calls.atLeaderOnce({ kind, group, question }, options);
      }, options);
    if (name.length === roundLength) {
      const found = await ask(roundOutcomeKind);
      onAnswer();
      if (found === null) return;
      const decisions = found.map((one) => ({ ...one, result: Uint8Array.fromBase64(one.result) }));
      await this.#settle(shard, { kind: "settle_round", round: name, decisions });
    } else {
      const version = await ask(outcomeKind);
      onAnswer();
      if (version === runs) return;
      await this.#settle(shard, { kind: "settle", name, version });
    }
    this.orphanCount++;
  }
}

function hexOf(text: string): string {
  return Uint8Array.from(text, (character) => character.charCodeAt(0)).toHex();
}

function textOf(hex: string): string {
  const bytes = Uint8Array.fromHex(hex);
  return latin1Decode(bytes, 0, bytes.length);
}
