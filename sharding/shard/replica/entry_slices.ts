/**
 * Applies one entry in slices, which bound both the pauses of the thread and the memory of the entry.
 *
 * An entry of a few kilobytes can rewrite gigabytes of stored values. It is suspended between two steps
 *
 * - when its time slice is over;
 * - when its writes fill a memtable, until they are spilled to disk (`storage/lsm/spill.ts`);
 * - when one command has processed much data, until no other shard's has (`storage/memtable/workspace.ts`).
 *
 * None of this is visible to commands or readers, so replicas may slice an entry differently.
 *
 * @module
 */
import type { ApplyPacing, ApplySlices } from "../../../consensus/mod.ts";
import { coverageMark, metered, type Steps } from "../../../storage/env/mod.ts";
import { type Engine, isCorruption, StorageError } from "../../../storage/mod.ts";
import type { AppliedEntry, Applier } from "../commands/apply.ts";

/** The part of the tree that slices use. */
export type SlicedEngine = Pick<
  Engine,
  "applying" | "suspend" | "resume" | "isSpillDue" | "spill" | "enterWorkspace"
>;

/** The replica of an entry. */
export interface SlicedReplica {
  readonly engine: SlicedEngine;
  readonly applier: Pick<Applier, "locks" | "version" | "discardChanges">;
  /** Takes back the writes of the entry. */
  rollBack(): void;
  damaged(error: StorageError): void;
}

/**
 * Runs all steps of an entry, or rolls it back.
 *
 * @param pacing Without it, the entry never pauses, and its memory is not bounded.
 * @throws {StorageError} `corruption` if it cannot read the tree; `disk_full`, `io` if it cannot spill.
 */
export function* applyAtomically(
  steps: Steps<AppliedEntry>,
  replica: SlicedReplica,
  pacing: ApplyPacing | undefined,
): ApplySlices<AppliedEntry> {
  const { engine, applier } = replica;
  let turn: ReturnType<Engine["enterWorkspace"]>;
  let commandVersion = 0;
  let commandBytes = 0;
  try {
    for (;;) {
      const startBytes = metered.sizeBytes;
      const step = nextStep(steps, replica);
      if (step.done) return step.value;
      if (pacing === undefined) continue;
      if (applier.version !== commandVersion) {
        turn?.end();
        turn = undefined;
        commandVersion = applier.version;
        commandBytes = 0;
      }
      commandBytes += metered.sizeBytes - startBytes;
      if (engine.isSpillDue()) {
        // Their values would keep in memory what the spill frees.
        applier.discardChanges();
        yield* suspend(steps, replica, () => engine.spill());
      } else if (pacing.isSliceOver()) {
        yield* suspend(steps, replica);
      }
      if (turn !== undefined) continue;
      turn = engine.enterWorkspace(commandBytes);
      const ready = turn?.ready;
      if (ready !== undefined) yield* suspend(steps, replica, () => ready);
    }
  } finally {
    turn?.end();
  }
}

function nextStep(
  steps: Steps<AppliedEntry>,
  replica: SlicedReplica,
): IteratorResult<undefined, AppliedEntry> {
  try {
    return replica.engine.applying(() => steps.next());
  } catch (error) {
    const isReadFailure = isCorruption(error) ||
      (error instanceof StorageError && error.code === "io");
    if (!isReadFailure) throw error;
    replica.rollBack();
    // An I/O error may be transient, so Raft just retries. If it persists, `Repair` notices the stall.
    if (isCorruption(error)) replica.damaged(error);
    throw new StorageError("corruption", error.message, { cause: error });
  }
}

/** Hides a partly applied entry for one pause. Rolls it back if the wait fails, or the caller does not continue. */
function* suspend(
  steps: Steps<unknown>,
  replica: SlicedReplica,
  wait?: () => Promise<void>,
): ApplySlices<void> {
  const { engine, applier: { locks } } = replica;
  let isContinued = false;
  let failure: { readonly error: unknown } | undefined;
  engine.suspend();
  locks.suspend();
  try {
    yield wait?.().catch((error) => void (failure = { error }));
    if (failure !== undefined) throw failure.error;
    isContinued = true;
  } finally {
    engine.resume();
    locks.resume();
    if (!isContinued) {
      coverageMark("suspended_entry_rolled_back");
      steps.return(undefined);
      replica.rollBack();
    }
  }
}
