/**
 * Finds out that this cluster was **set back**: its folders were copied back, without a restore. It would tell its
 * peers that it knows the writes that it has lost, and they would delete them.
 *
 * Each head names commits of this cluster that its sender has taken. They must be in the log. If the log was let go
 * there, they must not lie above what the book allows to have been given.
 *
 * The only peer that knows of lost commits may be silent. So after a start of all nodes, nothing is given under the
 * old identity before all peers have spoken. If that takes too long, the cluster begins a new past at its last commit
 * before the start. That costs a copy, and is right whether it was set back or not.
 *
 * Commits of a clone, or of a cluster whose clock is behind, can have lower versions than the lost ones. So each page
 * names the last starts, and the peer echoes them. No commit is shared that follows a start which the peer lacks.
 *
 * A **recovery** after a lost majority may take commits from one shard and leave those of the others. No head shows
 * that, and no version divides what is lost from what is not. So the cluster begins a new past, copies from each peer
 * as if it knew no write, and gives nothing until then. After that it holds again all that it says it knows.
 * Two that wait only for each other give pages that remove nothing.
 *
 * Limits:
 * - A timeline started for a silent peer begins at the last commit 2 s before the start of the node
 *   that first runs the links. If other nodes committed earlier, writes that only the silent peer
 *   had can be lost.
 * - A node that leads before anything was sent since its own start, or whose clock is more than 2 s
 *   behind the last page, assumes a full restart. With a silent peer, that costs a new identity and
 *   a resynchronization.
 * - If a rolled-back cluster may have run concurrently with its lost commits, its clock is behind
 *   them or its log was gone when it started, the new timeline begins at its last page. A later
 *   write can then get two IDs and reappear after a delete. If the log went after the start, this
 *   concerns only writes from 2 s before the first start that followed the last page.
 * - A clone, or a rolled-back cluster whose clock is behind the lost commits, can lose the writes
 *   that it commits within 10 s of its last page, if it starts again or changes its leader. They pass
 *   for shared history unless an echo shows its first start. None does if no peer that speaks before
 *   the resume has a page of the lost history with `starts`, if the copied folders hold a start that
 *   followed their last page, or if the start was not noted: the clock was at most 2 s behind the last
 *   page, or was corrected before the links ran.
 * - A start in the copied folders passes for a later one once the lost history has noted 8 more.
 *   Writes between that start and the copy then get two IDs.
 *
 * @module
 */
import type { Clock, Random } from "../../storage/env/mod.ts";
import { type Head, startCountMax } from "./message.ts";
import type { LinkReads } from "./reads.ts";
import { type Book, type Definition, type States } from "./states.ts";

/** Dependencies of {@linkcode Setbacks}. */
export interface SetbacksConfig {
  readonly states: States;
  readonly reads: LinkReads;
  readonly clock: Clock;
  readonly random: Random;
  /** The monotonic time at which this node was opened. */
  readonly startedMs: number;
  /** Writes an event for operators. */
  tell(reason: string): void;
  /** Returns names for the recoveries of this cluster. A new one is there before its shard serves again. */
  recoveries(): readonly string[];
}

/** Time that all peers get to speak before one is given anything. */
const waitMs = 4_000;
/** Commits that come later than this behind the last page may be those of a cluster that was cut off. */
const ungivenMicrosMax = 10_000_000;
/** Nodes differ in their clocks and starts. A commit so close before a start may have come after that of another. */
const startMicros = 2_000_000;
/** A cluster with so many pasts begins none by itself: all clusters keep each identity for ever. */
const pastCountMax = 16;
const foundCountMax = 256;

/** See the module. */
export class Setbacks {
  readonly #config: SetbacksConfig;
  readonly #beganMs: number;
  readonly #beganMicros: number;
  /** The peers that have spoken, and the last commits that were found. */
  readonly #heard = new Set<string>();
  readonly #found = new Set<number>();
  #isStartNoted = false;

  constructor(config: SetbacksConfig) {
    this.#config = config;
    this.#beganMs = config.clock.monotonicMs();
    this.#beganMicros = config.reads.versionNow;
  }

  /** True until an operator begins a new past. */
  get isSetBack(): boolean {
    const { book, identity } = this.#config.states;
    return book.setBack?.identity === identity;
  }

  /** True from a recovery until its new past has begun. */
  get isRecovered(): boolean {
    const { states: { book: { recoveries: before }, identity }, recoveries } = this.#config;
    return before?.identity === identity && recoveries().some((one) => !before.names.includes(one));
  }

  /** The peers from which lost writes have yet to come back. */
  get awaited(): string[] {
    const { states } = this.#config;
    return states.book.links.filter((link) => states.isLender(link) && link.direction !== "out")
      .map(({ peer }) => peer.name);
  }

  /** In a change: begins a new past after a recovery. That pauses all links. @throws {ShardError} */
  async noteRecoveries(): Promise<void> {
    const { states, reads, recoveries } = this.#config;
    const names = recoveries();
    await this.#declareUnconfirmed();
    if (this.isRecovered) {
      const { links, lenders = [] } = states.book;
      const all = new Set([...lenders, ...links.map(({ peer }) => peer.name)]);
      await states.commit({ book: { ...states.book, lenders: [...all] } });
      await this.beginPast(await reads.present(states.soon));
    }
    const { book, identity } = states;
    if (book.recoveries?.identity === identity) return;
    await states.commit({ book: { ...book, recoveries: { identity, names } } });
  }

  /** In a change: commits a start of all nodes, unless this node has seen the cluster give. @throws {ShardError} */
  async noteStart(): Promise<void> {
    const { states, reads, clock, startedMs } = this.#config;
    if (this.#isStartNoted) return;
    const { book, book: { givenAt, links }, identity, settings: { pasts } } = states;
    const started = reads.versionNow - Math.ceil(1_000 * (clock.monotonicMs() - startedMs));
    // Versions stand still while the clock is behind them, so they do not show when the last page was sent.
    const mayBeStart = givenAt < started || givenAt > clock.wallMicros() + startMicros;
    // An earlier start stays: the commits since may hide lost ones.
    if (mayBeStart && !this.#start && links.some((link) => link.identity === identity)) {
      const last = await reads.lastCommit(started - startMicros, states.soon) ?? 0;
      const after = Math.max(last, givenAt, pasts[pasts.length - 1].after);
      const start = { identity, after, givenAt, at: started };
      const starts = [...book.starts ?? [], started].slice(-startCountMax);
      await states.commit({ book: { ...book, start, starts } });
    }
    this.#isStartNoted = true;
  }

  /** In a change: gives the own writes above a version a new identity. @throws {ShardError} */
  async beginPast(after: number, identity = this.#drawIdentity()): Promise<void> {
    const { states } = this.#config;
    await states.declare({ pasts: [...states.settings.pasts, { identity, after }] });
  }

  /** True once each peer that may know of lost commits has spoken, or need not be waited for any longer. */
  get hasWaited(): boolean {
    return this.#silent.length === 0 || (this.#isLate && this.missed.length === 0);
  }

  /** The peers that have had their time after a start of all nodes, and may have taken lost commits. */
  get missed(): string[] {
    if (!this.#isLate || this.#start === undefined) return [];
    return this.#silent.filter(({ direction }) => direction !== "in").map(({ peer }) => peer.name);
  }

  /** True if the cluster waits for the missed peers, however long they take. */
  get isOutOfPasts(): boolean {
    return this.#config.states.settings.pasts.length >= pastCountMax;
  }

  /** Begins a new past if peers are missed. To be called when another one asks for a page. @throws {ShardError} */
  async goOn(): Promise<void> {
    const { states, reads, tell } = this.#config;
    const isDue = () =>
      this.missed.length > 0 && !this.isOutOfPasts && !this.isSetBack && !this.isRecovered;
    if (!isDue()) return;
    await states.change(async () => {
      await this.noteRecoveries();
      const [start, missed] = [this.#start, this.missed];
      if (start === undefined || !isDue()) return;
      const { book, identity: former } = states;
      const identity = this.#drawIdentity();
      const links = book.links.map((link) =>
        link.identity === former ? { ...link, identity, heldAt: 0 } : link
      );
      const unconfirmed = [...book.unconfirmed ?? [], { identity, after: start.after, former }];
      const givenAt = Math.max(reads.versionNow, book.givenAt);
      // The book comes first: then the next node finishes it, and no link waits for an operator.
      await states.commit({ book: { ...book, links, unconfirmed, givenAt } });
      tell(
        `the links are resynchronizing: no contact with ${
          missed.join(", ")
        } since this cluster started`,
      );
      await this.noteRecoveries();
    });
  }

  /** Waits for no word of a peer whose link is new. */
  spare(name: string): void {
    this.#heard.add(name);
  }

  /** Commits that the cluster was set back, if a head shows it. @throws {ShardError} */
  async test(link: Definition, head: Head): Promise<void> {
    const { states } = this.#config;
    const { identity } = link;
    if (this.isRecovered || identity !== states.identity) return;
    if (this.isSetBack) return await this.#lowerSetBack(head);
    await this.#testUnconfirmed(head);
    const known = head.known.get(identity) ?? 0;
    const position = head.to.identity === identity ? head.position : 0;
    // Another cluster has gone on from these folders, and the peer has gone with it.
    let missing = head.former.includes(identity) ? known : undefined;
    if (!await this.#has(known, () => states.book)) missing = known;
    if (!await this.#has(position, () => states.find(link.peer.name))) missing = position;
    if (missing !== undefined) {
      const last = this.#beforeOwnStart(await this.#lastShared(link, missing), head);
      await states.change(async () => {
        if (this.isSetBack || identity !== states.identity) return;
        const after = Math.max(last, states.settings.pasts.at(-1)?.after ?? 0);
        await states.commit({ book: { ...states.book, setBack: { identity, after } } });
      });
    }
    if (head.to.identity === identity) this.#heard.add(link.peer.name);
  }

  /** The start of all nodes, while nothing has been given since. */
  get #start(): Book["start"] {
    const { book: { start, givenAt }, identity } = this.#config.states;
    return start?.identity === identity && start.givenAt === givenAt ? start : undefined;
  }

  get #silent(): Definition[] {
    const { states } = this.#config;
    return states.book.links.filter(({ peer, identity }) =>
      !this.#heard.has(peer.name) && peer.id > 0 && identity === states.identity
    );
  }

  get #isLate(): boolean {
    return this.#isStartNoted && this.#config.clock.monotonicMs() - this.#beganMs >= waitMs;
  }

  #drawIdentity(): number {
    const { random, reads } = this.#config;
    // Folders that were copied back must not draw the same again, whatever the seed.
    const low = (random.below(2 ** 32) + reads.versionNow) % 2 ** 32;
    return 1 + random.below(2 ** 16) * 2 ** 32 + low;
  }

  /** In a change: declares the past that the book has begun. */
  async #declareUnconfirmed(): Promise<void> {
    const { book, identity } = this.#config.states;
    const past = book.unconfirmed?.find(({ former }) => former === identity);
    if (past !== undefined) await this.beginPast(past.after, past.identity);
  }

  /** Tells once of a setback that a head shows after the new past has begun. Nothing is left to do then. */
  async #testUnconfirmed(head: Head): Promise<void> {
    const { states, tell } = this.#config;
    const met = [...head.former, head.to.identity];
    // The lost commits may have begun a past of their own.
    const hasLostPast = (former: number) =>
      met.includes(former) && met.slice(met.indexOf(former))
        .some((one) => !states.settings.pasts.some(({ identity }) => identity === one));
    const left = () =>
      states.book.unconfirmed?.filter(({ former, after }) =>
        (head.known.get(former) ?? 0) <= after && !hasLostPast(former)
      );
    const isShown = () => left()?.length !== states.book.unconfirmed?.length;
    if (!isShown()) return;
    await states.change(async () => {
      await this.#declareUnconfirmed();
      if (!isShown()) return;
      await states.commit({ book: { ...states.book, unconfirmed: left() } });
      tell(
        `this cluster was rolled back without a restore. ${head.from.name} knows of lost commits`,
      );
    });
  }

  /**
   * Returns the last commit that this cluster shares with the one that has made a missing commit. Too low a version
   * names a write twice. Too high a one would lose the writes of both below it.
   */
  async #lastShared(link: Definition, missing: number): Promise<number> {
    const { states, reads } = this.#config;
    const { givenAt } = states.book;
    const lastUpTo = async (version: number) =>
      await reads.lastCommit(version, states.soon) ?? this.#lastBeforeStop(version) ??
        Math.min(version, link.givenAt);
    const last = await lastUpTo(missing);
    // Else both may have run side by side, or this clock is behind.
    const isSuccessor = missing < this.#beganMicros && last - givenAt < ungivenMicrosMax;
    return isSuccessor ? last : await lastUpTo(Math.min(missing, givenAt));
  }

  /**
   * Lowers a commit to the last one before the start, if the history that a peer has followed lacks that start. The log
   * cannot tell: a start before the missing commit may also have been in the folders when they were copied.
   */
  #beforeOwnStart(last: number, { to, position, starts }: Head): number {
    const start = this.#start;
    if (start?.at === undefined || last < start.at) return last;
    // A page from before the start could not name it.
    const isLater = to.identity === start.identity && position > start.givenAt;
    return isLater && starts?.includes(start.at) === false ? Math.min(last, start.after) : last;
  }

  /** Applies the echo of a later head. The first one may have come from a peer that had the lost commits relayed. */
  async #lowerSetBack(head: Head): Promise<void> {
    const { states } = this.#config;
    const lowered = (): Book["setBack"] => {
      const { setBack } = states.book;
      if (setBack === undefined || !this.isSetBack) return undefined;
      const after = this.#beforeOwnStart(setBack.after, head);
      return after < setBack.after ? { ...setBack, after } : undefined;
    };
    if (lowered() === undefined) return;
    await states.change(async () => {
      const setBack = lowered();
      if (setBack !== undefined) await states.commit({ book: { ...states.book, setBack } });
    });
  }

  /** Returns the commit that was noted at the start, if the cluster was stopped at a version. That needs no log. */
  #lastBeforeStop(version: number): number | undefined {
    const start = this.#start;
    if (start?.at === undefined) return undefined;
    return start.after <= version && version < start.at ? start.after : undefined;
  }

  async #has(version: number, bound: () => { givenAt: number } | undefined): Promise<boolean> {
    const { states, reads } = this.#config;
    if (version === 0 || this.#found.has(version)) return true;
    let isFound = await reads.hasCommit(version, states.soon);
    if (isFound === undefined) {
      await states.change(() => states.load());
      isFound = version <= (bound()?.givenAt ?? Infinity);
    }
    if (this.#found.size >= foundCountMax) this.#found.clear();
    if (isFound) this.#found.add(version);
    return isFound;
  }
}
