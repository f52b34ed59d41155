/**
 * Finds other primaries that continue the same timeline as this cluster: their timelines keep growing.
 *
 * @module
 */
import type { Clock } from "../../../storage/env/mod.ts";
import {
  listTimelineRecords,
  type ObjectStore,
  type TimelineRecord,
} from "../../../storage/mod.ts";
import { laterEnd } from "../standby/timeline_end.ts";

/** Another cluster that accepts writes. */
export interface OtherPrimary {
  readonly clusterId: string;
  /** Its URL if that is known, and otherwise its timeline. */
  readonly name: string;
}

/** A timeline with a promotion, in which this cluster was the standby or the primary. */
export interface BranchPoint {
  readonly timeline: string;
  readonly promotedAt: number;
}

/** Dependencies of a {@linkcode SplitBrainWatch}. */
export interface SplitBrainWatchConfig {
  readonly clock: Clock;
  versionNow(): number;
  /** Tells whether this cluster writes a timeline. */
  isOwn(timeline: string): boolean;
}

/** An idle primary archives once a minute, and a listing may be a minute old. */
const silenceMsMax = 150_000;

/** Remembers when each timeline last grew. */
export class SplitBrainWatch {
  readonly #config: SplitBrainWatchConfig;
  readonly #ends = new Map<string, { readonly end: number; readonly grownAtMs: number }>();

  constructor(config: SplitBrainWatchConfig) {
    this.#config = config;
  }

  /** Returns the writers of a timeline and its descendants, and whether each still archives. @throws {ArchiveError} */
  async survey(
    store: ObjectStore,
    { timeline, promotedAt }: BranchPoint,
  ): Promise<readonly (OtherPrimary & { readonly isLive: boolean })[]> {
    const all: readonly (Partial<TimelineRecord> & Pick<TimelineRecord, "name">)[] =
      await listTimelineRecords(store, {
        since: timeline,
        isLenient: true,
      });
    const family = new Set([timeline]);
    const writers: (OtherPrimary & { readonly isLive: boolean })[] = [];
    for (const { name, clusterId = name, parent, origin } of all.toReversed()) {
      if (name !== timeline && !family.has(origin ?? parent?.timeline ?? "")) continue;
      family.add(name);
      if (this.#config.isOwn(name)) continue;
      const isLive = await this.#isLive(store, { timeline: name, promotedAt });
      writers.push({ clusterId, name: `the cluster of timeline ${name}`, isLive });
    }
    return writers;
  }

  async #isLive(store: ObjectStore, { timeline: past, promotedAt }: BranchPoint): Promise<boolean> {
    const { clock, versionNow } = this.#config;
    let known = this.#ends.get(past);
    const position = Math.max(promotedAt, known?.end ?? 0);
    const end = await laterEnd(store, { past, position });
    if (end !== undefined || known === undefined) {
      // Only the first look relies on the clocks of both clusters.
      const ageMs = known === undefined ? Math.max(0, versionNow() - (end ?? 0)) / 1_000 : 0;
      known = { end: end ?? position, grownAtMs: clock.monotonicMs() - ageMs };
      this.#ends.set(past, known);
    }
    return known.end > promotedAt && clock.monotonicMs() - known.grownAtMs < silenceMsMax;
  }
}
