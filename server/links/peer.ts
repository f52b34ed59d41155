/**
 * One link at work: the heads of its messages, the answers to its peer, and its state.
 *
 * Invariant: nothing is given or taken for a message before its head has been found to name both ends as they are,
 * and only commits that this cluster has.
 *
 * @module
 */
import { crc32 } from "node:zlib";
import type { Clock } from "../../storage/env/mod.ts";
import { type ElectionSetting, electionWaitMs } from "../../consensus/definitions.ts";
import { Barriers, type BarriersConfig } from "./barriers.ts";
import {
  type Capability,
  exactIdentities,
  haltDetail,
  identitiesAmong,
  lackedBy,
  messageVersion,
  neededBy,
  withoutOriginDetails,
} from "./capabilities.ts";
import { answerCheck } from "./comparison.ts";
import { joinedRows, rangesOf, refusal } from "./directory.ts";
import { copyStatesOf } from "./first_copy.ts";
import { Giver, type GiverConfig, idleMs, type Wait } from "./giver.ts";
import { within } from "./knowledge.ts";
import { type LinkCheck, LinkError, type LinkView } from "./link_admin.ts";
import type { LinkTokens } from "./link_tokens.ts";
import {
  type Ask,
  type Body,
  encodeMessage,
  type Head,
  type Message,
  withoutToken,
} from "./message.ts";
import { mergesExpiries, settleMergeRules } from "./merge_rules.ts";
import { rootsAcceptingTags, rootsAmong, settleTags, type TagsConfig } from "./session_tags.ts";
import type { Setbacks } from "./setbacks.ts";
import { jsonOf, versionEnd } from "./shape.ts";
import { type Definition, pairOf, type Status } from "./states.ts";
import { Taker, type TakerConfig, withMets } from "./taker.ts";

/** Dependencies of a {@linkcode Peer}. */
export interface PeerConfig
  extends BarriersConfig, GiverConfig, TakerConfig, TagsConfig, ElectionSetting {
  readonly clock: Clock;
  readonly setbacks: Setbacks;
  readonly tokens: LinkTokens;
  /** Brings the book, the directory and the settings up to date. */
  settle(): Promise<void>;
  /** Writes an event for operators. */
  tell(kind: "link" | "clock_skew", reason: string): void;
}

/** The longest time for which a request is held. */
export const holdMs = 3_000;

/**
 * The longest hold while a barrier or a check waits for the peer. One head is not enough to announce it, because an
 * older head can arrive later and replace it.
 */
const repeatMs = 250;
/** A peer that calls is down if it has been silent for so long. */
const silentMs = 10_000;
/** A failure shows after this time, or after that of an election. The peer is assumed to have the same timeout. */
const graceMs = 2_000;
/** Pages that fail for so long show in the state, until one passes or none has been tried for `forgetMs`. */
const stuckMs = 5_000;
const forgetMs = 90_000;
const tellMs = 60_000;

/** See the module. */
export class Peer {
  readonly name: string;
  readonly barriers: Barriers;
  readonly counts = { sentKeys: 0, sentBytes: 0, takenKeys: 0, takenBytes: 0, badMessages: 0 };
  /** The peer's clock less ours, and the time at which this side has measured it. */
  clock: { readonly aheadMicros: number; readonly measuredAtMs: number } | undefined;
  /** Set until the next head, if a call has failed. */
  failure: (Status & { readonly sinceMs: number }) | undefined;
  /** The last head, and the last request for a page. */
  heard: { readonly head: Head; readonly atMs: number } | undefined;
  askedAtMs = -Infinity;
  /** The check that this side waits for. */
  wanted: { readonly id: number; outcome?: LinkCheck } | undefined;
  readonly #config: PeerConfig;
  readonly #beganMs: number;
  readonly #failing = new Map<string, { sinceMs: number; atMs: number; detail: string }>();
  #sides: { readonly pair: string; readonly giver: Giver; readonly taker: Taker } | undefined;
  /** The capability for which the next page waits. */
  #awaited: Capability | undefined;
  /** The `#news` of the last head that was sent. */
  #announced: string | undefined;
  #metsAtMs = -Infinity;
  #toldAtMs = -Infinity;

  constructor(name: string, config: PeerConfig) {
    this.name = name;
    this.#config = config;
    this.barriers = new Barriers(this, config);
    this.#beganMs = config.clock.monotonicMs();
  }

  /** @throws {LinkError} `not_found` once it is removed. */
  get link(): Definition {
    const link = this.#config.states.find(this.name);
    if (link === undefined) throw new LinkError("not_found", `No link is named ${this.name}`);
    return link;
  }

  /** Returns the bytes of a message to the peer. */
  encode(body: Body, { isEmpty }: Pick<Head, "isEmpty"> = {}): Uint8Array {
    const { states, reads, setbacks, clock, mark, headOf } = this.#config;
    const { link } = this;
    const { id, identity, peer, former, terms } = link;
    const known = new Map<number, number>();
    for (const { seen } of states.taken.knowledge) {
      for (const one of [peer.identity, ...former]) {
        if ((seen.get(one) ?? 0) > (known.get(one) ?? 0)) known.set(one, seen.get(one) ?? 0);
      }
    }
    const { rows } = states;
    const digest = this.#digest;
    const isMeasured = clock.monotonicMs() - (this.clock?.measuredAtMs ?? -Infinity) < 2 * holdMs;
    const head: Head = {
      version: messageVersion,
      from: { name: rows[0].name, root: rows[0].root, identity, id },
      ...{ to: peer, former, known, terms, digest, checkId: this.wanted?.id },
      position: states.placeOf(link).position,
      starts: states.startsOf(link),
      isSetBack: setbacks.isSetBack,
      stuck: this.#haltDetail ?? this.#stuck,
      clockMicros: reads.versionNow,
      aheadMicros: isMeasured ? this.clock?.aheadMicros : undefined,
      rows: this.heard?.head.digest === digest && !body.hello ? undefined : rows,
      exact: exactIdentities(states),
      acceptTags: rootsAcceptingTags(states, this.#config),
      barriers: this.barriers.encode(),
      copyStates: copyStatesOf(states, headOf),
      comparesValues: mark.version >= 20,
      isEmpty,
    };
    this.#announced = this.#news;
    const bytes = encodeMessage({ ...body, head });
    if (body.page?.position === undefined) this.counts.sentKeys += body.keys?.length ?? 0;
    this.counts.sentBytes += bytes.length;
    return bytes;
  }

  /** Takes the head of a message. Returns true if both ends are in step. @throws {LinkError} @throws {ShardError} */
  async hear(head: Head): Promise<boolean> {
    const { states, clock, setbacks, settle } = this.#config;
    const { from, to } = head;
    const { peer, former } = this.link;
    if (from.name !== this.name || (peer.root > 0 && from.root !== peer.root)) {
      throw refusal("name_taken", `another cluster was linked as ${this.name}`);
    }
    const isFormer = former.includes(from.identity) ||
      (from.identity === peer.identity && from.id < peer.id);
    if (isFormer) return false;
    if (head.aheadMicros !== undefined) {
      this.clock = { measuredAtMs: -Infinity, ...this.clock, aheadMicros: -head.aheadMicros };
    }
    if (Object.keys(this.#learnt(head)).length > 0) {
      await states.change(async () => {
        const next = this.#learnt(head);
        if (Object.keys(next).length > 0) await states.commit(next);
        await settleTags(states, this.#config);
        await settleMergeRules(states, this.#config);
      });
    }
    await setbacks.test(this.link, head);
    await this.barriers.hear(head);
    const before = jsonOf([this.status, this.heard?.head.checkId]);
    this.heard = { head, atMs: clock.monotonicMs() };
    this.failure = undefined;
    if (jsonOf([this.status, head.checkId]) !== before) states.wake();
    // From its first answer on, ranks go by the clock that both agree on.
    if (this.clock !== undefined && this.link.aheadMicros === undefined) await settle();
    const { id, identity, peer: now } = this.link;
    return to.id === id && to.identity === identity && now.id === from.id &&
      now.identity === from.identity;
  }

  /** Answers a request. @throws {LinkError} @throws {ShardError} */
  async answer(message: Message & { readonly head: Head }, signal: AbortSignal): Promise<Body> {
    const { head, wish, ask, checked } = message;
    if (!await this.hear(head)) return {};
    if (checked !== undefined && checked.id === this.wanted?.id) {
      const { id: _, ...outcome } = checked;
      this.wanted.outcome = outcome;
      this.#config.states.wake();
    }
    const isBehind = jsonOf(head.terms) !== jsonOf(this.link.terms);
    const wait = this.waiting(signal, isBehind ? 0 : holdMs);
    if (wish === "compare") {
      const withValues = ask?.withValues === true && this.#config.mark.version >= 20;
      return ask ? await answerCheck(this.link, ask, { ...this.#config, withValues }) : {};
    }
    if (wish === "ask") {
      this.askedAtMs = this.#config.clock.monotonicMs();
      return await this.give(message, wait);
    }
    if (wish !== "bring") return {};
    await this.take(message);
    const next = await this.ask();
    if (next.ask === undefined) { while (await wait(holdMs)); }
    return next;
  }

  /** Returns a wait that ends after a time, or once the peer has to be told something. */
  waiting(signal: AbortSignal, spanMs = holdMs): Wait {
    const { states, clock, setbacks } = this.#config;
    const startMs = clock.monotonicMs();
    const leftMs = () => {
      const awaitsPeer = this.wanted !== undefined || this.barriers.isWaiting;
      return startMs + (awaitsPeer ? Math.min(spanMs, repeatMs) : spanMs) - clock.monotonicMs();
    };
    const tidings = () => {
      const link = states.find(this.name);
      return link && [pairOf(link), link.terms.turn, link.terms.by, this.#isHalted]
        .concat(setbacks.isSetBack).join();
    };
    const before = tidings();
    const isOpen = () =>
      !signal.aborted && !states.isEnded && leftMs() > 0 && tidings() === before &&
      this.#news === this.#announced;
    return async (delayMs) => {
      if (isOpen()) await states.nap(Math.min(delayMs, leftMs()), signal);
      return isOpen();
    };
  }

  /** Returns the next ask; none if this side takes nothing now. @throws {ShardError} */
  async ask(): Promise<Body> {
    const { states, clock } = this.#config;
    const { link } = this;
    if (link.direction === "out" || this.#isHalted) return {};
    const ask = await this.#current.taker.ask(link);
    // No page goes this way that could tell it.
    if (link.direction === "both" || clock.monotonicMs() - this.#metsAtMs < idleMs) return { ask };
    this.#metsAtMs = clock.monotonicMs();
    const own = { identity: link.identity, knowledge: states.knowledgeOf(link, versionEnd) };
    return { ask, mets: [...states.directory.mets, own] };
  }

  /** Returns the page for an ask; none if the wait ends before. @throws {LinkError} @throws {ShardError} */
  async give({ ask, mets }: Body, wait: Wait): Promise<Body> {
    const { states, setbacks } = this.#config;
    const pair = pairOf(this.link);
    if (mets !== undefined && this.link.direction === "out") {
      await states.change(async () => {
        const directory = withMets(states, this.link, mets);
        if (jsonOf(directory) !== jsonOf(states.directory)) await states.commit({ directory });
      });
    }
    const lacked = ask && this.heard ? lackedBy(this.heard.head, ask) : [];
    if (ask && !lacked.some((one) => one === this.#awaited)) this.#awaited = undefined;
    const mayGive = (ask?: Ask): ask is Ask =>
      ask !== undefined && this.link.direction !== "in" && !this.#isHalted &&
      this.#awaited === undefined &&
      pairOf(this.link) === pair &&
      // Two that were both recovered must not wait for each other.
      setbacks.awaited.every((name) => name === this.name && ask.knowledge.length === 0);
    while (!mayGive(ask) || !setbacks.hasWaited) {
      if (mayGive(ask)) await setbacks.goOn();
      if (!await wait(mayGive(ask) ? 50 : holdMs)) return {};
    }
    const body = await this.#current.giver.give(this.link, ask, wait);
    this.#awaited ??= neededBy(body.keys ?? [], lacked);
    if (!mayGive(ask)) return {};
    const isPrevious = body.keys && this.heard && !mergesExpiries(this.heard.head);
    return isPrevious ? { ...body, keys: body.keys.map(withoutOriginDetails) } : body;
  }

  /** Takes the page of a message, if it has one that fits. @throws {LinkError} @throws {ShardError} */
  async take({ page, ...body }: Body): Promise<boolean> {
    const { link } = this;
    if (page === undefined || link.direction === "out" || this.#isHalted) return false;
    const { states, settle, mark } = this.#config;
    // Heads announce the rules of version 20 at once, so the page may already need them.
    if (mark.version >= 20 && states.settings.mergeRules === undefined) {
      await states.change(() => settleMergeRules(states, this.#config));
    }
    const isTaken = await this.#current.taker.take(link, { ...body, page }).catch((error) => {
      if (error?.code === "request_too_large") this.drop(error);
      throw error;
    });
    if (isTaken) this.counts.takenKeys += body.keys?.length ?? 0;
    const mayEndFirstCopy = isTaken && page.end === undefined && states.settings.firstCopyFrom;
    if (mayEndFirstCopy) await settle();
    return isTaken;
  }

  /** Runs the way of one page, and notes if it fails: heads may still pass. */
  async carrying(way: "from" | "to", carry: () => Promise<boolean>): Promise<boolean> {
    try {
      const hasMore = await carry();
      this.#failing.delete(way);
      return hasMore;
    } catch (error) {
      const atMs = this.#config.clock.monotonicMs();
      const own = this.#config.states.links?.name;
      const [giver, taker] = way === "to" ? [own, this.name] : [this.name, own];
      const detail = `Replication from ${giver} to ${taker} is failing. ${(error as Error).message}`
        .replace(/[^ -~]/g, "?").slice(0, 1_024);
      this.#failing.set(way, { sinceMs: atMs, ...this.#failing.get(way), atMs, detail });
      throw error;
    }
  }

  /** Counts a message that was dropped, and tells of it once a minute. */
  drop(error: Error): void {
    const { clock, tell } = this.#config;
    this.counts.badMessages++;
    if (clock.monotonicMs() - this.#toldAtMs < tellMs) return;
    this.#toldAtMs = clock.monotonicMs();
    tell("link", `a message of the link to ${this.name} was dropped. ${error.message}`);
  }

  /** The state as it is now. */
  get status(): Status {
    const { states, setbacks, clock } = this.#config;
    const { link, name, failure, heard } = this;
    const nowMs = clock.monotonicMs();
    if (setbacks.isRecovered || (link.identity !== states.identity && states.isLender(link))) {
      const detail = `This cluster was recovered, and ${name} may hold writes that it has lost. ` +
        (link.direction === "out"
          ? "Remove the link. Add it as a two-way link to recover them, or as a one-way link to discard them"
          : "Resume the link to recover them");
      return { state: "paused", reason: "recovered", detail };
    }
    if (link.identity !== states.identity) {
      const detail = "This cluster was restored. Resume the link to copy both ways";
      return { state: "paused", reason: "restored", detail };
    }
    if (setbacks.isSetBack || heard?.head.isSetBack) {
      const who = setbacks.isSetBack ? states.settings.name : name;
      const detail = `${who} was rolled back without a restore. Resume the link on ${who}`;
      return { state: "refused", reason: "peer_rolled_back", detail };
    }
    if (link.terms.isPaused) {
      return { state: "paused", reason: "operator", detail: `It was paused on ${link.terms.by}` };
    }
    const isHeard = heard !== undefined && nowMs - heard.atMs < silentMs;
    const isCalled = nowMs - this.askedAtMs < silentMs;
    if (failure !== undefined && !isCalled) {
      const { sinceMs, ...status } = failure;
      if (
        status.state !== "down" || link.peer.id === 0 ||
        nowMs - sinceMs >= electionWaitMs(this.#config, graceMs)
      ) {
        return status;
      }
    }
    if (!isHeard && nowMs - this.#beganMs >= silentMs && (link.address === undefined || !heard)) {
      return { state: "down", reason: "silent", detail: `No contact with ${name}` };
    }
    // The node that has worked before knew more.
    const isOver = link.status.state === "paused" && link.status.reason !== "peer_restored";
    if (heard === undefined && !isOver) return link.status;
    const detail = this.#haltDetail;
    if (detail !== undefined) return { state: "down", reason: "peer_outdated", detail };
    const stuck = this.#stuck ?? heard?.head.stuck;
    if (stuck !== undefined) {
      return {
        state: "down",
        reason: "pages_fail",
        detail: withoutToken(stuck, this.#config.tokens.addressOf(link)),
      };
    }
    if (setbacks.isOutOfPasts && setbacks.missed.length > 0 && link.direction !== "in") {
      const detail = `Sending is suspended until ${
        setbacks.missed.join(", ")
      } reconnects or is removed`;
      return { state: "down", reason: "start_unconfirmed", detail };
    }
    if (setbacks.awaited.length > 0) {
      const detail = `Sending is suspended until the copy from ${
        setbacks.awaited.join(", ")
      } completes`;
      return { state: "copying", reason: "recovered", detail };
    }
    return { state: this.copies.length > 0 ? "copying" : "running" };
  }

  /** The directions that copy. */
  get copies(): LinkView["copies"] {
    const { link, heard } = this;
    const { giver, taker } = this.#current;
    const isIn = link.direction !== "out" && this.#config.states.placeOf(link).position === 0;
    const isOut = link.direction !== "in" && (heard ? this.#position === 0 : link.heldAt === 0);
    return [
      ...isIn ? [{ direction: "in", part: taker.permille / 1_000 }] as const : [],
      ...isOut ? [{ direction: "out", part: giver.permille / 1_000 }] as const : [],
    ];
  }

  /** Returns the link as operators see it. @throws {ShardError} */
  async view(options: { readonly deadlineMs: number }): Promise<LinkView> {
    const { states, reads, setbacks } = this.#config;
    const { link, name, copies, status: { state, reason, detail } } = this;
    const { prefixes, direction, peer } = link;
    const { asked, clearThrough } = this.#current.giver;
    const isCopy = copies.some((copy) => copy.direction === "out");
    const after = Math.max(this.#position, isCopy ? 0 : clearThrough, link.heldAt) || link.id;
    const met = states.directory.mets.find(({ identity }) => identity === peer.identity);
    const known = (asked?.knowledge ?? met?.knowledge ?? []).map((range) => (
      { ...range, seen: new Map([...range.seen, [peer.identity, versionEnd]]) }
    ));
    const at = await reads.present(options);
    const question = { prefixes, after: Math.min(after, at), at, known, links: states.settings };
    const leftToCopy = async (start?: string) => {
      const ranges = within(rangesOf(prefixes), [{ start }]);
      return { ...await reads.size({ ranges, at }, options), oldest: after };
    };
    const waiting = direction === "in"
      ? undefined
      : isCopy
      ? await leftToCopy(asked?.position === 0 ? asked.piece?.start : undefined)
      : await reads.waiting(question, options).catch((error) => {
        if (error?.code !== "version_vacuumed") throw error;
        return leftToCopy();
      });
    const oldest = waiting?.oldest;
    const isIntact = link.identity === states.identity && !setbacks.isRecovered;
    const receivedUpTo = isIntact ? states.placeOf(link).position : 0;
    const isStored = link.status.state === state && link.status.reason === reason;
    return {
      ...{ name, url: link.address?.url, prefixes, direction, state, reason, detail, copies },
      ...link.address?.ca && { ca: link.address.ca },
      ...receivedUpTo > 0 && { receivedUpTo },
      ...states.settings.firstCopyFrom?.includes(name) && { isFirstCopy: true },
      rateBytes: link.terms.rateBytes,
      sinceMicros: isStored ? link.status.sinceMicros : reads.versionNow,
      lagMicros: oldest === undefined ? 0 : Math.max(1, reads.versionNow - oldest),
      waitingKeyCount: waiting?.keyCount ?? 0,
      waitingBytes: waiting?.sizeBytes ?? 0,
      clockAheadMicros: this.clock?.aheadMicros ?? link.aheadMicros,
      conflictCount: await reads.lostCount(prefixes, options),
      ...link.differingCount !== undefined && { differingCount: link.differingCount },
      counts: { ...this.counts },
    };
  }

  /** Lets the next page go at once. */
  forgetRate(): void {
    this.#current.giver.freeAtMs = 0;
  }

  /** Advances the peer's position without waiting for the next heartbeat. */
  advancePosition(): void {
    this.#current.giver.expedite();
  }

  /** The peer's position in this log. */
  get #position(): number {
    const { to, position } = this.heard?.head ?? {};
    const { id, identity } = this.link;
    return to?.id === id && to.identity === identity ? position ?? 0 : 0;
  }

  /** The parts of a head that a check or a barrier waits for. No message is held while they are unsent. */
  get #news(): string {
    return `${this.wanted?.id} ${this.barriers.news}`;
  }

  get #isHalted(): boolean {
    const { states, setbacks } = this.#config;
    const { identity, terms } = this.link;
    return terms.isPaused || identity !== states.identity || setbacks.isSetBack ||
      setbacks.isRecovered || this.heard?.head.isSetBack === true;
  }

  get #haltDetail(): string | undefined {
    return this.#awaited && haltDetail(this.name, this.#awaited);
  }

  /** The last error of a direction that keeps failing. */
  get #stuck(): string | undefined {
    const nowMs = this.#config.clock.monotonicMs();
    return [...this.#failing.values()].find(({ sinceMs, atMs }) =>
      atMs - sinceMs >= electionWaitMs(this.#config, stuckMs) && nowMs - atMs < forgetMs
    )?.detail;
  }

  get #current(): { readonly giver: Giver; readonly taker: Taker } {
    const pair = pairOf(this.link);
    if (this.#sides?.pair !== pair) {
      this.#sides = { pair, giver: new Giver(this.#config), taker: new Taker(this.#config) };
    }
    return this.#sides;
  }

  get #digest(): number {
    const { rows } = this.#config.states;
    return crc32(rows.map(({ name, identity, stamp }) => [name, identity, stamp]).sort().join());
  }

  /** Returns the states that a head changes. */
  #learnt(
    { from, to, terms, rows: theirs, exact: announced = [], acceptTags: roots = [] }: Head,
  ): Parameters<PeerConfig["states"]["commit"]>[0] {
    const { states } = this.#config;
    const { link } = this;
    const { peer, former, terms: own } = link;
    if (former.includes(from.identity)) return {};
    const isOther = from.identity !== peer.identity;
    const isLater = terms.turn > own.turn || (terms.turn === own.turn && terms.by > own.by);
    // An add was repeated: this side has kept the first attempt, and the peer the second.
    const isRepeated = to.identity === link.identity && to.id > link.id;
    const next = {
      ...link,
      ...isRepeated && { id: to.id },
      ...(isOther || from.id > peer.id) && { peer: from },
      ...isOther && peer.identity > 0 && { former: [...former, peer.identity].slice(-64) },
      ...isLater && { terms },
    };
    if (isLater) this.forgetRate();
    const { directory } = states;
    const rows = theirs
      ? joinedRows(states.rows[0], [...theirs, ...directory.rows.slice(1)])
      : directory.rows;
    const exact = identitiesAmong(rows, [...directory.exact ?? [], ...announced]);
    const acceptTags = rootsAmong(rows, [...directory.acceptTags ?? [], ...roots]);
    const isNew = exact.some((one) => !directory.exact?.includes(one)) ||
      acceptTags.some((one) => !directory.acceptTags?.includes(one)) ||
      (theirs !== undefined && jsonOf(rows) !== jsonOf(directory.rows));
    return {
      ...(next.peer !== peer || isLater || isRepeated) && { book: states.with(next) },
      ...isNew && { directory: { ...directory, rows, exact, acceptTags } },
    };
  }
}
