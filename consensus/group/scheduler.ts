/**
 * Batches the replication of all groups on a node.
 *
 * An entry, a frame and a sync each have a fixed cost that exceeds the cost of a small command. The entries that groups
 * start in one event-loop iteration therefore form a _wave_, which shares one frame per peer and one sync. While a large
 * wave is uncommitted, proposals accumulate for the next one.
 *
 * Every wait is bounded by the _queueing delay_, the time by which commits exceed their recent minimum. An idle node
 * therefore sends at once, and distant members do not stop pipelining.
 *
 * @module
 */
import { buggify, type Clock, coverageMark, type Timer } from "../../storage/env/mod.ts";
import type { NodeLog } from "../log/node_log.ts";
import type { PeerChannel } from "../peers/channel.ts";

/** Uncommitted entries of a wave from which the next wave waits. */
const waveCountMin = 4;
const paceMsMax = 50;
const deferMsMin = 10;
const deferMsMax = 50;
/** A node is busy after this many entries without a longer pause. */
const busyEntryCount = 64;
const busyPauseMsMin = 10;
const minimumWindowMs = 10_000;
/** Where even the fastest commit takes longer, the depth of the pipeline already limits the rate of entries. */
const nearCommitMsMax = 10;

/** A group, as the scheduler drives it. */
export interface ScheduledGroup {
  /** Starts the entries that are ready. */
  run(): void;
  sendDeferred(): void;
}

/** Dependencies of a {@linkcode WriteScheduler}. */
export interface WriteSchedulerConfig {
  readonly clock: Clock;
  readonly log: Pick<NodeLog, "cork" | "uncork">;
  readonly channel?: Pick<PeerChannel, "flush" | "scheduleFlushesWith">;
  /** Returns whether several groups may write at once. */
  isShared(): boolean;
}

/** Decides when the groups of a node start entries, and when their messages leave. */
export class WriteScheduler {
  readonly #config: WriteSchedulerConfig;
  /** Groups with proposals that have not been offered a start. */
  #proposing = new Set<ScheduledGroup>();
  /** Groups that wait for the wave to commit. */
  readonly #held = new Set<ScheduledGroup>();
  /** Groups of the current wave that have uncommitted entries. */
  readonly #wave = new Set<ScheduledGroup>();
  readonly #deferring = new Set<ScheduledGroup>();
  /** Groups that pipeline an entry at these times, unless a commit lets them start sooner. Most do. */
  readonly #paced = new Map<ScheduledGroup, number>();
  #paceTimer: Timer | undefined;
  #paceAtMs = Infinity;
  /** Set while the wave holds back the next one. */
  #waveTimer: Timer | undefined;
  #deferTimer: Timer | undefined;
  #isScheduled = false;
  #commitMs = 0;
  #minimumMs = 0;
  #nextMinimumMs = Infinity;
  #minimumEndMs = -Infinity;
  #committedAtMs = -Infinity;
  #streakCount = 0;

  constructor(config: WriteSchedulerConfig) {
    this.#config = config;
    config.channel?.scheduleFlushesWith(() => this.#schedule());
  }

  /** Time for which proposals may wait for uncommitted entries, beyond `entryPaceMs`. */
  get paceMs(): number {
    return Math.min(paceMsMax, 2 * this.queueingMs);
  }

  /** Time by which commits exceed their recent minimum, beyond the jitter of distant members. */
  get queueingMs(): number {
    const jitterMs = Math.max(0, this.#minimumMs - nearCommitMsMax) / 2;
    return Math.max(0, this.#commitMs - this.#minimumMs - jitterMs);
  }

  /** The recent minimum of the commit latency: a round trip and a sync. */
  get minimumMs(): number {
    return this.#minimumMs;
  }

  /** True if even the fastest recent commit was slow, as between distant members. */
  get isDistant(): boolean {
    return this.#minimumMs > nearCommitMsMax;
  }

  /** Runs a group once the pending events have been handled, so that their proposals share an entry. */
  proposed(group: ScheduledGroup): void {
    this.#proposing.add(group);
    this.#schedule();
  }

  /** Returns whether a group may start an entry. If not, it runs again with the next wave. */
  join(group: ScheduledGroup): boolean {
    const isOpen = this.#waveTimer === undefined;
    (isOpen ? this.#wave : this.#held).add(group);
    coverageMark("entry held for the next wave", !isOpen);
    return isOpen;
  }

  /** Records that a group has no uncommitted entry. */
  leave(group: ScheduledGroup): void {
    if (this.#wave.delete(group) && this.#wave.size === 0) this.#endWave();
  }

  /** Runs a group at a time on the monotonic clock, unless it starts an entry before. */
  pace(group: ScheduledGroup, atMs: number): void {
    this.#paced.set(group, atMs);
    // Timers have a resolution of a millisecond.
    if (atMs + 1 <= this.#paceAtMs) this.#armPace(atMs);
  }

  /** Records that a group has started an entry. */
  started(group: ScheduledGroup): void {
    this.#paced.delete(group);
  }

  /** Records the latency of an entry. */
  committed(startedAtMs: number, nowMs: number): void {
    const latencyMs = Math.min(nowMs - startedAtMs, 1_000);
    if (nowMs >= this.#minimumEndMs) {
      this.#minimumEndMs = nowMs + minimumWindowMs;
      this.#minimumMs = this.#nextMinimumMs;
      this.#nextMinimumMs = Infinity;
    }
    this.#minimumMs = Math.min(this.#minimumMs, latencyMs);
    this.#nextMinimumMs = Math.min(this.#nextMinimumMs, latencyMs);
    this.#commitMs += (latencyMs - this.#commitMs) / 16;
    this.#committedAtMs = nowMs;
    this.#streakCount++;
  }

  /** Returns whether the node is busy, so that a group should defer messages. It then gets `sendDeferred` soon. */
  defer(group: ScheduledGroup, nowMs: number): boolean {
    const pauseMsMax = busyPauseMsMin + 4 * this.paceMs;
    if (nowMs - this.#committedAtMs > pauseMsMax) this.#streakCount = 0;
    if (buggify("deferral_early")) this.#streakCount = busyEntryCount;
    if (this.#streakCount < busyEntryCount) return false;
    this.#deferring.add(group);
    const delayMs = Math.min(deferMsMax, deferMsMin + 2 * this.paceMs);
    this.#deferTimer ??= this.#config.clock.setTimer(delayMs, () => {
      this.#deferTimer = undefined;
      const groups = [...this.#deferring];
      this.#deferring.clear();
      for (const one of groups) one.sendDeferred();
    });
    return true;
  }

  /** Call it before a group appends entries to the log. Their messages leave first, so that the syncs overlap. */
  beforeAppend(isLeader: boolean): void {
    const { log, channel, isShared } = this.#config;
    if (!isShared()) return isLeader ? channel?.flush() : undefined;
    log.cork();
    this.#schedule();
  }

  /** Forgets a group that has stopped. */
  remove(group: ScheduledGroup): void {
    this.#held.delete(group);
    this.#deferring.delete(group);
    this.leave(group);
    this.#paced.delete(group);
    if (this.#paced.size === 0) this.#armPace(Infinity);
    if (this.#deferring.size > 0) return;
    this.#deferTimer?.cancel();
    this.#deferTimer = undefined;
  }

  #armPace(atMs: number): void {
    const { clock } = this.#config;
    this.#paceTimer?.cancel();
    this.#paceAtMs = atMs;
    this.#paceTimer = atMs === Infinity
      ? undefined
      : clock.setTimer(Math.max(1, Math.ceil(atMs - clock.monotonicMs())), this.#runPaced);
  }

  readonly #runPaced = (): void => {
    const nowMs = this.#config.clock.monotonicMs();
    const due: ScheduledGroup[] = [];
    let nextMs = Infinity;
    for (const [group, atMs] of this.#paced) {
      if (atMs <= nowMs) due.push(group);
      else nextMs = Math.min(nextMs, atMs);
    }
    this.#armPace(nextMs);
    for (const group of due) {
      this.#paced.delete(group);
      group.run();
    }
  };

  #endWave(): void {
    this.#waveTimer?.cancel();
    this.#waveTimer = undefined;
    if (this.#wave.size > 0) this.#wave.clear();
    if (this.#held.size === 0) return;
    for (const group of this.#held) this.proposed(group);
    this.#held.clear();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#config.clock.defer(this.#run);
  }

  readonly #run = (): void => {
    const { clock, channel, log } = this.#config;
    const groups = this.#proposing;
    if (groups.size > 0) {
      this.#proposing = new Set();
      for (const group of groups) group.run();
    }
    if (this.#wave.size >= waveCountMin || (this.#wave.size > 0 && buggify("wave_small"))) {
      this.#waveTimer ??= clock.setTimer(1 + Math.floor(this.paceMs), () => this.#endWave());
    }
    this.#isScheduled = false;
    channel?.flush();
    log.uncork();
    if (this.#proposing.size > 0) this.#schedule();
  };
}
