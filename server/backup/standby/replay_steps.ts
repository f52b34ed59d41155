/**
 * Finds and downloads the route for the next _step_ of a replay, and has it imported. A step takes all shards from
 * their common position to a later version. Readers see it only when it is complete.
 *
 * @module
 */
import {
  type FetchedRoute,
  fetchRoute,
  type SegmentListing,
  segmentName,
  versionMax,
} from "../../../storage/mod.ts";
import { replayTermsOf, type StandbyState, type StepSpan } from "../../../sharding/backup/mod.ts";
import { timeOf } from "../archive_event.ts";
import { runScratchJob } from "../scratch_job.ts";
import type { ReplayContext } from "./replay_context.ts";
import type { ReplayPosition, ShardImports } from "./shard_imports.ts";
import { StepImport } from "./step_import.ts";
import { logEndOf } from "./timeline_end.ts";

/** The wait before a corrupt segment is downloaded again. */
const corruptRetryMs = 30_000;

/** A step to take. */
export interface StepRequest {
  readonly replayed: ReplayPosition;
  /** The newest version to replay. An interrupted step is completed even beyond it. */
  readonly limit: number;
  /** The poller's listing. Without one, the archive is listed now. */
  readonly listing?: SegmentListing;
}

/** Returns the newest version that a pause or a delay allows. Otherwise there is no limit: the primary's clock may be ahead. */
export function replayLimit({ isPaused, delayMs }: StandbyState, versionNow: number): number {
  if (isPaused === true) return 0;
  return delayMs === 0 ? versionMax : versionNow - delayMs * 1_000;
}

/**
 * Returns the version above which the next step reads. That is the position, except directly after a change of
 * timeline: the standby may have replayed empty segments of the parent beyond the branch version.
 */
export function stepStart({ branch }: Pick<StandbyState, "branch">, position: number): number {
  return branch?.position === position ? Math.min(position, branch.version) : position;
}

/** Takes the steps of one attempt. */
export class ReplaySteps {
  readonly #context: ReplayContext;
  readonly #imports: ShardImports;
  readonly #stepImport: StepImport;
  /** The gap that stopped the last step, and the listing that it was found in. */
  #gap: { readonly reason: string; readonly listing: SegmentListing | undefined } | undefined;
  #retryAtMs = -Infinity;

  constructor(context: ReplayContext, imports: ShardImports) {
    this.#context = context;
    this.#imports = imports;
    this.#stepImport = new StepImport(context, imports);
  }

  /** Set while the archive has later segments, but no route leads to them. */
  get gap(): string | undefined {
    return this.#gap?.reason;
  }

  /**
   * Takes one step. Returns false if the archive has none, and true if the caller must read the state again.
   *
   * @param standby The state from which the caller has derived the limit.
   */
  async advance(standby: StandbyState, request: StepRequest): Promise<boolean> {
    const { node, clock, signal, status } = this.#context;
    const { replayed: { position, target }, limit, listing } = request;
    const from = stepStart(standby, position);
    const to = Math.max(target, limit);
    const isBlocked = listing === this.#gap?.listing || clock.monotonicMs() < this.#retryAtMs;
    if (to <= position || (listing !== undefined && isBlocked)) return false;
    this.#gap = undefined;
    // A backup can arrive before the log that covers it. A standby waits for that log, which has every write.
    if (listing !== undefined && from > 0 && logEndOf(listing.segments) <= position) return false;
    const route = await runScratchJob(() => this.#fetch({ from, to }, request), signal);
    try {
      if (route.reached <= position || route.reached < target) {
        const awaitsFirstBackup = target === 0 && route.leftOut.length === 0;
        if (!awaitsFirstBackup) this.#gap = { reason: describeGap(route), listing };
        if (route.leftOut.length > 0) this.#retryAtMs = clock.monotonicMs() + corruptRetryMs;
        return false;
      }
      // A pause, a longer delay or a target may have been set during the download.
      if (replayTermsOf(node.replay) !== replayTermsOf(standby)) return true;
      await this.#stepImport.run(route, { from, isRepeated: target > position });
      status.setStall("replay", undefined);
      return true;
    } finally {
      await route.remove();
    }
  }

  #fetch({ from, to }: StepSpan, { replayed, listing }: StepRequest): Promise<FetchedRoute> {
    const { store, source, scratch, clock, signal, status, historyBytesMax } = this.#context;
    const dueBytes = listing?.segments.filter((segment) => segment.to > from && segment.from < to)
      .filter(({ job }) => job === undefined)
      .reduce((sum, segment) => sum + (listing.sizes.get(segmentName(segment)) ?? 0), 0) ?? 0;
    return fetchRoute({
      store,
      folder: `${source.past}/`,
      from,
      to,
      mayRestart: true,
      // The poller's listing lacks recent backups, which would shorten a large backlog.
      listing: dueBytes <= historyBytesMax ? listing : undefined,
      // Only the log has the history. An interrupted step must reach its target again, if need be through a backup.
      logBytesMax: this.#imports.historyFrom === undefined ? undefined : historyBytesMax,
      logEndMin: replayed.target,
    }, {
      scratch,
      clock,
      signal,
      onProgress({ readBytes, totalBytes }) {
        status.progress.doneBytes = readBytes;
        status.progress.totalBytes = 2 * totalBytes;
      },
    });
  }
}

function describeGap({ reached, leftOut }: FetchedRoute): string {
  const cause = leftOut.at(0) ?? "a log segment is missing";
  const gap = reached === 0 ? "no usable full backup" : `a gap after ${timeOf(reached)}`;
  return `The archive has ${gap} (${cause}): replay resumes with the next full backup`;
}
