/**
 * Scenarios of quiet-group leases, and the mistakes that can be planted in them.
 *
 * @module
 */

const faults = [
  "the leader's clock loses a tick",
  "the leader's machine is suspended",
  "a follower restarts",
  "a follower loses its connection",
  "the leader hands over",
] as const;

export type Fault = typeof faults[number];

/** Bounds of an exploration. */
export interface Scenario {
  readonly roundCountMax: number;
  readonly faults: readonly Fault[];
}

const oneRound: Scenario = { roundCountMax: 1, faults };
const twoRounds: Scenario = { roundCountMax: 2, faults: [] };

export const small = { "one round with all faults": oneRound, "two rounds": twoRounds };

export const large: Record<string, Scenario> = Object.fromEntries(
  faults.map((fault) => [`two rounds while ${fault}`, { ...twoRounds, faults: [fault] }]),
);

const calm: Scenario = { roundCountMax: 1, faults: [] };
const only = (fault: Fault): Scenario => ({ roundCountMax: 1, faults: [fault] });

/** Each mistake in words, and a scenario in which it causes a stale read. */
export const mistakes = {
  lease_from_response: ["a lease counts from the response", calm],
  endless_lease: ["a quiet leader's lease never ends", calm],
  failure_acknowledges: ["a failed call acknowledges a round", calm],
  batch_without_lease: ["a batched read index needs no lease", calm],
  no_promise: ["a quiet heartbeat does not delay a follower's vote", calm],
  any_term: ["a follower of a newer term acknowledges", calm],
  any_round: ["an earlier round confirms a read", twoRounds],
  no_margin: ["a lease leaves no margin for drift", only("the leader's clock loses a tick")],
  no_doubt: ["a lease outlasts a suspension", only("the leader's machine is suspended")],
  doubt_only_lease: [
    "a round from before a suspension renews the lease",
    only("the leader's machine is suspended"),
  ],
  restart_forgets: ["a follower votes right after a restart", only("a follower restarts")],
  loss_frees: [
    "a follower votes once its connection is lost",
    only("a follower loses its connection"),
  ],
  lease_in_transfer: ["a lease outlasts a transfer", only("the leader hands over")],
} as const satisfies Record<string, readonly [string, Scenario]>;

export type Mistake = keyof typeof mistakes;
