/**
 * Writes per second of each shard, as this node applies them: an average over the last five to ten seconds.
 *
 * @module
 */
import { type Clock, PeriodicTask } from "../../storage/env/mod.ts";
import type { ApplyCounts } from "../../sharding/shard/commands/apply.ts";

/** Dependencies of {@linkcode WriteRates}. */
export interface WriteRatesConfig {
  readonly clock: Clock;
  /** Returns those of the shards. */
  replicas(): readonly Counting[];
}

interface Counting {
  readonly counts: Readonly<ApplyCounts>;
}

/** Writes until a moment, by shard. */
interface Sample {
  readonly atMs: number;
  readonly counts: ReadonlyMap<Counting, number>;
}

const sampleMs = 5_000;
/** Shortest time that counts: a single write just after the start is no rate. */
const spanMsMin = 1_000;

/** Measures how often shards are written to, between `start` and `stop`. */
export class WriteRates extends PeriodicTask {
  readonly #config: WriteRatesConfig;
  #before: Sample;
  #last: Sample;

  constructor(config: WriteRatesConfig) {
    super({
      clock: config.clock,
      periodMs: sampleMs,
      run: () => this.#tick(),
    });
    this.#config = config;
    this.#before = this.#last = this.#sample();
  }

  /** Returns the writes per second of a shard. */
  perSecondOf(replica: Counting): number {
    const { atMs, counts } = this.#before;
    const spanMs = Math.max(spanMsMin, this.#config.clock.monotonicMs() - atMs);
    return (writeCount(replica.counts) - (counts.get(replica) ?? 0)) * 1_000 / spanMs;
  }

  #tick(): void {
    this.#before = this.#last;
    this.#last = this.#sample();
  }

  #sample(): Sample {
    const { clock, replicas } = this.#config;
    const counts = new Map(replicas().map((replica) => [replica, writeCount(replica.counts)]));
    return { atMs: clock.monotonicMs(), counts };
  }
}

/** Returns the number of commands that could change keys. What spans several shards counts in each. */
function writeCount(counts: Readonly<ApplyCounts>): number {
  const { put, delete: deletion, delete_range, transaction, revert, decide, settle } = counts;
  const ofRounds = counts.decide_member + counts.settle_round;
  return put + deletion + delete_range + transaction + revert + decide + settle + ofRounds -
    counts.conflict;
}
