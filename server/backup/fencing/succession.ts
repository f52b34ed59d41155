/**
 * A data node's duties after a promotion: it records the promotion of its own cluster in the archive that the cluster
 * followed, and reports other primaries, whichever side this cluster was on.
 *
 * @module
 */
import { type Clock, errorText, type Logger, withTimeLimit } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  type ObjectStore,
  type PromotionRecord,
  putPromotion,
  type TimelineParent,
} from "../../../storage/mod.ts";
import { type Failover, roleOf, type RoleState } from "../../../sharding/backup/mod.ts";
import { requireArchive } from "../archiving/mount_check.ts";
import { withCallTimeout } from "../abortable_store.ts";
import { checkMsMax, timelinesOf } from "./promotion_watch.ts";
import { type BranchPoint, type OtherPrimary, SplitBrainWatch } from "./split_brain_watch.ts";

/** Dependencies of a {@linkcode Succession}. */
export interface SuccessionConfig {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly clusterId: string;
  state(): RoleState;
  versionNow(): number;
  /** Returns this node's URL. */
  url(): string;
  /** Tells whether this is the node that writes the record. */
  isWorker(): boolean;
  /** A failure to open the archive is reported by the store's calls. */
  open(url: string): ObjectStore;
}

type Writers = Awaited<ReturnType<SplitBrainWatch["survey"]>>;

/** An old primary is most likely to show itself soon after the promotion. */
const recentMicros = 300_000_000;
const recentPeriodMs = 2_000;
const periodMs = 30_000;

/** Records a promotion, and looks for other primaries. */
export class Succession {
  readonly #config: SuccessionConfig;
  readonly #watch: SplitBrainWatch;
  /** The promotion that this node carried out. A cluster with an older member has no replicated record of it. */
  #announced: TimelineParent | undefined;
  /** The timeline in which this node has found the record. */
  #recordedIn: string | undefined;
  #lookedAtMs = -Infinity;
  /** By the timeline that has branched. */
  readonly #writers = new Map<string, Writers>();
  #reported = "";

  constructor(config: SuccessionConfig) {
    this.#config = config;
    const isOwn = (timeline: string): boolean =>
      config.state().archives.flatMap(timelinesOf).includes(timeline);
    this.#watch = new SplitBrainWatch({ ...config, isOwn });
  }

  /** False if the cluster has taken no part in a promotion. */
  get isNeeded(): boolean {
    return this.#parent !== undefined || this.#failover !== undefined;
  }

  /** The other primaries that no operator has dismissed. */
  get rivals(): readonly OtherPrimary[] {
    const failover = this.#failover;
    const writers = [this.#parent, failover]
      .flatMap((branching) => this.#writers.get(branching?.timeline ?? "") ?? []);
    const names = new Map(
      writers.filter(({ isLive }) => isLive).map(({ clusterId, name }) => [clusterId, name]),
    );
    if (failover !== undefined) {
      const { successorId, successor, outcome, promotedAt } = failover;
      // A successor that archives elsewhere, or not yet, gives no sign of life.
      const isUnobserved = !writers.some(({ clusterId }) => clusterId === successorId) ||
        this.#config.versionNow() - promotedAt < recentMicros;
      const isLive = names.has(successorId) || (outcome === "concurrent" && isUnobserved);
      if (isLive) names.set(successorId, successor);
    }
    for (const id of this.#config.state().fencing?.dismissedIds ?? []) names.delete(id);
    names.delete(this.#config.clusterId);
    return [...names].map(([clusterId, name]) => ({ clusterId, name }));
  }

  /** Records a promotion before the cluster accepts writes. Returns warnings. */
  async announce(parent: TimelineParent): Promise<readonly string[]> {
    const { clock, logger } = this.#config;
    this.#announced = parent;
    // The primary of a switchover is fenced already, so its record need not prolong the pause.
    if (parent.cause !== "failover") return [];
    const failure = (): ArchiveError => new ArchiveError("store_unavailable", "No response");
    try {
      const limit = { clock, limitMs: checkMsMax, failure };
      return (await withTimeLimit(this.#record(parent), limit)).map(({ successor }) =>
        `the standby ${successor} was promoted from the same timeline: make sure that it is stopped`
      );
    } catch (error) {
      // No failure to record it may hold up a failover.
      logger.log("warn", "promotion_unrecorded", { reason: errorText(error) });
      return [
        `the promotion is not recorded in the archive yet (see promotion_unrecorded in the log), so the old primary ` +
        "cannot fence itself: keep it from restarting",
      ];
    }
  }

  /** Looks at the archives if that is due. While one cannot be read, its last result stands. */
  async look({ isForced = false }: { readonly isForced?: boolean } = {}): Promise<void> {
    const { clock, logger, state, versionNow, isWorker } = this.#config;
    const [parent, failover] = [this.#parent, this.#failover];
    const ageMicros = versionNow() - Math.max(parent?.promotedAt ?? 0, failover?.promotedAt ?? 0);
    const dueMs = this.#lookedAtMs + (ageMicros < recentMicros ? recentPeriodMs : periodMs);
    if (!isForced && clock.monotonicMs() < dueMs) return;
    this.#lookedAtMs = clock.monotonicMs();
    if (parent !== undefined && this.#recordedIn !== parent.timeline && isWorker()) {
      await this.#record(parent).then(() => this.#recordedIn = parent.timeline, ignoreArchiveError);
    }
    if (parent !== undefined) await this.#survey(state().standby?.from ?? "", parent);
    if (failover !== undefined) await this.#survey(failover.target, failover);
    const others = this.rivals.map(({ name }) => name).join(", ");
    if (others !== this.#reported && others !== "") logger.log("warn", "split_brain", { others });
    this.#reported = others;
  }

  /** The promotion that has made this cluster the primary. */
  get #parent(): TimelineParent | undefined {
    const state = this.#config.state();
    const parent = state.standby?.parent ?? this.#announced;
    const isCurrent = roleOf(state).ownsTimeline && parent?.timeline === state.standby?.past;
    return isCurrent ? parent : undefined;
  }

  /** The promotion despite which this cluster accepts writes. */
  get #failover(): Failover | undefined {
    const state = this.#config.state();
    const failover = state.fencing?.failover;
    const isCurrent = failover !== undefined && roleOf(state).ownsTimeline &&
      state.archives.flatMap(timelinesOf).includes(failover.timeline);
    return isCurrent ? failover : undefined;
  }

  async #record(parent: TimelineParent): Promise<readonly PromotionRecord[]> {
    const { open, state, clock, clusterId: successorId, url, versionNow } = this.#config;
    const { timeline, version, promotedAt, cause, switchoverId = 0 } = parent;
    const target = state().standby?.from ?? "";
    const store = withCallTimeout(open(target), clock);
    await requireArchive(store, { target, knownPast: () => timeline });
    return await putPromotion(store, {
      ...{ timeline, version, promotedAt, successorId, successor: url() },
      recordedAt: versionNow(),
      ...cause === "switchover" && { switchoverId },
    });
  }

  async #survey(url: string, branching: BranchPoint): Promise<void> {
    const { open, clock } = this.#config;
    await this.#watch.survey(withCallTimeout(open(url), clock), branching)
      .then((writers) => this.#writers.set(branching.timeline, writers), ignoreArchiveError);
  }
}

function ignoreArchiveError(error: unknown): void {
  if (!(error instanceof ArchiveError)) throw error;
}
