/**
 * The depth, the oldest age and the dead jobs of queues, for `/metrics`.
 *
 * Only a scrape starts a measurement. Its result is reused for a multiple of the time that it took, which bounds the
 * share of the CPU.
 *
 * @module
 */
import { withTimeLimit } from "../../../../storage/env/mod.ts";
import { staleVersionMin } from "../../../requests/access/history_bounds.ts";
import type { MainExchange } from "../../../requests/exchange/exchange.ts";
import {
  findQueues,
  oldestAgeMs,
  QueueDepths,
  queueOf,
  type QueueStore,
} from "../../../queues/mod.ts";
import { keyText } from "../../../formats/keys.ts";
import { storeOf } from "./queue_store.ts";
import type { QueueDepth } from "../../../queues/depth.ts";

interface Sample extends Pick<QueueDepth, "ready" | "delayed" | "leased" | "dead" | "refused"> {
  readonly prefix: string;
  readonly ageMs: number;
  /** Neither its name nor its counts come from an earlier version. */
  readonly knownAt: number;
}

/** Further queues share the empty label. */
const namedCountMax = 50;
const measuredCountMax = 1_000;
/** The text format has no escapes for control characters. */
const labelPattern = /^\P{Cc}{1,200}$/u;
const reuseFactor = 50;
const reuseMsMax = 300_000;
const retryMs = 5_000;
const measureMsMax = 30_000;
/** A scrape waits this long for the measurement that it starts, and then reports the previous one. */
const waitMsMax = 500;

/** Measures the queues of the cluster from one node. */
export class QueueGauges {
  readonly #served: () => ReadonlyMap<string, number>;
  readonly #depths = new QueueDepths();
  /** Those with the most dead jobs first, then with the most refused jobs, then the oldest. Undefined after a failure. */
  #samples: readonly Sample[] | undefined;
  #dueAtMs = -Infinity;

  /** @param served See `QueueLines.prefixes`. */
  constructor(served: () => ReadonlyMap<string, number>) {
    this.#served = served;
  }

  /** Returns the figures. They name only queues that the scraper may read. */
  async statistics(exchange: MainExchange): Promise<object> {
    const { caller, context: { clock, cluster, config, onFatal } } = exchange;
    if (cluster.holdsData && clock.monotonicMs() >= this.#dueAtMs) {
      const measuring = this.#refresh(storeOf(exchange)).catch(onFatal);
      await withTimeLimit(measuring, { clock, limitMs: waitMsMax });
    }
    if (this.#samples === undefined) return {};
    const isPublic = config.tokens.length > 0 && config.isMetricsOpen;
    const others: Sample[] = [];
    const groups = new Map([["", others]]);
    for (const sample of this.#samples) {
      const name = keyText(sample.prefix.slice(0, -1)) ?? "";
      const isNamed = !isPublic && groups.size <= namedCountMax && labelPattern.test(name) &&
        caller.rights.has("read", sample.prefix) && sample.knownAt >= staleVersionMin(caller);
      if (isNamed) groups.set(name, [sample]);
      else others.push(sample);
    }
    const byQueue = (valueOf: (samples: readonly Sample[]) => unknown): object =>
      Object.fromEntries([...groups].map(([name, samples]) => [name, valueOf(samples)]));
    return {
      depth: byQueue((all) => ({
        ready: sumOf(all, "ready"),
        delayed: sumOf(all, "delayed"),
        running: sumOf(all, "leased"),
      })),
      deadJobs: byQueue((all) => sumOf(all, "dead")),
      refusedJobs: byQueue((all) => sumOf(all, "refused")),
      oldestAgeSeconds: byQueue((all) => Math.max(0, ...all.map(({ ageMs }) => ageMs)) / 1_000),
    };
  }

  async #refresh(store: QueueStore): Promise<void> {
    const { clock } = store;
    const startMs = clock.monotonicMs();
    this.#dueAtMs = Infinity;
    try {
      this.#samples = await this.#measure({ ...store, deadlineMs: startMs + measureMsMax });
      this.#dueAtMs = startMs + Math.min(reuseMsMax, reuseFactor * (clock.monotonicMs() - startMs));
    } catch {
      // The other metrics report an outage or a failing disk.
      this.#samples = undefined;
      this.#dueAtMs = clock.monotonicMs() + retryMs;
    }
  }

  async #measure(store: QueueStore): Promise<Sample[]> {
    const { prefixes } = await findQueues(store, "");
    const seenAt = new Map(prefixes.values().map((prefix) => [prefix, Infinity]));
    for (const [served, usedAt] of this.#served()) {
      const prefix = queueOf(served);
      seenAt.set(prefix, Math.max(usedAt, seenAt.get(prefix) ?? 0));
    }
    const samples: Sample[] = [];
    for (const [prefix, version] of [...seenAt].slice(0, measuredCountMax)) {
      const own = { ...store, deadlineMs: store.clock.monotonicMs() + measureMsMax };
      const depth = await this.#depths.of(own, prefix);
      samples.push({
        ...depth,
        prefix,
        knownAt: Math.min(version, depth.countedAt),
        ageMs: await oldestAgeMs(own, prefix, depth.firstDue) ?? 0,
      });
      await store.clock.yield();
    }
    return samples.sort((left, right) =>
      right.dead - left.dead || right.refused - left.refused || right.ageMs - left.ageMs
    );
  }
}

function sumOf(samples: readonly Sample[], field: Exclude<keyof Sample, "prefix">): number {
  return samples.reduce((sum, sample) => sum + sample[field], 0);
}
