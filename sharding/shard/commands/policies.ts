/**
 * When commands may run. Replicas apply these policies, so never change one that a released command uses.
 *
 * @module
 */

/** When a kind of command may run. There is no default: check each member for a new kind. */
export interface CommandPolicy {
  /** Whether a shard applies it after ceding its keys. It must then change no key and no rule. */
  readonly runsWhenCeded: boolean;
  /** Whether a shard applies it behind the write fence of a switchover. It must then decide no client's write. */
  readonly runsWhenFenced: boolean;
  /** Whether it runs on a full disk, because VACUUM can drop more after it. `freesRoom()` adds cases by content. */
  readonly freesRoom: boolean;
  /** After a forced recovery, it waits for the reconciliation `always`, `never`, or depending on its `content`. */
  readonly waitsForRecovery: "always" | "never" | "content";
  /** Whether it examines the locks of cross-shard transactions itself. Otherwise a lock on its keys blocks it. */
  readonly handlesLocks: boolean;
  /** Its phase in a cross-shard commit. `decide` and `settle` release locks, so they overtake other commands. */
  readonly commitPhase: "none" | "prepare" | "decide" | "settle";
  /** Whether a leader that receives it from another node runs it in its own shard only, as an `Offer.isStep`. */
  readonly isForwardedAsStep: boolean;
}

const write: CommandPolicy = {
  runsWhenCeded: false,
  runsWhenFenced: false,
  freesRoom: false,
  waitsForRecovery: "content",
  handlesLocks: false,
  commitPhase: "none",
  isForwardedAsStep: false,
};

/** The policies that several kinds of command share. */
export const policies = {
  write,
  deletion: { ...write, freesRoom: true },
  indexBuild: { ...write, runsWhenFenced: true, waitsForRecovery: "always" },
  // A full disk is a reason to switch over.
  switchover: { ...write, runsWhenFenced: true, freesRoom: true, isForwardedAsStep: true },
  prepare: { ...write, handlesLocks: true, commitPhase: "prepare", isForwardedAsStep: true },
  settle: {
    runsWhenCeded: true,
    runsWhenFenced: true,
    // Locks hold VACUUM up.
    freesRoom: true,
    waitsForRecovery: "content",
    handlesLocks: true,
    commitPhase: "settle",
    isForwardedAsStep: true,
  },
} as const satisfies Record<string, CommandPolicy>;
