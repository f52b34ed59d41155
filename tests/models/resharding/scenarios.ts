/**
 * Scenarios of splits and merges, and the mistakes that can be planted in them.
 *
 * @module
 */

/** A cluster, and all that is asked of it. A key is a letter, and a shard is named by its keys. */
export interface Scenario {
  readonly shards: readonly string[];
  /** One after the other, as long as their sources are there. */
  readonly jobs: readonly { readonly from: readonly string[]; readonly to: readonly string[] }[];
  /** Attempts of each job. */
  readonly claimCountMax: number;
  /** Rounds before `cede`. */
  readonly roundCount: number;
  readonly puts: readonly string[];
  /** Two keys that are written together. Its home has the first. */
  readonly transaction?: string;
  /** Attempts of the transaction over two shards; 1 by default. */
  readonly attemptCountMax?: number;
}

const cut = { from: ["ab"], to: ["a", "b"] };
const join = { from: ["a", "b"], to: ["ab"] };
const split = { shards: ["ab", "c"], jobs: [cut], claimCountMax: 2, roundCount: 1, puts: ["a"] };
const merge = { ...split, shards: ["a", "b", "c"], jobs: [join] };
const once = { claimCountMax: 1, puts: [] };

export const small = {
  "a split": split,
  "a merge": merge,
  "a split of a shard with a lock": { ...split, ...once, transaction: "ca" },
  "a split of a home": { ...split, ...once, transaction: "ac", attemptCountMax: 2 },
  "a split between the keys of a transaction": { ...split, ...once, transaction: "ab" },
  "a merge of a home and a shard with its lock": { ...merge, ...once, transaction: "ab" },
} satisfies Record<string, Scenario>;

export const large = {
  "a split in two rounds": { ...split, roundCount: 2, puts: ["a", "b"] },
  "a merge in three attempts": { ...merge, claimCountMax: 3, puts: [] },
  "a split that is asked for again": { ...split, jobs: [cut, cut], puts: [] },
  "a split, then a merge": { ...split, ...once, jobs: [cut, join], transaction: "ab", puts: ["b"] },
  "a merge, then a split": { ...merge, ...once, jobs: [join, cut], transaction: "ac", puts: ["a"] },
  "two attempts to split a shard with a lock": { ...split, transaction: "ca" },
  "two attempts to split a home": { ...split, transaction: "ac", puts: [], attemptCountMax: 2 },
  "two attempts to merge around a transaction": { ...merge, transaction: "ab", puts: [] },
} satisfies Record<string, Scenario>;

const locked = small["a split of a shard with a lock"];
const home = small["a split of a home"];
const joined = small["a merge of a home and a shard with its lock"];
const two = "two shards take writes";
const half = "half a transaction";
const stuck = "everybody waits";

/** Each mistake in words, the scenario that shows it, and what it breaks first. */
export const mistakes = {
  late_cede: ["a late cede of an old epoch is taken", split, two],
  early_reclaim: ["a source reclaims before it sees a newer epoch", split, two],
  late_reclaim: ["a late reclaim undoes a later cede", split, two],
  reclaim_after_end: ["a source reclaims though others have its place", split, two],
  no_reclaim: ["no source reclaims", split, stuck],
  end_any_epoch: ["end does not compare the epoch", split, two],
  no_last_round: ["no round follows cede", split, "a write is lost"],
  round_not_closed: ["a round does not wait for locks below its version", locked, half],
  requests_left: ["remembered requests are not copied", split, "done twice"],
  one_cedes: ["a merge waits for one cede only", merge, two],
  cede_with_lock: ["a shard cedes while a lock is held", locked, half],
  ceded_writes: ["a ceded shard takes writes", split, "a write is lost"],
  ceded_reads: ["a ceded shard answers reads", split, "a read is stale"],
  ceded_tells: ["a ceded shard tells outcomes of its targets' attempts", home, half],
  ceded_silent: ["a ceded shard tells no outcome at all", joined, stuck],
  no_fence: ["a target takes pieces of the attempt before", split, "a write is lost"],
  resume_whole: ["an attempt goes on with targets that are whole", split, "a write is lost"],
  route_not_whole: ["a node routes to targets as soon as they are named", split, two],
  route_before_end: ["a node routes to whole targets before the end", split, two],
} as const satisfies Record<string, readonly [string, Scenario, string]>;

export type Mistake = keyof typeof mistakes;
