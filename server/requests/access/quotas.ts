/**
 * Collects the usage of quotas from the leaders of all shards, and decides which quotas are exceeded.
 *
 * Each node with data asks all nodes every 10 s for the results that have changed, and at once for a prefix whose quota
 * has changed. Incomplete results never lower a usage, so a change of leader or a split unblocks nobody. After a start,
 * a write waits for the usage of its own prefixes. Without quotas nothing runs.
 *
 * @module
 */
import {
  hashOfKey,
  type Quota,
  QuotaRules,
  retainedFactor,
  type ShardBytes,
  ShardError,
  type UsageQuestion,
  type UsageReport,
  withChanges,
} from "../../node/mod.ts";
import { ignore, Slices, type Timer, withTimeLimit } from "../../../storage/env/mod.ts";
import type { AppContext } from "../context/context.ts";
import { NodeQuestion } from "../context/node_question.ts";
import { isExceeded, QuotaLimits, type QuotaUse, usedRatioOf } from "./quota_limits.ts";
import { ShardUsage } from "./shard_usage.ts";

const everyMs = 10_000;
/** Time between two rounds while results are missing, as after a start. */
const soonMs = 1_000;
const askMsMax = 2_000;
/** After the first shard has reported, writes wait this long for the others. */
const stragglerMsMax = 3_000;
const catchUpMsMax = 5_000;
const retryMs = 100;
/** The part of its time that a write keeps for itself. */
const writePart = 1 / 4;
const awaitedCountMax = 100_000;
const askedCountMax = 1_000;
/** Exceeded quotas that each round names in turn, because a shard with a small part of one takes its time. */
const recheckedCountMax = 64;
const judgedPerStep = 512;
/** The part of the allowance for old versions from which etcd's history is released. */
const nearlyFullRatio = 0.9;

/** The quotas, as one node measures them. */
export class Quotas extends QuotaLimits {
  /** Called when `exceeded` or `isKnown` may have changed. */
  onChange: (() => void) | undefined;
  rules: QuotaRules = new QuotaRules();
  /** False from the first quota, or a new pattern, until the shards have measured every prefix. */
  isKnown = true;
  readonly #context: AppContext;
  readonly #usageQuestion: NodeQuestion<UsageQuestion, readonly UsageReport[]>;
  readonly #bytesQuestion: NodeQuestion<readonly string[], readonly ShardBytes[]>;
  /** The limited prefixes that are not empty. */
  readonly #uses = new Map<string, QuotaUse>();
  /** The prefixes whose usage is incomplete. */
  readonly #incomplete = new Set<string>();
  /** The prefixes that the next request names. */
  readonly #wanted = new Set<string>();
  /** The prefixes for which a write has waited, until all usage is known. */
  readonly #awaited = new Set<string>();
  #unjudged = new Set<string>();
  #shards = new ShardUsage();
  #next: PromiseWithResolvers<void> | undefined;
  /** Set after a start, while the stored quotas may lack the last changes. */
  #catchingUp: Promise<void> | undefined;
  #isAsking = false;
  #isRoundDue = false;
  #timer: Timer | undefined;
  #firstReportMs = Infinity;
  #recheckedCount = 0;
  #usedRatioMax: number | undefined;

  constructor(context: AppContext) {
    super();
    const { cluster, node, closing } = context;
    this.#context = context;
    this.#usageQuestion = new NodeQuestion(context, {
      kind: "quota_usage",
      answer: (question) => node.quotaUsage(question),
    });
    this.#bytesQuestion = new NodeQuestion(context, {
      kind: "prefix_bytes",
      answer: (prefixes) => node.prefixBytes(prefixes),
    });
    // The others pass all writes on.
    if (!cluster.holdsData) return;
    closing.addEventListener("abort", () => this.#timer?.cancel(), { once: true });
    cluster.onAccess(() => this.#follow());
    if (cluster.access.quotas.length > 0) {
      this.#catchingUp = cluster
        .refreshAccess({ deadlineMs: context.clock.monotonicMs() + catchUpMsMax })
        .catch(ignore(ShardError)).catch(context.onFatal).then(() => {
          this.#catchingUp = undefined;
          this.#request();
        });
    }
    this.#follow();
  }

  /** The usage of the limited prefixes that are not empty, in no order. */
  uses(): IteratorObject<QuotaUse> {
    return this.#uses.values();
  }

  /** Returns the limit and the usage of a prefix; undefined if it has no limit of its own. */
  useOf(prefix: string): QuotaUse | undefined {
    return this.#withLimit(prefix, this.#uses.get(prefix));
  }

  /**
   * Resolves once the reachable shards have measured some prefixes, as far as they have changed. A silent member delays
   * that, so it waits for at most half of the remaining time.
   */
  async refresh(prefixes: readonly string[], deadlineMs: number): Promise<void> {
    if (this.rules.quotas.length === 0 && !this.#isAsking) return;
    const { clock } = this.#context;
    const limitMs = Math.max(0, deadlineMs - clock.monotonicMs()) / 2;
    await withTimeLimit(this.#measure(prefixes), { clock, limitMs });
  }

  override whenKnown(keys: () => readonly string[], deadlineMs: number): Promise<void> | undefined {
    if (this.isKnown) return undefined;
    if (this.#catchingUp !== undefined) {
      if (keys().length === 0) return undefined;
      const { clock } = this.#context;
      // The write may succeed without the meta group.
      const limitMs = Math.max(0, deadlineMs - clock.monotonicMs()) / 2;
      return withTimeLimit(this.#catchingUp, { clock, limitMs }).then(() =>
        this.#awaitUsage(keys().flatMap((key) => this.rules.prefixesOver(key)), deadlineMs)
      );
    }
    const unknown = [...new Set(keys().flatMap((key) => this.rules.prefixesOver(key)))]
      .filter((prefix) => !this.#awaited.has(prefix) && !this.#shards.totalOf(prefix).isComplete);
    return unknown.length === 0 ? undefined : this.#awaitUsage(unknown, deadlineMs);
  }

  /** Returns the figures for `/metrics`. Everybody may see those, so they name no prefix. */
  statistics(): object {
    this.#usedRatioMax ??= this.uses().reduce((most, use) => Math.max(most, usedRatioOf(use)), 0);
    return {
      quotas: this.rules.quotas.length,
      quotasExceeded: this.exceeded.length,
      quotaUsedRatioMax: this.#usedRatioMax,
    };
  }

  get #hasReports(): boolean {
    return this.#shards.hasAllShards ||
      this.#context.clock.monotonicMs() >= this.#firstReportMs + stragglerMsMax;
  }

  async #measure(prefixes: readonly string[]): Promise<void> {
    for (const prefix of prefixes) this.#wanted.add(prefix);
    do await this.#request().promise; while (prefixes.some((prefix) => this.#wanted.has(prefix)));
  }

  #crowdedOver(key: string): Quota | undefined {
    const hash = hashOfKey(key, this.#context.cluster.shardMap.rule);
    return this.rules.prefixesOver(key).values().map((prefix) => {
      const quota = this.rules.quotaOf(prefix);
      return quota?.isPattern && this.#shards.isUntracked(hash, quota.prefix, prefix) && quota;
    }).find((quota) => typeof quota === "object");
  }

  async #awaitUsage(prefixes: readonly string[], deadlineMs: number): Promise<void> {
    const { clock, closing } = this.#context;
    const startMs = clock.monotonicMs();
    if (prefixes.length === 0) return;
    await this.refresh(prefixes, deadlineMs);
    // The write needs time too, and may succeed without the shards that are silent.
    const untilMs = deadlineMs - Math.max(retryMs, (deadlineMs - startMs) * writePart);
    while (!this.isKnown && !this.#hasReports) {
      if (closing.aborted || clock.monotonicMs() + retryMs >= untilMs) return;
      await clock.sleep(retryMs);
      await this.refresh(prefixes, untilMs);
    }
    if (this.#awaited.size >= awaitedCountMax) this.#awaited.clear();
    for (const prefix of this.isKnown ? [] : prefixes) this.#awaited.add(prefix);
  }

  #follow(): void {
    const { quotas } = this.#context.cluster.access;
    const before = this.rules;
    if (quotas === before.quotas || quotas.length + before.quotas.length === 0) return;
    const { changes: { set, removed }, patterns } = this.rules = new QuotaRules(quotas, before);
    const changed = [...set.map(({ prefix }) => prefix), ...removed];
    const isExtensive = patterns !== before.patterns || changed.length > judgedPerStep;
    const hasNewPattern = patterns.some(({ prefix }) =>
      before.patterns.every((old) => old.prefix !== prefix)
    );
    if (before.quotas.length === 0 || hasNewPattern) this.isKnown = false;
    if (isExtensive) {
      for (const prefix of this.#uses.keys()) this.#unjudged.add(prefix);
      for (const prefix of hasNewPattern ? this.#shards.prefixes() : changed) {
        this.#unjudged.add(prefix);
      }
    } else {
      this.#judge(changed);
      // The last result may be too old for a new or lower limit.
      for (const { prefix, sizeBytesMax } of set) {
        if (sizeBytesMax < (before.quotaOf(prefix)?.sizeBytesMax ?? Infinity)) {
          this.#wanted.add(prefix);
        }
      }
    }
    this.onChange?.();
    this.#isRoundDue ||= isExtensive || !this.isKnown || quotas.length === 0;
    if (this.#isRoundDue || this.#wanted.size > 0) this.#request();
  }

  /** Schedules a request to the shards that begins later than this call. Its promise never rejects. */
  #request(): { readonly promise: Promise<void> } {
    const next = this.#next ??= Promise.withResolvers();
    if (!this.#isAsking) this.#askWhileWanted().catch(this.#context.onFatal);
    return next;
  }

  async #askWhileWanted(): Promise<void> {
    this.#isAsking = true;
    // The caller may be inside the apply loop.
    await Promise.resolve();
    for (let next; (next = this.#next) !== undefined; next.resolve()) {
      this.#next = undefined;
      if (this.#context.closing.aborted) this.#wanted.clear();
      else await this.#ask();
    }
    this.#isAsking = false;
  }

  async #ask(): Promise<void> {
    const { clock, closing } = this.#context;
    const startMs = clock.monotonicMs();
    const { patterns } = this.rules;
    const isCaughtUp = this.#catchingUp === undefined;
    const startsRound = this.#isRoundDue;
    this.#isRoundDue = false;
    const prefixes = this.#wanted.values().take(askedCountMax).toArray();
    for (const prefix of prefixes) this.#wanted.delete(prefix);
    if (startsRound) prefixes.push(...this.#nextRechecked());
    await this.#judgeChanged();
    const reports = await this.#reportsFor({ known: this.#shards.known, prefixes, startsRound });
    for (const report of reports) this.#shards.take(report, this.#unjudged);
    if (reports.length > 0) this.#firstReportMs = Math.min(this.#firstReportMs, startMs);
    const isComplete = this.#shards.hasAllShards && this.#shards.hasAllPrefixes;
    if (isComplete) this.#unjudged = this.#unjudged.union(this.#incomplete);
    await this.#judgeChanged();
    const isOff = this.rules.quotas.length === 0;
    if (isOff) [this.#shards, this.#firstReportMs] = [new ShardUsage(), Infinity];
    this.isKnown ||= isOff ||
      (isCaughtUp && patterns === this.rules.patterns && this.#hasReports &&
        this.#shards.hasAllPrefixes);
    if (this.isKnown) this.#awaited.clear();
    this.crowdedOver = this.#shards.isCrowded ? (key) => this.#crowdedOver(key) : undefined;
    this.onChange?.();
    if (this.#wanted.size > 0 || reports.some(({ hasMore }) => hasMore)) this.#request();
    if (!startsRound) return;
    this.#timer?.cancel();
    if (isOff || closing.aborted) return;
    const isSoon = !isComplete || reports.some(({ isBusy }) => isBusy);
    const leftMs = isSoon ? 0 : startMs + everyMs - clock.monotonicMs();
    this.#timer = clock.setTimer(Math.max(soonMs, leftMs), () => {
      this.#isRoundDue = true;
      this.#request();
    });
  }

  async #reportsFor(question: UsageQuestion): Promise<UsageReport[]> {
    const { clock, node } = this.#context;
    const deadlineMs = clock.monotonicMs() + askMsMax;
    if (node.protocol() >= 20) {
      return [...(await this.#usageQuestion.ask(question, deadlineMs)).values()].flat();
    }
    // Release 0.6.0 reports all stored bytes as one number.
    const prefixes = this.rules.quotas.map(({ prefix }) => prefix);
    const told = await this.#bytesQuestion.ask(prefixes, deadlineMs);
    return [...told.values()].flat().map(({ start, end, sizesBytes }) => ({
      ...{ start, end, meter: `${start}-${end}`, after: 0, sequence: 0 },
      ...{ isComplete: true, hasMore: false, isBusy: false },
      rows: prefixes.map((prefix, place) => [prefix, sizesBytes[place], 0]),
    }));
  }

  #nextRechecked(): string[] {
    if (this.#recheckedCount >= this.exceeded.length) this.#recheckedCount = 0;
    const start = this.#recheckedCount;
    this.#recheckedCount += recheckedCountMax;
    return this.exceeded.slice(start, this.#recheckedCount).map(({ prefix }) => prefix);
  }

  async #judgeChanged(): Promise<void> {
    const prefixes = [...this.#unjudged];
    this.#unjudged.clear();
    const slices = new Slices(this.#context.clock);
    for (let start = 0; start < prefixes.length; start += judgedPerStep) {
      if (start > 0) await slices.next();
      this.#judge(prefixes.slice(start, start + judgedPerStep));
    }
  }

  /** Compares the usage of prefixes with their limits. */
  #judge(prefixes: readonly string[]): void {
    const set: QuotaUse[] = [];
    const removed: string[] = [];
    let needsSpace = false;
    const countsStoredBytes = this.#context.node.protocol() < 20;
    for (const prefix of prefixes) {
      const before = this.#uses.get(prefix);
      const use = this.#nextUse(prefix, before);
      if (JSON.stringify(use) === JSON.stringify(before)) continue;
      this.#usedRatioMax = undefined;
      if (use === undefined) this.#uses.delete(prefix);
      else this.#uses.set(prefix, use);
      if (use !== undefined && isExceeded(use)) set.push(use);
      else if (before !== undefined && isExceeded(before)) removed.push(prefix);
      // A full prefix that nobody writes gains nothing from further releases.
      needsSpace ||= use !== undefined &&
        (countsStoredBytes ? use.liveBytes : use.retainedBytes / retainedFactor) >
          nearlyFullRatio * use.sizeBytesMax;
    }
    this.exceeded = withChanges(this.exceeded, { set, removed });
    if (needsSpace) this.#context.node.releaseHistory?.();
  }

  #nextUse(prefix: string, before: QuotaUse | undefined): QuotaUse | undefined {
    const total = this.#shards.totalOf(prefix);
    const floor = total.isComplete ? undefined : before;
    const liveBytes = Math.max(total.liveBytes, floor?.liveBytes ?? 0);
    const retainedBytes = Math.max(total.retainedBytes, floor?.retainedBytes ?? 0);
    const usedBytes = liveBytes + retainedBytes;
    const use = usedBytes === 0 ? undefined : this.#withLimit(prefix, { liveBytes, retainedBytes });
    this.#incomplete[use === undefined || total.isComplete ? "delete" : "add"](prefix);
    if (use === undefined || !isExceeded(use)) return use;
    // A partial measurement would understate the backlog.
    const backlogBytes = total.isComplete
      ? Math.min(usedBytes, before?.backlogBytes ?? Infinity)
      : before?.backlogBytes;
    return { ...use, backlogBytes };
  }

  #withLimit(
    prefix: string,
    { liveBytes = 0, retainedBytes = 0 }: Partial<QuotaUse> = {},
  ): QuotaUse | undefined {
    const quota = this.rules.quotaOf(prefix);
    if (quota === undefined) return undefined;
    const pattern = quota.isPattern && quota.prefix;
    return { prefix, sizeBytesMax: quota.sizeBytesMax, pattern, liveBytes, retainedBytes };
  }
}
