/**
 * Slows a leader's writes while a lagging follower would otherwise not catch up.
 *
 * A follower lags if it has not applied what was committed a second ago. It should then apply two entries
 * for each new one. While it does not, the leader starts no entry during a growing part of every 100 ms.
 * That goes on until it is only half a second behind: a follower that is no faster than its leader keeps whatever
 * lag it has when the throttle ends.
 *
 * One faulty node must not slow the cluster for good. A follower is ignored if it makes no progress, reports
 * slow syncs, keeps falling behind at the strongest throttle, or has used up its budget of pauses. Each
 * time that happens again before it has recovered, it is ignored for longer.
 *
 * @module
 */
import { slowSyncMs } from "../log/sync_latency.ts";
import type { FollowerStatus } from "../raft/ready.ts";
import type { NodeId } from "../raft/types.ts";

const sampleMs = 500;
const periodMs = 100;
const pauseStepMs = 15;
const pauseMsMax = 75;
/** Entries that a lagging follower should apply for each new one. */
const catchUpRatio = 2;
/** Time for which a follower that is less than a second behind may get to half a second. */
const finishingMsMax = 5_000;
/** Time without progress after which a follower counts as stuck. It covers a small raft snapshot. */
const stuckMs = 3_000;
/** Samples without gain at the strongest throttle after which a follower is ignored. */
const futileCountMax = 20;
/** Share of the time for which a follower may pause writes indefinitely, and its budget beyond that. */
const freePauseShare = 0.15;
const debtMsMax = 30_000;
const ignoredMsMin = 120_000;
const ignoredMsMax = 3_600_000;
const ignoredFactor = 4;
/** Time without lag after which a follower's history is discarded. */
const recoveredMs = 120_000;

/** The leader's Raft core. */
export interface ReplicationSource {
  readonly commitIndex: number;
  followers(): readonly FollowerStatus[];
}

interface FollowerSample {
  index: number;
  advancedAtMs: number;
  futileCount: number;
  laggedAtMs: number;
  /** Until then, half a second counts as lag. */
  finishingUntilMs: number;
  /** The part of its budget that it has used. */
  debtMs: number;
  ignoredUntilMs: number;
  nextIgnoredMs: number;
}

export class FlowControl {
  readonly #source: ReplicationSource;
  #samples = new Map<NodeId, FollowerSample>();
  /** Commit indexes at the last two samples, the newest first. */
  #commitIndexes = [0, 0];
  #sampledAtMs = -Infinity;
  #pauseMs = 0;

  constructor(source: ReplicationSource) {
    this.#source = source;
  }

  get isThrottling(): boolean {
    return this.#pauseMs > 0;
  }

  /** Returns the time until the next entry may start; 0 if it may start now. */
  delayMs(nowMs: number): number {
    // A group that no longer ticks has no lagging follower.
    if (nowMs - this.#sampledAtMs > stuckMs) this.#pauseMs = 0;
    return Math.max(0, this.#pauseMs - nowMs % periodMs);
  }

  /** Adjusts the throttle. Call it at every tick. */
  review(nowMs: number): void {
    if (nowMs - this.#sampledAtMs < sampleMs) return;
    this.#sampledAtMs = nowMs;
    const { commitIndex } = this.#source;
    const [previousIndex, dueIndex] = this.#commitIndexes;
    this.#commitIndexes = [commitIndex, previousIndex];
    const samples = new Map<NodeId, FollowerSample>();
    // Entries that the slowest lagging follower has applied for each new one.
    let ratioMin = Infinity;
    for (const { nodeId, matchIndex, appliedIndex, syncMs = 0 } of this.#source.followers()) {
      // It is unknown until the follower has responded to a heartbeat.
      const index = appliedIndex ?? matchIndex;
      let sample = this.#samples.get(nodeId) ?? newSample(index, nowMs);
      if (nowMs - sample.laggedAtMs > recoveredMs) sample = newSample(sample.index, nowMs);
      samples.set(nodeId, sample);
      const appliedCount = index - sample.index;
      if (index < dueIndex) sample.finishingUntilMs = nowMs + finishingMsMax;
      else if (index >= previousIndex) sample.finishingUntilMs = -Infinity;
      const isLagging = nowMs < sample.finishingUntilMs;
      sample.index = index;
      // Progress counts only during a lag, or every follower that stops would throttle the leader briefly.
      if (isLagging && appliedCount > 0) sample.advancedAtMs = nowMs;
      if (isLagging) sample.laggedAtMs = nowMs;
      else sample.futileCount = 0;
      const isFaulty = nowMs - sample.advancedAtMs > stuckMs || syncMs >= slowSyncMs ||
        nowMs < sample.ignoredUntilMs;
      const pauseShare = isFaulty ? 0 : this.#pauseMs / periodMs;
      sample.debtMs = Math.max(0, sample.debtMs + (pauseShare - freePauseShare) * sampleMs);
      if (sample.debtMs > debtMsMax) ignore(sample, nowMs);
      if (!isLagging || isFaulty || commitIndex <= previousIndex) continue;
      const ratio = appliedCount / (commitIndex - previousIndex);
      ratioMin = Math.min(ratioMin, ratio);
      if (ratio > 1) sample.futileCount = Math.max(0, sample.futileCount - 1);
      else if (this.#pauseMs === pauseMsMax && ++sample.futileCount >= futileCountMax) {
        ignore(sample, nowMs);
      }
    }
    this.#samples = samples;
    const stepMs = ratioMin < catchUpRatio ? pauseStepMs : -pauseStepMs;
    this.#pauseMs = Math.max(0, Math.min(pauseMsMax, this.#pauseMs + stepMs));
  }
}

function newSample(index: number, nowMs: number): FollowerSample {
  return {
    index,
    advancedAtMs: -Infinity,
    futileCount: 0,
    laggedAtMs: nowMs,
    finishingUntilMs: -Infinity,
    debtMs: 0,
    ignoredUntilMs: -Infinity,
    nextIgnoredMs: ignoredMsMin,
  };
}

function ignore(sample: FollowerSample, nowMs: number): void {
  sample.futileCount = 0;
  sample.debtMs = 0;
  sample.ignoredUntilMs = nowMs + sample.nextIgnoredMs;
  sample.nextIgnoredMs = Math.min(ignoredMsMax, ignoredFactor * sample.nextIgnoredMs);
}
