/**
 * Reads the catalog for warnings: at a bounded rate, and without ever failing the request.
 *
 * @module
 */
import type { WorkerContext } from "../../http/context.ts";
import type { Exchange } from "../../middleware/exchange.ts";
import type { Catalog } from "../../node/mod.ts";

/** Beyond this rate, requests get the previous result. */
export interface ReadRate {
  readonly readCountMax: number;
  readonly periodMs: number;
}

interface State<Value> {
  value?: Value;
  isReading: boolean;
  readsLeft: number;
  refillAtMs: number;
}

const readMsMax = 500;
/** While a shard is unreachable, only one write in this time waits for it. */
const pauseAfterFailureMs = 30_000;

/** A value that is derived from the catalog, kept for each server. */
export class CatalogCache<Value> {
  readonly #derive: (catalog: Catalog) => Value;
  readonly #rate: ReadRate;
  readonly #states = new WeakMap<WorkerContext, State<Value>>();

  constructor(derive: (catalog: Catalog) => Value, rate: ReadRate) {
    this.#derive = derive;
    this.#rate = rate;
  }

  /** Returns undefined until a read has succeeded. */
  async read(exchange: Exchange): Promise<Value | undefined> {
    const { context } = exchange;
    const state = this.#states.getOrInsertComputed(
      context,
      () => ({ isReading: false, readsLeft: 0, refillAtMs: -Infinity }),
    );
    const nowMs = context.clock.monotonicMs();
    if (nowMs >= state.refillAtMs) {
      [state.readsLeft, state.refillAtMs] = [this.#rate.readCountMax, nowMs + this.#rate.periodMs];
    }
    if (state.isReading || state.readsLeft === 0) return state.value;
    state.readsLeft--;
    state.isReading = true;
    try {
      // The write keeps most of its time.
      const deadlineMs = nowMs + Math.min(readMsMax, (exchange.deadlineMs - nowMs) / 4);
      const catalog = await context.database.catalog({
        deadlineMs,
        freshness: { kind: "eventual" },
      });
      state.value = this.#derive(catalog);
    } catch {
      [state.readsLeft, state.refillAtMs] = [0, nowMs + pauseAfterFailureMs];
    } finally {
      state.isReading = false;
    }
    return state.value;
  }
}
