/**
 * The contended transactions that one shard coordinates: who shares a round, and when it starts (`rounds.ts`).
 *
 * A transaction waits here while a running round locks one of its keys. All that are free then start together. Rounds
 * normally lock nothing in the home shard, so those that share only its keys run concurrently.
 *
 * Of the transactions with the same swap (`swaps.ts`), only the first starts. The others wait for its round, and
 * normally fail without having prepared anything. Each waits only once, so a series of failures cannot delay it further.
 *
 * @module
 */
import type { Timer } from "../../storage/env/mod.ts";
import { partFootprint, partOf } from "../shard/commands/part.ts";
import { requestLockOf } from "../shard/commands/locks.ts";
import { memberCountMax } from "../shard/commands/round.ts";
import { ShardError } from "../shard/model/errors.ts";
import { answerMsMax, resharding } from "../shard/model/failures.ts";
import { hasFailedCheck } from "./failed_checks.ts";
import { hotMs } from "./hot_keys.ts";
import { type Member, type MemberResult, Round, type RoundConfig } from "./rounds.ts";
import { swapsOf } from "./swaps.ts";
import type { Plan } from "./transaction_plan.ts";
import { contention, outOfTime } from "./transaction_steps.ts";

/** The result of a transaction, and a hint for later ones. */
export interface JoinAnswer {
  readonly result: MemberResult;
  /** Its keys that others wanted too. */
  readonly hotKeys: readonly string[];
  /** The key whose shard should coordinate the transactions on them. */
  readonly anchor: string;
}

/** A key that a transaction reads or writes. */
interface KeyUse {
  readonly key: string;
  readonly shard: number;
  readonly isWrite: boolean;
}

interface Queued extends Member {
  /** Order of arrival. */
  readonly number: number;
  readonly uses: readonly KeyUse[];
  readonly sizeBytes: number;
  readonly isChecked: boolean;
  readonly swaps: readonly string[];
  /** Set if other members wanted or held one of its keys when it arrived. */
  readonly isContended: boolean;
  /** The members of the round for which it has waited because of a swap. */
  rivals?: readonly Queued[];
}

/** Limits of one member. */
export const memberLimits = { sizeBytes: 262_144, keyCount: 1_024, partCount: 64 };
const roundLimits = { sizeBytes: 1_048_576, keyCount: 4_096 };
/** Beyond it, transactions wait and make larger rounds. */
const runningCountMax = 16;
/** A slower round no longer counts: it may wait for a shard that the others do not need. */
const runningMsMax = 250;
const waitingSizeBytesMax = 64 * 1_048_576;

/** Returns whether a command is of a kind and a size for rounds. */
export function mayJoinRound({ command, touched, parts }: Plan, bytes: Uint8Array): boolean {
  // A lock on its first key keeps other attempts of its request away.
  return (command.kind === "transaction" || command.kind === "put") && touched.writes.length > 0 &&
    touched.range === undefined && touched.checkedRanges === undefined &&
    parts.size <= memberLimits.partCount &&
    touched.reads.length + touched.writes.length <= memberLimits.keyCount &&
    Math.max(bytes.length, sizeOf({ parts })) <= memberLimits.sizeBytes;
}

/** The queue of one home shard. */
export class RoundQueue {
  readonly #config: RoundConfig;
  /** In the order of arrival. */
  #waiting: Queued[] = [];
  #arrivedCount = 0;
  #sizeBytes = 0;
  /** Rounds that have started recently, and are not decided. */
  readonly #running = new Set<Round>();
  #isScheduled = false;
  /** Keys of all transactions without an answer. */
  readonly #wanted = new KeyCounts();
  /** Keys that running rounds lock. */
  readonly #locked = new KeyCounts();
  /** By swap, the members of the running round that attempts it. */
  readonly #swapping = new Map<string, readonly Queued[]>();
  /** The hot key in the lowest shard. */
  #lowest: (KeyUse & { readonly untilMs: number }) | undefined;

  constructor(config: RoundConfig) {
    this.#config = config;
  }

  /** Runs a transaction in one of the next rounds. @throws {ShardError} @throws {ConsensusError} */
  async join(
    plan: Plan,
    options: { readonly anchor: string; readonly isChecked: boolean; readonly deadlineMs: number },
  ): Promise<JoinAnswer> {
    const { clock } = this.#config;
    const [uses, sizeBytes] = [usesOf(plan), sizeOf(plan)];
    if (this.#sizeBytes + sizeBytes > waitingSizeBytesMax) {
      throw new ShardError("overloaded", "Cannot commit: too many transactions wait for hot keys");
    }
    const hot = uses.filter((use) => this.#wanted.conflicts(use));
    for (const use of hot) this.#noteHot(use);
    const { promise, resolve, reject } = Promise.withResolvers<MemberResult>();
    const member: Queued = {
      ...options,
      plan,
      uses,
      sizeBytes,
      swaps: swapsOf(plan),
      isContended: hot.length > 0 || uses.some((use) => this.#locked.conflicts(use)),
      number: this.#arrivedCount++,
      startMs: clock.monotonicMs(),
      patientShards: new Set(),
      state: "waiting",
      resolve: (result) => (member.state = "answered", resolve(result)),
      reject: (error) => (member.state = "answered", reject(error)),
    };
    const expire = (leadMs: number, then: () => void): Timer =>
      clock.setTimer(Math.max(0, options.deadlineMs - leadMs - clock.monotonicMs()), then);
    let timer = expire(answerMsMax, () => {
      if (member.state !== "deciding") return member.reject(undecided(member));
      timer = expire(0, () => member.reject(undecided(member)));
    });
    this.#sizeBytes += sizeBytes;
    this.#wanted.add(uses, 1);
    this.#waiting.push(member);
    this.#schedule();
    try {
      const result = await promise;
      const anchor = this.#lowest?.key ?? options.anchor;
      return { result, hotKeys: hot.map(({ key }) => key), anchor };
    } finally {
      timer.cancel();
      this.#sizeBytes -= sizeBytes;
      this.#wanted.add(uses, -1);
    }
  }

  #noteHot(use: KeyUse): void {
    const nowMs = this.#config.clock.monotonicMs();
    const lowest = this.#lowest;
    if (lowest !== undefined && lowest.shard < use.shard && lowest.untilMs > nowMs) return;
    this.#lowest = { ...use, untilMs: nowMs + hotMs };
  }

  /** Transactions that arrive in the same iteration of the event loop share a round. */
  #schedule(): void {
    if (this.#isScheduled || this.#waiting.length === 0) return;
    this.#isScheduled = true;
    this.#config.clock.defer(() => {
      this.#isScheduled = false;
      if (this.#running.size < runningCountMax) this.#start(this.#takeFree());
    });
  }

  /** Removes the members of the next round from the queue. */
  #takeFree(): Queued[] {
    const members: Queued[] = [];
    const left: Queued[] = [];
    const requests = new Set<string>();
    // Nobody overtakes a waiting transaction on a key that would keep it waiting.
    const reserved = new KeyCounts();
    let [sizeBytes, keyCount] = [0, 0];
    for (const member of this.#waiting) {
      if (member.state !== "waiting") continue;
      const { plan, uses } = member;
      const fits = members.length === 0 || (members.length < memberCountMax &&
        sizeBytes + member.sizeBytes <= roundLimits.sizeBytes &&
        keyCount + uses.length <= roundLimits.keyCount);
      const isFree = fits && !requests.has(requestLockOf(plan.request)) &&
        !uses.some((use) => this.#locked.conflicts(use) || reserved.conflicts(use));
      if (!isFree) {
        left.push(member);
        if (fits) reserved.add(uses.filter(({ shard }) => shard !== plan.home), 1);
      } else if (!member.isChecked && hasFailedCheck(plan)) {
        member.resolve(this.#config.winners.failureOf(plan) ?? "doomed");
      } else if (this.#waitsForRival(member)) {
        left.push(member);
      } else {
        members.push(member);
        // Those that wait for this round would otherwise keep all earlier rounds in memory.
        member.rivals &&= [];
        for (const swap of member.swaps) this.#swapping.set(swap, members);
        requests.add(requestLockOf(plan.request));
        sizeBytes += member.sizeBytes;
        keyCount += uses.length;
      }
    }
    this.#waiting = left;
    return members;
  }

  /** Returns whether a member should wait for a round that is about to make its check fail. */
  #waitsForRival(member: Queued): boolean {
    return member.swaps.some((swap) => {
      const rivals = this.#swapping.get(swap);
      return rivals !== undefined && rivals === (member.rivals ??= rivals);
    });
  }

  #endSwaps(members: readonly Queued[]): void {
    for (const swap of members.flatMap(({ swaps }) => swaps)) {
      if (this.#swapping.get(swap) === members) this.#swapping.delete(swap);
    }
  }

  #start(members: readonly Queued[]): void {
    if (members.length === 0) return;
    const { shards, here: { group, replica } } = members[0].plan;
    if (
      shards !== this.#config.layout().shards || replica.lifecycle.cededAt > 0 || !group.isLeader
    ) {
      for (const member of [...members, ...this.#waiting.splice(0)]) member.reject(resharding());
      this.#endSwaps(members);
      return;
    }
    const round = new Round(this.#config, members);
    const uses = Map.groupBy(members.flatMap((member) => member.uses), ({ shard }) => shard);
    for (const shard of round.lockedShards) this.#locked.add(uses.get(shard) ?? [], 1);
    this.#running.add(round);
    const timer = this.#config.clock.setTimer(runningMsMax, () => {
      this.#running.delete(round);
      this.#endSwaps(members);
      this.#schedule();
    });
    round.run({
      decided: () => {
        timer.cancel();
        this.#running.delete(round);
        this.#endSwaps(members);
        const again = members.filter(({ state }) => state === "waiting");
        if (again.length > 0) {
          this.#waiting = [...again, ...this.#waiting].sort((a, b) => a.number - b.number);
        }
        this.#schedule();
      },
      released: (shard) => {
        this.#locked.add(uses.get(shard) ?? [], -1);
        this.#schedule();
      },
    });
    this.#schedule();
  }
}

/** Counts the readers and writers of keys. */
class KeyCounts {
  readonly #counts = new Map<string, { useCount: number; writeCount: number }>();

  add(uses: readonly KeyUse[], change: 1 | -1): void {
    for (const { key, isWrite } of uses) {
      const counts = this.#counts.get(key) ?? { useCount: 0, writeCount: 0 };
      counts.useCount += change;
      if (isWrite) counts.writeCount += change;
      if (counts.useCount === 0) this.#counts.delete(key);
      else this.#counts.set(key, counts);
    }
  }

  conflicts({ key, isWrite }: KeyUse): boolean {
    const counts = this.#counts.get(key);
    return counts !== undefined && (isWrite || counts.writeCount > 0);
  }
}

function usesOf({ parts }: Plan): KeyUse[] {
  const uses = new Map<string, KeyUse>();
  for (const [shard, { bytes }] of parts) {
    const { reads, writes } = partFootprint(partOf(bytes));
    for (const key of reads) uses.set(key, { key, shard, isWrite: false });
    for (const key of writes) uses.set(key, { key, shard, isWrite: true });
  }
  return [...uses.values()];
}

function sizeOf({ parts }: Pick<Plan, "parts">): number {
  return parts.values().reduce((sum, { bytes }) => sum + bytes.length, 0);
}

/** Returns the failure of a member at its deadline. */
function undecided({ state, isContended, wasBlockedAtHome, patientShards }: Queued): ShardError {
  if (state === "deciding") {
    return new ShardError("outcome_unknown", "The outcome is unknown: the deadline has passed");
  }
  return isContended || wasBlockedAtHome || patientShards.size > 0 ? contention() : outOfTime();
}
