/**
 * Finds other primaries after a promotion. The clusters share only the archive, so a cluster counts as a running primary
 * while its timeline grows. The candidates are the timeline that has branched and all its descendants.
 *
 * @module
 */
import {
  listTimelineRecords,
  type ObjectStore,
  type TimelineParent,
} from "../../../storage/mod.ts";
import { laterEnd } from "../standby/timeline_end.ts";
import { timelinesOf } from "./promotion_watch.ts";
import type { FencingContext } from "./fencing_record.ts";

/** Another cluster that accepts writes. */
export interface OtherPrimary {
  readonly clusterId: string;
  /** The cluster's URL if that is known, and otherwise its timeline. */
  readonly name: string;
}

/** A timeline with a promotion, in which this cluster was the standby or the primary. */
export type BranchPoint = Pick<TimelineParent, "timeline" | "promotedAt">;

/** The cluster that writes a timeline. */
export interface TimelineWriter extends OtherPrimary {
  /** True if the cluster has archived since the promotion, and recently. */
  readonly isLive: boolean;
}

/** An idle primary archives once a minute, and a listing may be a minute old. */
const silenceMsMax = 150_000;

/** Remembers when each timeline last grew. */
export class SplitBrainWatch {
  readonly #config: FencingContext;
  readonly #ends = new Map<string, { readonly end: number; readonly grownAtMs: number }>();

  constructor(config: FencingContext) {
    this.#config = config;
  }

  /** Returns the other clusters that write a timeline or its descendants. @throws {ArchiveError} */
  async survey(
    store: ObjectStore,
    { timeline, promotedAt }: BranchPoint,
  ): Promise<readonly TimelineWriter[]> {
    // A record that cannot be read has only its name.
    const all = await listTimelineRecords(store, { since: timeline, isLenient: true });
    const family = new Set([timeline]);
    const writers: TimelineWriter[] = [];
    const own = this.#config.record.state.archives.flatMap(timelinesOf);
    // Oldest first, so that a parent joins the family before its children are considered.
    for (const { name, clusterId = name, parent, origin } of all.toReversed()) {
      if (name !== timeline && !family.has(origin ?? parent?.timeline ?? "")) continue;
      family.add(name);
      if (own.includes(name)) continue;
      const isLive = await this.#isLive(store, { timeline: name, promotedAt });
      writers.push({ clusterId, name: `the cluster of timeline ${name}`, isLive });
    }
    return writers;
  }

  async #isLive(store: ObjectStore, { timeline, promotedAt }: BranchPoint): Promise<boolean> {
    const { clock, replica } = this.#config;
    let known = this.#ends.get(timeline);
    const position = Math.max(promotedAt, known?.end ?? 0);
    const end = await laterEnd(store, { past: timeline, position });
    if (end !== undefined || known === undefined) {
      // The first survey must estimate the age from the other cluster's clock. Later ones observe the growth.
      const ageMs = known === undefined ? Math.max(0, replica.versionNow - (end ?? 0)) / 1_000 : 0;
      known = { end: end ?? position, grownAtMs: clock.monotonicMs() - ageMs };
      this.#ends.set(timeline, known);
    }
    return known.end > promotedAt && clock.monotonicMs() - known.grownAtMs < silenceMsMax;
  }
}
