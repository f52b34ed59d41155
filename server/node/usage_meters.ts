/**
 * Reports the usage of quotas in the shards that a node leads.
 *
 * Only leaders report, so one copy of each shard counts, and none that is still being filled. Requests drive all work.
 *
 * @module
 */
import { type Quota, QuotaRules } from "../../sharding/cluster/state/quota_state.ts";
import { type Clock, Slices, withTimeLimit } from "../../storage/env/mod.ts";
import type { ShardParts } from "./shard.ts";
import { instanceCountMax, UsageMeter, type UsageReport } from "./usage_meter.ts";

/** A request for the results that a node lacks. Between nodes as JSON, from protocol 20. */
export interface UsageQuestion {
  /** The last sequence number that it has of each meter. */
  readonly known: Readonly<Record<string, number>>;
  /** Prefixes whose results must be up to date. */
  readonly prefixes: readonly string[];
  /** True to measure the other prefixes that have changed, too. */
  readonly startsRound: boolean;
}

/** Dependencies of {@linkcode UsageMeters}. */
export interface UsageMetersConfig {
  readonly clock: Clock;
  /** Differs between all nodes, and between the starts of one. */
  readonly name: string;
  /** Tests lower it. */
  readonly instanceCountMax?: number;
  shards(): readonly ShardParts[];
  quotas(): readonly Quota[];
}

/** Measurements that take longer continue, and appear in a later report. */
const waitMsMax = 1_000;
const rowCountMax = 4_096;
const threadShare = 0.1;
const firstPassThreadShare = 0.25;

/** The meters of one data thread. */
export class UsageMeters {
  readonly #config: UsageMetersConfig;
  readonly #stopping = new AbortController();
  readonly #running = new Set<Promise<void>>();
  #meters: UsageMeter[] = [];
  #rules = new QuotaRules();
  #idCount = 0;
  #round: Promise<void> | undefined;
  #failure: unknown;

  constructor(config: UsageMetersConfig) {
    this.#config = config;
  }

  /** Returns one report for each shard that is led here. */
  async report({ known, prefixes, startsRound }: UsageQuestion): Promise<UsageReport[]> {
    const { clock } = this.#config;
    const meters = this.#currentMeters();
    const work = [this.#run(async () => {
      const slices = new Slices(clock, { signal: this.#stopping.signal });
      for (const meter of meters) await meter.refresh(prefixes, slices);
    })];
    if (startsRound) {
      this.#round ??= this.#run(() => this.#runRound(meters)).then(() => this.#round = undefined);
      work.push(this.#round);
    }
    await withTimeLimit(Promise.all(work), { clock, limitMs: waitMsMax });
    if (this.#failure !== undefined) throw this.#failure;
    return meters.filter(({ isCurrent }) => isCurrent)
      .map((meter) => meter.report(known, Math.ceil(rowCountMax / meters.length)));
  }

  /** Resolves once no measurement is running. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#currentMeters();
    await Promise.all(this.#running);
  }

  #currentMeters(): readonly UsageMeter[] {
    const { clock, name } = this.#config;
    const quotas = this.#config.quotas();
    const isOn = quotas.length > 0 && !this.#stopping.signal.aborted;
    const led = isOn ? this.#config.shards().filter(({ group }) => group.isLeader) : [];
    const kept = this.#meters.filter((meter) => meter.isCurrent && led.includes(meter.shard));
    for (const meter of this.#meters) if (!kept.includes(meter)) meter[Symbol.dispose]();
    if (quotas !== this.#rules.quotas) {
      this.#rules = new QuotaRules(quotas, this.#rules);
      for (const meter of kept) meter.follow(this.#rules);
    }
    const config = {
      clock,
      rules: this.#rules,
      instanceCountMax: this.#config.instanceCountMax ?? instanceCountMax,
      newId: () => `${name}.${++this.#idCount}`,
    };
    return this.#meters = led.map((shard) =>
      kept.find((meter) => meter.shard === shard) ?? new UsageMeter(shard, config)
    );
  }

  async #runRound(meters: readonly UsageMeter[]): Promise<void> {
    const isFirstPass = meters.some(({ isInFirstPass }) => isInFirstPass);
    const slices = new Slices(this.#config.clock, {
      threadShare: isFirstPass ? firstPassThreadShare : threadShare,
      isUnlimitedWhenQuiet: true,
      signal: this.#stopping.signal,
    });
    for (const meter of meters) await meter.runRound(slices);
  }

  /** Runs work that may outlast its request. It never rejects: a report throws its error instead. */
  #run(work: () => Promise<void>): Promise<void> {
    const running = work().catch((error) => {
      if (error !== this.#stopping.signal.reason) this.#failure = error;
    }).finally(() => this.#running.delete(running));
    this.#running.add(running);
    return running;
  }
}
