/**
 * One group's part of the node log: its base, the places of its entries, its hard state.
 *
 * The **base** is the entry before the first one in the log. It moves up as the log is truncated, and jumps
 * when a raft snapshot takes the place of all entries up to one. A machine cannot go on after a gap in its
 * log, so the base record is durable *before* the machine installs the snapshot:
 *
 * ```
 * entries 1…9 | base 20 | the machine installs 20 | entries 21…
 *                       └─ a crash in between leaves the machine at 9 or at 20
 * ```
 *
 * A base record is therefore *pending* until `adoptBase` tells how far the machine is. Until then the log
 * has two branches for it, and a new entry is added to every branch that it fits:
 *
 *  1. The old log goes on without the base; a new branch begins after it. If the old log has the base's own
 *     entry (same index and term), both hold the same entries after it (log matching, Raft §3.5), and
 *     no second branch is made.
 *  2. The highest base that the machine has reached holds. The machine got there with committed entries, or
 *     with the snapshot; it is durable there before an entry after the base is appended.
 *  3. If it has reached none, the old log holds.
 *  4. An entry that fits only after a base decides for that base. If the machine has not reached it, the
 *     machine has lost something, and whoever opens the group finds out.
 *
 * Retention writes base records too, so that term and membership of the base outlive the segments of its
 * entries. A segment with a pending base stays.
 *
 * Invariants:
 *
 *  1. The base never moves down, unless it was only inferred from the first entry.
 *  2. An appended entry goes into every branch that may turn out to be the log.
 *
 * @module
 */
import { type FileCipher, invariant } from "../../storage/env/mod.ts";
import { FrameReader, type LogPlace } from "../../storage/log/mod.ts";
import { ConsensusError } from "../errors.ts";
import { isSameMembership } from "../raft/membership.ts";
import type { StoredLog, StoredMembership } from "../raft/ready.ts";
import type { Entry, EntryId, HardState, Membership } from "../raft/types.ts";
import { baseNone, LogBranch } from "./branch.ts";
import type { EntryLocation } from "./entry_index.ts";
import type { LogBase, PlacedEntry, PlacedRecord } from "./record.ts";
import type { SegmentList } from "./segment.ts";

/** Bytes read from a segment at once: few, so that a look at one entry is cheap. */
const chunkSizeBytesMin = 65_536;
const chunkSizeBytesMax = 1_048_576;
/** Distance between the first and the last frame of one load. Frames of other groups lie in between. */
const spanSizeBytesMax = 4_194_304;
/** Entries of one load. They are verified and copied without a pause. */
const loadCountMax = 2_048;

/** A base that waits for `adoptBase`. */
interface PendingBase {
  readonly base: LogBase;
  /** Segment of its record. */
  readonly segment: number;
  /** The log if the base holds; undefined while the branch in force has the base's own entry. */
  branch: LogBranch | undefined;
}

/** The log of one group, as far as it is durable. */
export class GroupLog implements StoredLog {
  readonly isOnDisk = true;
  readonly groupId: number;
  readonly #segments: SegmentList;
  #branch = new LogBranch(baseNone, 0, true);
  #pending: PendingBase[] = [];
  /** The last entry given to the log and not settled yet. */
  #tail: EntryId | undefined;
  hardState: HardState | undefined;
  hardStateSegment = 0;
  /** Has the group's machine flush, so that the log can be truncated; never rejects. */
  relieve: (() => Promise<void>) | undefined;
  isRelieving = false;
  /** See `NodeLog.watchHeadroom`. */
  headroom: { readonly shortage: Error | undefined } | undefined;
  /** See `NodeLog.markCopies`. */
  isCopying: (() => boolean) | undefined;
  /** Set while the record of its removal is on its way. Never rejects. */
  removal: Promise<void> | undefined;

  constructor(groupId: number, segments: SegmentList) {
    this.groupId = groupId;
    this.#segments = segments;
  }

  /** A term of 0 after an entry is not known: a log of format 1 has no base records. */
  get base(): LogBase {
    return this.#branch.base;
  }

  get lastIndex(): number {
    return this.#branch.last;
  }

  get isShort(): boolean {
    return this.#segments.isShort || this.headroom?.shortage !== undefined;
  }

  get memberships(): StoredMembership[] {
    const { base, memberships } = this.#branch;
    const { index, membership } = base;
    return isNobody(membership) ? [...memberships] : [{ index, membership }, ...memberships];
  }

  termOf(index: number): number | undefined {
    return this.#branch.termOf(index);
  }

  entries(
    from: number,
    options: { readonly to: number; readonly sizeBytesMax: number },
  ): Entry[] {
    const { to, sizeBytesMax } = options;
    invariant(
      from > this.base.index && from <= to && to <= this.lastIndex,
      () => `Entries ${from} to ${to} are held: ${this.base.index + 1} to ${this.lastIndex}`,
    );
    const chunkSizeBytes = Math.min(Math.max(sizeBytesMax, chunkSizeBytesMin), chunkSizeBytesMax);
    const entries: Entry[] = [];
    let sizeBytes = 0;
    for (const entry of this.read(from, { to, chunkSizeBytes })) {
      sizeBytes += entry.payload.length;
      if (entries.length > 0 && sizeBytes > sizeBytesMax) break;
      entries.push({ ...entry, payload: entry.payload.slice() });
    }
    return entries;
  }

  /** As `entries`, off the calling thread. Returns none if the read fails: `entries` then reports the cause. */
  async load(
    from: number,
    options: { readonly to: number; readonly sizeBytesMax: number },
  ): Promise<Entry[]> {
    const places = this.#placesFrom(from, options);
    if (places.length === 0) return [];
    const [{ fileNumber, position: first }] = places;
    const last = places[places.length - 1].position;
    const { cipher } = this.#segments.get(fileNumber);
    const reader = await this.#segments.loader.load({ fileNumber, first, last });
    const entries: Entry[] = [];
    let body: Uint8Array | undefined;
    for (const [at, { position, term, kind, start, end }] of places.entries()) {
      if (position !== places[at - 1]?.position) body = reader && bodyAt(reader, position, cipher);
      if (body === undefined) break;
      entries.push({ index: from + at, term, kind, payload: body.slice(start, end) });
    }
    return entries;
  }

  /** Returns the places of consecutive entries that one read of a segment covers. */
  #placesFrom(
    from: number,
    { to, sizeBytesMax }: { readonly to: number; readonly sizeBytesMax: number },
  ): EntryLocation[] {
    const places: EntryLocation[] = [];
    for (let index = from, sizeBytes = 0; index <= to && places.length < loadCountMax; index++) {
      const place = this.#branch.index.locate(index);
      if (place === undefined) break;
      const first = places[0] ?? place;
      sizeBytes += place.end - place.start;
      const isNear = place.fileNumber === first.fileNumber &&
        place.position - first.position <= spanSizeBytesMax;
      if (!isNear || (index > from && sizeBytes > sizeBytesMax)) break;
      places.push(place);
    }
    return places;
  }

  /**
   * Yields the entries from an index on, up to `to` or to the last one held when the reading begins. They
   * must not be truncated meanwhile. A payload is valid until the next entry; not to be modified.
   *
   * @throws {ConsensusError} `corruption` if bytes are not as written; other frames can still be read.
   * @throws {DiskError}
   */
  *read(
    from: number,
    options: { readonly to?: number; readonly chunkSizeBytes?: number } = {},
  ): Generator<Entry, void, undefined> {
    if (from <= this.base.index) {
      // The caller continues a tree that has lost entries, such as an older copy.
      const message = `Cannot read entry ${from} of group ${this.groupId}: ` +
        `the log begins after entry ${this.base.index}`;
      throw new ConsensusError("corruption", message);
    }
    const { index: places } = this.#branch;
    const last = Math.min(places.last, options.to ?? Infinity);
    const { chunkSizeBytes } = options;
    let reader: FrameReader | undefined;
    let fileNumber = 0;
    let position = -1;
    let body: Uint8Array = new Uint8Array(0);
    for (let index = from; index <= last; index++) {
      const place = places.locate(index);
      invariant(place !== undefined, () => `Entry ${index} of group ${this.groupId} is held`);
      if (reader === undefined || place.fileNumber !== fileNumber) {
        fileNumber = place.fileNumber;
        position = -1;
        const { file } = this.#segments.get(fileNumber);
        reader = new FrameReader(file, { fileNumber, chunkSizeBytes });
      }
      if (place.position !== position) {
        position = place.position;
        const { file, cipher } = this.#segments.get(fileNumber);
        const content = bodyAt(reader, position, cipher);
        if (content === undefined) {
          const message = `Cannot read the frame at ${position} of ${file.path}: it is corrupt`;
          throw new ConsensusError("corruption", message);
        }
        body = content;
      }
      const { term, kind, start, end } = place;
      yield { index, term, kind, payload: body.subarray(start, end) };
    }
  }

  /**
   * Takes note that an entry is given to the log, and returns the term of the entry before it; 0 if that is
   * not known.
   */
  begin({ index, term }: EntryId): number {
    const before = this.#tail;
    this.#tail = { index, term };
    if (before === undefined) return this.termOf(index - 1) ?? 0;
    return before.index === index - 1 ? before.term : 0;
  }

  /** Takes note that the log has stored or refused an entry. */
  settle({ index, term }: EntryId): void {
    if (this.#tail?.index === index && this.#tail.term === term) this.#tail = undefined;
  }

  /** Adds a durable entry. Returns false if it follows nothing in any branch. */
  add(entry: PlacedEntry, place: LogPlace): boolean {
    this.settle(entry);
    const isFitting = this.#branch.accepts(entry);
    const taking = this.#pending.filter(({ branch }) => branch?.accepts(entry));
    for (const { branch } of taking) branch?.add(entry, place);
    if (isFitting) {
      this.#branch.add(entry, place);
      this.#part(entry.index);
      return true;
    }
    const decided = taking.at(0);
    if (decided?.branch === undefined) return false;
    this.#branch = decided.branch;
    this.#pending = this.#pending.filter((pending) =>
      pending !== decided && (taking.includes(pending) || pending.base.index >= entry.index)
    );
    return true;
  }

  /**
   * Adds an entry that follows nothing, while the log is opened: the branch before it is forgotten.
   *
   * Entries that were replaced, or came between a base and its adoption, may have outlived the segments of
   * those that followed. Then some base covers the gap, or the log is not whole.
   */
  addBehindGap(entry: PlacedEntry, place: LogPlace): void {
    this.#pending = this.#pending.filter(({ branch }) => branch !== undefined);
    this.#branch = new LogBranch(baseNone, 0, true);
    this.#branch.add(entry, place);
  }

  /** Returns whether a base stands for all entries up to an index, pending or not. */
  isCovered(index: number): boolean {
    const { base, isInferred } = this.#branch;
    return (!isInferred && base.index >= index) ||
      this.#pending.some((pending) => pending.base.index >= index);
  }

  /**
   * Adds a durable hard state. Retention may write an older one anew while a newer one is on its way: terms
   * never fall and a vote is never taken back, so the older one is known, and ignored.
   */
  setHardState(hardState: HardState, segment: number): void {
    const { term, vote } = this.hardState ?? hardState;
    const isOlder = hardState.term < term ||
      (hardState.term === term && hardState.vote === 0 && vote !== 0);
    if (isOlder) return;
    this.hardState = hardState;
    this.hardStateSegment = segment;
  }

  /**
   * Adds a durable base record. It is pending until {@linkcode GroupLog.adoptBase}.
   *
   * @param options.isRunning False while the log is opened. In a running log, a record of the base in force
   * or of one before it brings nothing new.
   */
  addBase(base: LogBase, segment: number, options: { readonly isRunning: boolean }): void {
    if (options.isRunning && this.#isKnownBase(base)) {
      this.#branch.recordSegment = segment;
      this.#branch.recordIndex = base.index;
      return;
    }
    const passes = (branch: LogBranch) =>
      branch.isOpen || branch.termOf(base.index) === base.term ||
      (branch.base.index === base.index && branch.isBaseUnknown);
    let branch: LogBranch | undefined;
    if (!passes(this.#branch)) {
      const other = this.#pending.find((pending) => pending.branch && passes(pending.branch));
      branch = other?.branch?.fork(base, segment) ?? new LogBranch(base, segment);
    }
    this.#pending.push({ base, segment, branch });
  }

  /** Decides which base holds. See `NodeLog.adoptBase`. */
  adoptBase(machine: EntryId): void {
    let chosen: PendingBase | undefined;
    for (const pending of this.#pending) {
      const { index } = pending.base;
      if (index <= machine.index && index >= (chosen?.base.index ?? 0)) chosen = pending;
    }
    this.#pending = [];
    if (chosen === undefined) return this.#inferBase(machine);
    const { base, segment, branch } = chosen;
    // An entry may have decided for a higher one.
    if (base.index < this.base.index && !this.#branch.isInferred) return;
    if (branch === undefined) this.#branch.begin(base);
    else this.#branch = branch;
    this.#branch.recordSegment = segment;
    this.#branch.recordIndex = base.index;
  }

  /** Drops the entries up to `index`, inclusive, and moves the base there. */
  truncate(index: number): void {
    const branch = this.#branch;
    const through = Math.min(index, branch.last);
    if (through <= branch.base.index) return;
    const term = branch.termOf(through) ?? 0;
    branch.begin({ index: through, term, membership: branch.membershipAt(through) });
    this.#pending = this.#pending.filter(({ base }) => base.index > through);
  }

  /** The oldest segment with an entry held or a pending base; Infinity if there is none. */
  get segmentNeeded(): number {
    let needed = this.#branch.index.firstSegment;
    for (const { segment, branch } of this.#pending) {
      needed = Math.min(needed, segment, branch?.index.firstSegment ?? Infinity);
    }
    return needed;
  }

  /** Segment of the newest record that tells of the base; Infinity if there is nothing to tell. */
  get baseSegment(): number {
    return this.#isBaseKnown ? this.#branch.recordSegment : Infinity;
  }

  /** The base has moved up since that record. */
  get isBaseStale(): boolean {
    return this.#isBaseKnown && this.#branch.recordIndex !== this.base.index;
  }

  get #isBaseKnown(): boolean {
    const { base, isBaseUnknown, isInferred } = this.#branch;
    return !isBaseUnknown && !isInferred && (base.index > 0 || !isNobody(base.membership));
  }

  #isKnownBase({ index, term, membership }: LogBase): boolean {
    const { base, isOpen, isBaseUnknown } = this.#branch;
    if (isOpen || isBaseUnknown || base === baseNone) return false;
    return index < base.index ||
      (index === base.index && term === base.term && isSameMembership(membership, base.membership));
  }

  /** Gives each pending base that the branch in force has parted from, at an entry, a branch of its own. */
  #part(index: number): void {
    for (const pending of this.#pending) {
      const isPassed = pending.base.index >= this.base.index && pending.base.index < index;
      if (!isPassed) pending.branch ??= new LogBranch(pending.base, pending.segment);
    }
  }

  /** Takes the base from the machine, for a log of format 1, which has no base records. */
  #inferBase({ index, term }: EntryId): void {
    const branch = this.#branch;
    const isEmpty = branch.isOpen || (branch.index.count === 0 && branch.base === baseNone);
    const isNamed = isEmpty ? index > 0 : branch.isBaseUnknown && branch.base.index === index;
    if (isNamed && Number.isFinite(index)) branch.begin({ ...branch.base, index, term });
  }
}

export class GroupLogs extends Map<number, GroupLog> {
  readonly #segments: SegmentList;

  constructor(segments: SegmentList) {
    super();
    this.#segments = segments;
  }

  /** Returns a group, made if it is new. */
  of(groupId: number): GroupLog {
    return this.getOrInsertComputed(groupId, () => new GroupLog(groupId, this.#segments));
  }

  /**
   * Adds a durable record.
   *
   * @returns False for an entry that follows nothing in its group's log.
   */
  add(
    record: PlacedRecord,
    place: LogPlace,
    options: { readonly isRunning: boolean },
  ): boolean {
    if (record.kind === "beginning") return true;
    const { groupId } = record;
    if (record.kind === "removal") {
      this.delete(groupId);
      return true;
    }
    const group = this.of(groupId);
    if (record.kind === "hardState") {
      group.setHardState(record.hardState, place.fileNumber);
      return true;
    }
    this.#segments.get(place.fileNumber).groupIds.add(groupId);
    if (record.kind === "entry") return group.add(record, place);
    const { index, term, membership } = record;
    group.addBase({ index, term, membership }, place.fileNumber, options);
    return true;
  }
}

/** Returns the decrypted body of a frame; undefined if it is corrupt. */
function bodyAt(
  reader: FrameReader,
  position: number,
  cipher: FileCipher | undefined,
): Uint8Array | undefined {
  const frame = reader.frameAt(position);
  return frame && cipher ? cipher.decrypt(frame.body, position) : frame?.body;
}

function isNobody({ voters, learners }: Membership): boolean {
  return voters.length === 0 && learners.length === 0;
}
