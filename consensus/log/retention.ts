/**
 * Removes the oldest segments of the node log once nothing in them is needed.
 *
 * Segments go in order, so only the oldest one is looked at:
 *
 * 1. A group that has entries in it above its truncation, or a pending base, pins it. If the log has grown
 *    past its bound, or the disk is short of space, that group is asked to flush its machine, and truncates then.
 * 2. A hard state in it is written anew, into the current segment. So is the base of a group with entries in
 *    it, unless a newer segment has a record of it. The same frame tells where the log will begin, so that a
 *    segment that was lost is not taken for a removed one.
 * 3. If a group got its first base meanwhile, the steps repeat. Otherwise the segment is removed, durably.
 *
 * While the log stays too large, the request is repeated at growing intervals: an idle log has no other cause for it.
 *
 * After a change of the key or a purge, `renew` asks the groups that pin a retired segment, whatever the size.
 *
 * Invariant: when a segment goes, the entries in it are truncated or replaced, and the hard state and the
 * base of every group are durable in a newer segment.
 *
 * @module
 */
import {
  type Clock,
  DiskError,
  invariant,
  type Logger,
  type Timer,
} from "../../storage/env/mod.ts";
import { ConsensusError } from "../errors.ts";
import type { GroupLog, GroupLogs } from "./group_log.ts";
import type { LogRecord } from "./record.ts";
import type { SegmentList } from "./segment.ts";

const retryMsMin = 1_000;
const retryMsMax = 16_000;

export interface RetentionConfig {
  readonly clock: Clock;
  readonly segments: SegmentList;
  readonly groups: GroupLogs;
  readonly logSizeBytesMax: number;
  readonly logger: Logger;
  append(records: readonly LogRecord[]): Promise<void>;
  fail(error: unknown): void;
}

/** Removes segments in the background. */
export class LogRetention {
  /** Why the oldest segment could not be removed, until one is. */
  failure: string | undefined;
  readonly #config: RetentionConfig;
  #collecting: Promise<void> | undefined;
  #isWantedAgain = false;
  #retry: Timer | undefined;
  #retryMs = retryMsMin;
  #isClosed = false;

  constructor(config: RetentionConfig) {
    this.#config = config;
  }

  /** Starts to remove what can be removed. */
  collect(): void {
    if (this.#isClosed) return;
    if (this.#collecting !== undefined) {
      this.#isWantedAgain = true;
      return;
    }
    this.#collecting = this.#collectAll().then(() => {
      this.#collecting = undefined;
      if (!this.#isWantedAgain) return;
      this.#isWantedAgain = false;
      this.collect();
    });
  }

  /** Asks the groups that pin a retired segment to flush, and starts to remove what can be removed. */
  renew(): void {
    const { segments, groups } = this.#config;
    for (const group of groups.values()) {
      if (group.segmentNeeded <= segments.retiredThrough) this.#relieve(group);
    }
    this.collect();
  }

  /** Starts nothing more, and waits for the removal in progress. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#retry?.cancel();
    while (this.#collecting !== undefined) await this.#collecting;
  }

  async #collectAll(): Promise<void> {
    const { segments, groups, logSizeBytesMax } = this.#config;
    try {
      while (!this.#isClosed && segments.oldest !== segments.current) {
        const { number, groupIds } = segments.oldest;
        const isTooLarge = segments.sizeBytes > logSizeBytesMax;
        // The groups share one disk, but the meta group does not watch its headroom.
        const isShort = groups.values().some((group) => group.isShort);
        let isPinned = false;
        for (const groupId of groupIds) {
          const group = groups.get(groupId);
          if (group === undefined || group.segmentNeeded > number) continue;
          isPinned = true;
          if (isTooLarge || isShort) this.#relieve(group);
        }
        if (isPinned && isTooLarge) this.#retryLater();
        if (isPinned) return;
        this.#cancelRetry();
        if (!await this.#moveStates()) continue;
        await segments.removeOldest();
        this.failure = undefined;
      }
    } catch (error) {
      // The next append meets a full disk again, and a closed log needs nothing removed.
      const isHarmless = error instanceof ConsensusError || error instanceof DiskError;
      if (!isHarmless) return this.#config.fail(error);
      this.failure = error.message;
      this.#config.logger.log("warn", "log_truncation_delayed", { reason: error.message });
    }
  }

  #retryLater(): void {
    this.#retry ??= this.#config.clock.setTimer(this.#retryMs, () => {
      this.#retry = undefined;
      this.#retryMs = Math.min(2 * this.#retryMs, retryMsMax);
      this.collect();
    });
  }

  #cancelRetry(): void {
    this.#retry?.cancel();
    this.#retry = undefined;
    this.#retryMs = retryMsMin;
  }

  /** Asks a group to flush, unless it is doing so. */
  #relieve(group: GroupLog): void {
    const { segments, logger } = this.#config;
    if (group.relieve === undefined || group.isRelieving) return;
    group.isRelieving = true;
    const { groupId } = group;
    logger.log("info", "log_relief_asked", { group: groupId, logBytes: segments.sizeBytes });
    group.relieve().then(() => {
      group.isRelieving = false;
    }, (error) => {
      group.isRelieving = false;
      logger.log("warn", "log_relief_failed", { group: groupId, reason: String(error) });
    });
  }

  /** Writes hard states and bases anew that would go with the oldest segment. False if more is due by then. */
  async #moveStates(): Promise<boolean> {
    const { segments, groups, append } = this.#config;
    // Written behind its removal, the state of a group would bring it back, and pin the log for ever.
    const removal = () => groups.values().find((group) => group.removal !== undefined)?.removal;
    while (removal() !== undefined) await removal();
    const { number, groupIds } = segments.oldest;
    const records: LogRecord[] = [{ kind: "beginning", segment: number + 1 }];
    const groupsWithBase = new Set(groups.values().filter((group) => group.baseSegment < Infinity));
    for (const group of groups.values()) {
      const { groupId, hardState, base } = group;
      if (hardState !== undefined && group.hardStateSegment <= number) {
        // Only committed entries are truncated.
        const commit = Math.max(hardState.commit, base.index);
        records.push({ kind: "hardState", groupId, hardState: { ...hardState, commit } });
      }
      if (groupIds.has(groupId) && (group.baseSegment <= number || group.isBaseStale)) {
        records.push({ kind: "base", groupId, ...base });
      }
    }
    await append(records);
    let isComplete = true;
    for (const group of groups.values()) {
      const { groupId, hardState, hardStateSegment, baseSegment } = group;
      invariant(
        hardState === undefined || hardStateSegment > number,
        () => `The hard state of group ${groupId} is in a newer segment than ${number}`,
      );
      if (baseSegment > number || !groupIds.has(groupId)) continue;
      // During the append, a truncation or the position of its machine can give a group its first base, without a record.
      invariant(
        !groupsWithBase.has(group),
        () => `The base of group ${groupId} is in a newer segment than ${number}`,
      );
      isComplete = false;
    }
    return isComplete;
  }
}
