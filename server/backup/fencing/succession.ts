/**
 * A data node's dealings with the other clusters in its archives:
 *
 *  - On a promoted cluster, it writes the promotion record that fences the old primary, and retries until the
 *    archive has it.
 *  - It reports another cluster that continues the same history, for as long as both accept writes.
 *  - It reports the backups of a cluster that this one may have replaced by accident.
 *
 * @module
 */
import { errorText, type JobState, withTimeLimit } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  getPromotion,
  type PromotionRecord,
  putPromotion,
  type TimelineParent,
} from "../../../storage/mod.ts";
import {
  type Failover,
  memberOfId,
  sourceTimeline,
  timelinesOf,
} from "../../../sharding/backup/mod.ts";
import { requireArchive } from "../archiving/mount_check.ts";
import { withCallTimeout } from "../abortable_store.ts";
import type { FencingContext } from "./fencing_record.ts";
import { checkMsMax } from "./promotion_watch.ts";
import { type OtherPrimary, SplitBrainWatch } from "./split_brain_watch.ts";

/** An old primary is most likely to show itself soon after it was replaced, so polls are more frequent then. */
const recentMicros = 300_000_000;
const recentPeriodMs = 2_000;
const periodMs = 30_000;

/** Records a promotion, and looks for other primaries. */
export class Succession {
  readonly #config: FencingContext;
  /** This node's last attempt to record the promotion from a timeline. */
  #recording: { readonly timeline: string; readonly failure?: string } | undefined;
  #polling: Promise<void> | undefined;
  #polledAtMs = -Infinity;
  /** The watches by URL. They are valid for as long as the cluster writes the same timelines. */
  #watching = { timelines: "", watches: new Map<string, SplitBrainWatch>() };
  /** The names in the last `split_brain` log line. */
  #reported = "";

  constructor(config: FencingContext) {
    this.#config = config;
  }

  /** A failure while the archive lacks the record of this cluster's failover. */
  get job(): JobState | undefined {
    if (!this.#isRecorder || this.#unrecordedTimeline === undefined) return undefined;
    const failure = "the old primary cannot be fenced. If it is gone for good, run " +
      `\`ankylo fencing dismiss\`. ${this.#recording?.failure}`;
    return { failure };
  }

  /** The other primaries that no operator has dismissed. */
  get rivals(): readonly OtherPrimary[] {
    const failover = this.#failover;
    const writers = [...this.#watches.values()].flatMap(({ writers }) => writers);
    const names = new Map(
      writers.filter(({ isLive }) => isLive).map(({ clusterId, name }) => [clusterId, name]),
    );
    if (failover !== undefined) {
      const { successorId, successor, outcome, promotedAt } = failover;
      // A successor that archives elsewhere, or not yet, gives no sign of life.
      const isUnobserved = !writers.some(({ clusterId }) => clusterId === successorId) ||
        this.#config.replica.versionNow - promotedAt < recentMicros;
      const isLive = names.has(successorId) || (outcome === "concurrent" && isUnobserved);
      if (isLive) names.set(successorId, successor);
    }
    for (const id of this.#dismissedIds) names.delete(id);
    names.delete(this.#config.identity.clusterId);
    return [...names].map(([clusterId, name]) => ({ clusterId, name }));
  }

  /** The unrelated timelines beside which this cluster began, until they are dismissed or deleted. */
  get otherClusters(): readonly { target: string; clusterId: string; timeline: string }[] {
    return this.#config.record.state.archives
      .flatMap(({ target, otherCluster }) => otherCluster ? { target, ...otherCluster } : [])
      .filter(({ target, clusterId, timeline }) =>
        !this.#dismissedIds.includes(clusterId) && !this.#watches.get(target)?.lacks(timeline)
      );
  }

  /** Records a promotion before the cluster accepts writes. Returns warnings. */
  async announce(parent: TimelineParent): Promise<readonly string[]> {
    const { clock, logger } = this.#config;
    // The primary of a switchover is fenced already, so its record need not prolong the pause.
    if (parent.cause !== "failover") return [];
    const failure = (): ArchiveError => new ArchiveError("store_unavailable", "No response");
    try {
      const limit = { clock, limitMs: checkMsMax, failure };
      return (await withTimeLimit(this.#record(parent), limit)).map(({ successor }) =>
        `the standby ${successor} was promoted from the same timeline: make sure that it is stopped`
      );
    } catch (error) {
      // A failure to write the record must not hold up a failover.
      logger.log("warn", "promotion_unrecorded", { reason: errorText(error) });
      return [
        `the promotion is not recorded in the archive yet (see promotion_unrecorded in the log), so the old primary ` +
        "cannot fence itself: keep it from restarting",
      ];
    }
  }

  /** Starts a poll of the archives if one is due. */
  tick(): void {
    const { clock, replica, record } = this.#config;
    if (!record.role.ownsTimeline) return;
    const isRecent = replica.versionNow - this.#lastSuccessionAt < recentMicros;
    if (clock.monotonicMs() < this.#polledAtMs + (isRecent ? recentPeriodMs : periodMs)) return;
    this.#polling ??= this.#poll({ mayRecord: this.#isRecorder })
      .finally(() => this.#polling = undefined);
  }

  /** Returns what an operator can dismiss: the IDs of other clusters, and a timeline whose primary is not fenced. */
  async reportedIds(): Promise<readonly string[]> {
    if (this.rivals.length === 0) await this.#poll({ mayRecord: true });
    return [...this.rivals, ...this.otherClusters].map(({ clusterId }) => clusterId).concat(
      this.#unrecordedTimeline ?? [],
    );
  }

  get #watches(): Map<string, SplitBrainWatch> {
    const { state: { archives }, role } = this.#config.record;
    const names = [this.#parent?.timeline, ...archives.map(({ past }) => past).sort()];
    const timelines = role.ownsTimeline ? names.join() : "";
    if (timelines !== this.#watching.timelines) this.#watching = { timelines, watches: new Map() };
    return this.#watching.watches;
  }

  /** The time at which this cluster last continued a timeline, or its standby was promoted; 0 for never. */
  get #lastSuccessionAt(): number {
    const { state } = this.#config.machine;
    const starts = state.archives.map(({ began }) =>
      (began.origin ?? sourceTimeline(state)) ? began.at : 0
    );
    return Math.max(this.#parent?.promotedAt ?? 0, this.#failover?.promotedAt ?? 0, ...starts);
  }

  /** The leader of the first shard writes the record. */
  get #isRecorder(): boolean {
    return this.#config.shards().at(0)?.group.isLeader === true;
  }

  get #dismissedIds(): readonly string[] {
    return this.#config.record.state.fencing?.dismissedIds ?? [];
  }

  get #followedUrl(): string {
    return this.#config.record.state.standby?.from ?? "";
  }

  /** The timeline that this cluster has left by a failover, if recording that has failed and was not dismissed. */
  get #unrecordedTimeline(): string | undefined {
    const { timeline, failure } = this.#recording ?? {};
    const parent = this.#parent;
    const isUnrecorded = parent?.cause === "failover" && parent.timeline === timeline &&
      failure !== undefined && !this.#dismissedIds.includes(timeline);
    return isUnrecorded ? timeline : undefined;
  }

  /** Writes a missing record, and looks for other primaries. Never rejects. */
  async #poll({ mayRecord }: { readonly mayRecord: boolean }): Promise<void> {
    const { clock, logger } = this.#config;
    const parent = this.#parent;
    this.#polledAtMs = clock.monotonicMs();
    if (parent !== undefined) {
      const { timeline } = parent;
      const isRecorded = this.#recording?.timeline === timeline && !this.#recording.failure;
      if (mayRecord && !isRecorded) {
        const failure = await this.#record(parent).then(() => undefined, errorText);
        this.#recording = { timeline, failure };
      }
    }
    await this.#survey();
    const others = this.rivals.map(({ name }) => name).join(", ");
    if (others !== this.#reported && others !== "") logger.log("warn", "split_brain", { others });
    this.#reported = others;
  }

  /** The promotion that has made this cluster the primary. */
  get #parent(): TimelineParent | undefined {
    const { state, role } = this.#config.record;
    const parent = state.standby?.parent;
    const isCurrent = role.ownsTimeline && parent?.timeline === state.standby?.past;
    return isCurrent ? parent : undefined;
  }

  /** The promotion of one of this cluster's standbys, if this cluster has remained writable. */
  get #failover(): Failover | undefined {
    const { state, role } = this.#config.record;
    const failover = state.fencing?.failover;
    const isCurrent = failover !== undefined && role.ownsTimeline &&
      state.archives.flatMap(timelinesOf).includes(failover.timeline);
    return isCurrent ? failover : undefined;
  }

  /** Writes the promotion record unless it exists. Returns the records of other standbys of the same timeline. */
  async #record(parent: TimelineParent): Promise<readonly PromotionRecord[]> {
    const { storeOf, clock, identity, machine, replica } = this.#config;
    const { timeline, version, promotedAt, cause, switchoverId = 0 } = parent;
    const target = this.#followedUrl;
    const store = withCallTimeout(storeOf(target), clock);
    await requireArchive(store, target, timeline).catch(async (error) => {
      // Records outlive their timeline, and prove just as well that the archive is mounted.
      if (await getPromotion(store, { timeline, number: 1 }) === undefined) throw error;
    });
    return await putPromotion(store, {
      ...{ timeline, version, promotedAt, successorId: identity.clusterId },
      successor: memberOfId(machine.state, identity.nodeId)?.apiUrl || identity.nodeName,
      recordedAt: replica.versionNow,
      ...cause === "switchover" && { switchoverId },
    }, machine.state.formerClusterIds);
  }

  async #survey(): Promise<void> {
    const { storeOf, clock, archives, record, metaGroup } = this.#config;
    // A node without a leader may not know the current timeline.
    if (!record.role.ownsTimeline || metaGroup.leaderId === undefined) return;
    const [parent, failover, watches] = [this.#parent, this.#failover, this.#watches];
    const urls = new Set(archives.targets().map(({ target }) => target));
    if (parent !== undefined && !urls.has(this.#followedUrl.split("?")[0])) {
      urls.add(this.#followedUrl);
    }
    if (failover !== undefined) urls.add(failover.target);
    await Promise.all([...urls].map((url) => {
      const create = (): SplitBrainWatch =>
        new SplitBrainWatch(this.#config, withCallTimeout(storeOf(url), clock));
      // While an archive cannot be read, its last result stands.
      return watches.getOrInsertComputed(url, create).survey(parent).catch(() => {});
    }));
  }
}
