/**
 * The orders of operators and the requests of peers, on the node that works for links.
 *
 * A new link is checked here, then by the peer, which makes its end, and only then made here. So a refusal changes
 * nothing. The settings name a prefix before the book does, and the upkeep removes those that no link has.
 *
 * @module
 */
import { type Deadline, ignore, MalformedBytesError } from "../../storage/env/mod.ts";
import { eventOf } from "../backup/archive_event.ts";
import { refusalOfPrefixes } from "../../sharding/shard/commands/declare.ts";
import { checkDeadline } from "../../sharding/shard/model/failures.ts";
import { overlaps } from "../../sharding/shard/conflicts/settings.ts";
import { hashOf } from "../../sharding/shard/model/shard_map.ts";
import { oppositeOf, probeMs } from "./dialer.ts";
import { messageVersion } from "./capabilities.ts";
import { checkJoining, refusal, type Row } from "./directory.ts";
import {
  type BarrierOutcome,
  type BarrierRequest,
  type LinkAdmin,
  type LinkCheck,
  LinkError,
  type LinksView,
  type LinkView,
  type LinkWish,
} from "./link_admin.ts";
import {
  type Body,
  checking,
  decodeMessage,
  encodeMessage,
  type End,
  type Head,
  type Message,
  refusedBy,
  senderOf,
  type Terms,
} from "./message.ts";
import * as is from "./shape.ts";
import { catalogRefusal, type Definition } from "./states.ts";
import type { Work } from "./work.ts";

type Scope = Pick<Definition, "prefixes" | "direction">;

/** The refusals of a peer with which a link is not made. */
const finalReasons: readonly unknown[] = [
  ...["scope_overlaps", "same_cluster", "name_taken", "one_way_ring", "too_many_clusters"],
  ...["indexed_unique", "partitioned", "leased"],
];

/** The most time that a barrier leaves for its response. */
const responseMsMax = 1_000;

/** See the module. */
export class Orders implements Omit<LinkAdmin, "firstCopyFrom"> {
  readonly #work: Work;
  /** The identity of the cluster, if it has none yet. */
  readonly #root: number;
  /** The links that wait for their peers' answers, with the own name. */
  readonly #asking = new Set<Definition & { readonly as: string }>();

  constructor(work: Work) {
    this.#work = work;
    // A peer may know it before this cluster has committed it. So the next leader must come to the same.
    const { clusterId } = work.config;
    this.#root = 1 + hashOf(clusterId) * 0x10000 + hashOf(`${clusterId}.`) % 0x10000;
  }

  async list(options: Deadline): Promise<LinksView> {
    const { states, sweep } = this.#work;
    await states.ready(options);
    const peers = states.book.links.map(({ peer }) => this.#work.of(peer.name).peer);
    return {
      name: states.links?.name,
      clusters: states.links ? states.rows.map(({ name, url }) => ({ name, url })) : [],
      links: await Promise.all(peers.map((peer) => peer.view(options))),
      droppedCount: sweep.droppedCount,
    };
  }

  async put(name: string, wish: LinkWish, options: Deadline): Promise<LinkView> {
    const { states } = this.#work;
    await states.ready(options);
    const as = checked("as", is.name, wish.as ?? states.links?.name);
    if (as !== (states.links?.name ?? as)) {
      throw invalid("as", `this cluster is named ${states.links?.name} and cannot be renamed`);
    }
    const ownUrl = checked("ownUrl", is.maybe(is.text(2_048)), wish.ownUrl);
    const url = checked("url", is.maybe(is.text(2_048)), wish.url);
    const rateBytes = checked("rate", is.maybe(is.count), wish.rateBytes);
    const sorted = wish.prefixes?.length ? [...new Set(wish.prefixes)].sort() : undefined;
    const prefixes = checked("prefixes", is.maybe(is.list(is.text(256), 64)), sorted);
    if (states.find(checked("name", is.name, name)) === undefined) {
      if (url === undefined) throw invalid("url", "a new link needs the address of its peer");
      const { token, ca, direction = "both" } = wish;
      const terms = { turn: 0, by: as, isPaused: false, rateBytes: rateBytes ?? 0 };
      const peer = { name, root: 0, identity: 0, id: 0 };
      const link = this.#newLink({ peer, prefixes: prefixes ?? [""], direction, terms });
      await this.#add({ ...link, address: { url, token, ca }, as }, options);
    }
    await states.change(async () => {
      const { link } = this.#work.of(name).peer;
      const scope = { prefixes: prefixes ?? link.prefixes, direction: wish.direction };
      const field = differenceOf(link, { ...scope, direction: scope.direction ?? link.direction });
      if (field !== undefined) throw invalid(field, "remove the link to change that");
      const { token = link.address?.token, ca = link.address?.ca } = wish;
      const to = url ?? link.address?.url;
      const tokenId = wish.token === undefined ? link.address?.tokenId : undefined;
      if (to === undefined && (token || ca)) {
        throw invalid("url", `the connection is initiated by ${name}`);
      }
      const before = link.address?.url.split(",");
      const keepsToken = wish.token === undefined && (token || tokenId !== undefined);
      if (
        keepsToken && to?.split(",").some((one) => !before?.includes(one))
      ) {
        throw invalid("token", "changing the address requires the token again");
      }
      const address = to === undefined ? undefined : { url: to, token, ca, tokenId };
      const terms = this.#turned(link, { rateBytes: rateBytes ?? link.terms.rateBytes });
      const book = { ...states.with({ ...link, address, terms }), url: states.book.url ?? ownUrl };
      if (is.jsonOf(book) !== is.jsonOf(states.book)) await states.commit({ book });
    }, options);
    const { peer, dialer } = this.#work.of(name);
    peer.forgetRate();
    await dialer.probe();
    // The second head tells the peer of its clock.
    if (peer.failure === undefined) await dialer.probe();
    await this.#work.settle();
    return await peer.view(states.soon);
  }

  async order(
    name: string,
    order: "pause" | "resume" | "remove",
    options: Deadline,
  ): Promise<void> {
    const { states, setbacks } = this.#work;
    await states.ready(options);
    const { peer, dialer } = this.#work.of(name);
    if (order === "remove") {
      await states.change(() => setbacks.noteRecoveries(), options);
      const { link } = peer;
      // A restored cluster may be a trial beside the real one.
      const bye = link.identity === states.identity ? peer.encode({ wish: "bye" }) : undefined;
      await this.#work.forget(link, states.settings.name);
      if (bye !== undefined) await this.#tell(link, bye);
      return;
    }
    await states.change(async () => {
      if (order === "resume" && this.#work.config.tokens.isMissing(peer.link)) {
        const message = `Cannot resume the link to ${name}: archives do not contain its token. ` +
          'Supply it as "token" (--peer-token-file in the CLI)';
        throw new LinkError("refused", message, "token_required");
      }
      await setbacks.noteRecoveries();
      if (order === "resume" && peer.link.direction === "out" && states.isLender(peer.link)) {
        throw new LinkError("refused", `Cannot resume: ${peer.status.detail}`, "recovered");
      }
      const { setBack } = states.book;
      if (order === "resume" && setbacks.isSetBack && setBack !== undefined) {
        await setbacks.beginPast(setBack.after);
      }
      const terms = this.#turned(peer.link, { isPaused: order === "pause" });
      const { links, ...book } = states.with({ ...peer.link, terms });
      const isResumed = (link: Definition) =>
        order === "resume" && link.identity !== states.identity &&
        (states.isLender(link)
          ? link.direction !== "out"
          : link.peer.name === name || link.identity === setBack?.identity);
      const renewed = { identity: states.identity, heldAt: 0 };
      const next = links.map((link) => isResumed(link) ? { ...link, ...renewed } : link);
      await states.commit({ book: { ...book, links: next } });
    }, options);
    await dialer.probe();
    await this.#work.settle();
  }

  async barrier(name: string, request: BarrierRequest, options: Deadline): Promise<BarrierOutcome> {
    const { states, config: { clock } } = this.#work;
    await states.ready(options);
    const { peer } = this.#work.of(name);
    if (peer.link.direction === "in" && !request.isTwoWay) {
      const message = `Cannot wait for ${name}: the link only receives from it. ` +
        `Wait on ${name} instead`;
      throw new LinkError("refused", message, "receives_only");
    }
    const { deadlineMs } = options;
    const endMs = deadlineMs - Math.min(responseMsMax, (deadlineMs - clock.monotonicMs()) / 3);
    const probe = (): Promise<void> => this.#work.probe(name);
    const outcome = await peer.barriers.wait(request, { deadlineMs, endMs, probe });
    return outcome.lagging.length === 0 ? outcome : { ...outcome, link: await peer.view(options) };
  }

  async check(name: string, options: Deadline): Promise<LinkCheck> {
    const found = await this.#compare(name, options);
    await this.#work.noteDifferences(name, found.differingCount);
    return found;
  }

  async #compare(name: string, options: Deadline): Promise<LinkCheck> {
    const { states, config: { clock, reads } } = this.#work;
    await states.ready(options);
    const { peer, dialer } = this.#work.of(name);
    const checkSpeaks = () => {
      const { state, reason, detail } = peer.status;
      if (state === "running" || state === "copying" || reason === "operator") return;
      const code = state === "down" ? "unreachable" : "refused";
      throw new LinkError(code, `Cannot compare: the link is ${state}. ${detail}`, reason);
    };
    if (peer.link.address !== undefined && clock.monotonicMs() - peer.askedAtMs > 2 * probeMs) {
      await dialer.probe();
      checkSpeaks();
      return await dialer.check(() => clock.monotonicMs() < options.deadlineMs);
    }
    const wanted = peer.wanted ??= { id: reads.versionNow };
    states.wake();
    try {
      while (wanted.outcome === undefined) {
        checkSpeaks();
        checkDeadline(clock.monotonicMs(), options.deadlineMs);
        states.checkWorking();
        peer.wanted ??= wanted;
        await states.nap(Math.min(1_000, options.deadlineMs - clock.monotonicMs()));
      }
      return wanted.outcome;
    } finally {
      if (peer.wanted === wanted) peer.wanted = undefined;
    }
  }

  async answer(bytes: Uint8Array, options: { readonly signal: AbortSignal }): Promise<Uint8Array> {
    const { states, config: { clock } } = this.#work;
    const startMs = clock.monotonicMs();
    await states.ready(states.soon);
    const sender = senderOf(bytes);
    try {
      const { head, ...message } = decodeMessage(bytes);
      checking(() => is.need(head?.from.name === sender, "no sender"));
      const isEmpty = message.hello && await this.#isEmpty();
      const body = await this.#answer({ ...message, head: head as Head }, options.signal);
      const { peer } = this.#work.of(sender);
      peer.counts.takenBytes += bytes.length;
      const heldMs = Math.round(clock.monotonicMs() - startMs);
      return peer.encode({ ...body, heldMs }, { isEmpty });
    } catch (error) {
      if (!(error instanceof LinkError)) throw error;
      if (error.code === "invalid") {
        if (states.find(sender) !== undefined) this.#work.of(sender).peer.drop(error);
        throw error;
      }
      // It was removed while the request was held.
      const reason = error.code === "not_found" ? "removed" : error.reason ?? error.code;
      return encodeMessage({ refusal: { reason, detail: error.message } });
    }
  }

  async #answer(message: Message & { readonly head: Head }, signal: AbortSignal): Promise<Body> {
    const { states } = this.#work;
    const { head, head: { from, to }, hello, wish } = message;
    if (states.book.removedIds.includes(to.id || from.id)) {
      throw refusal("removed", "the link was removed");
    }
    const isSilent = () =>
      (states.find(from.name)?.identity ?? states.identity) !== states.identity;
    // A new past may be half begun.
    if (isSilent() && states.book.unconfirmed) await this.#work.settle();
    if (isSilent()) {
      throw refusal("peer_restored", `${to.name} was restored. Resume the link there`);
    }
    if (hello !== undefined) await states.change(() => this.#accept(head, hello));
    const link = states.find(from.name);
    if (link === undefined) {
      throw refusal("no_link", `the peer has no link to ${from.name}. Remove it, and add it again`);
    }
    if (wish === "bye" && is.jsonOf(from) === is.jsonOf(link.peer)) {
      await this.#work.forget(link, from.name);
    }
    return await this.#work.of(from.name).peer.answer(message, signal);
  }

  /** Asks the peer for a new link, and makes it unless that refuses. */
  async #add(wished: Definition & { readonly as: string }, options: Deadline): Promise<void> {
    const { states, config: { database, reads } } = this.#work;
    const { as, ...link } = wished;
    const { id, peer, prefixes, direction, terms, address } = link;
    if (as === peer.name) throw refusal("name_taken", `this cluster is named ${as}`);
    const found = refusalOfPrefixes(prefixes, await database.catalog(options));
    if (found?.outcome === "refused") throw catalogRefusal(found);
    this.#check(link, { as, theirs: [] });
    const rows = this.#rowsAs(as);
    const from = { name: as, root: rows[0].root, identity: rows[0].identity, id };
    const head = {
      ...{ version: messageVersion, from, to: peer, terms, rows, clockMicros: reads.versionNow },
      ...{ former: [], known: new Map(), position: 0, isSetBack: false, digest: 0 },
      isEmpty: await this.#isEmpty(),
    };
    const hello = { prefixes, direction: oppositeOf(direction), url: address?.url ?? "" };
    this.#asking.add(wished);
    try {
      const answer = await this.#tell(link, encodeMessage({ head, hello }));
      if (finalReasons.includes(answer?.refusal?.reason)) throw refusedBy(address, answer?.refusal);
      const agreed = answer?.head?.from.name === peer.name ? answer.head.from : peer;
      await states.change(async () => {
        // Its operator may have added it at the same time.
        if (states.find(peer.name) !== undefined) return;
        this.#check(link, { as, theirs: [], own: wished });
        await this.#make({ ...link, peer: agreed }, { as, isPeerEmpty: answer?.head?.isEmpty });
      }).catch(async (error) => {
        const bye = encodeMessage({ head: { ...head, to: agreed }, wish: "bye" });
        if (error instanceof LinkError) await this.#tell(link, bye);
        throw error;
      });
    } finally {
      this.#asking.delete(wished);
    }
  }

  /** In a change: makes this end of a link that a peer asks for. */
  async #accept({ from, to, terms, rows = [], isEmpty }: Head, hello: NonNullable<Body["hello"]>) {
    const { states } = this.#work;
    const as = states.links?.name ?? [...this.#asking].at(0)?.as ?? to.name;
    const old = states.find(from.name);
    if (from.root === this.#rowsAs(as)[0].root) {
      throw refusal("same_cluster", "the address belongs to this cluster");
    }
    if (as !== to.name) throw refusal("name_taken", `the peer is named ${as}, not ${to.name}`);
    const isNamed = rows[0]?.name === from.name && rows[0].root === from.root;
    checking(() => is.need(isNamed, "no directory entry for its sender"));
    if ((old?.peer.root || from.root) !== from.root) {
      throw refusal("name_taken", `another cluster is linked to ${as} as ${from.name}`);
    }
    const isKnown = old?.peer.identity === from.identity && from.id <= old.peer.id;
    if (isKnown || old?.former.includes(from.identity)) return;
    const { prefixes, direction, url } = hello;
    const link = this.#newLink({ peer: from, prefixes, direction, terms });
    if (old?.peer.id === 0 && differenceOf(old, link)) throw otherScope(as);
    this.#check(link, { as, theirs: rows });
    // The peer has removed its end and added it again, or both have added theirs.
    const own = old ?? [...this.#asking].find(({ peer }) => peer.name === from.name);
    const kept = own && { id: own.id, address: own.address, former: own.former };
    await this.#make({ ...link, ...kept }, { as, url: url.split(",")[0], isPeerEmpty: isEmpty });
  }

  /** Refuses a link that does not go with the others. @throws {LinkError} */
  #check(
    link: Definition,
    { as, theirs, own }: { as: string; theirs: readonly Row[]; own?: Definition },
  ): void {
    const { states } = this.#work;
    const { peer: { name }, prefixes, direction } = link;
    if (as !== (states.links?.name ?? as)) {
      throw refusal("name_taken", `this cluster is named ${states.links?.name}`);
    }
    const asking = [...this.#asking].filter((one) => one !== own);
    if (asking.some((one) => one.peer.name === name && differenceOf(one, link))) {
      throw otherScope(as);
    }
    const others = [...states.book.links, ...asking].filter(({ peer }) => peer.name !== name);
    for (const one of [...prefixes, ...others.flatMap((other) => other.prefixes)]) {
      const other = prefixes.find((prefix) => prefix !== one && overlaps(prefix, one));
      if (other === undefined) continue;
      const both = `${JSON.stringify(other)} and ${JSON.stringify(one)}`;
      throw refusal("scope_overlaps", `on ${as} the prefixes ${both} overlap but are not equal`);
    }
    const mine = this.#rowsAs(as);
    // Links that no peer has agreed to count too.
    const waiting = others.filter(({ peer }) => peer.id === 0);
    const edges = waiting.map((one) => ({ ...one, name: one.peer.name }));
    const row = { ...mine[0], links: [...mine[0].links, ...edges] };
    checkJoining({ name, prefixes, direction }, { mine: [row, ...mine.slice(1)], theirs });
  }

  /** In a change: commits a link. @param options.url The address at which the peer calls this cluster. */
  async #make(
    link: Definition,
    { as: name, url, isPeerEmpty }: { as: string; url?: string; isPeerEmpty?: boolean },
  ): Promise<void> {
    const { states, config } = this.#work;
    const before = states.links?.firstCopyFrom;
    const awaitsCopy = link.direction !== "out" && !isPeerEmpty && config.mark.version >= 20 &&
      (before !== undefined || await this.#isEmpty());
    const firstCopyFrom = awaitsCopy ? [...new Set([...before ?? [], link.peer.name])] : before;
    const scope = { ...this.#work.scopeOf(states.with(link).links), firstCopyFrom };
    if (states.links === undefined) {
      const pasts = [{ identity: this.#root, after: 0 }];
      await states.declare({ name, pasts, correctionMicros: 0, ...scope });
    } else if (awaitsCopy || is.jsonOf(scope.prefixes) !== is.jsonOf(states.links.prefixes)) {
      await states.declare(scope);
    }
    await this.#work.setbacks.noteRecoveries();
    const made = states.with({ ...link, identity: states.identity });
    // Nothing comes back over it, and its operator wants it so.
    const book = link.direction === "out" ? states.withoutLender(link, made) : made;
    await states.commit({ book: { ...book, url: url ?? book.url } });
    this.#work.setbacks.spare(link.peer.name);
    config.tell(eventOf("link", `the link to ${link.peer.name} was added`));
  }

  /** Tells whether this site has no key, and awaits no first copy. */
  async #isEmpty(): Promise<boolean> {
    const { states, config: { database } } = this.#work;
    const { entries, hasMore } = await database.scan({}, { ...states.soon, limit: 1 });
    return entries.length === 0 && !hasMore && !states.links?.firstCopyFrom;
  }

  #newLink(given: Scope & { readonly peer: End; readonly terms: Terms }): Definition {
    const { states, config: { reads } } = this.#work;
    const id = reads.versionNow;
    const status = { state: "copying", sinceMicros: id } as const;
    return { ...given, id, identity: states.identity, former: [], givenAt: 0, heldAt: 0, status };
  }

  /** Returns the directory, also of a cluster that has had no link. */
  #rowsAs(name: string): readonly Row[] {
    const { states } = this.#work;
    const root = this.#root;
    return states.links ? states.rows : [{ name, root, identity: root, stamp: 0, links: [] }];
  }

  /** Returns the terms of a link after an order. */
  #turned({ terms }: Definition, order: Partial<Terms>): Terms {
    const { states, config: { reads } } = this.#work;
    if (order.isPaused === undefined && order.rateBytes === terms.rateBytes) return terms;
    // Of two orders that have not met, the later one counts.
    const now = reads.versionNow + states.settings.correctionMicros;
    const turn = Math.min(Math.max(terms.turn + 1, now), is.versionEnd);
    return { ...terms, ...order, turn, by: states.settings.name };
  }

  /** Sends a message outside the loops of a link. Returns undefined if no answer has come that can be read. */
  async #tell(link: Definition, message: Uint8Array): Promise<Message | undefined> {
    const { caller, clock, signal, tokens } = this.#work.config;
    const address = tokens.addressOf(link);
    const options = { deadlineMs: clock.monotonicMs() + probeMs, signal };
    return address &&
      await caller.call(address, message, options).then(decodeMessage).catch(ignore(LinkError));
  }
}

function differenceOf(left: Scope, right: Scope): keyof Scope | undefined {
  if (is.jsonOf(left.prefixes) !== is.jsonOf(right.prefixes)) return "prefixes";
  return left.direction === right.direction ? undefined : "direction";
}

function otherScope(name: string): LinkError {
  return refusal(
    "scope_overlaps",
    `${name} adds this link with other prefixes or another direction`,
  );
}

function invalid(field: string, why: string): LinkError {
  return new LinkError("invalid", `Cannot set the link: ${why}`, field);
}

function checked<Value>(field: string, shape: is.Shape<Value>, value: unknown): Value {
  try {
    return shape(value);
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    throw invalid(field, `"${field}" is ${value === undefined ? "missing" : "invalid"}`);
  }
}
