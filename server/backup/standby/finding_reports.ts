/**
 * Reports the damage and the gaps that a standby or a restore finds in its archive to the primary (`findings.ts`).
 *
 * @module
 */
import { type Clock, errorText, type Logger, PeriodicTask } from "../../../storage/env/mod.ts";
import {
  type ArchiveObserver,
  damagedCountMax,
  type ObjectDamage,
  type ObjectStore,
} from "../../../storage/mod.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { notifyArchivers } from "../findings.ts";

/** Dependencies of {@linkcode FindingReports}. */
export interface FindingReportsConfig {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
  /** Returns the archive that the cluster replays; undefined once the replay has ended. */
  followedUrl(): string | undefined;
  storeOf(url: string): ObjectStore;
}

/** A damaged object, or without one a gap. */
interface Finding {
  readonly url: string;
  readonly damage?: ObjectDamage;
}

/** The findings of this time are reported together. */
const delayMs = 200;
const retryMs = 10_000;
/** A stalled replay meets the same object again and again. It is reported at most this often. */
const repeatMs = 600_000;

/** The findings of one node. */
export class FindingReports {
  /** Why findings have not reached the archive. */
  failure: string | undefined;
  readonly #config: FindingReportsConfig;
  readonly #task: PeriodicTask;
  readonly #pending = new Map<string, Finding>();
  readonly #reportedAtMs = new Map<string, number>();

  constructor(config: FindingReportsConfig) {
    this.#config = config;
    this.#task = new PeriodicTask({
      clock: config.clock,
      signal: config.signal,
      periodMs: () => this.failure === undefined ? delayMs : retryMs,
      run: async () => {
        await this.#report();
        return this.#pending.size === 0 && this.failure === undefined ? "idle" : undefined;
      },
    });
  }

  /** Returns the observer for the readers of an archive. */
  observerOf(url: string): ArchiveObserver {
    return {
      onDamage: (damage) => this.#note(damage.name, { url, damage }),
      onChange: () => this.#note("listing", { url }),
    };
  }

  /** Notes that the log does not continue from a version. */
  noteGap(url: string, version: number): void {
    this.#note(String(version), { url });
  }

  #note(subject: string, finding: Finding): void {
    const nowMs = this.#config.clock.monotonicMs();
    for (const [key, atMs] of this.#reportedAtMs) {
      if (nowMs - atMs >= repeatMs) this.#reportedAtMs.delete(key);
    }
    const key = `${finding.url} ${subject}`;
    if (this.#reportedAtMs.has(key) || this.#pending.size >= damagedCountMax) return;
    this.#pending.set(key, finding);
    this.#task.start();
  }

  async #report(): Promise<void> {
    const { clock, logger, signal, storeOf, followedUrl } = this.#config;
    let failure: string | undefined;
    for (const [url, entries] of Map.groupBy(this.#pending, ([, { url }]) => url)) {
      const damaged = entries.flatMap(([, { damage }]) => damage ?? []);
      try {
        const store = withCallTimeout(storeOf(url), clock);
        await notifyArchivers(store, { damaged, nowMicros: clock.wallMicros() });
        for (const [key] of entries) {
          this.#pending.delete(key);
          this.#reportedAtMs.set(key, clock.monotonicMs());
        }
      } catch (error) {
        const finding = damaged.at(0)?.reason ?? "a gap in the log";
        failure = `the primary could not be told of a finding (${finding}): ${errorText(error)}`;
        if (this.failure === undefined && !signal.aborted) {
          logger.log("warn", "finding_unreported", { url, reason: failure });
        }
        // A gap that lasts is found again, while the replay may have gone around a damaged object.
        for (const [key, { damage }] of entries) {
          if (damage === undefined || url !== followedUrl()) this.#pending.delete(key);
        }
      }
    }
    this.failure = failure;
  }
}
