/**
 * The barriers of one link. A barrier passes once the peer has every write that this site had when the barrier began,
 * and, if it is a two-way barrier, once this site has every write that the peer had then.
 *
 * Only a head that the peer made after the barrier began is evidence, because the peer may have been rolled back since
 * an earlier one. So a barrier puts a new ID into the heads, and the peer echoes it with its position and its version
 * vectors. The direction is **drained** if the change log has nothing after that position which those vectors lack. The
 * peer makes the same test for the opposite direction, and reports the ID for which it has passed. None of this commits
 * anything or needs a page, so it also works on a paused link.
 *
 * A peer of release 0.6.0 echoes nothing. Its position must then pass a commit that follows the barrier, and ours must
 * pass the time on its clock. On an idle link, that takes one or two heartbeats.
 *
 * `tests/models/barrier/barrier.ts` is the model.
 *
 * @module
 */
import { type Clock, type Deadline, ignore, type Random } from "../../storage/env/mod.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { pause } from "../../sharding/shard/model/pause.ts";
import { rangesOf } from "./directory.ts";
import { type HeadOf, isFirstCopyEnding } from "./first_copy.ts";
import { pageBounds } from "./giver.ts";
import type { BarrierOutcome, BarrierRequest } from "./link_admin.ts";
import type { BarrierHead, Head } from "./message.ts";
import type { LinkReads } from "./reads.ts";
import type { Setbacks } from "./setbacks.ts";
import { versionEnd } from "./shape.ts";
import type { Definition, States, Status } from "./states.ts";

/** Dependencies of {@linkcode Barriers}. */
export interface BarriersConfig {
  readonly states: States;
  readonly reads: LinkReads;
  readonly setbacks: Setbacks;
  readonly clock: Clock;
  readonly random: Random;
  readonly headOf: HeadOf;
  /** Aborted when this node no longer runs the links. */
  readonly signal: AbortSignal;
}

/** The link whose barriers these are. */
export interface BarrierLink {
  readonly link: Definition;
  readonly status: Status;
  readonly heard: { readonly head: Head; readonly atMs: number } | undefined;
  advancePosition(): void;
}

/** A barrier that waits. */
interface Barrier {
  readonly id: number;
  readonly upTo: number;
  readonly startMs: number;
  hasMarker?: boolean;
  /** The time on the clock of a peer of release 0.6.0 that the own position must pass. */
  peerMicros?: number;
}

const pollMs = { min: 5, max: 250 };
/** The time that a stopped link has for an exchange of heads, if the barrier does not wait for it to run again. */
const stoppedMsMax = 3_500;
/** Allows for the transit of a head with a clock reading. */
const transitMicros = 500_000;
/** Most pages of known writes that one test skips. Beyond that, it waits for the peer's position to advance. */
const skippedPageCountMax = 16;

/** See the module. */
export class Barriers {
  readonly #peer: BarrierLink;
  readonly #config: BarriersConfig;
  /** The ID of the newest own barrier. IDs are consecutive from a random one, so no other leader uses them. */
  #lastId: number | undefined;
  #waitingCount = 0;
  /** The peer's barriers: the ID in its last head, the one that is being tested, and the last that has passed. */
  #seen: number | undefined;
  #tested: { readonly id: number; readonly upTo: number } | undefined;
  #drained: number | undefined;

  constructor(peer: BarrierLink, config: BarriersConfig) {
    this.#peer = peer;
    this.#config = config;
  }

  /** Changes whenever the peer needs a new head. */
  get news(): string {
    return [this.#id, this.#seen, this.#drained].join();
  }

  /** True while a barrier of this site waits. */
  get isWaiting(): boolean {
    return this.#waitingCount > 0;
  }

  /** Returns `Head.barriers`. */
  encode(): BarrierHead {
    const { states, headOf } = this.#config;
    const { link } = this.#peer;
    const id = this.#id;
    if (!this.#isIntact || (id ?? this.#seen) === undefined) return {};
    const knowledge = states.isLender(link) ? [] : states.knowledgeOf(link, versionEnd);
    // Whoever has waited for a first copy expects the site to serve it.
    const seen = isFirstCopyEnding(states, headOf) ? undefined : this.#seen;
    return { id, seen, drained: this.#drained, knowledge };
  }

  /** Tests the peer's barrier, if its head has one. The head must have passed the test for rollbacks. */
  async hear(head: Head): Promise<void> {
    const { states, reads } = this.#config;
    const id = this.#seen = this.#isCurrent(head) ? head.barriers?.id : undefined;
    if (id === undefined) this.#tested = undefined;
    if (id === undefined || id === this.#drained || this.#peer.link.direction === "in") return;
    const test = async (): Promise<void> => {
      // A newer barrier waits its turn, or a stream of them would keep all from passing.
      const tested = this.#tested ??= { id, upTo: await reads.present(states.soon) };
      if (!await this.#isDrained(head, { ...states.soon, upTo: tested.upTo })) return;
      if (this.#tested === tested) [this.#drained, this.#tested] = [tested.id, undefined];
    };
    await test().catch(ignore(ShardError));
  }

  /**
   * Runs a barrier until it passes, or until `endMs`.
   *
   * @param options.probe Exchanges heads at once, if this side can. Never rejects.
   * @throws {LinkError} `not_found` if the link is removed. @throws {ShardError}
   */
  async wait(
    request: BarrierRequest,
    { endMs, probe, ...deadline }: Deadline & { readonly endMs: number; probe(): Promise<void> },
  ): Promise<Pick<BarrierOutcome, "upTo" | "lagging">> {
    const { states, reads, clock, random, signal } = this.#config;
    const startMs = clock.monotonicMs();
    const upTo = Math.min(request.upTo ?? Infinity, await reads.present(deadline));
    const id = this.#lastId = (this.#lastId ?? reads.versionNow + random.below(2 ** 32) * 2 ** 18) +
      1;
    const barrier = { id, upTo, startMs };
    const isTwoWay = request.isTwoWay === true;
    let lagging = (["out", "in"] as const).filter((direction) =>
      (direction === "out" || isTwoWay) && [direction, "both"].includes(this.#peer.link.direction)
    );
    let probing: Promise<unknown> | undefined;
    this.#waitingCount++;
    states.wake();
    try {
      for (let delayMs = pollMs.min;; delayMs = Math.min(1.5 * delayMs, pollMs.max)) {
        states.checkWorking();
        const hasSent = !lagging.includes("out") || await this.#hasSent(barrier, deadline);
        const hasReceived = !lagging.includes("in") || this.#hasReceived(barrier);
        lagging = lagging.filter((direction) => direction === "out" ? !hasSent : !hasReceived);
        const nowMs = clock.monotonicMs();
        const isStopped = !["running", "copying"].includes(this.#peer.status.state);
        const givesUp = request.needsRunningLink && isStopped && nowMs - startMs >= stoppedMsMax;
        if (lagging.length === 0 || nowMs >= endMs || givesUp) return { upTo, lagging };
        probing ??= probe().then(() => probing = undefined);
        await pause(Math.min(delayMs, endMs - nowMs), { clock, signal });
      }
    } finally {
      this.#waitingCount--;
    }
  }

  async #hasSent(barrier: Barrier, deadline: Deadline): Promise<boolean> {
    const { states, reads } = this.#config;
    const { link } = this.#peer;
    const { id, upTo } = barrier;
    if (link.peer.id === 0) {
      // The peer has never agreed to the link, so it lacks whatever there is.
      const question = { ranges: rangesOf(link.prefixes), at: upTo, links: states.settings };
      const bounds = { keyCountMax: 1, sizeBytesMax: 1 };
      const found = await reads.records({ ...question, ...bounds }, deadline).catch(ifVacuumed);
      return found?.keys.length === 0;
    }
    const head = this.#headFor(barrier);
    if (head === undefined) return false;
    if (head.barriers !== undefined) {
      return this.#answers(head.barriers.seen, id) &&
        await this.#isDrained(head, { ...deadline, upTo });
    }
    if (head.position > upTo) return true;
    if (!barrier.hasMarker) await states.change(() => states.commit({ book: states.book }));
    barrier.hasMarker = true;
    return false;
  }

  #hasReceived(barrier: Barrier): boolean {
    const { link, heard } = this.#peer;
    if (link.peer.id === 0) return true;
    const head = this.#headFor(barrier);
    if (head === undefined || heard === undefined) return false;
    if (head.barriers !== undefined) return this.#answers(head.barriers.drained, barrier.id);
    barrier.peerMicros ??= head.clockMicros + transitMicros;
    return this.#config.states.placeOf(link).position > barrier.peerMicros;
  }

  /** Returns the last head, if it arrived during a barrier and both sites have all their commits. */
  #headFor({ startMs }: Barrier): Head | undefined {
    const { heard } = this.#peer;
    const isUsable = heard !== undefined && heard.atMs >= startMs && this.#isIntact &&
      this.#isCurrent(heard.head);
    return isUsable ? heard.head : undefined;
  }

  /** Tells whether the sender of a head needs no change up to a version. */
  async #isDrained(
    { position, barriers }: Head,
    { upTo, ...deadline }: Deadline & { readonly upTo: number },
  ): Promise<boolean> {
    const { states, reads } = this.#config;
    if (position === 0 || position >= upTo) return position > 0;
    const { prefixes } = this.#peer.link;
    const known = barriers?.knowledge ?? [];
    const question = { prefixes, links: states.settings, after: position, at: upTo, known };
    // The estimate is cheap, and right if it finds a key.
    const estimate = await reads.waiting(question, deadline).catch(ifVacuumed);
    if (estimate !== undefined && estimate.keyCount > 0) return false;
    for (let after = position, count = 0; count < skippedPageCountMax; count++) {
      const page = await reads.changes({ ...question, ...pageBounds, after }, deadline)
        .catch(ifVacuumed);
      if (page === undefined) break;
      if (page.keys.length > 0) return false;
      if (!page.hasMore) return true;
      after = page.version;
    }
    // The log cannot tell from this position, but the sender may know that a later one is right.
    this.#peer.advancePosition();
    return false;
  }

  /** Tells whether an ID is that of a barrier, or of a later one. */
  #answers(echoed: number | undefined, id: number): boolean {
    return echoed !== undefined && echoed >= id && echoed <= (this.#lastId ?? 0);
  }

  /** Tells whether a head names both ends as they are now, and its sender was not rolled back. */
  #isCurrent({ from, to, isSetBack }: Head): boolean {
    const { id, identity, peer } = this.#peer.link;
    return !isSetBack && to.id === id && to.identity === identity && from.id === peer.id &&
      from.identity === peer.identity;
  }

  /** The ID that the peer is to echo; undefined while no barrier waits. */
  get #id(): number | undefined {
    return this.isWaiting ? this.#lastId : undefined;
  }

  /** False after a restore, a rollback or a forced recovery of this site, until the link is resumed. */
  get #isIntact(): boolean {
    const { states, setbacks } = this.#config;
    return this.#peer.link.identity === states.identity && !setbacks.isSetBack &&
      !setbacks.isRecovered;
  }
}

/** Without the change log, only a full copy can tell what the peer lacks. */
function ifVacuumed(error: unknown): undefined {
  if (error instanceof ShardError && error.code === "version_vacuumed") return undefined;
  throw error;
}
