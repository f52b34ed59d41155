/**
 * Scenarios of moves, and the mistakes that can be planted in them.
 *
 * @module
 */

/** A group, and all that is asked of it. A node is a letter from a to d, and a leads at first. */
export interface Scenario {
  readonly founders: string;
  /** The nodes of each `place`, in order but at any time. Before the first, `+c` lets node c join. */
  readonly wishes: readonly string[];
  /** Elections at any time. Those of a group without a leader are not counted. */
  readonly electionCountMax?: number;
  readonly writeCountMax?: number;
  /** Removals, by an old view, of a node that is wanted. */
  readonly undoCountMax?: number;
  /** The change that promotes the last learner also removes the old voters. */
  readonly maySwap?: boolean;
  /** Two threads of one machine. The change that promotes one removes the other. */
  readonly siblings?: string;
}

const once = { electionCountMax: 1 };
const twice = { electionCountMax: 2 };
const back = { founders: "ab", wishes: ["a", "ab"] };
const oldMember = { ...once, founders: "abc", wishes: ["a", "ac"] };
const oldLeader = { ...once, founders: "abc", wishes: ["b", "bc"] };
const cancel = { founders: "ab", wishes: ["abc", "ab"] };
const wideCancel = { ...once, founders: "abc", wishes: ["abcd", "abc"] };
const threads = { founders: "ab", wishes: ["ac", "ab"], siblings: "bc" };

export const small = {
  "a replica that goes and comes back": { ...back, ...once, writeCountMax: 1 },
  "a replica that goes twice": { ...back, wishes: ["a", "ab", "a"], undoCountMax: 1 },
  "a leader that goes and comes back": { ...once, founders: "a", wishes: ["b", "ab"] },
  "a move that is cancelled": cancel,
  "a swap and its way back": { founders: "ab", wishes: ["bc", "ab"], maySwap: true },
  "a join before the first placement": { founders: "ab", wishes: ["+c", "a", "ac"] },
  "a group with an old member": oldMember,
  "a move between threads, and its way back": threads,
} satisfies Record<string, Scenario>;

export const large = {
  "an old member, and a write": { ...oldMember, writeCountMax: 1 },
  "an old leader, and a write": { ...oldLeader, writeCountMax: 1 },
  "an old leader, and two elections": { ...oldLeader, ...twice },
  "a cancel among four nodes": wideCancel,
  "a cancel, and two elections": { ...cancel, ...twice },
  "a swap, and an election": { ...small["a swap and its way back"], ...once },
  "a join, and an election": { ...small["a join before the first placement"], ...once },
  "a move between threads, and an election": { ...threads, ...once },
  "four moves": { ...once, founders: "ab", wishes: ["b", "ab", "a", "ab"] },
  "a lone replica there and back": {
    ...once,
    founders: "a",
    wishes: ["b", "a"],
    writeCountMax: 1,
    undoCountMax: 1,
  },
} satisfies Record<string, Scenario>;

const leaderBack = small["a leader that goes and comes back"];
const again = small["a replica that goes twice"];
const lacks = "a leader lacks a committed entry";
const wipes = "a member wipes";
const ends = "a node ends with lost_entries";
const stuck = "everybody waits";

/** Each mistake in words, the scenario that shows it, and what it breaks first. */
export const mistakes = {
  no_floor_on_votes: ["a candidate behind the floor gets a vote", oldMember, lacks],
  no_floor_on_terms: [
    "a term below the floor is heard",
    large["an old leader, and a write"],
    lacks,
  ],
  stands_behind_floor: ["a replica stands behind its floor", leaderBack, lacks],
  place_drops_floor: ["place forgets the floor", oldMember, ends],
  old_view: ["a node acts on a view older than NODE", back, ends],
  no_fresh_read: ["a leader adds without a fresh read", back, wipes],
  no_confirmation: ["a leader adds without the word of the node", back, wipes],
  word_not_noted: ["a node gives its word without the revision in NODE", back, wipes],
  no_note_on_ask: ["a node notes only views by which it opens or wipes", back, stuck],
  add_in_any_term: ["answers of an earlier term let a leader add", { ...cancel, ...twice }, wipes],
  not_in_sequence: ["an addition goes on after placed", cancel, wipes],
  progress_kept: ["a node that is added again keeps its progress", back, stuck],
  idle_once_placed: ["a leader adds nodes only during a move", again, stuck],
  placed_no_quorum: ["placed is proposed without a quorum", wideCancel, wipes],
  placed_before_commit: ["placed is proposed before a commit of the own term", wideCancel, wipes],
  placed_in_change: ["placed is proposed while a change is not committed", cancel, wipes],
  placed_any_revision: ["placed does not compare the revision", again, wipes],
  heartbeat_believed: ["a new replica believes heartbeats for the old one", back, ends],
  excused_behind_floor: [
    "such heartbeats are passed over only behind the floor",
    { ...back, writeCountMax: 1 },
    ends,
  ],
  two_votes: ["a thread is promoted beside its sibling", threads, "a machine has two votes"],
} as const satisfies Record<string, readonly [string, Scenario, string]>;

export type Mistake = keyof typeof mistakes;
