/**
 * Applies committed entries to the state machine, at the machine's pace.
 *
 * The machine has let this member's own entries pass before they were sealed; for all others it is asked
 * again. While it refuses, as its disk is full or its bytes are damaged, the log goes on, and it is asked
 * again after a while. The same holds if it meets damage in the middle of an entry: it takes back what it
 * has done of it.
 *
 * A long entry is applied in slices, between which the machine may wait for its disk. It counts as applied only after
 * the last one, and is rolled back if the group is paused or stopped before.
 *
 * The loop waits for the disk (`read_ahead.ts`) only between entries or slices, never while writes are visible.
 *
 * Invariants:
 *
 *  1. An entry is applied only when it is committed and durable here.
 *  2. Entries are applied in the order of their indexes, each once.
 *
 * @module
 */
import { buggify, invariant, noteRequest, Slices, type Timer } from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/log/mod.ts";
import type { Entry } from "../raft/types.ts";
import { ApplyTurns } from "./apply_turns.ts";
import type { GroupProposals } from "./proposals.ts";
import { ApplyReadAhead } from "./read_ahead.ts";
import type { GroupReads } from "./reads.ts";
import type { GroupState } from "./state.ts";
import type { ApplySlices } from "./state_machine.ts";

/** Parts with callers that wait for entries. */
export interface Waiting<Result> {
  readonly proposals: Pick<GroupProposals<Result>, "own" | "awaits" | "applied" | "passed">;
  readonly reads: Pick<GroupReads, "applied">;
}

export class GroupApply<Result> {
  readonly #group: GroupState<Result>;
  readonly #waiting: Waiting<Result>;
  readonly #ahead: ApplyReadAhead<Result>;
  readonly #turns: ApplyTurns;
  /** A promise is waited for: of the machine, or of others on this thread. */
  #isWaiting = false;
  #isAdmitted = false;
  #isPaused = false;
  #isStopped = false;
  #retryTimer: Timer | undefined;
  #onPaused: (() => void) | undefined;
  /** The entry that waits for its next slice. */
  #suspended: { readonly entry: Entry; readonly slices: ApplySlices<Result[]> } | undefined;
  /** The time slice of this run, from its first use. */
  #slice: Slices | undefined;
  /** The refusal of the machine; undefined while it takes entries. */
  failure: StorageError | undefined;
  /** Number of commands' entries applied since the start. */
  commandCount = 0;

  constructor(group: GroupState<Result>, waiting: Waiting<Result>) {
    this.#group = group;
    this.#waiting = waiting;
    this.#ahead = new ApplyReadAhead(group);
    this.#turns = ApplyTurns.of(group.clock);
  }

  /** Applies entries until there are none, the machine refuses, or others on this thread are due. */
  run(): void {
    if (this.#isStopped || this.#isPaused || this.#retryTimer !== undefined) return;
    this.#ahead.extend();
    if (this.#isWaiting) return;
    const { machine, node, clock } = this.#group;
    if (machine.appliedIndex >= node.commitIndex) return;
    const { pause } = this.#turns;
    if (pause !== undefined) return this.#waitFor(pause, this.#isAdmitted);
    const startMs = clock.monotonicMs();
    this.#runSlice();
    this.#turns.charge(clock.monotonicMs() - startMs);
  }

  #runSlice(): void {
    const { machine, node, clock } = this.#group;
    const { proposals } = this.#waiting;
    this.#slice = undefined;
    if (this.#suspended !== undefined) {
      const { entry, slices } = this.#suspended;
      // Its first slices may have found the disk slow.
      if (!this.#isPrefetched(entry)) return;
      this.#suspended = undefined;
      this.#slice = this.#newSlice();
      if (!this.#applyOne(entry, slices)) return;
    }
    while (machine.appliedIndex < node.commitIndex && !this.#isStopped) {
      const from = machine.appliedIndex + 1;
      const own = proposals.own(from);
      const entries = own === undefined ? this.#ahead.entries(from) : [own];
      if (entries instanceof Promise) return this.#waitFor(entries, this.#isAdmitted);
      for (const entry of entries) {
        if (!this.#isPrefetched(entry)) return;
        if (own === undefined && !this.#isLetPass(entry)) return;
        if (!this.#applyOne(entry)) return;
        if (buggify("apply_interrupted")) return this.#waitFor(clock.yield(), false);
        if (entry.index === node.commitIndex) return;
        if (this.#isSliceOver()) return this.#waitFor(clock.yield(), false);
        // The next entry may be this member's own.
        if (proposals.own(entry.index + 1) !== undefined) break;
      }
    }
  }

  /** Stops until `resume`; resolves once nothing is being applied. */
  async pause(): Promise<void> {
    this.#isPaused = true;
    this.#rollBack();
    this.#retryTimer?.cancel();
    this.#retryTimer = undefined;
    if (this.#isWaiting) {
      const before = this.#onPaused;
      await new Promise<void>((done) =>
        this.#onPaused = () => {
          before?.();
          done();
        }
      );
    }
    this.#isAdmitted = false;
  }

  /** Goes on, from where the machine is now. */
  resume(): void {
    this.#isPaused = false;
    this.failure = undefined;
    this.#group.run();
  }

  /** Answers callers that wait for entries which a raft snapshot has brought. */
  passed(index: number): void {
    this.#waiting.proposals.passed(index);
    this.#waiting.reads.applied(index);
  }

  stop(): void {
    this.#isStopped = true;
    this.#rollBack();
    this.#retryTimer?.cancel();
  }

  #isSliceOver(): boolean {
    return (this.#slice ??= this.#newSlice()).isOver;
  }

  #newSlice(): Slices {
    return new Slices(this.#group.clock, { sliceMs: this.#group.options.replaySliceMs });
  }

  #rollBack(): void {
    const suspended = this.#suspended;
    this.#suspended = undefined;
    suspended?.slices.return([]);
    this.#ahead.clear();
  }

  /** Returns whether the data of the next entry is loaded. If not, the loop runs again once it is. */
  #isPrefetched(entry: Entry): boolean {
    const loading = this.#ahead.whenReady(entry);
    if (loading !== undefined) this.#waitFor(loading, this.#isAdmitted);
    return loading === undefined;
  }

  /** Returns false if the entry needs another slice, or if the machine has failed and applied none of it. */
  #applyOne(entry: Entry, slices?: ApplySlices<Result[]>): boolean {
    const { machine, node, clock } = this.#group;
    const { index, term, kind, payload } = entry;
    invariant(index === machine.appliedIndex + 1, () => `${index} follows ${machine.appliedIndex}`);
    invariant(index <= node.commitIndex, () => `Entry ${index} is committed, and durable here`);
    this.#isAdmitted = false;
    let results: Result[] | undefined;
    if (kind === "command") {
      noteRequest(clock);
      try {
        slices ??= machine.applyInSlices?.(entry, {
          isSliceOver: () => this.#isSliceOver() || buggify("apply_interrupted"),
          wantsResults: this.#waiting.proposals.awaits(entry),
        });
        const step = slices?.next();
        if (slices !== undefined && step?.done !== true) {
          this.#suspended = { entry, slices };
          // Groups that wake each other must not keep the thread among themselves.
          this.#waitFor(step?.value?.then(() => clock.yield()) ?? clock.yield(), false);
          return false;
        }
        results = step?.done ? step.value : machine.apply({ index, term, payload });
      } catch (error) {
        if (!isRefusal(error)) throw error;
        this.#pauseAfter(error);
        return false;
      }
      this.commandCount++;
    } else {
      machine.skip({ index, term });
    }
    invariant(machine.appliedIndex === index, () => `Entry ${index} is applied`);
    this.failure = undefined;
    this.#ahead.applied(index);
    this.#waiting.proposals.applied(entry, results);
    this.#waiting.reads.applied(index);
    return true;
  }

  /** Returns whether the machine takes an entry now. If only later, the loop runs again then. */
  #isLetPass(entry: Entry): boolean {
    if (this.#isAdmitted || entry.kind !== "command") return true;
    let admission: Promise<void> | undefined;
    try {
      admission = this.#group.machine.admission?.({ isCommitted: true });
    } catch (error) {
      this.#refused(error);
      return false;
    }
    if (admission === undefined) return true;
    this.#waitFor(admission, true);
    return false;
  }

  #waitFor(promise: Promise<void>, isAdmission: boolean): void {
    this.#isWaiting = true;
    const goOn = () => {
      this.#isWaiting = false;
      this.#onPaused?.();
      this.#onPaused = undefined;
      this.#group.run();
    };
    promise.then(() => {
      // Not asked again: a machine that slows every caller a little would hold this one for ever.
      this.#isAdmitted = isAdmission;
      goOn();
    }, (error) => {
      this.#isAdmitted = false;
      this.#refused(error);
      goOn();
    });
  }

  #refused(error: unknown): void {
    // The machine of a closed group is closed too, which ends a stalled admission.
    if (this.#isStopped) return;
    if (isRefusal(error)) return this.#pauseAfter(error);
    this.#isStopped = true;
    this.#group.crash(error);
  }

  /** Applies nothing for a while. */
  #pauseAfter(error: StorageError): void {
    const { groupId, logger, clock, options } = this.#group;
    if (this.failure?.code !== error.code) {
      logger.log("warn", "apply_refused", { groupId, code: error.code, reason: error.message });
    }
    this.failure = error;
    if (this.#isPaused || this.#isStopped) return;
    this.#retryTimer = clock.setTimer(options.retryMs, () => {
      this.#retryTimer = undefined;
      this.#group.run();
    });
  }
}

/** Returns whether an error of the machine only delays an entry. */
function isRefusal(error: unknown): error is StorageError {
  return error instanceof StorageError &&
    (error.code === "disk_full" || error.code === "io" || error.code === "corruption");
}
