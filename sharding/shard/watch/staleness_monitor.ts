/**
 * Detects watches that may be missing commits because this node is partitioned or far behind.
 *
 * An idle shard and an unreachable one look the same to a watch. So each watched shard is probed with a
 * linearizable read, which succeeds once the replica has applied all that was committed when the probe began.
 * A shard is stale if no probe of the last 9 s has succeeded. Probes overlap, so a lost one delays no other,
 * and any interruption under 7.5 s is tolerated. Both times grow if an election can take longer.
 *
 * Time is counted in ticks: a process that was suspended gets to probe before it ends any watch.
 *
 * Invariant: a shard is probed until it is confirmed, even if its watches close. Reopening a watch does not
 * restart the countdown.
 *
 * @module
 */
import { type Clock, PeriodicTask, type RunResult } from "../../../storage/env/mod.ts";
import type { WatchRequest } from "../api/database.ts";
import type { ReadGate } from "../replica/read_gate.ts";
import { type ElectionSetting, electionWaitMs } from "../../../consensus/definitions.ts";

/** A shard, on this node or on another. */
export type ProbedShard = Pick<ReadGate, "version">;

/** The part of a request that determines its shards. */
export type WatchScope = Pick<WatchRequest, "range" | "isImpatient">;

/** Dependencies of a {@linkcode StalenessMonitor}. */
export interface StalenessMonitorConfig extends ElectionSetting {
  readonly clock: Clock;
  /** Returns the shards without which a watch cannot deliver its events. */
  shardsOf(scope: WatchScope): readonly ProbedShard[];
  /** Returns the open watches. */
  watches(): Iterable<WatchScope>;
  /** Called when a shard becomes stale. */
  onStale(): void;
  onFatal(error: unknown): void;
}

interface ProbeState {
  /** Tick at which the newest successful probe began. */
  confirmedTick: number;
  pendingCount: number;
  isStale: boolean;
}

const staleTickCount = 6;
const probeTimeoutMsMin = 7_500;
/** Two probes of a stale shard overlap, so its recovery is noticed at once. */
const stalePendingCountMax = 2;
/** A read of one key waits for neither the timestamp oracle nor the locks of other keys. */
const probeKey = "\0";

/** Probes the watched shards of a node. */
export class StalenessMonitor {
  readonly #config: StalenessMonitorConfig;
  readonly #states = new Map<ProbedShard, ProbeState>();
  readonly #probeTimeoutMs: number;
  #tick = 0;
  readonly #task: PeriodicTask;

  constructor(config: StalenessMonitorConfig) {
    this.#config = config;
    this.#probeTimeoutMs = electionWaitMs(config, probeTimeoutMsMin);
    this.#task = new PeriodicTask({
      clock: config.clock,
      periodMs: this.#probeTimeoutMs / (staleTickCount - 1),
      run: () => this.#onTick(),
    });
  }

  /** Starts probing. It stops by itself once no watch is open and all shards are confirmed. */
  start(): void {
    this.#task.start();
  }

  stop(): void {
    this.#task.stop();
  }

  /** Returns true if a watch depends on a stale shard. */
  isStale(scope: WatchScope): boolean {
    return this.#config.shardsOf(scope).some((shard) => this.#states.get(shard)?.isStale);
  }

  #onTick(): RunResult {
    const { shardsOf, watches, onStale } = this.#config;
    const previousTick = this.#tick++;
    const all = new Set(shardsOf({ range: {} }));
    for (const [shard, { confirmedTick }] of this.#states) {
      if (confirmedTick === previousTick || !all.has(shard)) this.#states.delete(shard);
    }
    for (const watch of watches()) {
      if (this.#states.size === all.size) break;
      for (const shard of shardsOf(watch)) {
        if (this.#states.has(shard)) continue;
        this.#states.set(shard, { confirmedTick: previousTick, pendingCount: 0, isStale: false });
      }
    }
    let hasNewStale = false;
    for (const [shard, state] of this.#states) {
      if (!state.isStale && this.#tick - state.confirmedTick >= staleTickCount) {
        state.isStale = hasNewStale = true;
      }
      if (state.isStale && state.pendingCount >= stalePendingCountMax) continue;
      this.#probe(shard, state).catch(this.#config.onFatal);
    }
    if (hasNewStale) onStale();
    if (this.#states.size === 0) return "idle";
  }

  async #probe(shard: ProbedShard, state: ProbeState): Promise<void> {
    const startTick = this.#tick;
    const deadlineMs = this.#config.clock.monotonicMs() + this.#probeTimeoutMs;
    state.pendingCount++;
    try {
      await shard.version({ deadlineMs }, probeKey);
      // A stale shard has no watches. New ones get the whole countdown.
      state.confirmedTick = state.isStale ? this.#tick : Math.max(state.confirmedTick, startTick);
      state.isStale = false;
    } catch {
      // A failure leaves the shard unconfirmed.
    } finally {
      state.pendingCount--;
    }
  }
}
