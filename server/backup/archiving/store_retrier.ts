/**
 * Calls of a store that are repeated until it answers, and what operators hear of that.
 *
 * @module
 */
import { type Clock, type Random, withTimeLimit } from "../../../storage/env/mod.ts";
import { ArchiveError } from "../../../storage/mod.ts";
import type { EventText } from "../../../sharding/backup/mod.ts";
import { eventOf } from "../archive_event.ts";

/** Dependencies of {@linkcode StoreRetrier}. */
export interface StoreRetrierConfig {
  readonly target: string;
  readonly clock: Clock;
  readonly random: Random;
  reportEvent(event: EventText): void;
  /** Called after each failure. What it throws ends the call. */
  failed(): Promise<void>;
  pause(delayMs: number): Promise<void>;
}

const retryMsMin = 1_000;
const retryMsMax = 30_000;
const callMsMax = 120_000;
const lateMs = 10_000;

/** Failures that may pass, also if only an operator can end them. */
const passingCodes: ReadonlySet<string> = new Set([
  "store_unavailable",
  "store_refused",
  "key_missing",
]);

/** Has a store answer, however long that takes. */
export class StoreRetrier {
  readonly #config: StoreRetrierConfig;
  #sinceMs: number | undefined;
  #isTold = false;
  #failedCount = 0;
  #lastError: string | undefined;

  constructor(config: StoreRetrierConfig) {
    this.#config = config;
  }

  /** Time for which the store has not answered; 0 if the last call was answered. */
  get outageMs(): number {
    return this.#sinceMs === undefined ? 0 : this.#config.clock.monotonicMs() - this.#sinceMs;
  }

  get isUnavailable(): boolean {
    return this.#sinceMs !== undefined;
  }

  get failedCount(): number {
    return this.#failedCount;
  }

  get lastError(): string | undefined {
    return this.#lastError;
  }

  /** Repeats a call until it is answered. @throws {ArchiveError} `object_damaged`, `invalid_archive`. */
  async call<Result>(call: () => Promise<Result>): Promise<Result> {
    const { clock, random, failed, pause } = this.#config;
    for (let pauseMs = retryMsMin;; pauseMs = Math.min(2 * pauseMs, retryMsMax)) {
      try {
        const result = await this.#inTime(call);
        this.#answered();
        return result;
      } catch (error) {
        const isPassing = error instanceof ArchiveError && passingCodes.has(error.code);
        if (!isPassing) throw error;
        this.#lastError = error.message;
      }
      this.#failedCount++;
      this.#sinceMs ??= clock.monotonicMs();
      this.#tellLate();
      await failed();
      await pause(pauseMs * (1 + random.fraction()) / 2);
    }
  }

  /** Gives a call up that has no answer. @throws {ArchiveError} `store_unavailable`. */
  async #inTime<Result>(call: () => Promise<Result>): Promise<Result> {
    const message = `The store has not responded for ${callMsMax / 1_000} s`;
    const failure = () => new ArchiveError("store_unavailable", message);
    return await withTimeLimit(call(), { clock: this.#config.clock, limitMs: callMsMax, failure });
  }

  #answered(): void {
    const { target, reportEvent } = this.#config;
    const seconds = Math.round(this.outageMs / 1_000);
    this.#sinceMs = undefined;
    if (!this.#isTold) return;
    this.#isTold = false;
    reportEvent(eventOf("archive_back", `${target} is reachable again after ${seconds} s`));
  }

  #tellLate(): void {
    const { target, reportEvent } = this.#config;
    if (this.#isTold || this.outageMs < lateMs) return;
    this.#isTold = true;
    reportEvent(eventOf("archive_late", `${target}: ${this.#lastError}`));
  }
}
