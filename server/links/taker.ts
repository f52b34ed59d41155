/**
 * The taking side of a link: makes asks, and joins each page in one commit with its knowledge and its place.
 *
 * Invariant: only a page that begins at the committed place is taken. So one that comes late or twice does nothing.
 *
 * A resynchronization removes local keys that the sender has seen but does not list. Its page is
 * discarded if another link has meanwhile delivered writes that the matching buckets may lack.
 *
 * A peer is trusted with the keys of its link and with its reports of what others know. Its
 * messages cannot stop a replica or write other keys. A key whose writes together exceed one
 * command stops the link and raises an event.
 *
 * @module
 */
import { ShardError } from "../../sharding/shard/model/errors.ts";
import type { KeyRange } from "../../sharding/shard/model/key_codec.ts";
import type { Offer } from "../../sharding/shard/conflicts/rule.ts";
import { overlaps } from "../../sharding/shard/conflicts/settings.ts";
import { covers, type Seen } from "../../sharding/shard/conflicts/write.ts";
import { joinedMets, type Met, rangesOf } from "./directory.ts";
import { combined, type Knowledge, rangeOf, seenOf, united, within } from "./knowledge.ts";
import {
  type Ask,
  type Body,
  bucketCountMax,
  checking,
  type Page,
  type PageKey,
  type Place,
} from "./message.ts";
import { joinedPolicies } from "./policies.ts";
import type { LinkReads } from "./reads.ts";
import * as is from "./shape.ts";
import { type Definition, pairOf, type States } from "./states.ts";

/** Dependencies of a {@linkcode Taker}. */
export interface TakerConfig {
  readonly states: States;
  readonly reads: LinkReads;
  /** The size of the largest command. */
  readonly commandSizeBytesMax: number;
}

type Change = readonly [key: string, offer: Offer];

/** Keys of a bucket. Its sum takes about two bytes for each. */
export const bucketKeyCount = 32;

/** Most keys whose sums are in one ask. */
export const summedCountMax = bucketKeyCount * bucketCountMax / 2;

const summedCountMin = 512;
const sizeBytesMin = 16_384;
/** A rank may lie 70 years ahead. The bound moves with the time, so the next rank passes it too. */
const aheadMicrosMax = 2 ** 51;

/** See the module. */
export class Taker {
  /** The part of a copy that is done, in 1,000. */
  permille = 0;
  readonly #config: TakerConfig;
  #sizeBytesMax: number;
  /** It follows the pages, so that sums are rarely made in vain. */
  #summedCount = summedCountMin;
  #summedEnd: string | undefined;

  constructor(config: TakerConfig) {
    this.#config = config;
    this.#sizeBytesMax = Math.floor(0.875 * config.commandSizeBytesMax);
  }

  /** Returns the next ask. @throws {ShardError} */
  async ask(link: Definition): Promise<Ask> {
    const { states, reads } = this.#config;
    const place = states.placeOf(link);
    const knowledge = this.#known(link);
    const { doubted } = states.taken;
    const ask = {
      ...place,
      knowledge,
      doubted,
      acceptsDerived: true,
      sizeBytesMax: this.#sizeBytesMax,
    };
    if (place.position > 0) return ask;
    const ranges = within(rangesOf(link.prefixes), [{ start: place.piece?.start }]);
    const question = { ranges, at: await reads.present(states.soon), links: states.settings };
    const cut = { cut: bucketKeyCount, keyCountMax: this.#summedCount };
    const buckets = await reads.sums({ ...question, ...cut }, states.soon);
    this.#summedEnd = buckets[buckets.length - 1].end;
    return { ...ask, buckets };
  }

  /** Takes a page. Returns false if it is of no use any more. @throws {LinkError} `invalid` @throws {ShardError} */
  take(asked: Definition, body: Body & { readonly page: Page }): Promise<boolean> {
    const { states } = this.#config;
    return states.change(async () => {
      const link = states.find(asked.peer.name);
      if (link === undefined || pairOf(link) !== pairOf(asked) || link.terms.isPaused) return false;
      if (is.jsonOf(states.placeOf(link)) !== is.jsonOf(body.page.from)) return false;
      return await this.#join(link, body).catch((error) => {
        if (error instanceof ShardError && error.code === "request_too_large") {
          this.#sizeBytesMax = Math.max(sizeBytesMin, Math.floor(this.#sizeBytesMax / 2));
        }
        throw error;
      });
    }).then(async (isTaken) => {
      if (isTaken) await states.change(() => this.#takePolicies(asked, body));
      return isTaken;
    });
  }

  async #join(link: Definition, body: Body & { readonly page: Page }): Promise<boolean> {
    const { states } = this.#config;
    const { page, keys = [] } = body;
    const { from: { position, piece }, version } = page;
    const isCopy = position === 0 && version > 0;
    const covered = within(rangesOf(link.prefixes), [{ start: piece?.start, end: page.end }]);
    const theirs = within(page.knowledge, version === 0 ? [] : covered);
    const mine = this.#known(link);
    let changes = checking(() => {
      const isOnward = version > position && version === (piece?.version ?? version) &&
        (page.end === undefined || page.end > (piece?.start ?? ""));
      is.need(version === 0 || isOnward, "a page that makes no progress");
      return keys.map((one) => this.#changeOf(one, { mine, theirs }));
    });
    let { end } = page;
    if (isCopy) {
      if (hasLearnt(page, { mine, theirs, covered })) return false;
      const gone = await this.#unnamed(page, { keys, theirs, covered });
      const isWhole = gone.next === undefined && end === this.#summedEnd;
      const summedCount = this.#summedCount * (isWhole ? 2 : 0.75);
      this.#summedCount = Math.ceil(
        Math.min(Math.max(summedCount, summedCountMin), summedCountMax),
      );
      const cut = end = gone.next ?? end;
      changes = [...changes, ...gone.changes].filter(([key]) => cut === undefined || key < cut);
      this.permille = page.permille ?? 0;
    }
    if (page.mayLack) changes = changes.map(([key, one]) => [key, { ...one, seen: new Map() }]);
    const place: Place = end === undefined || version === 0
      ? { position: version }
      : { position, piece: { version, start: end } };
    const pairs = states.book.links.map(pairOf).filter((pair) => pair !== pairOf(link));
    const places = states.taken.places.filter(({ pair }) => pairs.includes(pair));
    // Only this cluster says how far its present past has come.
    const learnt = within(theirs, [{ end }]).map((range) => (
      { ...range, seen: new Map([...range.seen].filter(([one]) => one !== link.identity)) }
    ));
    const knowledge = united(states.taken.knowledge, learnt);
    const doubted = new Map(states.taken.doubted);
    if (
      isCopy || keys.some(({ isTold, known, fresh }) => isTold || known.length + fresh.length === 0)
    ) {
      for (const [one, upTo] of learnt.flatMap(({ seen }) => [...seen])) {
        doubted.set(one, Math.max(upTo, doubted.get(one) ?? 0));
      }
    }
    checking(() => checkSize([...knowledge, { start: "", seen: doubted }]));
    const isComplete = position > 0 && place.position > 0 && end === undefined;
    const progress = { ...place, pair: pairOf(link), starts: page.starts };
    await states.commit({
      book: states.isLender(link) && place.position > 0 ? states.withoutLender(link) : undefined,
      taken: { knowledge, doubted, places: [...places, progress] },
      directory: isComplete && body.mets ? withMets(states, link, body.mets) : undefined,
    }, changes);
    return true;
  }

  /** Nothing after a recovery: a write that is known and not held may have been lost, not replaced. */
  #known(link: Definition): Knowledge {
    const { states } = this.#config;
    return states.isLender(link) ? [] : states.knowledgeOf(link, is.versionEnd);
  }

  /** Divides the writes of a key into those that are known here, and the others. */
  #changeOf(
    { key, known, fresh, isTold }: PageKey,
    { mine, theirs }: { readonly mine: Knowledge; readonly theirs: Knowledge },
  ): Change {
    const seen = rangeOf(theirs, key)?.seen;
    is.need(seen !== undefined, "a key outside its link or its page");
    const own = seenOf(mine, key);
    const rankMax = this.#config.reads.versionNow + aheadMicrosMax;
    is.need(known.every((name) => covers(own, name)), "a new write without its value");
    is.need(known.every((name) => name.version < is.versionEnd), "an invalid name");
    is.need(fresh.every((write) => covers(seen, write)), "a write that its sender does not know");
    is.need(fresh.every(({ rank }) => rank <= rankMax), "a timestamp too far in the future");
    if (!fresh.some((write) => covers(own, write))) return [key, { known, fresh, seen, isTold }];
    const parts = Object.groupBy(fresh, (write) => covers(own, write) ? "old" : "new");
    return [key, { known: [...known, ...parts.old ?? []], fresh: parts.new ?? [], seen, isTold }];
  }

  /** Returns the joins of own keys that a page of a copy does not name: the giver has met them and let them go. */
  async #unnamed(
    page: Page,
    { keys, theirs, covered }: {
      readonly keys: readonly PageKey[];
      readonly theirs: Knowledge;
      readonly covered: readonly KeyRange[];
    },
  ): Promise<{ changes: Change[]; next: string | undefined }> {
    const { states, reads } = this.#config;
    const ranges = within(within(theirs, page.differing ?? []), covered);
    if (ranges.length === 0) return { changes: [], next: undefined };
    const question = { ranges, at: await reads.present(states.soon), links: states.settings };
    const bounds = { keyCountMax: 8_192, sizeBytesMax: this.#sizeBytesMax / 16 };
    const own = await reads.records({ ...question, ...bounds }, states.soon);
    const named = new Set(keys.map(({ key }) => key));
    const changes = own.keys.flatMap(({ key, known }): Change[] => {
      const seen = seenOf(theirs, key);
      const isGone = !named.has(key) && known.some((name) => covers(seen, name));
      return isGone ? [[key, { known: [], fresh: [], seen, isTold: true }]] : [];
    });
    return { changes, next: own.next };
  }

  /** They follow the keys: a new home begins with all that the old one has written. */
  async #takePolicies(link: Definition, { page, policies = [] }: Body): Promise<void> {
    const { states } = this.#config;
    if (!page?.from.position || page.version === 0 || page.end !== undefined) return;
    const theirs = policies.filter(({ prefix }) =>
      link.prefixes.some((one) => overlaps(one, prefix))
    );
    const joined = joinedPolicies(states.settings.policies, theirs);
    if (joined !== states.settings.policies) await states.declare({ policies: joined });
  }
}

/** Returns the directory with what a peer says that clusters have met. @throws {LinkError} `invalid` */
export function withMets(
  { directory, rows }: States,
  link: Definition,
  mets: readonly Met[],
): States["directory"] {
  const ranges = rangesOf(link.prefixes);
  const told = mets.map((met) => ({ ...met, knowledge: within(met.knowledge, ranges) }));
  const joined = joinedMets(rows, [...directory.mets, ...told]);
  checking(() => joined.forEach(({ knowledge }) => checkSize(knowledge)));
  return { ...directory, rows, mets: joined };
}

/** Leaves room for the own identities, so that other peers still take what this cluster knows. */
function checkSize(knowledge: Knowledge): void {
  const isSmall = knowledge.length <= 1_024 && knowledge.every(({ seen }) => seen.size <= 512);
  is.need(isSmall, "too much causal history");
}

/**
 * Tells whether another link has brought writes since the sums were made which the giver of a copy had met. It may
 * have let them go, and a bucket that was equal does not say so.
 */
function hasLearnt(
  { basis = [], differing = [] }: Page,
  { mine, theirs, covered }: Record<"mine" | "theirs" | "covered", Knowledge>,
): boolean {
  const nothing: Seen = new Map();
  const ofDiffering = within(covered, differing);
  const equal = combined(covered, ofDiffering, (all, other) => other ? undefined : all);
  const shared = combined(
    within(mine, equal),
    theirs,
    (own, seen = nothing) =>
      own && new Map([...own].map(([one, upTo]) => [one, Math.min(upTo, seen.get(one) ?? 0)])),
  );
  return combined(
    shared,
    basis,
    (both, before = nothing) =>
      both && [...both].some(([one, upTo]) => upTo > (before.get(one) ?? 0)) ? both : undefined,
  ).length > 0;
}
