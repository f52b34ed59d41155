/**
 * Scenarios of pipelined copy pieces, and the mistakes that can be planted in them.
 *
 * @module
 */

/** Bounds of an exploration. */
export interface Scenario {
  readonly entryCount: number;
  readonly windowPieceCount: number;
  readonly attemptCountMax: number;
  /** Pieces that may arrive twice. */
  readonly copyCountMax: number;
}

const plain: Scenario = { entryCount: 3, windowPieceCount: 3, attemptCountMax: 1, copyCountMax: 0 };
const doubled: Scenario = { ...plain, copyCountMax: 1 };
const resumed: Scenario = { ...plain, entryCount: 2, windowPieceCount: 2, attemptCountMax: 2 };

export const small = {
  "pieces that overtake each other": plain,
  "a piece that arrives twice": doubled,
  "a second attempt": resumed,
};

export const large: Record<string, Scenario> = {
  "more pieces than the window holds": { ...plain, entryCount: 6, copyCountMax: 2 },
  "a second attempt with a doubled piece": { ...doubled, attemptCountMax: 2 },
  "three attempts": { ...resumed, attemptCountMax: 3, copyCountMax: 1 },
};

export const violations = {
  skipped: "an entry is skipped",
  twice: "an entry is applied twice",
  notWhole: "the feed ends before the target is whole",
  refusedTwice: "a piece is refused twice",
} as const;

/** Each mistake in words, the scenario that shows it, and what it breaks first. */
export const mistakes = {
  pieces_overtake: ["a target takes a piece without its predecessor", plain, violations.skipped],
  complete_overtakes: ["complete overtakes a piece", plain, violations.skipped],
  no_resend: ["a refused piece counts as applied", plain, violations.notWhole],
  resend_at_once: [
    "a piece is resent before its predecessor is applied",
    plain,
    violations.refusedTwice,
  ],
  copies_applied: ["a target applies the second copy of a piece", doubled, violations.twice],
  copies_refused: ["a target refuses the second copy of a piece", doubled, violations.refusedTwice],
  place_before_open: [
    "an attempt reads the place before it opens the target",
    resumed,
    violations.twice,
  ],
  place_of_feed: ["an attempt continues after what was sent", resumed, violations.skipped],
  no_fence: ["an attempt continues the numbers of the last", resumed, violations.skipped],
} as const satisfies Record<string, readonly [string, Scenario, string]>;

export type Mistake = keyof typeof mistakes;
