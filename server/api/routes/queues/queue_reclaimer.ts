/**
 * Reclaims the old copies of a queue's jobs once its consumers have run out of space.
 *
 * Each move writes its payload again, and the old copy stays for the retention period. When a full disk or quota
 * refuses a move, a temporary retention rule gives up the history of that queue's items, and every node vacuums them.
 * Open snapshots, watches, archives and links still hold what they need. An operator's own rule is never overridden.
 *
 * @module
 */
import type { AppContext } from "../../../requests/context/context.ts";
import { NodeQuestion } from "../../../requests/context/node_question.ts";
import { prefixRange, type RetentionTerm, ruleOf } from "../../../node/mod.ts";
import { queueItemCountMax, timeoutMsDefault } from "../../../formats/limits.ts";
import { itemNameOf, itemRoleOf } from "../../../queues/formats/queue_item.ts";
import { isOutOfSpace } from "./queue_enqueue.ts";

/** How the name of every item begins. With `term`, it identifies a rule that a stopped node has left behind. */
const itemStart = "000";
const term = { kind: "duration", retentionMicros: 1_000 } as const;
const pauseMsMin = 2_000;
const pauseMsMax = 60_000;
const vacuumMsMax = 300_000;
/** A removed rule counts against the limit of rules for a retention period, and operators need some too. */
const queueCountMax = 16;

/** The last reclaim of a queue. */
interface Reclaim {
  atMs: number;
  /** Doubles for as long as reclaiming does not help. */
  pauseMs: number;
}

/** Reclaims space for one queue at a time. */
export class QueueReclaimer {
  readonly #context: AppContext;
  readonly #vacuums: NodeQuestion<string, null>;
  /** The prefixes of the items to reclaim. */
  readonly #pending = new Set<string>();
  /** By prefix, for a retention period. */
  readonly #recent = new Map<string, Reclaim>();
  #isRunning = false;
  #endedAtMs = -Infinity;
  #searchedAtMs = -Infinity;

  constructor(context: AppContext) {
    this.#context = context;
    this.#vacuums = new NodeQuestion(context, {
      kind: "queue_vacuum",
      answer: async (prefix) => {
        if (context.cluster.holdsData) await this.#logged(() => context.node.vacuum({ prefix }));
        return null;
      },
    });
  }

  /** Waits for a consumer's request, and starts to reclaim if it fails for lack of space. */
  async observe<Result>(
    queue: string,
    request: Promise<Result>,
    hasMoved: (result: Result) => boolean = Boolean,
  ): Promise<Result> {
    try {
      const result = await request;
      const last = this.#recent.get(queue + itemStart);
      if (last !== undefined && hasMoved(result)) last.pauseMs = pauseMsMin;
      this.#findLeftovers();
      return result;
    } catch (error) {
      if (isOutOfSpace(error)) this.#start(queue + itemStart);
      throw error;
    }
  }

  #findLeftovers(): void {
    const { clock, database } = this.#context;
    if (this.#isRunning || clock.monotonicMs() - this.#searchedAtMs < pauseMsMax) return;
    this.#searchedAtMs = clock.monotonicMs();
    for (const { prefix } of database.retention().rules.filter(isTemporary)) this.#start(prefix);
  }

  #start(prefix: string): void {
    const { clock, database, onFatal } = this.#context;
    const [recent, nowMs] = [this.#recent, clock.monotonicMs()];
    const last = recent.get(prefix);
    if (this.#pending.has(prefix) || nowMs - this.#endedAtMs < pauseMsMin) return;
    if (last !== undefined && nowMs - last.atMs < last.pauseMs) return;
    const expiredMs = nowMs - Math.max(pauseMsMax, database.retention().retentionMicros / 1_000);
    for (const [other, { atMs }] of recent) if (atMs < expiredMs) recent.delete(other);
    if (recent.size === queueCountMax && !recent.has(prefix)) return;
    recent.set(prefix, {
      atMs: nowMs,
      pauseMs: Math.min(2 * (last?.pauseMs ?? pauseMsMin), pauseMsMax),
    });
    this.#pending.add(prefix);
    if (!this.#isRunning) this.#run().catch(onFatal);
  }

  async #run(): Promise<void> {
    const { clock, closing } = this.#context;
    this.#isRunning = true;
    // This includes the queues that are refused meanwhile, each of them once.
    for (const prefix of this.#pending) {
      if (!closing.aborted) await this.#logged(() => this.#reclaim(prefix));
      const last = this.#recent.get(prefix);
      if (last !== undefined) last.atMs = clock.monotonicMs();
    }
    this.#pending.clear();
    this.#endedAtMs = clock.monotonicMs();
    this.#isRunning = false;
  }

  async #reclaim(prefix: string): Promise<void> {
    const { clock, database, logger } = this.#context;
    const deadline = (): { deadlineMs: number } => ({
      deadlineMs: clock.monotonicMs() + timeoutMsDefault,
    });
    const setRule = async (rule: RetentionTerm | undefined): Promise<void> => {
      const { outcome } = await database.run({ kind: "retention", prefix, rule }, deadline());
      if (outcome !== "committed") throw new Error(`Cannot change the retention: ${outcome}`);
    };
    // Waits until this node has all acknowledged rules.
    await database.catalog(deadline());
    const rule = ruleOf(database.retention(), prefix);
    const mayDiscard = rule === undefined ? await this.#hasOnlyItems(prefix) : isTemporary(rule);
    if (mayDiscard) {
      await setRule(term);
      logger.log("warn", "queue_history_discarded", { prefix });
    }
    // The leaders raise the rule's horizon in the first round, and their followers use it in the second.
    await this.#vacuums.ask(prefix, clock.monotonicMs() + vacuumMsMax);
    if (mayDiscard) await setRule(undefined);
    await this.#vacuums.ask(prefix, clock.monotonicMs() + vacuumMsMax);
  }

  /** Any writer can name a queue `orders`, which must not cost `orders/000123` its history. */
  async #hasOnlyItems(prefix: string): Promise<boolean> {
    const { clock, database, logger } = this.#context;
    const queue = prefix.slice(0, -itemStart.length);
    for (let start = prefix;;) {
      const { entries, hasMore } = await database.scan(
        { ...prefixRange(prefix), start },
        {
          deadlineMs: clock.monotonicMs() + timeoutMsDefault,
          limit: queueItemCountMax,
          keysOnly: true,
          withOwners: true,
        },
      );
      if (entries.some((entry) => !itemNameOf(queue, entry) || itemRoleOf(entry) !== "job")) {
        logger.log("warn", "queue_reclaim_failed", {
          prefix,
          error: "The prefix has keys that are not jobs",
        });
        return false;
      }
      if (!hasMore) return true;
      start = `${entries[entries.length - 1].key}\0`;
      await clock.yield();
    }
  }

  /** Consumers report the shortage themselves, and their next refusal repeats a step that has failed. */
  async #logged(step: () => Promise<unknown>): Promise<void> {
    try {
      await step();
    } catch (error) {
      this.#context.logger.log("warn", "queue_reclaim_failed", { error: String(error) });
    }
  }
}

function isTemporary(rule: { readonly prefix: string; readonly term: RetentionTerm }): boolean {
  return rule.prefix.endsWith(`/${itemStart}`) && !rule.term.isPattern &&
    rule.term.kind === "duration" &&
    rule.term.retentionMicros === term.retentionMicros;
}
