/**
 * A round: contended transactions that share one prepare and one settle in each shard (`shard/commands/round.ts`).
 *
 * Its home is the shard of a hot key, not of anybody's first key. Each member is still a transaction of its own, with
 * its own result and version. A member that cannot be decided does not hold up the others:
 *
 * | a member                                          | next                                               |
 * | ------------------------------------------------- | -------------------------------------------------- |
 * | has read the write of one that did not commit     | the next round                                     |
 * | meets a foreign lock in a shard                   | the next round, which waits for locks in that one  |
 * | needs a shard that fails, or stays locked         | an attempt of its own                              |
 * | has read large values in other shards             | an attempt of its own                              |
 *
 * A round first prepares the shards in which it waits, in the order of their numbers, and then all others at once
 * without waiting. So it cannot deadlock. The invariants of `transactions.ts` hold for it as for an attempt.
 *
 * @module
 */
import { buggify, type Clock, type Random } from "../../storage/env/mod.ts";
import { emptyPart, partFootprint, partOf } from "../shard/commands/part.ts";
import {
  type DecideMember,
  type KeyedRequest,
  type MemberDecision,
  memberDecisionOf,
  roundLength,
  type RoundName,
} from "../shard/commands/round.ts";
import type {
  AppliedResult,
  CommandResult,
  MemberAnswer,
  Unclaimed,
} from "../shard/model/command_result.ts";
import { isUncertain } from "../shard/model/failures.ts";
import { isLocked } from "../shard/replica/leadership.ts";
import type { Outcomes } from "./outcomes.ts";
import type { ShardProbes } from "./shard_probes.ts";
import type { SwapWinners } from "./swaps.ts";
import type { Plan, ShardLayout } from "./transaction_plan.ts";
import { drawName, offerOf, partToPrepare } from "./transaction_steps.ts";

/** Dependencies of a {@linkcode Round}. */
export interface RoundConfig {
  readonly clock: Clock;
  readonly random: Random;
  readonly outcomes: Outcomes;
  readonly probes: ShardProbes;
  readonly winners: SwapWinners;
  layout(): ShardLayout;
}

/**
 * The end of a member. With a word, nothing was applied: it needs an attempt of its own (`alone`), its request has a
 * record (`repeat`), or one of its checks has probably failed (`doomed`).
 */
export type MemberResult = CommandResult | Unclaimed | "alone" | "repeat" | "doomed";

/** A transaction that is to be decided in a round. */
export interface Member {
  readonly plan: Plan;
  /** A key of the home shard. */
  readonly anchor: string;
  readonly startMs: number;
  readonly deadlineMs: number;
  /** Shards in which it has met foreign locks. */
  readonly patientShards: Set<number>;
  wasBlockedAtHome?: boolean;
  /** A round leaves it `waiting` for the next one, or `answered`. */
  state: "waiting" | "preparing" | "deciding" | "answered";
  resolve(result: MemberResult): void;
  reject(error: unknown): void;
}

/** Is told of the progress of a round. */
export interface RoundObserver {
  /** No member is in this round any more. */
  decided(): void;
  /** One of the `lockedShards` is settled, or left to ask for the outcome. */
  released(shard: number): void;
}

/** Time for which members wait for foreign locks, or for a shard that only others need. */
const sharedPrepareMsMax = 2_000;
/** A round stores each result twice, and logs those of all members in one entry. Large ones could exhaust the memory. */
const readBytesMax = 1_048_576;
const noBytes = new Uint8Array(0);

/** One round, on the leader of its home. */
export class Round {
  /** The shards that it prepares, in their order. */
  readonly lockedShards: readonly number[];
  readonly #config: RoundConfig;
  readonly #members: readonly Member[];
  /** That of any member, for what they have in common. */
  readonly #plan: Plan;
  readonly #name: RoundName;
  readonly #term: number;
  readonly #deadlineMs: number;
  readonly #patientShards: Set<number>;
  /** Shards that may hold locks. */
  readonly #asked = new Set<number>();
  /** The answers to each member, by shard. */
  readonly #answers: Map<number, MemberAnswer>[];
  readonly #decisions: MemberDecision[] = [];
  #isInDoubt = false;

  constructor(config: RoundConfig, members: readonly Member[]) {
    const [{ plan, anchor }] = members;
    const { home, here: { group, replica } } = plan;
    this.#config = config;
    this.#members = members;
    this.#plan = plan;
    this.#name = { round: drawName(config.random, group.groupId).slice(0, roundLength), anchor };
    this.#term = group.term;
    this.#deadlineMs = Math.max(...members.map(({ deadlineMs }) => deadlineMs));
    this.#answers = members.map(() => new Map());
    const patient = this.#patientShards = new Set(members.flatMap((one) => [...one.patientShards]));
    const isBlocked = ({ plan: { parts } }: Member) =>
      isLocked(replica, partFootprint(partOf((parts.get(home) ?? emptyPart).bytes)));
    if (replica.locks.size > 0 && members.some(isBlocked)) patient.add(home);
    this.lockedShards = [...new Set(members.flatMap(({ plan }) => [...plan.parts.keys()]))]
      .filter((shard) => shard !== home || patient.has(home))
      .sort((left, right) => left - right);
  }

  /** Runs the round. Its members get all failures. */
  async run(observer: RoundObserver): Promise<void> {
    const { outcomes, probes } = this.#config;
    const { round } = this.#name;
    for (const member of this.#members) {
      member.state = "preparing";
      // It waits for that shard without locks.
      if (probes.suspectOf(member.plan) !== undefined) member.resolve("alone");
    }
    outcomes.begin(round);
    const isPatient = (shard: number) => this.#patientShards.has(shard);
    for (const shard of this.lockedShards.filter(isPatient)) await this.#prepare(shard);
    await Promise.all(
      this.lockedShards.filter((shard) => !isPatient(shard)).map((shard) => this.#prepare(shard)),
    );
    await this.#decideAll();
    if (this.#isInDoubt) outcomes.endOnceDecided(round, this.#plan.here.group);
    else outcomes.end(round);
    observer.decided();
    await Promise.all(this.lockedShards.map(async (shard) => {
      const isSettled = this.#asked.has(shard) && !this.#isInDoubt && !buggify("round_settle_lost");
      if (isSettled) await this.#settle(shard);
      observer.released(shard);
    }));
  }

  /** Prepares the members that are still in the round and have a part in a shard. */
  async #prepare(shard: number): Promise<void> {
    const members = this.#members.flatMap((member, index) => {
      const { plan, state } = member;
      const bytes = state === "preparing" ? plan.parts.get(shard)?.bytes : undefined;
      if (bytes === undefined) return [];
      const part = partToPrepare(bytes, member, this.#config.clock);
      return [{ index, request: requestIn(shard, plan), writer: plan.writer, part }];
    });
    if (members.length === 0) return;
    const isPatient = this.#patientShards.has(shard);
    const command = { kind: "prepare_round", ...this.#name, isPatient, members } as const;
    // A lock may be stuck, and concern only one member.
    const deadlineMs = !isPatient && members.length === this.#members.length
      ? this.#deadlineMs
      : Math.min(this.#deadlineMs, this.#config.clock.monotonicMs() + sharedPrepareMsMax);
    this.#asked.add(shard);
    const offer = offerOf(command, {}, { isImpatient: !isPatient });
    // An attempt of its own meets the same failure, and reports it.
    const result = await this.#config.probes.prepare(this.#plan.shards[shard], offer, {
      deadlineMs,
    }).catch(() => {});
    for (const [at, { index }] of members.entries()) {
      const member = this.#members[index];
      if (member.state !== "preparing") continue;
      if (result?.outcome === "prepared_round") this.#answers[index].set(shard, result.answers[at]);
      else if (result === undefined) member.resolve("alone");
      else this.#blocked(member, shard);
    }
  }

  #blocked(member: Member, shard: number): void {
    // Waiting has not helped: the shard has ceded, or is being reconciled.
    if (this.#patientShards.has(shard)) return member.resolve("alone");
    // A round that locks home blocks the others that run. If those locked it in turn, this would never end.
    if (shard !== this.#plan.home || member.wasBlockedAtHome) member.patientShards.add(shard);
    member.wasBlockedAtHome ||= shard === this.#plan.home;
    member.state = "waiting";
  }

  /** Proposes the decisions in the order of the members, and waits for all. */
  async #decideAll(): Promise<void> {
    const { leader, replica } = this.#plan.here;
    const options = { term: this.#term, deadlineMs: this.#deadlineMs };
    const steps = this.#members.flatMap((member, index) => {
      const command = member.state === "preparing" ? this.#decisionOn(member, index) : undefined;
      if (command === undefined) return [];
      return [{ member, index, offer: offerOf(command, { writer: member.plan.writer }) }];
    });
    await Promise.all(steps.map(async ({ member, offer }) => {
      try {
        await offer.probe(replica, this.#config.clock);
      } catch {
        // Its own attempt meets the damage too, and has it repaired.
        member.resolve("alone");
      }
    }));
    await Promise.all(steps.map(async ({ member, index, offer }) => {
      // Its deadline may have passed.
      if (member.state !== "preparing") return;
      member.state = "deciding";
      try {
        this.#decided(index, await leader.decide(offer, options));
      } catch (error) {
        this.#isInDoubt ||= isUncertain(error);
        member.reject(error);
      }
    }));
  }

  /** Returns the command that decides a member. If an answer rules that out, it ends the member's round. */
  #decisionOn(member: Member, index: number): DecideMember | undefined {
    const { plan } = member;
    const others = [...this.#answers[index]].filter(([shard]) => shard !== plan.home)
      .map(([shard, answer]) => ({
        ...answer,
        places: (plan.parts.get(shard) ?? emptyPart).places,
      }));
    const results = others.map(({ result }) => result);
    const notes = results.flatMap((result) => "notes" in result ? result.notes : []);
    if (results.some(({ outcome }) => outcome === "blocked")) member.resolve("repeat");
    else if (notes.length > 0) member.resolve({ outcome: "unclaimed", notes });
    else if (results.some(({ outcome }) => outcome !== "prepared")) member.state = "waiting";
    else if (readBytesOf(results) > readBytesMax) member.resolve("alone");
    if (member.state !== "preparing") return undefined;
    const { bytes: part, places } = plan.parts.get(plan.home) ?? emptyPart;
    const request = requestIn(plan.home, plan);
    return { kind: "decide_member", ...this.#name, index, request, others, places, part };
  }

  #decided(index: number, answer: AppliedResult): void {
    const member = this.#members[index];
    if (answer.outcome === "decided") {
      const { version, result } = answer;
      if (version !== undefined) this.#decisions.push(memberDecisionOf(index, { version, result }));
      // Without a version, the result is that of an earlier attempt.
      if (version !== undefined && result.outcome === "committed") {
        this.#config.winners.committed(member.plan);
      }
      return member.resolve(result);
    }
    if (member.state !== "deciding") return;
    if (answer.outcome === "unclaimed") member.resolve(answer);
    else if (answer.outcome === "deferred") member.state = "waiting";
    else this.#blocked(member, this.#plan.home);
  }

  #settle(shard: number): Promise<void> {
    const decisions = this.#decisions.flatMap((decision) => {
      const { plan } = this.#members[decision.index];
      // In the home shard, a decision has released its own locks.
      if (shard === plan.home || !plan.parts.has(shard)) return [];
      return requestIn(shard, plan) === undefined ? { ...decision, result: noBytes } : decision;
    });
    const command = { kind: "settle_round", round: this.#name.round, decisions } as const;
    return this.#config.outcomes.settle(this.#plan.shards[shard], command);
  }
}

function readBytesOf(results: readonly MemberAnswer["result"][]): number {
  let sizeBytes = 0;
  for (const one of results) {
    if (one.outcome !== "prepared" || one.result.outcome !== "committed") continue;
    for (const read of one.result.reads) sizeBytes += read?.bytes.length ?? 0;
  }
  return sizeBytes;
}

/** Returns the request of a plan if a shard keeps its record. */
function requestIn(shard: number, { map, firstKey, request }: Plan): KeyedRequest | undefined {
  return map.shardOf(firstKey) === shard ? { ...request, firstKey } : undefined;
}
