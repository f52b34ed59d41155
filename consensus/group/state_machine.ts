/**
 * The StateMachine seam: a Raft group drives a machine and knows nothing of its data.
 *
 * The payload of an entry is a header of the machine, and the commands of a batch after it:
 *
 * ```
 * header (headerSizeBytes) | u32 length, command | u32 length, command | …
 * ```
 *
 * @module
 */
import type { Clock } from "../../storage/env/mod.ts";
import type { EntryId } from "../raft/types.ts";

/** A committed entry with commands. */
export interface CommittedEntry extends EntryId {
  /** Header and commands. Valid until the entry is applied; not to be modified. */
  readonly payload: Uint8Array;
}

/** The slices of an entry. Each may end with a promise, which the next one must wait for and which never rejects. */
export type ApplySlices<Result> = Generator<Promise<void> | undefined, Result, undefined>;

/** How the group wants an entry to be applied. */
export interface ApplyPacing {
  isSliceOver(): boolean;
  /** False if nobody waits for the results, which may be large. The machine may then return none. */
  readonly wantsResults: boolean;
}

/**
 * A deterministic machine. The optional members are for machines that depend on their leader, or on a disk
 * that may be slow or full.
 *
 * @typeParam Result Answer to one command.
 */
export interface StateMachine<Result> {
  /** Index of the last entry applied, 0 before the first. Entries up to it are never replayed. */
  readonly appliedIndex: number;
  /** Term of that entry. */
  readonly appliedTerm: number;
  /** Index of the last entry that is durable in the machine itself. */
  readonly durableIndex: number;
  /** Size of the machine's header; 0 for none. Constant. */
  readonly headerSizeBytes: number;

  /**
   * Requests what the header of a batch needs from other nodes. The batch accepts no more commands from now on.
   * Several headers may be in preparation, and any of them may be discarded.
   *
   * @returns Undefined if this machine's headers need no preparation.
   */
  prepareHeader?(commandCount: number): PreparedHeader | undefined;
  /**
   * Writes the header of a batch that is complete. Called on a leader only, in the order of the log.
   *
   * @param target Has `headerSizeBytes` bytes for it from `position` on.
   * @param commandCount Number of commands in the batch, each counted by its `operationCount`; at least 1.
   */
  sealHeader?(target: Uint8Array, position: number, commandCount: number): void;

  /** Skips an entry without commands: it counts as applied. */
  skip(entry: EntryId): void;

  /**
   * Applies an entry: the same on every replica, in one turn, in the order of the log.
   *
   * @returns One result for each command, in order.
   * @throws {StorageError} `corruption` if the machine cannot read what the entry needs. Then nothing of the
   * entry is applied, and it comes again later. Any other error ends the process.
   */
  apply(entry: CommittedEntry): Result[];

  /**
   * As `apply`, for a machine whose entries may take long or write much. Until the last slice, everybody else sees the
   * machine as it was before the entry. Ending the generator early rolls the entry back.
   *
   * @throws {StorageError} Also `disk_full` and `io`, which are treated like `corruption`.
   */
  applyInSlices?(entry: CommittedEntry, pacing: ApplyPacing): ApplySlices<Result[]>;

  /** True while the machine's reads are slow enough for `prefetch` to pay off. */
  readonly wantsPrefetch?: boolean;

  /**
   * Starts to load what applying an entry is likely to read. Earlier entries may not be applied yet, and this one may
   * never commit. It changes no state, and leaves any failure for `apply` to report.
   */
  prefetch?(entry: CommittedEntry, clock: Clock): EntryPrefetch;

  /** Makes all applied entries durable in the machine, so that its log can be truncated. */
  flush(): Promise<void>;

  /** Returns the machine's durable state, for another member to install. */
  snapshot(): SnapshotSource;

  /**
   * Begins to receive a snapshot of another member. An earlier one is given up, but for parts that it can go
   * on with.
   *
   * @throws {StorageError} `disk_full`, `io`, `unsupported_format`, `corruption`.
   */
  receive(head: Uint8Array): SnapshotSink;

  /**
   * Slows the group down. Returns undefined if the machine can take another entry now, else a promise that
   * resolves once it can.
   *
   * @param options Given for an entry that is already committed, and left out for a new proposal.
   * @throws {StorageError} `disk_full`, `io`, `corruption` (thrown or rejected) if writes must be refused
   * and reads may go on. Any other error ends the process.
   */
  admission?(options?: { readonly isCommitted: boolean }): Promise<void> | undefined;

  /**
   * Takes note that this member leads, or leads no longer. Before `true`, everything up to the first entry of
   * its term is applied. After `false`, an entry that it has sealed may still come, like one of another leader.
   *
   * @param inheritedNote With `true`, the previous leader's `handoverNote` if it has arrived.
   */
  lead?(isLeading: boolean, inheritedNote?: number): void;

  /**
   * Returns how long `lead(true)` must still wait; 0 if it need not. Called repeatedly, until it returns 0.
   *
   * @param elapsedMs Time since the first call in this term.
   */
  leadDelayMs?(elapsedMs: number, inheritedNote: number | undefined): number;

  /** Returns a number for the next leader's machine (`succession.ts`). Called right before `lead(false)`. */
  handoverNote?(): number | undefined;

  /** Takes note that the entry sealed last will never be applied: the log did not take it. */
  abandon?(): void;

  /**
   * Returns a number for the machines of the other members; 0 for none. That of a leader goes to all
   * followers with heartbeats, that of a follower to its leader with the answers.
   */
  heartbeatPayload?(): number;

  /** Receives the leader's payload on a follower. It is valid once the entry at `index` is applied. */
  onLeaderPayload?(payload: number, index: number): void;

  /**
   * Receives the smallest payload of the followers on the leader.
   *
   * @param smallest 0 if no follower has one, 1 while one is unknown, `Infinity` if there are no followers.
   */
  onFollowerPayloads?(smallest: number): void;

  /** Discards a leader's payload that is not valid yet, because a forced recovery may replace its entry. */
  discardLeaderPayload?(): void;
}

/** A header that a machine has begun to prepare. */
export interface PreparedHeader {
  /** Undefined if the header is ready at once. If it rejects, the batch is refused with that error. */
  readonly ready: Promise<void> | undefined;
  /**
   * Makes this the header that the next `sealHeader` writes. Called once it is ready, in the order of the log.
   *
   * @returns False if it cannot follow the header that was sealed last. It is then prepared again, like all later ones.
   */
  select(): boolean;
}

/** Data that a machine loads and keeps in memory for one entry. */
export interface EntryPrefetch {
  /** Called once all earlier entries are applied, and again after each promise, until it returns undefined. */
  whenReady(): Promise<void> | undefined;
  /** Frees the data. No further read begins. */
  release(): void;
}

/** Durable state of a machine, immutable until it is released. */
export interface SnapshotSource extends EntryId {
  /** Opaque bytes that `receive` needs first. */
  readonly head: Uint8Array;
  /** Sizes of its parts in bytes. */
  readonly parts: readonly number[];
  /** Reads from a part. The source may be released meanwhile. @throws {StorageError} `io`, `corruption`. */
  read(part: number, position: number, sizeBytes: number): Uint8Array | Promise<Uint8Array>;
  /** Harmless the second time. */
  release(): void;
}

/** A snapshot that is being received. */
export interface SnapshotSink {
  /** Number of bytes of each part that were there already at the beginning. */
  readonly received: readonly number[];
  /** Appends bytes to a part. @throws {StorageError} `disk_full`, `io`. */
  write(part: number, bytes: Uint8Array): Promise<void>;
  /**
   * Checks the snapshot and replaces the machine's data with it, in one durable step. From then on
   * `appliedIndex` and `durableIndex` are the snapshot's. Nothing may be applied meanwhile.
   *
   * @throws {StorageError} `corruption` if the bytes are not those that were sent; `disk_full`, `io`,
   * `sync_failed`.
   */
  install(): Promise<void>;
  /** Gives it up, and removes its bytes. */
  abort(): Promise<void>;
}
