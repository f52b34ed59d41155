/**
 * The one loop that polls a standby's archive. It runs beside the replay, so that a long or hanging step delays
 * neither the revocation of tokens nor the report of a stall.
 *
 * A _poll_ lists the log. Some polls are also _surveys_, which look for new timelines and configuration. An idle
 * primary archives one empty segment a minute, so an idle standby lists about eleven times a minute.
 *
 * @module
 */
import { errorText } from "../../../storage/env/mod.ts";
import {
  findRoute,
  getPromotion,
  hasTimelineRecord,
  listLogAfter,
  newestEndOf,
  type ObjectStore,
  type Segment,
  type SegmentListing,
  versionMax,
} from "../../../storage/mod.ts";
import { lastSwitchoverId } from "../../../sharding/backup/mod.ts";
import { abortableStore, withCallTimeout } from "../abortable_store.ts";
import { isOperationalError } from "../scratch_job.ts";
import { followMovedArchive } from "./archive_move.ts";
import { ConfigurationImport } from "./configuration_import.ts";
import type { ReplayContext } from "./replay_context.ts";
import { StallDetector } from "./replay_stalls.ts";
import { stepStart } from "./replay_steps.ts";
import type { ShardImports } from "./shard_imports.ts";
import { type NamedArchive, TimelineBranches } from "./timeline_branches.ts";
import { listHistoryFrom, logEndOf } from "./timeline_end.ts";

/** The sleep of the loop at each pace. While idle, most rounds only check for a promotion, which needs no listing. */
const roundMs = { hurried: 50, active: 1_000, idle: 2_000 } as const;
/** The time between idle polls. It doubles while each poll needs a second listing, for the backups. */
const idlePollMs = 8_000;
/** After this many failed polls in a row, the stored archive counts as gone. */
const failureCountMax = 3;
/** The time between surveys: the first while the standby is active or the log grows, and otherwise the second. */
const surveyMsMin = 2_000;
const surveyMsMax = 75_000;

/** Polls for one attempt of the worker. */
export class ArchivePoller {
  /** The segments from the replay position on; undefined before the first poll, and while polls fail. */
  listing: SegmentListing | undefined;
  readonly branches: TimelineBranches;
  readonly #context: ReplayContext;
  readonly #imports: Pick<ShardImports, "position">;
  readonly #store: ObjectStore;
  readonly #configuration: ConfigurationImport;
  /** The archive of this node's `--follow`, if that differs from the stored URL. */
  readonly #alternative: NamedArchive | undefined;
  readonly #stalls: StallDetector;
  readonly #stopping = new AbortController();
  #running: Promise<void> | undefined;
  /** The last listing that included backups and ancestor timelines. */
  #fullListing: SegmentListing = { segments: [], sizes: new Map() };
  #lastSurvey = { atMs: -Infinity, end: 0 };
  /** True while the known segments do not lead to the end of the log. */
  #needsBackup = false;
  /** The newest version that the stored archive is known to have had. */
  #end = 0;
  #failureCount = 0;
  /** The last survey after which a standby without data has read the retired root tokens. */
  #retirementsAtMs = -Infinity;
  #isConfigurationDue = true;
  #seenPromotionCount = 0;
  #hasWarnedOfFlag = false;

  constructor(attempt: ReplayContext, imports: Pick<ShardImports, "position">) {
    // `stop` interrupts calls to the archive, but waits for a commit.
    const { signal } = this.#stopping;
    const { node, source, clock } = attempt;
    const archive = abortableStore(attempt.archive, signal);
    const context = { ...attempt, archive, store: abortableStore(attempt.store, signal) };
    this.#context = context;
    const url = node.config.follow?.url ?? source.from;
    this.#alternative = url === source.from ? undefined : this.#open(url);
    this.#imports = imports;
    this.#store = withCallTimeout(context.store, clock);
    this.#configuration = new ConfigurationImport(context);
    this.#stalls = new StallDetector(this.#store, clock);
    this.branches = new TimelineBranches(context, this.#alternative);
  }

  start(): void {
    const { node, pace, signal } = this.#context;
    pace.activate();
    this.#running = this.#run().catch((error) => {
      if (!signal.aborted && !this.#stopping.signal.aborted) node.config.onFatal(error);
    });
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#running;
  }

  async #run(): Promise<void> {
    const { clock, pace } = this.#context;
    const { signal } = this.#stopping;
    // This precedes the first listing, because a replay that fails ends the attempt, and with it the poller.
    await this.#importConfiguration();
    for (let polledAtMs = -Infinity; !signal.aborted;) {
      const pollMs = this.#needsBackup ? 2 * idlePollMs : idlePollMs;
      if (pace.current === "idle" && clock.monotonicMs() - polledAtMs < pollMs) {
        await this.#checkForPromotion();
      } else {
        polledAtMs = clock.monotonicMs();
        await this.#reportStall("archive", this.#poll());
        await this.#importConfiguration();
      }
      await pace.poller.sleep(roundMs[pace.current], signal);
    }
  }

  /** Becomes active if another standby was promoted, because its timeline is about to appear. */
  async #checkForPromotion(): Promise<void> {
    const { source, pace } = this.#context;
    const next = { timeline: source.past, number: this.#seenPromotionCount + 1 };
    // The next poll reports an unreadable archive.
    if (await getPromotion(this.#store, next).catch(() => undefined) === undefined) return;
    this.#seenPromotionCount++;
    pace.activate();
  }

  /** Updates the listing. Returns the reason if the standby cannot advance. */
  async #poll(): Promise<string | undefined> {
    const { node, source, pace, status } = this.#context;
    const previous = this.listing;
    const position = stepStart(source, this.#imports.position);
    this.#end = Math.max(this.#end, position);
    try {
      const listing = await this.#list(position);
      this.#end = Math.max(this.#end, newestEndOf(listing.segments));
      // The replay gets the new segments only after the survey, so that it does not pass a branch.
      await this.#surveyIfDue(listing);
      this.listing = listing;
      this.#failureCount = 0;
    } catch (error) {
      this.listing = undefined;
      if (++this.#failureCount >= failureCountMax) await this.#tryMove();
      throw error;
    }
    const { segments } = this.listing;
    const standby = node.replay;
    if (standby === undefined) return undefined;
    // The replay goes around a gap if a backup lets it, but the primary's recovery window still has that gap.
    const log = segments.filter(({ job }) => job === undefined);
    if (log.length > 0 && !isConnected(position === 0 ? segments : log, position)) {
      node.findings.noteGap(source.from, position);
    }
    // A delayed standby advances with the time instead.
    const isDue = standby.delayMs === 0 && newestEndOf(segments) > position;
    if (isDue || previous === undefined) pace.follower.wake();
    const { versionNow } = node.config.replica;
    const replay = { standby, position, versionNow, doneBytes: status.progress.doneBytes };
    return await this.#stalls.diagnose({ ...replay, segments, branches: this.branches });
  }

  /** Lists the log. Backups and ancestors are listed again only if the known ones do not lead to its end. */
  async #list(position: number): Promise<SegmentListing> {
    const { past } = this.#context.source;
    if (this.#needsBackup) return await this.#listAll(position);
    const log = await listLogAfter({ store: this.#store, folder: `${past}/` }, position - 1);
    const others = this.#fullListing.segments.filter(({ folder, job, to }) =>
      to >= position && (job !== undefined || folder !== `${past}/`)
    );
    const segments = [...others, ...log.segments];
    const isMounted = log.segments.length > 0 || await hasTimelineRecord(this.#store, past);
    if (!isMounted || !isConnected(segments, position)) return await this.#listAll(position);
    const otherSizes = others.length === 0 ? [] : this.#fullListing.sizes;
    return { segments, sizes: new Map([...otherSizes, ...log.sizes]) };
  }

  async #listAll(position: number): Promise<SegmentListing> {
    const { past } = this.#context.source;
    this.#fullListing = await listHistoryFrom(this.#store, { past, position });
    this.#needsBackup = !isConnected(this.#fullListing.segments, position);
    return this.#fullListing;
  }

  async #surveyIfDue({ segments }: SegmentListing): Promise<void> {
    const { clock, pace } = this.#context;
    const atMs = clock.monotonicMs();
    const mayHaveNews = pace.current !== "idle" || this.#end > this.#lastSurvey.end ||
      segments.length === 0 || this.listing === undefined;
    if (atMs - this.#lastSurvey.atMs < (mayHaveNews ? surveyMsMin : surveyMsMax)) return;
    await this.#tryMove();
    await this.branches.refresh(this.#end);
    this.#lastSurvey = { atMs, end: this.#end };
    this.#isConfigurationDue = true;
  }

  #open(url: string): NamedArchive {
    const { node, clock } = this.#context;
    return { url, store: withCallTimeout(node.storeOf(url, this.#stopping.signal), clock) };
  }

  async #tryMove(): Promise<void> {
    const { node: { config: { logger, machine } }, source, pace, status } = this.#context;
    // A stale copy receives nothing, which is a stall. The previous archive may then have more.
    if (source.lastMove !== undefined && status.report.waiting !== undefined) {
      const previous = this.#open(source.lastMove.from);
      const reason = await followMovedArchive(this.#context, previous, this.#end + 1);
      if (reason === undefined) return pace.follower.wake();
    }
    if (this.#alternative === undefined) return;
    const reason = await followMovedArchive(this.#context, this.#alternative, this.#end);
    if (reason === undefined) return pace.follower.wake();
    // The original flags are expected to stay through any number of switchovers.
    if (this.#hasWarnedOfFlag || lastSwitchoverId(machine.state) > 0) return;
    this.#hasWarnedOfFlag = true;
    logger.log("warn", "setting_ignored", { setting: "follow", stored: source.from, reason });
  }

  async #importConfiguration(): Promise<void> {
    const { position } = this.#imports;
    // The import must not prolong a switchover, which ends with one anyway.
    if (this.#context.pace.current === "hurried") return;
    if (!this.#isConfigurationDue) return;
    if (position > 0) return await this.#reportStall("configuration", this.#update(position));
    const { atMs } = this.#lastSurvey;
    if (this.#context.node.config.hasRootToken !== true || atMs === this.#retirementsAtMs) return;
    this.#retirementsAtMs = atMs;
    await this.#reportStall("configuration", this.#configuration.updateRetirements());
  }

  async #update(position: number): Promise<undefined> {
    // A new snapshot applies only once the replay has reached it, so the next surveys must follow soon.
    if (await this.#configuration.update(position) === "changed") this.#context.pace.activate();
    this.#isConfigurationDue = false;
  }

  /** Reports the result of a check, or its failure, as the reason for a stall. */
  async #reportStall(
    source: "archive" | "configuration",
    check: Promise<string | undefined>,
  ): Promise<void> {
    const reason = await check.catch((error) => {
      if (!isOperationalError(error) || this.#stopping.signal.aborted) throw error;
      return `${source === "archive" ? "" : "the configuration is not current: "}${
        errorText(error)
      }`;
    });
    this.#context.status.setStall(source, reason);
  }
}

/** Tells whether segments lead from a version to the end of their log. */
function isConnected(segments: readonly Segment[], from: number): boolean {
  const { reached } = findRoute(segments, { from, to: versionMax });
  return segments.length > 0 && reached >= logEndOf(segments);
}
