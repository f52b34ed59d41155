/**
 * Draws the versions of a replica's entries on the leader, and knows the closed version.
 *
 * A version is **closed** once nothing can commit at or below it. The closed version is at least
 *
 * ```
 * on every replica  the version of the last applied command
 * on the leader     the current time, within the window of the applied entries, if no entry is on its way
 * on a follower     the leader's closed version, once the log index that came with it is applied
 * ```
 *
 * A leader closes only versions within a window that a committed entry carries. Every later leader has
 * this entry and draws above the window, or above the part that its predecessor's handover note reports
 * as used. So a closed version stays closed under any leader. The new leader first waits until the time
 * has passed that version, so that no key expires early.
 *
 * With several shards the oracle gives the versions (`given_versions.ts`). Then a leader closes what the
 * oracle has given to a reader, once all that was on its way by then is decided: later entries get more,
 * under any leader.
 *
 * Invariants:
 *
 *  1. Only a leader draws versions, above every version that was closed in the terms before.
 *  2. The closed version never falls, and lies within the window of an applied entry, or was given by the
 *     oracle.
 *  3. No entry is applied at or below a closed version.
 *
 * @module
 */
import type { PreparedHeader } from "../../../consensus/mod.ts";
import { invariant } from "../../../storage/env/mod.ts";
import type { Engine, VersionRun, VersionSource } from "../../../storage/mod.ts";

/** The source of a replica's versions. */
export interface ReplicaVersionSource extends VersionSource {
  /** Set if other shards have versions of the same source. */
  readonly isShared?: boolean;
  /** Requests the versions of a later `take`. Its `ready` rejects with a `ShardError`. */
  prepare?(count: number): PreparedHeader;
}

/** Dependencies of `ReplicaVersions`. */
export interface ReplicaVersionsConfig {
  readonly engine: Pick<Engine, "applied">;
  readonly source: ReplicaVersionSource;
  /** The end of the last window in the applied state. */
  readonly windowEnd: number;
  /** Returns the smallest version at which a transaction over several shards may still write. */
  oldestLocked?(): number;
}

/** Draws and closes the versions of one replica. */
export class ReplicaVersions {
  readonly #engine: Pick<Engine, "applied">;
  readonly #source: ReplicaVersionSource;
  readonly #oldestLocked: () => number;
  #windowEnd: number;
  #isLeading = false;
  /** An entry with a version of this leadership is applied. */
  #hasOwn = false;
  /** Entries that have versions and are neither applied nor abandoned. */
  #sealedCount = 0;
  #closed = 0;
  /** The last answer of `closed`. */
  #known = 0;
  /** The leader's closed version, and the log index that must be applied before it counts here. */
  #told = { mark: 0, index: 0 };

  constructor({ engine, source, windowEnd, oldestLocked }: ReplicaVersionsConfig) {
    this.#engine = engine;
    this.#oldestLocked = oldestLocked ?? (() => Infinity);
    this.#source = source;
    this.#windowEnd = windowEnd;
  }

  /** True while this replica draws versions. */
  get isLeading(): boolean {
    return this.#isLeading;
  }

  /** The end of the last window in the applied entries. */
  get windowEnd(): number {
    return this.#windowEnd;
  }

  /** The current time as a version. */
  get now(): number {
    return this.#source.now();
  }

  /** The closed version, as far as this replica knows. */
  get closed(): number {
    const closed = Math.min(this.newest, this.#oldestLocked() - 1);
    // While the locks cannot be read, what was closed before is all that is known. No watermark passes it.
    const known = Math.max(this.#known, this.#engine.applied.horizons.userVersion);
    this.#known = Math.max(closed, known);
    return this.#known;
  }

  /**
   * The version up to which no entry will be applied any more. A transaction over several shards may still
   * write there, on the keys that it has locked.
   */
  get newest(): number {
    const { index, lastVersion } = this.#engine.applied;
    if (!this.#isLeading) {
      if (this.#told.index <= index) this.#close(this.#told.mark);
    } else if (this.#sealedCount === 0) {
      // An entry that the log refused had versions above the window. The window still holds.
      this.#close(Math.min(this.#source.close(this.#windowEnd), this.#windowEnd));
    }
    return Math.max(lastVersion, this.#closed);
  }

  /**
   * False on a new leader whose readers could see values that had expired for a reader before: with several
   * shards, until an entry of its own is applied.
   */
  get isCurrent(): boolean {
    return this.#source.isShared !== true || this.#hasOwn || !this.#isLeading;
  }

  /** True if the leader is known to have applied more than this replica. */
  get isBehind(): boolean {
    return !this.#isLeading && this.#told.index > this.#engine.applied.index;
  }

  /** Returns the largest version that this or any earlier leader has used; undefined if the oracle gives them. */
  handoverNote(): number | undefined {
    if (this.#source.isShared === true) return undefined;
    // Reading `closed` closes the current time, which it may not report. So `now` must come second.
    return Math.max(this.closed, this.now);
  }

  /** Returns how long an elected replica must still wait before it leads. */
  leadDelayMs(elapsedMs: number, inheritedNote?: number): number {
    return this.#source.takeoverDelayMs?.(this.#reserved(inheritedNote), elapsedMs) ?? 0;
  }

  /** Starts or stops drawing versions. @param inheritedNote The `handoverNote` of the previous leader. */
  lead(isLeading: boolean, inheritedNote?: number): void {
    invariant(isLeading !== this.#isLeading, "A replica begins to lead, or stops");
    this.#isLeading = isLeading;
    this.#hasOwn = false;
    this.#sealedCount = 0;
    if (!isLeading) return;
    // Everything before this term has been applied by now, so the last window is known.
    const reserved = this.#reserved(inheritedNote);
    this.#source.startAbove(Math.max(reserved, this.#engine.applied.lastVersion));
    // Earlier leaders may have closed versions up to here, and this one draws above it.
    this.#close(reserved);
    this.#told = { mark: 0, index: 0 };
  }

  /** Has all later runs of this leader begin above a version. */
  assignVersionsAbove(version: number): void {
    invariant(this.#isLeading && this.#source.isShared !== true, "A leader alone draws above");
    this.#source.startAbove(version);
  }

  /** Asks for the versions of an entry, if the oracle gives them. */
  prepare(count: number): PreparedHeader | undefined {
    return this.#source.prepare?.(count);
  }

  /**
   * Closes a version of the oracle on the leader. All entries that were on their way when a reader asked for
   * it are decided.
   */
  closeVersion(version: number): void {
    invariant(this.#isLeading && this.#source.isShared === true, "A leader among others promises");
    this.#close(this.#source.close(version));
  }

  /** Draws the versions of an entry. */
  seal(count: number): VersionRun {
    invariant(this.#isLeading, "Versions are drawn by a leader");
    const run = this.#source.take(count);
    const { lastVersion } = this.#engine.applied;
    invariant(run.base > lastVersion, () => `${run.base} follows ${lastVersion}`);
    invariant(run.base > this.#closed, () => `${run.base} lies above the closed ${this.#closed}`);
    this.#sealedCount++;
    return run;
  }

  /** Forgets the entry sealed last: it will never be applied. */
  abandon(): void {
    invariant(this.#sealedCount > 0, "What is given up was sealed");
    this.#sealedCount--;
  }

  /** Checks the first version of an entry before it is applied. */
  check(base: number): void {
    const { lastVersion } = this.#engine.applied;
    invariant(base > lastVersion, () => `${base} over ${lastVersion}`);
    invariant(base > this.#closed, () => `${base} comes after ${this.#closed} was closed`);
  }

  /** Takes the window of an applied entry. */
  applied(windowEnd: number): void {
    this.#windowEnd = Math.max(this.#windowEnd, windowEnd);
    if (this.#sealedCount > 0) {
      this.#sealedCount--;
      this.#hasOwn = true;
    }
    // The time of a follower runs on from the leader's versions.
    if (!this.#isLeading) this.#source.startAbove(this.#engine.applied.lastVersion);
  }

  /** Takes the leader's closed version `mark`. It counts once `index` is applied here. */
  learnClosedVersion(mark: number, index: number): void {
    // A mark that counts already must not be replaced by one that does not count yet.
    if (this.#isLeading || mark <= this.closed) return;
    if (index <= this.#engine.applied.index) this.#close(mark);
    else this.#told = { mark, index };
  }

  /** Forgets a mark that does not count yet. After a recovery, entries below it may follow its index. */
  discardPendingClosedVersion(): void {
    if (this.isBehind) this.#told = { mark: 0, index: 0 };
  }

  /**
   * Takes over the state of a raft snapshot.
   *
   * @param indexBefore The applied index before. If it was higher, the closed version counts again only
   * once that index is applied again.
   */
  restored(windowEnd: number, indexBefore: number): void {
    const { index } = this.#engine.applied;
    this.#windowEnd = Math.max(this.#windowEnd, windowEnd);
    if (index >= indexBefore) return;
    if (this.#closed > 0) this.#told = { mark: this.#closed, index: indexBefore };
    this.#closed = 0;
    this.#known = 0;
  }

  /** Returns the largest version that earlier leaders may have closed. */
  #reserved(inheritedNote = Infinity): number {
    return Math.min(this.#windowEnd, inheritedNote);
  }

  #close(version: number): void {
    if (version <= this.#closed) return;
    invariant(
      version <= this.#windowEnd || this.#source.isShared === true,
      () => `${version} is closed within a window, of which the last ends at ${this.#windowEnd}`,
    );
    this.#closed = version;
  }
}
