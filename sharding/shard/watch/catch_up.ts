/**
 * Reads the commits that lagging watches have missed, from the change records, the index of expiries,
 * the drops of the catalog and the versions of the keys.
 *
 * After a restart a thousand clients may come back at once, each a little behind. So one **sweep** over
 * the records serves all of them: it starts at the oldest position, reads each record once and finds
 * the watches of each key in an index. A watch leaves the sweep with its piece. A new request joins the
 * sweep if its position is still ahead, or waits for the next one. When the sweep reaches the newest
 * commit, the remaining watches have caught up and become live in the same step, so they neither miss
 * the next commit nor see it twice.
 *
 * Two short waits keep watches in the same sweep. It pauses after it has handed out partial pieces, so that prompt
 * consumers rejoin it. And the next sweep does not start while requests keep arriving.
 *
 * A sweep lets other work run every two milliseconds, and while it waits for the disk. Watches with
 * very many events of one commit move to a second reader, where they take turns without delaying the others.
 *
 * Invariants:
 *
 *  1. A piece ends with a whole commit. What expires at the version of a commit counts as a part of it.
 *  2. No member of the sweep still needs a commit at or below `position`.
 *
 * @module
 */
import { buggify, type Clock, coverageMark, Slices } from "../../../storage/env/mod.ts";
import {
  type Drop,
  dropsOf,
  type Horizons,
  linkSpaces,
  ReadTask,
  type Upcoming,
  userSpace,
} from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import {
  type Change,
  ChangeKind,
  changesOf,
  type ChangeSpan,
  type SweptCommit,
} from "../model/change_record.ts";
import type { KeyRange } from "../api/database.ts";
import { ExpiryWalk } from "../model/expiry_index.ts";
import { toShardError } from "../model/failures.ts";
import { userKeyOf } from "../model/key_codec.ts";
import { PeekingCommits, type VersionedChange } from "../model/peeking_commits.ts";
import type { ReadStore } from "../model/replica_store.ts";
import { CommitBudget } from "./commit_budget.ts";
import { ChangeEvents, prefetchEvent, type SharedEvent } from "./event.ts";
import { type Watchers, WatchIndex } from "./key_index.ts";
import type { WatchOptions } from "./queue.ts";
import { Turns, type WatchClient } from "./turns.ts";

/** Dependencies of `CatchUp`. */
export interface CatchUpConfig {
  readonly store: Pick<ReadStore, "get" | "entry" | "cursor">;
  readonly replica: {
    /** The version of the last command applied. */
    readonly lastVersion: number;
    readonly horizons: Horizons;
  };
  readonly clock: Clock;
  readonly options: Pick<WatchOptions, "pieceEventCountMax" | "pieceSizeBytesMax">;
}

/** A request for the next piece of one watch. */
export interface CatchUpRequest extends WatchClient {
  readonly range: KeyRange;
  readonly within?: readonly KeyRange[];
  readonly withPrevious: boolean;
  readonly withConflicts?: boolean;
  /** The position: commits above it are wanted, and stay readable while `isWanted` is true. */
  readonly after: number;
  /** Returns false once the watch no longer waits for the piece. */
  isWanted(): boolean;
  /** Returns true when the watch wants a piece without events, as a sign of progress. */
  isProgressDue(): boolean;
  /** Takes note that nothing has happened to its keys up to a version, while it goes on waiting. */
  passed?(version: number): void;
  /** Is told that it has to wait for a turn at a large commit. */
  postponed?(): void;
  /** Takes the piece in the turn in which it was read. Either `take` or `fail` is called, once. */
  take(piece: CatchUpPiece): void;
  /** Takes the error: a `ShardError`, unless it is a bug. */
  fail(error: unknown): void;
}

/** The next commits of a watch. */
export interface CatchUpPiece {
  /** Events of whole commits, in order. */
  readonly events: readonly SharedEvent[];
  /** The new position: all commits up to it were read. */
  readonly through: number;
  /** Set if the piece ends at the newest commit. */
  readonly isNewest: boolean;
}

interface Member {
  readonly request: CatchUpRequest;
  readonly events: SharedEvent[];
  sizeBytes: number;
}

/** Time after which members of a sweep get the events found so far. */
const pieceMsMax = 50;
/** Requests that arrive within this time of each other belong to one burst. */
const burstGapMs = 10;
const turnCheckMs = 100;
const changesPerLook = 16;

/** Reads for all lagging watches of a hub. */
export class CatchUp {
  readonly #config: CatchUpConfig;
  readonly #slices: Slices;
  readonly #waiting = new Set<CatchUpRequest>();
  readonly #members = new Set<Member>();
  readonly #index = new WatchIndex<Member>();
  readonly #found: Watchers<Member>[] = [];
  readonly #touched = new Set<Member>();
  /** All commits up to it were read for every member. */
  #position = 0;
  /** Those of the tree, as of the commits that are being read. */
  #drops: readonly Drop[] = [];
  #budget = new CommitBudget(1);
  #sweepStartMs = 0;
  /** Set when members joined or left since `#skip` ran. */
  #hasChanged = false;
  #running: Promise<void> | undefined;
  /** The reader for large commits; undefined in that reader itself. */
  readonly #bulk: CatchUp | undefined;
  readonly #turns: Turns | undefined;

  constructor(config: CatchUpConfig, lane: "prompt" | "bulk" = "prompt") {
    this.#bulk = lane === "prompt" ? new CatchUp(config, "bulk") : undefined;
    this.#turns = lane === "bulk" ? new Turns(config.clock) : undefined;
    this.#config = config;
    this.#slices = new Slices(config.clock);
  }

  /** Adds a request. */
  want(request: CatchUpRequest): void {
    this.#waiting.add(request);
    this.#running ??= this.#run();
  }

  /** Resolves once no read is running. */
  async settled(): Promise<void> {
    await this.#running;
    await this.#bulk?.settled();
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    while (this.#waiting.size > 0) {
      await this.#giveWay();
      try {
        await this.#sweep();
      } catch (error) {
        for (const member of [...this.#members]) this.#fail(member, error);
      }
      if (this.#turns === undefined && this.#waiting.size > 1) await this.#awaitBurst();
    }
    this.#running = undefined;
  }

  /**
   * Waits until no more requests arrive, because etcd's clients resume their watches one after another. The wait is
   * at most as long as the last sweep, which is what it can save.
   */
  async #awaitBurst(): Promise<void> {
    const { clock } = this.#config;
    const startMs = clock.monotonicMs();
    const endMs = startMs + (startMs - this.#sweepStartMs);
    for (let count = 0; count < this.#waiting.size && clock.monotonicMs() + burstGapMs <= endMs;) {
      count = this.#waiting.size;
      await clock.sleep(burstGapMs);
      coverageMark("resuming watches wait for a shared scan");
    }
  }

  async #sweep(): Promise<void> {
    this.#position = -1;
    this.#sweepStartMs = this.#config.clock.monotonicMs();
    for (const request of this.#waiting) if (!request.isWanted()) this.#waiting.delete(request);
    this.#admit(this.#turns?.next([...this.#waiting], (request) => request));
    if (this.#members.size === 0 && this.#waiting.size > 0) {
      await this.#config.clock.sleep(turnCheckMs);
    }
    while (this.#members.size > 0) {
      this.#skip();
      const newest = this.#config.replica.lastVersion;
      if (this.#position >= newest) {
        for (const member of [...this.#members]) this.#handOver(member, true);
        return;
      }
      if (await this.#takeCommits(newest)) this.#position = newest;
    }
  }

  /** Reads the commits up to the newest one. @returns `false` if the sweep must go on elsewhere. */
  async #takeCommits(newest: number): Promise<boolean> {
    const { store, replica: { horizons } } = this.#config;
    // Older programs wrote change records for expiries. The horizon of their tree tells up to where.
    const after = Math.max(this.#position, horizons.expiryVersion);
    using task = new ReadTask();
    using expiries = new ExpiryWalk(store, { after, version: newest }, task);
    this.#drops = dropsOf(horizons);
    const span = { after: this.#position, through: newest };
    const commits = new PeekingCommits(
      commitsOf(store, { ...span, expiries, drops: this.#drops }, task),
    );
    for (const commit of commits) {
      if (commit === undefined) await task.pause();
      else if (commit.version > this.#position) {
        this.#budget = new CommitBudget(commit.changes.length);
        for (let slot = 0; slot < commit.changes.length && this.#members.size > 0; slot++) {
          if (slot > 0 && slot % changesPerLook === 0 && this.#slices.isOver) await this.#giveWay();
          this.#budget.accrue();
          const take = () => this.#takeChange(commit.changes[slot], commit.version);
          const waiting = task.lookup(take, this.#upcoming(commits, slot));
          if (waiting !== undefined) await waiting;
        }
        this.#finishCommit(commit.version);
      }
      if (buggify("watch_sweep_long") && !this.#isLong) await this.#config.clock.sleep(pieceMsMax);
      if (this.#slices.isOver) {
        await this.#giveWay();
        await this.#review();
      }
      if (this.#hasChanged && this.#skip()) return false;
    }
    return true;
  }

  /** Gives the event of a change to all its watches. It has no effect until all events are read. */
  #takeChange(change: Change, version: number): void {
    const members = this.#membersOf(change, version);
    if (members.length === 0) return;
    const { store } = this.#config;
    const events = new ChangeEvents(change, {
      store,
      version,
      drops: this.#drops,
      budget: this.#budget,
    });
    const failures: [Member, unknown][] = [];
    const found = members.map((member) => {
      try {
        return events.of(member.request);
      } catch (error) {
        if (!(toShardError(error) instanceof ShardError)) throw error;
        failures.push([member, error]);
        return undefined;
      }
    });
    const countMax = this.#bulk ? CommitBudget.limits.largeChangeCount : Infinity;
    let isOverBudget = false;
    members.forEach((member, slot) => {
      const event = found[slot];
      if (event === undefined) return;
      if (member.events.length >= countMax) return this.#postpone(member);
      if (!this.#budget.admits(member.events.length)) isOverBudget = true;
      member.events.push(event);
      member.sizeBytes += event.sizeBytes;
      this.#touched.add(member);
    });
    for (const [member, error] of failures) this.#fail(member, error);
    if (!isOverBudget) return;
    const evicted = this.#budget.evict(this.#touched, (member) => member.events.length);
    for (const member of evicted) this.#postpone(member);
  }

  #membersOf(change: Change, version: number): Member[] {
    this.#index.findFor(change, this.#found);
    const members: Member[] = [];
    for (const watchers of this.#found) {
      for (const member of watchers) {
        // The watch may have ended since the last turn, and its versions may be gone.
        if (version <= member.request.after || !member.request.isWanted()) continue;
        members.push(member);
      }
    }
    return members;
  }

  #upcoming(
    commits: PeekingCommits,
    slot: number,
  ): Upcoming<VersionedChange & { members: Member[] }> {
    return {
      items: () =>
        commits.upcoming(slot)
          .map((one) => ({ ...one, members: this.#membersOf(one.change, one.version) }))
          .filter(({ members }) => members.length > 0),
      read: (one) => {
        const withPrevious = one.members.some(({ request }) => request.withPrevious);
        prefetchEvent(one, { store: this.#config.store, withPrevious });
      },
    };
  }

  #finishCommit(version: number): void {
    this.#position = version;
    const { pieceEventCountMax, pieceSizeBytesMax } = this.#config.options;
    for (const member of this.#touched) {
      const isFull = member.events.length >= pieceEventCountMax ||
        member.sizeBytes >= pieceSizeBytesMax;
      if (isFull && this.#members.has(member)) this.#handOver(member, false);
    }
    this.#touched.clear();
  }

  get #isLong(): boolean {
    return this.#config.clock.monotonicMs() - this.#sweepStartMs >= pieceMsMax;
  }

  /** Hands out pieces that are due, and admits requests whose position is still ahead. */
  async #review(): Promise<void> {
    const memberCount = this.#members.size;
    const isLong = this.#isLong;
    for (const member of [...this.#members]) {
      const { request, events } = member;
      if (this.#position <= request.after) continue;
      const isDue = events.length > 0 ? isLong : request.isProgressDue();
      if (isDue) this.#handOver(member, false);
    }
    if (this.#turns !== undefined) return;
    const hasHandedOver = this.#members.size < memberCount;
    this.#admit();
    // Watches that rejoin prolong the sweep, which they must not do while others wait for the next one.
    if (!hasHandedOver || this.#waiting.size > 0) return;
    await this.#giveWay();
    coverageMark("watch rejoins its sweep", this.#waiting.size > 0);
    this.#admit();
  }

  #admit(requests: readonly CatchUpRequest[] = [...this.#waiting]): void {
    for (const request of requests) {
      if (request.after < this.#position) continue;
      this.#waiting.delete(request);
      if (!request.isWanted()) continue;
      const member: Member = { request, events: [], sizeBytes: 0 };
      this.#members.add(member);
      this.#index.add(request.range, member);
      this.#hasChanged = true;
    }
  }

  /** Moves the position to the oldest one of all members. @returns Whether it has moved. */
  #skip(): boolean {
    this.#hasChanged = false;
    let oldest = Infinity;
    for (const { request } of this.#members) oldest = Math.min(oldest, request.after);
    if (oldest <= this.#position) return false;
    if (oldest < Infinity) this.#position = oldest;
    return true;
  }

  #handOver(member: Member, isNewest: boolean): void {
    this.#leave(member);
    const { request, events } = member;
    if (!request.isWanted()) return;
    request.take({ events, through: Math.max(this.#position, request.after), isNewest });
  }

  /** Drops the events of a member, which reads them again in a later sweep. */
  #postpone(member: Member): void {
    this.#leave(member);
    member.request.postponed?.();
    (this.#bulk ?? this).want(member.request);
  }

  #fail(member: Member, error: unknown): void {
    this.#leave(member);
    if (member.request.isWanted()) member.request.fail(toShardError(error));
  }

  #leave(member: Member): void {
    this.#members.delete(member);
    this.#touched.delete(member);
    this.#index.delete(member.request.range, member);
    this.#hasChanged = true;
  }

  /** Lets other work run, then drops members that no longer wait. */
  async #giveWay(): Promise<void> {
    await this.#slices.pause();
    for (const member of [...this.#members]) {
      if (!member.request.isWanted()) this.#leave(member);
    }
  }
}

/** Yields what was changed, dropped and may have expired, in order of versions; undefined at a pause. */
export function* commitsOf(
  store: Pick<ReadStore, "cursor">,
  { after, through, expiries, drops }: ChangeSpan & {
    readonly expiries: ExpiryWalk;
    readonly drops: readonly Drop[];
  },
  task: ReadTask,
): Generator<SweptCommit | undefined, void, undefined> {
  const span = { after, through };
  // Opening the records before the first pause keeps both cursors on the same tree.
  for (const commit of withDrops(changesOf(store, span, task), drops, span)) {
    yield* expiries.ready();
    if (commit === undefined) {
      yield undefined;
      continue;
    }
    const { version, changes } = commit;
    while (expiries.due < version) {
      yield { version: expiries.due, changes: yield* expiries.takeInSteps() };
    }
    const expired = expiries.due === version ? yield* expiries.takeInSteps() : [];
    yield { version, changes: expired.length === 0 ? changes : [...expired, ...changes] };
  }
  yield* expiries.ready();
  while (expiries.due <= through) {
    yield { version: expiries.due, changes: yield* expiries.takeInSteps() };
  }
}

/** Yields the commits of the change records, and the drops of user keys between them. Each is a commit of its own. */
function* withDrops(
  commits: Iterable<SweptCommit | undefined>,
  drops: readonly Drop[],
  span: ChangeSpan,
): Generator<SweptCommit | undefined, void, undefined> {
  const dropped = drops
    .filter(({ prefix, version }) =>
      prefix[0] === userSpace && span.after < version && version <= span.through
    )
    .sort((left, right) => left.version - right.version)
    .map(({ prefix, version }) => ({
      version,
      changes: [{ key: userKeyOf(prefix), kind: ChangeKind.drop }],
    }));
  let place = 0;
  for (const commit of commits) {
    while (place < dropped.length && dropped[place].version < (commit?.version ?? 0)) {
      yield dropped[place++];
    }
    yield commit && forWatches(commit);
  }
  yield* dropped.slice(place);
}

/** Leaves out the entries of links, but for markers: each may be a conflict. */
function forWatches(commit: SweptCommit): SweptCommit {
  if (!commit.changes.some(({ kind }) => kind === ChangeKind.link)) return commit;
  const changes = commit.changes.filter(({ entry }) =>
    entry?.startsWith(linkSpaces.marker) ?? true
  );
  return { version: commit.version, changes: changes.map((one) => ({ ...one, isLinked: true })) };
}
