/**
 * The one step in which a request may read data only to give advice. It follows the handler, so the request has been
 * authorized and its result is fixed. Beyond the budget, or if a read fails, only the advice is lost.
 *
 * @module
 */
import type { Exchange } from "../exchange/exchange.ts";
import { adviceBytesMax } from "../../formats/warnings.ts";

const requestsPerSecondMax = 200;
const bytesPerSecondMax = 8 * adviceBytesMax;
const durationMsMax = 500;

/** Runs the advisers of one thread's requests. */
export class AdviceStep {
  #second = { endMs: -Infinity, requestCount: 0, sizeBytes: 0 };

  /** Runs and clears `exchange.advisers`, one after the other. Never rejects. */
  async run(exchange: Exchange): Promise<void> {
    const { advisers = [], context: { clock } } = exchange;
    exchange.advisers = undefined;
    const nowMs = clock.monotonicMs();
    if (nowMs >= this.#second.endMs) {
      this.#second = { endMs: nowMs + 1_000, requestCount: 0, sizeBytes: 0 };
    }
    const second = this.#second;
    if (++second.requestCount > requestsPerSecondMax || second.sizeBytes >= bytesPerSecondMax) {
      return;
    }
    // The whole budget counts until the advisers have ended, or concurrent requests could all spend theirs.
    second.sizeBytes += adviceBytesMax;
    // Half of the remaining time is left for the response.
    const deadlineMs = nowMs + Math.min(durationMsMax, (exchange.deadlineMs - nowMs) / 2);
    const spentBytes = exchange.adviceBytes;
    const budget = {
      deadlineMs,
      leftBytes: (): number => adviceBytesMax - exchange.adviceBytes,
      spend: (sizeBytes: number): void => void (exchange.adviceBytes += sizeBytes),
    };
    for (const advise of advisers) await Promise.try(advise, budget).catch(() => {});
    second.sizeBytes += exchange.adviceBytes - spentBytes - adviceBytesMax;
  }
}
