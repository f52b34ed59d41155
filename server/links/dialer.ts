/**
 * The calls of a link, on the side that has the address of the other.
 *
 * ```
 * take:  ask ──▶   ◀── page         held there until there is a page
 * give:  page ──▶  ◀── next ask     held here until there is a page
 * ```
 *
 * Both loops go on while the link is paused or goes one way. So the called side always has a request that it can answer.
 *
 * @module
 */
import { ShardError } from "../../sharding/shard/model/errors.ts";
import { runCheck } from "./comparison.ts";
import { type LinkCaller, type LinkCheck, LinkError } from "./link_admin.ts";
import { type Body, decodeMessage, refusedBy } from "./message.ts";
import { holdMs, type Peer, type PeerConfig } from "./peer.ts";
import type { Definition } from "./states.ts";

/** Dependencies of a {@linkcode Dialer}. */
export interface DialerConfig extends PeerConfig {
  readonly caller: LinkCaller;
  /** Removes a link that the peer has removed. */
  forget(link: Definition): Promise<void>;
  /** Runs work whose failure is only logged. */
  background(work: Promise<unknown>): Promise<void>;
}

/** Time for an answer that is not held, and has no keys. */
export const probeMs = 3_000;

/** A small page waits so long behind the one before: it has more keys then. */
const paceMs = 50;
const retryMs = { min: 100, max: 2_000, refused: 30_000 };
const patienceMs = { min: 4_000, max: 64_000 };
/** A way that takes longer measures no clock, unless there is no better one. */
const wayMsMax = 200;
const measureMs = 30_000;

/** See the module. */
export class Dialer {
  readonly #peer: Peer;
  readonly #config: DialerConfig;
  readonly #signal: AbortSignal;
  #isInStep = false;
  #retry = { atMs: 0, pauseMs: retryMs.min };
  /** It grows while pages take longer. */
  #patienceMs = patienceMs.min;
  #checkedId: number | undefined;

  constructor(peer: Peer, config: DialerConfig, signal: AbortSignal) {
    this.#peer = peer;
    this.#config = config;
    this.#signal = signal;
  }

  /** Calls the peer, while the link has an address, until the signal is aborted. */
  async run(): Promise<void> {
    const peer = this.#peer;
    const { clock, states } = this.#config;
    let theirs: Body = {};
    const taking = this.#repeat(async () => {
      if (!this.#isInStep) return await this.probe().then(() => this.#isInStep);
      return await peer.carrying("from", async () => {
        const answer = await this.#call({ wish: "ask", ...await peer.ask() });
        return await peer.take(answer) && answer.page?.hasMore === true;
      });
    });
    const giving = this.#repeat(async () => {
      const asked = theirs;
      theirs = {};
      // A peer that has an address too fetches its pages by itself.
      if (!this.#isInStep || clock.monotonicMs() - peer.askedAtMs < 2 * holdMs) {
        return await states.nap(holdMs, this.#signal).then(() => false);
      }
      const bring = async () => {
        const body = asked.ask ? await peer.give(asked, peer.waiting(this.#signal)) : {};
        theirs = await this.#call({ wish: "bring", ...body });
        return body.page?.hasMore === true && theirs.ask !== undefined;
      };
      return await (asked.ask ? peer.carrying("to", bring) : bring());
    });
    await Promise.all([taking, giving]);
  }

  /** Exchanges heads at once. A failure shows in the state of the link. */
  async probe(): Promise<void> {
    const { states } = this.#config;
    const link = states.find(this.#peer.name);
    if (link?.address === undefined || link.identity !== states.identity) return;
    const { prefixes, direction, address: { url } } = link;
    const hello = { prefixes, direction: oppositeOf(direction), url };
    await this.#call(link.peer.id === 0 ? { hello } : {}).catch((error) => this.#fail(error));
  }

  /** Compares both sides. @throws {LinkError} @throws {ShardError} */
  check(isWanted: () => boolean): Promise<LinkCheck> {
    const { link, heard } = this.#peer;
    const withValues = this.#config.mark.version >= 20 && heard?.head.comparesValues === true;
    return runCheck(link, { ...this.#config, withValues }, (ask) => {
      if (isWanted()) return this.#call({ wish: "compare", ask });
      throw new ShardError("deadline_exceeded", "Cannot finish the check: it timed out");
    });
  }

  /** @param step Returns true if the next one is not to wait. */
  async #repeat(step: () => Promise<boolean>): Promise<void> {
    const { clock, states, background } = this.#config;
    const signal = this.#signal;
    while (!signal.aborted) {
      const link = states.find(this.#peer.name);
      const startMs = clock.monotonicMs();
      const isSilent = link?.address === undefined || link.identity !== states.identity;
      if (isSilent || startMs < this.#retry.atMs) {
        await states.nap(isSilent ? retryMs.refused : this.#retry.atMs - startMs, signal);
        continue;
      }
      let hasMore = false;
      await background(step().then((more) => hasMore = more, (error) => this.#fail(error)));
      while (!hasMore && !signal.aborted && clock.monotonicMs() < startMs + paceMs) {
        await states.nap(startMs + paceMs - clock.monotonicMs(), signal);
      }
    }
  }

  /** Returns the answer to a request; an empty one unless both ends are in step. */
  async #call(body: Body): Promise<Body> {
    const { caller, clock, reads, states, tokens, forget } = this.#config;
    const peer = this.#peer;
    const { link } = peer;
    const request = peer.encode(body);
    const spanMs = body.wish === undefined ? probeMs : holdMs + this.#patienceMs;
    const startMs = clock.monotonicMs();
    const options = { deadlineMs: startMs + spanMs, signal: this.#signal };
    const address = tokens.addressOf(link);
    const bytes = await caller.call(address ?? { url: "" }, request, options).finally(() => {
      const tookMs = clock.monotonicMs() - startMs;
      if (body.wish === undefined || tookMs < 0.9 * spanMs) return;
      this.#patienceMs = Math.min(2 * this.#patienceMs, patienceMs.max);
    });
    const endMs = clock.monotonicMs();
    const ownMicros = reads.versionNow;
    peer.counts.takenBytes += bytes.length;
    const { head, refusal, heldMs = 0, ...answer } = decodeMessage(bytes);
    if (head === undefined) {
      if (refusal?.reason === "removed") await forget(link);
      throw refusedBy(address, refusal);
    }
    const wayMs = Math.max(0, endMs - startMs - heldMs);
    const hasKeys = Boolean(body.keys?.length || answer.keys?.length);
    if (wayMs < patienceMs.min / 4 && (hasKeys || body.wish === undefined)) {
      this.#patienceMs = Math.max(this.#patienceMs / 1.25, patienceMs.min);
    }
    const isOld = endMs - (peer.clock?.measuredAtMs ?? -Infinity) > measureMs;
    const isGood = wayMs < wayMsMax || (isOld && body.wish !== "compare" && !hasKeys);
    if (isGood && head.from.name === peer.name) {
      const aheadMicros = Math.round(head.clockMicros + 500 * wayMs - ownMicros);
      if (Math.abs(aheadMicros) < 2 ** 51) peer.clock = { aheadMicros, measuredAtMs: endMs };
    }
    const isInStep = await peer.hear(head);
    if (isInStep !== this.#isInStep) states.wake();
    this.#isInStep = isInStep;
    this.#retry = { atMs: isInStep ? 0 : endMs + retryMs.min, pauseMs: this.#retry.pauseMs };
    if (body.wish !== undefined) this.#retry.pauseMs = retryMs.min;
    if (isInStep && head.checkId !== undefined) this.#checkFor(head.checkId);
    if (!isInStep && body.wish === "compare") {
      throw new LinkError("unreachable", `Cannot compare: the link to ${peer.name} is restarting`);
    }
    return isInStep ? answer : {};
  }

  /** Runs a check that the peer waits for. */
  #checkFor(id: number): void {
    if (id === this.#checkedId) return;
    this.#checkedId = id;
    this.#config.background(
      this.check(() => this.#peer.heard?.head.checkId === id)
        .then((outcome) => this.#call({ checked: { ...outcome, id } }))
        .catch((error) => {
          if (this.#checkedId === id) this.#checkedId = undefined;
          throw error;
        }),
    );
  }

  /** Notes a failure, and when to try again. Throws it again if it is not one of the peer. */
  #fail(error: unknown): void {
    const peer = this.#peer;
    const sinceMs = this.#config.clock.monotonicMs();
    const { pauseMs } = this.#retry;
    this.#retry = { atMs: sinceMs + pauseMs, pauseMs: Math.min(2 * pauseMs, retryMs.max) };
    if (!(error instanceof LinkError) || error.code === "not_found") throw error;
    this.#isInStep = false;
    const { code, message: detail } = error;
    if (code === "invalid") peer.drop(error);
    const reason = code === "invalid" ? "bad_message" : error.reason ?? code;
    const isRefused = code === "denied" || code === "refused";
    const state = reason === "peer_restored" ? "paused" : isRefused ? "refused" : "down";
    if (state === "refused") this.#retry.atMs = sinceMs + retryMs.refused;
    peer.failure = { state, reason, detail, sinceMs: peer.failure?.sinceMs ?? sinceMs };
  }
}

/** Returns a direction as the other side sees it. */
export function oppositeOf(direction: Definition["direction"]): Definition["direction"] {
  return direction === "both" ? "both" : direction === "in" ? "out" : "in";
}
