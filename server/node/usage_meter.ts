/**
 * Tracks the usage of the limited prefixes in one shard, on its leader.
 *
 * It measures each prefix once, and again only after a change: a write, a drop, an expiry, a flush, or a horizon that
 * releases old versions. Changed prefixes that are near their limits go first, and the others follow at a fixed rate.
 * Results are numbered, so a reader fetches only those that it lacks.
 *
 * Memory is bounded for the instances of patterns. If too many wait for their first result, a pass finds the others.
 * If too many are near their limits, the pattern is reported as _crowded_, and writes to the others are refused.
 *
 * @module
 */
import { QuotaRules } from "../../sharding/cluster/state/quota_state.ts";
import { prefixRange, treeRange } from "../../sharding/shard/model/key_codec.ts";
import { hashCount, type HashRange } from "../../sharding/shard/model/shard_map.ts";
import { type Clock, partitionPoint, type Slices } from "../../storage/env/mod.ts";
import {
  type DeclaredIndex,
  type Drop,
  dropsOf,
  endOfPrefix,
  entriesUnder,
  hiddenThrough,
  horizonOver,
  type Horizons,
  indexedKeyOf,
  indexSpace,
  instanceOf,
  largestHorizon,
  type RangeUsage,
  readWithoutBlocking,
  StorageError,
  type UsageRequest,
  userSpace,
  versionMax,
  type WriteObserver,
} from "../../storage/mod.ts";
import { PatternBudget } from "./pattern_budget.ts";
import type { ShardParts } from "./shard.ts";

/** The usage of one prefix in one shard. */
export type UsageRow = readonly [prefix: string, liveBytes: number, retainedBytes: number];

/** The results of one shard's meter since an earlier report. Between nodes as JSON, from protocol 20. */
export interface UsageReport extends HashRange {
  /** Names a sequence of results. A reader that knows another one begins anew. */
  readonly meter: string;
  /** The report covers the results above this number, up to `sequence`. */
  readonly after: number;
  readonly sequence: number;
  readonly rows: readonly UsageRow[];
  /** True if a prefix that has had no row is empty, or too small to matter. */
  readonly isComplete: boolean;
  /** True if further rows are ready. */
  readonly hasMore: boolean;
  /** True if prefixes near their limits wait for a measurement. */
  readonly isBusy: boolean;
  /** The patterns whose instances may be near their limits without having a row. */
  readonly crowded?: readonly string[];
}

/** Dependencies of a {@linkcode UsageMeter}. */
export interface UsageMeterConfig {
  readonly clock: Clock;
  readonly rules: QuotaRules;
  readonly instanceCountMax: number;
  newId(): string;
}

/** The instances of patterns for which a shard keeps results. */
export const instanceCountMax = 100_000;

/** Old versions may take this multiple of a quota, in addition to the live data. */
export const retainedFactor = 2;

interface Tracked {
  readonly prefix: string;
  /** The pattern whose budget it counts against. */
  pattern: string | undefined;
  usage: RangeUsage | undefined;
  /** The number of its last result; 0 without one. */
  sequence: number;
  /** Since the start of the last measurement. */
  writtenBytes: number;
  /** The applied log index at that time. */
  measuredIndex: number;
  /** A costly measurement is not repeated before this time. */
  dueMs: number;
  measuring: Promise<void> | undefined;
}

interface Result {
  readonly sequence: number;
  readonly row: UsageRow;
}

/** A prefix is near its limit from this part of the shard's share of it. */
const nearRatio = 1 / 4;
const preciseRatio = 0.9;
const roundCountMax = 1_024;
const otherCountPerSecond = 10;
const otherCountMax = 128;
/** Beyond this part of the budget, only instances near their limits are kept. */
const smallPart = 1 / 4;
/** From this part of the budget, the others are forgotten, once that frees `freedPartMin` of it. */
const nearlyFullPart = 0.9;
const freedPartMin = 0.01;
const emptyCountMin = 4_096;
const freeCostMax = 20_000;
const costPerPauseMs = 10;
const pauseMsMax = 9_000;
const checksPerStep = 256;

/** The meter of one shard. It observes the shard's writes until it is disposed. */
export class UsageMeter implements Disposable, WriteObserver {
  readonly shard: ShardParts;
  readonly #hashes: HashRange;
  readonly #clock: Clock;
  readonly #newId: () => string;
  readonly #instanceCountMax: number;
  readonly #observing: Disposable;
  readonly #tracked = new Map<string, Tracked>();
  /** In the order of their numbers. One whose prefix has a later result, or was forgotten, is obsolete. */
  #results: Result[] = [];
  /** With the time of the change, oldest first. */
  readonly #changed = new Map<Tracked, number>();
  /** Those whose usage will change without a write. */
  readonly #aging = new Set<Tracked>();
  readonly #empty = new Set<Tracked>();
  /** The instances without a result, and those with one. */
  readonly #waiting: PatternBudget;
  readonly #kept: PatternBudget;
  /** With the number of the last pass in which an instance found no room. */
  readonly #crowded = new Map<string, number>();
  readonly #seenDrops = new WeakSet<Drop>();
  #newDrops: Drop[] = [];
  #id: string;
  #rules = new QuotaRules();
  #sequence = 0;
  /** The pass over all limited prefixes, until it has ended. */
  #pass: AsyncIterator<string | undefined> | undefined;
  #passCount = 0;
  #isInFirstPass = true;
  /** Set if a prefix that is not tracked may be near its limit. */
  #isPassDue = false;
  #retentionTerms = "";
  #indexes: readonly DeclaredIndex[] = [];
  #otherAtMs = -Infinity;
  #isBusy = false;
  #isDisposed = false;
  /** The last key that was written, and its prefixes. Its index entries come next to it. */
  #last: { readonly key: string; readonly tracked: readonly Tracked[] } | undefined;

  constructor(shard: ShardParts, { clock, rules, instanceCountMax, newId }: UsageMeterConfig) {
    this.shard = shard;
    this.#hashes = { start: shard.record.start, end: shard.record.end };
    this.#clock = clock;
    this.#newId = newId;
    this.#id = newId();
    this.#rules = rules;
    this.#instanceCountMax = instanceCountMax;
    this.#waiting = new PatternBudget(instanceCountMax, () => this.#rules.patterns.length);
    this.#kept = new PatternBudget(instanceCountMax, () => this.#rules.patterns.length);
    this.#startPass();
    for (const drop of dropsOf(shard.engine.applied.horizons)) this.#seenDrops.add(drop);
    this.#observing = shard.engine.observeWrites(this);
  }

  /** False once the shard has another leader, other hashes or another tree. */
  get isCurrent(): boolean {
    const { record: { start, end }, group } = this.shard;
    // Work is skipped meanwhile, so a leader that returns needs a new meter.
    if (!group.isLeader) this[Symbol.dispose]();
    return !this.#isDisposed && start === this.#hashes.start && end === this.#hashes.end;
  }

  /** True until every limited prefix was measured once. */
  get isInFirstPass(): boolean {
    return this.#isInFirstPass;
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#observing[Symbol.dispose]();
  }

  written(treeKey: string, sizeBytes: number): void {
    const space = treeKey[0];
    if (space !== userSpace && space !== indexSpace) return;
    const key = space === userSpace ? treeKey.slice(1) : indexedKeyOf(treeKey);
    if (key !== this.#last?.key) {
      const tracked = this.#rules.prefixesOver(key).flatMap((prefix) => {
        const fits = this.#tracked.has(prefix) || this.#waiting.hasRoom(this.#patternOf(prefix));
        this.#isPassDue ||= !fits;
        return fits ? this.#track(prefix) : [];
      });
      for (const one of tracked) this.#noteChange(one);
      this.#last = { key, tracked };
    }
    for (const one of this.#last.tracked) one.writtenBytes += sizeBytes;
  }

  dropped(drops: readonly Drop[]): void {
    for (const drop of drops) {
      if (!this.#seenDrops.has(drop)) this.#newDrops.push(drop);
      this.#seenDrops.add(drop);
    }
  }

  replaced(): void {
    this[Symbol.dispose]();
  }

  /** Adopts the rules that follow the current ones. */
  follow(rules: QuotaRules): void {
    const before = this.#rules;
    this.#rules = rules;
    this.#last = undefined;
    const { set, removed } = rules.changes;
    const hasOtherInstances = rules.patterns.length !== before.patterns.length ||
      rules.patterns.some(({ prefix }) => before.patterns.every((old) => old.prefix !== prefix));
    if (hasOtherInstances || set.length + removed.length > roundCountMax) {
      this.#isInFirstPass = true;
      return this.#startPass();
    }
    // An instance that was too small to keep may be near a lower limit.
    this.#isPassDue ||= rules.patterns !== before.patterns && this.#kept.usedRatio >= smallPart;
    for (const prefix of [...set.map((quota) => quota.prefix), ...removed]) {
      // Another limit for the same prefix changes no usage.
      const staysLimited = before.quotaOf(prefix) && rules.quotaOf(prefix);
      if (staysLimited && this.#tracked.has(prefix)) continue;
      const tracked = this.#track(prefix);
      tracked.writtenBytes = Infinity;
      this.#noteChange(tracked);
    }
  }

  /** Brings the results for some prefixes up to date. */
  async refresh(prefixes: readonly string[], slices: Slices): Promise<void> {
    await this.#noteCatalogChanges(slices);
    for (const prefix of prefixes) {
      await this.#tracked.get(prefix)?.measuring;
      if (!this.isCurrent) return;
      const tracked = this.#track(prefix);
      if (this.#clock.monotonicMs() < tracked.dueMs) continue;
      const isStale = tracked.usage === undefined || this.#changed.has(tracked) ||
        (this.#aging.has(tracked) && this.#hasAged(tracked, this.shard.upkeep.wantedHorizons()));
      if (isStale) await this.#measure(tracked, slices);
    }
  }

  /** Measures a bounded number of the prefixes that have changed, and continues a pass. */
  async runRound(slices: Slices): Promise<void> {
    await this.#noteCatalogChanges(slices);
    for (const tracked of await this.#chooseChanged(slices)) {
      if (this.#changed.has(tracked)) await this.#measure(tracked, slices);
    }
    const hasNewRoom = this.#crowded.keys().some((pattern) => this.#kept.hasRoom(pattern));
    if (this.#pass === undefined && (this.#isPassDue || hasNewRoom)) this.#startPass();
    const pass = this.#pass;
    for (let count = 0; pass && pass === this.#pass && count < roundCountMax; count++) {
      const next = await pass.next().catch((error) => {
        if (!(error instanceof StorageError)) throw error;
        this.#startPass();
      });
      if (next === undefined || !this.isCurrent) return;
      if (next.done && pass === this.#pass) this.#endPass();
      if (next.value !== undefined) await this.#measure(this.#track(next.value), slices);
      await slices.next();
    }
    await this.#forgetUnneeded(slices);
  }

  /** Returns up to `countMax` results that a reader lacks. `known` has its last sequence number by meter. */
  report(known: Readonly<Record<string, number>>, countMax: number): UsageReport {
    const after = known[this.#id] ?? 0;
    const start = partitionPoint(this.#results, ({ sequence }) => sequence <= after);
    const results = this.#results.slice(start, start + countMax);
    const hasMore = start + countMax < this.#results.length;
    const sequence = hasMore ? results[countMax - 1].sequence : this.#sequence;
    const rows = results.filter((result) => this.#isLatest(result)).map(({ row }) => row);
    return {
      ...{ ...this.#hashes, meter: this.#id, after, sequence, rows, hasMore },
      isComplete: !this.#isInFirstPass && !hasMore,
      isBusy: this.#isBusy || this.#pass !== undefined,
      ...this.#crowded.size > 0 && { crowded: [...this.#crowded.keys()] },
    };
  }

  #startPass(): void {
    this.#pass = this.#allPrefixes();
    this.#passCount++;
    this.#isPassDue = false;
  }

  #endPass(): void {
    this.#pass = undefined;
    this.#isInFirstPass = false;
    for (const [pattern, passCount] of this.#crowded) {
      if (passCount < this.#passCount) this.#crowded.delete(pattern);
    }
  }

  #patternOf(prefix: string): string | undefined {
    const quota = this.#rules.quotaOf(prefix);
    return quota?.isPattern && quota.prefix;
  }

  #track(prefix: string): Tracked {
    let tracked = this.#tracked.get(prefix);
    if (tracked !== undefined) return tracked;
    tracked = {
      prefix,
      pattern: this.#patternOf(prefix),
      usage: undefined,
      sequence: 0,
      writtenBytes: 0,
      measuredIndex: 0,
      dueMs: -Infinity,
      measuring: undefined,
    };
    this.#tracked.set(prefix, tracked);
    this.#waiting.add(tracked.pattern, 1);
    return tracked;
  }

  #noteChange(tracked: Tracked): void {
    if (!this.#changed.has(tracked)) this.#changed.set(tracked, this.#clock.monotonicMs());
  }

  /** Notes the prefixes that a new drop, another retention rule or the loss of an index may have changed. */
  async #noteCatalogChanges(slices: Slices): Promise<void> {
    const { horizons } = this.shard.engine.applied;
    const indexes = chargedIndexes(horizons);
    const hasLostIndex = this.#indexes
      .some((old) => indexes.every(({ version }) => version !== old.version));
    this.#indexes = indexes;
    const terms = JSON.stringify(horizons.rules.map((rule) => [rule.prefix, rule.versionCount]));
    const hasOtherTerms = terms !== this.#retentionTerms;
    this.#retentionTerms = terms;
    const drops = this.#newDrops.sort((left, right) => left.prefix < right.prefix ? -1 : 1);
    this.#newDrops = [];
    if (drops.length === 0 && !hasOtherTerms && !hasLostIndex) return;
    for (const { prefix } of drops) {
      if (prefix[0] === userSpace) this.written(prefix, 0);
    }
    for (const [count, tracked] of [...this.#tracked.values()].entries()) {
      const isChanged = hasLostIndex || (hasOtherTerms && bytesOf(tracked.usage)[1] > 0) ||
        hiddenThrough(drops, userSpace + tracked.prefix, versionMax) > 0;
      if (isChanged && this.#tracked.get(tracked.prefix) === tracked) this.#noteChange(tracked);
      if (count % checksPerStep === 0) await slices.next();
    }
  }

  #hasAged({ prefix, usage, measuredIndex }: Tracked, horizons: Horizons): boolean {
    if (usage === undefined) return false;
    const { engine, replica } = this.shard;
    if (usage.expiryVersion <= replica.versionNow) return true;
    if (usage.isInMemory && engine.durableIndex >= measuredIndex) return true;
    if (usage.releaseVersion > largestHorizon(horizons)) return false;
    const { start, end } = treeRange(prefixRange(prefix));
    return usage.releaseVersion <= horizonOver(horizons, start, end);
  }

  async #chooseChanged(slices: Slices): Promise<Tracked[]> {
    if (!this.isCurrent) return [];
    const horizons = this.shard.upkeep.wantedHorizons();
    const nowMs = this.#clock.monotonicMs();
    let count = 0;
    for (const tracked of this.#aging) {
      if (!this.#changed.has(tracked) && this.#hasAged(tracked, horizons)) {
        this.#noteChange(tracked);
      }
      if (++count % checksPerStep === 0) await slices.next();
    }
    const otherCount = Math.min(
      otherCountMax,
      Math.ceil((nowMs - this.#otherAtMs) / 1_000 * otherCountPerSecond),
    );
    this.#otherAtMs = nowMs;
    const near: { tracked: Tracked; urgency: number }[] = [];
    const others: Tracked[] = [];
    for (const [tracked, sinceMs] of [...this.#changed]) {
      if (++count % checksPerStep === 0) await slices.next();
      if (nowMs < tracked.dueMs) continue;
      // Without a result, a prefix may be one that was not kept.
      const isUnknown = tracked.sequence === 0 && !this.#kept.hasRoom(tracked.pattern, smallPart);
      const ratio = isUnknown ? 1 : this.#ratioOf(tracked);
      const urgency = Math.min(ratio, 4) * (nowMs - sinceMs + 1_000);
      if (ratio >= nearRatio) near.push({ tracked, urgency });
      else if (others.length < otherCount) others.push(tracked);
    }
    this.#isBusy = near.length > roundCountMax;
    if (this.#isBusy) near.sort((left, right) => right.urgency - left.urgency);
    return [...near.slice(0, roundCountMax).map(({ tracked }) => tracked), ...others];
  }

  /** Returns this shard's share of the limit of a prefix. */
  #shareOf(prefix: string): number {
    const { start, end } = this.#hashes;
    return (this.#rules.quotaOf(prefix)?.sizeBytesMax ?? 0) * (end - start) / hashCount;
  }

  /** Returns how much of the shard's share a prefix may be using. */
  #ratioOf({ prefix, usage, writtenBytes }: Tracked): number {
    const [liveBytes, retainedBytes] = bytesOf(usage);
    const sizeBytes = liveBytes + retainedBytes / retainedFactor + writtenBytes;
    return sizeBytes / Math.max(1, this.#shareOf(prefix));
  }

  async #measure(tracked: Tracked, slices: Slices): Promise<void> {
    if (!this.isCurrent) return;
    await (tracked.measuring ??= this.#read(tracked, slices)
      .finally(() => tracked.measuring = undefined));
    await slices.next();
  }

  async #read(tracked: Tracked, slices: Slices): Promise<void> {
    const { engine, replica, upkeep } = this.shard;
    const { prefix, writtenBytes } = tracked;
    // The writes of an entry that is still being applied were announced, but cannot be read yet.
    if (!engine.isSuspended) {
      this.#changed.delete(tracked);
      tracked.writtenBytes = 0;
    }
    this.#last = undefined;
    tracked.measuredIndex = engine.applied.index;
    const isLimited = this.#rules.quotaOf(prefix) !== undefined;
    try {
      const usage = await engine.usageOf({
        ranges: isLimited ? rangesOf(prefix, chargedIndexes(engine.applied.horizons)) : [],
        // A tenant is not charged for its predecessor. It cannot drop its whole prefix itself.
        after: hiddenThrough(dropsOf(engine.applied.horizons), userSpace + prefix, versionMax),
        version: replica.versionNow,
        horizons: upkeep.wantedHorizons(),
        preciseFromBytes: preciseRatio * this.#shareOf(prefix),
        slices,
      });
      this.#publish(tracked, usage);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      // The last result stays until the prefix can be read again.
      tracked.writtenBytes += writtenBytes;
      this.#noteChange(tracked);
    }
  }

  #publish(tracked: Tracked, usage: RangeUsage): void {
    const { prefix, sequence } = tracked;
    if (this.#tracked.get(prefix) !== tracked) return;
    const [before, after] = [bytesOf(tracked.usage), bytesOf(usage)];
    tracked.usage = usage;
    if (sequence === 0 && !this.#keep(tracked)) return;
    const pauseMs = usage.cost > freeCostMax ? usage.cost / costPerPauseMs : 0;
    tracked.dueMs = this.#clock.monotonicMs() + Math.min(pauseMs, pauseMsMax);
    const isAging = usage.isInMemory ||
      Math.min(usage.expiryVersion, usage.releaseVersion) < Infinity;
    this.#aging[isAging ? "add" : "delete"](tracked);
    this.#empty[after[0] + after[1] === 0 ? "add" : "delete"](tracked);
    if (sequence > 0 && before[0] === after[0] && before[1] === after[1]) return;
    tracked.sequence = ++this.#sequence;
    this.#results.push({ sequence: tracked.sequence, row: [prefix, ...after] });
    if (this.#results.length > 2 * this.#tracked.size) {
      this.#results = this.#results.filter((result) => this.#isLatest(result));
    }
  }

  /** Moves a prefix with its first result to the kept ones. Returns false if it has no room there. */
  #keep(tracked: Tracked): boolean {
    const pattern = this.#patternOf(tracked.prefix);
    const isNear = this.#ratioOf(tracked) >= nearRatio;
    if (pattern !== undefined && !this.#kept.hasRoom(pattern, isNear ? 1 : smallPart)) {
      if (isNear) this.#crowded.set(pattern, this.#passCount);
      if (isNear || !this.#changed.has(tracked)) this.#forget(tracked);
      return false;
    }
    this.#waiting.add(tracked.pattern, -1);
    this.#kept.add(tracked.pattern = pattern, 1);
    return true;
  }

  #isLatest({ sequence, row: [prefix] }: Result): boolean {
    return this.#tracked.get(prefix)?.sequence === sequence;
  }

  #forget(tracked: Tracked): void {
    this.#tracked.delete(tracked.prefix);
    (tracked.sequence === 0 ? this.#waiting : this.#kept).add(tracked.pattern, -1);
    this.#changed.delete(tracked);
    this.#aging.delete(tracked);
    this.#empty.delete(tracked);
    this.#last = undefined;
  }

  /**
   * Forgets the empty prefixes once they are the majority, and the small ones too if room is short. Readers then begin
   * anew, and forget them as well.
   */
  async #forgetUnneeded(slices: Slices): Promise<void> {
    const isShort = this.#kept.usedRatio >= nearlyFullPart;
    if (!isShort && this.#empty.size <= Math.max(emptyCountMin, this.#tracked.size / 2)) return;
    const isUnneeded = (tracked: Tracked): boolean =>
      tracked.sequence > 0 && !this.#changed.has(tracked) && tracked.measuring === undefined &&
      (this.#empty.has(tracked) ||
        (!this.#kept.hasRoom(tracked.pattern, smallPart) && this.#ratioOf(tracked) < nearRatio));
    const unneeded: Tracked[] = [];
    for (const [count, tracked] of [...isShort ? this.#tracked.values() : this.#empty].entries()) {
      if (isUnneeded(tracked)) unneeded.push(tracked);
      if (count % checksPerStep === 0) await slices.next();
    }
    if (unneeded.length < freedPartMin * this.#instanceCountMax) return;
    for (const tracked of unneeded) if (isUnneeded(tracked)) this.#forget(tracked);
    this.#id = this.#newId();
  }

  /** Yields every limited prefix that may have entries, and those that are no longer limited. */
  async *#allPrefixes(): AsyncGenerator<string | undefined, undefined> {
    const { engine } = this.shard;
    const rules = this.#rules;
    for (const prefix of [...this.#tracked.keys()]) {
      if (rules.quotaOf(prefix) === undefined) yield prefix;
    }
    for (const { prefix, isPattern } of rules.quotas) if (isPattern !== true) yield prefix;
    for (const { head, tail } of rules.patterns) {
      for (let { start, end } = treeRange(prefixRange(head));;) {
        const key = await readWithoutBlocking(() => engine.firstKeyIn({ start, end }));
        if (key === undefined) break;
        const segment = instanceOf({ head, tail: "" }, key.slice(1))?.prefix;
        start = segment === undefined ? `${key}\0` : treeRange(prefixRange(segment)).end;
        const prefix = segment && segment + tail;
        // An exception came with the literal quotas.
        yield prefix && rules.quotaOf(prefix)?.isPattern ? prefix : undefined;
      }
    }
  }
}

/** Returns the indexes whose entries count: those on patterns, unless their build has failed. */
function chargedIndexes({ catalog }: Horizons): readonly DeclaredIndex[] {
  return catalog?.indexes.filter(({ tail, clash }) => tail !== undefined && !clash) ?? [];
}

/** Returns the keys under a prefix, and the entries of the instances of indexes that lie within it. */
function rangesOf(prefix: string, indexes: readonly DeclaredIndex[]): UsageRequest["ranges"] {
  const treePrefix = userSpace + prefix;
  const starts = indexes.flatMap((index) => {
    const segment = instanceOf({ head: index.prefix, tail: "" }, treePrefix);
    const indexed = segment === undefined ? index.prefix : segment.prefix + index.tail;
    return indexed.startsWith(treePrefix) ? entriesUnder(index, treePrefix) ?? [] : [];
  });
  return [treePrefix, ...starts].map((start) => ({ start, end: endOfPrefix(start) }));
}

function bytesOf(usage: RangeUsage | undefined): [liveBytes: number, retainedBytes: number] {
  return [Math.round(usage?.liveBytes ?? 0), Math.round(usage?.retainedBytes ?? 0)];
}
