/**
 * Records the offset between cluster time and the wall clocks (`consensus/peers/time_offsets.ts`).
 *
 * The history is kept in the file `CLOCK` of the data directory, which exists only once the clocks have stepped.
 * Losing it loses no data, and older releases ignore it.
 *
 * @module
 */
import {
  type ClusterTime,
  offsetAt,
  offsetNoiseMicros,
  type OffsetSample,
  readOffsetSamples,
} from "../../consensus/mod.ts";
import { readText, writeText } from "../../sharding/cluster/directory/identity.ts";
import { DiskError, JobTracker } from "../../storage/env/mod.ts";
import { StorageError } from "../../storage/mod.ts";
import type { HostedFolder } from "../../sharding/cluster/directory/data_folder.ts";

/** Dependencies of an {@linkcode OffsetRecorder}. */
export interface OffsetRecorderConfig extends HostedFolder {
  readonly time: Pick<ClusterTime, "agreedMicros" | "wallMicros" | "isSet">;
  readonly clusterId: string;
}

/** What the translation of a wall time needs. Plain data. */
export interface TimeScale {
  readonly samples: readonly OffsetSample[];
  readonly oldestVersion: number;
  readonly versionNow: number;
}

/** Cluster time, the time of the wall clocks and the monotonic clock, read together. */
interface Measurement {
  readonly version: number;
  readonly agreed: number;
  readonly monotonicMs: number;
}

const fileName = "CLOCK";
const sampleCountMax = 256;
/** Part by which cluster time may differ from the monotonic clock without a leap. */
const rateErrorMax = 0.05;

/** The offset history of one node. */
export class OffsetRecorder {
  readonly job: JobTracker = new JobTracker();
  readonly #config: OffsetRecorderConfig;
  #samples: readonly OffsetSample[];
  #stored: readonly OffsetSample[];
  #storing: Promise<void> | undefined;
  #hasWarned = false;
  #isStopped = false;
  #previous: Measurement | undefined;

  constructor(config: OffsetRecorderConfig) {
    this.#config = config;
    this.#samples = this.#stored = this.#load();
  }

  /** Measures the offset, and returns its history, oldest first. The array changes only with a new sample. */
  samples(): readonly OffsetSample[] {
    const { time, clock } = this.#config;
    const agreed = time.agreedMicros();
    if (agreed === undefined || !time.isSet || this.#isStopped) return this.#samples;
    const version = time.wallMicros();
    const now = { version, agreed, monotonicMs: clock.monotonicMs() };
    const expected = offsetAt(this.#samples.at(-1), version);
    const offsetMicros = Math.abs(version - agreed) > offsetNoiseMicros ? version - agreed : 0;
    // The thread may have been descheduled between the two readings.
    const isExact = Math.abs((time.agreedMicros() ?? 0) - agreed) < offsetNoiseMicros / 2;
    if (!isExact) return this.#samples;
    if (Math.abs(offsetMicros - expected) > 2 * offsetNoiseMicros) {
      const previous = this.#previous;
      const isLeap = previous === undefined
        ? this.#isLeapAtStart({ version, offsetMicros })
        : jumpOf("version", previous, now) !== 0;
      // Clocks that return to within the bound of cluster time make it leap the rest of the way.
      const stepMicros = isLeap && previous !== undefined ? jumpOf("agreed", previous, now) : 0;
      if (stepMicros !== 0) this.#add({ version, offsetMicros: expected - stepMicros });
      this.#add({ version, offsetMicros, ...isLeap && { isLeap } });
    }
    this.#previous = now;
    if (this.#stored !== this.#samples) {
      this.#storing ??= this.#store().finally(() => this.#storing = undefined);
    }
    return this.#samples;
  }

  /** Resolves once nothing is being written. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#storing;
  }

  #add(sample: OffsetSample): void {
    const version = Math.round(Math.max(sample.version, (this.#samples.at(-1)?.version ?? 0) + 1));
    const rounded = { ...sample, version, offsetMicros: Math.round(sample.offsetMicros) };
    this.#samples = [...this.#samples.slice(1 - sampleCountMax), rounded];
  }

  /** Tells whether a restart explains the first measurement, without a step of the clocks. */
  #isLeapAtStart({ version, offsetMicros }: OffsetSample): boolean {
    const last = this.#samples.at(-1);
    const expected = offsetAt(last, version);
    // While the cluster is down, clocks that are behind its time catch up with it.
    if (expected > 0) return offsetMicros >= 0 && offsetMicros < expected;
    // A leap to clocks that are ahead would have added the offset to the version.
    return offsetMicros === 0 && version - (last?.version ?? 0) >= -expected;
  }

  #load(): readonly OffsetSample[] {
    const { disk, dataDirectory, clusterId, logger } = this.#config;
    const path = `${dataDirectory}/${fileName}`;
    try {
      if (!disk.exists(path)) return [];
      const content = JSON.parse(readText(disk, path));
      return content?.clusterId === clusterId ? readOffsetSamples(content.samples) ?? [] : [];
    } catch (error) {
      const isUnreadable = error instanceof SyntaxError || error instanceof DiskError ||
        error instanceof StorageError;
      if (!isUnreadable) throw error;
      logger.log("warn", "clock_history_lost", { path, reason: error.message });
      return [];
    }
  }

  async #store(): Promise<void> {
    const { disk, dataDirectory: directory, clusterId, logger } = this.#config;
    const samples = this.#samples;
    try {
      const text = `${JSON.stringify({ clusterId, samples })}\n`;
      await this.job.track(writeText(disk, { directory, name: fileName, text }));
      this.#stored = samples;
      this.#hasWarned = false;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      // The next measurement tries again.
      if (!this.#hasWarned) logger.log("warn", "clock_history_lost", { reason: error.message });
      this.#hasWarned = true;
    }
  }
}

/** Returns how far a time has jumped between two measurements; 0 if it has kept up with the monotonic clock. */
function jumpOf(time: "version" | "agreed", previous: Measurement, now: Measurement): number {
  const elapsedMicros = (now.monotonicMs - previous.monotonicMs) * 1_000;
  const jumpMicros = now[time] - previous[time] - elapsedMicros;
  return Math.abs(jumpMicros) > offsetNoiseMicros + elapsedMicros * rateErrorMax ? jumpMicros : 0;
}
