/**
 * Draws the samples of all shards on a node, one at a time, and draws them again once a tenth has changed.
 *
 * A shard has a sample of all its keys, one for the prefix of each index, and one for each of the last prefixes that
 * were analyzed. So a prefix with few of the keys is known as well as a large one.
 *
 * Invariants:
 *
 *  1. The kept samples take three quarters of `memoryBytes` at most, and the one that is being drawn the rest.
 *  2. While clients write, drawing again takes a hundredth of the thread.
 *  3. No timer runs while nothing is applied and no sample is due.
 *
 * @module
 */
import { type Clock, JobTracker, type Logger, SeededRandom } from "../../../storage/env/mod.ts";
import { type Drop, type Engine, hiddenThrough, type WriteTally } from "../../../storage/mod.ts";
import { ShardError } from "../model/errors.ts";
import { checkDeadline, resharding } from "../model/failures.ts";
import { prefixRange, treeKeyOf, treeRange, userKeyOf } from "../model/key_codec.ts";
import { pause } from "../model/pause.ts";
import type { Replica } from "../replica/replica.ts";
import { type KeptEntry, Reservoir } from "../statistics/reservoir.ts";
import type { Sample, SampledEntry } from "../statistics/sample.ts";

/** Dependencies of a {@linkcode Sampler}. */
export interface SamplerConfig {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Time between two looks for samples that are due; 0 draws by request only. */
  readonly lookMs: number;
  /** Entries of a sample. */
  readonly entryCount: number;
  /** Memory of all samples. */
  readonly memoryBytes: number;
}

/** A shard on this node. */
export interface SampledShard {
  readonly engine: Pick<Engine, "sample" | "tallyWrites">;
  readonly replica: Pick<
    Replica,
    "samples" | "catalog" | "lifecycle" | "lastVersion" | "versionNow"
  >;
}

/** The result of `analyze` on one node. */
export interface Analysis {
  readonly shardCount: number;
  readonly sampledCount: number;
}

/** The changed share from which a sample is drawn again. */
const changedMax = 0.1;
/** Shards up to which each gets a sample of the full size. */
const fullySampledCountMax = 32;
const analyzedCountMax = 16;
/** Draws that may wait, for each shard: one request for statistics asks for a draw in all. */
const waitingCountMax = 16;
/** Most bytes that one draw reads. */
const readSizeBytesMax = 128 * 1_048_576;
/** Parts of the memory: for all samples that are kept, and for one sample. */
const keptPart = 3 / 4;
const onePart = 3 / 16;
/** The part of the thread that a draw takes if nobody waits for it. */
const threadShare = 0.25;
/** The rest after such draws, as a multiple of their time: while clients write, and when they have stopped. */
const restFactors = { busy: 24, quiet: 2 };
const restMsMax = 600_000;
const retryMs = 10_000;
/** While clients write, the rest begins after this time, so that many shards do not slow them for seconds. */
const busyRoundMsMax = 100;
/** The sample of a shorter prefix is enough for a longer one if this part of its entries is under it. */
const enoughPart = 1 / 8;

/** The samples of a node. */
export class Sampler {
  readonly job: JobTracker = new JobTracker();
  readonly #config: SamplerConfig;
  readonly #shards = new Map<SampledShard, AbortController>();
  readonly #stop = new AbortController();
  /** The oldest first. */
  #analyzed: readonly string[] = [];
  #turn: Promise<unknown> = Promise.resolve();
  #waitingCount = 0;
  #running: Promise<void> | undefined;
  #isWritten = false;
  #drawCount = 0;
  /** A lower bound of the memory that kept samples leave. */
  #spareBytes = 0;
  #rest = { fromMs: 0, workedMs: 0 };
  /** The shard with which the next round begins. */
  #firstPlace = 0;

  constructor(config: SamplerConfig) {
    this.#config = config;
  }

  /** Keeps samples of a shard from now on. */
  add(shard: SampledShard): void {
    this.#shards.set(shard, new AbortController());
    this.#wake();
  }

  /** Forgets a shard. Resolves once its tree is not read any more. */
  async remove(shard: SampledShard): Promise<void> {
    this.#shards.get(shard)?.abort(resharding());
    this.#shards.delete(shard);
    await this.#turn;
  }

  /** Called after every entry that a shard applies. */
  applied(): void {
    this.#isWritten = true;
    this.#wake();
  }

  /**
   * Draws a sample of a prefix in each shard now, and keeps one from now on.
   *
   * @throws {ShardError} `overloaded`. @throws {StorageError} `closed`.
   */
  async analyze(prefix: string): Promise<Analysis> {
    this.#checkRoom();
    if (prefix !== "") {
      const others = this.#analyzed.filter((other) => other !== prefix);
      this.#analyzed = [...others, prefix].slice(-analyzedCountMax);
    }
    const analysis = { shardCount: 0, sampledCount: 0 };
    for (const shard of this.#whole()) {
      // Without a prefix, all that the planner may use.
      for (const one of prefix === "" ? this.#prefixesOf(shard) : [prefix]) {
        const sample = await this.#renew(shard, one, 1);
        analysis.sampledCount += sample?.entries.length ?? 0;
      }
      analysis.shardCount++;
    }
    return analysis;
  }

  /** Draws again each sample that has keys of a prefix and has changed at all. @throws {StorageError} `closed`. */
  async refresh(prefix: string): Promise<void> {
    // A draw that is under way may have read older values.
    await this.#turn;
    for (const shard of this.#whole()) {
      for (const [sampled, { reservoir: { entries }, changed }] of [...keptOf(shard)]) {
        const isStale = changed > 0 && entries.some(({ key }) => key.startsWith(prefix));
        if (isStale) await this.#renew(shard, sampled, 1);
      }
    }
  }

  /** Returns a sample that tells enough of a prefix. If there is none, draws one that is not kept. */
  async sampleOf(shard: SampledShard, prefix: string, deadlineMs: number): Promise<Sample> {
    const { samples } = shard.replica;
    const { clock } = this.#config;
    const entryCount = this.#entryCount;
    const kept = samples.within(prefixRange(prefix));
    const isOwn = samples.has(prefix) || kept?.weight === 1;
    if (kept !== undefined && kept.entries.length >= (isOwn ? 1 : enoughPart * entryCount)) {
      return kept;
    }
    this.#checkRoom();
    return await this.#inTurn(async () => {
      checkDeadline(clock.monotonicMs(), deadlineMs);
      const sample = await this.#draw(shard, prefix, 1);
      sample.tally.end();
      return sample;
    });
  }

  /** Stops. Resolves once no work is running. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await Promise.all([...this.#shards.keys()].map((shard) => this.remove(shard)));
    await this.#running;
  }

  /** Entries of one sample. Many shards divide a fixed number, since each holds a random part of the keys. */
  get #entryCount(): number {
    const share = Math.min(1, fullySampledCountMax / this.#shards.size);
    return Math.ceil(share * this.#config.entryCount);
  }

  #wake(): void {
    if (this.#running === undefined && this.#config.lookMs > 0) this.#running = this.#run();
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    const { clock, logger, lookMs } = this.#config;
    const { signal } = this.#stop;
    for (let isDue = true; (isDue || this.#isWritten) && !signal.aborted;) {
      this.#isWritten = false;
      await pause(this.job.failure === undefined ? lookMs : retryMs, { clock, signal });
      isDue = await this.job.track(this.#look()).catch((error) => {
        logger.log("warn", "sample_failed", { reason: String(error) });
        return true;
      });
    }
    this.#running = undefined;
  }

  /** Draws the samples that are missing, and after its rest those that have changed. Returns true if some wait. */
  async #look(): Promise<boolean> {
    const { clock } = this.#config;
    const startMs = clock.monotonicMs();
    const restMs = this.#rest.workedMs * restFactors[this.#isWritten ? "busy" : "quiet"];
    const isRested = startMs >= this.#rest.fromMs + Math.min(restMs, restMsMax);
    const drawCount = this.#drawCount;
    let isWaiting = false;
    const shards = this.#whole();
    const first = this.#firstPlace;
    let mayRenew = isRested;
    for (let step = 0; step < shards.length; step++) {
      const place = (first + step) % shards.length;
      const shard = shards[place];
      const isBusy = mayRenew && this.#isWritten && this.#drawCount > drawCount;
      if (isBusy && clock.monotonicMs() - startMs > busyRoundMsMax) {
        mayRenew = false;
        this.#firstPlace = place;
      }
      for (const prefix of this.#prefixesOf(shard)) {
        const sample = keptOf(shard).get(prefix);
        if (sample !== undefined && sample.changed < changedMax && !sample.isIncomplete) continue;
        if (sample === undefined || mayRenew) {
          await this.#renew(shard, prefix, threadShare);
          this.job.advance();
        } else isWaiting = true;
      }
      this.#forgetUnwanted(shard);
    }
    if (isRested && this.#drawCount > drawCount) {
      this.#rest = { fromMs: clock.monotonicMs(), workedMs: clock.monotonicMs() - startMs };
    }
    if (shards.some((shard) => keptOf(shard).values().some(({ isIncomplete }) => isIncomplete))) {
      throw new Error("Some table blocks cannot be read");
    }
    return isWaiting;
  }

  /** Returns the shards that are not being filled by a split or a merge. */
  #whole(): SampledShard[] {
    return [...this.#shards.keys()].filter(({ replica }) => replica.lifecycle.isWhole);
  }

  #prefixesOf({ replica }: SampledShard): Set<string> {
    const indexed = replica.catalog.indexes.map(({ prefix }) => userKeyOf(prefix));
    return new Set([...indexed, ...this.#analyzed, ""]);
  }

  #forgetUnwanted(shard: SampledShard): void {
    const wanted = this.#prefixesOf(shard);
    for (const [prefix, sample] of keptOf(shard)) {
      if (wanted.has(prefix)) continue;
      sample.tally.end();
      shard.replica.samples.delete(prefix);
    }
  }

  /** Draws a sample in place of the last one. Returns undefined if the shard has left. */
  #renew(shard: SampledShard, prefix: string, share: number): Promise<Sample | undefined> {
    return this.#inTurn(async () => {
      const sample = await this.#draw(shard, prefix, share)
        .catch((error) => this.#shards.has(shard) ? Promise.reject(error) : undefined);
      if (sample === undefined) return undefined;
      keptOf(shard).get(prefix)?.tally.end();
      shard.replica.samples.set(prefix, sample);
      this.#forgetUnwanted(shard);
      this.#fit(sample.reservoir.memoryBytes);
      return sample;
    });
  }

  /** Cuts the largest samples until all fit. */
  #fit(addedBytes: number): void {
    this.#spareBytes -= addedBytes;
    if (this.#spareBytes >= 0) return;
    const all = [...this.#shards.keys()].flatMap((shard) => [...keptOf(shard).values()])
      .map(({ reservoir }) => reservoir)
      .sort((left, right) => left.memoryBytes - right.memoryBytes);
    let leftBytes = keptPart * this.#config.memoryBytes;
    for (const [place, reservoir] of all.entries()) {
      const shareBytes = leftBytes / (all.length - place);
      if (reservoir.memoryBytes > shareBytes) reservoir.cut(shareBytes);
      leftBytes -= reservoir.memoryBytes;
    }
    this.#spareBytes = leftBytes;
  }

  #checkRoom(): void {
    if (this.#waitingCount < waitingCountMax * Math.max(1, this.#shards.size)) return;
    throw new ShardError("overloaded", "The sampling queue is full; retry later");
  }

  #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#waitingCount++;
    const done = this.#turn.then(work).finally(() => this.#waitingCount--);
    this.#turn = done.catch(() => {});
    return done;
  }

  async #draw(shard: SampledShard, prefix: string, share: number): Promise<DrawnSample> {
    const { clock, logger, memoryBytes } = this.#config;
    const entryCount = this.#entryCount;
    const { engine, replica } = shard;
    const signal = this.#shards.get(shard)?.signal;
    if (signal === undefined) throw resharding();
    const sample = new DrawnSample({
      ...{ replica, clock },
      reservoir: new Reservoir({ count: entryCount, memoryBytes: onePart * memoryBytes }),
      tally: engine.tallyWrites(treeKeyOf(prefix)),
      onStale: () => this.#wake(),
    });
    try {
      const unreadCount = await engine.sample({
        ...treeRange(prefixRange(prefix)),
        version: Math.max(replica.lastVersion, replica.versionNow),
        random: new SeededRandom(replica.lastVersion + ++this.#drawCount),
        blockCountMax: entryCount,
        sizeBytesMax: readSizeBytesMax,
        sink: sample.reservoir,
        threadShare: share,
        signal,
      });
      sample.isIncomplete = unreadCount > 0;
      if (unreadCount > 0) logger.log("warn", "sample_incomplete", { unreadCount });
    } catch (error) {
      sample.tally.end();
      throw error;
    }
    sample.reservoir.cut();
    return sample;
  }
}

/** Nobody else fills the samples of a replica. */
function keptOf({ replica }: SampledShard): ReadonlyMap<string, DrawnSample> {
  return replica.samples as ReadonlyMap<string, Sample> as ReadonlyMap<string, DrawnSample>;
}

/** The entries of a reservoir that no drop has removed. */
interface Survivors {
  readonly entries: readonly KeptEntry[];
  readonly expiries: readonly number[];
  /** The inputs from which they were found. */
  readonly drawn: readonly KeptEntry[];
  readonly drops: readonly Drop[];
}

/** A sample, and what has happened to its entries. */
class DrawnSample implements Sample {
  /** Blocks could not be read. It is used, but drawn again. */
  isIncomplete = false;
  readonly reservoir: Reservoir;
  readonly tally: WriteTally;
  readonly #replica: SampledShard["replica"];
  readonly #clock: Clock;
  readonly #onStale: () => void;
  readonly #drawnMs: number;
  /** Remembered because the tree may forget a drop before the sample is drawn again. */
  readonly #dropped = new WeakSet<KeptEntry>();
  #survivors: Survivors | undefined;

  constructor(
    parts: Pick<DrawnSample, "reservoir" | "tally"> & Pick<SampledShard, "replica"> & {
      readonly clock: Clock;
      onStale(): void;
    },
  ) {
    this.reservoir = parts.reservoir;
    this.tally = parts.tally;
    this.#replica = parts.replica;
    this.#clock = parts.clock;
    this.#onStale = parts.onStale;
    this.#drawnMs = parts.clock.monotonicMs();
  }

  /** Omits dropped entries, so that they affect no plan of the next tenant with that prefix. */
  get entries(): readonly SampledEntry[] {
    return this.#currentSurvivors().entries;
  }

  get weight(): number {
    return 1 / this.reservoir.limit;
  }

  get ageMs(): number {
    return this.#clock.monotonicMs() - this.#drawnMs;
  }

  get changed(): number {
    const { weight, reservoir: { entries }, tally } = this;
    const changedCount = tally.count + weight * this.#goneCount();
    const changed = Math.min(1, changedCount / Math.max(1, weight * entries.length));
    // Entries expire though nothing is applied.
    if (changed >= changedMax) this.#onStale();
    return changed;
  }

  /** Counts the entries that have expired or were dropped. */
  #goneCount(): number {
    const { entries, expiries, drawn } = this.#currentSurvivors();
    const droppedCount = drawn.length - entries.length;
    if (expiries.length === 0) return droppedCount;
    const { versionNow } = this.#replica;
    return expiries.reduce((count, due) => count + Number(due <= versionNow), droppedCount);
  }

  #currentSurvivors(): Survivors {
    const { entries: drawn } = this.reservoir;
    const { drops } = this.#replica.catalog;
    if (this.#survivors?.drawn === drawn && this.#survivors.drops === drops) return this.#survivors;
    for (const entry of drawn) {
      const hidden = hiddenThrough(drops, treeKeyOf(entry.key), Infinity);
      if (entry.version <= hidden) this.#dropped.add(entry);
    }
    const entries = drawn.filter((entry) => !this.#dropped.has(entry));
    const expiries = entries.map(({ due }) => due).filter(Number.isFinite);
    return this.#survivors = { entries, expiries, drawn, drops };
  }
}
