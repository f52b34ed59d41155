/**
 * A data node's dealings with the other clusters in its archives:
 *
 *  - On a promoted or recovered cluster, it writes the records that fence the old primary and its other relatives
 *    (`standby/relatives.ts`), and retries until the archive has them.
 *  - It reports another cluster that continues the same history, for as long as both accept writes.
 *  - It reports the backups of a cluster that this one may have replaced by accident.
 *
 * @module
 */
import { errorText, type JobState, withTimeLimit } from "../../../storage/env/mod.ts";
import {
  ArchiveError,
  getPromotion,
  getTimelineRecord,
  type ListedTimeline,
  listTimelineRecords,
  type ObjectStore,
  type PromotionRecord,
  putPromotion,
  type TimelineParent,
} from "../../../storage/mod.ts";
import {
  type ArchiveState,
  type Failover,
  memberOfId,
  pause,
  sourceTimeline,
  timelinesOf,
} from "../../../sharding/backup/mod.ts";
import { requireArchive } from "../archiving/mount_check.ts";
import { withCallTimeout } from "../abortable_store.ts";
import {
  endsAtRecord,
  fenceRelatives,
  findRelatives,
  firstUseOf,
  type Takeover,
} from "../standby/relatives.ts";
import { writtenEnd } from "../standby/timeline_end.ts";
import type { UploadAuthority } from "../archiving/archive_context.ts";
import type { FencingContext } from "./fencing_record.ts";
import { checkMsMax } from "./promotion_watch.ts";
import { type OtherPrimary, SplitBrainWatch } from "./split_brain_watch.ts";
import { watchedTimelines } from "./unlisted.ts";

/** An attempt to record a forced recovery. It stands for as long as the cluster is known to write the same timeline. */
interface RecoveryAttempt {
  readonly timeline: string | undefined;
  readonly failure: string | undefined;
}

/** An old primary is most likely to show itself soon after it was replaced, so polls are more frequent then. */
const recentMicros = 300_000_000;
const recentPeriodMs = 2_000;
const periodMs = 30_000;
const pollMs = 20;
/** The time from a forced recovery to the first attempt to record it. */
const justRecoveredMicros = 10_000_000;

/** Dependencies of a {@linkcode Succession}. */
export type SuccessionConfig = FencingContext & Pick<UploadAuthority, "confirmUnfenced">;

/** Records a takeover, and looks for other primaries. */
export class Succession {
  readonly #config: SuccessionConfig;
  /** The version at which this process began. */
  readonly #startedAt: number;
  /** This node's last attempt to record the promotion from a timeline. */
  #recording: { readonly timeline: string; readonly failure?: string } | undefined;
  /** This node's last attempt to record a forced recovery, by archive. */
  readonly #recoveries = new Map<string, RecoveryAttempt>();
  #polling: Promise<void> | undefined;
  #polledAtMs = -Infinity;
  /** The watches by URL. They are valid for as long as the cluster writes the same timelines. */
  #watching = { timelines: "", watches: new Map<string, SplitBrainWatch>() };
  /** The names in the last `split_brain` log line. */
  #reported = "";

  constructor(config: SuccessionConfig) {
    this.#config = config;
    this.#startedAt = config.replica.versionNow;
  }

  /** A failure while the archive lacks the records of this cluster's takeover. */
  get job(): JobState | undefined {
    const [unrecorded] = this.#unrecorded;
    if (!this.#isRecorder || unrecorded === undefined) return undefined;
    const failure = "the old primary cannot be fenced. If it is gone for good, run " +
      `\`ankylo fencing dismiss\`. ${unrecorded.failure}`;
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

  /** Tries to record a forced recovery before the cluster accepts writes. Polls repeat what fails. */
  async announceRecovery(): Promise<void> {
    const { clock, identity, machine, signal } = this.#config;
    const announce = async (): Promise<void> => {
      // The recovery reaches the meta state only after the node has started.
      while (machine.state.clusterId !== identity.clusterId && !signal.aborted) {
        await pause(pollMs, { clock, signal });
      }
      if (this.#isRecent(machine.state.recoveredVersion ?? 0)) await this.#recordRecoveries();
    };
    await withTimeLimit(announce(), { clock, limitMs: checkMsMax });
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
    return [...this.rivals, ...this.otherClusters].map(({ clusterId }) => clusterId)
      .concat(this.#unrecorded.map(({ id }) => id));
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

  /** Tells whether a takeover at a version has only just happened. */
  #isRecent(version: number): boolean {
    return this.#config.replica.versionNow - version < justRecoveredMicros;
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

  /** The takeovers whose recording has failed, each with the ID under which an operator can dismiss it. */
  get #unrecorded(): readonly { readonly id: string; readonly failure: string }[] {
    const { machine: { state: { archives, formerClusterIds = [] } }, record: { role } } =
      this.#config;
    const [recording, parent] = [this.#recording, this.#parent];
    // A switchover has stopped its primary, and has warned if the standby cannot write records.
    const isFailover = parent?.cause === "failover" && parent.timeline === recording?.timeline;
    const attempts = archives.map(({ target }) => ({
      id: `recovery of ${formerClusterIds.at(-1)}`,
      failure: role.ownsTimeline ? this.#recoveries.get(target)?.failure : undefined,
    }));
    if (isFailover) attempts.unshift({ id: parent.timeline, failure: recording?.failure });
    return attempts.flatMap(({ id, failure }) =>
      failure === undefined || this.#dismissedIds.includes(id) ? [] : { id, failure }
    );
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
    if (mayRecord) await this.#recordRecoveries();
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
      (failover.isAdopted
        ? failover.promotedAt > (state.standby?.parent?.promotedAt ?? 0)
        : state.archives.flatMap(watchedTimelines).includes(failover.timeline));
    return isCurrent ? failover : undefined;
  }

  /** What each record says of this cluster. */
  get #announcement(): Pick<PromotionRecord, "successor" | "recordedAt"> {
    const { identity, machine, replica } = this.#config;
    const successor = memberOfId(machine.state, identity.nodeId)?.apiUrl || identity.nodeName;
    return { successor, recordedAt: replica.versionNow };
  }

  /** Writes the records of a promotion unless they exist. Returns those of other standbys of the same timeline. */
  async #record(parent: TimelineParent): Promise<readonly PromotionRecord[]> {
    const { storeOf, clock, identity: { clusterId: successorId }, machine } = this.#config;
    const { timeline, version, promotedAt, cause, switchoverId = 0 } = parent;
    const { formerClusterIds: formerIds, standby } = machine.state;
    const announcement = { ...this.#announcement, ...cause === "switchover" && { switchoverId } };
    const takeover: Takeover = {
      ...{ kind: "promotion", timeline, version, successorId, formerIds },
      ...{ at: promotedAt, now: this.#config.replica.versionNow },
    };
    const recordIn = async (target: string): Promise<readonly PromotionRecord[]> => {
      const store = withCallTimeout(storeOf(target), clock);
      await requireArchive(store, target, timeline).catch(async (error) => {
        // Records outlive their timeline, and prove just as well that the archive is mounted.
        if (await getPromotion(store, { timeline, number: 1 }) === undefined) throw error;
      });
      const ends = await endsAtRecord(store, takeover);
      const record = { timeline, version, promotedAt, successorId, ends, ...announcement };
      const others = await putPromotion(store, record, formerIds);
      await fenceRelatives(store, { takeover: { ...takeover, ends }, announcement });
      return others;
    };
    const recordInPrevious = async (target: string): Promise<void> => {
      // A primary that has gone on there since the promotion may be production, and this cluster a copy of it.
      const relatives = this.#isRecent(promotedAt)
        ? []
        : await findRelatives(withCallTimeout(storeOf(target), clock), takeover);
      if (relatives.some(({ record, isSpared }) => record.name === timeline && isSpared)) return;
      await recordIn(target);
    };
    const others = await recordIn(this.#followedUrl);
    // The primary may still use the archive from which the standby has moved. That one may also be gone for good.
    if (standby?.lastMove !== undefined) recordInPrevious(standby.lastMove.from).catch(() => {});
    return others;
  }

  /** Writes the missing records of this cluster's forced recovery, in each archive that this node has. Never rejects. */
  async #recordRecoveries(): Promise<void> {
    const { archives, clock, storeOf, confirmUnfenced, mark } = this.#config;
    const { machine: { state }, record: { role } } = this.#config;
    if (state.formerClusterIds === undefined || !role.ownsTimeline || mark.version < 20) return;
    await Promise.all(state.archives.map(async (archive) => {
      const { target, knownPast: timeline } = archive;
      const last = this.#recoveries.get(target);
      const isRecorded = last !== undefined && last.timeline === timeline && !last.failure;
      if (isRecorded || !archives.targets().some((one) => one.target === target)) return;
      // A cluster that was replaced before its recovery takes nothing over.
      const failure = await confirmUnfenced(target)
        .then(() => this.#recordRecovery(withCallTimeout(storeOf(target), clock), archive, last))
        .then(() => undefined, errorText);
      this.#recoveries.set(target, { timeline, failure });
    }));
  }

  async #recordRecovery(
    store: ObjectStore,
    archive: ArchiveState,
    last: RecoveryAttempt | undefined,
  ): Promise<void> {
    const { identity: { clusterId: successorId }, machine: { state } } = this.#config;
    // A listing may omit a new record.
    const own = await Promise.all(timelinesOf(archive).map((one) => getTimelineRecord(store, one)));
    const records = [...own, ...await listTimelineRecords(store, { isLenient: true })]
      .filter((record) => record !== undefined);
    const recordOf = (name?: string): ListedTimeline | undefined =>
      records.find((record) => record.name === name);
    const first = records.findLast(({ clusterId }) => clusterId === successorId);
    const replaced = first === undefined
      ? timelinesOf(archive).map(recordOf).find((record) => record !== undefined)
      : recordOf(first.origin);
    // The archive may be new to the cluster, or the recovery so old that its timelines have expired.
    if (replaced === undefined || state.recoveredVersion === undefined) return;
    // Giving up nodes raises the recovered version again.
    const position = Math.min(state.recoveredVersion, first ? firstUseOf(first) + 1e6 : Infinity);
    // All that the old cluster has archived by now precedes the recovery, even if its clock was ahead.
    const at = this.#isRecent(position)
      ? await writtenEnd(store, { past: replaced.name, position })
      : position;
    const now = this.#config.replica.versionNow;
    const takeover: Takeover = {
      kind: "recovery",
      timeline: replaced.name,
      version: 0,
      at,
      now,
      successorId,
    };
    // Only a process that has run since the recovery knows that its failures have kept it from being recorded.
    const isDelayed = last?.failure !== undefined && this.#startedAt - position <= recentMicros;
    // A recovery of release 0.6.0 is first recorded after the upgrade, and must not reach the clusters made since.
    const mayBeOld = first !== undefined && now - position > recentMicros && !isDelayed;
    const ends = mayBeOld ? undefined : await endsAtRecord(store, takeover);
    await fenceRelatives(store, {
      takeover: { ...takeover, ends },
      announcement: this.#announcement,
      survivor: { clusterId: replaced.clusterId, nodeId: state.members.at(0)?.nodeId },
    });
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
