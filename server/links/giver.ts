/**
 * The giving side of a link: answers an ask with a page.
 *
 * Invariants:
 *
 *  1. The keys and the knowledge of a page are those at its version, which is that of a commit.
 *  2. The book says that a version may have been given before it is.
 *
 * Writes of a third cluster that has its own link to the receiver are delayed up to 0.6 s, in case
 * they arrive directly. The page ends before them, so two senders never wait for each other.
 * Knowledge acquired without its writes is **doubted** and never justifies omitting a key: the
 * receiver must get the chance to reject it. Policies and other clusters' knowledge travel only
 * with a page that completes its commit, when all their dependencies have arrived.
 *
 * The sender of a one-way link never learns of conflicts, and forgets a delete once the receiver
 * has seen it. A later resynchronization removes it there too, which uncovers a write that had lost
 * to it.
 *
 * @module
 */
import { ByteWriter, type Clock } from "../../storage/env/mod.ts";
import { ShardError } from "../../sharding/shard/model/errors.ts";
import type { KeyRange } from "../../sharding/shard/model/key_codec.ts";
import { effectOf } from "../../sharding/shard/conflicts/causes.ts";
import { overlaps } from "../../sharding/shard/conflicts/settings.ts";
import { covers, type Write } from "../../sharding/shard/conflicts/write.ts";
import { withDetails } from "../../sharding/shard/model/origin.ts";
import { valueWriter, withoutCounters, withWriter } from "../../sharding/shard/model/value.ts";
import { rangesOf } from "./directory.ts";
import { everywhere, type Knowledge, seenOf, within } from "./knowledge.ts";
import { type Ask, type Body, pageKeyCountMax, sizeOf } from "./message.ts";
import type { Bucket, ChangedKeys, KeysAt, KeyState, LinkReads, PageBounds } from "./reads.ts";
import { type Definition, type Join, type States } from "./states.ts";

/** Dependencies of a {@linkcode Giver}. */
export interface GiverConfig {
  readonly states: States;
  readonly reads: LinkReads;
  readonly clock: Clock;
  /** Holds the log as the book says. */
  keepHolds(): Promise<void>;
}

/** Waits up to a time. Resolves with false if the answer is due. */
export type Wait = (delayMs: number) => Promise<boolean>;

/** The usual bounds of a page. */
export const pageBounds: PageBounds = { keyCountMax: 4_096, sizeBytesMax: 4_194_304 };

/** Time between two pages of an idle link, and between two reports of what clusters have met. */
export const idleMs = 5_000;

/** Allowance for the name of the site and the times that a write's origin adds. */
const originSizeBytes = 96;
const pollMs = { min: 10, max: 100 };
/** Time after which a taker is asked again if a third cluster has brought its writes. */
const detourMs = 75;

/** See the module. One serves one pair of ends. */
export class Giver {
  /** The last ask. */
  asked: Ask | undefined;
  /** The part of a copy that is done, in 1,000. */
  permille = 0;
  /** The rate allows the next page from then on. */
  freeAtMs = 0;
  readonly #config: GiverConfig;
  /** The taker needs nothing from its position up to `through`. Nothing was committed since `newest`. */
  #clear = { position: 0, through: 0, newest: 0 };
  #pageAtMs = -Infinity;
  #newsAtMs = -Infinity;

  constructor(config: GiverConfig) {
    this.#config = config;
  }

  /** The taker is known to need nothing up to this version. */
  get clearThrough(): number {
    const position = this.asked?.position ?? 0;
    return position === this.#clear.position ? this.#clear.through : position;
  }

  /** Makes the next page due now, even if it has no keys. */
  expedite(): void {
    this.#pageAtMs = -Infinity;
  }

  /** Returns the next page; nothing if the answer is due before there is one. @throws {ShardError} */
  async give(link: Definition, ask: Ask, wait: Wait): Promise<Body> {
    const { clock, states } = this.#config;
    this.asked = ask;
    while (clock.monotonicMs() < this.freeAtMs) {
      if (!await wait(this.freeAtMs - clock.monotonicMs())) return {};
    }
    try {
      const body = ask.position === 0
        ? await this.#copy(link, ask)
        : await this.#changes(link, ask, wait);
      const { rateBytes } = link.terms;
      const sizeBytes = body.keys?.reduce((sum, one) => sum + sizeOf(one), 0) ?? 0;
      if (rateBytes > 0) this.freeAtMs = clock.monotonicMs() + 1_000 * sizeBytes / rateBytes;
      if (body.page === undefined) return body;
      this.#pageAtMs = clock.monotonicMs();
      const { lenders } = states.book.lenders ? await states.read("book", body.page.version) : {};
      const page = { ...body.page, starts: states.book.starts ?? [] };
      if (!lenders?.includes(link.peer.name)) return { ...body, page };
      return { ...body, page: { ...page, mayLack: true } };
    } catch (error) {
      if (!(error instanceof ShardError) || error.code !== "version_vacuumed") throw error;
      const { position, piece } = ask;
      return { page: { from: { position, piece }, version: 0, knowledge: [], hasMore: false } };
    }
  }

  async #changes(link: Definition, ask: Ask, wait: Wait): Promise<Body> {
    const { states, reads, clock } = this.#config;
    const { position, piece, knowledge: known, doubted } = ask;
    if (this.#clear.position !== position) this.#clear = { position, through: position, newest: 0 };
    const clear = this.#clear;
    const read = (after: number, at: number, bounds: PageBounds) => {
      const question = { prefixes: link.prefixes, links: states.settings, after, at, known };
      return reads.changes({ ...question, ...bounds, doubted }, states.soon);
    };
    if (piece !== undefined) {
      const all = { keyCountMax: Infinity, sizeBytesMax: Infinity };
      const after = clear.through < piece.version ? clear.through : position;
      return await this.#page(link, ask, await read(after, piece.version, all));
    }
    for (let delayMs = pollMs.min;; delayMs = Math.min(1.25 * delayMs, pollMs.max)) {
      const newest = reads.newestVersion;
      let hasMore = false;
      if (newest > clear.newest) {
        const after = clear.through;
        const at = await reads.closed(states.soon);
        const found = await read(after, Math.max(at, after), boundsOf(link, ask));
        hasMore = found.hasMore;
        if (found.keys.length > 0) {
          const join = this.#firstDetour(link, found.keys);
          if (join === undefined) return await this.#page(link, ask, found);
          // What was here before goes at once: the third cluster may wait for it in the same way.
          const early = await read(after, Math.max(join.version - 1, after), boundsOf(link, ask));
          if (early.keys.length > 0) return await this.#page(link, ask, early);
          // The next ask will say whether they have come.
          const endMs = clock.monotonicMs() + detourMs;
          while (clock.monotonicMs() < endMs && await wait(endMs - clock.monotonicMs()));
          return {};
        }
        clear.through = Math.max(clear.through, found.version);
        if (!hasMore) clear.newest = Math.min(newest, at);
      }
      // New policies go at once, with the first commit behind them. So do all, after a copy.
      const { version, policies } = states.settings;
      const isOwed = this.#newsAtMs === -Infinity && policies.length > 0;
      const declared = isOwed ? Math.max(version, position + 1) : version;
      if (!hasMore && declared > clear.through) await this.#mark(link, position);
      const isDue = clock.monotonicMs() - this.#pageAtMs >= idleMs ||
        (position < declared && declared <= clear.through);
      if (isDue && clear.through > position) {
        return await this.#page(link, ask, { keys: [], version: clear.through, hasMore });
      }
      if (!await wait(hasMore ? 0 : delayMs)) return {};
    }
  }

  /** Returns the first recent join with one of some writes, of a third cluster that gives to the taker by itself. */
  #firstDetour({ peer }: Definition, keys: readonly KeyState[]): Join | undefined {
    const [, ...others] = this.#config.states.directory.rows;
    const near = others.filter(({ links }) =>
      links.some((one) => one.name === peer.name && one.direction !== "in" && !one.isLost)
    ).map(({ identity }) => identity);
    if (near.length === 0) return undefined;
    return this.#config.states.recentJoins.find(({ before, after }) =>
      keys.some(({ key, fresh }) =>
        fresh.some((write) =>
          near.includes(write.identity) && covers(seenOf(after, key), write) &&
          !covers(seenOf(before, key), write)
        )
      )
    );
  }

  /** Makes a page of changes, or of a piece of a commit that the taker cannot take at once. */
  async #page(
    link: Definition,
    ask: Ask,
    found: ChangedKeys,
  ): Promise<Body> {
    const { states, reads, clock } = this.#config;
    const { position, piece } = ask;
    const version = piece?.version ?? found.version;
    const start = piece?.start ?? "";
    const known = states.knowledgeOf(link, version, await states.read("taken", version));
    const rest = piece === undefined ? found.keys : found.keys.filter(({ key }) => key >= start);
    const count = fittingCount(rest, { ask, known });
    const end = rest.at(count)?.key;
    if (version > link.givenAt) await this.#mark(link, position, version);
    const knowledge = within(known, [{ start, end }]);
    const hasMore = found.hasMore || end !== undefined;
    const page = { from: { position, piece }, version, end, knowledge, hasMore };
    const keys = this.#offered(rest.slice(0, count), position);
    const isNews = clock.monotonicMs() - this.#newsAtMs >= idleMs ||
      position < states.settings.version;
    if (!isNews || end !== undefined) return { page, keys };
    this.#newsAtMs = clock.monotonicMs();
    const { mets } = await states.read("directory", version);
    const all = (await reads.settings(version, states.soon))?.policies ?? [];
    const policies = all.filter(({ prefix }) => link.prefixes.some((one) => overlaps(one, prefix)));
    return { page, keys, policies, mets: [...mets, { identity: link.identity, knowledge: known }] };
  }

  async #copy(link: Definition, ask: Ask): Promise<Body> {
    const { states, reads, keepHolds } = this.#config;
    const { piece, buckets, knowledge: basis } = ask;
    if (buckets === undefined) return {};
    this.#newsAtMs = -Infinity;
    const version = piece?.version ?? await this.#mark(link, await reads.closed(states.soon));
    if (piece === undefined) {
      await keepHolds();
      // The version is that of the first mark, so it lies above the bound that this has set.
      await this.#mark(link, version);
    }
    const start = piece?.start ?? "";
    const known = states.knowledgeOf(link, version, await states.read("taken", version));
    const ranges = within(rangesOf(link.prefixes), [{ start }]);
    const question = { ranges, at: version, links: states.settings };
    const compared = await differingOf(buckets, question, this.#config);
    const found = await reads.records(
      { ...question, ranges: compared.ranges, known: basis, ...boundsOf(link, ask) },
      states.soon,
    );
    const count = fittingCount(found.keys, { ask, known });
    const end = found.keys.at(count)?.key ?? found.next ?? compared.end;
    const covered = [{ start, end }];
    this.permille = end === undefined ? 1_000 : await this.#permilleBefore(link, end, version);
    const page = {
      ...{ from: { position: 0, piece }, version, end, hasMore: true, permille: this.permille },
      knowledge: within(known, covered),
      basis: within(basis, covered),
      differing: within(compared.ranges, covered).map(({ start, end }) => ({ start, end })),
    };
    return { page, keys: this.#offered(found.keys.slice(0, count), -1) };
  }

  /** Estimates the part of a link's values that lies before a key, in 1,000. */
  async #permilleBefore({ prefixes }: Definition, end: string, at: number): Promise<number> {
    const { states, reads } = this.#config;
    const ranges = rangesOf(prefixes);
    const all = await reads.size({ ranges, at }, states.soon);
    const before = await reads.size({ ranges: within(ranges, [{ end }]), at }, states.soon);
    return Math.floor(1_000 * Math.min(1, before.keyCount / (all.keyCount || 1)));
  }

  /** Commits that all up to now may have been given, and from where the log is needed. Returns the version. */
  #mark({ peer }: Definition, heldAt: number, through = heldAt): Promise<number> {
    const { states, reads } = this.#config;
    return states.change(() => {
      const link = states.find(peer.name);
      if (link === undefined) {
        throw new ShardError("contended", "Cannot send: the link no longer exists");
      }
      const givenAt = Math.max(reads.versionNow, reads.newestVersion, through, states.book.givenAt);
      return states.commit({ book: { ...states.with({ ...link, givenAt, heldAt }), givenAt } });
    });
  }

  /**
   * Returns keys as they travel. Own writes get their origin (`model/origin.ts`), and lose their counters, whose
   * versions are local. A relayed write may have replaced others here, and then no longer says which it stands for.
   */
  #offered(keys: readonly KeyState[], position: number): Body["keys"] {
    const { name, pasts } = this.#config.states.settings;
    const out = new ByteWriter(keys.reduce((sum, one) => sum + sizeOf(one) + originSizeBytes, 0));
    const travelling = (write: Write, changed: KeyState["changed"]): Write => {
      const isOwn = pasts.some(({ identity }) => identity === write.identity);
      if (!isOwn && changed !== undefined && changed.first === changed.last) return write;
      const { envelope, version: time } = write;
      const earliest = isOwn && changed && changed.first <= time ? changed.first : undefined;
      const details = { effect: effectOf(write), time, earliest };
      const writer = withDetails(valueWriter(envelope, 0, envelope.length), details, name);
      return { ...write, envelope: withWriter(withoutCounters(envelope), writer, out) };
    };
    return keys.map(({ key, known, fresh, toldAt, changed }) => ({
      key,
      known,
      fresh: fresh.map((write) => travelling(write, changed)),
      isTold: toldAt > position,
    }));
  }
}

/** Returns the ranges in which the sums of another cluster are not the own ones, and the end of what was compared. */
export async function differingOf(
  theirs: readonly Bucket[],
  question: KeysAt,
  { reads, states }: Pick<GiverConfig, "reads" | "states">,
): Promise<{ ranges: Knowledge; end: string | undefined }> {
  const count = Math.min(theirs.reduce((sum, bucket) => sum + bucket.count, 0), 65_536);
  const asked = { ...question, cut: theirs.map(({ end }) => end), keyCountMax: 1.25 * count + 64 };
  const own = count === 0 ? [] : await reads.sums(asked, states.soon);
  // The first bucket that was not read to its end has more keys here.
  const compared = theirs.slice(0, own.length + 1);
  const differing: KeyRange[] = compared.flatMap(({ end, sum, count }, at) =>
    own[at]?.sum === sum && own[at].count === count ? [] : [{ start: theirs[at - 1]?.end, end }]
  );
  const ranges = within(everywhere(differing, new Map()), question.ranges);
  return { ranges, end: compared[compared.length - 1].end };
}

/** The bounds leave so much room that only one large commit or key can be more than the taker commits. */
function boundsOf({ terms: { rateBytes } }: Definition, ask: Ask): PageBounds {
  const sizeBytes = Math.min(pageBounds.sizeBytesMax, ask.sizeBytesMax / 4, rateBytes || Infinity);
  const keyCountMax = Math.min(
    pageBounds.keyCountMax,
    Math.ceil(ask.sizeBytesMax / 4 / extraBytesOf(ask.knowledge)),
  );
  return { keyCountMax, sizeBytesMax: Math.ceil(sizeBytes) };
}

/** Returns the number of keys that one command of the taker holds; one at least. */
function fittingCount(
  keys: readonly KeyState[],
  { ask, known }: { readonly ask: Ask; readonly known: Knowledge },
): number {
  const extraBytes = extraBytesOf(known);
  let sizeBytes = 0;
  const first = keys.findIndex((one, at) => {
    sizeBytes += sizeOf(one) + extraBytes;
    return at > 0 && (at === pageKeyCountMax || sizeBytes > ask.sizeBytesMax);
  });
  return first < 0 ? keys.length : first;
}

/** In a command each key has what its giver knows, and an origin. */
function extraBytesOf(knowledge: Knowledge): number {
  return originSizeBytes + 16 * Math.max(0, ...knowledge.map(({ seen }) => seen.size));
}
