/**
 * A model of reads on the leader of a quiet group (`consensus/raft/quiet_round.ts`, `read_index.ts` and
 * `election.ts`), explored exhaustively. `scenarios.ts` has the scenarios and mutants.
 *
 * The leader has two followers, and never learns that it was replaced. A heartbeat or its response may arrive after
 * any time, or fail. Time passes in ticks. Each node counts down its own timers, so a pause is a series of ticks in
 * which the node takes no step.
 *
 * Property: the leader answers no read that began after a successor had committed a write.
 *
 * Assumptions: the leader's clock loses at most one tick against those of its followers, unless its machine is
 * suspended, and it notices a suspension before the next read. The code bounds the ratio of the rates instead.
 *
 * Omitted: logs, membership changes, forced failovers, and progress. A follower may vote as soon as its timer allows,
 * although a real one must wake first.
 *
 * @module
 */
import type { Model, Step } from "../shards/explore.ts";
import type { Fault, Mistake, Scenario } from "./scenarios.ts";

const leaseTicks = 2;
/** For this long after a heartbeat, a follower takes part in no election. */
const guardTicks = 3;

interface Follower {
  guard: number;
  /** Set once it has stood for election or voted. */
  hasNewTerm: boolean;
}

interface Round {
  /** What is left of a lease that counts from the start of this round. */
  lease: number;
  /** By follower. */
  calls: ("sent" | "acknowledged" | "over")[];
}

interface State {
  followers: Follower[];
  rounds: Round[];
  lease: number;
  /** Set once the leader has told a follower to take over. */
  isTransferring: boolean;
  /** Set once a successor has committed a write. */
  isReplaced: boolean;
  /** A read without a lease, and the first round that confirms it. */
  read?: { round: number; isAfterWrite: boolean };
  /** Each may strike once. */
  faults: Fault[];
}

export const staleRead = "a read is stale";

/** Returns the model of a scenario, perhaps with a mistake. */
export function protocol(scenario: Scenario, mistake?: Mistake): Model<State> {
  const follower = () => ({ guard: 0, hasNewTerm: false });
  return {
    initial: {
      followers: [follower(), follower()],
      rounds: [],
      lease: 0,
      isTransferring: false,
      isReplaced: false,
      faults: [...scenario.faults],
    },
    nameOf: (state) => JSON.stringify(state),
    steps: (state) => new Steps(state, mistake).all(scenario),
    isFinished: () => true,
    judge: () => undefined,
  };
}

/** The steps out of one state. */
class Steps {
  readonly #state: State;
  readonly #mistake: Mistake | undefined;
  readonly #steps: Step<State>[] = [];
  readonly #leaseTicks: number;

  constructor(state: State, mistake: Mistake | undefined) {
    this.#state = state;
    this.#mistake = mistake;
    this.#leaseTicks = mistake === "no_margin" ? guardTicks : leaseTicks;
  }

  all({ roundCountMax }: Scenario): Step<State>[] {
    const { rounds, followers, lease } = this.#state;
    if (
      lease > 0 || rounds.some((one) => one.lease > 0) || followers.some((one) => one.guard > 0)
    ) {
      this.#add("a tick passes", (next) => this.#tick(next, { isLeaderStill: false }));
    }
    if (rounds.length < roundCountMax) {
      this.#add("the leader starts a round", (next) => {
        next.rounds.push({ lease: this.#leaseTicks, calls: ["sent", "sent"] });
      });
    }
    for (const round of rounds.keys()) {
      for (const place of followers.keys()) this.#call(round, place);
    }
    this.#elections();
    this.#reads(roundCountMax);
    for (const fault of this.#state.faults) this.#strike(fault);
    return this.#steps;
  }

  /** @param change Returns a violation, if there is one. */
  #add(label: string, change: (next: State) => string | void): void {
    const { followers, rounds, faults } = this.#state;
    const state = {
      ...this.#state,
      followers: followers.map((one) => ({ ...one })),
      rounds: rounds.map(({ lease, calls }) => ({ lease, calls: [...calls] })),
      faults: [...faults],
    };
    this.#steps.push({ label, state, violation: change(state) ?? undefined });
  }

  #tick(next: State, { isLeaderStill }: { readonly isLeaderStill: boolean }): void {
    for (const follower of next.followers) follower.guard = Math.max(0, follower.guard - 1);
    if (isLeaderStill) return;
    for (const timer of [next, ...next.rounds]) timer.lease = Math.max(0, timer.lease - 1);
  }

  #call(round: number, place: number): void {
    const mistake = this.#mistake;
    const call = this.#state.rounds[round].calls[place];
    if (call === "over") return;
    this.#add(`the call of round ${round} to ${place} fails`, (next) => {
      next.rounds[round].calls[place] = "over";
      return mistake === "failure_acknowledges" ? this.#acknowledge(next, round) : undefined;
    });
    if (call === "acknowledged") {
      return this.#add(`the leader gets the response of ${place} to round ${round}`, (next) => {
        next.rounds[round].calls[place] = "over";
        return this.#acknowledge(next, round);
      });
    }
    if (this.#state.followers[place].hasNewTerm && mistake !== "any_term") return;
    this.#add(`${place} acknowledges round ${round}`, (next) => {
      next.rounds[round].calls[place] = "acknowledged";
      if (mistake !== "no_promise") next.followers[place].guard = guardTicks;
    });
  }

  /** One follower and the leader are a majority. */
  #acknowledge(next: State, round: number): string | undefined {
    const mistake = this.#mistake;
    const lease = mistake === "lease_from_response" ? this.#leaseTicks : next.rounds[round].lease;
    next.lease = Math.max(next.lease, lease);
    const { read } = next;
    if (read === undefined || (round < read.round && mistake !== "any_round")) return undefined;
    // Later reads begin anew, after the rounds so far.
    delete next.read;
    return read.isAfterWrite ? staleRead : undefined;
  }

  #elections(): void {
    const { followers, isTransferring, isReplaced } = this.#state;
    for (const [place, { guard, hasNewTerm }] of followers.entries()) {
      // An election that the leader has asked for passes over the promises to it.
      if (hasNewTerm || (guard > 0 && !isTransferring)) continue;
      this.#add(
        `${place} stands or votes`,
        (next) => void (next.followers[place].hasNewTerm = true),
      );
    }
    if (isReplaced || !followers.every(({ hasNewTerm }) => hasNewTerm)) return;
    this.#add("a successor commits a write", (next) => void (next.isReplaced = true));
  }

  /** A read under a lease changes nothing, so it is a step only where it is stale. */
  #reads(roundCountMax: number): void {
    const mistake = this.#mistake;
    const { lease, rounds, isTransferring, isReplaced, read } = this.#state;
    const hasLease = (lease > 0 || mistake === "endless_lease") &&
      (!isTransferring || mistake === "lease_in_transfer");
    if (isReplaced && hasLease) this.#add("the leader reads under its lease", () => staleRead);
    if (isReplaced && (hasLease || mistake === "batch_without_lease")) {
      this.#add("the leader answers a batch of read indexes", () => staleRead);
    }
    if (hasLease || read !== undefined || rounds.length === roundCountMax) return;
    this.#add("a read waits for the next round", (next) => {
      next.read = { round: rounds.length, isAfterWrite: isReplaced };
      next.rounds.push({ lease: this.#leaseTicks, calls: ["sent", "sent"] });
    });
  }

  #strike(fault: Fault): void {
    const mistake = this.#mistake;
    this.#add(fault, (next) => {
      next.faults.splice(next.faults.indexOf(fault), 1);
      const [follower] = next.followers;
      switch (fault) {
        case "the leader's clock loses a tick":
          return this.#tick(next, { isLeaderStill: true });
        case "the leader's machine is suspended":
          for (const one of next.followers) one.guard = 0;
          if (mistake === "no_doubt") return;
          next.lease = 0;
          // Responses to the rounds so far must not bring it back.
          if (mistake !== "doubt_only_lease") { for (const round of next.rounds) round.lease = 0; }
          return;
        case "a follower restarts":
          // It cannot know when it last heard the leader.
          follower.guard = mistake === "restart_forgets" ? 0 : guardTicks;
          return;
        case "a follower loses its connection":
          // The leader may not notice, so the promise must stand.
          if (mistake === "loss_frees") follower.guard = 0;
          return;
        case "the leader hands over":
          next.isTransferring = true;
      }
    });
  }
}
